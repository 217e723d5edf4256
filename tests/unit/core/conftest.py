"""Cluster nodes on real sockets of the loopback. Each wait has a deadline, and nothing sleeps."""

import os
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest

from harness.suite.waiting import is_readable, poll_until
from palaver.core import BroadcastReceived, ClusterDriver, Event, KeyManager, MessageReceived

CLUSTER = f"test-{os.getpid()}"
"""Name of this process's clusters. A member in another process may still send to a port that a new member gets."""


class Node:
    """A driver and all that it has told."""

    def __init__(self, keys: KeyManager | None = None, **settings: Any) -> None:
        self.keys = keys or KeyManager()
        self.driver = ClusterDriver(self.keys, **{"cluster": CLUSTER} | settings)
        self.told: list[Event] = []

    def start(self, *seeds: Node, bind: str = "127.0.0.1:0") -> Node:
        self.driver.start(bind, seeds=[seed.driver.address for seed in seeds])
        return self

    def await_(self, condition: Callable[[], object]) -> None:
        """Drain the driver whenever its descriptor is readable, until the condition holds."""

        def holds() -> bool:
            if condition():
                return True
            is_readable(self.driver.fd, within=0.1)
            self.told += self.driver.drain()
            return False

        poll_until(holds, lambda: f"a condition after these events: {str(self.told)[-4000:]}", pause=0)

    def await_event(self, kind: type) -> Any:
        def come() -> list[Event]:
            return [event for event in self.told if isinstance(event, kind)]

        self.await_(come)
        return come()[0]

    def events[T](self, kind: type[T]) -> list[T]:
        """Drain the driver, and return all its events of a kind so far."""
        self.told += self.driver.drain()
        return [event for event in self.told if isinstance(event, kind)]

    def payloads(self, kind: type[BroadcastReceived | MessageReceived]) -> list[bytes]:
        return [event.payload for event in self.events(kind)]

    def known(self, other: Node) -> Any:
        """What it knows of another one, of which it has heard."""
        return self.driver.member(other.driver.node_id)

    def sees(self, *others: Node, status: str = "alive") -> bool:
        return all(self.driver.status(other.driver.node_id) == status for other in others)


def cluster_of(*members: Node) -> tuple[Node, ...]:
    """Start the members, and return them when all see each other."""
    seed = members[0].start()
    for member in members[1:]:
        member.start(seed)
    for member in members:
        member.await_(partial(member.sees, *members))
    return members


@pytest.fixture
def node() -> Iterator[Callable[..., Node]]:
    made: list[Node] = []

    def make(keys: KeyManager | None = None, **settings: Any) -> Node:
        made.append(Node(keys, **settings))
        return made[-1]

    yield make
    for each in made:
        each.driver.close()


Make = Callable[..., Node]
