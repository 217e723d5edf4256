"""Native gossip core, usable on its own: ``from palaver.core import MembershipTable``. The manual is ``_native.pyi``."""
# ruff: noqa: F403, F405 - __all__ has the names

try:
    from palaver.core._native import *
except ModuleNotFoundError as error:
    if error.name != "palaver.core._native":
        raise
    raise ImportError(
        "palaver's native core has not been built for this Python: run make setup in the source tree,"
        " or install a wheel, which make wheel makes",
        name=error.name,
    ) from None

from palaver.core import pickling  # noqa: F401 - registers the refusals
from palaver.core.async_cluster import AsyncCluster, ClusterOptions
from palaver.core.blocking_cluster import BlockingCluster
from palaver.core.errors import *
from palaver.core.events import *
from palaver.core.shared_map import MapChanges, SharedMap
from palaver.core.subscription import Subscription
from palaver.core.types import *
from palaver.errors import PalaverError

__all__ = [
    "Alone", "ArgumentError", "AsyncCluster", "Beat", "Blocked", "BlockingCluster", "BroadcastBuffer",
    "BroadcastReceived", "BroadcastsLost", "CapacityError", "Change", "ClusterDriver", "ClusterOptions", "CoreError",
    "DecodeError", "DeliveryStalled", "EngineSetting", "Equivocation", "Event", "FailureDetector", "FanoutStrategy",
    "Flushed", "GossipBackoff", "GossipEnvelope", "GossipMessage", "GossipStrategy", "Hidden", "IdentityConflict",
    "JoinProblem", "Joined", "KeyManager", "LinkOffered", "LogFailed", "MapChanges", "Member", "MemberChange", "Members",
    "MembershipTable", "Merged", "MessageCache", "MessageReceived", "MessagesUnconfirmed", "Node", "NodeMetadata",
    "NodeRecord", "Opened", "PairwiseLinks", "PalaverError", "PartitionEnded", "PartitionSuspected", "Paused",
    "Priority", "ProductionNode", "Reachability", "Refused", "ReplayGuard", "ReplyReceived", "RequestError",
    "RequestFailed", "RequestReceived", "Row", "SharedMap", "SignatureError", "State", "StateStore", "Status",
    "Stopped", "StoppedError", "StreamInterrupted", "StreamStart", "Subscribed", "Subscription", "Suspected", "Tags",
    "Unblocked", "Unhidden", "ViewChanged", "Writable", "WriteAheadLog", "node_id_of", "rendezvous", "sign_ban",
    "sign_ticket",
]  # fmt: skip

# The package palaver-core omits the rest of this file.
__all__ += ["simulate", "simulation_scenarios"]
