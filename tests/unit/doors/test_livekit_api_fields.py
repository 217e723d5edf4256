"""Every method, field and grant of LiveKit's server APIs and webhooks is honoured, refused or documented."""

import dataclasses
import re
from collections.abc import Iterable
from pathlib import Path

import msgspec
import pytest
from google.protobuf.descriptor import Descriptor
from google.protobuf.json_format import Parse
from livekit.api import access_token
from livekit.protocol import agent_dispatch, egress, ingress, models, room, rtc, webhook

from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.webhook_cluster import WebhookCluster
from palaver.auth.jwt_payload import BaseJwtPayload, VideoGrants
from palaver.doors.livekit.agent_worker import UNSUPPORTED_OPTIONS
from palaver.doors.livekit.participant import SIMULATED_LEAVES
from palaver.doors.livekit.request_fields import REQUEST_FIELDS, unsupported_fields
from palaver.doors.livekit.room_service import CONSTANT_PERMISSIONS
from palaver.doors.livekit.webhooks import livekit_events
from palaver.doors.requests import VideoGrantsClaim
from palaver.protocol.mixes import Mix, Mp4Options
from palaver.protocol.types import LIVEKIT_INGRESS
from palaver.rooms.rights import AgentDispatchClaim, RoomConfigClaim
from palaver.rooms.rule_values import PreparedRoomSettings, RoomOptions, setting_values
from palaver.server import make_token
from palaver.signaling.administration import OPERATOR

DOCS = Path(__file__).parents[3] / "docs"
GUIDE = (DOCS / "coming-from-livekit.md").read_text("utf-8")
REFERENCE = (DOCS / "livekit-reference.md").read_text("utf-8")
DOCUMENTED = {
    word
    for code in re.findall(r"`([^`]+)`", GUIDE.partition("<!-- /features -->")[2] + REFERENCE)
    for word in re.findall(r"\w+", code)
}
"""Names that the reference mentions, or the guide after its list of what works."""
REFUSALS = set(re.findall(r"`(\w+)`", GUIDE.partition("## What is missing")[2]))
"""Names in the guide's list of refusals."""
SERVICES = [
    service for module in (room, agent_dispatch, ingress) for service in module.DESCRIPTOR.services_by_name.values()
]
REFUSED_METHODS = {"ForwardParticipant"}
FILLED = {
    models.Room: "sid name empty_timeout departure_timeout max_participants creation_time creation_time_ms metadata "
    "num_participants num_publishers active_recording enabled_codecs",
    models.ParticipantInfo: "sid identity state tracks metadata joined_at joined_at_ms name permission is_publisher kind "
    "attributes client_protocol capabilities data_tracks version kind_details",
    agent_dispatch.AgentDispatch: "id agent_name room metadata state restart_policy",
    agent_dispatch.AgentDispatchState: "jobs",
    egress.EgressInfo: "egress_id room_id room_name source_type status started_at ended_at updated_at room_composite "
    "file_results image_results file error error_code details",
    egress.FileInfo: "filename started_at ended_at duration size location",
    ingress.IngressInfo: "ingress_id name stream_key url input_type bypass_transcoding enable_transcoding audio video "
    "room_name participant_identity participant_name participant_metadata reusable state enabled",
    ingress.IngressState: "status error room_id started_at resource_id tracks",
}
"""Fields that a node fills in responses."""


def undocumented(names: Iterable[str], documented: set[str] = DOCUMENTED) -> list[str]:
    camel_case = (re.sub(r"_(.)", lambda match: match[1].upper(), name) for name in names)
    return sorted(name for name in camel_case if name not in documented)


async def test_each_livekit_server_api_method_is_served_or_documented_as_missing() -> None:
    async with running_node(doors={"livekit": True}, media={"embedded": False}) as node:
        (twirp,) = (entrance for entrance in node.node._parts.doors.adapters.entrances if entrance.routes[0][0] == "*")
        served = twirp.handler.__self__._services
    missing = {
        method.name for service in SERVICES for method in service.methods if method.name not in served[service.name]
    }
    assert missing == REFUSED_METHODS <= REFUSALS
    assert egress.DESCRIPTOR.services_by_name["Egress"].methods_by_name.keys() - served["Egress"].keys() <= REFUSALS


def test_guide_lists_each_refused_field_permission_scenario_and_worker_option() -> None:
    fields = [name for row in REQUEST_FIELDS.values() for name in row.refused.split()]
    scenarios = set(rtc.SimulateScenario.DESCRIPTOR.fields_by_name) - set(SIMULATED_LEAVES)
    assert undocumented([*fields, *CONSTANT_PERMISSIONS, *scenarios, *UNSUPPORTED_OPTIONS], REFUSALS) == []


