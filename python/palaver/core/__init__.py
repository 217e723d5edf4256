"""Native gossip core, usable on its own: ``from palaver.core import MembershipTable``. The manual is ``_native.pyi``.

The names of `palaver.native` are also exported, but only for programs of earlier releases (docs/building-on.md).
"""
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

from palaver.core import _native
from palaver.core.aliases import Desk, Ferry, Passage, Presence
from palaver.core.errors import *
from palaver.core.events import *
from palaver.core.types import *

__all__ = [
    "Alone",
    "ArgumentError",
    "Blocked",
    "BroadcastReceived",
    "BroadcastsLost",
    "CapacityError",
    "Change",
    "CoreError",
    "DecodeError",
    "Desk",
    "Equivocation",
    "Event",
    "Ferry",
    "FrameError",
    "IdentityConflict",
    "Joined",
    "LinkOffered",
    "LogFailed",
    "MediaKind",
    "Member",
    "MemberChange",
    "Members",
    "MessageSizeError",
    "PartitionEnded",
    "PartitionSuspected",
    "Passage",
    "Paused",
    "Presence",
    "Priority",
    "Reachability",
    "Refused",
    "Row",
    "SignatureError",
    "Status",
    "Stopped",
    "StoppedError",
    "Suspected",
    "Unblocked",
    "ViewChanged",
]
__all__ += _native.__all__
