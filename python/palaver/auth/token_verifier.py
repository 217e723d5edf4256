"""Verification of tokens with a node's keys (RFC 7519, RFC 8725), and the signing of their renewals."""

import hashlib
import hmac
import math
from collections import OrderedDict
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any, Final

import jwt
import msgspec
from jwt.utils import base64url_encode
from msgspec import Struct
from msgspec.structs import replace

from palaver.auth.jwt_payload import BaseJwtPayload, ParticipantJwtPayload, claims_of, read_payload
from palaver.auth.keys import Keys, VerificationKey, load_keys
from palaver.auth.token_parts import (
    REFUSED_HEADERS,
    TokenParts,
    explain_bad_signature,
    explain_malformed_token,
    parts_of,
    split_viewer_id,
    strip_token,
)
from palaver.native import hs256, replace_lone_surrogates
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.types import MAX_TOKEN_BYTES
from palaver.rooms.rights import Claims, viewer_claims
from palaver.settings import AuthSettings

CACHED_TOKENS: Final = 10_000
UNKNOWN_KEY: Final = "unknown"
"""Value of `Claims.key_digest` that matches no key."""
KEY_WITHDRAWN: Final = "the key that signed the token has been removed or replaced: send a new token"
CLOCK_HINT: Final = "either this clock is wrong, or the clock of the token's issuer"


class _IssuerClaim(Struct):
    iss: object = None


_read_issuer: Final = msgspec.json.Decoder(_IssuerClaim).decode
_read_raw_claims: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class UnknownKey(ProtocolError):
    """Error for a token whose signing key is unknown to this node."""

    def __init__(self, message: str, may_be_published: bool) -> None:
        super().__init__("token_invalid", message)
        self.may_be_published = may_be_published
        """Whether an issuer may have published the key since the last fetch of the key sets."""


class TokenTimeError(ProtocolError):
    """Error for a correctly signed token that is expired or not yet valid by this node's clock."""


