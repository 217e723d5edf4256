"""Rules of a room's chat: who may write, which messages were deleted, and each sender's share of a large room's budget."""

import math
from collections import OrderedDict
from operator import attrgetter
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.events import Deletion, Message
from palaver.protocol.types import ChatMode

MAX_DELETIONS: Final = 100
"""Maximum number of deletions that a room remembers. Every join result contains them. The oldest are dropped first."""
MESSAGES_PER_SECOND: Final = 20
"""Sustained rate of messages to everybody in a room with an audience. Viewers and speakers each have this budget."""
MESSAGES_AT_ONCE: Final = 40
MAX_RESERVE: Final = MESSAGES_AT_ONCE // 2
"""Part of the budget that the busiest sender leaves to the others, in messages."""
MESSAGE_BYTES: Final = 1024
"""Size of a message's data that counts as one further message, in bytes."""
USAGE_HALF_LIFE_SECONDS: Final = 10.0
MAX_SENDERS: Final = 1000
"""Maximum number of senders whose usage a budget remembers. The budget admits so many messages in five half-lives."""


class ChatRules(Struct, frozen=True):
    """Replicated decisions of a room's moderators about its chat."""

    mode: ChatMode = "participants"
    mode_changed_at: float = 0.0
    """Time of the last change of `mode`, in seconds since the Unix epoch. Only in rooms that releases up to 0.6 have saved."""
    deletions: list[Deletion] = []
    """Tombstones of deleted messages, for copies in the event log, at disconnected clients, and beyond a partition."""

    @property
    def option(self) -> ChatMode | None:
        """Chat mode, or None for the default, which results omit."""
        return None if self.mode == "participants" else self.mode

    def with_deletion(self, deletion: Deletion) -> ChatRules:
        deletions = self.deletions if deletion in self.deletions else [*self.deletions, deletion]
        return replace(self, deletions=sorted(deletions, key=attrgetter("until"))[-MAX_DELETIONS:])

    def is_deleted(self, message: Message) -> bool:
        return any(deletion.covers(message) for deletion in self.deletions)


OPEN_CHAT: Final = ChatRules()


class ChatBudget:
    """Token bucket for messages to everybody, which prefers the senders who have sent least.

    A sender must leave a reserve in the bucket that grows with the sender's recent usage. A single sender therefore gets the
    whole rate, and a quieter sender still finds tokens. Times are in seconds, and sizes in bytes.
    """

    def __init__(self) -> None:
        self._full_at = -math.inf
        self._usage: OrderedDict[str, tuple[float, float]] = OrderedDict()
        """Decaying number of sent messages and the time of that value, by identity. The latest sender is last."""

    def delay(self, identity: str, size: int, now: float) -> float:
        """Return how long a sender must wait before sending a message; 0.0: not at all."""
        usage = self._usage_of(identity, now)
        needed = min(_cost(size), MESSAGES_AT_ONCE - MAX_RESERVE) + MAX_RESERVE * usage / (usage + MAX_RESERVE)
        allowed_at = self._full_at - (MESSAGES_AT_ONCE - needed) / MESSAGES_PER_SECOND
        return max(0.0, allowed_at - 1e-6 - now)  # tolerance for rounding errors

    def charge(self, identity: str, size: int, now: float) -> None:
        self._full_at = max(self._full_at, now) + _cost(size) / MESSAGES_PER_SECOND
        self._usage[identity] = self._usage_of(identity, now) + _cost(size), now
        self._usage.move_to_end(identity)
        if len(self._usage) > MAX_SENDERS:
            self._usage.popitem(last=False)

    def _usage_of(self, identity: str, now: float) -> float:
        usage, measured_at = self._usage.get(identity, (0.0, now))
        return usage * math.exp2((measured_at - now) / USAGE_HALF_LIFE_SECONDS)


def _cost(size: int) -> int:
    return 1 + size // MESSAGE_BYTES
