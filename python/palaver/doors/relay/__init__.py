"""Doors for PeerJS and y-webrtc, whose clients enter no room and only exchange messages by name."""

from palaver.doors.relay.access import RelayAccess
from palaver.doors.relay.server import RelayDoors

__all__ = ["RelayAccess", "RelayDoors"]
