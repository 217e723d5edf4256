"""Check of the bandwidth estimates of many publishers that use libwebrtc, and send 10 frames a second."""

from collections.abc import Awaitable, Callable

from harness.suite.waiting import wait_until

SETTLING_FRAMES = 45
"""Number of frames after which the estimate of a publisher without feedback loses a fifth each second."""
STEADY_FRAMES = 20
"""Number of further frames during which an estimate must not fall."""
MIN_ESTIMATE = 200_000
"""Lowest accepted estimate, in bits per second. Estimates start at 300,000, and end at 30,000 without feedback."""

Uplinks = list[dict[str, float]]
"""Number of sent `frames`, and `estimate` in bits per second, of each publisher."""


async def assert_no_publisher_starves(read_uplinks: Callable[[], Awaitable[Uplinks]], count: int) -> None:
    """Wait until each of `count` publishers has kept a sufficient estimate for `STEADY_FRAMES`, after `SETTLING_FRAMES`.

    An estimate that a busy machine has lowered recovers, but an estimate without feedback does not.
    """
    history = [await read_uplinks()]
    assert len(history[0]) == count
    unproven = set(range(count))

    def is_steady(publisher: int) -> bool:
        first, *earlier, now = (uplinks[publisher] for uplinks in history)
        return now["estimate"] >= MIN_ESTIMATE and any(
            first["frames"] + SETTLING_FRAMES <= then["frames"] <= now["frames"] - STEADY_FRAMES
            and now["estimate"] >= 0.9 * then["estimate"]
            for then in earlier
        )

    async def are_all_steady() -> bool:
        history.append(await read_uplinks())
        unproven.difference_update([*filter(is_steady, unproven)])
        return not unproven

    def describe() -> str:
        return f"steady estimates; {len(unproven)} of {count} publishers starve: {[history[-1][index] for index in unproven]}"

    await wait_until(are_all_steady, describe, pause=0.5)
