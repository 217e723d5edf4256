"""A call of LiveKit's server APIs has the rights of its token's holder, at the node that owns the room."""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import product
from typing import Any, NamedTuple, get_args

import msgspec
import pytest
from aiohttp import web
from google.protobuf.message import Message
from livekit.protocol import agent_dispatch as dispatch
from livekit.protocol import room as api
from livekit.protocol.models import TrackSource

from harness.apps.web_app import serve_application
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import RawClient, connected_client, joined_client
from harness.livekit.server_api import call_api, owner_and_other, server_token, two_nodes
from harness.livekit.server_scenarios import next_event
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID
from palaver.admin.requests import AdminRequest
from palaver.protocol.methods.prepared import PrepareRoom
from palaver.protocol.types import Role
from palaver.rooms.rights import is_moderator

UNLIMITED = {"requests_per_second": 10_000, "request_burst": 10_000}
ALL = {"can_publish": True, "can_publish_data": True, "can_subscribe": True, "can_update_metadata": True}


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}, media={"embedded": False}) as running:
        yield running


@asynccontextmanager
async def joined_with(node: RunningNode, token: str, room: str) -> AsyncIterator[RawClient]:
    async with connected_client(node.url) as client:
        client.peer = (await client.call("join", room=room, token=token))["you"]["peer"]
        yield client


class Action(NamedTuple):
    """One action on the participant Tara, as a request of the signaling protocol and as a call of the server API."""

    method: str
    params: Callable[[str], dict[str, Any]]
    """Function that returns the params for Tara's peer id."""
    api_method: str
    request: Message
    depends_on_target: bool = True


def mute_request(muted: bool) -> Message:
    return api.MuteRoomTrackRequest(identity="tara", track_sid="TR_mic", muted=muted)


ACTIONS = {
    "remove": Action("kickUser", lambda peer: {"peer": peer},
                     "RemoveParticipant", api.RoomParticipantIdentity(identity="tara")),
    "revoke": Action("kickUser", lambda peer: {"peer": peer, "revokeBefore": 1},
                     "RemoveParticipant", api.RoomParticipantIdentity(identity="tara", revoke_token_ts=1)),
    "rename": Action("updatePeer", lambda peer: {"peer": peer, "name": "T"},
                     "UpdateParticipant", api.UpdateParticipantRequest(identity="tara", name="T")),
    "change the kind": Action("updatePeer", lambda peer: {"peer": peer, "attributes": {"lk.kind": "agent"}},
                              "UpdateParticipant", api.UpdateParticipantRequest(identity="tara", attributes={"lk.kind": "agent"}),
                              depends_on_target=False),
    "silence": Action("setRole", lambda peer: {"peer": peer, "role": "observer"},
                      "UpdateParticipant", api.UpdateParticipantRequest(identity="tara", permission={"can_subscribe": True})),
    "mute": Action("mute", lambda peer: {"target": {"producer": "mic"}}, "MutePublishedTrack", mute_request(True)),
    "unmute": Action("unmute", lambda peer: {"target": {"producer": "mic"}}, "MutePublishedTrack", mute_request(False)),
    "describe the room": Action("updateRoom", lambda peer: {"attributes": {"lk.metadata": "m"}},
                                "UpdateRoomMetadata", api.UpdateRoomMetadataRequest(metadata="m"), depends_on_target=False),
}  # fmt: skip
CALLERS: list[tuple[Role, Role | None]] = [
    *((role, None) for role in get_args(Role)),
    ("owner", "moderator"),
    ("moderator", "presenter"),
]
"""Role in the caller's token, and the role to which the caller is demoted."""


async def is_allowed(
    nodes: tuple[RunningNode, RunningNode],
    room: str,
    action: Action,
    roles: tuple[Role, Role | None, Role],
    by_api: bool,
) -> bool:
    """Try an action in a new room. A call of the server API goes to the node that does not own the room."""
    (role, demoted_to, target_role), node = roles, nodes[0]
    token = node.token("cora", room, role)
    async with AsyncExitStack() as stack:
        cora = await stack.enter_async_context(joined_with(node, token, room))
        tara = await stack.enter_async_context(joined_client(node, "tara", room, role=target_role))
        await tara.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        if demoted_to is not None:
            await stack.enter_async_context(joined_client(node, "olga", room, role="owner"))  # a room keeps an owner
            await cora.call("setRole", peer=cora.peer, role=demoted_to)
        if by_api:
            request = type(action.request)(room=room)
            request.MergeFrom(action.request)
            code = (await call_api(owner_and_other(nodes, room)[1], token, action.api_method, request)).code
            assert code in ("ok", "permission_denied", "unauthenticated")
            return code == "ok"
        reply = await cora.ask(action.method, **action.params(tara.peer))
        assert "result" in reply or reply["error"]["data"]["reason"] == "forbidden"
        return "result" in reply


