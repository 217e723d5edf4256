"""Shutdown urgency derived from the received signals."""

import signal
from collections.abc import Iterator

import pytest

from palaver.cli.stop_signals import GRACEFUL, IMMEDIATE, StopSignals

STOP, OVER = signal.SIGUSR1, signal.SIGUSR2
"""A supervisor's."""


@pytest.fixture
def heard() -> Iterator[list[int]]:
    numbers = (signal.SIGTERM, signal.SIGINT, STOP, OVER)
    before = [signal.getsignal(each) for each in numbers]
    told: list[int] = []
    stopping = StopSignals()
    stopping.set_listener(told.append)
    stopping.install_handlers()
    stopping.handle_supervisor_signals()
    yield told
    for each, handler in zip(numbers, before, strict=True):
        signal.signal(each, handler)


@pytest.mark.parametrize(
    ("numbers", "urgencies"),
    [
        ((signal.SIGTERM, STOP), [GRACEFUL]),
        ((STOP, signal.SIGTERM), [GRACEFUL]),
        ((signal.SIGTERM, STOP, signal.SIGTERM, OVER), [GRACEFUL, IMMEDIATE]),
        ((STOP, OVER), [GRACEFUL, IMMEDIATE]),
        ((signal.SIGINT, signal.SIGTERM, signal.SIGINT), [GRACEFUL, IMMEDIATE, 3]),
    ],
)
def test_shutdown_request_delivered_by_two_os_signals_counts_once(
    heard: list[int], numbers: tuple[signal.Signals, ...], urgencies: list[int]
) -> None:
    for each in numbers:
        signal.raise_signal(each)
    assert heard == urgencies
