"""Keys for verifying tokens. Each key is bound to one algorithm, so that a token cannot choose another (RFC 8725 § 3.1)."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final, NamedTuple

import jwt
import msgspec
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.algorithms import ECAlgorithm, OKPAlgorithm, RSAAlgorithm
from msgspec import Struct
from msgspec.structs import replace

from palaver.errors import SettingsError
from palaver.settings import AuthSettings
from palaver.settings.keys import MIN_SECRET_BYTES, check_kind, pem_of, public_key
from palaver.shared_secrets import secret_variants

MAX_PUBLISHED: Final = 128
"""Maximum number of keys in a key set. An issuer that rotates weekly and keeps each key for a month publishes five."""

_NO_SET: Final = "is not a JSON Web Key Set"
_READERS: Final = {"RSA": RSAAlgorithm.from_jwk, "EC": ECAlgorithm.from_jwk, "OKP": OKPAlgorithm.from_jwk}
"""Key parsers by `kty` (RFC 7518 § 6, RFC 8037 § 2). `oct` is missing because a published secret is no secret."""
_NAMES: Final = {"EdDSA": ("EdDSA", "Ed25519")}
"""Names of algorithms that have more than one: RFC 9864 § 2.2 names the curve."""


class VerificationKey(Struct, frozen=True):
    material: Any
    algorithm: str
    prepared: Any
    """Key in the form that the algorithm needs. Preparing it takes longer than verifying a signature."""
    raw_secret: bytes | None = None
    """Secret as configured, including surrounding blanks, quotes or a line end. Token issuers may sign with either form."""
    is_alone: bool = False
    """Whether the key is the only one of its key set for its algorithm. Tokens without `kid` may be verified with such a key."""
    is_named: bool = True

    def signs_with(self, algorithm: object) -> bool:
        """Return whether an `alg` value names this key's algorithm."""
        return algorithm in _NAMES.get(self.algorithm, (self.algorithm,))


Keys = Mapping[str, VerificationKey]
"""Keys by key id."""


class Jwk(Struct):
    """Fields of a JSON Web Key that are checked before the key itself (RFC 7517 § 4)."""

    kty: str = ""
    kid: str = ""
    use: str = "sig"
    key_ops: list[str] = msgspec.field(default_factory=lambda: ["verify"])
    alg: str = ""
    d: object = None


def load_keys(settings: AuthSettings) -> Keys:
    """Return the keys of `auth.keys`. Raise SettingsError for a weak or invalid key."""
    return {key_id: _load_key(key_id, text, settings.weak_secrets) for key_id, text in settings.keys.items()}


def _load_key(key_id: str, text: str, weak: bool) -> VerificationKey:
    pem = pem_of(text)
    if pem is None:
        return _secret(key_id, text, 1 if weak else MIN_SECRET_BYTES)
    try:
        key = _bind(public_key(pem))
    except ValueError as problem:
        raise SettingsError(f"auth.keys.{key_id} {problem}") from None
    assert key is not None, "public_key takes those that we bind"
    return key


def _secret(key_id: str, text: str, least: int) -> VerificationKey:
    if len(text.encode()) < least:
        raise SettingsError(f"auth.keys.{key_id}: a secret needs at least {MIN_SECRET_BYTES} bytes")
    secret, *others = secret_variants(text)
    try:
        prepared = jwt.get_algorithm_by_name("HS256").prepare_key(secret)
    except jwt.InvalidKeyError as error:
        raise SettingsError(f"auth.keys.{key_id}: this is no secret ({error})") from None
    return VerificationKey(secret, "HS256", prepared, others[0].encode() if others else None)


class KeySet(NamedTuple):
    """Content of a JSON Web Key Set (RFC 7517 § 5)."""

    keys: Keys
    """Keys by `kid`. A key without `kid` has a generated name, and is included only if it is the only one for its algorithm."""
    unusable: tuple[str, ...]
    """Reasons why the other keys cannot be used."""


def published_keys(document: bytes) -> Keys:
    """Return the usable keys of a JSON Web Key Set. Raise ValueError with a phrase if the document is no key set."""
    return read_key_set(document).keys


