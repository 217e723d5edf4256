"""History of what the clients of a room saw during faults. All times are seconds on one clock.

A history has the clients' requests, replies and events, and the injected faults. It has no owners or replicas, so one judge
serves simulated and real nodes alike.
"""

import math
from dataclasses import dataclass, field
from typing import Any, Final, Literal, NamedTuple

Partition = Literal["serve", "refuse"]

SESSION_LOSSES: Final = ("rejoined", "closed")
"""Names of `Seen` for a client that has lost its session."""
DISCONNECTIONS: Final = ("disconnected", "reconnecting")
"""Names of `Seen` for a client that has lost its connection."""
DEFAULTS: Final = {"lock": False, "role": "participant", "mute": False, "chat": "participants"}
"""Values of a new room by key. All other keys begin as None."""


@dataclass
class Request:
    client: str
    key: str
    """Subject of the decision, or the id of a message."""
    value: Any
    sent: float
    ended: float = math.inf
    error: str | None = "unanswered"
    """Why the request was not acknowledged, in which case it may or may not have taken effect."""
    home: str = ""
    """Machine at which the client got the reply."""


@dataclass
class Grant:
    """Successful claim of a lease. The client counts the lease as its own from `replied` to `until`."""

    client: str
    lease: str
    number: int
    sent: float
    replied: float
    until: float = -math.inf


class Seen(NamedTuple):
    """Event that a client has received, or a change of its connection."""

    at: float
    client: str
    name: str
    params: dict[str, Any]
    id: tuple[int, int] | None = None
    """Epoch and sequence number."""


class Audit(NamedTuple):
    """State of a room in the reply to a new client's join."""

    sent: float
    ended: float
    values: dict[str, Any]
    """Values by the keys of the decisions."""


class Intrusion(NamedTuple):
    """Join on one side of a partition by somebody whom the other side has excluded, and its outcome after the repair."""

    visit: Request
    exclusion: str
    has_stayed: bool
    was_told: bool
    """Whether the session has ended for good, so that the client shows the reason and does not join again."""
    messages: list[str]
    """Ids of the received messages that were sent on the other side after the exclusion."""


class Crash(NamedTuple):
    at: float
    machine: str
    is_power_loss: bool = False
    is_last: bool = False
    """Whether the machine could reach no other running one."""
    side: frozenset[str] = frozenset()
    """Machines on the same side of a partition, including this one. Empty without a partition."""
    split_at: float = math.inf


@dataclass
class Split:
    began: float
    sides: list[frozenset[str]]
    """Running machines on each side at the beginning."""
    ended: float = math.inf

    @property
    def machines(self) -> int:
        return sum(map(len, self.sides))


@dataclass
class Outage:
    """Time from the first step of a fault until the cluster must be in order again."""

    began: float
    repaired: float = math.inf
    ended: float = math.inf


@dataclass
class History:
    room: str
    partition: Partition = "serve"
    faults: list[tuple[float, str]] = field(default_factory=list)
    """Steps of the faults, as text."""
    outages: list[Outage] = field(default_factory=list)
    splits: list[Split] = field(default_factory=list)
    crashes: list[Crash] = field(default_factory=list)
    decisions: list[Request] = field(default_factory=list)
    messages: list[Request] = field(default_factory=list)
    grants: list[Grant] = field(default_factory=list)
    visits: list[Request] = field(default_factory=list)
    """Joins of strangers and of banned identities."""
    seen: list[Seen] = field(default_factory=list)
    intrusions: list[Intrusion] = field(default_factory=list)
    listeners: list[str] = field(default_factory=list)
    """Clients that were in the room before the first message, and never leave."""
    overruled: list[tuple[str, str, Any]] = field(default_factory=list)
    """Author, key and value of each decision that the application was told of in `decision_overruled`."""
    audits: list[Audit] = field(default_factory=list)
    probes: list[Request] = field(default_factory=list)
    """Requests that must succeed after a repair. The key says what the client has tried."""

    def session_losses(self, client: str) -> list[Seen]:
        return [seen for seen in self.seen if seen.name in SESSION_LOSSES and seen.client == client]

    def outage_at(self, time: float) -> Outage | None:
        return next((outage for outage in self.outages if outage.began <= time <= outage.ended), None)

    def describe(self) -> str:
        """Return the history as text, without the events that merely repeat a request."""

        def outcome(request: Request) -> str:
            return f"{request.error or 'ok'} at {request.ended:.2f} from {request.home}"

        lines = [(at, f"*** {text}") for at, text in self.faults]
        lines += [(one.sent, f"{one.client} sets {one.key} = {one.value}: {outcome(one)}") for one in self.decisions]
        lines += [(one.sent, f"{one.client} sends {one.key}: {outcome(one)}") for one in self.messages]
        lines += [(one.sent, f"{one.client} tries to join: {outcome(one)}") for one in self.visits]
        lines += [(one.sent, f"{one.client} tries to {one.key}: {outcome(one)}") for one in self.probes]
        lines += [(one.visit.sent, f"{one}") for one in self.intrusions]
        lines += [(audit.ended, f"audit: {audit.values}") for audit in self.audits]
        for grant in self.grants:
            held = f", holds it until {grant.until:.2f}" if grant.until > grant.replied else ""
            lines.append(
                (grant.sent, f"{grant.client} claims {grant.lease}: {grant.number} at {grant.replied:.2f}{held}")
            )
        lines += [
            (seen.at, f"{seen.client}: {seen.name} {seen.params or ''}")
            for seen in self.seen
            if seen.name in (*DISCONNECTIONS, "resumed", *SESSION_LOSSES)
        ]
        body = (f"{at:7.2f}  {text}" for at, text in sorted(lines, key=lambda line: line[0]))
        return "\n".join([f"room {self.room}", *body, f"overruled: {self.overruled}"])
