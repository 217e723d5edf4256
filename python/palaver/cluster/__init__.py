"""Cluster membership: discovery, admission, and the state of other nodes.

Names that may need third-party packages are imported on first use, so that the others work with the core alone.
"""

from typing import TYPE_CHECKING

from palaver.base.lazy_imports import lazy_getattr
from palaver.cluster.membership.cluster import Cluster
from palaver.core import (
    BroadcastBuffer,
    FailureDetector,
    FanoutStrategy,
    GossipBackoff,
    GossipEnvelope,
    GossipMessage,
    GossipStrategy,
    KeyManager,
    MembershipTable,
    MessageCache,
    Node,
    NodeMetadata,
    ProductionNode,
    StateStore,
    WriteAheadLog,
)
from palaver.core.metrics_tracker import MetricsTracker

if TYPE_CHECKING:
    from palaver.cluster.links.tcp import ClusterLinks
    from palaver.cluster.membership.authority import Authority
    from palaver.cluster.membership.bootstrap import BootstrapConfig
    from palaver.cluster.membership.identity import IdentityStore
    from palaver.cluster.membership.invitation import Invitation, read_invitation
    from palaver.cluster.membership.journal import EventJournal
    from palaver.cluster.membership.manager import ClusterManager
    from palaver.cluster.membership.member import ClusterMember, Vitals
    from palaver.cluster.membership.memory_transport import MemoryNetwork, MemoryTransport
    from palaver.cluster.membership.notice import NoticeError
    from palaver.cluster.membership.transport import Transport, TransportError
    from palaver.cluster.membership.udp_transport import UdpTransport
    from palaver.observe import DiagnosticTool, MetricsExporter
else:
    __getattr__ = lazy_getattr(
        {
            "palaver.cluster.membership.authority": ["Authority"],
            "palaver.cluster.membership.bootstrap": ["BootstrapConfig"],
            "palaver.cluster.membership.identity": ["IdentityStore"],
            "palaver.cluster.membership.invitation": ["Invitation", "read_invitation"],
            "palaver.cluster.membership.journal": ["EventJournal"],
            "palaver.cluster.membership.manager": ["ClusterManager"],
            "palaver.cluster.membership.member": ["ClusterMember", "Vitals"],
            "palaver.cluster.membership.memory_transport": ["MemoryNetwork", "MemoryTransport"],
            "palaver.cluster.membership.notice": ["NoticeError"],
            "palaver.cluster.membership.transport": ["Transport", "TransportError"],
            "palaver.cluster.membership.udp_transport": ["UdpTransport"],
            "palaver.cluster.links.tcp": ["ClusterLinks"],
            "palaver.observe": ["DiagnosticTool", "MetricsExporter"],
        }
    )

__all__ = [
    "Authority", "BootstrapConfig", "BroadcastBuffer", "Cluster", "ClusterLinks", "ClusterManager", "ClusterMember",
    "DiagnosticTool", "EventJournal", "FailureDetector", "FanoutStrategy", "GossipBackoff", "GossipEnvelope",
    "GossipMessage", "GossipStrategy", "IdentityStore", "Invitation", "KeyManager", "MembershipTable", "MemoryNetwork",
    "MemoryTransport", "MessageCache", "MetricsExporter", "MetricsTracker", "Node", "NodeMetadata", "NoticeError",
    "ProductionNode", "StateStore", "Transport", "TransportError", "UdpTransport", "Vitals", "WriteAheadLog",
    "read_invitation",
]  # fmt: skip
