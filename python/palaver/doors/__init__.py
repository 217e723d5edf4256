"""Doors: translators from other protocols, such as WHIP, to the signaling protocol, so that all clients share rooms."""

from palaver.doors.adapters import ProtocolAdapters

__all__ = ["ProtocolAdapters"]
