"""The Tokens group: what a token may be, and what is refused (protocol § 4, RFC 8725)."""

import hmac
import json
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from jwt.utils import base64url_encode

from palaver.auth.keys import load_keys
from palaver.auth.token_verifier import TokenTimeError, TokenVerifier
from palaver.errors import SettingsError
from palaver.protocol.errors import ProtocolError
from palaver.rooms.rights import Grants
from palaver.settings import AuthSettings

SECRET = "a secret for tests, of more than 32 bytes"
NOW = 1_700_000_000.0


def pem(private: Any) -> tuple[str, str]:
    public = private.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    secret = private.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return secret.decode(), public.decode()


RSA_PRIVATE, RSA_PUBLIC = pem(rsa.generate_private_key(65537, 2048))
EC_PRIVATE, EC_PUBLIC = pem(ec.generate_private_key(ec.SECP256R1()))
ED_PRIVATE, ED_PUBLIC = pem(ed25519.Ed25519PrivateKey.generate())
KEYS = {"hs": SECRET, "rs": RSA_PUBLIC, "es": EC_PUBLIC, "ed": ED_PUBLIC}


def verifier(now: float = NOW, **settings: Any) -> TokenVerifier:
    return TokenVerifier(AuthSettings(keys=KEYS, **settings), lambda: now)


def token(
    key: str = SECRET,
    alg: str = "HS256",
    headers: dict[str, Any] | None = None,
    without: str = "",
    **claims: Any,
) -> str:
    payload = {
        "iss": "hs",
        "sub": "alice",
        "iat": NOW,
        "exp": NOW + 3600,
        "video": {"roomJoin": True},
        **claims,
    }
    payload.pop(without, None)
    return jwt.encode(payload, key, algorithm=alg, headers=headers)


def refused(text: str, now: float = NOW, **settings: Any) -> str:
    with pytest.raises(ProtocolError) as error:
        verifier(now, **settings).verify(text)
    return error.value.reason


@pytest.mark.parametrize(
    ("iss", "key", "alg"),
    [
        ("hs", SECRET, "HS256"),
        ("rs", RSA_PRIVATE, "RS256"),
        ("es", EC_PRIVATE, "ES256"),
        ("ed", ED_PRIVATE, "EdDSA"),
    ],
)
def test_each_configured_key_verifies_tokens_with_its_own_algorithm(iss: str, key: str, alg: str) -> None:
    claims = verifier().verify(token(key, alg, iss=iss))
    assert (claims.identity, claims.key_id) == ("alice", iss)


def test_livekit_token_is_mapped_to_grants_attributes_and_role() -> None:
    video = {
        "room": "r",
        "roomJoin": True,
        "canPublish": False,
        "canPublishSources": ["camera"],
        "hidden": True,
    }
    claims = verifier().verify(token(video=video, name="Alice", attributes={"a": "b"}, metadata="{}", kind="agent"))
    assert claims.grants.room == "r"
    assert claims.grants.can_publish is False
    assert claims.grants.can_subscribe is True
    assert claims.grants.hidden is True
    attributes = {"a": "b", "lk.metadata": "{}", "lk.kind": "agent"}
    assert (claims.name, claims.attributes, claims.role) == ("Alice", attributes, "participant")
    assert verifier().verify(token(video={"roomAdmin": True})).role == "moderator"


def test_an_unsigned_token_is_refused() -> None:
    assert refused(token("", "none")) == "token_invalid"


def test_hs256_with_a_public_key_as_secret_is_refused() -> None:
    """PyJWT signs nothing with such a secret."""
    head = token(iss="rs").rsplit(".", 1)[0]
    signature = base64url_encode(hmac.digest(RSA_PUBLIC.encode(), head.encode(), "sha256"))
    assert refused(f"{head}.{signature.decode()}") == "token_invalid"


@pytest.mark.parametrize("header", ["crit", "jku", "jwk", "x5u", "x5c"])
def test_token_whose_jwt_header_supplies_keys_or_verification_options_is_refused(header: str) -> None:
    assert refused(token(headers={header: ["x"]})) == "token_invalid"


@pytest.mark.parametrize("iss", ["../../hs", "unknown", "", 5, None, ["hs"]])
def test_token_whose_iss_names_no_configured_key_is_refused(iss: object) -> None:
    payload = {"iss": iss, "sub": "alice", "exp": NOW + 60}
    assert refused(jwt.PyJWS().encode(json.dumps(payload).encode(), SECRET, "HS256")) == "token_invalid"


def test_exp_and_nbf_are_checked_with_sixty_seconds_of_leeway() -> None:
    assert refused(token(without="exp")) == "token_invalid"
    assert refused(token(exp=NOW - 61)) == "token_expired"
    verifier().verify(token(exp=NOW - 59))
    assert refused(token(nbf=NOW + 61)) == "token_invalid"
    verifier().verify(token(nbf=NOW + 59))


def test_token_with_a_lifetime_above_the_maximum_is_refused() -> None:
    assert refused(token(exp=NOW + 86_400 + 61)) == "token_invalid"
    assert refused(token(exp=NOW + 86_400 + 61, without="iat")) == "token_invalid"
    assert refused(token(iat=NOW + 86_400, exp=NOW + 2 * 86_400)) == "token_invalid"
    verifier().verify(token(exp=NOW + 86_400))


DAY = 86_400


