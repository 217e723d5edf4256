"""Detection of reference cycles, whose memory only the garbage collector can free."""

import gc
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from palaver.cluster.rooms.clients.remote_clients import RemoteClient
from palaver.gateway.connection import WebSocketConnection
from palaver.gateway.upgrade import PendingUpgrade
from palaver.rooms.participant import Participant
from palaver.rooms.peer_to_peer import PeerConnection
from palaver.rooms.room import Room
from palaver.rooms.session import RoomLog, SignalingSession
from palaver.rooms.tracks import Producer
from palaver.signaling.message import ClientConnectionState

ROOM_CLASSES = (Room, RoomLog, Participant, Producer, PeerConnection, SignalingSession)
CONNECTION_CLASSES = (PendingUpgrade, WebSocketConnection, RemoteClient, ClientConnectionState)


@contextmanager
def no_reference_cycles() -> Iterator[None]:
    """Run a block without the garbage collector, and assert that no room, session or connection needs the collector."""
    gc.collect()
    gc.disable()
    try:
        yield
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        leaked = Counter(kind.__name__ for kind in map(type, gc.garbage) if kind in ROOM_CLASSES + CONNECTION_CLASSES)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
    assert not leaked, f"in reference cycles, or held by one: {leaked}"
