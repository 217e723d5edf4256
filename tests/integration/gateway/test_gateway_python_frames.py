"""The interpreter runs no Python frame for a relayed message, only a few for each turn of the event loop that writes."""

import sys
import traceback
from collections import Counter
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
import trustme

import palaver
from harness.processes.settings import node_settings
from harness.services.tls import certificate, trusting_anybody
from harness.simulation.clock import Clock
from harness.simulation.plane import SDP, Stage
from palaver.gateway.connection_table import ConnectionTable
from palaver.native import ProcessStallDetector
from properties.test_fast_path import LIMITS, next_event, said, sit_down
from unit.gateway.raw_websocket import CONTINUATION, TEXT, RawWebSocket, frame, serving

pytestmark = pytest.mark.uvloop

PACKAGE = str(Path(palaver.__file__).parent)
TIMER = ConnectionTable._on_timer.__code__
"""Code of the gateway's periodic timer, which runs with or without messages."""
PAIRS, ROUNDS = 5, 10


def is_within_timer(frame: FrameType) -> bool:
    return any(caller.f_code is TIMER for caller, _ in traceback.walk_stack(frame))


@contextmanager
def counted_frames() -> Iterator[Counter[str]]:
    """Count the calls of Palaver's Python functions, by name. The timer and the functions that it calls are left out."""
    calls: Counter[str] = Counter()

    def count(frame: FrameType, event: str, _: object) -> None:
        if event == "call" and frame.f_code.co_filename.startswith(PACKAGE) and not is_within_timer(frame):
            calls[frame.f_code.co_qualname] += 1

    previous = sys.getprofile()
    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(previous)


@pytest.mark.parametrize("is_secure", [False, True], ids=["plain", "TLS"])
async def test_relayed_messages_run_no_python_code_except_one_flush_for_each_loop_turn(
    is_secure: bool, tmp_path: Path
) -> None:
    tls, trust = (certificate(tmp_path, trustme.CA()), trusting_anybody()) if is_secure else ({}, None)
    stage, clock = Stage(node_settings(limits=LIMITS)), Clock()
    async with AsyncExitStack() as stack:
        gateway = await stack.enter_async_context(serving(stage.plane.messages, clock, **tls))
        gateway.table.may_read = partial(ProcessStallDetector(clock, 1.0).guard, lambda: False)  # as in a cluster
        pairs: list[tuple[RawWebSocket, RawWebSocket, dict[str, Any]]] = []
        for number in range(PAIRS):
            sender, receiver = [
                await stack.enter_async_context(RawWebSocket.open(gateway, ssl=trust)) for _ in range(2)
            ]
            await sit_down(sender, stage, f"sender-{number}")
            to = {"to": await sit_down(receiver, stage, f"receiver-{number}"), "transport": "p"}
            pairs.append((sender, receiver, to))

        async def relay_offers(generation: int) -> None:
            for sender, _, to in pairs:
                offer = said("sdpOffer", direction="p2p", sdp=SDP, generation=generation, **to)
                fragments = frame(TEXT, offer[:50], final=False) + frame(CONTINUATION, offer[50:])
                sender.send(fragments if generation % 2 else frame(TEXT, offer))
            for _, receiver, _ in pairs:
                assert (await next_event(receiver, "transportOffer"))["generation"] == generation

        received = gateway.counters.messages_in
        with counted_frames() as calls:
            gateway.table._timer.cancel()
            gateway.table._on_timer()  # otherwise, only a slow run would include a tick
            for generation in range(1, 1 + ROUNDS):
                await relay_offers(generation)

    assert gateway.counters.messages_in == received + PAIRS * ROUNDS
    assert set(calls) == {"ConnectionTable._flush_soon", "ConnectionTable.flush"}
    assert calls["ConnectionTable.flush"] < PAIRS * ROUNDS


def test_stall_guard_asks_python_only_from_a_stall_until_the_recovery() -> None:
    clock, answers = Clock(), [False, False, True]
    detector = ProcessStallDetector(clock, 1.0)
    stalls = []

    def may_continue() -> bool:
        stalls.append(detector.check())
        return answers.pop(0)

    for _ in range(3):
        clock.now += 0.9
        assert detector.guard(may_continue)
    assert not stalls
    clock.now += 1.1
    assert [detector.guard(may_continue) for _ in range(5)] == [False, False, True, True, True]
    assert stalls == [True, False, False]


def test_stall_guard_asks_python_after_a_stall_that_the_timer_has_detected() -> None:
    clock = Clock()
    detector = ProcessStallDetector(clock, 1.0)
    clock.now += 1.1
    assert detector.check()
    assert not detector.guard(lambda: False)
