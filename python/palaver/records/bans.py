"""Bans and token revocations, which settings and webhooks call "rulings". They are stored on disk and replicated to all nodes."""

import heapq
import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial, reduce
from itertools import chain, islice, takewhile
from typing import Final, Literal, NamedTuple, Protocol

from msgspec import Struct
from msgspec.structs import replace

from palaver.base.sorted_keys import SortedKeys
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.records.cluster_clock import MAX_CLOCK_SKEW_SECONDS, ClockStep
from palaver.records.invitations import invitation_of
from palaver.records.record_index import digest_of
from palaver.records.record_kinds import KINDS, LIFTED_BAN_KIND
from palaver.records.replicated_store import ReplicatedStore
from palaver.records.write_queue import Change, Write, WriteQueue
from palaver.rooms.rights import RANK, Claims, shared_identities, viewer_prefix
from palaver.settings import LiveSettings

OPERATOR_RANK: Final = max(RANK.values()) + 1
"""Rank of the node's operator, above all roles."""
Subject = tuple[str, str, str, str]
"""Target of a ban or revocation: kind, identity, room and token id. At most one record is in force for each target."""


class BanRecord(Struct, frozen=True):
    """Ban or token revocation. Times are in seconds since the Unix epoch."""

    id: str
    kind: Literal["ban", "revoke"]
    identity: str
    made_at: float
    by: str
    room: str = ""
    """Room in which the ban or revocation applies; empty: all rooms."""
    until: float | None = None
    """Expiry time; None: never."""
    before: float | None = None
    """Cutoff of a revocation: tokens issued before this time, or without an issue time, are invalid."""
    token_id: str = ""
    """Id (`jti`) of a single revoked token; empty if the revocation is by issue time (`before`)."""
    reason: str = ""
    rank: int = OPERATOR_RANK
    """Role rank of the moderator or operator who issued the ban. Only participants of lower rank are removed."""
    ahead: float = 0.0
    """Offset in seconds that was added to `until` to convert it from another node's clock to this node's."""
    lifted: bool = False
    """Whether the ban was lifted before its expiry. The record stays as a tombstone, so that replication cannot restore the
    ban."""
    lifted_at: float = 0.0
    """Time at which the ban was lifted; 0 from releases before 0.7."""

    @property
    def key(self) -> str:
        return self.id

    @property
    def subject(self) -> Subject:
        return self.kind, self.identity, self.room, self.token_id

    @property
    def version(self) -> tuple[float, float, bool, int, str, str]:
        """Sort key that resolves conflicts between replicas of a record: the longer ban wins or, if equal, the lifted one."""
        until = math.inf if self.until is None else self.until - self.ahead
        return until, self.before or 0.0, self.lifted, self.rank, self.by, self.reason

    @property
    def stamp(self) -> tuple[str, tuple[float, float, bool, int, str, str]]:
        """Id and version of the record, which nodes compare to find out whether their replicas differ."""
        return self.id, self.version

    def shift_clock(self, offset: float) -> BanRecord:
        """Return a copy with `offset` seconds added to the expiry time, for the clock of another node."""
        if self.until is None:
            return self
        offset = round(offset * 1024) / 1024  # Sums of such fractions are exact, so `version` stays the same.
        return replace(self, until=self.until + offset, ahead=self.ahead + offset)

    def has_expired(self, now: float) -> bool:
        return self.until is not None and self.until <= now

    def bans_from(self, room: str) -> bool:
        return self.kind == "ban" and self.room in ("", room)

    def revokes(self, claims: Claims, room: str) -> bool:
        """Return whether this record revokes a token of its identity in `room`, or outside of any room if `room` is empty."""
        if self.kind != "revoke" or self.room not in ("", room, claims.grants.room):
            return False
        if self.token_id:
            return self.token_id == claims.token_id
        # A renewed token counts as old as the original. Otherwise, a renewal would circumvent the revocation.
        issued_at = claims.issued_at if isinstance(claims.private, dict) else claims.decided_at  # a login decides anew
        return issued_at is None or issued_at < (self.before or 0)

    def extended_by(self, later: BanRecord) -> BanRecord:
        """Return this record, extended to the duration, cutoff and rank of a later one for the same target if greater."""
        until = None if self.until is None or later.until is None else max(self.until, later.until)
        before = max(self.before or 0.0, later.before or 0.0) or None
        rank = max(self.rank, later.rank)
        if (until, before, rank) == (self.until, self.before, self.rank):
            return self
        reason = later.reason or self.reason
        return replace(self, until=until, before=before, by=later.by, reason=reason, rank=rank)


