"""Baselines of the native core: the plain Python that a program would have in its place."""

from collections import deque
from dataclasses import dataclass
from typing import Final

type Members = dict[str, tuple[int, str, float]]

RANK: Final = {"alive": 0, "suspect": 1, "unreachable": 2, "dead": 3, "left": 4, "banned": 5}


class NaiveTable:
    """Membership table in a dict. Unlike Palaver's, it validates nothing, and keeps no hash."""

    def __init__(self) -> None:
        self.members: Members = {}

    def merge(self, incoming: Members, now: float) -> Members:
        news: Members = {}
        for node_id, (incarnation, status, heard) in incoming.items():
            known = self.members.get(node_id)
            if known is None or (incarnation, RANK[status]) > (known[0], RANK[known[1]]):
                self.members[node_id] = news[node_id] = (incarnation, status, min(heard, now))
            elif heard > known[2]:
                self.members[node_id] = (known[0], known[1], min(heard, now))
        return news


class NaiveCache:
    """Duplicate filter: a set for lookups, and a deque that tells which id is the oldest."""

    def __init__(self, capacity: int) -> None:
        self.seen: set[str | bytes] = set()
        self.order: deque[str | bytes] = deque()
        self.capacity = capacity

    def is_duplicate(self, msg_id: str | bytes) -> bool:
        return msg_id in self.seen

    def track(self, msg_id: str | bytes) -> bool:
        if msg_id in self.seen:
            return False
        self.seen.add(msg_id)
        self.order.append(msg_id)
        if len(self.order) > self.capacity:
            self.seen.remove(self.order.popleft())
        return True


@dataclass
class NaivePeer:
    status: str
    tags: dict[str, str]
