"""The admin API moves participants to other rooms and changes their subscriptions, and our Python client follows."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest
from livekit.protocol.room import MoveParticipantRequest, UpdateSubscriptionsRequest
from livekit.protocol.rtc import LeaveRequest

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.livekit.raw_client import joined, receive
from harness.livekit.server_api import call_api, owner_and_other, server_token, two_nodes
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.whip import ENCODER, PLAYER, ask, endpoint_url
from harness.suite.waiting import wait_until
from palaver.client import connect
from palaver.client.subscription import Subscription
from palaver.rtc.patterns import TestTone
from palaver.server import Admin, AdminError, read_token
from palaver.signaling import moves

HTTP = {"admin_token": ADMIN_TOKEN}


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(http=HTTP, doors={"livekit": True}, media={"embedded": False}) as running:
        yield running


async def administer(node: RunningNode, method: str, *arguments: Any, **options: Any) -> Any:
    """Call a method of `palaver.server.Admin`. Return its result, or the reason of its error."""
    try:
        return await asyncio.to_thread(getattr(Admin(node.http, ADMIN_TOKEN), method), *arguments, **options)
    except AdminError as error:
        return error.reason


def peer_of(node: RunningNode, room: str, identity: str) -> str:
    return node.node.plane.sessions.rooms[room].peer_of[identity]


async def test_client_moved_to_another_room_keeps_its_name_and_restrictions_but_loses_a_promoted_role(
    node: RunningNode,
) -> None:
    async with (
        joined_client(node, "olga", "hall", role="owner") as olga,
        connect(node.url, lambda: node.token("ada", "hall"), reconnect=False) as ada,
    ):
        await ada.join("hall", name="Ada")
        peer, tokens = ada.room.you.id, []
        ada.on("youMoved", lambda event: tokens.append(event["token"]))
        await olga.call("setRole", peer=peer, role="presenter")
        changes = {"attributes": {"team": "red"}, "grants": {"canPublish": False}}
        await administer(node, "call", "PATCH", f"rooms/hall/participants/{peer}", changes)
        assert (await administer(node, "move", "hall", peer, "shed"))["room"] == "shed"
        await wait_until(lambda: ada.room.id == "shed")
        you = ada.room.you
        assert (you.name, you.attributes, you.role) == ("Ada", {"team": "red"}, "participant")
        assert ada.room.grants["canPublish"] is False
        assert read_token(tokens[0], {KEY_ID: SECRET})["video"]["room"] == "shed"
        await wait_until(lambda: node.node.plane.sessions.rooms["hall"].departed.reasons == {peer: "left"})


async def test_muted_participant_stays_muted_in_the_room_to_which_it_is_moved(node: RunningNode) -> None:
    async with (
        joined_client(node, "olga", "hall", role="owner") as olga,
        joined_client(node, "otto", "shed", role="owner") as otto,
        connect(node.url, lambda: node.token("ada", "hall"), reconnect=False) as ada,
    ):
        await ada.join("hall")
        await olga.call("mute", target={"peer": ada.room.you.id, "source": "microphone"})
        await olga.call("mute", target={"allExcept": [], "source": "camera"})
        await administer(node, "move", "hall", ada.room.you.id, "shed")
        await wait_until(lambda: ada.room.id == "shed")
        mutes = node.node.plane.sessions.rooms["shed"].mutes
        assert mutes.muted_sources("ada") == ["microphone"], "a mute of everybody belongs to its room"
        await otto.call("unmute", target={"peer": ada.room.you.id})
        assert not mutes.muted_sources("ada")


async def test_invited_guest_moved_to_another_room_gets_a_token_for_that_room(node: RunningNode) -> None:
    async with connect(node.url, (await administer(node, "invite", "hall"))["code"]) as guest:
        identity = (await guest.join("hall", name="Gil")).you.identity
        await administer(node, "move", "hall", guest.room.you.id, "shed")
        await wait_until(lambda: guest.room.id == "shed")
        assert (guest.room.you.identity, guest.room.you.name) == (identity, "Gil")


async def test_moving_a_participant_needs_a_token_from_the_application_if_the_node_cannot_sign_one(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node.node.plane.verifier, "reissue", lambda claims, is_in_room=True: None)
    async with connect(node.url, node.token("ada", "hall")) as ada, connect(node.url, node.token("bob")) as bob:
        peer = (await ada.join("hall")).you.id
        assert await administer(node, "move", "hall", peer, "shed") == "wrong_state"
        for token in ("x", node.token("bob", "shed"), node.token("ada", "barn")):
            assert await administer(node, "move", "hall", peer, "shed", token) == "invalid_params"
        await administer(node, "move", "hall", peer, "shed", node.token("ada", "shed"))
        await administer(node, "move", "hall", (await bob.join("hall")).you.id, "shed")  # his token is for any room
        await wait_until(lambda: ada.room.id == bob.room.id == "shed")


async def test_moving_a_participant_fails_if_the_destination_room_would_refuse_its_join() -> None:
    async with two_nodes(http=HTTP) as nodes, joined_client(nodes[0], "ada", "hall"):
        owner, other = owner_and_other(nodes, "hall")
        peer, cluster = peer_of(owner, "hall", "ada"), other.node.other_nodes
        assert cluster is not None
        full, locked, banned, free = [name for name in map(str, range(99)) if cluster.would_own(name)][:4]
        await administer(other, "call", "POST", f"rooms/{full}/open", {"maxPeers": 1})
        await administer(other, "call", "POST", f"rooms/{locked}/open", {})
        await administer(other, "lock", locked)
        await administer(other, "ban", "ada", room=banned)
        async with joined_client(other, "bob", full):
            for room, reason in (
                (full, "room_full"),
                (locked, "room_locked"),
                (banned, "banned"),
                ("hall", "invalid_params"),
                ("agents:bot", "forbidden"),
            ):
                assert await administer(other, "move", "hall", peer, room) == reason
        session = owner.node.plane.sessions.rooms["hall"].participants[peer].session
        assert not session.moves_by
        assert (await administer(other, "move", "hall", peer, free))["room"] == free
        assert session.moves_by


async def test_client_that_ignores_a_move_to_another_room_is_removed_from_its_old_room(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(moves, "FOLLOW_SECONDS", -1)
    async with joined_client(node, "ada", "hall"), joined_client(node, "bob", "hall"):
        hall = node.node.plane.sessions.rooms["hall"]
        await administer(node, "move", "hall", hall.peer_of["ada"], "shed")
        await wait_until(lambda: [*hall.peer_of] == ["bob"])


async def test_livekit_move_participant_and_update_subscriptions_need_their_grants_and_a_higher_role(
    node: RunningNode,
) -> None:
    moderator = node.token("mona", "hall", role="moderator", destinationRoom="shed")
    async with joined_client(node, "ada", "hall"), joined_client(node, "olga", "hall", role="owner"):
        for token, identity, code in (
            (server_token(roomAdmin=True, room="hall"), "ada", "unauthenticated"),
            (server_token(roomAdmin=True, room="hall", destinationRoom="barn"), "ada", "unauthenticated"),
            (moderator, "olga", "permission_denied"),
            (moderator, "nobody", "not_found"),
            (moderator, "ada", "ok"),
        ):
            move = MoveParticipantRequest(room="hall", identity=identity, destination_room="shed")
            assert (await call_api(node, token, "MoveParticipant", move)).code == code
        for identity, subscribe, code in (
            ("olga", False, "permission_denied"),
            ("ada", True, "failed_precondition"),  # the node has no media engine, so the call is peer to peer
        ):
            update = UpdateSubscriptionsRequest(
                room="hall", identity=identity, track_sids=["TR_x"], subscribe=subscribe
            )
            assert (await call_api(node, moderator, "UpdateSubscriptions", update)).code == code


async def test_livekit_client_that_missed_its_move_to_another_room_follows_it_after_a_resume(node: RunningNode) -> None:
    async with joined(node, node.token("ann", "hall")) as socket:
        sid = (await receive(socket, "join")).join.participant.sid
        token = (await receive(socket, "refresh_token")).refresh_token
    hall = node.node.plane.sessions.rooms["hall"]
    await wait_until(lambda: hall.dispatcher.disconnected)
    await administer(node, "move", "hall", hall.peer_of["ann"], "shed")
    async with joined(node, token, f"/rtc?reconnect=1&sid={sid}") as socket:
        token = (await receive(socket, "room_moved")).room_moved.token
        assert (await receive(socket, "leave")).leave.action == LeaveRequest.RECONNECT
    async with joined(node, token) as socket:
        assert (await receive(socket, "join")).join.room.name == "shed"
    await wait_until(lambda: hall.departed.reasons == {sid.removeprefix("PA_"): "left"})


async def test_a_whep_player_stops_showing_an_unsubscribed_track() -> None:
    async with running_node(http=HTTP, doors={"whip": True}) as node:
        for path, offer, identity in (("/whip", ENCODER, "stage"), ("/whep", PLAYER, "viewer")):
            assert (await ask(endpoint_url(node, path), body=offer, token=node.token(identity, "hall"))).status == 201
        stage, viewer = node.node.plane.sessions.rooms["hall"].participants.values()
        video = [producer.id for producer in stage.producers.values() if producer.kind == "video"]
        await administer(node, "assign", "hall", viewer.peer, unsubscribe=video)
        await wait_until(lambda: [consumer.kind for consumer in viewer.consumers.values()] == ["audio"])
        await administer(node, "assign", "hall", viewer.peer, subscribe=video)
        await wait_until(lambda: len(viewer.consumers) == 2)


async def test_the_python_client_receives_the_tracks_that_the_server_assigns() -> None:
    async with (
        running_node(http=HTTP) as node,
        connect(node.url, node.token("ada"), addresses=LOOPBACK) as ada,
        connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob,
    ):
        await ada.join("hall")
        peer = (await bob.join("hall")).you.id
        assigned: list[Subscription] = []
        bob.accept_subscriptions(assigned.append)
        tone = await ada.publish(TestTone())
        assert await administer(node, "assign", "hall", peer, subscribe=["unknown"]) == "not_found"
        await administer(node, "assign", "hall", peer, subscribe=[tone.id])
        await wait_until(lambda: assigned, "Bob has a subscription")
        await Sink(assigned[0].track).wait_for_frames()
        await administer(node, "assign", "hall", peer, unsubscribe=[tone.id])
        consumers = node.node.plane.sessions.rooms["hall"].participants[peer].consumers
        await wait_until(lambda: assigned[0].closed and not consumers)
