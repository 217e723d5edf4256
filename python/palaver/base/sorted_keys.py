"""Sorted set for paginated listings."""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator
from itertools import chain, islice
from typing import Any, Final

MAX_RUN_KEYS: Final = 1000
"""Maximum length of one sublist of SortedKeys. Longer ones slow down insertion, shorter ones the search for the sublist."""
KEYS_PER_RUN_FOR_REBUILD: Final = 50
"""Number of new keys per sublist from which SortedKeys sorts all keys again, which is then faster than inserting each one."""


class SortedKeys[K: Any]:
    """Sorted set of unique comparable keys. New keys are sorted only when the set is read, which may never happen.

    Removing and finding the next key take a few microseconds. The set must not change during iteration.
    """

    def __init__(self) -> None:
        self._unsorted: dict[K, None] = {}
        """Keys that were added since the last read."""
        self._runs: list[list[K]] = []
        """All other keys in ascending order, split into non-empty sublists."""
        self._last_keys: list[K] = []
        """Greatest key of each sublist, for the binary search."""

    def __iter__(self) -> Iterator[K]:
        self._sort()
        return chain.from_iterable(self._runs)

    def __reversed__(self) -> Iterator[K]:
        self._sort()
        return chain.from_iterable(map(reversed, reversed(self._runs)))

    def __bool__(self) -> bool:
        return bool(self._runs or self._unsorted)

    def add(self, key: K) -> None:
        self._unsorted[key] = None

    def remove(self, key: K) -> None:
        """Remove a key. The key must exist: otherwise another key may be removed, or IndexError is raised."""
        if key in self._unsorted:
            del self._unsorted[key]
            return
        index = bisect_left(self._last_keys, key)
        run = self._runs[index]
        del run[bisect_left(run, key)]
        if run:
            self._last_keys[index] = run[-1]
        else:
            del self._runs[index], self._last_keys[index]

    def after(self, key: K) -> Iterator[K]:
        """Return the keys greater than `key`, which need not exist."""
        self._sort()
        index = bisect_right(self._last_keys, key)
        if index == len(self._runs):
            return iter(())
        first = self._runs[index]
        rest = chain.from_iterable(islice(self._runs, index + 1, None))
        return chain(islice(first, bisect_right(first, key), None), rest)

    def _sort(self) -> None:
        if not self._unsorted:
            return
        added, self._unsorted = self._unsorted, {}
        if len(added) < len(self._runs) * KEYS_PER_RUN_FOR_REBUILD:
            for key in added:
                self._insert(key)
            return
        keys, length = sorted(chain(*self._runs, added)), MAX_RUN_KEYS // 2
        self._runs = [keys[start : start + length] for start in range(0, len(keys), length)]
        self._last_keys = [run[-1] for run in self._runs]

    def _insert(self, key: K) -> None:
        index = min(bisect_left(self._last_keys, key), len(self._runs) - 1)
        run = self._runs[index]
        insort(run, key)
        if len(run) > MAX_RUN_KEYS:
            self._runs[index : index + 1] = run[: MAX_RUN_KEYS // 2], run[MAX_RUN_KEYS // 2 :]
            self._last_keys.insert(index, run[MAX_RUN_KEYS // 2 - 1])
            index += 1
        self._last_keys[index] = self._runs[index][-1]
