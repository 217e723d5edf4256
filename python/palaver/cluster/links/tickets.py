"""Rules by which node tickets open and end links: over TCP, over NATS, and through a relay.

A ticket has *lapsed* if it has expired, or if no trusted key of an authority has signed it.

| this node | the member | new link | open link |
|---|---|---|---|
| valid | valid | yes | stays |
| valid | lapsed | no | ends after GRACE_SECONDS, or RENEWAL_SECONDS after this node's own lapsed ticket was renewed |
| lapsed | valid | no | the member ends it |
| lapsed | lapsed in the same way | only between processes that have had a link | stays |

The last row keeps the calls of a cluster whose tickets have all expired, without admitting the holders of older tickets.
"""

import time
from collections.abc import Callable
from typing import Final, Literal

from msgspec import DecodeError, Struct
from msgspec.msgpack import decode, encode

from palaver.cluster.links.admission import EXPIRED, Greeting, MemberAdmission
from palaver.cluster.links.port import NodeIncarnation
from palaver.core import CoreError

GRACE_SECONDS: Final = 20.0
"""Time for which a link outlasts the member's ticket, in seconds. Tickets that were issued together expire seconds apart, and a
renewed ticket takes seconds to become known."""
RENEWAL_SECONDS: Final = 3_600.0
"""Time that an operator has to renew the other nodes of an expired cluster after the first one, in seconds."""
REVIEW_SECONDS: Final = 2.0
"""Interval between reviews of an open link, in seconds."""
CONFLICT_SECONDS: Final = 12.0
"""Time for which a node counts as running after its last greeting, in seconds. Over NATS, nodes greet every 5 s."""
FORGET_SECONDS: Final = 3_600.0
"""Time without a link or a greeting after which a process is forgotten, in seconds."""
MAX_CLOCK_OFFSET_SECONDS: Final = 7.5 * 3_600
"""Difference of clocks at which gossip refuses a node's records, in seconds (`record_age` in rust/gossip)."""
MAX_CONFLICTS: Final = 1_024
"""Maximum number of recorded conflicts, because greetings over NATS can be forged."""
MAX_NAME_CHARACTERS: Final = 255


class Conflict(Struct, frozen=True):
    """Reason why this node and a running node of its cluster do not accept each other as members."""

    name: str
    cause: Literal["ticket", "clock"]
    problem: str | None
    """Problem of the other node's ticket, or None if that ticket is valid."""
    is_stranger: bool
    """Whether this node knows of no time at which the other node was admitted."""
    seen_at: float


class _Peer(Struct):
    """Process that has, or has had, a link with this one."""

    process: NodeIncarnation
    greeting: Greeting | None
    """Greeting with the best known ticket. None if the handshake had none (`handshake.Greeting.ticket`)."""
    own_greeting: Greeting
    """Greeting of this node at the last review of the link."""
    seen_at: float
    deadline: float | None = None
    """Time at which the link ends unless the ticket is renewed."""


