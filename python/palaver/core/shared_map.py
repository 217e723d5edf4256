"""Map that the members of a cluster replicate, and the iterator over its changes. Storage, merge and repair are native."""

import logging
import weakref
from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from functools import partial
from typing import overload

from palaver.core._native import MapReplica
from palaver.core.followers import MAP, Follower, Followers

log = logging.getLogger(__name__)


class SharedMap(Mapping[str, bytes]):
    """One member's copy of the cluster's map, from `AsyncCluster.shared_map` or `BlockingCluster.shared_map`.

    Any thread may read and write, and neither waits for the network. Iteration, `items` and `values` use a snapshot. After the
    member has stopped, the copy stays readable, and writes raise StoppedError. docs/shared-map.md has the guarantees.
    """

    def __init__(self, replica: MapReplica | None = None, followers: Followers | None = None) -> None:
        if not isinstance(replica, MapReplica) or followers is None:
            raise TypeError("get a SharedMap from `shared_map()` of an AsyncCluster or a BlockingCluster")
        self._replica = replica
        self._followers = followers
        self._has_logged_overflow = False

    def __getitem__(self, key: str) -> bytes:
        if (value := self._replica.get(key)) is None:
            raise KeyError(key)
        return value

    @overload
    def get(self, key: str, default: None = None) -> bytes | None: ...
    @overload
    def get[Default](self, key: str, default: Default) -> bytes | Default: ...
    def get(self, key: str, default: object = None) -> object:
        return default if (value := self._replica.get(key)) is None else value

    def __contains__(self, key: object) -> bool:
        return key in self._replica

    def __len__(self) -> int:
        return len(self._replica)

    def __iter__(self) -> Iterator[str]:
        return iter(self._replica.keys(""))

    def keys(self, prefix: str = "") -> KeysView[str]:
        """Return a view of the keys that begin with `prefix`. The view follows the map, and each iteration uses a snapshot."""
        if not isinstance(prefix, str):
            raise TypeError(f"a prefix must be a str, not {type(prefix).__name__}")
        return _Keys(self, prefix)

    def values(self, prefix: str = "") -> ValuesView[bytes]:
        """Return a snapshot of the values whose keys begin with `prefix`."""
        return _Values(self._replica.values(prefix))

    def items(self, prefix: str = "") -> ItemsView[str, bytes]:
        """Return a snapshot of the entries whose keys begin with `prefix`."""
        return self._replica.snapshot(prefix).items()

    def set(
        self, key: str, value: bytes | bytearray | memoryview, *, ttl: float | None = None, ephemeral: bool = False
    ) -> None:
        """Set a key of up to 1 KiB to a value of up to 64 KiB. Raise ArgumentError, or CapacityError if the map is full.

        With `ttl`, the entry expires after that many seconds. An `ephemeral` entry ends when this member leaves, restarts or
        crashes, and is absent at the members that cannot reach this one. A later write of the key replaces both conditions.
        """
        if not isinstance(value, bytes) or not isinstance(key, str):
            if not isinstance(value, (bytearray, memoryview)) or not isinstance(key, str):
                given = f"{type(key).__name__} and {type(value).__name__}"
                raise TypeError(f"a key must be a str and a value must be bytes, not {given}")
            value = bytes(value)
        self._replica.set(key, value, ttl, ephemeral)

    def delete(self, key: str) -> None:
        """Delete a key, even one whose value has not arrived yet. Raise CapacityError after too many recent deletions."""
        self._replica.delete(key)

    def changes(self, prefix: str = "") -> MapChanges:
        """Return an iterator over the current entries whose keys begin with `prefix`, and then all changes of such keys."""
        return MapChanges(self, prefix)

    def _check_size(self) -> None:
        if not self._has_logged_overflow and self._replica.has_overflowed:
            self._has_logged_overflow = True
            log.error("the shared map has four times its maximum size: its copies differ until keys are deleted")


class _Keys(KeysView[str]):
    __slots__ = ("_prefix", "_replica")

    def __init__(self, shared: SharedMap, prefix: str) -> None:
        self._replica, self._prefix = shared._replica, prefix

    def __len__(self) -> int:
        return self._replica.count(self._prefix)

    def __iter__(self) -> Iterator[str]:
        return iter(self._replica.keys(self._prefix))

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and key.startswith(self._prefix) and key in self._replica

    def __repr__(self) -> str:
        return f"KeysView({list(self)})"


class _Values(ValuesView[bytes]):
    __slots__ = ("_values",)

    def __init__(self, values: list[bytes]) -> None:
        self._values = values

    def __len__(self) -> int:
        return len(self._values)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._values)

    def __reversed__(self) -> Iterator[bytes]:
        return reversed(self._values)

    def __contains__(self, value: object) -> bool:
        return value in self._values

    def __repr__(self) -> str:
        return f"ValuesView({self._values})"


class MapChanges(Follower[tuple[str, bytes | None]]):
    """Iterator over pairs of key and value, for `async for` and `for`. The value of a deleted or ended entry is None.

    Unread changes of one key are merged, so a slow reader delays nobody, and gets the latest value. The iteration ends when the
    member stops, with StoppedError unless the program has called `leave`. A cancelled wait loses no change.
    """

    def __init__(self, shared: SharedMap, prefix: str = "") -> None:
        reader = _add_reader(shared._replica, prefix, self)
        super().__init__(shared._followers, MAP, partial(shared._replica.next_change, reader))


def _add_reader(replica: MapReplica, prefix: str, owner: MapChanges) -> int:
    """Return the id of a new reader of changes, which is removed when `owner` is collected."""
    reader = replica.add_reader(prefix)
    weakref.finalize(owner, replica.remove_reader, reader).atexit = False
    return reader
