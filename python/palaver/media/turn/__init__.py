"""Built-in STUN and TURN server. Imported only if `turn.enabled` is set at this node or at another one of its cluster."""

from palaver.media.turn.service import ClusterNode as ClusterNode
from palaver.media.turn.service import TurnService as TurnService
