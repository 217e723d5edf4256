"""Recognition of public keys in every pasted format. One mistaken for a secret would let anyone sign tokens."""

import base64
from typing import Any

import pytest
import trustme
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from hypothesis import given
from hypothesis import strategies as st

from palaver.settings import AuthSettings, Settings
from palaver.settings.keys import pem_of, public_key
from palaver.settings.rules import broken_rules

PRIVATE: list[Any] = [
    rsa.generate_private_key(65537, 2048),
    ec.generate_private_key(ec.SECP256R1()),
    ed25519.Ed25519PrivateKey.generate(),
]


def problems(text: str) -> list[str]:
    return [broken.message for broken in broken_rules(Settings(auth=AuthSettings(keys={"a": text})))]


def forms(pem: str) -> dict[str, str]:
    packed = base64.b64encode(pem.encode()).decode()
    return {
        "as it is": pem,
        "with the line ends of Windows": pem.replace("\n", "\r\n"),
        "with backslashes for line ends": pem.replace("\n", "\\n"),
        "with blanks for line ends": pem.replace("\n", " "),
        "in quotes": f'"{pem}"',
        "in base64": packed,
        "in base64 of several lines": base64.encodebytes(pem.encode()).decode(),
        "in base64 for URLs": base64.urlsafe_b64encode(pem.encode()).decode().rstrip("="),
    }


@pytest.mark.parametrize("private", PRIVATE, ids=["RSA", "P-256", "Ed25519"])
def test_token_verification_key_is_parsed_the_same_in_every_pasted_format(private: Any) -> None:
    key = private.public_key()
    der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    for form, text in {**forms(pem), "as Keycloak shows it": base64.b64encode(der).decode()}.items():
        assert public_key(pem_of(text) or "") == key, form
        assert problems(text) == [], form


def test_x509_certificate_is_accepted_as_a_token_verification_key() -> None:
    certificate = trustme.CA().cert_pem.bytes().decode()
    assert problems(certificate) == []


def test_private_key_is_refused_as_a_token_verification_key_in_every_format() -> None:
    pem = PRIVATE[2].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    for form, text in forms(pem).items():
        (found,) = problems(text)
        assert found.startswith("auth.keys.a must be the public key"), form


@pytest.mark.parametrize(
    "text", ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA== me", '{"kty": "oct", "k": "AAAAAAAAAAAAAAAA"}']
)
def test_ssh_key_or_jwk_as_a_token_verification_key_is_refused_with_a_conversion_hint(text: str) -> None:
    (found,) = problems(text)
    assert "not an ssh key or a JSON Web Key (convert an ssh key with ssh-keygen" in found


@given(secret=st.binary(min_size=32, max_size=64).map(base64.b64encode) | st.text(min_size=32).map(str.encode))
def test_hmac_secret_is_not_taken_for_a_public_key(secret: bytes) -> None:
    assert pem_of(secret.decode("utf-8", "replace")) is None
