"""Census of the room names that are in use, which lets one node confirm that a room is new.

A *round* of the census is a claim for all names in advance, taken like a snapshot of Chandy and Lamport:

1. A node that starts a round, or learns of one, records every name that is claimed or handed over from then on. The node sends
   all members a marker with the digest of its *view*: the members and their weights.
2. A node that has the markers of all members, each with its own digest, reports the names that it uses to their first members.
3. A node that has the reports of all members knows every name in use for which it is the first member.

The result may have too many names, but never too few. Only a later round removes names.

A large cluster omits empty reports. Each node tells the member with the lowest id whom it has left out, and that member's *tally*
tells each node how many reports not to wait for.

A round costs up to one claim to all by each member. A large cluster therefore *postpones* the round after a drain or
loss until it has made that many claims, or its view has been stable for a while. Claims ask all members meanwhile.
"""

import hashlib
import math
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from palaver.cluster.links.port import Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.roster import STALL_SECONDS, NodeRoster
from palaver.rooms.session_manager import SessionManager

NAMES_PER_TICK: Final = 1000
"""Number of names that a node reports in one tick: a few milliseconds of work."""
REFRESH_SECONDS: Final = 60.0
"""Minimum interval between the rounds that remove the names of closed rooms, in seconds."""
REFRESH_SECONDS_PER_NAME: Final = 0.003
"""Minimum interval between rounds for each name in use, in seconds. Bounds the share of the CPU that rounds take."""
FEW_MEMBERS: Final = 8
"""Number of other members up to which messages to all are so cheap that rounds and claims do not wait for further changes."""
POSTPONE_SECONDS_PER_LINK: Final = 0.004
"""Time for which a round is postponed, for each link of the cluster, in seconds."""
MAX_POSTPONE_SECONDS: Final = 45.0
"""Maximum time for which a round is postponed, in seconds: longer than a drain, and shorter than REFRESH_SECONDS."""


@dataclass(eq=False, repr=False)
class _Round:
    """This node's progress in one round of the census."""

    number: wire.RoundNumber
    names: set[str] = field(default_factory=set)
    """Names that were reported to this node, or that this node has recorded since the round began."""
    is_announced: bool = False
    postponed_until: float = -math.inf
    agreed: set[NodeIncarnation] = field(default_factory=set)
    """Other members whose marker has this node's digest."""
    unreported: list[str] | None = None
    """Names that this node still has to report; None until all members have agreed."""
    reported: set[NodeIncarnation] = field(default_factory=set)
    """Members whose report is complete, including this node."""
    owed: set[NodeIncarnation] = field(default_factory=set)
    """Members to which this node has sent names since its marker, in a report or another message."""
    omitted: int = 0
    """Number of members that send this node no report, once the tally has arrived."""
    summaries: dict[NodeIncarnation, list[int]] = field(default_factory=dict)
    """`CensusSummary.omitted` of each member, if this node makes the tally."""


