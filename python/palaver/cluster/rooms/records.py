"""Replication of bans, token revocations, pre-configured rooms and guest invitations to all nodes (anti-entropy).

A new record is sent to all members at once. Over a new link, both sides exchange their digest sums (the XOR of the record hashes
in each bucket). Each side then requests the records that it lacks from one member after another, so that common records are sent
once. The sums are also exchanged regularly, because two nodes without a link may have a common neighbour.

The workers of a machine share one file. A worker writes its own records, and the worker with the lowest id writes those of other
machines. Every other worker writes a record only if it is still missing in the file after STAND_IN_SECONDS.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final

import msgspec

from palaver.cluster.links.port import Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.records.bans import BanRecord
from palaver.records.cluster_clock import MAX_CLOCK_SKEW_SECONDS
from palaver.records.replicated_store import ReplicatedEntryStore, ReplicatedRecord, ReplicatedStore, VersionedEntry
from palaver.signaling.plane import SignalingPlane

log = logging.getLogger(__name__)

BATCH_SECONDS: Final = 0.1
"""Minimum interval between two writes of records from other machines, in seconds."""
STAND_IN_SECONDS: Final = 0.3
"""Time that a worker waits for another worker to write a record, in seconds. A lock must be on all disks within a second, of
which its owner may take half."""
RETRY_SECONDS: Final = 3600.0
"""Interval at which records that this node has declined are requested again, in seconds. Its clock or limits may have changed."""
SYNC_SECONDS: Final = 5.0
"""Interval between anti-entropy rounds, in seconds. In each round, a node sends its checksums to one member, in rotation."""
BUCKETS_AT_ONCE: Final = 32
"""Maximum number of digest buckets in one request for records. Limits the answer to about 1 MiB with 100,000 records."""
PIECE_BYTES: Final = 64 * 1024
"""Approximate size of the records in one message, in bytes. Applying and writing them takes about 10 ms of CPU time."""

IsSibling = Callable[[NodeIncarnation], bool]


class RecordSync[R: ReplicatedRecord]:
    """Anti-entropy protocol that keeps one kind of records, such as bans, equal on all nodes.

    `clock` returns monotonic seconds. `is_sibling` returns whether a member shares this node's file. A subclass supplies the
    functions below, and applies the records that arrive.
    """

    _sums_message: Callable[[dict[int, int]], wire.Message]
    _request_message: Callable[[dict[int, list[int]]], wire.Message]
    _records_message: Callable[[list[bytes], bool], wire.Message]
    _sweep: Callable[[], None]
    _catch_up: Callable[[], None]

    def __init__(
        self, links: Links, store: ReplicatedStore[R], clock: Callable[[], float], is_sibling: IsSibling
    ) -> None:
        self._links = links
        self._store = store
        self._digests = store.digests
        store.on_local_change = lambda records: self.send(records, self._members)
        store.has_others = lambda: bool(self._members)
        self._is_sibling = is_sibling
        self._clock = clock
        self._next_sums_at = self._next_batch_at = self._next_retry_at = 0.0
        self._members: dict[NodeIncarnation, None] = {}
        """Linked members as an ordered set, in the order in which they get their turn in the anti-entropy rounds."""
        self._sums: dict[NodeIncarnation, dict[int, int]] = {}
        """Per-bucket checksums that members have sent and that this node has not compared with its own yet."""
        self._differences: dict[NodeIncarnation, dict[int, int]] = {}
        """Result of the latest comparison with each member. A difference that has outlasted a request consists of records that
        one side has purged, so its bucket is not requested again."""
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
        self._differences.pop(member, None)
        if self._requested_from == member:
            self._missing = []
            self._request_buckets()

    def tick(self) -> None:
        """Write overdue records. Every SYNC_SECONDS, purge ended records and send the checksums to the next member."""
        self._write_overdue()
        if self._clock() < self._next_sums_at:
            return
        self._next_sums_at = self._clock() + SYNC_SECONDS
        if self._clock() >= self._next_retry_at:
            self.retry_declined()
        self._sweep()
        if self._members:
            member = next(iter(self._members))
            del self._members[member]
            self._members[member] = None
            self._send_sums(member)

    def retry_declined(self) -> None:
        """Let the next comparisons request the records that this node has declined or purged."""
        self._next_retry_at = self._clock() + RETRY_SECONDS
        self._differences.clear()

    def _write_deadline(self, sender: NodeIncarnation) -> float:
        siblings = filter(self._is_sibling, self._members)
        if any(sibling == sender or sibling.node < self._links.me.node for sibling in siblings):
            return self._clock() + STAND_IN_SECONDS
        return self._next_batch_at

    def _write_overdue(self) -> None:
        if not self._store.has_overdue(now := self._clock()):
            return
        self._catch_up()
        if self._store.has_overdue(now):
            self._next_batch_at = now + BATCH_SECONDS
            self._store.write_pending()

    def send(self, records: Iterable[R], members: Collection[NodeIncarnation]) -> None:
        for piece in _pieces(records):
            message = self._records_message(piece, False)
            for member in members:
                wire.send(self._links, member, message)

    # --- messages from members ---

    def compare_sums(self, member: NodeIncarnation, message: wire.BanChecksums | wire.RoomSetupChecksums) -> None:
        """Compare a member's per-bucket checksums with this node's, and request the records of the buckets that differ."""
        self._sweep()
        self._sums[member] = message.sums
        if self._requested_from is None:
            self._request_buckets()

    def send_missing(
        self, member: NodeIncarnation, request: wire.BanRecordsRequest | wire.RoomSetupRecordsRequest
    ) -> None:
        """Send the records that the member's digests do not cover."""
        missing = map(self._store.find_by_hash, self._digests.missing_from(request.digests))
        *pieces, last = _pieces(record for record in missing if record is not None)
        for piece in pieces:
            wire.send(self._links, member, self._records_message(piece, False))
        wire.send(self._links, member, self._records_message(last, True))

    def _on_records(self, member: NodeIncarnation, *, is_last: bool) -> None:
        """Write the records that have been applied, and send the next request once a member has answered completely."""
        self._write_overdue()
        if is_last and member == self._requested_from:
            self._request_buckets()

    def _request_buckets(self) -> None:
        """Request the records of the next hash buckets whose checksums differ, from the current member or else the next."""
        while not self._missing:
            self._requested_from = next(iter(self._sums), None)
            if self._requested_from is None:
                return
            before = self._differences.get(self._requested_from, {})
            differences = self._digests.differences(self._sums.pop(self._requested_from))
            self._differences[self._requested_from] = differences
            self._missing = [bucket for bucket, sum in differences.items() if sum != before.get(bucket)]
        assert self._requested_from is not None, "missing buckets are only known from a member's sums"
        buckets, self._missing = self._missing[:BUCKETS_AT_ONCE], self._missing[BUCKETS_AT_ONCE:]
        self._links.send(self._requested_from, wire.encode(self._request_message(self._digests.digests_in(buckets))))

    def _send_sums(self, member: NodeIncarnation) -> None:
        self._links.send(member, wire.encode(self._sums_message(self._digests.sums())))


