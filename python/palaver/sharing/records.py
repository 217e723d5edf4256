"""Replication of bans, token revocations, pre-configured rooms and guest invitations to all nodes (anti-entropy).

A new record is sent to all members at once. Over a new link, both sides exchange their digest sums (the XOR of the record hashes
in each bucket). Each side then requests the records that it lacks from one member after another, so that common records are sent
once. The sums are also exchanged regularly, because two nodes without a link may have a common neighbour.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import blake2b
from typing import Final, Generic

import msgspec

from palaver.links.port import Links, NodeIncarnation
from palaver.sharing import wire
from palaver.signaling.administration import ModerationService
from palaver.signaling.bans import BanRecord
from palaver.signaling.replicated_store import (
    R,
    ReplicatedEntryStore,
    ReplicatedRecord,
    ReplicatedStore,
    VersionedEntry,
)

log = logging.getLogger(__name__)

BUCKETS: Final = 1024
"""Number of hash buckets for record digests. With 100,000 records, two nodes exchange about a hundred digests to find one
difference."""


def digest_of(record: ReplicatedRecord) -> int:
    return int.from_bytes(blake2b(wire.encode(record.stamp), digest_size=8).digest(), "little")


class RecordDigests(Generic[R]):
    """Hashes of all records in buckets, by which two nodes find the records that only one of them has."""

    def __init__(self, records: Iterable[R] = ()) -> None:
        self._records: dict[int, dict[int, R]] = {}
        """Records by the number of their hash bucket, then by their digest."""
        self._sums: dict[int, int] = {}
        for record in records:
            self.toggle(record)

    def toggle(self, record: R) -> None:
        """Add a record that is not in the set, or remove a record that is."""
        digest = digest_of(record)
        number = digest % BUCKETS
        bucket = self._records.setdefault(number, {})
        if bucket.pop(digest, None) is None:
            bucket[digest] = record
        self._sums[number] = self._sums.get(number, 0) ^ digest

    def sums(self) -> dict[int, int]:
        """Return the checksum (XOR of the record digests) of each non-empty hash bucket, for comparison with other nodes."""
        return {number: sum for number, sum in self._sums.items() if sum}

    def differing_buckets(self, sums: Mapping[int, int]) -> list[int]:
        """Return the hash buckets whose checksums differ from another node's `sums`, and so contain different records."""
        return [
            bucket for bucket in sums.keys() | self._sums.keys() if sums.get(bucket, 0) != self._sums.get(bucket, 0)
        ]

    def digests_in(self, buckets: Iterable[int]) -> dict[int, list[int]]:
        return {bucket: list(self._records.get(bucket, ())) for bucket in buckets}

    def records_missing_from(self, digests: Mapping[int, Iterable[int]]) -> list[R]:
        """Return the records that another node lacks, given that node's digests by bucket."""
        records: list[R] = []
        for number, theirs in digests.items():
            ours = self._records.get(number, {})
            records += [ours[digest] for digest in ours.keys() - theirs]
        return records


SYNC_SECONDS: Final = 5.0
"""Interval between anti-entropy rounds, in seconds. In each round, a node sends its checksums to one member, in rotation."""
BUCKETS_AT_ONCE: Final = 64
"""Maximum number of digest buckets in one request for records. Limits the answer to some MiB with 100,000 records."""
PIECE_BYTES: Final = 64 * 1024
"""Approximate size of the records in one message, in bytes. Applying and writing them takes about 10 ms of CPU time."""


class RecordSync(Generic[R]):
    """Anti-entropy protocol that keeps one kind of records, such as bans, equal on all nodes.

    `clock` returns monotonic seconds. `sweep` removes expired records. A subclass supplies the constructors of the three
    messages, and applies the records that arrive.
    """

    _sums_message: Callable[[dict[int, int]], wire.Message]
    _request_message: Callable[[dict[int, list[int]]], wire.Message]
    _records_message: Callable[[list[bytes], bool], wire.Message]

    def __init__(
        self, links: Links, store: ReplicatedStore[R], sweep: Callable[[], object], clock: Callable[[], float]
    ) -> None:
        self._links = links
        self._digests = RecordDigests(store.records())
        store.on_record_changed, store.on_local_change = self._digests.toggle, self.broadcast
        store.has_others = lambda: bool(self._members)
        self._sweep = sweep
        self._clock = clock
        self._next_sums_at = 0.0
        self._members: dict[NodeIncarnation, None] = {}
        """Linked members as an ordered set, in the order in which they get their turn in the anti-entropy rounds."""
        self._sums: dict[NodeIncarnation, dict[int, int]] = {}
        """Per-bucket checksums that members have sent and that this node has not compared with its own yet."""
        self._requested_from: NodeIncarnation | None = None
        self._missing: list[int] = []
        """Hash buckets whose records still have to be requested from the member that this node is synchronizing with."""

    @property
    def is_in_sync(self) -> bool:
        """Whether no member is known to have records that this node lacks."""
        return self._requested_from is None

    def linked(self, member: NodeIncarnation) -> None:
        self._members[member] = None
        self._send_sums(member)

    def unlinked(self, member: NodeIncarnation) -> None:
        del self._members[member]
        self._sums.pop(member, None)
        if self._requested_from == member:
            self._missing = []
            self._request_buckets()

    def tick(self) -> None:
        """Every SYNC_SECONDS, send the checksums to the next member and remove expired records. Call this regularly."""
        if self._clock() < self._next_sums_at:
            return
        self._next_sums_at = self._clock() + SYNC_SECONDS
        if self._members:
            member = next(iter(self._members))
            del self._members[member]
            self._members[member] = None
            self._send_sums(member)
        self._sweep()

    def broadcast(self, records: Iterable[R]) -> None:
        for piece in _pieces(records):
            message = self._records_message(piece, False)
            for member in self._members:
                wire.send(self._links, member, message)

    # --- messages from members ---

    def compare_sums(self, member: NodeIncarnation, message: wire.BanChecksums | wire.RoomSetupChecksums) -> None:
        """Compare a member's per-bucket checksums with this node's, and request the records of the buckets that differ."""
        self._sums[member] = message.sums
        if self._requested_from is None:
            self._request_buckets()

    def send_missing(
        self, member: NodeIncarnation, request: wire.BanRecordsRequest | wire.RoomSetupRecordsRequest
    ) -> None:
        """Send the records that the member's digests do not cover."""
        *pieces, last = _pieces(self._digests.records_missing_from(request.digests))
        for piece in pieces:
            wire.send(self._links, member, self._records_message(piece, False))
        wire.send(self._links, member, self._records_message(last, True))

    def request_next(self, member: NodeIncarnation) -> None:
        """Send the next request for records, after a member has answered the previous request completely."""
        if member == self._requested_from:
            self._request_buckets()

    def _request_buckets(self) -> None:
        """Request the records of the next hash buckets whose checksums differ, from the current member or else the next."""
        while not self._missing:
            self._requested_from = next(iter(self._sums), None)
            if self._requested_from is None:
                return
            self._missing = self._digests.differing_buckets(self._sums.pop(self._requested_from))
        assert self._requested_from is not None, "missing buckets are only known from a member's sums"
        buckets, self._missing = self._missing[:BUCKETS_AT_ONCE], self._missing[BUCKETS_AT_ONCE:]
        self._links.send(self._requested_from, wire.encode(self._request_message(self._digests.digests_in(buckets))))

    def _send_sums(self, member: NodeIncarnation) -> None:
        self._links.send(member, wire.encode(self._sums_message(self._digests.sums())))