async def test_livekit_api_call_is_allowed_exactly_if_the_equivalent_signaling_request_is_allowed() -> None:
    targets: tuple[Role, ...] = ("participant", "moderator", "owner")
    allowed: dict[bool, set[tuple[str, ...]]] = {False: set(), True: set()}
    async with two_nodes(limits=UNLIMITED) as nodes:
        for number, (name, caller, target, by_api) in enumerate(product(ACTIONS, CALLERS, targets, allowed)):
            action = ACTIONS[name]
            is_relevant = target == targets[0] or (action.depends_on_target and is_moderator(caller[1] or caller[0]))
            if is_relevant and await is_allowed(nodes, f"room{number}", action, (*caller, target), by_api):
                allowed[by_api].add((name, *map(str, caller), target))
    assert allowed[True] == allowed[False]
    assert ("remove", "owner", "None", "moderator") in allowed[True]


@pytest.mark.parametrize("grants", [{}, {"canPublishData": False}, {"hidden": True}], ids=str)
async def test_moderator_may_call_livekit_send_data_exactly_if_it_may_send_signaling_messages(
    node: RunningNode, grants: dict[str, Any]
) -> None:
    token = node.token("mona", "demo", "moderator", **grants)
    async with joined_with(node, token, "demo") as mona:
        may_send = "result" in await mona.ask("sendMessage", topic="chat", data="hi")
        reply = await call_api(node, token, "SendData", api.SendDataRequest(room="demo", data=b"hi"))
    assert reply.code == ("ok" if may_send else "permission_denied")


@pytest.mark.parametrize("identity", ["mona", ""], ids=["moderator", "server"])
async def test_livekit_remove_participant_revokes_tokens_only_in_the_room_of_the_caller(identity: str) -> None:
    async with two_nodes() as nodes:
        node, old = nodes[0], nodes[0].token("tara")
        token = node.token(identity, "a", "moderator") if identity else server_token(roomAdmin=True, room="a")
        async with joined_with(node, old, "a") as in_a, joined_client(node, "tara", "b", role="owner") as in_b:
            owner, asked = owner_and_other(nodes, "a")
            request = api.RoomParticipantIdentity(room="a", identity="tara", revoke_token_ts=int(time.time()) + 1)
            async with joined_client(node, "guest", "a"):
                assert (await call_api(asked, token, "RemoveParticipant", request)).code == "ok"
                assert await in_a.closed() == 4502
                assert "result" in await in_b.ask("roomInfo")
                async with joined_with(owner, old, "c"), connected_client(owner.url) as again:
                    assert (await again.ask("join", room="a", token=old))["error"]["data"]["reason"] == "token_revoked"


async def test_livekit_api_token_for_one_room_cannot_create_or_delete_another_room(node: RunningNode) -> None:
    async with joined_client(node, "olga", "b"):
        for token in (server_token(roomCreate=True, room="a"), node.token("mona", "a", roomCreate=True)):
            for room, code in (("a", "ok"), ("b", "unauthenticated")):
                assert (await call_api(node, token, "CreateRoom", api.CreateRoomRequest(name=room))).code == code
                assert (await call_api(node, token, "DeleteRoom", api.DeleteRoomRequest(room=room))).code == code


async def test_moderator_can_withdraw_but_not_grant_permissions_through_the_livekit_api(node: RunningNode) -> None:
    token = node.token("mona", "demo", "moderator", canPublish=False)
    microphone = {"can_publish_sources": [TrackSource.MICROPHONE]}
    async with joined_with(node, token, "demo"), joined_client(node, "tara", "demo") as tara:
        for identity, permission, code in (
            ("mona", ALL, "permission_denied"),
            ("mona", {"can_subscribe": True}, "ok"),
            ("tara", ALL, "ok"),
            ("tara", ALL | microphone, "ok"),
            ("tara", ALL, "permission_denied"),
        ):
            request = api.UpdateParticipantRequest(room="demo", identity=identity, name=code, permission=permission)
            assert (await call_api(node, token, "UpdateParticipant", request)).code == code, (identity, permission)
        assert "error" in await tara.ask("createProducer", transport="t", kind="video", source="camera")
        assert {peer["name"] for peer in (await tara.call("roomInfo"))["peers"]} == {"ok"}, (
            "a refused call changes nothing"
        )
        assert (
            await call_api(node, server_token(roomAdmin=True, room="demo"), "UpdateParticipant", request)
        ).code == "ok"
        assert "result" in await tara.ask("createProducer", transport="t", kind="video", source="camera")