def creation_key(record: BanRecord) -> tuple[float, str]:
    """Return the creation time and id, a sort key that is equal on all nodes."""
    return record.made_at, record.id


def _lifting_key(record: BanRecord) -> tuple[float, str]:
    return record.lifted_at or record.made_at, record.id


def merge_records(records: Sequence[BanRecord], now: float) -> BanRecord | None:
    """Merge the unexpired bans or revocations of one target into the oldest, with the longest duration and highest rank.

    Return None if all have expired.
    """
    live = [record for record in records if not record.has_expired(now)]
    if len(live) > 1:
        return reduce(BanRecord.extended_by, sorted(live, key=creation_key))
    return live[0] if live else None


class _RetiredRecord(NamedTuple):
    record: BanRecord
    delete_at: float
    """Monotonic time at which the record has expired, however wrong the wall clock is."""


class BanStorage(Protocol):
    """Durable storage of bans and token revocations."""

    def load(self) -> Iterable[BanRecord]:
        """Return the stored bans and revocations, including expired ones."""

    def record(self, records: Sequence[BanRecord]) -> None:
        """Write records atomically and durably, replacing those with the same id. Raise OSError on failure."""

    def lift(self, records: Sequence[BanRecord]) -> None:
        """Store tombstones for lifted bans, durably.

        A ledger may omit this method and `lifted`. Lifted bans are then erased, and a cluster node that was offline may bring
        them back.
        """

    def lifted(self) -> Iterable[BanRecord]:
        """Return the stored tombstones of lifted bans."""

    def erase(self, id: str) -> None:
        """Delete a ban or revocation durably. Raise OSError on failure."""

    def purge(self, now: float, ids: Collection[str] | None = None) -> None:
        """Delete the records that have expired at `now` (seconds since the Unix epoch), or only those among `ids`.

        Raise OSError on failure.
        """

    def read_changes(self) -> Mapping[str, BanRecord | None] | None:
        """Return the bans and revocations that have changed since `load` or the previous call, by id. None marks a deletion.

        The result may include the caller's own changes. Return None if the caller must `load` everything. Never raise: unreadable
        changes are returned by a later call.
        """


