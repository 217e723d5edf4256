"""Load of a node: the use of its scarcest resource. Reads no clock and no counter: the caller reports measurements."""

import math
from collections.abc import Mapping
from typing import Final, Literal, NamedTuple, get_args

Resource = Literal["event_loop", "media_thread", "cpu", "memory", "bandwidth", "sessions", "rooms", "connections"]

FULL_FROM: Final = 80
"""Load at which a node becomes full, in percent."""
FULL_UNTIL: Final = 70
"""Load below which a full node stops being full, in percent."""
AVERAGED_SECONDS: Final = 5.0
"""Time constant of the moving averages, in seconds. An idle node becomes full after 8 s of saturation."""
MAX_SAMPLE_SECONDS: Final = 2.0
"""Maximum weight of one sample, in seconds, so that a single long stall does not make a node full."""
STEP: Final = 10
"""Resolution of the announced load, in percentage points. Each change costs a message to every other node."""
OVERLOAD_SECONDS: Final = 3.0
"""Time for which a node stays full after an overload, in seconds. Admission ends and repeats an overload about once a second."""
MIN_CHANGE: Final = 8
"""Distance from the announced load at which another step is announced, in percentage points. More than half a step, so that a
load between two steps does not alternate."""


class Load(NamedTuple):
    """Use of a node's scarcest resource."""

    percent: int = 0
    resource: Resource = "event_loop"
    is_full: bool = False
    """Whether new rooms and calls should go to other nodes."""


def update_average(average: float, share: float, seconds: float) -> float:
    """Return the moving average of a used fraction after a further sample of `seconds`."""
    weight = 1 - math.exp(-min(seconds, MAX_SAMPLE_SECONDS) / AVERAGED_SECONDS)
    return average + weight * (min(max(share, 0.0), 1.0) - average)


class LoadMeter:
    """Combination of the uses of all resources into one load. Rates are averaged, and counts take effect at once."""

    def __init__(self) -> None:
        self.shares: dict[Resource, float] = dict.fromkeys(get_args(Resource), 0.0)
        """Used fraction of each resource, from 0 to 1."""
        self.current = Load()
        self.announced = Load()
        """Load for other nodes, which follows `current` in steps."""
        self._overload_seconds = 0.0
        """Remaining time for which the node counts as full because of an overload."""

    def record_overload(self, is_overloaded: bool, seconds: float) -> None:
        """Record whether the node has made newcomers wait during the last `seconds`. That makes the node full at once."""
        self._overload_seconds = OVERLOAD_SECONDS if is_overloaded else max(0.0, self._overload_seconds - seconds)

    def record_rates(self, shares: Mapping[Resource, float], seconds: float) -> None:
        """Add the fractions of resources that were used during the last `seconds` to their moving averages."""
        for resource, share in shares.items():
            self.shares[resource] = update_average(self.shares[resource], share, seconds)
        self._update()

    def record_counts(self, shares: Mapping[Resource, float]) -> None:
        """Set the used fractions of resources that are counted against a limit."""
        for resource, share in shares.items():
            self.shares[resource] = min(share, 1.0)
        self._update()

    def _update(self) -> None:
        resource = max(self.shares, key=self.shares.__getitem__)
        percent = int(100 * self.shares[resource] + 1e-9)  # rounded down, so that 100 means that a limit is reached
        is_full = self._overload_seconds > 0 or percent >= (FULL_UNTIL if self.current.is_full else FULL_FROM)
        self.current = Load(percent, resource, is_full)
        announced = self.announced
        is_outdated = (
            abs(percent - announced.percent) >= MIN_CHANGE
            or is_full != announced.is_full
            or percent - 100 * self.shares[announced.resource] >= STEP
        )
        if is_outdated:
            self.announced = Load((percent + STEP // 2) // STEP * STEP, resource, is_full)