class TokenVerifier:
    """Verifier for tokens, with a cache of verified ones by hash.

    A token names its key by `kid`, for keys that issuers publish (auth.jwks), or else by `iss`, for configured keys (auth.keys).
    Without either, the only published key for the algorithm is tried. `wall()` returns seconds since the Unix epoch.
    """

    def __init__(self, settings: AuthSettings, wall: Callable[[], float], *, wide_names: bool = False) -> None:
        self._wall = wall
        self._wide_names = wide_names
        self._keys: Keys = {}
        self._published: Keys = {}
        self._revoked: dict[str, float] = {}
        """Time at which a key has left its key set or was replaced in `auth.keys`, by the key's digest."""
        self.configure(settings, load_keys(settings))

    def configure(self, settings: AuthSettings, keys: Keys) -> None:
        """Replace settings and configured keys. Tokens signed with a removed key are rejected from now on."""
        self._settings = settings
        self._max_lifetime = settings.max_ttl_seconds + settings.leeway_seconds
        if _digests_of(keys) - _digests_of(self._keys):
            self._revoke(self._keys, keys)
        self._keys = keys
        self._verified: OrderedDict[bytes, tuple[Claims, float]] = OrderedDict()

    def set_published_keys(self, published: Keys) -> bool:
        """Replace the keys that were fetched from the issuers' JSON Web Key Sets. Return whether a key was withdrawn."""
        if published == self._published:
            return False
        before, self._published = self._published, published
        self._verified.clear()
        return self._revoke(before, published)

    def _revoke(self, before: Keys, after: Keys) -> bool:
        """Remember the keys that are missing in `after` for as long as their tokens can last. Return whether there are any."""
        now, current = self._wall(), _digests_of(after)
        missing = dict.fromkeys(_digests_of(before) - current, now)
        self._revoked = missing | {
            digest: time
            for digest, time in self._revoked.items()
            if digest not in current and now - time <= self._max_lifetime
        }
        return bool(missing)

    def clear_cache(self) -> None:
        self._verified.clear()

    def verify(self, token: str) -> Claims:
        """Return the claims of a valid token. Raise ProtocolError token_invalid or token_expired, naming the violated rule."""
        bare, viewer_id = _strip_bounded(token), ""
        if "~" in bare:
            bare, viewer_id = split_viewer_id(bare)
        text = bare.encode()
        digest = _digest(text)
        cached = self._verified.get(digest)
        if cached is None:
            cached = self._verified[digest] = self._verify_uncached(text, ParticipantJwtPayload)
            if len(self._verified) > CACHED_TOKENS:
                self._verified.popitem(last=False)
        claims, not_before = cached
        self._check_time(claims, not_before)
        return viewer_claims(claims, viewer_id) if viewer_id else claims

    def verify_server(self, token: str) -> Claims:
        """Return the claims of a valid token of an application's server, which may lack an identity. Raise like `verify`."""
        return self._check_time(*self._verify_uncached(_strip_bounded(token).encode(), BaseJwtPayload))

    def _check_time(self, claims: Claims, not_before: float) -> Claims:
        now, leeway = self._wall(), self._settings.leeway_seconds
        if now > claims.expires_at + leeway:
            ended = describe_time(claims.expires_at - now, now)
            raise TokenTimeError("token_expired", f"the token has expired, {ended}")
        if now < not_before - leeway:
            begins = describe_time(not_before - now, now)
            raise TokenTimeError(
                "token_invalid", f"the token is not valid yet (nbf): its validity begins {begins}; {CLOCK_HINT}"
            )
        return claims

    def claims_of(self, token: str) -> Claims | None:
        """Return the claims of a recently verified token, even if it has expired or been revoked since; otherwise None."""
        token, viewer_id = split_viewer_id(strip_token(token))
        cached = self._verified.get(_digest(token.encode()))
        if cached is None:
            return None
        return viewer_claims(cached[0], viewer_id) if viewer_id else cached[0]

    def is_key_withdrawn(self, claims: Claims) -> bool:
        """Return whether the key that has verified a token has been removed or replaced since.

        A published key that this node has never seen is not withdrawn, because the node's copy of the set may be outdated.
        """
        if claims.key_id:
            return self._digest_of(claims.key_id) != claims.key_digest
        return claims.key_digest in self._revoked

    def is_key_retired(self, claims: Claims) -> bool:
        """Return whether a token's key has left `auth.keys` as in a rotation, without a new key in the same step."""
        return bool(claims.key_id) and claims.key_id not in self._keys and claims.key_digest not in self._revoked

    def can_sign(self, claims: Claims) -> bool:
        """Return whether `auth.keys` still has the very secret that has verified a token."""
        key = self._keys.get(claims.key_id)
        return key is not None and key.algorithm == "HS256" and key.digest == claims.key_digest

    def with_key(self, claims: Claims, key_id: str) -> Claims:
        """Return claims that count as verified by this node's current key `key_id`. The caller must vouch for the claims."""
        return replace(claims, key_id=key_id, key_digest=self._digest_of(key_id) or UNKNOWN_KEY)

    def _digest_of(self, key_id: str) -> str | None:
        key = self._keys.get(key_id)
        return None if key is None else key.digest

    def can_renew(self, claims: Claims) -> bool:
        """Return whether `reissue` would extend the token's lifetime, which `auth.renewal_seconds` limits."""
        next_end = max(claims.expires_at + 1, self._wall())  # tokens expire on whole seconds
        return next_end <= self._renewal_limit(claims) and self._lifetime(claims) > 0

    def reissue(self, claims: Claims, is_in_room: bool = True) -> str | None:
        """Return a renewed token with the same claims, or None for a login, or without the secret that verified the token.

        For a participant in a room, the new token lasts as long as the old one did, but at most `auth.renewal_seconds` beyond the
        expiry of the application's original token. For other clients, the expiry time stays the same.
        """
        if claims.private is not msgspec.UNSET or not self.can_sign(claims):
            return None
        issued_at, expires_at = claims.issued_at, claims.expires_at
        if is_in_room:
            issued_at = self._wall()
            lifetime = min(self._lifetime(claims), self._settings.max_ttl_seconds)
            expires_at = max(expires_at, min(issued_at + lifetime, self._renewal_limit(claims)))
        video: dict[str, Any] = msgspec.to_builtins(claims.grants)
        top_level = {name: video.pop(name) for name in ("chaos", "diag")}
        if not video["room"]:
            del video["room"]
        if claims.has_default_metadata_grant:
            del video["canUpdateOwnMetadata"]
        payload = {
            "iss": claims.key_id,
            "sub": claims.identity,
            **({} if issued_at is None else {"iat": int(issued_at)}),
            "exp": int(expires_at),
            "role": claims.role,
            "name": claims.name,
            "attributes": claims.attributes,
            "video": video,
            "orig_iat": claims.decided_at or 0,
            "orig_exp": claims.original_expiry,
            **({"jti": claims.token_id} if claims.token_id else {}),
            **({"palaver_chosen": claims.chosen} if claims.chosen else {}),
            **({"call": claims.call} if claims.call else {}),
            **({"roomConfig": msgspec.to_builtins(claims.room_config)} if claims.room_config else {}),
            **({"job": claims.job} if claims.job else {}),
            **({"job_id": claims.job_id} if claims.job_id else {}),
            **({"worker": msgspec.to_builtins(claims.worker)} if claims.worker else {}),
            **({"aud": self._settings.audience} if self._settings.audience else {}),
            **top_level,
        }
        return jwt.encode(payload, jwt.Key.load(self._keys[claims.key_id].material, "HS256"))

    def add_claims(self, token: str, claims: Mapping[str, object]) -> str | None:
        """Return a token with claims added or replaced, or None unless a current secret of this node has signed the token."""
        signed = token.encode().rpartition(b".")[0]
        try:
            parts = parts_of(token.encode())
            payload = _read_raw_claims(parts.payload)
            named = self._key_of(parts.header.get("kid"), _read_issuer(parts.payload).iss)
        except jwt.PyJWTError, msgspec.DecodeError, ValueError, RecursionError:
            return None
        if named is None or named[0].algorithm != "HS256" or not self._is_signed_by(signed, parts.signature, named[0]):
            return None
        signed = b".".join((signed.partition(b".")[0], base64url_encode(msgspec.json.encode({**payload, **claims}))))
        return b".".join((signed, base64url_encode(hs256(signed, named[0].prepared)))).decode()

    def _verify_uncached(self, token: bytes, kind: type[BaseJwtPayload]) -> tuple[Claims, float]:
        """Verify a token that is not cached. Return its claims and `nbf`. Raise ProtocolError token_invalid."""
        try:
            # `jwt.decode` would parse the token twice and prepare the key each time, which takes 90 of 116 µs.
            parts = parts_of(token)
            text = replace_lone_surrogates(parts.payload, False)
            try:
                payload = read_payload(text, kind, self._wide_names)
                issuer = payload.iss
            except ProtocolError:  # an invalid signature is reported before invalid claims
                payload, issuer = None, _read_issuer(text).iss
        except jwt.PyJWTError, msgspec.DecodeError, ValueError, RecursionError:
            explanation = explain_malformed_token(token.decode())
            raise ProtocolError("token_invalid", f"the token is not a JWT: {explanation}") from None
        key, key_id = self._verify_signature(token, parts, issuer)
        if payload is None:
            payload = read_payload(text, kind, self._wide_names)
        settings = self._settings
        claims = claims_of(payload, key_id, self._max_lifetime, settings.can_update_own_metadata, key.digest)
        if self._lifetime(claims) > self._max_lifetime:
            raise self._lifetime_error(claims)
        if settings.audience and settings.audience not in payload.audiences:
            raise ProtocolError("token_invalid", "the token is for another audience (aud)")
        if claims.is_undated:
            claims = replace(claims, seen_at=self._wall())
        return claims, payload.nbf or 0.0

    def _verify_signature(self, token: bytes, parts: TokenParts, issuer: object) -> tuple[VerificationKey, str]:
        """Return the token's key, and its id if the key is a configured one, or else "". Raise ProtocolError token_invalid."""
        header, signature = parts.header, parts.signature
        for name in header:
            if name in REFUSED_HEADERS:
                raise ProtocolError("token_invalid", f"the header of the token must not contain {name}")
        kid, algorithm = header.get("kid") or None, header.get("alg")
        named = self._key_of(kid, issuer)
        if named is None:
            return self._check_unnamed(token, signature, kid, algorithm), ""
        key = named[0]
        if algorithm != key.algorithm and not key.signs_with(algorithm):
            raise ProtocolError("token_invalid", f"this key can only sign with {key.algorithm}")
        signed = token.rpartition(b".")[0]
        if not self._is_signed_by(signed, signature, key):
            explanation = explain_bad_signature(signed, signature, key.material) if key.algorithm == "HS256" else ""
            raise ProtocolError("token_invalid", f"the signature of the token is invalid{explanation}")
        return named

    @staticmethod
    def _is_signed_by(signed: bytes, signature: bytes, key: VerificationKey) -> bool:
        """Return whether the signature is valid for the key's own algorithm; the header's `alg` is ignored (RFC 8725 § 3.1)."""
        if key.algorithm == "HS256":
            if hmac.compare_digest(hs256(signed, key.prepared), signature):
                return True
            return key.raw_secret is not None and hmac.compare_digest(hs256(signed, key.raw_secret), signature)
        return bool(jwt.get_algorithm_by_name(key.algorithm).verify(signed, key.prepared, signature))

    def _key_of(self, kid: object, issuer: object) -> tuple[VerificationKey, str] | None:
        """Return the verification key that a token's `kid` or `iss` names, and the key's id in `auth.keys`; or None.

        The id is empty for keys from an issuer's JWKS, so that this node never renews their tokens with its own secret.
        """
        if isinstance(kid, str) and (published := self._published.get(kid)) is not None:
            return published, ""
        if isinstance(issuer, str) and (own := self._keys.get(issuer)) is not None:
            return own, issuer
        return None

    def _check_unnamed(self, token: bytes, signature: bytes, kid: object, algorithm: object) -> VerificationKey:
        """Verify a token when it or the key has no `kid`: the signing key must be the only one for its algorithm in its key set.

        `kid` is optional (RFC 7517 § 4.5), except with several keys (OpenID Connect Core § 10.1).
        Return the key, or raise UnknownKey.
        """
        signed = token.rpartition(b".")[0]
        same_algorithm = [key for key in self._published.values() if key.signs_with(algorithm)]
        candidates = [key for key in same_algorithm if key.is_alone and (kid is None or not key.is_named)]
        for key in candidates:
            if self._is_signed_by(signed, signature, key):
                return key
        message = "neither iss nor kid of the token matches a key of this node"
        if candidates:
            message += ", and the only possible key without a matching id did not sign the token"
        elif kid is None and same_algorithm:
            message += (
                f": a key set contains several keys for {algorithm}, so the issuer must add the kid to the header"
            )
        elif isinstance(kid, str) and kid in self._keys:
            message += " (iss is for keys in auth.keys, kid for keys in auth.jwks)"
        raise UnknownKey(message, may_be_published=kid is not None or algorithm != "HS256")

    def _lifetime(self, claims: Claims) -> float:
        """Return the total lifetime of a token in seconds, or its remaining lifetime if the token has no issue time."""
        now = self._wall()
        issued_at = claims.issued_at
        return claims.expires_at - (now if issued_at is None or issued_at > now else issued_at)

    def _renewal_limit(self, claims: Claims) -> float:
        """Return the time beyond which renewals cannot extend a token: its original expiry plus any `auth.renewal_seconds`."""
        return claims.original_expiry + (self._settings.renewal_seconds or math.inf)

    def _lifetime_error(self, claims: Claims) -> ProtocolError:
        """Return the error for a token that lasts too long, which may be due to a wrong clock."""
        settings, now, issued = self._settings, self._wall(), claims.issued_at or 0.0
        if issued > now + settings.leeway_seconds:
            when = describe_time(issued - now, now)
            return TokenTimeError("token_invalid", f"the token was issued (iat) {when}; {CLOCK_HINT}")
        return ProtocolError(
            "token_invalid",
            f"the lifetime of a token can be at most {settings.max_ttl_seconds:.0f} s",
            limit=ExceededLimit("tokenSeconds", round(settings.max_ttl_seconds)),
        )


