"""Native parts of a node's message path. Unlike `palaver.core`, this module is for the node alone and may change at any time."""
# ruff: noqa: F403, F405 - __all__ has the names

from palaver.core._native import *

__all__ = [
    "ClientProxy",
    "ClientTrafficLink",
    "EncryptedLinkPipe",
    "EventLogTail",
    "FastPath",
    "FastPathContext",
    "FrameParser",
    "HeartbeatReplyCache",
    "HeartbeatReplyContext",
    "Histogram",
    "InputCounters",
    "LoadRun",
    "OfferAnswer",
    "Outbox",
    "Outboxes",
    "ProcessStallDetector",
    "RateLimit",
    "RelayReplicationQueue",
    "RequestTracker",
    "RoomEventListener",
    "SocketReader",
    "broadcast_event",
    "first_bad_sdp_line",
    "hs256",
    "json_shape",
    "media_of_sdp",
    "narrow_sdp",
    "replace_lone_surrogates",
    "split_sdp",
    "take_messages",
    "token_parts",
    "upgrade_request",
]
