"""Times at which the Python client dials while a node may have its seat, on a simulated clock, as in busy-node.test.mjs."""

import asyncio
import math
import random
from contextlib import suppress

import pytest

from palaver.client import ClientError, ConnectionLost, RequestRefused
from palaver.client.credentials import Credentials
from palaver.client.node_selector import NodeSelector
from palaver.client.reconnector import Reconnector

HOME, OTHER = "ws://a/v1", "ws://b/v1"
SEAT = {"pingMs": 10_000, "graceMs": 10_000}


class SkippingLoop(asyncio.SelectorEventLoop):
    """Event loop that advances its clock instead of waiting."""

    def __init__(self) -> None:
        super().__init__()
        self._now = 0.0
        self._selector.select = self._skip

    def time(self) -> float:
        return self._now

    def _skip(self, seconds: float) -> list[object]:
        self._now += seconds
        return []


class Unlucky(random.Random):
    def random(self) -> float:
        return 0.999


def refusal(reason: str, retry: str, after_ms: int | None) -> RequestRefused:
    return RequestRefused("join", -32032, "no", {"reason": reason, "retry": retry, "afterMs": after_ms})


async def dial_times(outcomes: dict[str, ClientError | None], seconds: float) -> list[float]:
    """Return the times at which HOME is dialed after a loss. Each attempt ends with the error for its URL, or hangs for 20 s."""
    nodes, times = NodeSelector(HOME), []
    nodes.set_cluster_urls(outcomes)
    nodes.lost(cause := ConnectionLost(1006))

    async def connect(url: str) -> None:
        if url == HOME:
            times.append(asyncio.get_running_loop().time())
        await asyncio.sleep(0.01 if outcomes[url] else 20)
        raise outcomes[url] or ConnectionLost(1006)

    reconnector = Reconnector(nodes, connect, lambda event: None, Unlucky(), seat=SEAT)
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while True:
                try:
                    await reconnector.open(cause, Credentials("token").token)
                except ClientError as error:
                    cause = error
    return times


def run(outcomes: dict[str, ClientError | None], seconds: float) -> list[float]:
    with asyncio.Runner(loop_factory=SkippingLoop) as runner:
        return runner.run(dial_times(outcomes, seconds))


@pytest.mark.parametrize(
    "outcomes",
    [
        pytest.param({HOME: ConnectionLost(1006)}, id="refused connections"),
        pytest.param({HOME: ConnectionLost(1006), OTHER: None}, id="beside a silent node"),
        pytest.param({HOME: refusal("unavailable", "elsewhere", 5000)}, id="refusals that name other nodes"),
    ],
)
def test_client_dials_within_every_two_seconds_of_the_longest_grace_period(outcomes) -> None:
    times = run(outcomes, 94)
    assert max(later - earlier for earlier, later in zip([0, *times], [*times, 94], strict=True)) < 1.75


def test_client_backs_off_after_the_longest_grace_period() -> None:
    assert sum(time > 97 for time in run({HOME: ConnectionLost(1006)}, 127)) == 3


def test_handshake_that_a_proxy_has_swallowed_is_repeated_once_before_the_grace_period_ends() -> None:
    assert [*map(math.floor, run({HOME: None}, 25))] == [0, 8]


async def test_only_a_rate_limit_delays_a_resume_on_its_socket_for_long() -> None:
    reconnector = Reconnector(NodeSelector(HOME), None, None, Unlucky(), rounds=9, seat=SEAT)
    errors = [("unavailable", 5000), ("internal", None), ("rate_limited", 5000)]
    seconds = [reconnector.seconds_on_socket(refusal(reason, "same", after_ms)) for reason, after_ms in errors]
    assert seconds == pytest.approx([1.25, 1.25, 5], abs=0.01)
