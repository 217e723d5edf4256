"""Iterators over the keys that a member gains and loses. Unlike generators, they continue after a timeout or Ctrl-C."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Self

from palaver.core._native import ClusterDriver
from palaver.core.errors import StoppedError

type KeyChange[Key] = tuple[frozenset[Key], frozenset[Key]]
"""Keys that a member has gained, and keys that it has lost."""


class Shares[Key: str | bytes]:
    """Keys to divide, with those that the member should own and those that its program has been given."""

    def __init__(self, keys: Iterable[Key]) -> None:
        if isinstance(keys, str | bytes):
            raise TypeError("`keys` must be a collection of keys: put a single key into a list")
        self._keys = list(keys)
        self._owners: list[str] = []
        self.due = self.owned = frozenset[Key]()
        self.has_ended = False

    def divide(self, driver: ClusterDriver, owners: list[str]) -> None:
        if owners != self._owners:
            self.due, self._owners = frozenset(driver._own_keys(self._keys, owners)), owners

    def take_change(self, end: type[Exception]) -> KeyChange[Key]:
        """Return the difference between the due and the owned keys. Raise `end` if there is none."""
        before, due = self.owned, self.due
        if self.has_ended or due == before:
            self.has_ended = True
            raise end
        change, self.owned = (due - before, before - due), due
        return change


class AsyncShards[Key: str | bytes]:
    """Result of `AsyncCluster.shards`."""

    def __init__(self, shares: Shares[Key], wait: Callable[[], Awaitable[None]]) -> None:
        """`wait` returns when the due keys differ from the owned ones, or the member has left."""
        self._shares = shares
        self._wait = wait

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> KeyChange[Key]:
        if not self._shares.has_ended:
            await self._wait()
        return self._shares.take_change(StopAsyncIteration)

    async def aclose(self) -> None:
        self._shares.has_ended = True


class BlockingShards[Key: str | bytes]:
    """Result of `BlockingCluster.shards`."""

    def __init__(self, shares: Shares[Key], wait: Callable[[], None], check_left: Callable[[], None]) -> None:
        """`wait` is that of `AsyncShards`. `check_left` raises StoppedError if the member has stopped without `leave`."""
        self._shares = shares
        self._wait = wait
        self._check_left = check_left

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> KeyChange[Key]:
        shares = self._shares
        try:
            if not shares.has_ended:
                self._wait()
        except StoppedError:  # the member's loop can end before it has reported the last loss
            shares.due = frozenset()
            if not shares.owned:
                self._check_left()
        return shares.take_change(StopIteration)

    def close(self) -> None:
        self._shares.has_ended = True
