"""State that lets a forwarded client continue at a new room owner without reconnecting. The client notices only a pause."""

from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct, UnsetType

from palaver.native import RequestTracker
from palaver.protocol.codec import JSON, MSGPACK, codec_of, payload_of
from palaver.protocol.request import is_id


class _RequestFields(Struct):
    """Id of a client's request, the only field that is decoded to track unanswered requests."""

    id: int | str | UnsetType = UNSET


class _IdField(Struct):
    id: str
    ticket: str = ""


class _ReplyResult(Struct):
    """Fields of a join reply's result that a forwarded client needs to continue at a new room owner."""

    session: _IdField | str | UnsetType = UNSET
    """Session in a reply's result. Only the reply to a join has an object here, from which ResumePoint takes the session id."""
    room: _IdField | str | UnsetType = UNSET
    seq: int = 0


class _EventParams(Struct):
    seq: int | None = None
    """None for an event that the room's log does not keep."""


class _MessageFields(Struct):
    """Fields of a reply or event that are decoded to track a forwarded client's answered requests and last event."""

    id: int | str | None = None
    result: _ReplyResult | UnsetType = UNSET
    params: _EventParams | UnsetType = UNSET


_READERS: Final[dict[bool, tuple[Any, Any]]] = {
    False: (
        msgspec.json.Decoder(_RequestFields).decode,
        msgspec.json.Decoder(_MessageFields | list[_MessageFields]).decode,
    ),
    True: (
        msgspec.msgpack.Decoder(_RequestFields).decode,
        msgspec.msgpack.Decoder(_MessageFields | list[_MessageFields]).decode,
    ),
}
"""Decoders for requests and for the owner's messages, for JSON (False) and MessagePack (True)."""


def tracked_frames(frames: list[bytes]) -> list[bytes]:
    """Return the frames that a ResumePoint must record: all except the numbered events that another one follows."""
    _, decode = _READERS[codec_of(frames[0]) is MSGPACK]
    messages = [decode(payload_of(frame)) for frame in frames]
    is_event = [
        type(message) is not list and message.params is not UNSET and message.params.seq is not None
        for message in messages
    ]
    return [
        frame
        for frame, this, following in zip(frames, is_event, [*is_event[1:], False], strict=True)
        if not (this and following)
    ]


class ResumePoint(RequestTracker):
    """Point from which a forwarded client continues when its room moves to another node.

    Consists of the session, the last event that the client has received, and the requests that must be repeated. The native base
    class tracks ordinary JSON messages; this class decodes all others.
    """

    __slots__ = ("_decode_messages", "_decode_request", "binary", "room", "session", "ticket")

    def __init__(self, session: str, binary: bool) -> None:
        self.binary = binary
        self.session = session
        self.ticket = ""
        """Resume ticket that the client has received on this socket."""
        self.room = ""
        """Id of the room that the client has joined; empty before the join."""
        self._decode_request, self._decode_messages = _READERS[binary]

    def record_request(self, message: bytes) -> None:
        """Remember a message from the client until the requests in it are answered."""
        if self.keep_plain(message):
            return
        try:
            id = self._decode_request(message).id
        except msgspec.DecodeError, RecursionError, ValueError:  # a batch or an invalid request
            requests, _ = (MSGPACK if self.binary else JSON).requests(message)
            for request in requests:
                if request.id is not UNSET:
                    self.keep(request.id, message)
        else:
            if id is not UNSET:
                self.keep(id if is_id(id) else None, message)

    def record_frame(self, frame: bytes) -> None:
        """Update the last event and the unanswered requests from a frame that is sent to the client."""
        if self.hear_plain(frame):
            return
        messages = self._decode_messages(payload_of(frame))
        for reply in messages if type(messages) is list else (messages,):
            if reply.params is not UNSET:
                self.last_seq = self.last_seq if reply.params.seq is None else reply.params.seq
                continue
            self.unanswered.pop(reply.id, None)
            if reply.result is not UNSET and type(reply.result.session) is _IdField:
                self.session, self.last_seq = reply.result.session.id, reply.result.seq
                self.ticket = reply.result.session.ticket
                if type(reply.result.room) is _IdField:
                    self.room = reply.result.room.id

    def take_unanswered(self) -> list[bytes]:
        """Return and clear the client's unanswered requests, in order, so that they can be repeated at the room's new owner.

        Notifications are excluded.
        """
        unanswered = [*dict.fromkeys(self.unanswered.values())]
        self.unanswered.clear()
        return unanswered
