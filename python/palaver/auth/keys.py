"""Keys for verifying tokens. Each key is bound to one algorithm, so that a token cannot choose another (RFC 8725 § 3.1)."""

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

from palaver.base.text.shared_secrets import secret_variants
from palaver.errors import SettingsError
from palaver.settings import AuthSettings
from palaver.settings.keys import MIN_SECRET_BYTES, check_kind, key_digest, pem_of, public_key

MAX_PUBLISHED: Final = 128
"""Maximum number of keys in a key set. An issuer that rotates weekly and keeps each key for a month publishes five."""

_NOT_A_KEY_SET: Final = "is not a JSON Web Key Set"
_JWK_PARSERS: Final = {"RSA": RSAAlgorithm.from_jwk, "EC": ECAlgorithm.from_jwk, "OKP": OKPAlgorithm.from_jwk}
"""Parsers of public JSON Web Keys by `kty` (RFC 7518 § 6, RFC 8037 § 2). Symmetric keys (`oct`) must not be published."""
_ALGORITHM_ALIASES: Final = {"EdDSA": ("EdDSA", "Ed25519")}
"""Accepted `alg` values of algorithms with several names. RFC 9864 § 2.2 calls EdDSA "Ed25519"."""


class VerificationKey(Struct, frozen=True):
    material: Any
    algorithm: str
    prepared: Any
    """Key object as PyJWT's algorithm needs it, cached because preparing it takes longer than verifying a signature."""
    raw_secret: bytes | None = None
    """Secret exactly as configured, with any surrounding blanks, quotes or line end. Tokens signed with it are accepted, too."""
    is_alone: bool = False
    """Whether the key is the only one of its key set for its algorithm. Tokens without `kid` may be verified with such a key."""
    is_named: bool = True
    digest: str = ""
    """Digest that tells the key from another one with the same id."""

    def signs_with(self, algorithm: object) -> bool:
        """Return whether an `alg` value names this key's algorithm."""
        return algorithm in _ALGORITHM_ALIASES.get(self.algorithm, (self.algorithm,))


Keys = Mapping[str, VerificationKey]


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
    return {
        key_id: replace(_load_key(key_id, text, settings.weak_secrets), digest=key_digest(text))
        for key_id, text in settings.keys.items()
    }


def _load_key(key_id: str, text: str, allows_weak: bool) -> VerificationKey:
    pem = pem_of(text)
    if pem is None:
        return _secret_key(key_id, text, 1 if allows_weak else MIN_SECRET_BYTES)
    try:
        return _with_algorithm(public_key(pem))
    except ValueError as problem:
        raise SettingsError(f"auth.keys.{key_id} {problem}") from None


def _secret_key(key_id: str, text: str, min_bytes: int) -> VerificationKey:
    if len(text.encode()) < min_bytes:
        raise SettingsError(f"auth.keys.{key_id}: a secret needs at least {MIN_SECRET_BYTES} bytes")
    secret, *others = secret_variants(text)
    try:
        prepared = jwt.get_algorithm_by_name("HS256").prepare_key(secret)
    except jwt.InvalidKeyError as error:
        raise SettingsError(f"auth.keys.{key_id}: this cannot be used as a secret ({error})") from None
    return VerificationKey(secret, "HS256", prepared, others[0].encode() if others else None)


class KeySet(NamedTuple):
    """Content of a JSON Web Key Set (RFC 7517 § 5)."""

    keys: Keys
    """Keys by `kid`. A key without `kid` has a generated name, and is included only if it is the only one for its algorithm."""
    unusable: tuple[str, ...]
    """One message for each key of the set that was skipped, with the reason."""


def published_keys(document: bytes) -> Keys:
    """Return the usable keys of a JSON Web Key Set. Raise ValueError if the document is not a key set."""
    return read_key_set(document).keys


