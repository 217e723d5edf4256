"""JSON Web Key Sets: which keys are taken (RFC 7517), and what a token signed with one may do."""

import asyncio
import base64
import json
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from jwt.algorithms import ECAlgorithm, OKPAlgorithm, RSAAlgorithm

from harness.simulation.plane import Refusal, Stage
from harness.simulation.slow_media import PendingOffer
from palaver.auth.keys import MAX_PUBLISHED, published_keys, read_key_set
from palaver.auth.token_verifier import KEY_WITHDRAWN, TokenVerifier, UnknownKey
from palaver.protocol.errors import ProtocolError
from palaver.settings import AuthSettings

SECRET = "a secret for tests, of more than 32 bytes"
NOW = 1_700_000_000.0
RSA = rsa.generate_private_key(65537, 2048)
EC = ec.generate_private_key(ec.SECP256R1())
ED = ed25519.Ed25519PrivateKey.generate()
KINDS: list[tuple[str, Any, Any]] = [
    ("RS256", RSA, RSAAlgorithm),
    ("ES256", EC, ECAlgorithm),
    ("EdDSA", ED, OKPAlgorithm),
]


def jwk(private: Any, reader: Any, kid: str = "k1", **more: Any) -> dict[str, Any]:
    fields: dict[str, Any] = reader.to_jwk(private.public_key(), as_dict=True)
    return {**fields, "kid": kid, "use": "sig", **more}


def document(*keys: dict[str, Any]) -> bytes:
    return json.dumps({"keys": keys}).encode()


def verifier(*keys: dict[str, Any], own: dict[str, str] | None = None) -> TokenVerifier:
    one = TokenVerifier(AuthSettings(keys=own or {}), lambda: NOW)
    one.set_published_keys(published_keys(document(*keys)))
    return one


def token(private: Any, algorithm: str, kid: str | None = "k1", iss: str = "https://issuer.example") -> str:
    claims = {"iss": iss, "sub": "alice", "iat": NOW, "exp": NOW + 60, "video": {"roomJoin": True}}
    return jwt.encode(claims, private, algorithm, headers={} if kid is None else {"kid": kid})


@pytest.mark.parametrize(("algorithm", "private", "reader"), KINDS, ids=[kind[0] for kind in KINDS])
def test_token_kid_selects_the_jwks_key(algorithm: str, private: Any, reader: Any) -> None:
    assert verifier(jwk(private, reader)).verify(token(private, algorithm)).identity == "alice"


@pytest.mark.parametrize("kid", ["other", "../k1"])
def test_token_with_an_unknown_kid_is_refused(kid: str) -> None:
    with pytest.raises(ProtocolError, match="neither iss nor kid of the token"):
        verifier(jwk(ED, OKPAlgorithm)).verify(token(ED, "EdDSA", kid))


OTHER = ed25519.Ed25519PrivateKey.generate()
NAMELESS = jwk(ED, OKPAlgorithm, kid="")


@pytest.mark.parametrize(
    ("published", "kid", "is_meant"),
    [
        ([jwk(ED, OKPAlgorithm)], None, True),
        ([jwk(ED, OKPAlgorithm)], "", True),
        ([NAMELESS], None, True),
        ([NAMELESS], "k1", True),  # the set does not say that the key has another name
        ([NAMELESS, jwk(RSA, RSAAlgorithm), jwk(EC, ECAlgorithm, kid="")], None, True),
        ([NAMELESS, jwk(OTHER, OKPAlgorithm, use="enc")], None, True),
        ([jwk(ED, OKPAlgorithm), jwk(OTHER, OKPAlgorithm, kid="k2")], None, False),
        ([NAMELESS, jwk(OTHER, OKPAlgorithm)], None, False),
        ([jwk(OTHER, OKPAlgorithm)], None, False),
    ],
)
def test_only_jwks_key_of_an_algorithm_is_used_if_token_or_key_has_no_kid(
    published: list[dict[str, Any]], kid: str | None, is_meant: bool
) -> None:
    one = verifier(*published)
    if is_meant:
        assert one.verify(token(ED, "EdDSA", kid)).key_id == ""
        return
    with pytest.raises(UnknownKey) as refused:
        one.verify(token(ED, "EdDSA", kid))
    assert refused.value.may_be_published, "an issuer may have changed a key that has no name"


def test_several_token_issuers_may_each_publish_one_jwks_key_without_kid() -> None:
    one = TokenVerifier(AuthSettings(), lambda: NOW)
    one.set_published_keys(
        {**published_keys(document(NAMELESS)), **published_keys(document(jwk(OTHER, OKPAlgorithm, kid="")))}
    )
    for private in (ED, OTHER):
        assert one.verify(token(private, "EdDSA", None)).identity == "alice"