class TicketGate:
    """Decision on links by the table above, and record of the running nodes that are refused.

    A transport must call `refusal_reason` in each handshake, `opened` for each new link, `review` regularly for each open link,
    and `observe` for the greetings that arrive outside of handshakes.
    """

    def __init__(self, admission: MemberAdmission, clock: Callable[[], float] = time.monotonic) -> None:
        self.admission = admission
        self._clock = clock
        self._peers: dict[str, _Peer] = {}
        self._conflicts: dict[str, Conflict] = {}

    @property
    def own_problem(self) -> str | None:
        """Reason why this node's ticket has lapsed, or None."""
        return self.admission.ticket_problem(self.admission.greeting)

    # --- links ---

    def refusal_reason(self, process: NodeIncarnation, greeting: Greeting | None) -> str | None:
        """Return why the tickets allow no new link with a process, or None if they do."""
        own, theirs = self.own_problem, self._problem(process, greeting)
        if own == theirs and (own is None or self._peer(process) is not None):
            return None
        return theirs or "the ticket of this node is no longer valid"

    def opened(self, process: NodeIncarnation, greeting: Greeting | None) -> None:
        now = self._clock()
        self._peers = {node: peer for node, peer in self._peers.items() if now - peer.seen_at < FORGET_SECONDS}
        self._peers[process.node] = _Peer(process, self._best_greeting(process, greeting), self.admission.greeting, now)
        if self.own_problem is None:
            self._conflicts.pop(process.node, None)

    def review(self, process: NodeIncarnation) -> str | None:
        """Return why the open link with a process must end now, or None."""
        peer, problem, now = self._peer(process), self._problem(process), self._clock()
        if peer is None:
            return None
        earlier_greeting, peer.own_greeting, peer.seen_at = peer.own_greeting, self.admission.greeting, now
        if problem is None:
            peer.deadline = None
        # The member's expiry and this node's renewal can both happen between two reviews.
        elif problem == self.own_problem or problem == EXPIRED == self.admission.ticket_problem(earlier_greeting):
            peer.deadline = now + RENEWAL_SECONDS
        elif peer.deadline is None:
            peer.deadline = now + GRACE_SECONDS
        return problem if peer.deadline is not None and now >= peer.deadline else None

    def relayed_greeting(self) -> bytes:
        return encode(self.admission.greeting)

    def admit_relayed(self, process: NodeIncarnation, payload: bytes) -> bool:
        """Return whether a link through a relay may open, and record it if so. `payload` is a `relayed_greeting` or empty."""
        try:
            greeting = decode(payload, type=Greeting) if payload else None
            if greeting is not None and self.admission.sender_of(greeting) != process:
                return False
        except CoreError, DecodeError, UnicodeDecodeError:
            return False
        if self.refusal_reason(process, greeting) is not None:
            return False
        self.opened(process, greeting)
        return True

    def has_lapsed_with(self, node: str) -> bool:
        """Return whether a node has had a link with this one, and the ticket of either has lapsed since."""
        peer = self._peers.get(node)
        if peer is None or self._clock() - peer.seen_at >= FORGET_SECONDS:
            return False
        return bool(self._problem(peer.process) or self.own_problem)

    def lacks_ticket_of(self, process: NodeIncarnation) -> bool:
        peer = self._peer(process)
        return self.admission.requires_tickets and (peer is None or peer.greeting is None)

    # --- diagnosis ---

    def observe(self, greeting: Greeting, clock_offset: float = 0.0) -> bool:
        """Record the ticket of a running node. Return False for a stranger, which has never been admitted."""
        process, now = self.admission.sender_of(greeting), self._clock()
        if (peer := self._peer(process)) is not None:
            peer.greeting, peer.seen_at = self._best_greeting(process, greeting), now
        is_stranger = peer is None and not self.admission.was_admitted(greeting)
        self._conflicts.pop(process.node, None)
        problem, has_other_time = self._problem(process, greeting), abs(clock_offset) > MAX_CLOCK_OFFSET_SECONDS
        if (problem or self.own_problem or has_other_time) and not self.admission.key_problem(greeting):
            if len(self._conflicts) >= MAX_CONFLICTS:
                del self._conflicts[next(iter(self._conflicts))]
            name = greeting.name[:MAX_NAME_CHARACTERS] if greeting.name.isprintable() else ""
            self._conflicts[process.node] = Conflict(
                name, "clock" if has_other_time else "ticket", problem, is_stranger, now
            )
        return not is_stranger

    def conflicts(self) -> dict[str, Conflict]:
        """Return the conflicts with running nodes, by node id."""
        oldest, has_lapsed = self._clock() - CONFLICT_SECONDS, self.own_problem is not None
        return {
            node: conflict
            for node, conflict in self._conflicts.items()
            if conflict.seen_at > oldest and (has_lapsed or conflict.problem or conflict.cause == "clock")
        }

    def _peer(self, process: NodeIncarnation) -> _Peer | None:
        peer = self._peers.get(process.node)
        return peer if peer is not None and peer.process == process else None

    def _best_greeting(self, process: NodeIncarnation, shown: Greeting | None) -> Greeting | None:
        """Prefer the known ticket to an invalid one, which may be a replay, or have a key that this node learns in a moment."""
        peer = self._peer(process)
        if peer is None or peer.greeting is None:
            return shown
        return shown if shown is not None and self.admission.ticket_problem(shown) is None else peer.greeting

    def _problem(self, process: NodeIncarnation, shown: Greeting | None = None) -> str | None:
        greeting = self._best_greeting(process, shown)
        if greeting is not None:
            return self.admission.ticket_problem(greeting)
        conflict = self.conflicts().get(process.node)
        return None if conflict is None else conflict.problem
