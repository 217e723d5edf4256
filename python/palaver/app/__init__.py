"""A node inside a Python program, and the program's own methods, join decisions and event handlers (docs/embedding.md)."""

from palaver.app.application import App
from palaver.app.embedded import embed
from palaver.app.login import Identity, LoginRequest
from palaver.app.mounted import AsgiApp
from palaver.app.room_handle import RoomHandle
from palaver.app.running_node import RunningNode
from palaver.features.app_methods.methods import Caller
from palaver.protocol.errors import ProtocolError

__all__ = [
    "App",
    "AsgiApp",
    "Caller",
    "Identity",
    "LoginRequest",
    "ProtocolError",
    "RoomHandle",
    "RunningNode",
    "embed",
]
