"""Tokens from other libraries: a node refuses a limit that would limit nothing, but not the defaults of LiveKit's SDKs."""

import re
from typing import Any

import jwt
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Refusal, Stage
from palaver.protocol.codec import JSON
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinAuthorizationResponse

pytestmark = pytest.mark.untimed

RUST_DEFAULTS: dict[str, Any] = {
    **dict.fromkeys(("roomCreate", "roomList", "roomRecord", "roomAdmin", "roomJoin"), False),
    **dict.fromkeys(("canUpdateOwnMetadata", "ingressAdmin", "hidden", "recorder"), False),
    **dict.fromkeys(("canPublish", "canSubscribe", "canPublishData"), True),
    **{"room": "", "destinationRoom": "", "canPublishSources": []},
}
"""Grants that `VideoGrants::default()` of the crate livekit-api 0.4.23 writes."""
JAVASCRIPT_CONFIG: dict[str, Any] = {
    **dict.fromkeys(("emptyTimeout", "departureTimeout", "maxParticipants", "minPlayoutDelay", "maxPlayoutDelay"), 0),
    **{"name": "", "metadata": "", "syncStreams": False, "tags": {}},
    "agents": [
        {"agentName": "a", "restartPolicy": "JRP_ON_FAILURE", "attributes": {}}
        | dict.fromkeys(("metadata", "deployment", "threadId"), "")
    ],
}
"""Claim `roomConfig` that livekit-server-sdk 2.21 writes for a `RoomConfiguration` with one agent."""
JOIN = {"room": "room", "roomJoin": True}


def sign(stage: Stage, video: dict[str, Any], **claims: Any) -> str:
    expiry = int(stage.plane.wall()) + 600
    return jwt.encode({"iss": KEY_ID, "sub": "ada", "exp": expiry, "video": video, **claims}, SECRET, "HS256")


@pytest.mark.parametrize(
    ("video", "role", "claim"),
    [
        (JOIN | {"room": None}, None, "video.room"),
        (JOIN | {"room": ""}, None, "video.room"),
        (RUST_DEFAULTS | {"roomJoin": True}, None, "video.room"),
        ({"room": None, "roomAdmin": True}, None, "video.room"),
        ({"room": ""}, "owner", "video.room"),
        (JOIN, "viewer", "role"),
        (JOIN, ["observer"], "role"),
        (JOIN | {"canPublishSources": []}, None, "video.canPublishSources"),
        (JOIN | {"canPublishSources": [], "canPublish": True}, None, "video.canPublishSources"),
    ],
)
def test_node_refuses_an_empty_room_an_unknown_role_and_an_empty_list_of_sources(
    stage: Stage, video: dict[str, Any], role: object, claim: str
) -> None:
    with pytest.raises(Refusal, match=rf"token_invalid.*`\$\.{claim}`"):
        stage.connect().join(token=sign(stage, video, role=role))


@pytest.mark.parametrize(
    ("name", "value", "advice"),
    [
        ("can_publish", False, "canPublish"),
        ("can_subscribe", False, "canSubscribe"),
        ("can_publish_data", False, "canPublishData"),
        ("can_publish_sources", ["microphone"], "canPublishSources"),
        ("can_update_own_metadata", False, "canUpdateOwnMetadata"),
        ("role", "observer", "beside video"),
    ],
)
def test_node_refuses_a_misspelled_limit_unless_the_token_also_has_the_right_name(
    stage: Stage, name: str, value: object, advice: str
) -> None:
    with pytest.raises(Refusal, match=rf"token_invalid.*{advice}.*`\$\.video\.{name}`"):
        stage.connect().join(token=sign(stage, JOIN | {name: value}))
    grants, claims = ({}, {name: value}) if name == "role" else ({advice: value}, {})
    stage.connect().join(token=sign(stage, JOIN | {name: value} | grants, **claims))


