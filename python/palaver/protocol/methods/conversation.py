"""Params and results of ConversationHandler: messages, and the properties of participants and rooms."""

from typing import Annotated, Any, Final, Literal

from msgspec import Meta

from palaver.protocol.types import (
    AttributeValue,
    ChatSetting,
    Count,
    DisplayName,
    Label,
    ListedPeers,
    Name,
    Params,
    Result,
    WideName,
)

MAX_DATA: Final = 16 * 1024
"""Maximum size of a message's data as JSON, in bytes."""

Changes = Annotated[
    dict[Label, AttributeValue | None],
    Meta(max_length=64, description="Attributes to set, or to remove with null. Others stay unchanged."),
]


class FirstReply(Params):
    at: Annotated[int, Meta(ge=1, le=2**53, description="Milliseconds since the Unix epoch.")]


class SendMessage(Params):
    topic: Name
    data: Annotated[Any, Meta(description=f"Text or any other JSON value, up to {MAX_DATA // 1024} KiB.")]
    to: Annotated[
        Annotated[list[Name], Meta(min_length=1, max_length=1000)] | Literal["moderators"] | None,
        Meta(description="Peer ids of the recipients. Omitted: everybody."),
    ] = None
    keep: Annotated[bool, Meta(description="Whether to retain the message for participants who join later.")] = False
    lossy: Annotated[bool, Meta(description="Whether slow recipients may miss the message.")] = False
    id: Annotated[Name | None, Meta(description="Messages with the same id are delivered once.")] = None
    # An object, because the fast path skips unknown scalars.
    repeats: Annotated[
        FirstReply | None, Meta(description="Earlier reply, if you repeat a message after a resume.")
    ] = None


class SendMessageResult(Result):
    id: str
    at: Annotated[int, Meta(description="Milliseconds since the Unix epoch.")]


class DeleteMessages(Params):
    identity: Annotated[WideName, Meta(description="Identity of the sender, who may have left.")]
    id: Annotated[Name | None, Meta(description="Id of one message. Omitted: all messages of the sender.")] = None


class UpdatePeer(Params):
    peer: Annotated[Name | None, Meta(description="Peer id of the participant. Default: your own.")] = None
    name: DisplayName | None = None
    attributes: Changes = {}


class UpdatePeerResult(Result):
    version: int
    name: str = ""
    attributes: dict[str, str] = {}


class UpdateRoom(Params):
    attributes: Changes = {}
    max_peers: Annotated[Count | None, Meta(description="Maximum number of participants; 0: the node's limit.")] = None
    if_version: Count | None = None
    listed_peers: ListedPeers = None
    chat: ChatSetting = None
