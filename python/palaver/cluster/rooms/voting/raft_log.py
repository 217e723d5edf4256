"""Connection of a native Raft replica to this node's links, disk and timers."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import count

from palaver.cluster.links.port import CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.voters import FOUNDING_INDEX, LOG_VERSION, Group, VoterList
from palaver.cluster.rooms.voting.voter_store import VoterStore
from palaver.core import CoreError
from palaver.native import RaftReplica

ResultCallback = Callable[[bool], None]


@dataclass(eq=False, repr=False, kw_only=True)
class RaftLog:
    """Voter's copy of the cluster's log, which maintains a map of strings. Raises CoreError if the stored rows are damaged.

    Methods take effect at the end of the event loop's iteration, and call no callback themselves. After `close`, no callback is
    called at all. `on_change` follows each change of the attributes. The caller must call `tick` regularly.
    """

    links: Links
    store: VoterStore
    seed: int
    soon: CallSoon
    clock: Callable[[], float]
    on_change: Callable[[], None]

    def __post_init__(self) -> None:
        self._replica = RaftReplica(self.store.record.voter, self.store.rows, self.seed, self.clock())
        self.leader_term = 0
        """Term in which this voter is the leader, or 0. A newer leader may exist already."""
        self.term = 0
        """Latest term that this voter knows, or 0."""
        self.latest = VoterList()
        """Latest voters in the log, which need not be committed."""
        self.is_committed = False
        self.has_started = False
        """Whether the attributes reflect the stored log yet."""
        self.failure = ""
        """Reason why the log must be discarded, or an empty string."""
        self._peers: Mapping[int, NodeIncarnation] = {}
        self._callbacks: dict[int, ResultCallback] = {}
        self._tickets = count()
        self._deadline = math.inf
        self._is_poll_due = self._is_closed = False
        self._poll_soon()

    def close(self) -> None:
        self._is_closed = True

    def tick(self) -> None:
        if self.clock() >= self._deadline:
            self._poll_soon()

    def set_peers(self, peers: Mapping[int, NodeIncarnation]) -> None:
        """Set the linked members that have a copy of the same log, by voter id."""
        before, self._peers = self._peers, peers
        if before != peers:
            for voter, _ in sorted(before.items() - peers.items()):
                self._replica.set_linked(voter, False)
            for voter, _ in sorted(peers.items() - before.items()):
                self._replica.set_linked(voter, True)
            self._poll_soon()

    def receive(self, voter: int, member: NodeIncarnation, payload: bytes) -> None:
        if self._peers.get(voter) == member:
            self._replica.receive(voter, payload)
            self._poll_soon()

    def campaign(self, known: VoterList, after_term: int | None) -> None:
        """Start an election, in a term above `after_term`. An empty log can only do so with the founder's list."""
        if self.latest.groups:
            self._replica.campaign(after_term)
        elif known.index == FOUNDING_INDEX:
            self._replica.initialize(known.groups[0])
        self._poll_soon()

    def transfer_leadership(self, successor: int) -> None:
        self._replica.transfer_leadership(successor)
        self._poll_soon()

    def confirm(self, term: int, on_result: ResultCallback) -> None:
        """Check that a majority follows this leader after the call. `values` then has all committed changes."""
        self._replica.confirm(self._new_ticket(on_result), term)

    def write(self, term: int, changes: dict[str, str | None], on_result: ResultCallback) -> None:
        """Change the map as the leader of `term`. Writes must not overlap, and a failed one may still take effect."""
        self._replica.write(self._new_ticket(on_result), term, changes)

    def change_voters(self, voters: Group, on_result: ResultCallback) -> None:
        self._replica.change_voters(self._new_ticket(on_result), voters)

    def values(self) -> dict[str, str]:
        return self._replica.values()

    def _new_ticket(self, on_result: ResultCallback) -> int:
        self._callbacks[ticket := next(self._tickets)] = on_result
        self._poll_soon()
        return ticket

    def _confirm_batch(self) -> None:
        self._replica.confirm_batch()
        self._poll_soon()

    def _poll_soon(self) -> None:
        if not self._is_poll_due:
            self._is_poll_due = True
            self.soon(self._poll)

    def _poll(self) -> None:
        self._is_poll_due = False
        if self._is_closed:
            return
        try:
            messages, rows, results, status, self._deadline = self._replica.poll(self.clock())
        except CoreError as error:
            self.failure, self._is_closed = str(error), True
            self.on_change()
            return
        if rows is not None:
            self.store.save(rows, self._confirm_batch)
        for voter, payload in messages:
            if voter in self._peers:
                wire.send(self.links, self._peers[voter], wire.RaftMessage(voter, payload, LOG_VERSION))
        if status is not None:
            self.leader_term, groups, index, self.is_committed, self.term = status
            self.latest = VoterList(index, tuple(groups)) if groups else VoterList()
        if status is not None or not self.has_started:
            self.has_started = True
            self.on_change()
        for ticket, has_succeeded in results:
            if not self._is_closed:
                self._callbacks.pop(ticket)(has_succeeded)
