"""LiveKit clients and WHEP players get what their grants allow, learn of every refusal, and enter rooms of any size."""

import asyncio
import json
import logging
import socket
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
from livekit.protocol.models import ParticipantInfo, TrackSource
from livekit.protocol.rtc import JoinRequest, RequestResponse, SignalResponse

from harness.clients.entrances import (
    API_CALLER,
    DOORS,
    LIVEKIT,
    PARTICIPANT,
    ROOM,
    VALIDATION,
    WORKER,
    Client,
    entered,
    exchange,
    frame,
    is_admitted,
    raw_connection,
)
from harness.clients.raw_client import joined_client
from harness.inputs.costly_inputs import join_query, permission
from harness.livekit.client import HERE, python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import join, ours
from harness.livekit.server_sdks import python_server
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import installed, needs_npm, run
from harness.rtc.whip import endpoint_url, player
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.doors.livekit.room_view import RoomView
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.joins import JoinGrants
from palaver.rtc.patterns import TestPicture, TestTone
from palaver.signaling.administration import OPERATOR


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors=DOORS) as running:
        yield running


def set_grants(node: RunningNode, identity: str, **grants: Any) -> None:
    plane = node.node.plane
    room = plane.sessions.rooms[ROOM]
    (participant,) = (each for each in room.participants.values() if each.identity.partition("~")[0] == identity)
    plane.administration.set_grants(room, participant, JoinGrants(**grants))
    plane.sessions.deliver_all()


# --- grants ---


@pytest.mark.parametrize("has_two_connections", [False, True])
async def test_granting_can_subscribe_subscribes_a_livekit_client_to_the_existing_tracks(
    node: RunningNode, has_two_connections: bool
) -> None:
    async with ours(node, "otto") as otto, python_client(has_two_connections) as lena:
        await otto.publish(TestTone(), source="microphone")
        await join(lena, node, "lena", grants={"canSubscribe": False})
        set_grants(node, "lena", can_subscribe=True)
        await lena.hears("otto")
        set_grants(node, "lena", can_subscribe=False)
        assert not node.node.plane.sessions.rooms[ROOM].find_participant("lena").consumers
        set_grants(node, "lena", can_subscribe=True)
        await lena.hears("otto")


async def test_whep_player_continues_when_can_subscribe_is_granted_again(node: RunningNode) -> None:
    async with ours(node, "otto") as otto, player(endpoint_url(node, "/whep"), node.token("vera", ROOM)) as vera:
        await otto.publish(TestTone(), source="microphone")
        await otto.publish(TestPicture(160, 90, fps=10), source="camera")
        await vera.wait_for_playback()
        room = node.node.plane.sessions.rooms[ROOM]
        (viewer,) = (each for each in room.participants.values() if each.identity != "otto")
        set_grants(node, "vera", can_subscribe=False)
        assert not viewer.consumers
        set_grants(node, "vera", can_subscribe=True)
        await wait_until(lambda: len(viewer.consumers) == 2)
        await vera.wait_for_playback()


async def test_livekit_client_without_the_subscribe_grant_stays_connected_while_others_publish(
    node: RunningNode,
) -> None:
    async with (
        joined(node, node.token("ann", ROOM, canSubscribe=False)) as ann,
        joined_client(node, "bob", ROOM) as bob,
    ):
        for count in range(1, 15):  # more than limits.errors_per_window
            await bob.call("createProducer", transport="t", kind="audio", source="microphone")
            await receive(
                ann, "update", lambda message, count=count: len(message.update.participants[0].tracks) == count
            )
        await send(ann, ping=1)
        await receive(ann, "pong")


async def test_withdrawn_livekit_permission_stays_withdrawn_after_a_full_reconnect(node: RunningNode) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        await receive(ann, "refresh_token")
        set_grants(node, "ann", can_publish=False)
        token = (await receive(ann, "refresh_token")).refresh_token
    sessions = node.node.plane.sessions
    sessions.close_room(sessions.rooms[ROOM], "the node restarts", is_final=False)
    async with joined(node, token) as ann:
        assert not (await receive(ann, "join")).join.participant.permission.can_publish