def read_key_set(document: bytes) -> KeySet:
    """Return the usable keys of a JSON Web Key Set, and why others were skipped.

    Keys of unknown kinds or for other uses are skipped, as RFC 7517 § 5 requires. So are private keys, because publishing one
    compromises it. A single key or a plain list of keys is accepted as a set.

    Raise ValueError with a phrase if the document is no key set.
    """
    try:
        content = json.loads(document)  # handles byte-order marks
    except (ValueError, RecursionError):
        is_pem = document.lstrip().startswith(b"-----BEGIN ")
        raise ValueError(f"{_NO_SET}{'; a PEM text belongs in auth.keys' if is_pem else ''}") from None
    listed = _listed(content)
    if len(listed) > MAX_PUBLISHED:
        raise ValueError(f"holds more than {MAX_PUBLISHED} keys")
    found: dict[str, VerificationKey] = {}
    passed_over = []
    for number, jwk in enumerate(listed, 1):
        fields = jwk if isinstance(jwk, dict) else {}
        fields = {name: value for name, value in fields.items() if value not in (None, "")}
        kid = fields.get("kid")
        try:
            key = _published_key(fields)
        except ValueError as problem:
            passed_over.append(f"key {repr(kid) if kid else number} {problem}")
        else:
            found.setdefault(kid or _name_of(key), key)
    of_a_kind = Counter(key.algorithm for key in found.values())
    keys = {}
    for kid, key in found.items():
        is_alone = of_a_kind[key.algorithm] == 1
        if is_alone or key.is_named:
            keys[kid] = replace(key, is_alone=is_alone)
        else:
            passed_over.append(f"a key for {key.algorithm} has no kid, and is not the only one")
    return KeySet(keys, tuple(passed_over))


def _listed(document: object) -> list[object]:
    """Return the keys of a document, usable or not. Raise ValueError if it contains none."""
    if isinstance(document, dict):
        if isinstance(keys := document.get("keys"), list):
            return keys
        if "jwks_uri" in document:
            raise ValueError(f"{_NO_SET}, but tells where it is: {str(document['jwks_uri'])[:200]!r}")
    alone = document if isinstance(document, list) else [document]
    if alone and all(isinstance(jwk, dict) and "kty" in jwk for jwk in alone):
        return alone
    raise ValueError(_NO_SET)


def _published_key(fields: dict[str, Any]) -> VerificationKey:
    """Return one usable key. Raise ValueError with a phrase that says why it cannot be used."""
    try:
        head = msgspec.convert(fields, Jwk)
    except msgspec.ValidationError as error:
        raise ValueError(f"is no JSON Web Key: {error}") from None
    if head.kty == "oct":
        raise ValueError("is a shared secret, which belongs in auth.keys and is not published")
    if head.d is not None:
        raise ValueError(
            "is a private key: publish the public one, of a new pair, for whoever has read this one can sign"
        )
    if head.use != "sig" or "verify" not in head.key_ops:
        raise ValueError("is not for signatures (use, key_ops)")
    if head.kty not in _READERS:
        raise ValueError(f"is of another kind (kty) than {', '.join(_READERS)}")
    try:
        public = _READERS[head.kty](fields)
    except (jwt.PyJWTError, ValueError, TypeError, KeyError):
        alone = "has its certificate alone (x5c), and" if "x5c" in fields else "is damaged, or"
        raise ValueError(f"{alone} lacks the numbers of the key itself (n and e, or x and y)") from None
    check_kind(public)
    key = _bind(public)
    assert key is not None, "check_kind lets pass those that we bind"
    if head.alg and not key.signs_with(head.alg):
        raise ValueError(f"is for {head.alg}, and keys of its kind are taken for {key.algorithm} only")
    return replace(key, is_named=bool(head.kid))


def _name_of(key: VerificationKey) -> str:
    """Return a stable name for a key without `kid`. No token can contain this name."""
    der = key.material.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return f"without kid: {sha256(der).hexdigest()}"


def _bind(public: object) -> VerificationKey | None:
    """Return the key with its only permitted algorithm, or None for unsupported curves and RSA keys below 2048 bits."""
    if isinstance(public, Ed25519PublicKey):
        return VerificationKey(public, "EdDSA", public)
    if isinstance(public, EllipticCurvePublicKey) and isinstance(public.curve, SECP256R1):
        return VerificationKey(public, "ES256", public)
    if isinstance(public, RSAPublicKey) and public.key_size >= 2048:
        return VerificationKey(public, "RS256", public)
    return None