class BanStore(ReplicatedStore[BanRecord]):
    """Bans and token revocations in force. A change takes effect only after it is on disk, so acknowledged bans are durable.

    There is one record per target. Another ban can only extend that record, and the id stays. Nodes or workers that were
    disconnected may have created several records, which are merged when read.

    A record may only seem expired, because the wall clock is ahead. It is therefore *retired* first: neither in force nor
    replicated, but still stored. It is deleted once the monotonic `clock` has advanced by the record's whole duration.
    """

    def __init__(
        self,
        ledger: BanStorage,
        settings: LiveSettings,
        writes: WriteQueue | None = None,
        clock: Callable[[], float] = lambda: 0.0,
    ) -> None:
        super().__init__(writes)
        self._clock = clock
        self._ledger = ledger
        self._settings = settings
        self._active: dict[str, BanRecord] = {}
        self._by_identity: dict[str, dict[Subject, list[BanRecord]]] = {}
        """Records in force by the `viewer_prefix` of their identity, which is all that a viewer's identity contains of it."""
        self._by_invitation: dict[str, set[str]] = {}
        """Ids of the bans of guests, by the id of their invitation."""
        self._count_by_room: Counter[str] = Counter()
        """Number of bans and revocations by room, for the limit per room."""
        self._ban_ids: SortedKeys[str] = SortedKeys()
        """Ids of bans that have not been lifted."""
        self._by_expiry: SortedKeys[tuple[float, str]] = SortedKeys()
        """Expiry time and id of each record that expires, including lifted bans."""
        self._oldest_lifted: SortedKeys[tuple[float, str]] = SortedKeys()
        """Time of the lifting and id of each lifted ban, oldest first."""
        self._dated_here: set[str] = set()
        """Ids of the expiring bans that this process has made since the last step of its time."""
        self._retired: dict[str, _RetiredRecord] = {}
        self._retired_until = -math.inf
        """Upper bound of the expiry times of the retired records."""
        self._restored: dict[str, BanRecord] = {}
        self._apply(chain(ledger.load(), ledger.lifted()), is_stored=True)

    def __len__(self) -> int:
        return len(self._active)

    def get(self, id: str) -> BanRecord | None:
        return self._records.get(hash(id))

    def records(self) -> Iterable[BanRecord]:
        """Return all records, including expired records and tombstones."""
        return self._records.values()

    def count_ended(self) -> dict[str, int]:
        return {LIFTED_BAN_KIND: len(self._records) - len(self._active)}

    def add(self, records: Iterable[BanRecord]) -> Change[list[BanRecord]]:
        """Store bans and revocations, and return the records now in force, which may be older ones that were extended.

        Raise ProtocolError limit if there are too many, or unavailable if they cannot be written; then none takes
        effect.
        """
        requested = list(records)
        self.sweep(max((record.made_at for record in requested), default=0.0))
        in_force: dict[Subject, BanRecord] = {}
        changed: dict[Subject, BanRecord] = {}
        for record in requested:
            existing = in_force.get(record.subject) or self.find(record, record.made_at)
            merged = in_force[record.subject] = record if existing is None else existing.extended_by(record)
            if merged is not existing or hash(merged.id) in self._unwritten:
                changed[record.subject] = merged
        to_write = list(changed.values())
        self._check_limits([record for record in to_write if record.id not in self._active])
        if to_write:
            yield from self._commit(to_write, "the ban or revocation cannot be stored")
            self._dated_here.update(record.id for record in to_write if record.until is not None)
        return [in_force[record.subject] for record in requested]

    def lift(self, id: str, now: float = 0.0) -> Change[None]:
        """Lift a ban, and all other bans of the same identity from the same room. Unknown ids are ignored.

        Raise ProtocolError unavailable if the change cannot be written; the ban then stays in force.
        """
        ban = self._active.get(id)
        if ban is None:
            return
        lifted = [replace(record, lifted=True, lifted_at=now) for record in self._same_target(ban)]
        yield from self._commit(lifted, "the ban or revocation cannot be lifted")

    # --- changes by other workers and nodes ---

    def catch_up(self) -> list[BanRecord]:
        """Load the bans and revocations that other worker processes have written to disk. Return the new and extended ones."""
        changes = self._ledger.read_changes()
        if changes is None:
            stored = {record.id: record for record in chain(self._ledger.load(), self._ledger.lifted())}
            deleted = [record.id for record in self.records() if record.id not in stored]
            changes = {**dict.fromkeys(deleted), **stored}
        self._remove(id for id, record in changes.items() if record is None and hash(id) not in self._unwritten)
        for record in filter(None, changes.values()):
            if (unwritten := self._unwritten.get(hash(record.id))) and unwritten.stamp == record.stamp:
                self._cancel_write(hash(record.id))
        changed = [record for record in changes.values() if record is not None and self._is_news(record)]
        return self._merged_in_force(self._apply(changed, is_stored=True))

    def _is_news(self, stored: BanRecord) -> bool:
        """Return whether another worker has written a record. The disk may lag behind this worker's memory, or be ahead."""
        if hash(stored.id) in self._unwritten and not self._is_newer(stored):
            return False
        retired = self._retired.get(stored.id)
        return stored != (retired.record if retired else self.get(stored.id)) and not self._is_committing(stored)

    def apply_replicated(
        self, records: Iterable[BanRecord], now: float, write_by: float | None = None
    ) -> list[BanRecord]:
        """Apply bans and revocations from other nodes, in any order, and return the new and extended ones.

        They take effect before they are on disk, and `sweep` retries a failed write.
        """
        wanted = (record for record in records if not record.has_expired(now) and not self._is_evicted(record))
        return self._merged_in_force(self._merge(wanted, write_by))

    def follow_clock(self, step: ClockStep, now: float) -> None:
        """Keep the durations of the bans that were received or made by a time that has turned out to be wrong."""

        def is_wrong(ban: BanRecord) -> bool:
            was_converted = abs(ban.ahead + step.seconds) <= MAX_CLOCK_SKEW_SECONDS / 2
            is_from_future = step.seconds < 0 and ban.made_at + ban.ahead > now + MAX_CLOCK_SKEW_SECONDS
            return was_converted or is_from_future or (ban.id in self._dated_here and not ban.ahead)

        if step.is_correction:
            self._apply([ban.shift_clock(step.seconds) for ban in self.records() if ban.until and is_wrong(ban)])
            self._start_writing()
        self._dated_here.clear()

    def take_restored(self, now: float) -> list[BanRecord]:
        """Return the records that are in force again since the previous call, because the clock has been set back."""
        if now < self._retired_until:
            self._restore_unexpired(now)
        restored, self._restored = self._restored, {}
        return self._merged_in_force([*restored.values()])

    def _restore_unexpired(self, now: float) -> None:
        self._retired_until = now
        unexpired = [record for record, _ in self._retired.values() if not record.has_expired(now)]
        self._restored |= {record.id: record for record in self._apply(unexpired, is_stored=True)}

    def _is_evicted(self, record: BanRecord) -> bool:
        """Return whether a record is an unknown tombstone that is older than all those of a full table."""
        if not record.lifted or self.get(record.id) is not None or self._excess_tombstones < 0:
            return False
        return _lifting_key(record) < next(iter(self._oldest_lifted))

    @property
    def _excess_tombstones(self) -> int:
        return len(self._records) - len(self._active) - KINDS[LIFTED_BAN_KIND].limit(self._settings)

    def _merged_in_force(self, records: list[BanRecord]) -> list[BanRecord]:
        return [merged for record in records if not record.lifted and (merged := self.find(record)) is not None]

    # --- queries ---

    def bans_after(self, id: str, now: float) -> Iterator[BanRecord]:
        """Yield the bans with ids greater than `id`, sorted by id, for pagination.

        The cost does not depend on the total number.
        """
        for ban_id in self._ban_ids.after(id):
            merged = self.find(self._active[ban_id], now)
            if merged is not None and merged.id == ban_id:  # skip records that were merged into another
                yield merged

    def check_ban(self, identity: str, room: str, now: float) -> None:
        """Raise ProtocolError banned if the identity, or that of a viewer's shared token, is banned from the room.

        The error contains the remaining time unless the ban is permanent.
        """
        bans = [record for record in self.covering(identity, now) if record.bans_from(room)]
        if bans:
            longest = max(bans, key=lambda ban: math.inf if ban.until is None else ban.until)
            if longest.until is None:
                raise ProtocolError("banned", longest.reason or None, banId=longest.id)
            after = math.ceil((longest.until - now) * 1000)
            raise ProtocolError("banned", longest.reason or None, after_ms=after, retry="same", banId=longest.id)

    def bans_guest_of(self, invitation: str, room: str, now: float) -> bool:
        """Return whether any guest of the invitation with this id is banned from a room."""
        bans = (self._active[id] for id in self._by_invitation.get(invitation, ()))
        return any(ban.bans_from(room) and not ban.has_expired(now) for ban in bans)

    def excluded_at(self, identity: str, room: str, acted_at: float, now: float) -> float | None:
        """Return the time of an identity's ban from a room, or of a revocation of its tokens since `acted_at`, or None."""
        for record in self.covering(identity, now):
            at = max(record.made_at, record.before or 0.0)  # an extended revocation keeps its first `made_at`
            if record.room in ("", room) and (record.kind == "ban" or acted_at <= at):
                return at
        return None

    def check_token(self, claims: Claims, now: float, room: str = "") -> None:
        """Raise ProtocolError token_revoked if the token is revoked everywhere, in `room`, or in the room that it names."""
        for record in self.covering(claims.identity, now):
            if record.revokes(claims, room):
                raise ProtocolError("token_revoked", record.reason or None)

    def covering(self, identity: str, now: float) -> list[BanRecord]:
        """Return the bans and revocations in force for an identity. A shared token's identity covers all of its viewers."""
        if now < self._retired_until:
            self._restore_unexpired(now)
        if not self._by_identity:
            return []
        shared = shared_identities(identity)
        return [
            merged
            for prefix in dict.fromkeys(map(viewer_prefix, (identity, *shared)))
            for group in self._by_identity.get(prefix, {}).values()
            if (prefix in shared or group[0].identity == identity) and (merged := merge_records(group, now))
        ]

    def find(self, record: BanRecord, now: float = 0.0) -> BanRecord | None:
        """Return the ban or revocation in force that has the same target as `record`, or None."""
        return merge_records(self._same_target(record), now)

    def _same_target(self, record: BanRecord) -> Sequence[BanRecord]:
        return self._by_identity.get(viewer_prefix(record.identity), {}).get(record.subject, ())

    # --- records ---

    def _is_newer(self, record: BanRecord) -> bool:
        known = self.get(record.id)
        return known is None or known.stamp < record.stamp

    def _remove(self, ids: Iterable[str]) -> list[BanRecord]:
        """Remove and return the records that exist for `ids`, which may iterate over an index."""
        removed = list(filter(None, map(self.get, ids)))
        for record in removed:
            self._unindex(record)
            self._dated_here.discard(record.id)
            self._cancel_write(hash(record.id))
        return removed

    def _prepare_write(self, records: list[BanRecord]) -> Write:
        return partial(self._write, records)

    def _write(self, records: list[BanRecord]) -> None:
        if in_force := [record for record in records if not record.lifted]:
            self._ledger.record(in_force)
        if lifted := [record for record in records if record.lifted]:
            self._ledger.lift(lifted)

    def _replace(self, record: BanRecord) -> None:
        if (known := self.get(record.id)) is not None:
            self._unindex(known)
        self._retired.pop(record.id, None)
        self._records[hash(record.id)] = record
        self.digests.add(digest_of(record.stamp), hash(record.id))
        if record.until is not None:
            self._by_expiry.add((record.until, record.id))
        if record.lifted:
            self._oldest_lifted.add(_lifting_key(record))
            return
        self._active[record.id] = record
        if record.kind == "ban":
            self._ban_ids.add(record.id)
            if invitation := invitation_of(record.identity):
                self._by_invitation.setdefault(invitation, set()).add(record.id)
        self._by_identity.setdefault(viewer_prefix(record.identity), {}).setdefault(record.subject, []).append(record)
        self._count_by_room[record.room] += 1

    def _unindex(self, record: BanRecord) -> None:
        del self._records[hash(record.id)]
        self.digests.remove(digest_of(record.stamp))
        if record.until is not None:
            self._by_expiry.remove((record.until, record.id))
        if record.lifted:
            self._oldest_lifted.remove(_lifting_key(record))
            return
        del self._active[record.id]
        if record.kind == "ban":
            self._ban_ids.remove(record.id)
            if invitation := invitation_of(record.identity):
                self._by_invitation[invitation].remove(record.id)
                if not self._by_invitation[invitation]:
                    del self._by_invitation[invitation]
        of_identity = self._by_identity[viewer_prefix(record.identity)]
        of_identity[record.subject].remove(record)
        if not of_identity[record.subject]:
            del of_identity[record.subject]
        if not of_identity:
            del self._by_identity[viewer_prefix(record.identity)]
        self._count_by_room[record.room] -= 1
        if not self._count_by_room[record.room]:
            del self._count_by_room[record.room]

    def _check_limits(self, added: list[BanRecord]) -> None:
        limits = self._settings.limits
        if added and len(self._active) + len(added) > limits.rulings:
            raise ProtocolError(
                "limit",
                f"this node stores at most {limits.rulings} bans and revocations",
                limit=ExceededLimit("bans", limits.rulings),
            )
        for room, count in Counter(record.room for record in added).items():
            if room and self._count_by_room[room] + count > limits.rulings_per_room:
                raise ProtocolError(
                    "limit",
                    f"a room can have at most {limits.rulings_per_room} bans and revocations",
                    limit=ExceededLimit("roomBans", limits.rulings_per_room),
                )

    def sweep(self, now: float) -> None:
        """Retire expired records and delete retired ones, at most once per SWEEP_SECONDS unless the store is full.

        Retired records and tombstones of lifted bans beyond `limits.rulings` each are deleted, too, oldest first.
        """
        limit = self._settings.limits.rulings
        if not self._begin_sweep(now, is_urgent=len(self._active) >= limit):
            return
        self.retire_expired(now)
        expired = self._drop_retired(limit)
        excess = self._remove(id for _, id in islice(self._oldest_lifted, max(0, self._excess_tombstones)))
        self._report_evictions(LIFTED_BAN_KIND, (_lifting_key(record)[0] for record in excess), now)
        if expired or excess:
            self._erase_in_background(partial(self._purge, now, expired, excess))

    def retire_expired(self, now: float) -> None:
        for until, id in [*takewhile(lambda end: end[0] <= now, self._by_expiry)]:
            (record,) = self._remove([id])
            self._retired[id] = _RetiredRecord(record, self._clock() + until - record.ahead - record.made_at)
            self._retired_until = max(self._retired_until, until)

    def _drop_retired(self, limit: int) -> set[str]:
        """Forget the retired records that have certainly expired or are beyond `limit`, and return their ids."""
        now = self._clock()
        dropped = {id for id, retired in self._retired.items() if retired.delete_at <= now}
        ends = ((record.until or 0.0, id) for id, (record, _) in self._retired.items() if id not in dropped)
        dropped |= {id for _, id in heapq.nsmallest(len(self._retired) - len(dropped) - limit, ends)}
        for id in dropped:
            del self._retired[id]
        return dropped

    def _purge(self, now: float, expired: set[str], tombstones: list[BanRecord]) -> Change[None]:
        yield partial(self._ledger.purge, now, expired)
        yield partial(self._erase, [record for record in tombstones if self.get(record.id) is None])

    def _erase(self, records: Iterable[BanRecord]) -> None:
        for record in records:
            self._ledger.erase(record.id)
