"""Tolerated token wrappings, and error messages for common mistakes in minting tokens."""

import base64
import json

import pytest

from palaver.auth.token_verifier import TokenVerifier
from palaver.protocol.errors import ProtocolError
from palaver.settings import AuthSettings
from unit.auth.test_tokens import NOW, token, verifier


@pytest.mark.parametrize("form", ["{}\n", " {}\r\n", '"{}"', "Bearer {}", "bearer {}\n"])
def test_token_verifier_strips_text_around_a_token(form: str) -> None:
    assert verifier().verify(form.format(token())).identity == "alice"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("undefined", "an undefined value"),
        ("[object Promise]", "an undefined value"),
        ("CODE", "after # in a guest link"),
        ("#abcdefghjkmnpqrstu", "after # in a guest link"),
        ("http://127.0.0.1:7881/#abcdefghjkmnpqrstu", "after # in a guest link"),
        (token().rpartition(".")[0], "three parts"),
        (json.dumps({"token": token()}), "the client sent JSON"),
        (token()[:40] + "\n" + token()[40:], "base64 -w 0"),
        (token().replace(".", ".+/", 1), "base64url"),
        (token()[:-2], "truncated"),
    ],
)
def test_non_jwt_is_refused_with_the_reason(text: str, why: str) -> None:
    with pytest.raises(ProtocolError, match=f"^the token is not a JWT: .*{why}") as refused:
        verifier().verify(text)
    assert refused.value.reason == "token_invalid"


RANDOM = bytes(range(200, 232))


@pytest.mark.parametrize(
    ("secret", "signed_with", "what"),
    [
        (base64.b64encode(RANDOM).decode(), RANDOM, "the secret, decoded from base64, instead of the secret itself"),
        (
            base64.urlsafe_b64encode(RANDOM).decode().rstrip("="),
            RANDOM,
            "the secret, decoded from base64, instead of the secret itself",
        ),
        (RANDOM.hex(), RANDOM, "the secret, decoded from hexadecimal, instead of the secret itself"),
        (RANDOM.hex(), RANDOM.hex().encode() + b"\n", "the secret plus a line break"),
    ],
)
def test_token_error_says_so_if_the_token_was_signed_with_a_differently_decoded_secret(
    secret: str, signed_with: bytes, what: str
) -> None:
    one = TokenVerifier(AuthSettings(keys={"hs": secret}), lambda: NOW)
    assert one.verify(token(secret)).identity == "alice"
    with pytest.raises(ProtocolError, match=f"is invalid: it is signed with {what}"):
        one.verify(token(signed_with))


def test_token_error_says_so_if_a_configured_key_is_named_in_kid_instead_of_iss() -> None:
    with pytest.raises(ProtocolError, match=r"iss is for keys in auth\.keys, kid for keys in auth\.jwks"):
        verifier().verify(token(iss="https://app.example", headers={"kid": "hs"}))


@pytest.mark.parametrize(
    ("claims", "wanted"),
    [
        ({"video": '{"roomJoin":true}'}, r"an object, not a string with JSON - at `\$.video`"),
        ({"video": {"roomJoin": "true"}}, r"true or false, without quotes - at `\$.video.roomJoin`"),
        ({"video": {"canPublish": 1}}, r"true or false, without quotes - at `\$.video.canPublish`"),
        ({"video": {"canPublishSources": ["CAMERA"]}}, r"a list of camera, .* - at `\$.video.canPublishSources\[0\]`"),
        ({"exp": str(int(NOW))}, r"a number: seconds since 1970 - at `\$.exp`"),
    ],
)
def test_claim_of_the_wrong_type_is_refused_with_the_expected_type(claims: dict[str, object], wanted: str) -> None:
    with pytest.raises(ProtocolError, match=wanted):
        verifier().verify(token(**claims))