def describe_time(seconds: float, now: float) -> str:
    """Format an offset from now for an error message, such as "2.0 h ago", with this node's time in case its clock is wrong."""
    size = abs(seconds)
    length = f"{size / 3600:.1f} h" if size >= 3600 else f"{size:.0f} s"
    clock = f"{datetime.fromtimestamp(now, UTC):%Y-%m-%d %H:%M} UTC"
    return f"{length} {'ago' if seconds < 0 else 'from now'} by this node's clock ({clock})"


def _digests_of(keys: Keys) -> set[str]:
    return {key.digest for key in keys.values()}


def _strip_bounded(token: str) -> str:
    """Remove quotes, blanks and `Bearer` around a token. Raise ProtocolError token_invalid if the text is too long."""
    if len(token) > MAX_TOKEN_BYTES:
        raise ProtocolError(
            "token_invalid",
            f"a token can have at most {MAX_TOKEN_BYTES} bytes",
            limit=ExceededLimit("tokenBytes", MAX_TOKEN_BYTES),
        )
    is_bare = token[:1] == "e" and not token[-1].isspace()  # "e" begins the encoded `{` of a header
    return token if is_bare else strip_token(token)


_EMPTY_DIGEST: Final = hashlib.blake2b(digest_size=16)
"""Initial state of a token's hash, which is faster to copy than to create."""


def _digest(token: bytes) -> bytes:
    digest = _EMPTY_DIGEST.copy()
    digest.update(token)
    return digest.digest()