def test_configured_key_named_by_iss_takes_precedence_over_a_key_without_kid() -> None:
    both = verifier(NAMELESS, own={"own": SECRET})
    assert both.verify(token(SECRET, "HS256", None, iss="own")).key_id == "own"
    with pytest.raises(ProtocolError, match="can only sign with HS256"):
        both.verify(token(ED, "EdDSA", None, iss="own"))


def test_token_without_kid_is_refused_if_the_jwks_has_several_matching_keys() -> None:
    with pytest.raises(
        ProtocolError, match="contains several keys for EdDSA, so the issuer must add the kid to the header"
    ):
        verifier(jwk(ED, OKPAlgorithm), jwk(OTHER, OKPAlgorithm, kid="k2")).verify(token(ED, "EdDSA", None))


def test_several_jwks_keys_of_one_algorithm_without_kid_are_skipped() -> None:
    _, passed_over = read_key_set(document(NAMELESS, jwk(OTHER, OKPAlgorithm, kid="")))
    assert passed_over == ("a key for EdDSA has no kid, and is not the only one",) * 2


def test_token_with_an_unknown_kid_is_verified_with_the_key_named_by_iss() -> None:
    both = verifier(jwk(ED, OKPAlgorithm), own={"own": SECRET})
    assert both.verify(token(SECRET, "HS256", "other", iss="own")).key_id == "own"


def test_jwks_key_verifies_tokens_only_with_its_own_algorithm() -> None:
    one = verifier(jwk(RSA, RSAAlgorithm))
    forged = jwt.encode({"iss": "x", "sub": "a", "exp": NOW + 60}, SECRET, "HS256", headers={"kid": "k1"})
    with pytest.raises(ProtocolError, match="can only sign with RS256"):
        one.verify(forged)
    with pytest.raises(ProtocolError, match="can only sign with RS256"):
        one.verify(jwt.encode({"iss": "x"}, RSA, "RS512", headers={"kid": "k1"}))


@pytest.mark.parametrize(
    ("key", "why"),
    [
        (jwk(ED, OKPAlgorithm, kid=""), "a key for EdDSA has no kid, and is not the only one"),
        (jwk(ED, OKPAlgorithm, use="enc"), "key 'k1' is not for signatures"),
        (jwk(ED, OKPAlgorithm, key_ops=["sign"]), "key 'k1' is not for signatures"),
        (jwk(ED, OKPAlgorithm, alg="ES256"), "key 'k1' is for ES256, but keys of its type are only accepted for EdDSA"),
        (
            jwk(RSA, RSAAlgorithm, alg="PS256"),
            "key 'k1' is for PS256, but keys of its type are only accepted for RS256",
        ),
        (jwk(RSA, RSAAlgorithm, alg="RS512"), "key 'k1' is for RS512"),
        (OKPAlgorithm.to_jwk(ED, as_dict=True), "key 1 is a private key"),
        (jwk(ec.generate_private_key(ec.SECP384R1()), ECAlgorithm), "key 'k1' must be on the curve P-256"),
        (jwk(rsa.generate_private_key(65537, 1024), RSAAlgorithm), "key 'k1' must be an RSA key of at least 2048 bits"),
        ({"kty": "oct", "kid": "k1", "k": "c2VjcmV0"}, "key 'k1' is a shared secret, which belongs in auth.keys"),
        ({"kty": "RSA", "kid": "k1", "x5c": ["MII="]}, "key 'k1' has only a certificate (x5c)"),
        ({"kty": "OKP", "kid": "k1", "crv": "Ed25519", "x": "short"}, "key 'k1' is damaged"),
        ({"kty": "RSA", "kid": "k1", "n": "!", "e": "AQAB"}, "key 'k1' is damaged"),
        ({"kty": "EC", "kid": "k1"}, "key 'k1' is damaged"),
        ({"kid": 7}, "key 7 is not a JSON Web Key"),
        ({}, "key 1 has an unsupported key type (kty)"),
        ("key", "key 1 has an unsupported key type (kty)"),
        (None, "key 1 has an unsupported key type (kty)"),
        ([{}], "key 1 has an unsupported key type (kty)"),
    ],
)
def test_unusable_jwks_key_is_skipped_with_a_reason(key: Any, why: str) -> None:
    keys, passed_over = read_key_set(document(key, jwk(ED, OKPAlgorithm, kid="good")))
    assert set(keys) == {"good"}
    assert passed_over[0].startswith(why)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_jwks_document_is_read_in_common_text_encodings(encoding: str) -> None:
    text = document(jwk(ED, OKPAlgorithm)).decode()
    assert set(published_keys(text.encode(encoding))) == {"k1"}


