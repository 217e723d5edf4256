"""Cluster membership: discovery, admission, and the state of other nodes.

Names that may need third-party packages are imported on first use, so that the others work with the core alone.
"""

from typing import TYPE_CHECKING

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
from palaver.gossip.cluster import Cluster
from palaver.lazy_imports import lazy_getattr

if TYPE_CHECKING:
    from palaver.gossip.authority import Authority
    from palaver.gossip.bootstrap import BootstrapConfig
    from palaver.gossip.identity import IdentityStore
    from palaver.gossip.invitation import Invitation, read_invitation
    from palaver.gossip.journal import EventJournal
    from palaver.gossip.manager import ClusterManager
    from palaver.gossip.member import ClusterMember, Vitals
    from palaver.gossip.memory_transport import MemoryNetwork, MemoryTransport
    from palaver.gossip.notice import NoticeError
    from palaver.gossip.transport import Transport, TransportError
    from palaver.gossip.udp_transport import UdpTransport
    from palaver.links.tcp import ClusterLinks
    from palaver.observe import DiagnosticTool, MetricsExporter
else:
    __getattr__ = lazy_getattr(
        {
            "palaver.gossip.authority": ["Authority"],
            "palaver.gossip.bootstrap": ["BootstrapConfig"],
            "palaver.gossip.identity": ["IdentityStore"],
            "palaver.gossip.invitation": ["Invitation", "read_invitation"],
            "palaver.gossip.journal": ["EventJournal"],
            "palaver.gossip.manager": ["ClusterManager"],
            "palaver.gossip.member": ["ClusterMember", "Vitals"],
            "palaver.gossip.memory_transport": ["MemoryNetwork", "MemoryTransport"],
            "palaver.gossip.notice": ["NoticeError"],
            "palaver.gossip.transport": ["Transport", "TransportError"],
            "palaver.gossip.udp_transport": ["UdpTransport"],
            "palaver.links.tcp": ["ClusterLinks"],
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
