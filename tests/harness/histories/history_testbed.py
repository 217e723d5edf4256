"""Interface between the clients and faults of a history and its cluster, which has simulated or real nodes."""

from collections.abc import Awaitable, Collection, Coroutine
from dataclasses import dataclass
from typing import Any, Final, Protocol

from harness.histories.history import Grant, Partition, Seen

RENEW_SECONDS: Final = 1.0
"""Interval at which a holder renews its lease."""
REQUEST_SECONDS: Final = 15.0
"""Timeout of a request, as in Palaver's clients."""


class Failed(Exception):
    """A request was refused, or got no reply. The argument is the reason."""


class Session(Protocol):
    """Client that resumes its session, or else joins again."""

    joined: dict[str, Any]
    """Reply to the first join."""

    @property
    def peer(self) -> str: ...
    @property
    def home(self) -> str: ...
    async def call(self, method: str, seconds: float = REQUEST_SECONDS, **params: Any) -> dict[str, Any]: ...
    async def hold(self, lease: str, ttl_seconds: float, seconds: float, grants: list[Grant]) -> None:
        """Claim a lease, keep it for up to `seconds`, and release it. Record when the client counts it as its own."""

    async def leave(self) -> None: ...


class Testbed(Protocol):
    """Running cluster with its clock. Clients reach every running machine, whatever happens between the machines."""

    machines: list[str]

    def now(self) -> float: ...
    def sleep(self, seconds: float) -> Awaitable[None]: ...
    def spawn(self, work: Coroutine[Any, Any, None]) -> None: ...
    async def join(self, machine: str, room: str, identity: str, role: str, seen: list[Seen] | None) -> Session:
        """Join a room or raise Failed. With `seen`, the client records its events there and reconnects."""

    async def find_owner(self, room: str) -> str:
        """Return the machine that owns a room in a healthy cluster, so that a fault can aim at that machine."""

    def overruled(self, room: str) -> list[dict[str, Any]]:
        """Return the `decision_overruled` events of a room that the application has received."""

    def split(self, *sides: Collection[str]) -> None: ...
    def lose_packets(self, machine: str, share: float) -> None: ...
    def heal(self) -> None: ...
    def freeze(self, machine: str) -> None: ...
    def thaw(self, machine: str) -> None: ...
    def kill(self, machine: str, is_power_loss: bool) -> None: ...
    async def restart(self, machine: str) -> None: ...
    async def add_machine(self, side: Collection[str]) -> str:
        """Start a new node on one side of the current partition, and return its name."""

    async def settle(self) -> None:
        """Wait until all nodes have links with each other, and have had time to merge their rooms."""


@dataclass(frozen=True)
class Scenario:
    seed: int
    machines: int
    partition: Partition
    faults: tuple[str, ...]
    has_workers: bool = False
    over_nats: bool = False
    calls: int = 1
