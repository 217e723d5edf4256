"""Classes of the core that refuse `pickle` and `copy`, each with the reason. Classes that are values define `__reduce__`."""

import copyreg
from typing import Any, Final, NoReturn

from palaver.core import _native
from palaver.core.async_cluster import AsyncCluster
from palaver.core.blocking_cluster import BlockingCluster
from palaver.core.shared_map import MapChanges, SharedMap
from palaver.core.subscription import Subscription

REASONS: Final[dict[type, str]] = {
    _native.KeyManager: "a copy would spread the private key; pass get_private_key() to KeyManager() if you need one",
    **dict.fromkeys(
        (_native.PairwiseLinks, _native.ProductionNode, _native.NodeTable),
        "a copy would spread secret keys and repeat nonces",
    ),
    **dict.fromkeys((AsyncCluster, BlockingCluster, _native.ClusterDriver), "it owns a thread and sockets"),
    **dict.fromkeys(
        (SharedMap, MapChanges, _native.MapReplica), "it belongs to a running member; use dict(shared.items())"
    ),
    **dict.fromkeys((Subscription, _native.TopicReader, _native.BroadcastRun), "it belongs to a running member"),
    **dict.fromkeys((_native.StateStore, _native.WriteAheadLog), "it owns locked files; pass the path instead"),
    **dict.fromkeys((_native.MessageCache, _native.ReplayGuard), "each copy would accept the same message once more"),
    **dict.fromkeys((_native.FanoutStrategy, _native.GossipStrategy), "a copy would repeat the same random choices"),
    **dict.fromkeys(
        (_native.BroadcastBuffer, _native.FailureDetector, _native.GossipBackoff),
        "it tracks the traffic of one running node; create a new one",
    ),
}


def refuse(instance: object) -> NoReturn:
    """Raise TypeError with the reason why `instance` cannot be copied."""
    raise TypeError(f"cannot pickle or copy a {type(instance).__name__}: {REASONS[type(instance)]}")


def _prepare_subclass(cls: Any, /, **options: Any) -> None:
    """Keep the arguments of a subclass's `__init__` from the native constructor, and its type and attributes in copies."""
    base = next(base for base in _PLACEHOLDERS if issubclass(cls, base))
    super(base, cls).__init_subclass__(**options)
    if cls.__new__ is base.__new__:
        cls.__new__ = staticmethod(lambda cls, /, *_, **__: base.__new__(cls, *_PLACEHOLDERS[base]))
    if cls.__reduce__ is _native.Node.__reduce__:
        cls.__reduce__ = lambda self: (base.__new__, (type(self), *base.__reduce__(self)[1]), self.__getstate__())


_PLACEHOLDERS: Final[dict[Any, Any]] = {
    _native.Node: ["unnamed"],
    _native.GossipStrategy: [],
    _native.FailureDetector: [],
}
for _base in _PLACEHOLDERS:
    _base.__init_subclass__ = classmethod(_prepare_subclass)
for _class in REASONS:
    copyreg.pickle(_class, refuse)

# The package palaver-core omits the rest of this file.
_NODE_REASONS: Final[dict[type, str]] = {
    **dict.fromkeys((_native.EncryptedLinkPipe, _native.TlsServerConfig, _native.TlsHandshake), REASONS[_native.PairwiseLinks]),
    **dict.fromkeys((_native.LoadRun, _native.RaftReplica, _native.TurnServer), REASONS[_native.ClusterDriver]),
    **dict.fromkeys(
        (
            _native.ClientProxy, _native.ClientTrafficLink, _native.EventLogTail, _native.FastPath,
            _native.FastPathContext, _native.FrameParser, _native.HeartbeatReplyCache, _native.HeartbeatReplyContext,
            _native.Histogram, _native.OfferAnswer, _native.Outbox, _native.Outboxes, _native.RateLimit,
            _native.RelayReplicationQueue, _native.RequestTracker, _native.RoomEventListener,
            _native.InputCounters, _native.ProcessStallDetector, _native.SocketReader,
            _native.HalfOpenCounts, _native.HandshakePool, _native.SocketPoller, _native.SocketStream,
        ),
        "it belongs to the message path of a running node",
    ),
}  # fmt: skip
REASONS.update(_NODE_REASONS)
for _class in _NODE_REASONS:
    copyreg.pickle(_class, refuse)
