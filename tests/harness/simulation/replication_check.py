"""Stage that checks replication: a second plane rebuilds all rooms before each message, and must respond identically."""

import copy
import random
from typing import Any

import msgspec

from harness.simulation.plane import Client, Stage, make_plane
from palaver.cluster.rooms.replica import snapshot as replica
from palaver.rooms.session import SignalingSession
from palaver.signaling.message import ClientConnectionState
from palaver.signaling.plane import SignalingPlane

CLOCK_OFFSET_SECONDS = 5000.0
"""Difference between the clocks of the two planes, in seconds."""


class ReplicationCheckClient(Client):
    """Client that compares the messages to all clients with those of the rebuilt plane."""

    _stage: ReplicationCheckStage

    def receive(self, *messages: bytes) -> None:
        foretold = self._stage.predict_messages(self, messages)
        before = {client: len(client.raw) for client in foretold}
        super().receive(*messages)
        for client, shadow in foretold.items():
            assert client.raw[before[client] :] == shadow.raw, "the successor would have said something else"
            assert client.closed == shadow.closed


class ReplicationCheckStage(Stage):
    client = ReplicationCheckClient

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.successions = 0

    def predict_messages(self, sender: Client, messages: tuple[bytes, ...]) -> dict[Client, Client]:
        """Return shadow clients with the messages that a successor would send in response."""
        callers = list(self.plane.messages._callers.values())
        if any(caller.pending or caller.replies for caller in callers):
            return {}  # rooms are replicated between requests
        self.successions += bool(self.plane.sessions.rooms)
        chance = random.Random(0)
        successor = make_plane(
            self,
            clock=lambda: self.now + CLOCK_OFFSET_SECONDS,
            wall=lambda: self.now + 1_700_000_000,
            ledger=copy.deepcopy(self.ledger),
            entropy=chance.randbytes,
        )
        sessions = successor.sessions
        sessions.epoch, sessions._version = self.plane.sessions.epoch, self.plane.sessions._version
        for room in self.plane.sessions.rooms.values():
            records = msgspec.msgpack.encode(replica.take_snapshot(room))
            known = msgspec.msgpack.decode(records, type=replica.Snapshot)
            replica.restore_room(known, sessions, CLOCK_OFFSET_SECONDS)
        for session in sessions.sessions.values():
            successor.auth.token_expiry.schedule(session)
        shadows = {caller.connection: self._attach(successor, caller) for caller in callers}
        chance.setstate(self._chance.getstate())
        successor.messages.received_together(shadows[sender], list(messages))  # type: ignore[index]
        return shadows  # type: ignore[return-value]

    def _attach(self, successor: SignalingPlane, caller: ClientConnectionState) -> Client:
        """Connect a shadow of a caller to the successor, with the same state."""
        known = caller.connection
        shadow = Client(self, known.id, known.bearer, known.binary)
        shadow.sheds, shadow.is_slow = known.sheds, known.is_slow  # type: ignore[attr-defined]
        successor.messages.connected(shadow)
        again = successor.messages._callers[known.id]
        again.errors = [when + CLOCK_OFFSET_SECONDS for when in caller.errors]
        again.refusals, again.early = caller.refusals, caller.early
        again.session = _session(again, caller.session, successor)
        meters = zip(successor.admission.meters_of(again), self.plane.admission.meters_of(caller), strict=True)
        for meter, used in meters:
            meter.times[:] = [when + CLOCK_OFFSET_SECONDS for when in used.times]
        shadow.closed = known.closed  # type: ignore[attr-defined]
        shadow.raw.clear()
        shadow.events.clear()
        return shadow


def _session(again: ClientConnectionState, known: SignalingSession, successor: SignalingPlane) -> SignalingSession:
    if known.room is None:
        for name in ("session_id", "state", "claims", "failed_auths"):
            setattr(again.session, name, getattr(known, name))
        return again.session
    mine = successor.sessions.sessions[known.session_id]
    mine.sink = again.connection
    mine.transition("resume")
    mine.cancel_timers()
    return mine
