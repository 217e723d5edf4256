"""Compact indexes of replicated records: by digest for the comparison with other nodes, and by key and age for entries.

Rows are packed into byte arrays, because Python's objects and dictionaries would take ten times the memory.
"""

import heapq
import math
import struct
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from hashlib import blake2b
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec

BUCKETS: Final = 1024
"""Number of hash buckets. With 100,000 records, two nodes exchange about a hundred digests to find one difference."""


def digest_of(stamp: tuple[Any, ...]) -> int:
    return int.from_bytes(blake2b(msgspec.msgpack.encode(stamp), digest_size=8).digest(), "little")


class PackedTable:
    """Hash table of rows of 64-bit numbers. `columns` has their `struct` codes. The first column is a hash, and the key."""

    def __init__(self, columns: str) -> None:
        self._row, self._key = struct.Struct(columns), struct.Struct(columns[0])
        self._buckets: defaultdict[int, bytearray] = defaultdict(bytearray)

    def add(self, row: tuple[Any, ...]) -> None:
        """Add a row whose key is not in the table."""
        self._buckets[row[0] % BUCKETS] += self._row.pack(*row)

    def get(self, key: int) -> tuple[Any, ...] | None:
        offset = self._find(key)
        return None if offset < 0 else self._row.unpack_from(self._buckets[key % BUCKETS], offset)

    def pop(self, key: int) -> tuple[Any, ...]:
        offset, bucket = self._find(key), self._buckets[key % BUCKETS]
        assert offset >= 0, "the caller has found or added the row"
        row = self._row.unpack_from(bucket, offset)
        del bucket[offset : offset + self._row.size]
        return row

    def column(self, index: int, buckets: Iterable[int] | None = None) -> Iterator[Any]:
        """Return the values of one column in these buckets, by default in all. All columns have the same order."""
        codes = self._row.format
        packed = (self._buckets.get(number, b"") for number in (self._buckets if buckets is None else buckets))
        return chain.from_iterable(array(codes[index], rows)[index :: len(codes)] for rows in packed)

    def _find(self, key: int) -> int:
        bucket, packed = self._buckets.get(key % BUCKETS, b""), self._key.pack(key)
        offset = bucket.find(packed)
        while offset > 0 and offset % self._row.size:
            offset = bucket.find(packed, offset + 1)
        return offset


class RecordDigests:
    """Hashes of all records in buckets, by which two nodes find the records that only one of them has."""

    def __init__(self) -> None:
        self._table = PackedTable("Qq")
        self._sums: dict[int, int] = {}

    def add(self, digest: int, key_hash: int) -> None:
        self._table.add((digest, key_hash))
        self._sums[digest % BUCKETS] = self._sums.get(digest % BUCKETS, 0) ^ digest

    def remove(self, digest: int) -> None:
        self._table.pop(digest)
        self._sums[digest % BUCKETS] ^= digest

    def sums(self) -> dict[int, int]:
        """Return the checksum (XOR of the record digests) of each non-empty hash bucket, for comparison with other nodes."""
        return {number: sum for number, sum in self._sums.items() if sum}

    def differences(self, sums: Mapping[int, int]) -> dict[int, int]:
        """Return the checksum of the records that only one of two nodes has, for each bucket with such records."""
        buckets = sums.keys() | self._sums.keys()
        return {bucket: sum for bucket in buckets if (sum := sums.get(bucket, 0) ^ self._sums.get(bucket, 0))}

    def digests_in(self, buckets: Iterable[int]) -> dict[int, list[int]]:
        return {bucket: list(self._table.column(0, [bucket])) for bucket in buckets}

    def missing_from(self, digests: Mapping[int, Iterable[int]]) -> list[int]:
        """Return the key hashes of the records that another node lacks, given that node's digests by bucket."""
        theirs = set(chain.from_iterable(digests.values()))
        ours = zip(self._table.column(0, digests), self._table.column(1, digests), strict=True)
        return [key_hash for digest, key_hash in ours if digest not in theirs]


class EntrySummary(NamedTuple):
    """Part of an entry that always stays in memory. Times are in seconds since the Unix epoch."""

    key_hash: int
    digest: int
    version: float
    ended_at: float
    """Time of the expiry or deletion; infinite while the entry is active."""
    purge_at: float
    row: int
    """Number of the row that has the entry on disk; 0 until the entry has been written."""

    @property
    def is_active(self) -> bool:
        return self.ended_at == math.inf


class EntryIndex:
    """Summaries of the entries of one kind."""

    def __init__(self) -> None:
        self._table = PackedTable("qQdddq")
        self.active = self.ended = 0
        self.oldest_kept: tuple[float, int] = (-math.inf, 0)
        """End and digest of the oldest ended entry, if the latest `find_excess` has found the kind at its limit."""

    def __iter__(self) -> Iterator[int]:
        return self._table.column(0)

    def get(self, key_hash: int) -> EntrySummary | None:
        row = self._table.get(key_hash)
        return None if row is None else EntrySummary._make(row)

    def add(self, summary: EntrySummary) -> None:
        self._table.add(summary)
        self.active += summary.is_active
        self.ended += not summary.is_active

    def pop(self, key_hash: int) -> EntrySummary:
        summary = EntrySummary._make(self._table.pop(key_hash))
        self.active -= summary.is_active
        self.ended -= not summary.is_active
        return summary

    def find_outlived(self, now: float) -> list[int]:
        """Return the key hashes of the entries whose lifetime is over."""
        return [key_hash for key_hash, purge_at in self._select("key_hash", "purge_at") if purge_at <= now]

    def find_ended_after(self, now: float) -> list[int]:
        """Return the key hashes of the entries that have ended at a time that has not come yet."""
        return [key_hash for key_hash, ended_at in self._select("key_hash", "ended_at") if now < ended_at < math.inf]

    def find_excess(self, limit: int) -> list[int]:
        """Return the key hashes of the oldest ended entries beyond `limit`. All nodes choose the same entries."""
        self.oldest_kept = -math.inf, 0
        if self.ended < limit:
            return []
        *excess, kept = heapq.nsmallest(self.ended - limit + 1, self._select("ended_at", "digest", "key_hash"))
        self.oldest_kept = kept[0], kept[1]
        return [key_hash for _, _, key_hash in excess]

    def _select(self, *fields: str) -> Iterator[tuple[Any, ...]]:
        return zip(*(self._table.column(EntrySummary._fields.index(field)) for field in fields), strict=True)


class RetiredRows:
    """Rows of one kind's purged entries that stay on disk, because the wall clock that has ended their lifetime may be ahead."""

    def __init__(self) -> None:
        self._index = EntryIndex()
        """Summaries in which `ended_at` is the end of the lifetime, and `purge_at` is a monotonic time."""

    def __bool__(self) -> bool:
        return self._index.ended > 0

    def add(self, summary: EntrySummary, delete_at: float) -> None:
        self._index.add(summary._replace(ended_at=summary.purge_at, purge_at=delete_at))

    def take(self, key_hash: int) -> int:
        """Remove an entry and return its row, or return 0."""
        return self._index.pop(key_hash).row if self._index.get(key_hash) else 0

    def take_unexpired(self, now: float) -> list[int]:
        """Remove and return the rows whose lifetime is not over at this Unix time."""
        return [*map(self.take, self._index.find_ended_after(now))]

    def take_deletable(self, monotonic: float, limit: int) -> list[int]:
        """Remove and return the rows whose time of deletion has come, and the oldest ones beyond `limit`."""
        due = [*map(self.take, self._index.find_outlived(monotonic))]
        return [*due, *map(self.take, self._index.find_excess(limit))]
