"""Events of a cluster node (ClusterDriver and ProductionNode), and their data types.

The native core creates them by name, with the fields in the order of this module. All are frozen, comparable, and can be matched:
``case ViewChanged(changes=changes)``. Node ids are strings, times are in seconds.
"""

from collections.abc import ItemsView, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal

from palaver.core.types import Status


@dataclass(frozen=True, slots=True)
class MemberChange:
    """Change of one member's status."""

    node_id: str
    before: Status | None
    """Previous status of the member; None for a new member."""
    after: Status | None
    """Current status; None for a removed member. Equal to ``before`` if only the address, name, location, incarnation or
    ``Member.proven_status`` is new."""
    incarnation: int


Change = MemberChange
"""Public alias of MemberChange. The native core looks the class up by this name."""


@dataclass(frozen=True, slots=True)
class ViewChanged:
    """Members have joined, left or changed their status, as this node sees it. Each member occurs once per event."""

    changes: tuple[MemberChange, ...]


@dataclass(frozen=True, slots=True)
class Suspected:
    """This node has stopped receiving a member's answers, or receives them again. Other nodes are not notified."""

    node_id: str
    suspect: bool


@dataclass(frozen=True, slots=True)
class BroadcastReceived:
    """A member has sent a broadcast. Those of one origin with the same urgency arrive once and in order."""

    origin: str
    urgent: bool
    payload: bytes
    number: int | None = field(default=None, compare=False)
    """Position among the origin's broadcasts with the same urgency, from 0 at each start of the origin."""
    epoch: int | None = field(default=None, compare=False)
    """Start of the origin; a later start has a greater epoch. No broadcast of an earlier start follows one of a later start."""


@dataclass(frozen=True, slots=True)
class BroadcastsLost:
    """Broadcasts will not arrive, and their content must be fetched in another way. The event has their place in the order."""

    count: int
    origin: str | None = None
    """Member that has sent the broadcasts; None if a ``Subscription`` has missed them because nobody read it."""
    first: int | None = None
    """``BroadcastReceived.number`` of the first lost broadcast."""
    urgent: bool = False
    epoch: int | None = field(default=None, compare=False)
    """``BroadcastReceived.epoch`` of the lost broadcasts."""


@dataclass(frozen=True, slots=True)
class StreamStart:
    """First broadcast that is meant for this member, among those of one start of an origin with the same urgency."""

    origin: str
    epoch: int
    urgent: bool
    first: int
    """``BroadcastReceived.number`` of the broadcast. Those with lower numbers were sent before the subscription."""


@dataclass(frozen=True, slots=True)
class Subscribed:
    """The living members send their broadcasts to this member. Reported once, to a member with ``subscribe=True``."""

    starts: tuple[StreamStart, ...]
    """Streams that had broadcasts before. All others count from 0, also those of later members and later starts."""
    unconfirmed: tuple[str, ...]
    """Members that have not answered within two seconds. Broadcasts that they send meanwhile arrive, or are reported as lost."""


@dataclass(frozen=True, slots=True)
class StreamInterrupted:
    """A member has become unreachable, died, or restarted without leaving, so its last broadcasts may be missing.

    Reported for each of these steps, to a member with ``subscribe=True``. If the same start returns, its stream continues.
    """

    origin: str
    epoch: int


@dataclass(frozen=True, slots=True)
class MessageReceived:
    """A member has sent a message to this member alone. The messages of one origin arrive once and in order."""

    origin: str
    payload: bytes


@dataclass(frozen=True, slots=True)
class MessagesUnconfirmed:
    """A member has died, left or restarted before it acknowledged the latest ``count`` messages that were sent to it alone."""

    node_id: str
    count: int


@dataclass(frozen=True, slots=True)
class DeliveryStalled:
    """Messages between this member and a living one have found no route for five seconds. Their sender keeps trying.

    Reported once for each stall, at both ends.
    """

    node_id: str
    is_incoming: bool
    """Whether the messages are those from the other member to this one."""


@dataclass(frozen=True, slots=True)
class RequestReceived:
    """A member has sent a request. Answer it with ``ClusterDriver.reply`` or ``ClusterDriver.refuse``."""

    origin: str
    request_id: int
    payload: bytes
    deadline: float | None = field(default=None, compare=False)
    """Time at which the origin stops waiting, on the clock of ``time.monotonic``."""