@dataclass(eq=False, repr=False, kw_only=True)
class RoomCensus:
    """Set of the room names that may be in use, and the protocol that completes the set.

    The caller must `record` each room that this node wins or hands over, and each name in another member's claim or handover.
    It must call `owe_report` for each message about ownership that it sends. Otherwise a room can get two owners.
    """

    links: Links
    roster: NodeRoster
    sessions: SessionManager
    clock: Callable[[], float]
    used_names: Callable[[], list[str]]
    """Function that returns a new list with the names of this node's rooms, replicas and pending claims."""
    first_member: Callable[[str], NodeIncarnation]

    def __post_init__(self) -> None:
        self._members: frozenset[NodeIncarnation] = frozenset()
        self._digest = b""
        """Digest of this node's view; empty while no round may complete."""
        self._uses_tally = False
        self._round = _Round((0, 0))
        self._names: set[str] | None = None
        """Names of the last complete round and all names recorded since; None if a member's view has changed since that round."""
        self._marker_senders: set[NodeIncarnation] = set()
        """Members that have sent a marker over their current link."""
        self._claims_to_all = 0
        """Number of claims to all members that this node has received while the next round was postponed."""
        self._refresh_at = math.inf
        self._ticked_at = -math.inf

    def __len__(self) -> int:
        """Return the number of names that this node keeps."""
        return len(self._names or self._round.names)

    @property
    def is_complete(self) -> bool:
        # A timer may run after a stall, before the router has noticed that other nodes may have opened rooms without this one.
        return self._names is not None and self.clock() - self._ticked_at < STALL_SECONDS

    def is_unused(self, room: str) -> bool:
        """Return whether the census is complete and lacks a name. Only at the room's first member is that a proof."""
        return self.is_complete and room not in (self._names or ())

    def record(self, room: str) -> None:
        self._round.names.add(room)
        if self._names is not None:
            self._names.add(room)

    def record_announced(self, member: NodeIncarnation, rooms: Collection[str]) -> None:
        """Record the rooms that a member announces, except for the long list on a new link, which the next round covers."""
        for room in rooms if member in self._marker_senders else ():
            self.record(room)

    def owe_report(self, member: NodeIncarnation) -> None:
        """Send the member a report even if it is empty, because the tally could overtake a message that is on its way there."""
        if self._round.is_announced:
            self._round.owed.add(member)

    def set_view(self, members: frozenset[NodeIncarnation], weights: Mapping[str, int], may_own: bool) -> bool:
        """Discard the census and start a round if the view has changed. Return whether the view has changed."""
        # Without weights, every node is its own first member.
        can_complete = may_own and weights and all(map(self.roster.has_status, members))
        digest = _digest(members | {self.links.me}, weights) if can_complete else b""
        self._uses_tally = len(members) > FEW_MEMBERS
        if digest and self._uses_tally:  # release 0.8 agrees to a tally only with this suffix
            digest += b"+"
        if (members, digest) == (self._members, self._digest):
            return False
        # A new member may bring rooms, so the members that have no link with it yet must discard their census at once.
        may_postpone = members <= self._members and digest and self._digest and len(members) > FEW_MEMBERS
        was_announced, was_postponed = self._round.is_announced, self._is_postponed
        self._members, self._digest = members, digest
        self._marker_senders &= members
        generation, _ = self._round.number
        # No marker has the number of a postponed round. Reusing the number keeps the members' generations equal.
        self._start_round(self._round.number if was_postponed else (generation + 1, 0))
        if may_postpone and (was_announced or was_postponed):
            seconds = POSTPONE_SECONDS_PER_LINK * math.comb(len(members) + 1, 2)
            self._round.postponed_until = self.clock() + min(seconds, MAX_POSTPONE_SECONDS)
        return True

    def count_claim(self) -> None:
        """Count a received claim to all members, which a complete census might have saved."""
        self._claims_to_all += self._is_postponed

    @property
    def _is_postponed(self) -> bool:
        current = self._round
        is_due = self.clock() >= current.postponed_until or self._claims_to_all > len(self._members)
        return not (current.is_announced or is_due)

    def tick(self) -> None:
        """Advance the round. Call this regularly, after the check for a stall.

        Only a tick sends messages, so that a burst of membership changes causes few rounds.
        """
        self._ticked_at = self.clock()
        if self._ticked_at >= self._refresh_at and self._round.names:
            generation, refreshes = self._round.number
            self._start_round((generation, refreshes + 1))
        current = self._round
        if not (current.is_announced or self._is_postponed):
            self._send_markers()
        if self.links.me not in current.reported and self._digest and current.agreed >= self._members:
            self._report_slice()

    def handle_marker(self, member: NodeIncarnation, marker: wire.CensusMarker) -> None:
        self._marker_senders.add(member)
        self._round.postponed_until = -math.inf
        if marker.round > self._round.number:
            self._start_round(marker.round)
        if marker.round == self._round.number and marker.digest == self._digest:
            self._round.agreed.add(member)

    def handle_report(self, member: NodeIncarnation, report: wire.CensusReport) -> None:
        self.sessions.raise_epoch(report.epoch)
        current = self._round
        if report.round != current.number:
            return
        current.names.update(report.rooms)
        if report.is_last:
            current.reported.add(member)
        self._complete_round()

    def handle_summary(self, member: NodeIncarnation, summary: wire.CensusSummary) -> None:
        self.sessions.raise_epoch(summary.epoch)
        current = self._round
        if summary.round != current.number:
            return
        current.summaries[member] = summary.omitted
        if len(current.summaries) <= len(self._members):
            return
        counts = Counter(position for omitted in current.summaries.values() for position in omitted)
        for position, receiver in enumerate(sorted(current.summaries)):
            tally = wire.CensusTally(current.number, counts[position], self.sessions.epoch)
            self._send(receiver, tally, self.handle_tally)

    def handle_tally(self, member: NodeIncarnation, tally: wire.CensusTally) -> None:
        self.sessions.raise_epoch(tally.epoch)
        if tally.round == self._round.number:
            self._round.omitted = tally.omitted
            self._complete_round()

    def _complete_round(self) -> None:
        current = self._round
        if len(current.reported) + current.omitted > len(self._members):
            self._names = current.names
            self._refresh_at = self.clock() + max(REFRESH_SECONDS, REFRESH_SECONDS_PER_NAME * len(current.names))

    def _start_round(self, number: wire.RoundNumber) -> None:
        if number[0] != self._round.number[0]:
            self._names = None
        self._round = _Round(number)
        # A round on which the members never agree must not collect names forever.
        self._refresh_at = self.clock() + REFRESH_SECONDS

    def _send_markers(self) -> None:
        self._round.is_announced, self._claims_to_all = True, 0
        marker = wire.encode(wire.CensusMarker(self._round.number, self._digest))
        for member in filter(self.roster.has_status, self._members):
            self.links.send(member, marker)

    def _report_slice(self) -> None:
        current, me = self._round, self.links.me
        if current.unreported is None:
            current.unreported, self._refresh_at = self.used_names(), math.inf
        by_member: dict[NodeIncarnation, list[str]] = {member: [] for member in (*self._members, me)}
        for room in current.unreported[-NAMES_PER_TICK:]:
            by_member[self.first_member(room)].append(room)
        del current.unreported[-NAMES_PER_TICK:]
        is_last = not current.unreported
        current.owed.update([me] if self._uses_tally else by_member)
        for member, rooms in by_member.items():
            if rooms or (is_last and member in current.owed):
                current.owed.add(member)
                report = wire.CensusReport(current.number, rooms, self.sessions.epoch, is_last)
                self._send(member, report, self.handle_report)
        if is_last and self._uses_tally:
            view = sorted(by_member)
            omitted = [position for position, member in enumerate(view) if member not in current.owed]
            self._send(view[0], wire.CensusSummary(current.number, omitted, self.sessions.epoch), self.handle_summary)

    def _send[M: wire.Message](
        self, to: NodeIncarnation, message: M, handle: Callable[[NodeIncarnation, M], None]
    ) -> None:
        """Send a message to a member, or pass it to `handle` if that member is this node."""
        if to == self.links.me:
            handle(to, message)
        else:
            wire.send(self.links, to, message)


def _digest(members: Collection[NodeIncarnation], weights: Mapping[str, int]) -> bytes:
    view = sorted((member.node, member.life, weights.get(member.node, 0)) for member in members)
    return hashlib.blake2b(wire.encode(view), digest_size=16).digest()
