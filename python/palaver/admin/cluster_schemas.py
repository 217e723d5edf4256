"""Requests and responses of the admin API about the cluster."""

from typing import Annotated, Any, Literal

from msgspec import Meta

from palaver.protocol.types import Params, Result

MemberStatus = Literal["alive", "suspect", "unreachable", "dead", "left", "banned"]
Encoded = Annotated[str, Meta(min_length=1, max_length=2_048, pattern="^[A-Za-z0-9+/=]*$")]
"""Base64 text of a ban or of a change to the cluster's admission keys, signed by the cluster's authority."""


class ClusterView(Result):
    """State of this node in the cluster."""

    node_id: str
    name: str
    cluster: str
    address: str
    """Gossip address as host:port."""
    public_key: str
    state: Literal["member", "alone", "left", "banned"]
    """Membership of this node. "alone": no seed or known member has responded. "banned": its key is banned permanently."""
    incarnation: int
    members: int
    """Number of alive and unreachable members, including this node."""
    suspected: list[str]
    unreachable: list[str]
    dead: list[str]
    partition_suspected: bool
    admission: Literal["open", "keys", "authorities"]
    ticket_ends: int | None
    """Expiry of this node's admission ticket, in seconds since the Unix epoch; null if the cluster needs no ticket."""
    seeds: list[str]
    root: str
    """Hash of the membership list. Two nodes have the same hash exactly if they agree on all members."""
    voters: list[str] = []
    """Names of the machines that count for the majority."""
    missing_voters: list[str] = []
    """Names of the voters that this node does not reach."""
    leader: str = ""
    """Name of the voter that decides about leases. Omitted if this node knows none, or if the cluster needs none."""
    cluster_id: str = ""
    """Random id that the cluster got at its founding. Omitted before, and for workers that form a cluster by themselves."""
    hidden: list[str] = []
    """Members that answer again, but stay in `unreachable` until they are stable, and this node while the others list it so."""


class MemberView(Result):
    """A member of the cluster in the view of the answering node."""

    node_id: str
    name: str
    status: MemberStatus
    suspected: bool
    """Whether the member fails to answer this node's probes, while no other node has confirmed the failure."""
    incarnation: int
    address: str | None
    region: str
    zone: str
    load: int
    """Load in thousandths of the capacity."""
    sessions: int
    draining: bool
    heard_s: float | None
    """Seconds since the last direct message from the member; null if there was none."""
    rtt_ms: float | None
    """Smoothed round-trip time to the member's zone, in milliseconds."""
    self: bool
    scarcest_resource: str = ""
    """Resource that `load` refers to, such as cpu or sessions. Omitted if the member has not announced one."""
    full: bool = False
    """Whether new rooms and calls avoid the member because of its load."""
    vote: Literal["", "voter", "leader"] = ""
    """Role of the member in the majority. Omitted unless the member votes for its machine, and has a link with this node."""
    hidden: bool = False
    """Whether the member answers again, but keeps the status "unreachable" until it is stable. For the answering node itself:
    whether the others list it as unreachable."""


class MemberPage(Result):
    members: list[MemberView]
    cursor: str | None


class RttView(Result):
    node_id: str
    name: str
    rtt_ms: float | None


class ReachabilityView(Result):
    """Members that this node suspects, cannot reach or considers dead, and the state of its seeds."""

    members: int
    suspected: list[str]
    unreachable: list[str]
    dead: list[str]
    partition_suspected: bool
    seeds: Literal["none", "asking", "silent", "joined"]
    findings: list[str]
    """Summary of the other fields for operators, one sentence per finding."""
    hidden: list[str] = []
    """Members that answer again, but stay in `unreachable` until they are stable, and this node while the others list it so."""


class DiagnosticReportView(Result):
    subject: str
    healthy: bool
    findings: list[str]


class DiagnosticsView(Result):
    reports: list[DiagnosticReportView]
    counters: dict[str, float]


class LeaveView(Result):
    acknowledged: int
    """Number of members that have acknowledged the departure."""


class ForceLeaveView(Result):
    node_id: str
    status: MemberStatus
    """Status of the member after the operation. A member that still responds keeps its status."""
    lost_vote: bool = False
    """Whether the answering node lacked a majority, and has removed the member's machine from the voters."""


class ClusterEvent(Result):
    number: int
    time: float
    """Time in seconds since the Unix epoch."""
    kind: str
    facts: dict[str, Any]


class ClusterEventPage(Result):
    events: list[ClusterEvent]


class CredentialsBody(Params, forbid_unknown_fields=True):
    notices: Annotated[
        list[Encoded],
        Meta(
            max_length=1_000,
            description="Notices written by `palaver cluster keys`, in base64, in their original order.",
        ),
    ] = []
    ban: Annotated[Encoded | None, Meta(description="A ban signed by an authority, in base64.")] = None


class CredentialsUpdateResult(Result):
    taken: int
