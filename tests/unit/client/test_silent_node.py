"""A client keeps the socket of a silent node until another socket has the session. busy-node.test.mjs has the browser's cases."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest

from harness.suite.waiting import wait_until
from palaver.client import Client, ConnectionLost, RequestRefused

from .conftest import NoWait, Params, Refusal, ScriptedNode, Socket, scripted_node

CAROL = {"peer": "carol", "identity": "c"}


@dataclass
class Search:
    """Client whose node `home` has fallen silent, and that has opened a socket to `other`. Its resume waits for `may_resume`."""

    home: ScriptedNode
    other: ScriptedNode
    may_resume: asyncio.Event = field(default_factory=asyncio.Event)
    events: list[str] = field(default_factory=list)
    client: Client = field(init=False)

    def thaw(self) -> Socket:
        self.home.answers["heartbeat"] = lambda params: {}
        self.home.sockets[0].event("peerJoined", 11, **CAROL)
        return self.home.sockets[0]

    async def resume(self) -> None:
        self.may_resume.set()
        await self.other.socket(0)

    def answer(self, answer: Params | Refusal) -> None:
        socket = self.other.sockets[0]
        socket.reply(socket.last_id, answer)

    async def sees(self, *events: str) -> None:
        await wait_until(lambda: len(self.events) >= len(events), f"the client emits {events}")
        assert self.events == [*events]


@pytest.fixture
async def search(node: ScriptedNode, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Search]:
    monkeypatch.setattr("palaver.client.session.MIN_HEARTBEAT_TIMEOUT_SECONDS", 0.01)
    monkeypatch.setattr("palaver.client.session.READ_AFTER_STALL_SECONDS", 0)
    monkeypatch.setattr("palaver.client.reconnector.STAGGER_SECONDS", 60)
    async with scripted_node() as other:
        search = Search(node, other)
        node.join_reply = {"session": {"id": "s", "ticket": "t", "pingMs": 20}, "nodes": [other.url]}
        node.answers["heartbeat"] = other.answers["join"] = lambda params: None
        async with Client(node.url, "token", chance=NoWait()) as search.client:
            attempt = search.client._session.attempt

            async def delayed_attempt(**options: bool) -> None:
                if other.sockets:
                    await search.may_resume.wait()
                await attempt(**options)

            monkeypatch.setattr(search.client._session, "attempt", delayed_attempt)
            for name in ("reconnecting", "resumed", "rejoined", "peerJoined", "peerLeft"):
                search.client.on(name, lambda event: search.events.append(event.name))
            await search.client.join("r")
            await wait_until(lambda: bool(other.sockets), "the client dials the other node")
            monkeypatch.setattr("palaver.client.session.MIN_HEARTBEAT_TIMEOUT_SECONDS", 60)
            beats = len(node.sockets[0].seen)
            await wait_until(lambda: len(node.sockets[0].seen) > beats, "a heartbeat has the long timeout")
            yield search


async def test_message_before_the_resume_cancels_the_search_unnoticed(search: Search) -> None:
    search.thaw()
    await search.other.sockets[0].disconnected.wait()
    assert await search.client.call("echo", x=1) == {"x": 1}
    assert (search.events, search.client.url, search.other.sockets[0].seen) == (["peerJoined"], search.home.url, [])
    assert len(search.home.sockets) == 1


async def test_resume_survives_the_old_sockets_replacement_and_repeats_no_event(search: Search) -> None:
    await search.resume()
    search.thaw().close(4504)
    await search.home.sockets[0].disconnected.wait()
    missed = [
        {"method": "peerJoined", "params": {"seq": 11, **CAROL}},
        {"method": "peerLeft", "params": {"seq": 12, "peer": "bob"}},
    ]
    search.answer(search.other.join(resumed=True, missed=missed, seq=12))
    await search.sees("reconnecting", "peerJoined", "peerLeft", "resumed")
    assert search.client.url == search.other.url


@pytest.mark.parametrize("refusal", [Refusal("not_found"), Refusal("unavailable", "same", afterMs=1), None])
async def test_old_socket_continues_when_the_new_one_refuses_or_fails(search: Search, refusal: Refusal | None) -> None:
    await search.resume()
    search.thaw()
    await search.sees("reconnecting", "peerJoined")
    if refusal is None:
        search.other.sockets[0].cut()
    else:
        search.answer(refusal)
    await search.sees("reconnecting", "peerJoined", "resumed")
    assert await search.client.call("echo", x=1) == {"x": 1}
    assert (search.home.sockets[0].methods(), search.other.sockets[0].methods()) == (["join", "echo"], ["join"])


async def test_client_that_another_one_has_replaced_during_its_resume_does_not_join_again(search: Search) -> None:
    await search.resume()
    search.home.sockets[0].close(4504)
    await wait_until(lambda: search.client._session._silent is None, "the client has seen the close")
    search.answer(Refusal("not_found"))
    with pytest.raises(ConnectionLost, match="4504"):
        async for _ in search.client.events():
            pass


async def test_final_refusal_ends_the_client_if_its_node_stays_silent(
    search: Search, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palaver.client.session.SILENCE_SECONDS", 0.01)
    search.other.answers["join"] = lambda params: Refusal("banned")
    await search.resume()
    with pytest.raises(RequestRefused, match="banned"):
        async for _ in search.client.events():
            pass