def decode_known[R](records: Iterable[bytes], kind: type[R]) -> Iterator[R]:
    """Decode records and skip kinds that a newer release introduced."""
    for record in records:
        try:
            yield msgspec.msgpack.decode(record, type=kind)
        except msgspec.DecodeError:
            continue


def _pieces(records: Iterable[ReplicatedRecord]) -> Iterator[list[bytes]]:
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


MAX_CLOCK_LAG_SECONDS: Final = 8 * 3600.0
"""Maximum time by which a member's clock extends the record of a lock, in seconds. Gossip refuses greater differences."""


class BanReplication(RecordSync[BanRecord]):
    """Replication of bans and revocations between this node and all others. Also compares the clocks of nodes.

    `machines()` returns the machine of each node, by node id.
    """

    def __init__(
        self,
        links: Links,
        plane: SignalingPlane,
        clock: Callable[[], float],
        is_sibling: IsSibling,
        machines: Callable[[], Mapping[str, str]],
    ) -> None:
        administration = self._administration = plane.administration
        bans, self._cluster_clock, self._machines = administration.ban_store, plane.cluster_clock, machines
        self.on_clock_step: Callable[[], None] = lambda: None
        self._announced_jumps = 0
        self._clock_bases: dict[NodeIncarnation, float] = {}
        """System time of each member on another machine minus this node's monotonic time, in seconds."""
        self.clock_skews: dict[NodeIncarnation, float] = {}
        """Offsets of members' clocks from this node's clock, in seconds, if greater than MAX_CLOCK_SKEW_SECONDS."""
        self._unconfirmed_skews: set[NodeIncarnation] = set()
        """Members whose clock seemed wrong in one message only. A stall of this node may have delayed that message."""
        self._sums_message = lambda sums: wire.BanChecksums(sums, self._system_time())
        self._request_message = wire.BanRecordsRequest
        self._records_message = lambda records, is_last: wire.BanRecords(administration.wall(), records, is_last)
        self._sweep, self._catch_up = lambda: bans.sweep(administration.wall()), administration.catch_up
        super().__init__(links, bans, clock, is_sibling)

    @property
    def clock_lag(self) -> float:
        """Time by which the furthest clock of a member is ahead of this node's time, in seconds. 0.0 for small differences."""
        own = self._administration.wall() - self._clock()
        lag = max((self._clock_bases.get(member, own) - own for member in self.clock_skews), default=0.0)
        return min(lag, MAX_CLOCK_LAG_SECONDS) if lag > MAX_CLOCK_SKEW_SECONDS else 0.0

    def tick(self) -> None:
        """Tell all members at once when the system clock has jumped, because their clocks may have made the same jump."""
        self._cluster_clock.now()
        if self._announced_jumps != self._cluster_clock.jumps:
            self._announced_jumps = self._cluster_clock.jumps
            self._choose_time()
            for member in self._members:
                self._send_sums(member)
        super().tick()

    def unlinked(self, member: NodeIncarnation) -> None:
        super().unlinked(member)
        self._clock_bases.pop(member, None)
        if not self._clock_bases:  # with each lost link, ever fewer clocks would make a majority
            self._choose_time()
        self._forget_skew(member)

    def handle_sums(self, member: NodeIncarnation, message: wire.BanChecksums) -> None:
        if message.now is not None and not self._is_sibling(member):
            self._clock_bases[member] = message.now - self._clock()
        self._choose_time()
        self._compare_clocks(member, message.now)
        self.compare_sums(member, message)

    def handle_records(self, member: NodeIncarnation, message: wire.BanRecords) -> None:
        records = decode_known(message.rulings, BanRecord)
        self._administration.apply_replicated(records, message.now, self._write_deadline(member))
        self._on_records(member, is_last=message.is_last)

    def _system_time(self) -> float:
        return self._administration.wall() + self._cluster_clock.error

    def _choose_time(self) -> None:
        machines = self._machines()
        bases = {machines.get(member.node, member.node): base for member, base in self._clock_bases.items()}
        if (step := self._cluster_clock.compare(bases.values())) is None:
            return
        self._administration.ban_store.follow_clock(step, self._administration.wall())
        self.retry_declined()
        self.on_clock_step()

    def _compare_clocks(self, member: NodeIncarnation, now: float | None) -> None:
        """Record and log a member's clock skew, which matters because each node checks the expiry of tokens by its own clock."""
        ahead = 0.0 if now is None else now - self._system_time()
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

    def __init__(
        self, links: Links, store: ReplicatedEntryStore, clock: Callable[[], float], is_sibling: IsSibling
    ) -> None:
        self._apply, self._sweep, self._catch_up = store.apply_replicated, store.sweep, store.catch_up
        self._sums_message, self._request_message = wire.RoomSetupChecksums, wire.RoomSetupRecordsRequest
        self._records_message = wire.RoomSetupRecords
        super().__init__(links, store, clock, is_sibling)

    def handle_records(self, member: NodeIncarnation, message: wire.RoomSetupRecords) -> None:
        self._apply(decode_known(message.entries, VersionedEntry), self._write_deadline(member))
        self._on_records(member, is_last=message.is_last)