async def test_permission_withdrawn_from_a_participant_also_applies_to_its_livekit_api_calls(node: RunningNode) -> None:
    token = node.token("mona", "demo", "moderator")
    async with joined_with(node, token, "demo") as mona, joined_client(node, "tara", "demo"):
        request = api.UpdateParticipantRequest(room="demo", identity="mona", permission={"can_subscribe": True})
        await call_api(node, server_token(roomAdmin=True, room="demo"), "UpdateParticipant", request)
        assert (await call_api(node, token, "SendData", api.SendDataRequest(room="demo"))).code == "permission_denied"
        await mona.call("leave")
        assert (await call_api(node, token, "SendData", api.SendDataRequest(room="demo"))).code == "permission_denied"


async def test_role_lowered_by_the_join_hook_also_applies_to_livekit_api_calls() -> None:
    async def decide(request: web.Request) -> web.Response:
        return web.json_response({"admit": True, "role": "participant"})

    async with serve_application(web.post("/ask", decide)) as application:
        auth = {"ask": f"{application}/ask", "ask_key": KEY_ID}
        async with running_node(auth=auth, doors={"livekit": True}, media={"embedded": False}) as node:
            token, request = node.token("mona", "demo", "moderator"), api.UpdateRoomMetadataRequest(room="demo")
            async with joined_with(node, token, "demo"):
                assert (await call_api(node, token, "UpdateRoomMetadata", request)).code == "unauthenticated"


async def test_livekit_api_shows_hidden_participants_to_server_tokens_but_not_to_moderators(node: RunningNode) -> None:
    async with joined_with(node, node.token("hanna", "demo", hidden=True), "demo"):
        for token, count, code in (
            (server_token(roomAdmin=True, room="demo"), 1, "ok"),
            (node.token("mona", "demo", "moderator"), 0, "not_found"),
        ):
            listed = await call_api(node, token, "ListParticipants", api.ListParticipantsRequest(room="demo"))
            assert len(api.ListParticipantsResponse.FromString(listed.body).participants) == count
            request = api.RoomParticipantIdentity(room="demo", identity="hanna")
            assert (await call_api(node, token, "GetParticipant", request)).code == code


async def test_livekit_api_calls_of_a_moderator_do_not_change_the_room_configuration_stored_by_the_operator(
    node: RunningNode,
) -> None:
    prepared = node.node.plane.prepared
    before = prepared.prepare(PrepareRoom("demo", attributes={"lk.metadata": "planned"}))
    token = node.token("mona", "demo", "moderator", roomCreate=True)
    async with joined_with(node, token, "demo"):
        request = api.UpdateRoomMetadataRequest(room="demo", metadata="changed")
        assert (await call_api(node, token, "UpdateRoomMetadata", request)).code == "ok"
        assert (await call_api(node, token, "DeleteRoom", api.DeleteRoomRequest(room="demo"))).code == "ok"
    assert prepared.get("demo") == before


@pytest.mark.parametrize(("agent_role", "code"), [("participant", "ok"), ("moderator", "permission_denied")])
async def test_moderator_can_delete_a_livekit_agent_dispatch_only_if_it_may_kick_the_agent(
    node: RunningNode, agent_role: Role, code: str
) -> None:
    token = node.token("mona", "demo", "moderator")
    created = await call_api(
        node, token, "CreateDispatch", dispatch.CreateAgentDispatchRequest(room="demo", agent_name="a")
    )
    job = dispatch.AgentDispatch.FromString(created.body).id
    async with joined_with(node, node.token(job, "demo", agent_role, agent=True, job=1 << 52), "demo"):
        request = dispatch.DeleteAgentDispatchRequest(room="demo", dispatch_id=job)
        assert (await call_api(node, token, "DeleteDispatch", request)).code == code
        listed = await call_api(node, token, "ListDispatch", dispatch.ListAgentDispatchRequest(room="demo"))
        assert bool(listed.body) == (code != "ok")


async def test_room_event_from_a_livekit_api_call_names_the_caller_and_also_reaches_its_own_client(
    node: RunningNode,
) -> None:
    token, request = node.token("mona", "demo", "moderator"), api.UpdateRoomMetadataRequest(room="demo", metadata="1")
    async with joined_client(node, "tara", "demo") as tara:
        await call_api(node, token, "UpdateRoomMetadata", request)
        assert (await next_event(tara, "roomUpdated"))["by"] == "hidden"
        async with joined_with(node, token, "demo") as mona:
            request.metadata = "2"
            await call_api(node, token, "UpdateRoomMetadata", request)
            assert (await next_event(mona, "roomUpdated"))["by"] == mona.peer


