"""The end of a session: a draining node names another one, a node closes the connection, or the client leaves."""

import asyncio
from typing import Any

import pytest

from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until
from palaver.client import Client, ConnectionLost, Event, connect

NO_MEDIA = {"embedded": False}


def said(client: Client, name: str) -> list[Event]:
    heard: list[Event] = []
    client.on(name, heard.append)
    return heard


async def arrived(client: Client, node: RunningNode) -> None:
    await wait_until(lambda: (client.url, client.state) == (node.url, "joined"), f"it is at {node.url}")


async def test_clients_of_a_draining_node_move_to_the_announced_node() -> None:
    async with (
        running_node(media=NO_MEDIA) as there,
        running_node(media=NO_MEDIA, gateway={"alternatives": (there.url,)}) as here,
        connect(here.url, here.token("alice")) as alice,
        connect(here.url, here.token("bob")) as bob,
    ):
        await alice.join("garden")
        await bob.join("garden")
        rejoined = said(alice, "rejoined")
        assert await here.node.drain(0.1)
        await arrived(alice, there)
        await arrived(bob, there)
        assert len(rejoined) == 1, "the other node does not know the session: it is a new one"
        await wait_until(lambda: len(alice.room.peers) == 1, "alice sees bob again")
        assert (await alice.call("roomInfo"))["counts"]["peers"] == 2
        assert not here.node.gateway.table.sockets
        assert there.node.plane.messages.errors == {"not_found": 2}, "each has shown its ticket once"


async def test_python_client_request_after_the_session_has_ended_raises_with_the_close_reason() -> None:
    async with (
        running_node(media=NO_MEDIA) as node,
        connect(node.url, node.token("alice")) as alice,
        connect(node.url, node.token("alice")) as other_device,
    ):
        await alice.join("garden")
        await other_device.join("garden")
        await wait_until(lambda: alice.state == "closed", "the node closes the connection")
        with pytest.raises(ConnectionLost, match="the session has ended") as lost:
            await alice.call("heartbeat")
        assert lost.value.code == 4504


async def test_python_client_joins_and_resumes_with_more_attributes_than_fit_into_a_first_message() -> None:
    async with running_node(media=NO_MEDIA) as node, connect(node.url, node.token("alice")) as alice:
        peer = (await alice.join("garden", attributes={"notes": "x" * 5000})).you.id
        node.node.plane.sessions.rooms["garden"].participants[peer].session.sink.close(4002, "")
        await alice.say("hello")
        assert (alice.room.you.id, len(alice.room.you.attributes["notes"])) == (peer, 5000)


async def test_join_cancelled_by_the_python_client_leaves_no_participant_in_the_room(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The node has made the seat, and its reply is lost."""
    async with (
        running_node(media=NO_MEDIA, rooms={"grace_ms": 600_000}) as node,
        connect(node.url, node.token("alice")) as alice,
        connect(node.url, node.token("bob")) as bob,
    ):
        await alice.join("garden")
        joined, left, take = said(alice, "peerJoined"), said(alice, "peerLeft"), bob._session._handle_message

        def take_all_but_the_join(message: Any) -> None:
            if message.method is not None or "you" not in (message.result or {}):
                take(message)

        monkeypatch.setattr(bob._session, "_handle_message", take_all_but_the_join)
        joining = asyncio.create_task(bob.join("garden"))
        await wait_until(lambda: joined, "bob has a seat")
        joining.cancel()
        await bob.leave()
        await wait_until(lambda: left, "bob has left")
