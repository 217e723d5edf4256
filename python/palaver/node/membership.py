"""Membership of a node in a cluster, by gossip or over NATS (cluster.nats)."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from msgspec.structs import replace

from palaver.base.net.host_and_port import split_address
from palaver.cluster import ClusterMember, Vitals
from palaver.cluster.links.identity_query import TwinReplacement
from palaver.cluster.links.nats.client import require_client
from palaver.cluster.links.port import Links, LinkTrafficStats, NodeIncarnation
from palaver.cluster.links.tickets import TicketGate
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.cluster.membership.identity import IdentityStore, workers_share_invitation
from palaver.cluster.membership.invitation import Invitation
from palaver.core import events
from palaver.node.gossip_membership import GossipMembership
from palaver.settings import ClusterSettings, Settings
from palaver.settings.addresses import ANY_ADDRESS, url_host
from palaver.settings.workers import Worker, machine_directory

if TYPE_CHECKING:
    from palaver.cluster.links.nats.member import NatsMembership


class Membership(Protocol):
    """Common interface of a node's membership by gossip (GossipMembership) and over NATS (NatsMembership)."""

    node_id: str
    name: str
    keeper: NodeCredentialManager
    replacement: TwinReplacement

    @property
    def address(self) -> str:
        """Address at which this node communicates with the others."""

    @property
    def advertised(self) -> str:
        """Address as `host:port` under which other machines reach this one, or empty if unknown."""

    @property
    def may_know_others(self) -> bool:
        """Whether there may be other members that have not answered yet, as when seeds are configured."""

    @property
    def may_found_soon(self) -> bool:
        """Whether at most a short wait keeps this machine from founding a cluster."""

    async def find_twin(self) -> bool:
        """Return whether another process runs with this node's key. If so, the node is displaced until `start` is called."""

    async def leave_for_twin(self) -> None:
        """Leave the cluster, so that the twin that has requested a drain can join. The node is displaced from then on."""

    async def start(self) -> None: ...
    async def close(self) -> None: ...
    def members(self) -> list[events.Member]:
        """Return all known members, possibly including this node."""

    def member(self, node: str) -> events.Member | None: ...
    def on_event(self, watcher: Callable[[events.Event], None]) -> None:
        """Call the watcher for cluster events, at least for ViewChanged, Joined and Alone."""

    def why_alone(self) -> str | None: ...
    def why_not_founding(self) -> str | None:
        """Return why this node may not found a cluster without having met another machine, or None if it may."""

    def why_displaced(self) -> str | None:
        """Return why another process has this node's place in the cluster, or None. A displaced node must not serve or vote."""

    @property
    def is_banned(self) -> bool:
        """Whether an authority has banned this node."""

    async def accept_notice(self, payload: bytes) -> None:
        """Apply a signed update from the cluster's authority, such as new keys, and forward it to all members."""

    async def renew(self, invitation: Invitation) -> None:
        """Store and announce the ticket of a renewed invitation. Raises SettingsError."""

    def reconfigure(self, settings: ClusterSettings) -> None: ...


class InterNodeLinks(Links, Protocol):
    """Links to other nodes, over TCP or NATS, that carry messages about rooms and report traffic statistics."""

    tickets: TicketGate

    def figures(self) -> Sequence[LinkTrafficStats]: ...
    def totals(self) -> dict[str, int]: ...
    async def stop(self) -> None: ...
    def is_running(self, member: NodeIncarnation) -> bool:
        """Return whether a member's process gives signs of life besides its link, as it does while only its event loop stalls."""


def create_membership(
    settings: Settings, name: str, vitals: Callable[[], Vitals], *, is_new: bool = False, worker: Worker | None = None
) -> Membership:
    """Create the membership. `is_new`: start a new cluster without stored state.

    Raises SettingsError for unusable credentials, and StartError if the NATS client is not installed.
    """
    cluster = settings.cluster
    directory = Path(settings.node.state_dir) / "cluster" if settings.node.state_dir and not is_new else None
    if directory and worker and workers_share_invitation(cluster, machine := machine_directory(settings, worker)):
        # The first worker is the member that the machine is without workers, and stores the renewed tickets of all.
        directory = machine / "cluster"
        if worker.number > 1 and cluster.secret:
            directory = IdentityStore(directory).prepare_worker_key(worker.number)
        elif worker.number > 1:
            directory = IdentityStore(directory).prepare_worker(worker.number)
            cluster = replace(cluster, invitation="", admission="authorities")
    if not cluster.nats:
        region = settings.node.region
        return GossipMembership(cluster, name=name, region=region, directory=directory, vitals=vitals, worker=worker)
    require_client("cluster", cluster)
    from palaver.cluster.links.nats.member import NatsMembership

    host = settings.gateway.host
    reached_at = cluster.advertise or ("" if host in ANY_ADDRESS else f"{url_host(host)}:0")
    return NatsMembership(cluster, name=name, directory=directory, reached_at=reached_at, worker=worker)


def links_of(membership: Membership) -> InterNodeLinks:
    """Return the TCP or NATS links that belong to a started membership."""
    if isinstance(membership, GossipMembership):
        return membership.open_links()
    return _over_nats(membership).open_links()


def machines_of(membership: Membership) -> dict[str, str]:
    """Return an id of the machine of this node and of each member whose machine is known, by node id."""
    if not isinstance(membership, ClusterMember):
        return _over_nats(membership).machines()
    hosts = {member.node_id: host_of(member.address) for member in membership.members() if member.address}
    return hosts | {membership.node_id: host_of(membership.advertised)}


def host_of(address: str) -> str:
    """Return the host of `host:port`, without the brackets of an IPv6 address."""
    return split_address(address)[0]


def _over_nats(membership: Membership) -> NatsMembership:
    from palaver.cluster.links.nats.member import NatsMembership

    assert isinstance(membership, NatsMembership), "a membership uses either gossip or NATS"
    return membership