@dataclass(frozen=True, slots=True)
class ReplyReceived:
    """A member has replied to a request of this member."""

    origin: str
    request_id: int
    payload: bytes


@dataclass(frozen=True, slots=True)
class RequestFailed:
    """A request of this member gets no reply. The other member may have received the request."""

    node_id: str
    request_id: int
    why: Literal["timeout", "unreachable", "restarted", "refused"]
    text: str = ""
    """Reason that the other member has given for a refusal."""


@dataclass(frozen=True, slots=True)
class Writable:
    """There is room again after a broadcast, message, request or reply was refused with CapacityError."""


@dataclass(frozen=True, slots=True)
class Flushed:
    """A flush has ended, because all receivers have acknowledged the earlier messages or its time is up."""

    flush_id: int
    unconfirmed: tuple[str, ...]
    """Members that have not acknowledged a message, sorted."""
    awaits_join: bool
    """Whether broadcasts still wait for the first join, or have missed the cluster because of a ``JoinProblem``."""


@dataclass(frozen=True, slots=True)
class PartitionSuspected:
    """So many members are unreachable at once that a network partition is likely. No member is declared dead in this state."""

    unreachable: int
    members: int


@dataclass(frozen=True, slots=True)
class PartitionEnded:
    """A suspected network partition has ended, because few or no members are still unreachable."""


@dataclass(frozen=True, slots=True)
class Hidden:
    """The other members show this one as unreachable, because they cannot reach it or it has only just returned.

    Until ``Unhidden``, the member's own ``Member.status`` is ``unreachable``, too.
    """


@dataclass(frozen=True, slots=True)
class Unhidden:
    """This member is no longer hidden."""


@dataclass(frozen=True, slots=True)
class Paused:
    """The native gossip thread has stalled, probably with the whole machine. No member is suspected because of the stall."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Blocked:
    """The application has not called ``ClusterDriver.beat`` for some seconds. The node announces that it accepts no new work."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Unblocked:
    """The application has called ``ClusterDriver.beat`` again, after it was blocked for some seconds."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Equivocation:
    """A member has signed two different records for the same time, because it is malicious or two processes use its key."""

    node_id: str


@dataclass(frozen=True, slots=True)
class IdentityConflict:
    """Another process uses this node's key."""


@dataclass(frozen=True, slots=True)
class Refused:
    """A node or its shared map was refused, or a member's clock differs from this node's. Reported at most once a minute."""

    node_id: str
    why: str


@dataclass(frozen=True, slots=True)
class Joined:
    """The node has joined the cluster: the first complete exchange with a seed has succeeded."""


@dataclass(frozen=True, slots=True)
class Alone:
    """No seed has answered. The node keeps trying."""


@dataclass(frozen=True, slots=True)
class JoinProblem:
    """Something keeps this node from joining through a seed, or from using TCP. Reported when a seed's cause changes."""

    why: Literal["refused", "address", "seed_address", "udp", "tcp", "cluster", "ended"]
    """``refused``: the seed does not admit this node. ``address``: nothing arrives at the announced address. ``seed_address``:
    nothing answers at the address that the seed announces. ``udp``, ``tcp``: only the other protocol works. ``cluster``: the seed
    has another cluster name, and this node founds its own cluster. ``ended``: the seed's earlier problem no longer shows, usually
    because the seed has stopped."""
    seed: str
    """``IP:PORT`` of the seed."""
    address: str
    """``IP:PORT`` that this node announces."""
    text: str = ""
    """Reason for a refusal, the ``IP:PORT`` that the seed announces (``seed_address``), or else the ``IP:PORT`` from which the
    seed receives this node's datagrams, if that is known."""


@dataclass(frozen=True, slots=True)
class LinkOffered:
    """A process that claims to be another node has connected to establish a link (``ClusterDriver.take_links``)."""

    descriptor: int
    """Connected, non-blocking TCP socket. The receiver of this event owns the descriptor."""
    address: str
    """``host:port`` of the other end."""


@dataclass(frozen=True, slots=True)
class LogFailed:
    """The membership cannot be written to disk any more.

    The node continues, and would learn the membership from peers after a restart.
    """

    why: str