@pytest.mark.parametrize(
    ("off", "claims", "said"),
    [
        (
            -DAY,
            {},
            "the token was issued (iat) 24.0 h from now by this node's clock (2023-11-13 22:13 UTC); either this clock is",
        ),
        (
            -DAY / 2,
            {"nbf": NOW},
            "the token is not valid yet (nbf): its validity begins 12.0 h from now by this node's clock",
        ),
        (+DAY, {}, "the token has expired, 23.0 h ago by this node's clock (2023-11-15 22:13 UTC)"),
    ],
)
def test_token_time_error_points_to_clock_skew(off: float, claims: dict[str, Any], said: str) -> None:
    with pytest.raises(TokenTimeError) as refused:
        verifier(NOW + off).verify(token(**claims))
    assert str(refused.value).startswith(said)


def test_cached_token_still_expires() -> None:
    now = [NOW]
    one = TokenVerifier(AuthSettings(keys=KEYS), lambda: now[0])
    text = token(exp=NOW + 10)
    one.verify(text)
    now[0] = NOW + 71
    with pytest.raises(ProtocolError, match="expired"):
        one.verify(text)


def test_aud_claim_is_checked_only_if_an_audience_is_configured() -> None:
    assert refused(token(), audience="palaver") == "token_invalid"
    assert refused(token(aud="other"), audience="palaver") == "token_invalid"
    verifier(audience="palaver").verify(token(aud=["other", "palaver"]))
    verifier().verify(token(aud="whatever"))


@pytest.mark.parametrize(
    "text",
    ["", "a.b", "a.b.c", "x" * 65_536, token()[:-4] + "AAAA", token(video="all")],
)
def test_malformed_tokens_are_refused(text: str) -> None:
    assert refused(text) == "token_invalid"


def test_weak_or_invalid_token_keys_are_refused_at_startup() -> None:
    for key in ("short", "-----BEGIN PUBLIC KEY-----\nrubbish\n-----END PUBLIC KEY-----"):
        with pytest.raises(SettingsError, match=r"auth\.keys\.k"):
            TokenVerifier(AuthSettings(keys={"k": key}), lambda: NOW)
    _, small = pem(rsa.generate_private_key(65537, 1024))
    with pytest.raises(SettingsError, match="2048"):
        TokenVerifier(AuthSettings(keys={"k": small}), lambda: NOW)


@pytest.mark.parametrize("text", ["ssh-rsa " + "A" * 40, '{"kty":"oct","k":"' + "A" * 43 + '"}'])
def test_auth_key_in_an_unsupported_format_is_not_accepted_as_an_hmac_secret(text: str) -> None:
    with pytest.raises(SettingsError, match=r"auth\.keys\.k: this cannot be used as a secret"):
        load_keys(AuthSettings(keys={"k": text}))


def test_livekit_source_names_are_accepted_in_can_publish_sources() -> None:
    video = {
        "roomJoin": True,
        "canPublishSources": ["microphone", "screen_share", "screen", "screen_share_audio"],
    }
    grants = verifier().verify(token(video=video)).grants
    assert grants.can_publish_sources == ("microphone", "screen", "screenAudio")
    assert refused(token(video={"canPublishSources": ["unknown"]})) == "token_invalid"


@pytest.mark.parametrize("form", ["{}\n", '"{}"', " {} "])
def test_padded_secret_verifies_tokens_signed_with_or_without_the_padding(form: str) -> None:
    text = form.format(SECRET)
    one = TokenVerifier(AuthSettings(keys={"hs": text}), lambda: NOW)
    assert one.verify(token(text)).identity == one.verify(token(SECRET)).identity == "alice"
    with pytest.raises(ProtocolError, match="is invalid"):
        one.verify(token(SECRET[1:]))
    assert verifier().verify(one.reissue(one.verify(token(text))) or "").identity == "alice"


def test_whitespace_only_token_secret_is_not_trimmed() -> None:
    one = TokenVerifier(AuthSettings(keys={"hs": " " * 40}), lambda: NOW)
    with pytest.raises(ProtocolError, match="is invalid"):
        one.verify(token(" " * 39))


def test_viewers_who_share_a_token_only_watch_and_have_their_own_identities() -> None:
    tokens = verifier()
    shared = token(role="owner", name="Stage", video={"roomJoin": True, "roomAdmin": True, "hidden": True})
    one, other = (tokens.verify(f"{shared}~{own}") for own in ("viewer-1", "viewer-2"))
    assert one == tokens.verify(f"{shared}~viewer-1") == tokens.claims_of(f"{shared}~viewer-1")
    assert one.identity != other.identity
    assert one.identity.startswith("alice~")
    assert (one.role, one.name) == ("observer", "Stage")
    assert one.grants == Grants(
        room_join=True, hidden=True, can_publish=False, can_publish_data=False, can_update_own_metadata=False
    )
    assert tokens.verify(tokens.reissue(one) or "").identity == one.identity
    assert tokens.verify(shared).role == "owner"
    assert refused(f"{shared}~short") == "token_invalid"


def test_identity_derived_for_a_viewer_of_a_shared_token_stays_within_128_characters() -> None:
    tokens = verifier()
    viewer = tokens.verify(f"{token(sub='a' * 128)}~viewer-1")
    assert len(viewer.identity) == 128
    assert tokens.verify(tokens.reissue(viewer) or "").identity == viewer.identity
