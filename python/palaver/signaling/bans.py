"""Bans and token revocations ("rulings"), which are replicated to all nodes."""

from __future__ import annotations

import contextlib
import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import chain, islice, takewhile
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ProtocolError
from palaver.rooms.rights import RANK, Claims, token_identity
from palaver.rooms.session_manager import SortedKeys
from palaver.settings import LiveSettings
from palaver.signaling.ports import Ledger

OPERATOR_RANK: Final = max(RANK.values()) + 1
"""Rank of the node's operator, above all roles."""
Subject = tuple[str, str, str, str]
"""Kind, identity, room and token id of a ruling. At most one ruling is in force for each combination."""


class BanRecord(Struct, frozen=True):
    """Ban or token revocation. Times are in seconds since the Unix epoch."""

    id: str
    kind: Literal["ban", "revoke"]
    identity: str
    made_at: float
    by: str
    room: str = ""
    """Room in which the ruling applies; empty: all rooms."""
    until: float | None = None
    """Expiry time; None: never."""
    before: float | None = None
    """Tokens issued before this time, or without an issue time, are revoked."""
    token_id: str = ""
    """Id (`jti`) of the one revoked token; empty: `before` decides."""
    reason: str = ""
    rank: int = OPERATOR_RANK
    """Rank of the moderator or operator who made the ruling. Only participants of lower rank are removed."""
    ahead: float = 0.0
    """Offset in seconds that was added to `until` to convert it from another node's clock to this node's."""
    lifted: bool = False
    """Whether the ruling was lifted before its expiry. The record is kept until then, so that
    replication cannot restore the ruling."""

    @property
    def subject(self) -> Subject:
        return self.kind, self.identity, self.room, self.token_id

    @property
    def version(self) -> tuple[float, float, bool, int, str, str]:
        """Sort key of the record.

        Of two records with the same id, the greater is kept: the longer ruling or, if equal, the lifted one.
        """
        until = math.inf if self.until is None else self.until - self.ahead
        return until, self.before or 0.0, self.lifted, self.rank, self.by, self.reason

    @property
    def stamp(self) -> tuple[str, tuple[float, float, bool, int, str, str]]:
        """Identifier of this version of the record, equal on all nodes."""
        return self.id, self.version

    def shift_clock(self, ahead: float) -> BanRecord:
        """Return the ruling with its expiry converted to a clock that is `ahead` seconds ahead."""
        if self.until is None:
            return self
        ahead = round(ahead * 1024) / 1024  # Sums of such fractions are exact, so `version` stays the same.
        return replace(self, until=self.until + ahead, ahead=self.ahead + ahead)

    def has_expired(self, now: float) -> bool:
        return self.until is not None and self.until <= now

    def bans_from(self, room: str) -> bool:
        return self.kind == "ban" and self.room in ("", room)

    def revokes(self, claims: Claims, room: str) -> bool:
        """Return whether the ruling revokes a token of its identity for a room (empty: outside of rooms)."""
        if self.kind != "revoke" or self.room not in ("", room, claims.grants.room):
            return False
        if self.token_id:
            return self.token_id == claims.token_id
        # A renewed token counts as old as the original. Otherwise, a renewal would circumvent the revocation.
        return claims.decided_at is None or claims.decided_at < (self.before or 0)

    def extended_by(self, later: BanRecord) -> BanRecord:
        """Return the ruling extended to the duration, scope and rank of a later one with the same subject.

        Id and creation time stay.
        """
        until = None if self.until is None or later.until is None else max(self.until, later.until)
        before = max(self.before or 0.0, later.before or 0.0) or None
        rank = max(self.rank, later.rank)
        if (until, before, rank) == (self.until, self.before, self.rank):
            return self
        reason = later.reason or self.reason
        return replace(self, until=until, before=before, by=later.by, reason=reason, rank=rank)


def creation_key(ruling: BanRecord) -> tuple[float, str]:
    """Return the creation time and id, a sort key that is equal on all nodes."""
    return ruling.made_at, ruling.id


