"""Claims of third-party tokens: malformed descriptive claims are ignored, malformed restrictive claims refuse the token."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.auth.jwt_payload import claims_of, read_payload
from palaver.protocol.errors import ProtocolError
from palaver.rooms.rights import Claims
from properties.test_codec import values

pytestmark = pytest.mark.untimed

NOW = 1_700_000_000
DAY = 86_400.0


def read(**claims: Any) -> Claims:
    payload = {"sub": "alice", "exp": NOW + 3600, **claims}
    return claims_of(read_payload(msgspec.json.encode(payload)), "key", DAY)


OTHERS: dict[str, dict[str, Any]] = {
    "Supabase": {
        "iss": "https://ref.supabase.co/auth/v1",
        "sub": "0f1c2d3e-aaaa-bbbb-cccc-0123456789ab",
        "aud": "authenticated",
        "iat": NOW,
        "email": "alice@example.org",
        "phone": "",
        "app_metadata": {"provider": "email", "providers": ["email"]},
        "user_metadata": {},
        "role": "authenticated",
        "aal": "aal1",
        "amr": [{"method": "password", "timestamp": NOW}],
        "session_id": "0f1c2d3e",
        "is_anonymous": False,
    },
    "Auth0": {
        "iss": "https://tenant.eu.auth0.com/",
        "sub": "auth0|64f0",
        "aud": ["https://calls.example", "https://tenant.eu.auth0.com/userinfo"],
        "iat": NOW,
        "azp": "client",
        "scope": "openid profile",
        "gty": "password",
        "permissions": ["join:room"],
        "https://calls.example/roles": ["admin"],
    },
    "Keycloak": {
        "iss": "https://id.example/realms/calls",
        "iat": NOW,
        "auth_time": NOW,
        "jti": "onrtro:0f1c2d3e",
        "typ": "Bearer",
        "azp": "calls",
        "acr": "1",
        "allowed-origins": ["https://calls.example"],
        "realm_access": {"roles": ["offline_access"]},
        "resource_access": {"account": {"roles": ["view-profile"]}},
        "role": ["moderator", "admin"],
        "attributes": {"department": ["sales"], "floor": 3},
        "name": "Alice Ångström",
    },
    "Firebase": {
        "iss": "https://securetoken.google.com/project",
        "aud": "project",
        "auth_time": NOW,
        "user_id": "alice",
        "iat": NOW,
        "name": None,
        "firebase": {"identities": {"email": ["alice@example.org"]}, "sign_in_provider": "password"},
        "admin": True,
    },
    "Entra": {
        "iat": NOW,
        "nbf": NOW,
        "aio": "x",
        "amr": ["pwd"],
        "roles": ["Organizer"],
        "ver": "2.0",
        "name": {"given": "Alice", "family": "Ångström"},
    },
    "LiveKit": {
        "iss": "key",
        "nbf": NOW,
        "jti": "alice",
        "name": "Alice",
        "metadata": "",
        "kind": "standard",
        "roomConfig": {"name": "", "agents": []},
        "sip": {},
        "attributes": None,
    },
    "a server of one's own, in PHP": {"iat": float(NOW), "jti": 4711, "attributes": [], "role": "", "name": ""},
    "a server of one's own, in JavaScript": {"iat": NOW * 1000, "role": None, "diag": "no", "chaos": 0},
}


@pytest.mark.parametrize("claims", OTHERS.values(), ids=OTHERS)
def test_third_party_token_claims_of_an_unexpected_type_are_ignored(claims: dict[str, Any]) -> None:
    one = read(video={"room": "r", "roomJoin": True, "canPublish": True}, **claims)
    assert (one.identity, one.role, one.grants.admits("r")) == (claims.get("sub", "alice"), "participant", True)
    assert not (one.grants.diag or one.grants.chaos or one.attributes)
    assert one.name == (claims.get("name") if isinstance(claims.get("name"), str) else "")


DESCRIBING = ["iat", "orig_iat", "jti", "aud", "name", "attributes", "role", "chaos", "diag", "scope"]


@pytest.mark.slow
@given(claims=st.dictionaries(st.sampled_from(DESCRIBING), values))
def test_descriptive_claim_of_any_type_leaves_the_token_valid(claims: dict[str, Any]) -> None:
    one = read(**claims)
    assert one.identity == "alice"
    assert all(isinstance(each, str) for pair in one.attributes.items() for each in pair)


RESTRICTING: list[dict[str, Any]] = [
    {"sub": 5},
    {"sub": ""},
    {"sub": None},
    {"sub": "a\nb"},
    {"sub": "e\u0301"},
    {"exp": None},
    {"exp": "soon"},
    {"nbf": "later"},
    {"video": "all"},
    {"video": ["roomJoin"]},
    {"video": {"room": 5}},
    {"video": {"room": "e\u0301"}},
    {"video": {"canPublish": "no"}},
    {"video": {"canPublish": ""}},
    {"video": {"canPublishSources": ["window"]}},
    {"video": {"hidden": 1}},
]


@pytest.mark.parametrize("claims", RESTRICTING, ids=str)
def test_token_with_a_malformed_claim_is_refused_with_the_name_of_that_claim(claims: dict[str, Any]) -> None:
    (name,) = claims
    with pytest.raises(ProtocolError, match=rf"has invalid claims: .*`\$\.{name}") as refused:
        read(**claims)
    assert refused.value.reason == "token_invalid"


def test_token_with_exp_or_nbf_in_milliseconds_is_refused_with_a_hint() -> None:
    for name in ("exp", "nbf"):
        with pytest.raises(ProtocolError, match="not milliseconds"):
            read(**{name: NOW * 1000})


@pytest.mark.parametrize("nothing", [None, ""])
def test_token_grant_with_an_empty_value_is_treated_as_missing(nothing: str | None) -> None:
    named = dict.fromkeys(("room", "roomJoin", "roomAdmin", "roomList", "hidden"), nothing)
    assert read(video=named, nbf=nothing).grants == read().grants
    assert read(video=dict.fromkeys(("canPublish", "canSubscribe", "canPublishData", "canPublishSources"))) == read()
    assert read(video=[]) == read(video=nothing) == read()


def test_out_of_range_number_in_a_claim_is_ignored() -> None:
    payload = b'{"sub":"a","exp":1,"jti":%b,"iat":1e999}' % (b"1" * 5000)
    assert claims_of(read_payload(payload), "key", DAY).token_id == ""


def test_name_claim_is_normalized_to_one_line() -> None:
    names = {
        "Alice\r\n": "Alice",
        "Alice\tA.": "Alice A.",
        "Zoe\u0308": "Zoë",
        "\x00": "",
        "x" * 1025: "",
        "a  b": "a  b",
    }
    assert {name: read(name=name).name for name in names} == names


def test_token_parser_drops_invalid_attributes_and_keeps_valid_ones() -> None:
    found = {"city": "Malmo\u0308", "floor": 3, "tags": ["a"], "none": None, "a\nb": "x", "": "x", "long": "x" * 16_385}
    assert read(attributes=found).attributes == {"city": "Malmö"}


@pytest.mark.parametrize(
    ("video", "data"),
    [({}, True), ({"canPublish": False}, False), ({"canPublish": False, "canPublishData": True}, True)],
)
def test_can_publish_data_defaults_to_can_publish(video: dict[str, bool], data: bool) -> None:
    assert read(video=video).grants.may_publish("data") is data


@pytest.mark.parametrize(
    ("claims", "issued_at"),
    [
        ({"iat": NOW, "nbf": NOW + 60}, NOW),
        ({"nbf": NOW}, NOW),
        ({"iat": "today", "nbf": NOW}, NOW),
        ({"nbf": 0}, None),
        ({"nbf": NOW - 1_000_000}, None),  # "always", not when
        ({"iat": 0, "nbf": 0}, None),  # Go's way to say nothing
        ({}, None),
    ],
)
def test_nbf_is_the_fallback_for_a_missing_iat(claims: dict[str, Any], issued_at: float | None) -> None:
    one = read(**claims)
    assert one.issued_at == one.decided_at == issued_at