@pytest.mark.parametrize("nothing", [None, ""])
def test_empty_jwk_fields_are_treated_as_missing(nothing: str | None) -> None:
    key = jwk(ED, OKPAlgorithm, use=nothing, key_ops=nothing, alg=nothing, d=nothing, x5c=nothing)
    assert set(published_keys(document(key))) == {"k1"}


def test_ed25519_and_eddsa_are_both_accepted_as_algorithm_names() -> None:
    payload = token(ED, "EdDSA").split(".")[1]
    head = base64.urlsafe_b64encode(b'{"alg":"Ed25519","kid":"k1"}').rstrip(b"=").decode()
    signature = base64.urlsafe_b64encode(ED.sign(f"{head}.{payload}".encode())).rstrip(b"=").decode()
    one = verifier(jwk(ED, OKPAlgorithm, alg="Ed25519"))
    assert one.verify(f"{head}.{payload}.{signature}") == one.verify(token(ED, "EdDSA"))


@pytest.mark.parametrize("text", [b"", b"[]", b'["error"]', b"{}", b'{"keys":{}}', b"\xff", b"[" * 9999])
def test_document_that_is_not_a_json_web_key_set_is_refused(text: bytes) -> None:
    with pytest.raises(ValueError, match="is not a JSON Web Key Set"):
        published_keys(text)


@pytest.mark.parametrize("form", [b"%b", b"[%b]", b'{"keys":[%b]}'])
def test_single_jwk_is_accepted_as_a_key_set(form: bytes) -> None:
    assert set(published_keys(form % json.dumps(jwk(ED, OKPAlgorithm)).encode())) == {"k1"}


@pytest.mark.parametrize(
    ("text", "way_out"),
    [
        (b'{"issuer":"x","jwks_uri":"https://id.example/keys"}', "refers to one at 'https://id.example/keys'"),
        (b"-----BEGIN PUBLIC KEY-----\n", r"a PEM text belongs in auth\.keys"),
    ],
)
def test_document_commonly_mistaken_for_a_jwks_is_refused_with_advice(text: bytes, way_out: str) -> None:
    with pytest.raises(ValueError, match=way_out):
        published_keys(text)


def test_jwks_with_more_than_128_keys_is_refused() -> None:
    with pytest.raises(ValueError, match="more than 128"):
        published_keys(document(*[{}] * (MAX_PUBLISHED + 1)))


def test_token_of_a_key_removed_from_the_jwks_is_refused_even_if_verified_before() -> None:
    one = verifier(jwk(ED, OKPAlgorithm))
    good = token(ED, "EdDSA")
    one.verify(good)
    one.set_published_keys({})
    with pytest.raises(ProtocolError):
        one.verify(good)


def test_jwks_token_is_not_reissued_with_a_secret_of_the_same_key_id() -> None:
    one = verifier(jwk(ED, OKPAlgorithm, kid="own"), own={"own": SECRET})
    assert one.reissue(one.verify(token(ED, "EdDSA", "own"))) is None


def test_validate_token_fails_as_unavailable_if_the_jwks_issuer_does_not_respond(stage: Stage) -> None:
    stage.plane.auth.refetch_keys = PendingOffer
    alice = stage.enter("alice")
    asked = alice.request("validateToken", token=token(ED, "EdDSA"))
    asyncio.run(stage.spawned.pop())
    with pytest.raises(Refusal, match="unavailable"):
        alice.result(asked)


@pytest.mark.parametrize("kid", ["k1", None])
def test_key_that_leaves_its_set_ends_the_calls_of_those_who_get_no_new_token(stage: Stage, kid: str | None) -> None:
    old, new = jwk(ED, OKPAlgorithm), jwk(EC, ECAlgorithm, "k2")

    def sign(identity: str, *key: Any, kid: str | None) -> str:
        claims = {"sub": identity, "exp": stage.plane.wall() + 3600, "video": {"roomJoin": True}}
        return jwt.encode(claims, *key, headers={"kid": kid} if kid else {})

    def publish(*keys: dict[str, Any]) -> None:
        stage.plane.set_published_keys(published_keys(document(*keys)))
        stage.advance(0.1)

    publish(old)
    alice, mallory = stage.connect(), stage.connect()
    alice.join(token=sign("alice", ED, "EdDSA", kid=kid))
    mallory.join(token=sign("mallory", ED, "EdDSA", kid=kid))
    publish(old, new)
    assert not alice.take("youToken")
    publish(new)
    assert [event.get("token") for event in alice.take("youToken")] == [None]
    alice.call("refreshToken", token=sign("alice", EC, "ES256", kid="k2"))
    stage.advance(71)
    assert (alice.closed, mallory.closed) == (None, (4005, KEY_WITHDRAWN))