@pytest.mark.parametrize(
    ("video", "claims", "can_publish"),
    [
        (RUST_DEFAULTS | JOIN, {}, True),
        ({"roomJoin": True}, {"role": ""}, True),
        (JOIN | {"canPublishSources": [], "canPublish": False}, {}, False),
        (JOIN | {"canPublishSources": []}, {"orig_exp": 10**11}, True),  # as nodes write for agents
        (JOIN | {"canPublish": True}, {"role": "authenticated"}, True),
        (JOIN | {"canPublish": False}, {"role": "viewer"}, False),
    ],
)
def test_unambiguous_token_joins(
    stage: Stage, video: dict[str, Any], claims: dict[str, Any], can_publish: bool
) -> None:
    you = stage.connect().join(token=sign(stage, video, **claims))["you"]
    assert (you["role"], you["grants"]["canPublish"]) == ("participant", can_publish)


@pytest.mark.parametrize("grant", ["roomCreate", "roomList", "roomRecord", "ingressAdmin"])
def test_server_token_of_the_rust_sdk_needs_no_room(stage: Stage, grant: str) -> None:
    assert not stage.plane.auth.verify_server(sign(stage, RUST_DEFAULTS | {grant: True}, sub="")).grants.room


def test_answer_of_the_application_with_an_empty_list_of_sources_is_invalid() -> None:
    with pytest.raises(ProtocolError, match="canPublishSources is empty"):
        JSON.decode_object(b'{"admit": true, "grants": {"canPublishSources": []}}', JoinAuthorizationResponse)


@pytest.mark.parametrize(
    ("claims", "path"),
    [
        ({"roomConfig": {"maxParticipants": 1, "departureTimeout": "soon"}}, "roomConfig.departureTimeout"),
        ({"roomConfig": {"maxParticipants": 1, "metadata": {"topic": "x"}}}, "roomConfig.metadata"),
        ({"roomConfig": {"maxParticipants": -1}}, "roomConfig.maxParticipants"),
        ({"roomConfig": {"agents": ["helper"]}}, "roomConfig.agents[0]"),
        ({"roomConfig": '{"maxParticipants": 1}'}, "roomConfig"),
        ({"roomConfig": {"egress": {"room": {"fileOutputs": [{"filepath": "a.mp4"}]}}}}, "roomConfig.egress"),
        ({"roomConfig": {"egress": {"tracks": {}}}}, "roomConfig.egress"),
        ({"roomPreset": "class"}, "roomPreset"),
        ({"call": "sfu"}, "call"),
    ],
)
def test_node_refuses_room_settings_that_it_cannot_apply(stage: Stage, claims: dict[str, Any], path: str) -> None:
    with pytest.raises(Refusal, match=rf"token_invalid.*`\$\.{re.escape(path)}`"):
        stage.connect().join(token=sign(stage, JOIN, **claims))


@pytest.mark.parametrize(
    "config",
    [
        JAVASCRIPT_CONFIG,
        JAVASCRIPT_CONFIG | {"egress": {}},
        {"departureTimeout": "20"},
        {"metadata": None, "egress": None, "agents": [{"agentName": "a", "metadata": None}]},
    ],
)
def test_limit_of_a_room_applies_beside_the_values_that_livekit_accepts(stage: Stage, config: dict[str, Any]) -> None:
    stage.connect().join(token=sign(stage, JOIN, roomConfig=config | {"maxParticipants": 1}))
    with pytest.raises(Refusal, match="room_full"):
        stage.enter("bob")


@pytest.mark.parametrize("unset", [None, "", [], {}])
def test_empty_room_settings_count_as_missing(stage: Stage, unset: object) -> None:
    stage.connect().join(token=sign(stage, JOIN, roomConfig=unset, roomPreset=unset, call=unset))


@pytest.mark.parametrize(
    ("claims", "change"),
    [
        ({"attributes": {"paid": False}}, {"attributes": {"paid": "true"}}),
        ({"attributes": '{"paid": "false"}'}, {"attributes": {"paid": "true"}}),
        ({"metadata": {"paid": False}}, {"attributes": {"lk.metadata": '{"paid": true}'}}),
        ({"name": "Ada\x00"}, {"name": "The host"}),
    ],
)
def test_holder_cannot_set_a_signed_value_that_the_node_could_not_read(
    stage: Stage, claims: dict[str, Any], change: dict[str, Any]
) -> None:
    token = sign(stage, JOIN, **claims)
    for _ in ("original", "renewed"):
        ada = stage.connect()
        ada.join(token=token)
        with pytest.raises(Refusal, match="forbidden"):
            ada.call("updatePeer", **change)
        token = ada.call("refreshToken")["token"]