def test_table_of_livekit_api_fields_matches_the_fields_of_each_protobuf_request() -> None:
    pending: list[Descriptor] = [
        method.input_type for service in SERVICES for method in service.methods if method.name not in REFUSED_METHODS
    ]
    while pending:
        message = pending.pop()
        row = REQUEST_FIELDS[message.name]
        assert sorted(" ".join(row).split()) == sorted(message.fields_by_name), message.name
        assert undocumented(row.without_effect.split()) == []
        parts = (message.fields_by_name[name].message_type for name in row.honoured.split())
        # Egress has rows only for the messages that its handlers do not check themselves.
        pending += [part for part in parts if part and not part.GetOptions().map_entry and "Egress" not in part.name]


def test_unsupported_field_of_a_livekit_api_request_is_reported_with_its_path() -> None:
    request = room.CreateRoomRequest(name="demo", room_preset="class", tags={"a": "b"}, agents=[{"deployment": "x"}])
    assert sorted(unsupported_fields(request)) == ["agents.deployment", "room_preset"]


@pytest.mark.parametrize("response", FILLED, ids=lambda response: response.__name__)
def test_each_field_of_a_livekit_api_response_is_filled_or_documented_as_missing(response: type) -> None:
    filled, fields = set(FILLED[response].split()), set(response.DESCRIPTOR.fields_by_name)
    assert filled <= fields
    assert undocumented(fields - filled) == []


def test_each_claim_of_a_livekit_token_is_read_or_documented_as_unsupported() -> None:
    def read_by(*structs: type[msgspec.Struct]) -> set[str]:
        return {name for struct in structs for name in struct.__struct_fields__}

    claims = {field.name for field in dataclasses.fields(access_token.Claims)} - {"identity"}  # which is `sub`
    grants = {field.name for field in dataclasses.fields(access_token.VideoGrants)}
    assert undocumented(claims - read_by(BaseJwtPayload)) == []
    assert undocumented(grants - read_by(VideoGrants, VideoGrantsClaim)) == []
    assert undocumented(set(room.RoomConfiguration.DESCRIPTOR.fields_by_name) - read_by(RoomConfigClaim)) == []
    assert (
        undocumented(set(agent_dispatch.RoomAgentDispatch.DESCRIPTOR.fields_by_name) - read_by(AgentDispatchClaim))
        == []
    )


def collect_webhooks() -> list[webhook.WebhookEvent]:
    """Return the strictly parsed webhooks of a recorded room with an ingress, in which everything optional has a value."""
    cluster = type("LiveKitCluster", (WebhookCluster,), {"livekit_nodes": ("a",)})("a")
    plane = cluster.nodes["a"].plane
    cluster.enter_at("a", "recorder", recorder=True)
    opened = plane.sessions.rooms["room"]
    opened.rules.start_with(PreparedRoomSettings(empty_seconds=7, wait_seconds=70), 0)
    opened.decide(setting_values({"lk.metadata": "roses"}, RoomOptions(max_peers=9)), "", "")
    client = cluster.connect_at("a")
    claims = {"iat": 1_700_000_000, "nbf": 0, "exp": 1_700_003_600, "attributes": {LIVEKIT_INGRESS: "IN_1"}}
    token = make_token(
        KEY_ID, SECRET, "stage", "room", kind="ingress", kindDetails=["forwarded"], metadata="{}", **claims
    )
    client.join(token=token, name="Stage", traits={"lk.protocol": "1", "lk.capabilities": "1"})
    client.call("createProducer", id="DTR_1_0123456789ab", transport="t", kind="data", source="data")
    client.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    opened.observe("mix_updated", details=Mix("call", "room", opened.log.epoch, "grid", Mp4Options(), "starting", 1, 1))
    plane.administration.close_room(opened, OPERATOR)
    cluster.advance(0.1)
    bodies = [body for record in cluster.waiting("a") for body in livekit_events(record.body)]
    return [Parse(body, webhook.WebhookEvent()) for body in bodies]


def test_each_field_of_a_livekit_webhook_has_a_value_or_is_documented_as_empty() -> None:
    """`TrackInfo` and `EgressInfo` are those of the clients and of the server API, which other tests cover."""
    webhooks = collect_webhooks()
    assert all(event.room.name == "room" and event.room.sid for event in webhooks)
    table = REFERENCE.partition("## Webhooks")[2].partition("\n#")[0]
    documented = {name: set(re.findall(r"`(\w+)`", row)) for name, row in re.findall(r"\n\| `(\w+)` \|(.*)", table)}
    parts = [(event, event.room, event.participant, event.ingress_info, event.ingress_info.state) for event in webhooks]
    for messages in zip(*parts, strict=True):
        descriptor = messages[0].DESCRIPTOR
        filled = {field.json_name for message in messages for field, _ in message.ListFields()}
        assert {field.json_name for field in descriptor.fields} - filled == documented[descriptor.name]