def merge_rulings(rulings: Sequence[BanRecord], now: float) -> BanRecord | None:
    """Merge the unexpired rulings of one subject into the oldest.

    The result has the longest duration and the highest rank of all. Return None if there are no unexpired rulings.
    """
    live = [ruling for ruling in rulings if not ruling.has_expired(now)]
    if len(live) > 1:
        return reduce(BanRecord.extended_by, sorted(live, key=creation_key))
    return live[0] if live else None


SWEEP_SECONDS: Final = 60.0
"""Minimum interval between removals of expired rulings, in seconds."""


class BanStore:
    """Rulings in force, by identity. A ruling takes effect only after it is in the ledger, so acknowledged rulings are durable.

    There is one ruling per subject. Another one can only extend it, and the id stays. Nodes or workers that were
    disconnected may have created several, which are merged when read. Expired rulings are deleted here and in the
    ledger, which bounds memory and disk.
    """

    def __init__(self, ledger: Ledger, settings: LiveSettings) -> None:
        self._ledger = ledger
        # Custom ledgers may not support lifted rulings.
        self._lift: Callable[[list[BanRecord]], object] = getattr(ledger, "lift", self._erase)
        self._load_lifted: Callable[[], Iterable[BanRecord]] = getattr(ledger, "lifted", lambda: ())
        self._settings = settings
        self._all: dict[str, BanRecord] = {}
        self._lifted: dict[str, BanRecord] = {}
        self._by_identity: dict[str, dict[Subject, list[BanRecord]]] = {}
        self._in_room: Counter[str] = Counter()
        """Number of rulings by room, for rulings that apply to one room."""
        self._bans: SortedKeys[str] = SortedKeys()
        """Ids of bans that have not been lifted."""
        self._ends: SortedKeys[tuple[float, str]] = SortedKeys()
        """Expiry times and ids of rulings that expire, lifted ones included."""
        self._oldest_lifted: SortedKeys[tuple[float, str]] = SortedKeys()
        """Creation times and ids of lifted rulings, oldest first."""
        self._unwritten: set[str] = set()
        """Ids of rulings from other nodes that could not be written to disk yet."""
        self._next_sweep = 0.0
        self.connect_replication()
        for ruling in chain(ledger.load(), self._load_lifted()):
            self._put(ruling)

    def connect_replication(
        self,
        noted: Callable[[BanRecord], None] = lambda ruling: None,
        ruled: Callable[[list[BanRecord]], None] = lambda rulings: None,
        has_others: Callable[[], bool] = lambda: False,
    ) -> None:
        """Connect the rulings to replication.

        `noted` is called for each record that is added or removed, `ruled` with rulings made or lifted here, once durable.
        `has_others` returns whether other nodes have yet to apply a ruling when `add` returns.
        """
        self._on_record_changed, self._on_local_change, self.has_others = noted, ruled, has_others

    def __len__(self) -> int:
        return len(self._all)

    def records(self) -> Iterable[BanRecord]:
        """Return all records, lifted rulings included."""
        return chain(self._all.values(), self._lifted.values())

    def get(self, id: str) -> BanRecord | None:
        return self._all.get(id) or self._lifted.get(id)

    def add(self, rulings: Iterable[BanRecord]) -> list[BanRecord]:
        """Apply rulings and return the resulting ones, which may be older rulings that were extended.

        Raise ProtocolError limit if there are too many, or unavailable if they cannot be written; then none takes
        effect.
        """
        made = list(rulings)
        self.sweep(max((ruling.made_at for ruling in made), default=0.0))
        held: dict[Subject, BanRecord] = {}
        fresh: dict[Subject, BanRecord] = {}
        for ruling in made:
            known = held.get(ruling.subject) or self.find(ruling, ruling.made_at)
            joined = held[ruling.subject] = ruling if known is None else known.extended_by(ruling)
            if joined is not known:
                fresh[ruling.subject] = joined
        news = list(fresh.values())
        self._check_caps([ruling for ruling in news if ruling.id not in self._all])
        if news:
            try:
                self._ledger.record(news)
            except OSError as error:
                raise ProtocolError(
                    "unavailable", f"the ban or revocation cannot be stored: {error.strerror or error}"
                ) from error
            for ruling in news:
                self._put(ruling)
            self._on_local_change(news)
        return [held[ruling.subject] for ruling in made]

    def lift(self, id: str) -> None:
        """Lift a ruling and all others with the same subject.

        Unknown ids are ignored. Raise ProtocolError unavailable if that cannot be written; then the ruling stays in
        force.
        """
        known = self._all.get(id)
        if known is None:
            return
        lifted = [replace(ruling, lifted=True) for ruling in self._by_identity[known.identity][known.subject]]
        try:
            self._lift(lifted)
        except OSError as error:
            raise ProtocolError(
                "unavailable", f"the ban or revocation cannot be lifted: {error.strerror or error}"
            ) from error
        for ruling in lifted:
            self._put(ruling)
        self._on_local_change(lifted)

    # --- rulings of other workers and nodes ---

    def catch_up(self) -> list[BanRecord]:
        """Apply changes that other workers have written to the shared ledger. Return new and extended rulings."""
        news = self._ledger.read_changes()
        if news is None:
            stored = {ruling.id: ruling for ruling in chain(self._ledger.load(), self._load_lifted())}
            deleted = [ruling.id for ruling in self.records() if ruling.id not in stored]
            news = {**dict.fromkeys(deleted), **stored}
        changed = []
        for id, ruling in news.items():
            known = self.get(id)
            if ruling is None and known is not None:
                self._drop(known)
            elif ruling is not None and ruling != known:
                self._put(ruling)
                changed.append(ruling)
        return self._effective(changed)

    def apply_replicated(self, rulings: Iterable[BanRecord], now: float) -> list[BanRecord]:
        """Apply rulings of other cluster nodes, in any order, even if they cannot be written; `sweep` retries that.

        Return new and extended rulings.
        """
        news = []
        for ruling in rulings:
            known = self.get(ruling.id)
            if not ruling.has_expired(now) and (known is None or known.version < ruling.version):
                self._put(ruling)
                news.append(ruling)
        self._unwritten.update(ruling.id for ruling in news)
        self._write()
        return self._effective(news)

    def _effective(self, news: list[BanRecord]) -> list[BanRecord]:
        return [held for ruling in news if not ruling.lifted and (held := self.find(ruling)) is not None]

    def _write(self) -> None:
        known = [ruling for id in self._unwritten if (ruling := self.get(id)) is not None]
        with contextlib.suppress(OSError):  # `sweep` tries again
            if held := [ruling for ruling in known if not ruling.lifted]:
                self._ledger.record(held)
            if lifted := [ruling for ruling in known if ruling.lifted]:
                self._lift(lifted)
            self._unwritten.clear()

    # --- queries ---

    def bans(self, now: float) -> list[BanRecord]:
        """Return the bans in force, oldest first."""
        return sorted(self.bans_after("", now), key=creation_key)

    def bans_after(self, id: str, now: float) -> Iterator[BanRecord]:
        """Yield the bans with ids greater than `id`, sorted by id, for pagination.

        The cost does not depend on the total number.
        """
        for ban_id in self._bans.after(id):
            held = self.find(self._all[ban_id], now)
            if held is not None and held.id == ban_id:  # skip rulings that were merged into another
                yield held

    def check_ban(self, identity: str, room: str, now: float) -> None:
        """Raise ProtocolError banned if the identity, or that of a viewer's shared token, is banned from the room.

        The error contains the remaining time unless the ban is permanent.
        """
        bans = [ruling for ruling in self._in_force(identity, now) if ruling.bans_from(room)]
        if bans:
            longest = max(bans, key=lambda ban: math.inf if ban.until is None else ban.until)
            if longest.until is None:
                raise ProtocolError("banned", longest.reason or None, banId=longest.id)
            after = math.ceil((longest.until - now) * 1000)
            raise ProtocolError("banned", longest.reason or None, after_ms=after, retry="same", banId=longest.id)

    def check_token(self, claims: Claims, now: float, room: str = "") -> None:
        """Raise ProtocolError token_revoked. A revocation for one room applies in that room and to tokens that name it."""
        for ruling in self._in_force(claims.identity, now):
            if ruling.revokes(claims, room):
                raise ProtocolError("token_revoked", ruling.reason or None)

    def _in_force(self, identity: str, now: float) -> list[BanRecord]:
        """Return the rulings about an identity and, for a viewer with a shared token, about the identity in the token."""
        if not self._by_identity:
            return []
        return [
            held
            for name in {identity, token_identity(identity)}
            for group in self._by_identity.get(name, {}).values()
            if (held := merge_rulings(group, now))
        ]

    def find(self, like: BanRecord, now: float = 0.0) -> BanRecord | None:
        """Return the ruling in force with the same subject."""
        return merge_rulings(self._by_identity.get(like.identity, {}).get(like.subject, ()), now)

    # --- records ---

    def _put(self, ruling: BanRecord) -> None:
        if (known := self.get(ruling.id)) is not None:
            self._drop(known)
        self._on_record_changed(ruling)
        if ruling.until is not None:
            self._ends.add((ruling.until, ruling.id))
        if ruling.lifted:
            self._lifted[ruling.id] = ruling
            self._oldest_lifted.add(creation_key(ruling))
            return
        self._all[ruling.id] = ruling
        if ruling.kind == "ban":
            self._bans.add(ruling.id)
        self._by_identity.setdefault(ruling.identity, {}).setdefault(ruling.subject, []).append(ruling)
        self._in_room[ruling.room] += 1

    def _drop(self, ruling: BanRecord) -> None:
        self._on_record_changed(ruling)
        if ruling.until is not None:
            self._ends.remove((ruling.until, ruling.id))
        if self._lifted.pop(ruling.id, None) is not None:
            self._oldest_lifted.remove(creation_key(ruling))
            return
        del self._all[ruling.id]
        if ruling.kind == "ban":
            self._bans.remove(ruling.id)
        of_identity = self._by_identity[ruling.identity]
        of_identity[ruling.subject].remove(ruling)
        if not of_identity[ruling.subject]:
            del of_identity[ruling.subject]
        if not of_identity:
            del self._by_identity[ruling.identity]
        self._in_room[ruling.room] -= 1
        if not self._in_room[ruling.room]:
            del self._in_room[ruling.room]

    def _check_caps(self, fresh: list[BanRecord]) -> None:
        limits = self._settings.limits
        if fresh and len(self._all) + len(fresh) > limits.rulings:
            raise ProtocolError("limit", f"this node stores at most {limits.rulings} bans and revocations")
        for room, count in Counter(ruling.room for ruling in fresh).items():
            if room and self._in_room[room] + count > limits.rulings_per_room:
                raise ProtocolError("limit", f"a room can have at most {limits.rulings_per_room} bans and revocations")

    def sweep(self, now: float) -> None:
        """Delete expired rulings, once per SWEEP_SECONDS or when the maximum number is reached.

        Lifted rulings beyond that number are deleted, too, oldest first.
        """
        most = self._settings.limits.rulings
        if now < self._next_sweep and len(self._all) < most:
            return
        self._next_sweep = now + SWEEP_SECONDS
        if self._unwritten:
            self._write()
        over = self._rulings_at(takewhile(lambda end: end[0] <= now, self._ends))
        for ruling in over:
            self._drop(ruling)
        excess = self._rulings_at(islice(self._oldest_lifted, max(0, len(self._lifted) - most)))
        for ruling in excess:
            self._drop(ruling)
        with contextlib.suppress(OSError):  # Expired rulings have no effect even if they stay on disk.
            if over:
                self._ledger.purge(now)
            self._erase(excess)

    def _rulings_at(self, places: Iterable[tuple[float, str]]) -> list[BanRecord]:
        return [ruling for _, id in places if (ruling := self.get(id)) is not None]

    def _erase(self, rulings: Iterable[BanRecord]) -> None:
        for ruling in rulings:
            self._ledger.erase(ruling.id)
