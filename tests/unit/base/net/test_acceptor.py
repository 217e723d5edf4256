"""The acceptor takes a burst of connections at the pace that the event loop can afford."""

import asyncio
import math
import socket
from contextlib import ExitStack
from itertools import groupby
from types import SimpleNamespace

import pytest

from harness.suite.waiting import wait_until
from palaver.base.net import acceptor
from palaver.base.net.platform import has_peer_closed

BURST = 200


async def accept_burst(monkeypatch, seconds_each, abandoned=0):
    """Return the number of connections accepted in each turn, if each handshake takes `seconds_each`."""
    clock, times, done = SimpleNamespace(now=0.0, readings=0), [], asyncio.Event()

    def monotonic():
        clock.readings += 1
        return clock.now

    def on_accept(client, address):
        is_last = not has_peer_closed(client.fileno()) and address == last.getsockname()
        client.close()
        clock.now += seconds_each
        times.append(clock.readings)
        if is_last:
            done.set()

    monkeypatch.setattr(acceptor, "time", SimpleNamespace(monotonic=monotonic, thread_time=lambda: clock.now))
    listener = acceptor.Acceptor(on_accept, lambda client: has_peer_closed(client.fileno()))
    address = await listener.listen("127.0.0.1", 0)
    with ExitStack() as stack:
        stack.callback(listener.close)
        *clients, last = [stack.enter_context(socket.create_connection(address)) for _ in range(BURST)]
        for client in clients[:abandoned]:
            client.close()
        await done.wait()
    return [len([*turn]) for _, turn in groupby(times)]


@pytest.mark.parametrize("seconds_each", [0.01, 0.03])
async def test_turns_stay_short_however_slow_the_handshakes_are(monkeypatch, seconds_each):
    per_turn = await accept_burst(monkeypatch, seconds_each)
    assert sum(per_turn) == BURST
    assert max(per_turn[1:]) * seconds_each < 1.5 * acceptor.TURN_SECONDS


async def test_fast_node_accepts_more_connections_in_each_turn(monkeypatch):
    assert max(await accept_burst(monkeypatch, 0.0001)) > 4 * acceptor.FIRST_ACCEPTS_PER_TURN


async def test_connections_that_their_clients_have_given_up_while_waiting_get_no_handshake(monkeypatch):
    per_turn = await accept_burst(monkeypatch, 0.01, abandoned=150)
    assert sum(per_turn) == acceptor.FIRST_ACCEPTS_PER_TURN + BURST - 150


def test_window_has_space_for_as_many_handshakes_as_have_finished():
    window, size = acceptor.HandshakeWindow(), acceptor.WINDOW_HANDSHAKES
    assert [window.space(0.0, unfinished, 0.0) for unfinished in (0, size, size - 3, size)] == [size, 0, 3, 0]


def test_window_widens_for_handshakes_that_stay_unfinished_and_narrows_when_they_end():
    window, size, later = acceptor.HandshakeWindow(), acceptor.WINDOW_HANDSHAKES, acceptor.WINDOW_SECONDS
    window.space(0.0, 0, 0.0)
    assert [window.space(later, unfinished, 0.0) for unfinished in (size, 2 * size, 0, size)] == [size, 0, size, 0]


def test_window_of_a_busy_event_loop_widens_later():
    window, size, later = acceptor.HandshakeWindow(), acceptor.WINDOW_HANDSHAKES, acceptor.WINDOW_SECONDS
    window.space(0.0, 0, 0.0)
    assert [window.space(periods * later, size, periods * later) for periods in (1, 3, 4)] == [0, 0, size]


@pytest.mark.uvloop
async def test_listeners_take_turns_at_a_full_window(monkeypatch):
    monkeypatch.setattr(acceptor, "WINDOW_HANDSHAKES", 1)
    monkeypatch.setattr(acceptor, "WINDOW_SECONDS", math.inf)
    monkeypatch.setattr(acceptor, "FULL_WINDOW_SECONDS", 0.0)
    ports, unfinished = [], []

    def on_accept(client, address):
        ports.append(client.getsockname()[1])
        client.close()
        unfinished.append(address)
        asyncio.get_running_loop().call_soon(unfinished.pop)  # each turn has space for one

    listener = acceptor.Acceptor(on_accept, count_unfinished=lambda: len(unfinished))
    addresses = [await listener.listen("127.0.0.1", 0) for _ in range(2)]
    with ExitStack() as stack:
        stack.callback(listener.close)
        for address in addresses * BURST:
            stack.enter_context(socket.create_connection(address))
        await wait_until(lambda: len(ports) >= BURST)
    assert ports[:BURST].count(ports[0]) == pytest.approx(BURST / 2, rel=0.2)