@needs_npm
@pytest.mark.parametrize("can_publish", [False, True], ids=["granted", "withdrawn"])
async def test_new_token_of_an_sdk_without_dates_only_takes_permissions_away(
    node: RunningNode, can_publish: bool
) -> None:
    project, grants = (
        HERE.parent / "undated_sdk",
        json.dumps({"room": ROOM, "roomJoin": True, "canPublish": can_publish}),
    )
    await asyncio.to_thread(installed, "livekit-server-sdk", project)

    async def issue() -> str:
        return (await asyncio.to_thread(run, "node", "token.mjs", KEY_ID, SECRET, "ann", grants, cwd=project)).strip()

    async def may_publish(token: str) -> bool:
        async with joined(node, token) as ann:
            return (await receive(ann, "join")).join.participant.permission.can_publish

    old = await issue()
    assert node.node.plane.verifier.verify(old).is_undated
    async with joined(node, old) as ann, python_server(node) as call:
        refreshed = (await receive(ann, "refresh_token")).refresh_token
        second = int(time.time())
        await wait_until(lambda: int(time.time()) > second, "a new token would differ from the old one")
        await call("updateParticipant", ROOM, "ann", {"permission": {"canPublish": not can_publish}})
    new = await issue()
    assert await may_publish(refreshed) == await may_publish(old) != can_publish
    assert not await may_publish(new)


async def test_livekit_participant_cannot_pose_as_an_agent_through_its_attributes(node: RunningNode) -> None:
    as_agent, token = {"lk.kind": "agent"}, node.token("ann", ROOM, canUpdateOwnMetadata=True)
    query = join_query(JoinRequest(participant_attributes=as_agent))
    assert not await is_admitted(node.url, LIVEKIT, token, query=query)
    async with joined(node, token) as ann:
        await send(ann, update_metadata={"attributes": as_agent, "request_id": 1})
        assert (await receive(ann, "request_response")).request_response.reason == RequestResponse.NOT_ALLOWED
        async with joined(node, node.token("ben", ROOM)) as ben:
            assert [other.kind for other in (await receive(ben, "join")).join.other_participants] == [
                ParticipantInfo.STANDARD
            ]


# --- refusals ---


@pytest.mark.parametrize(
    ("token", "track", "reason"),
    [
        ({"canPublish": False}, {}, RequestResponse.NOT_ALLOWED),
        ({"role": "observer"}, {}, RequestResponse.NOT_ALLOWED),
        ({"hidden": True}, {}, RequestResponse.NOT_ALLOWED),
        (
            {"canPublishSources": ["camera"]},
            {"type": "VIDEO", "source": TrackSource.SCREEN_SHARE},
            RequestResponse.NOT_ALLOWED,
        ),
        ({}, {"stream": "x" * 5000}, RequestResponse.LIMIT_EXCEEDED),
    ],
)
async def test_livekit_track_that_cannot_be_published_is_refused_and_not_confirmed(
    node: RunningNode, token: dict[str, Any], track: dict[str, Any], reason: int
) -> None:
    async with joined(node, node.token("ann", ROOM, **token), "/rtc/v1") as ann:
        await send(ann, add_track={"cid": "c", **track})
        await send(ann, ping=1)
        answers = {}
        while "pong" not in answers:
            message = SignalResponse.FromString(await ann.receive_bytes(timeout=TIMEOUT_SECONDS))
            answers[message.WhichOneof("message")] = message
        refusal = answers["request_response"].request_response
        assert (refusal.reason, refusal.add_track.cid, "track_published" in answers) == (reason, "c", False)


async def test_livekit_validate_endpoint_gives_the_answer_that_a_join_would_get() -> None:
    async def validate(identity: str, **grants: Any) -> tuple[int, str]:
        token = VALIDATION.token(identity, **grants)
        response = await exchange(node.url, VALIDATION.request(token))
        assert await is_admitted(node.url, LIVEKIT, token) == (response.status == 200)
        return response.status, response.body.decode()

    async with (
        running_node(doors=DOORS, limits={"room_participants": 2}) as node,
        joined_client(node, "mod", ROOM, role="moderator") as moderator,
    ):
        node.node.plane.administration.ban("mallory", ROOM, None, "", OPERATOR)
        assert await validate("ann", roomJoin=False) == (401, "the token lacks the grant `roomJoin`")
        assert (await validate("mallory"))[0] == (await validate("ann", room="agents:bot"))[0] == 403
        await moderator.call("lockRoom")
        assert (await validate("ann"))[0] == 403
        await moderator.call("unlockRoom")
        assert await validate("ann") == await validate("ann") == (200, "success")
        assert await validate("ben") == (503, "the room holds at most 2 participants")