def decode_known(records: Iterable[bytes], kind: type[R]) -> Iterator[R]:
    """Decode records and skip kinds that a newer release introduced."""
    for record in records:
        try:
            yield msgspec.msgpack.decode(record, type=kind)
        except msgspec.DecodeError:
            continue


def _pieces(records: Iterable[R]) -> Iterator[list[bytes]]:
    """Yield encoded records in pieces of about PIECE_BYTES. There is at least one piece, which may be empty."""
    piece: list[bytes] = []
    size = 0
    for record in records:
        if size >= PIECE_BYTES:
            yield piece
            piece, size = [], 0
        piece.append(wire.encode(record))
        size += len(piece[-1])
    yield piece


MAX_CLOCK_SKEW_SECONDS: Final = 10.0
"""Clock difference between two nodes above which a warning is logged, in seconds. With NTP, clocks differ by milliseconds."""


class BanReplication(RecordSync[BanRecord]):
    """Replication of bans and revocations between this node and all others. Also detects clock skew between nodes."""

    def __init__(self, links: Links, administration: ModerationService, clock: Callable[[], float]) -> None:
        self._administration, bans = administration, administration.ban_store
        self.clock_skews: dict[NodeIncarnation, float] = {}
        """Offsets of members' clocks from this node's clock, in seconds, if greater than MAX_CLOCK_SKEW_SECONDS."""
        self._unconfirmed_skews: set[NodeIncarnation] = set()
        """Members whose clock seemed wrong in one message only. A stall of this node may have delayed that message."""
        self._sums_message = lambda sums: wire.BanChecksums(sums, administration.wall())
        self._request_message = wire.BanRecordsRequest
        self._records_message = lambda records, is_last: wire.BanRecords(administration.wall(), records, is_last)
        super().__init__(links, bans, lambda: bans.sweep(administration.wall()), clock)

    def unlinked(self, member: NodeIncarnation) -> None:
        super().unlinked(member)
        self._forget_skew(member)

    def handle_sums(self, member: NodeIncarnation, message: wire.BanChecksums) -> None:
        self._compare_clocks(member, message.now)
        self.compare_sums(member, message)

    def handle_records(self, member: NodeIncarnation, message: wire.BanRecords) -> None:
        self._administration.apply_replicated(decode_known(message.rulings, BanRecord), message.now)
        if message.is_last:
            self.request_next(member)

    def _compare_clocks(self, member: NodeIncarnation, now: float | None) -> None:
        """Record and log a member's clock skew, which matters because each node checks the expiry of tokens by its own clock."""
        ahead = 0.0 if now is None else now - self._administration.wall()
        if abs(ahead) <= MAX_CLOCK_SKEW_SECONDS:
            self._forget_skew(member)
        elif member not in self._unconfirmed_skews:
            self._unconfirmed_skews.add(member)
        else:
            if member not in self.clock_skews:
                extra = {"member": member.node, "aheadSeconds": round(ahead)}
                log.warning("the clocks of this node and another one differ", extra=extra)
            self.clock_skews[member] = ahead

    def _forget_skew(self, member: NodeIncarnation) -> None:
        self._unconfirmed_skews.discard(member)
        self.clock_skews.pop(member, None)


class RoomSetupReplication(RecordSync[VersionedEntry]):
    """Replication of pre-configured rooms and guest invitations between this node and all others."""

    def __init__(self, links: Links, store: ReplicatedEntryStore, clock: Callable[[], float]) -> None:
        self._store = store
        self._sums_message, self._request_message = wire.RoomSetupChecksums, wire.RoomSetupRecordsRequest
        self._records_message = wire.RoomSetupRecords
        super().__init__(links, store, store.sweep, clock)

    def handle_records(self, member: NodeIncarnation, message: wire.RoomSetupRecords) -> None:
        self._store.apply_replicated(decode_known(message.entries, VersionedEntry))
        if message.is_last:
            self.request_next(member)
