"""Replication of bans and revocations to all nodes of the cluster, and detection of clock skew."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

import msgspec

from palaver.links.port import Links, Member
from palaver.sharing import wire
from palaver.sharing.records.digests import RecordDigests
from palaver.sharing.records.record_sync import RecordSync, SyncMessages, decode_known
from palaver.signaling.administration import Administration
from palaver.signaling.bans import BanRecord, BanStore

log = logging.getLogger(__name__)

MAX_CLOCK_SKEW_SECONDS: Final = 10.0
"""Clock difference that is reported, in seconds. Clocks synchronized by NTP differ by some milliseconds."""

_decode = msgspec.msgpack.Decoder(BanRecord).decode


class SharedRulings:
    """Connection between the local BanStore and other nodes. `clock` returns monotonic seconds."""

    def __init__(
        self, links: Links, administration: Administration, rulings: BanStore, clock: Callable[[], float]
    ) -> None:
        self._administration = administration
        self._rulings = rulings
        self.clock_skews: dict[Member, float] = {}
        """Offsets of members' clocks from this node's clock, in seconds, if greater than MAX_CLOCK_SKEW_SECONDS."""
        self._unconfirmed_skews: set[Member] = set()
        """Members with one deviating message so far. A single message may have been delayed by a stall of this node."""
        digests = RecordDigests(rulings.records())
        words = SyncMessages(
            sums=lambda sums: wire.RulingSums(sums, administration.wall()),
            request=wire.RulingsRequest,
            records=lambda records, is_last: wire.Rulings(administration.wall(), records, is_last),
        )
        self.sync = RecordSync(links, digests, words, clock)
        rulings.connect_replication(digests.toggle, self.sync.broadcast, lambda: self.sync.has_others)

    def linked(self, member: Member) -> None:
        self.sync.linked(member)

    def unlinked(self, member: Member) -> None:
        self.sync.unlinked(member)
        self._forget_skew(member)

    def tick(self) -> None:
        """Synchronize, and remove expired rulings. Must be called regularly."""
        if self.sync.tick():
            self._rulings.sweep(self._administration.wall())

    def handle_message(self, member: Member, message: wire.RulingSums | wire.RulingsRequest | wire.Rulings) -> None:
        match message:
            case wire.RulingSums(sums=sums, now=now):
                self._compare_clocks(member, now)
                self.sync.compare_sums(member, sums)
            case wire.RulingsRequest(digests=digests):
                self.sync.send_missing(member, digests)
            case wire.Rulings(now=now, rulings=rulings):
                self._administration.apply_replicated(decode_known(rulings, _decode), now)
                if message.is_last:
                    self.sync.request_next(member)

    def _compare_clocks(self, member: Member, now: float | None) -> None:
        """Record and log a clock skew. Bans are converted between clocks, but each node checks tokens by its own clock."""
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

    def _forget_skew(self, member: Member) -> None:
        self._unconfirmed_skews.discard(member)
        self.clock_skews.pop(member, None)
