"""Reconnection after a lost socket: order of nodes, staggered attempts and backoff."""

import asyncio
import contextlib
import random
import time
from itertools import chain

import pytest

from harness.networks.unreachable_addresses import refusing_address, silent_address
from harness.suite.waiting import wait_until
from palaver.client import ConnectionLost, Event, RequestRefused
from palaver.client import reconnector as reconnector_module
from palaver.client.credentials import Credentials
from palaver.client.node_selector import NodeSelector
from palaver.client.reconnector import BACKOFF_LIMIT_SECONDS, Reconnector, first_success, join_retry_seconds
from palaver.client.websocket import SessionSocket

from .conftest import NoWait, Refusal, ScriptedNode, scripted_node


async def hang() -> str:
    await asyncio.Event().wait()
    return "never"


async def fail(text: str) -> str:
    raise OSError(text)


async def succeed(text: str) -> str:
    return text


async def test_hanging_connection_attempt_delays_the_next_only_by_the_stagger_interval(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(reconnector_module, "STAGGER_SECONDS", 0.001)
    dropped: list[str] = []
    assert await first_success(iter([hang(), fail("a"), hang(), succeed("b")]), dropped.append) == "b"
    assert dropped == []


async def test_busy_event_loop_does_not_start_an_extra_connection_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconnector_module, "STAGGER_SECONDS", 0.05)

    async def busy() -> str:
        time.sleep(0.2)  # as a program does that has other work
        await asyncio.sleep(0.001)
        return "a"

    more = iter(["b"])
    attempts = (busy() if which == "a" else succeed(which) for which in chain("a", more))
    assert await first_success(attempts, lambda late: None) == "a"
    assert list(more) == ["b"], "nobody else was asked"


async def test_last_error_is_raised_when_all_staggered_connection_attempts_fail() -> None:
    with pytest.raises(OSError, match="b"):
        await first_success(iter([fail("a"), fail("b")]), lambda late: None)


async def test_late_result_of_a_slower_connection_attempt_is_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconnector_module, "STAGGER_SECONDS", 0.001)

    async def stubborn() -> str:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        return "late"

    dropped: list[str] = []
    assert await first_success(iter([stubborn(), succeed("b")]), dropped.append) == "b"
    assert dropped == ["late"]


@pytest.mark.parametrize("code", [4001, 4010])
async def test_client_reconnects_without_backoff_after_a_close_without_a_redirect(
    node: ScriptedNode, code: int
) -> None:
    pauses = NoWait()
    async with node.client(chance=pauses) as client:
        await client.join("r")
        node.sockets[0].close(code)
        await node.socket(1)
        await wait_until(lambda: client.state == "joined", "it is back")
    assert pauses.longest == [0.1]


async def test_client_reconnect_backoff_starts_and_grows_after_all_nodes_were_tried(node: ScriptedNode) -> None:
    others = [refusing_address(), refusing_address()]
    unavailable = Refusal("unavailable", "elsewhere")
    node.answers["join"] = lambda _: unavailable if len(node.sockets) in (2, 3) else node.join(nodes=others)
    pauses, attempts = NoWait(), list[Event]()
    async with node.client(chance=pauses) as client:
        client.on("reconnecting", attempts.append)
        await client.join("r")
        node.sockets[0].cut()
        await node.socket(3)
        await wait_until(lambda: client.state == "joined", "it is back")
    assert [event["url"] for event in attempts] == [node.url, *others, node.url, *others, node.url]
    assert pauses.longest == [0.1, 0.5, 1.0]


async def test_heartbeat_reply_updates_the_clients_list_of_cluster_nodes(node: ScriptedNode) -> None:
    node.join_reply = {"session": {"id": "s", "ticket": "t", "pingMs": 20, "graceMs": 10_000}}
    other = refusing_address()
    node.answers["heartbeat"] = lambda params: {"t": params["t"], "serverTime": 0, "seq": 0, "nodes": [other]}
    attempts: list[Event] = []
    async with node.client() as client:
        client.on("reconnecting", attempts.append)
        await client.join("r")
        await wait_until(lambda: client.rtt_seconds is not None, "the first answer")
        node.answers["join"] = lambda params: None
        node.sockets[0].cut()
        (await node.socket(1)).cut()
        await wait_until(lambda: len(attempts) > 1, "it goes on")
    assert [event["url"] for event in attempts[:2]] == [node.url, other]


async def test_client_stops_reconnecting_after_a_permanent_refusal_by_one_node(node: ScriptedNode) -> None:
    attempts: list[Event] = []
    async with node.client() as client:
        client.on("reconnecting", attempts.append)
        node.join_reply = {"nodes": [refusing_address()]}
        await client.join("r")
        node.answers["join"] = lambda params: Refusal("banned")
        node.sockets[0].cut()
        with pytest.raises(RequestRefused, match="banned"):
            async for _ in client.events():
                pass
    assert len(attempts) == 1