async def test_livekit_join_request_with_more_than_32_tracks_is_refused(node: RunningNode) -> None:
    def query(tracks: int) -> str:
        return join_query(JoinRequest(add_track_requests=[{}] * tracks))

    for tracks, cause in ((33, b"at most 32 tracks"), (130_000, b"at most 10000 fields")):
        response = await exchange(node.url, LIVEKIT.request(LIVEKIT.token(), query=query(tracks)))
        assert response.status == 400 and cause in response.body
    assert not node.node.plane.sessions.rooms
    assert await is_admitted(node.url, LIVEKIT, LIVEKIT.token(), query=query(32))


async def test_rate_limiter_charges_a_livekit_message_one_request_for_every_twenty_fields() -> None:
    async with running_node(doors=DOORS, limits={"requests_per_second": 1}) as node:
        async with joined(node, node.token("ann", ROOM)) as ann:
            await receive(ann, "refresh_token")
            for number in range(3):  # each counts as 450 of the 1,000 requests of a burst
                allowed = [{"participant_identity": f"{number}.{n}", "all_tracks": True} for n in range(3000)]
                await send(ann, subscription_permission={"track_permissions": allowed})
                await receive(ann, "refresh_token")
            await send(ann, ping=1)
            async with asyncio.timeout(TIMEOUT_SECONDS):
                assert not [message async for message in ann if SignalResponse.FromString(message.data).pong]
            assert ann.close_code == CloseCode.RATE_LIMITED
        async with entered(node.url, LIVEKIT, LIVEKIT.token()) as mallory:
            mallory.writer.write(permission(25_000))
            assert await mallory.closed() == CloseCode.TOO_BIG


# --- large rooms and failures ---


@pytest.mark.parametrize("client", [LIVEKIT, PARTICIPANT], ids=lambda client: client.name)
async def test_livekit_client_joins_a_room_whose_snapshot_exceeds_the_send_queue_limit(
    node: RunningNode, client: Client
) -> None:
    async with AsyncExitStack() as stack:
        first = await stack.enter_async_context(joined_client(node, "first", ROOM))
        for number in range(70):
            async with joined_client(node, f"user{number}", ROOM):
                pass  # the seat stays for the grace period
        room = node.node.plane.sessions.rooms[ROOM]
        for participant in room.participants.values():
            participant.attributes = {f"note{number}": "x" * 1000 for number in range(16)}
        # With small socket buffers, the snapshot is still in the outbox when the next event follows.
        for listener in node.node.gateway._acceptor._listeners:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        late = await stack.enter_async_context(raw_connection(node.url, client.request(client.token("late"))))
        assert (await late.read_response()).status == 101
        late.writer.transport.pause_reading()
        late.writer.write(frame(client.greeting or client.ping, client.opcode))
        await wait_until(lambda: "late" in room.peer_of)
        await first.call("updatePeer", name="the next event")
        late.writer.transport.resume_reading()
        snapshot = await late.receive()
        assert snapshot is not None and len(snapshot) > node.node.settings.gateway.outbox_close_bytes
        others = (
            SignalResponse.FromString(snapshot).join.other_participants
            if client is LIVEKIT
            else json.loads(snapshot)["result"]["peers"]
        )
        assert len(others) == 71
        while b"the next event" not in await late.receive():
            pass


async def test_room_event_that_fails_translation_to_livekit_does_not_drop_other_events(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def apply(view: RoomView, event: events.Event, original: Any = RoomView.apply) -> Any:
        if isinstance(event, events.PeerUpdated) and event.name == "poison":
            raise ValueError("a fault in the translation")
        return original(view, event)

    monkeypatch.setattr(RoomView, "apply", apply)
    async with joined(node, node.token("ann", ROOM)) as ann, joined_client(node, "bob", ROOM) as bob:
        batch = [{"jsonrpc": "2.0", "method": "updatePeer", "params": {"name": name}} for name in ("poison", "Bob")]
        await bob.socket.send_json(batch)
        await receive(ann, "update", lambda message: message.update.participants[0].name == "Bob")
    assert sum(record.levelno == logging.ERROR for record in caplog.records) == 1


async def test_log_lines_of_livekit_agent_workers_and_api_calls_name_the_caller(
    node: RunningNode, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "palaver.doors.livekit")
    for client in (WORKER, API_CALLER):
        caplog.clear()
        assert await is_admitted(node.url, client, client.token("mona"))
        (record,) = (record for record in caplog.records if record.name.startswith("palaver.doors.livekit"))
        assert (record.client, record.identity, record.issuer) == ("127.0.0.1", "mona", "test")