def read_key_set(document: bytes) -> KeySet:
    """Return the usable keys of a JSON Web Key Set, and why others were skipped.

    Keys of unknown kinds or for other uses are skipped, as RFC 7517 § 5 requires. So are private keys, because publishing one
    compromises it. A single key or a plain list of keys is accepted as a set.

    Raise ValueError if the document is not a key set.
    """
    try:
        content = json.loads(document)  # handles byte-order marks
    except ValueError, RecursionError:
        is_pem = document.lstrip().startswith(b"-----BEGIN ")
        raise ValueError(f"{_NOT_A_KEY_SET}{'; a PEM text belongs in auth.keys' if is_pem else ''}") from None
    listed = _jwks_in(content)
    if len(listed) > MAX_PUBLISHED:
        raise ValueError(f"holds more than {MAX_PUBLISHED} keys")
    usable: dict[str, VerificationKey] = {}
    skipped = []
    for number, jwk in enumerate(listed, 1):
        fields = jwk if isinstance(jwk, dict) else {}
        fields = {name: value for name, value in fields.items() if value not in (None, "")}
        kid = fields.get("kid")
        try:
            key = _published_key(fields)
        except ValueError as problem:
            skipped.append(f"key {repr(kid) if kid else number} {problem}")
        else:
            usable.setdefault(kid or f"without kid: {key.digest}", key)
    per_algorithm = Counter(key.algorithm for key in usable.values())
    keys = {}
    for kid, key in usable.items():
        is_alone = per_algorithm[key.algorithm] == 1
        if is_alone or key.is_named:
            keys[kid] = replace(key, is_alone=is_alone)
        else:
            skipped.append(f"a key for {key.algorithm} has no kid, and is not the only one")
    return KeySet(keys, tuple(skipped))


def _jwks_in(document: object) -> list[object]:
    """Return the unparsed JSON Web Keys in a key set, a list, or a single key. Raise ValueError for any other document."""
    if isinstance(document, dict):
        if isinstance(keys := document.get("keys"), list):
            return keys
        if "jwks_uri" in document:
            raise ValueError(f"{_NOT_A_KEY_SET}, but refers to one at {str(document['jwks_uri'])[:200]!r}")
    entries = document if isinstance(document, list) else [document]
    if entries and all(isinstance(jwk, dict) and "kty" in jwk for jwk in entries):
        return entries
    raise ValueError(_NOT_A_KEY_SET)


def _published_key(fields: dict[str, Any]) -> VerificationKey:
    """Parse one JSON Web Key. Raise ValueError with the reason if the key cannot be used to verify tokens."""
    try:
        head = msgspec.convert(fields, Jwk)
    except msgspec.ValidationError as error:
        raise ValueError(f"is not a JSON Web Key: {error}") from None
    if head.kty == "oct":
        raise ValueError("is a shared secret, which belongs in auth.keys and is not published")
    if head.d is not None:
        raise ValueError("is a private key, with which any reader can sign: publish only the public key of a new pair")
    if head.use != "sig" or "verify" not in head.key_ops:
        raise ValueError("is not for signatures (use, key_ops)")
    if head.kty not in _JWK_PARSERS:
        raise ValueError(f"has an unsupported key type (kty): use one of {', '.join(_JWK_PARSERS)}")
    try:
        public = _JWK_PARSERS[head.kty](fields)
    except jwt.PyJWTError, ValueError, TypeError, KeyError:
        problem = "has only a certificate (x5c), and" if "x5c" in fields else "is damaged, or"
        raise ValueError(f"{problem} lacks the key parameters (n and e, or x and y)") from None
    check_kind(public)
    key = _with_algorithm(public)
    if head.alg and not key.signs_with(head.alg):
        raise ValueError(f"is for {head.alg}, but keys of its type are only accepted for {key.algorithm}")
    der = key.material.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return replace(key, is_named=bool(head.kid), digest=sha256(der).hexdigest()[:16])


def _with_algorithm(public: object) -> VerificationKey:
    """Bind a public key to its only permitted algorithm. The caller must have rejected other curves and short RSA keys."""
    if isinstance(public, Ed25519PublicKey):
        return VerificationKey(public, "EdDSA", public)
    if isinstance(public, EllipticCurvePublicKey) and isinstance(public.curve, SECP256R1):
        return VerificationKey(public, "ES256", public)
    assert isinstance(public, RSAPublicKey) and public.key_size >= 2048, "check_kind rejects all other keys"
    return VerificationKey(public, "RS256", public)
