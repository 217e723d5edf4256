"""Exports of the package palaver-core, whose build appends the second part of this file to `palaver/core/__init__.py`.

In a source tree, this module stands in for that package, so that examples/core also runs there. No wheel contains this file.
"""
# ruff: noqa: F403

from palaver.core import *
from palaver.core import __all__ as _core_names

__all__ = [*_core_names]

# The package palaver-core adds the rest of this file.
from typing import TYPE_CHECKING

from palaver.cluster.membership.bootstrap import BootstrapConfig
from palaver.cluster.membership.cluster import Cluster
from palaver.cluster.membership.manager import ClusterManager
from palaver.cluster.membership.memory_transport import MemoryNetwork, MemoryTransport
from palaver.cluster.membership.transport import Transport, TransportError
from palaver.cluster.membership.udp_transport import UdpTransport
from palaver.core.metrics_tracker import MetricsTracker
from palaver.errors import SettingsError
from palaver.observe.diagnostic_tool import DiagnosticTool

__all__ += [
    "BootstrapConfig", "Cluster", "ClusterManager", "DiagnosticTool", "MemoryNetwork", "MemoryTransport", "MetricsTracker",
    "SettingsError", "Transport", "TransportError", "UdpTransport",
]  # fmt: skip

if not TYPE_CHECKING:  # type checkers would accept any name

    def __getattr__(name: str) -> object:
        if name == "MetricsExporter":
            raise ImportError(
                "MetricsExporter needs prometheus_client, so it is in palaver.cluster of the package palaver-rtc;"
                " with palaver-core, read node.metrics.counters and node.metrics.get_summary()"
            )
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
