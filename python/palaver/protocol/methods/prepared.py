"""Requests of the admin API that configure a room before its first join: opening times, lock, and lifetime when empty."""

from typing import Annotated

from msgspec import UNSET, Meta, UnsetType

from palaver.protocol.methods.conversation import UpdateRoom
from palaver.protocol.methods.room_admin import LockRoom
from palaver.protocol.types import Attributes, CallKind, ChatSetting, Count, ListedPeers, Params, WideName

Time = Annotated[float, Meta(ge=0, le=1e11)]
"""Time in seconds since the Unix epoch. The upper limit rejects values that are mistakenly in milliseconds."""
OpensAt = Annotated[
    Time | None,
    Meta(description="Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`)."),
]
EndsAt = Annotated[
    Time | None,
    Meta(description="Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`)."),
]
EmptyS = Annotated[
    Annotated[float, Meta(ge=0, le=30 * 86_400)] | None,
    Meta(description="Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`."),
]


class PrepareRoom(Params):
    id: WideName
    attributes: Attributes = {}
    max_peers: Annotated[Count | None, Meta(description="Maximum number of participants; 0: the node's limit.")] = None
    lock: LockRoom | None = None
    call: Annotated[CallKind | None, Meta(description="Omitted: the first participant chooses.")] = None
    opens_at: OpensAt = None
    ends_at: EndsAt = None
    empty_s: EmptyS = None
    listed_peers: ListedPeers = None
    chat: ChatSetting = None


class ChangeRoomSettings(UpdateRoom):
    """Admin API request that changes a room. null resets a setting.

    The lock, call topology and times can only be changed for rooms that were configured in advance.
    """

    lock: LockRoom | UnsetType | None = UNSET
    call: CallKind | UnsetType | None = UNSET
    opens_at: OpensAt | UnsetType = UNSET
    ends_at: EndsAt | UnsetType = UNSET
    empty_s: EmptyS | UnsetType = UNSET
