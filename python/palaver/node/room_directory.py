"""Directories from which the signaling layer learns who owns a room, with and without a cluster."""

import random
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Final

from palaver.cluster.rooms.router import DeferredRoomRouter

SHUFFLE_ORDERS: Final = 64
"""Number of cached random orders of the nodes' URLs. Shuffling for each heartbeat reply would take a tenth of its processing
time."""


@lru_cache(maxsize=16 * SHUFFLE_ORDERS)
def _shuffled_urls(urls: tuple[str, ...], host: str, _order: int) -> list[str]:
    """Return the gateway URLs of all nodes in random order, for clients that have connected to `host`."""
    return [url.replace("{host}", host) for url in random.sample(urls, len(urls))]


class SingleNodeRoomDirectory:
    """RoomDirectory of a node without a cluster, which owns all rooms.

    The epoch of a room is the Unix time of its creation in microseconds. Epochs therefore increase across restarts and between
    nodes without any stored state. They remain below 2**53 until the year 2255.
    """

    def __init__(self, node: str, wall: Callable[[], float]) -> None:
        """`wall` returns Unix time in seconds."""
        self._node = node
        self._wall = wall

    def owner(self, room: str) -> tuple[str, int]:
        return self._node, int(self._wall() * 1e6)

    def is_here(self, room: str) -> bool:
        return True

    def may_be_elsewhere(self) -> bool:
        return False

    def closed(self, room: str) -> None:
        """Do nothing, because no other node needs to know."""

    def nodes(self, host: str) -> Sequence[str]:
        return ()


class ClusterRoomDirectory(SingleNodeRoomDirectory):
    """RoomDirectory of a node in a cluster. The router determines the owner of a room."""

    def __init__(self, node: str, wall: Callable[[], float], forwarding: DeferredRoomRouter) -> None:
        super().__init__(node, wall)
        self._forwarding = forwarding

    def owner(self, room: str) -> tuple[str, int]:
        if (router := self._forwarding.router) is None:
            return super().owner(room)
        router.rooms.opened(room)
        return self._node, int(router.ownership.sessions.wall() * 1e6)

    def is_here(self, room: str) -> bool:
        return self._forwarding.owns(room)

    def may_be_elsewhere(self) -> bool:
        router = self._forwarding.router
        return router is not None and (router.has_recent_loss or bool(router.rooms.partition_merger.waiting))

    def nodes(self, host: str) -> Sequence[str]:
        urls = self._forwarding.failover_urls()
        order = int(random.random() * SHUFFLE_ORDERS) if len(urls) > 1 else 0
        return _shuffled_urls(urls, host, order) if urls else ()

    def closed(self, room: str) -> None:
        if (router := self._forwarding.router) is not None:
            router.rooms.closed(room)
