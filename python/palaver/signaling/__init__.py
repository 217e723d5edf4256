"""Handling of client requests: decoding, admission, routing, handlers. Does no I/O; clock and randomness are arguments.

The classes are imported on first use, so that importing one module of this package does not import all others.
docs/building-on.md lists the members that programs can rely on.
"""

from typing import TYPE_CHECKING

from palaver.base.lazy_imports import lazy_getattr

if TYPE_CHECKING:
    from palaver.rooms.session import SignalingSession
    from palaver.rooms.session_manager import SessionManager
    from palaver.signaling.admission import AdmissionController
    from palaver.signaling.handlers.auth import AuthHandler
    from palaver.signaling.handlers.consumer import ConsumerHandler
    from palaver.signaling.handlers.diagnostics import DiagnosticsHandler
    from palaver.signaling.handlers.media_control import MediaControlHandler
    from palaver.signaling.handlers.producer import ProducerHandler
    from palaver.signaling.handlers.room_admin import RoomAdminHandler
    from palaver.signaling.handlers.session import SessionHandler
    from palaver.signaling.handlers.transport import TransportHandler
    from palaver.signaling.message import Message
    from palaver.signaling.message_handler import SignalingMessageHandler
    from palaver.signaling.router import SignalingRouter
    from palaver.signaling.stream_router import StreamRouter
else:
    __getattr__ = lazy_getattr(
        {
            "palaver.rooms.session": ["SignalingSession"],
            "palaver.rooms.session_manager": ["SessionManager"],
            "palaver.signaling.admission": ["AdmissionController"],
            "palaver.signaling.handlers.auth": ["AuthHandler"],
            "palaver.signaling.handlers.consumer": ["ConsumerHandler"],
            "palaver.signaling.handlers.diagnostics": ["DiagnosticsHandler"],
            "palaver.signaling.handlers.media_control": ["MediaControlHandler"],
            "palaver.signaling.handlers.producer": ["ProducerHandler"],
            "palaver.signaling.handlers.room_admin": ["RoomAdminHandler"],
            "palaver.signaling.handlers.session": ["SessionHandler"],
            "palaver.signaling.handlers.transport": ["TransportHandler"],
            "palaver.signaling.message": ["Message"],
            "palaver.signaling.message_handler": ["SignalingMessageHandler"],
            "palaver.signaling.router": ["SignalingRouter"],
            "palaver.signaling.stream_router": ["StreamRouter"],
        }
    )

__all__ = [
    "AdmissionController", "AuthHandler", "ConsumerHandler", "DiagnosticsHandler", "MediaControlHandler", "Message",
    "ProducerHandler", "RoomAdminHandler", "SessionHandler", "SessionManager", "SignalingMessageHandler",
    "SignalingRouter", "SignalingSession", "StreamRouter", "TransportHandler",
]  # fmt: skip