@pytest.mark.parametrize("caller", ["present", "absent", "server"])
async def test_webhook_events_name_the_caller_of_the_livekit_api_that_caused_them(caller: str) -> None:
    parts = {"doors": {"livekit": True}, "media": {"embedded": False}, "http": {"admin_token": ADMIN_TOKEN}}
    async with running_node(**parts) as node, joined_client(node, "tara", "demo") as tara, AsyncExitStack() as stack:
        token, by = node.token("mona", "demo", "moderator", roomCreate=True), {"identity": "mona"}
        if caller == "present":
            by["sid"] = (await stack.enter_async_context(joined_with(node, token, "demo"))).peer
        elif caller == "server":
            token = server_token(roomAdmin=True, roomCreate=True, room="demo")
            by = {"identity": "operator", "sid": "operator"}
        for method, request in (
            ("UpdateRoomMetadata", api.UpdateRoomMetadataRequest(room="demo", metadata="m")),
            ("UpdateParticipant", api.UpdateParticipantRequest(room="demo", identity="tara", name="T", permission={})),
            ("RemoveParticipant", api.RoomParticipantIdentity(room="demo", identity="tara", revoke_token_ts=1)),
        ):
            assert (await call_api(node, token, method, request)).code == "ok"
        await tara.closed()
        assert {event["params"]["by"] for event in tara.events if "by" in event["params"]} == {by.get("sid", "hidden")}
        assert node.node._parts.events.webhooks is not None
        events = [*map(msgspec.json.decode, await node.node._parts.events.webhooks.events_of("demo", "", None, 100))]
    changes = ("room_updated", "participant_updated", "tokens_revoked", "participant_left")
    assert [event["by"] for event in events if event["event"] in changes] == [by] * len(changes)


class EarlierRequest(msgspec.Struct):
    """Admin request as releases without callers decode it."""

    operation: str
    path: dict[str, str]
    query: dict[str, str]
    body: bytes = b""
    client: str = ""


async def test_livekit_api_call_is_refused_if_an_older_room_owner_node_would_run_it_with_operator_rights() -> None:
    async with two_nodes() as nodes, joined_client(nodes[0], "tara", "demo") as tara:
        owner, asked = owner_and_other(nodes, "demo")
        assert owner.node.rooms is not None
        forwarder = owner.node.rooms.router.owner_requests
        answer = forwarder.answer_admin

        def answer_as_before(data: bytes, reply: Callable[[int, bytes], None]) -> None:
            request = msgspec.msgpack.decode(data, type=EarlierRequest)
            if request.operation not in ("getDemotion", "listParticipants", "kickUser", "sendMessage"):
                request.operation = "unknown"
            answer(msgspec.msgpack.encode(request), reply)

        forwarder.answer_admin = answer_as_before
        moderator, server = asked.token("mona", "demo", "moderator"), server_token(roomAdmin=True, room="demo")
        data = api.SendDataRequest(room="demo", data=b"hi")
        assert (await call_api(asked, moderator, "SendData", data)).code == "unimplemented"
        assert (await call_api(asked, server, "SendData", data)).code == "ok"
        assert (await next_event(tara, "message"))["data"] == "hi"
        for token, revoke, code in ((moderator, 0, "unimplemented"), (server, 1, "unimplemented"), (server, 0, "ok")):
            request = api.RoomParticipantIdentity(room="demo", identity="tara", revoke_token_ts=revoke)
            assert (await call_api(asked, token, "RemoveParticipant", request)).code == code


@pytest.mark.parametrize(
    ("operation", "room", "role"),
    [("lockRoom", "demo", "moderator"), ("kickUser", "other", "moderator"), ("kickUser", "demo", "presenter")],
    ids=["operation of the operator", "another room", "no moderator"],
)
async def test_room_owner_node_checks_the_rights_of_a_livekit_api_caller_itself(
    node: RunningNode, operation: str, room: str, role: Role
) -> None:
    caller = node.node.plane.verifier.verify(node.token("mona", room, role))
    async with joined_client(node, "tara", "demo"):
        request = AdminRequest(operation, {"room": "demo"}, {}, b'{"identity": "tara"}', caller=caller)
        assert (await node.node.admin_service.door_api.execute(request)).status == 403


async def test_livekit_unmute_fails_if_it_neither_turns_the_track_on_nor_lifts_a_mute(node: RunningNode) -> None:
    async def set_muted(muted: bool) -> str:
        request = api.MuteRoomTrackRequest(room="demo", identity="tara", track_sid="TR_mic", muted=muted)
        return (await call_api(node, server_token(roomAdmin=True, room="demo"), "MutePublishedTrack", request)).code

    async with joined_client(node, "olga", "demo", role="owner") as olga, joined_client(node, "tara", "demo") as tara:
        await tara.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        assert [await set_muted(muted) for muted in (False, True, False)] == ["ok", "ok", "failed_precondition"]
        await olga.call("mute", target={"producer": "mic"})
        assert await set_muted(False) == "ok"
        assert (await tara.call("resumeProducer", id="mic"))["paused"] == {"self": False, "moderator": False}