async def test_client_of_a_killed_node_skips_a_silent_node_and_resumes_at_the_next(
    node: ScriptedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    # No timeout ends the attempt at the silent node, so the next attempt has to overlap with it.
    open_socket = SessionSocket.open
    monkeypatch.setattr(
        SessionSocket, "open", lambda self, seconds, *args, **hints: open_socket(self, 3600, *args, **hints)
    )
    attempts: list[Event] = []
    with silent_address() as silent:
        async with scripted_node() as there, node.client() as client:
            client.on("reconnecting", attempts.append)
            node.join_reply = {"nodes": [silent, there.url]}
            await client.join("r")
            node.stop()
            node.sockets[0].cut()
            await wait_until(lambda: (client.url, client.state) == (there.url, "joined"), "it goes on")
    assert [event["url"] for event in attempts] == [node.url, silent, there.url]


@pytest.mark.parametrize("rounds", [10, 1_025, 1_000_000])
async def test_client_reconnect_backoff_stays_within_its_limit_after_a_long_outage(rounds: int) -> None:
    attempts = asyncio.Queue()
    reconnector = Reconnector(NodeSelector("ws://node"), None, attempts.put_nowait, random.Random(1), rounds=rounds)
    opening = asyncio.create_task(reconnector.open(ConnectionLost(1006, "gone"), Credentials("token").token))
    attempt = asyncio.create_task(attempts.get())
    await asyncio.wait([opening, attempt], return_when=asyncio.FIRST_COMPLETED)
    assert opening.cancel(), opening.exception()
    assert 1 < (await attempt)["waitSeconds"] <= BACKOFF_LIMIT_SECONDS


async def test_waiting_join_outlasts_transient_http_statuses(
    node: ScriptedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconnector_module, "RETRY_SECONDS", 0.002)
    node.handshake_refusals = [(status, {}) for status in (408, 426, 429, 500, 503)]
    client = node.client()
    await client.join("r", wait=True)
    assert (client.state, node.handshake_refusals) == ("joined", [])
    await client.leave()


@pytest.mark.parametrize("status", [403, 404])
async def test_waiting_join_reports_a_final_http_status(node: ScriptedNode, status: int) -> None:
    node.handshake_refusals = [(status, {})]
    with pytest.raises(ConnectionLost, match=f"HTTP {status}"):
        await node.client().join("r", wait=True)


@pytest.mark.parametrize(("header", "seconds"), [("20", 20), ("Fri, 31 Dec 2100 23:59:59 GMT", 60), ("soon", 1.5)])
async def test_waiting_join_honours_retry_after(node: ScriptedNode, header: str, seconds: float) -> None:
    node.handshake_refusals = [(503, {"Retry-After": header})]
    with pytest.raises(ConnectionLost) as caught:
        await node.client()
    assert join_retry_seconds(caught.value, NoWait()) == seconds


async def test_offer_is_repeated_after_a_timeout_of_the_media_node(
    node: ScriptedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palaver.client.pending_requests.OFFER_RETRY_SECONDS", 0.001)
    answers = iter([Refusal("timeout", "same"), {"sdp": "answer"}])
    node.answers["sdpOffer"] = lambda params: next(answers)
    async with node.client() as client:
        await client.join("r")
        assert await client.call("sdpOffer") == {"sdp": "answer"}


async def test_delay_between_connection_attempts_grows_once_three_are_open(monkeypatch: pytest.MonkeyPatch) -> None:
    delays = []

    async def wait_for_first(running, seconds):
        delays.append(seconds)
        return (await asyncio.wait(running, timeout=0.001))[0]

    monkeypatch.setattr("palaver.client.reconnector._wait_for_first", wait_for_first)
    assert await first_success(iter([hang(), hang(), hang(), hang(), succeed("e")]), lambda late: None) == "e"
    assert delays[:4] == pytest.approx([0.3, 0.3, 1.5, 3])


async def test_failed_address_is_dialed_again_while_a_slow_attempt_stays_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconnector_module, "STAGGER_SECONDS", 0.001)
    monkeypatch.setattr(reconnector_module, "REDIAL_SECONDS", 0.001)
    nodes, dialed = NodeSelector("ws://slow"), []
    nodes.set_cluster_urls(["ws://restarting"])
    nodes.lost(ConnectionLost(1006))

    async def connect(url: str) -> str:
        dialed.append(url)
        return await (hang() if url == "ws://slow" else fail(url) if len(dialed) < 4 else succeed(url))

    assert (
        await Reconnector(nodes, connect, lambda event: None, NoWait()).open(
            ConnectionLost(1006), Credentials("token").token
        )
        == "ws://restarting"
    )
    assert dialed == ["ws://slow", *3 * ["ws://restarting"]]


async def test_waiting_join_is_in_the_state_waiting_from_the_first_refusal_of_a_busy_node(node: ScriptedNode) -> None:
    states = []

    def join(params):
        states.append(client.state)
        return Refusal("unavailable", "same", afterMs=1, busy=True) if len(states) < 3 else node.join()

    node.answers["join"] = join
    async with node.client() as client:
        await client.join("r", wait=True)
        assert [*states, client.state] == ["open", "waiting", "waiting", "joined"]
        assert [[method for method, _ in socket.seen] for socket in node.sockets] == [3 * ["join"]]
        assert [params.get("keepWaiting") for _, params in node.sockets[0].seen] == [None, True, True]


async def test_cancelled_join_is_withdrawn_by_closing_its_socket_and_can_be_repeated(node: ScriptedNode) -> None:
    is_held = asyncio.Event()
    node.answers["join"] = lambda params: is_held.set()
    async with node.client() as client:
        joining = asyncio.create_task(client.join("r", wait=True))
        await is_held.wait()
        joining.cancel()
        await asyncio.wait([joining])
        node.answers["join"] = lambda params: node.join()
        await client.join("r")
        assert [[method for method, _ in socket.seen] for socket in node.sockets] == [["join"], ["join"]]


async def test_join_without_wait_reports_a_busy_node_that_asks_for_more_than_its_timeout(node: ScriptedNode) -> None:
    node.answers["join"] = lambda params: Refusal("unavailable", "same", afterMs=10_000, busy=True)
    async with node.client(timeout=9) as client:
        with pytest.raises(RequestRefused, match="unavailable"):
            await client.join("r")