@dataclass(frozen=True, slots=True)
class Stopped:
    """The node has left the cluster and its thread has ended. This is the last event."""

    acknowledged: int
    """Number of members that have acknowledged this node's departure; 0 if the node did not announce it."""
    why: str
    """Reason for the stop: ``left``, ``closed``, ``blocked`` (the application did not call ``beat``), ``banned``, or an error
    message."""


Event = (
    ViewChanged
    | Suspected
    | BroadcastReceived
    | BroadcastsLost
    | Subscribed
    | StreamInterrupted
    | MessageReceived
    | MessagesUnconfirmed
    | DeliveryStalled
    | RequestReceived
    | ReplyReceived
    | RequestFailed
    | Writable
    | Flushed
    | PartitionSuspected
    | PartitionEnded
    | Hidden
    | Unhidden
    | Paused
    | Blocked
    | Unblocked
    | Equivocation
    | IdentityConflict
    | Refused
    | Joined
    | Alone
    | JoinProblem
    | LinkOffered
    | LogFailed
    | Stopped
)
"""Any event of a cluster node."""


class Tags(Mapping[str, str]):
    """Tags of a member: an immutable mapping that equals a dict with the same items, and can be hashed and pickled."""

    __slots__ = ("_pairs",)

    def __init__(self, pairs: Mapping[str, str] | None = None) -> None:
        self._pairs = dict(pairs or {})

    def __getitem__(self, name: str) -> str:
        return self._pairs[name]

    def __contains__(self, name: object) -> bool:
        return name in self._pairs

    def get[T](self, key: str, default: T = None) -> str | T:  # type: ignore[assignment]
        return self._pairs.get(key, default)

    def items(self) -> ItemsView[str, str]:
        return self._pairs.items()

    def __iter__(self) -> Iterator[str]:
        return iter(self._pairs)

    def __len__(self) -> int:
        return len(self._pairs)

    def __hash__(self) -> int:
        return hash(frozenset(self._pairs.items()))

    def __reduce__(self) -> tuple[object, ...]:
        return Tags, (self._pairs,)

    def __repr__(self) -> str:
        return f"Tags({self._pairs!r})"


@dataclass(frozen=True, slots=True)
class Member:
    """Member of the cluster, as this node sees it."""

    node_id: str
    status: Status
    """Status as this node sees it: ``proven_status``, or this node's own verdict on a member that does not answer while too few
    others are left to confirm that. A ``hidden`` member is shown as unreachable, also to itself."""
    suspected: bool
    """Whether the member does not answer this node's probes. Other nodes may still reach the member."""
    incarnation: int
    name: str
    address: str | None
    """``host:port`` for gossip; None until the member's record has arrived."""
    region: str
    zone: str
    load: int
    """Load in thousandths of the member's capacity."""
    sessions: int
    draining: bool
    last_heartbeat: float
    """Time when this node last received a packet directly from the member, on the clock of ``time.monotonic``; 0.0 for never."""
    rtt: float | None
    """Smoothed round-trip time to the member's zone, in seconds; None without a measurement."""
    takes_links: bool = True
    """Whether the member has announced that it accepts links (TCP connections for messages about rooms)."""
    proven_status: Status = "alive"
    """Status by the signed records and failure certificates that all members share, without this node's own verdict. Use it for
    decisions on which nodes must agree. Like ``status``, it shows a member's return after a delay."""
    tags: Tags = field(default_factory=Tags)
    """Tags that the member has published. While new tags above 255 bytes are being fetched, these are the previous ones."""
    hidden: bool = False
    """Whether the member answers again after a failure, but is still shown as unreachable until it is stable. For this member
    itself: whether the others show it as unreachable."""


@dataclass(frozen=True, slots=True)
class Reachability:
    """Reachability of the members, as this node sees it. Ids are sorted."""

    members: int
    """Number of members that are alive or unreachable, including this node."""
    suspected: tuple[str, ...]
    """Members that do not answer this node's probes, but are still shown as alive."""
    unreachable: tuple[str, ...]
    """Other members that are shown as unreachable, including hidden ones."""
    dead: tuple[str, ...]
    partition_suspected: bool
    seeds: str
    """State of the join: ``none`` (no seeds given), ``asking``, ``silent`` (three rounds
    unanswered, still asking) or ``joined``."""
