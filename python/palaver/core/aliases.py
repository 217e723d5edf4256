# The package palaver-core omits the rest of this file.
"""Former names of the classes and functions in `palaver.native`, which `palaver.core` exports for existing programs."""

from collections.abc import Callable
from typing import Any, Self

from palaver.core import _native

__all__ = [
    "ClientLink", "Desk", "Dialogue", "FastPaths", "Ferry", "HeartbeatCache", "HeartbeatCaches", "LinkPipe", "Listener",
    "LogTail", "Passage", "Presence", "RelayCopies", "mend_text", "tell_all",
]  # fmt: skip

ClientLink = _native.ClientTrafficLink
Dialogue = _native.RequestTracker
FastPaths = _native.FastPathContext
HeartbeatCache = _native.HeartbeatReplyCache
HeartbeatCaches = _native.HeartbeatReplyContext
LinkPipe = _native.EncryptedLinkPipe
Listener = _native.RoomEventListener
LogTail = _native.EventLogTail
RelayCopies = _native.RelayReplicationQueue
mend_text = _native.replace_lone_surrogates
tell_all = _native.broadcast_event


class Desk(HeartbeatCaches):
    """Former name of HeartbeatReplyContext."""


class Ferry(ClientLink):
    """Former name of ClientTrafficLink, with its former attribute names."""

    def __new__(
        cls, member: object, send: Callable[[bytes], object], pipe: LinkPipe | None, copies: dict[str, Any]
    ) -> Self:
        return super().__new__(cls, member, send, pipe, copies)

    @property
    def visitors(self) -> dict[int, Any]:
        return self.remote_clients

    @property
    def passages(self) -> dict[int, _native.ClientProxy]:
        return self.proxies


class Passage(_native.ClientProxy):
    """Former name of ClientProxy, with its former argument names."""

    def __new__(
        cls, ferry: ClientLink, client: int, sink: object, dialogue: Dialogue, presence: HeartbeatCache
    ) -> Self:
        return super().__new__(cls, ferry, client, sink, dialogue, presence)


class Presence(HeartbeatCache):
    """Former name of HeartbeatReplyCache, with its former argument names."""

    def __new__(cls, desk: HeartbeatCaches, dialogue: Dialogue, binary: bool) -> Self:
        return super().__new__(cls, desk, dialogue, binary)
