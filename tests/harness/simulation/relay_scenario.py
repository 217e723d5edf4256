"""Three peers that exchange signaling messages, with or without the native fast path. Both must produce the same result."""

import json
from typing import Any, Final

import msgspec

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Stage
from palaver.protocol.codec import JSON, MSGPACK
from palaver.protocol.events import Message
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.media_control import MuteTarget
from palaver.protocol.methods.room_admin import SetRole
from palaver.rooms.room import Room
from palaver.rooms.session import LogEntry, RoomLog
from palaver.signaling.administration import OPERATOR, mute_as, unmute_as

LIMITS: Final = {"requests_per_second": 20, "request_burst": 20, "candidates_per_second": 10, "candidate_burst": 10}
OPERATOR_STEPS: Final = {
    "mute": lambda admin, room, target: mute_as(room, OPERATOR, MuteTarget(peer=target.peer)),
    "mute all": lambda admin, room, target: mute_as(room, OPERATOR, MuteTarget(all_except=[])),
    "unmute": lambda admin, room, target: unmute_as(room, OPERATOR, MuteTarget(peer=target.peer)),
    "demote": lambda admin, room, target: admin.set_role(room, SetRole(target.peer, "observer"), OPERATOR),
    "promote": lambda admin, room, target: admin.set_role(room, SetRole(target.peer, "presenter"), OPERATOR),
    "restrict": lambda admin, room, target: admin.set_grants(room, target, JoinGrants(can_subscribe=False)),
    "clear": lambda admin, room, target: room.clear_seat(target),
    "unlist": lambda admin, room, target: (room.clear_seat(target), room.unlist_participant(target)),
}
"""Changes that decide whether a participant's next connection may open on the fast path."""


class NullTracer:
    """Tracer that records nothing."""

    def begin(self, method: str, traceparent: str | None, room: str | None) -> NullTracer:
        return self

    def end(self, session: str, room: str | None, code: int = 0, reason: str = "") -> None: ...


class RelayScenario:
    """A stage with three clients in one room. A tracer disables the fast path."""

    def __init__(self, fast: bool = True, binary: tuple[bool, ...] = (False,) * 3) -> None:
        self.stage = Stage(
            node_settings(limits=LIMITS | {"transports_per_peer": 3}), tracer=None if fast else NullTracer()
        )
        self.binary = binary
        """Whether each client uses MessagePack."""
        self.clients = [self.stage.enter(f"user{number}", binary=binary[number]) for number in range(3)]
        self.peers = [client.peer for client in self.clients]
        for client in self.clients:
            client.call("heartbeat", t=0)  # the first request after a join looks up the identity's account
        for number in range(3):
            self.apply_step(("plain", number, 1, "sdpOffer", 1, None, ""))  # creates the peer connection's record

    @property
    def room(self) -> Room | None:
        """The room, or None after all sessions have expired."""
        rooms: dict[str, Room] = self.stage.plane.sessions.rooms
        return rooms.get("room")

    @property
    def entries(self) -> list[LogEntry]:
        return [] if self.room is None else list(self.room.log.after(0) or ())

    def apply_step(self, step: tuple[Any, ...]) -> None:
        what, *rest = step
        if what == "wait":
            self.stage.advance(rest[0])
            return
        client = self.clients[rest[0]]
        if what in OPERATOR_STEPS:
            self._moderate(what, self.peers[rest[0]])
        elif what == "lose":
            if client.closed is None:
                client.lose()
        elif what == "resume":
            if client.closed is not None:
                self.clients[rest[0]] = again = self.stage.connect(binary=self.binary[rest[0]])
                ticket = {"ticket": client.ticket, "lastSeq": client.seq}
                again.request("join", room="room", resume=ticket, token=self.stage.token(f"user{rest[0]}"))
        elif client.closed is None:
            self._use_connection(client, what, rest)

    def _use_connection(self, client: Client, what: str, rest: list[Any]) -> None:
        if what == "slow":
            client.is_slow = not client.is_slow
        elif what == "open":
            offer = {"transport": rest[2], "direction": "p2p", "sdp": SDP, "generation": 1}
            client.receive(self.message(client, "sdpOffer", offer, (rest[0] + rest[1]) % 3, 1, 0))
        elif what == "plain":
            client.receive(self.plain(client, *rest))
        elif what == "spliced":
            by, (place, text), *message = rest
            whole = self.plain(client, by, *message)
            place %= len(whole)
            client.receive(whole[:place] + text.encode() + whole[place + len(text) :])
        elif what == "heartbeat":
            seen, t, id = rest[1:]
            params = {"t": t} | ({} if seen is None else {"seqSeen": client.seq + seen})
            client.receive(self.message(client, "heartbeat", params, None, id, 0))
        elif what == "burst":
            client.receive(*(self.plain(client, rest[0], *each) for each in rest[1]))
        else:
            to, (method, params), id, spaces = rest[1:]
            client.receive(self.message(client, method, params, to, id, spaces))

    def _moderate(self, what: str, peer: str) -> None:
        if self.room is not None and peer in self.room.participants:
            OPERATOR_STEPS[what](self.stage.plane.administration, self.room, self.room.participants[peer])
            self.stage.plane.sessions.deliver_all()

    def plain(self, client: Client, by: int, to: int, method: str, ahead: int, id: Any, candidate: Any) -> bytes:
        to = (by + to) % 3
        pair = sorted((client.peer, self.peers[to]))
        link = self.room.negotiation.connections.get(("p", *pair)) if self.room is not None else None
        known = 0 if link is None else max(link.generation, 0)
        params: dict[str, Any] = {"transport": "p"}
        if method == "iceCandidate":
            params |= {"generation": known + ahead // 2, "candidates": [candidate]}
        else:
            is_offer = method == "sdpOffer"
            params |= {"sdp": SDP, "generation": known + (ahead if is_offer else ahead // 2)}
            params |= {"direction": "p2p"} if is_offer else {}
        return self.message(client, method, params, to, id, 0)

    def message(self, client: Client, method: str, params: dict[str, Any], to: Any, id: Any, spaces: int) -> bytes:
        params = dict(params)
        if to is not None:
            params["to"] = self.peers[to] if isinstance(to, int) and to < 3 else to
        request = {"jsonrpc": "2.0", "method": method, "params": params}
        if id is not None:
            request["id"] = id
        params["a field of tomorrow"] = 1
        if client.binary:
            if id == 2**64:
                del request["id"]  # MessagePack lacks integers of this size
            return msgspec.msgpack.encode(request)
        indent = spaces or None
        separators = (",", ":") if spaces == 0 else None
        return json.dumps(request, indent=indent, separators=separators, ensure_ascii=spaces == 1).encode()

    def state(self) -> Any:
        plane, handler = self.stage.plane, self.stage.plane.messages
        callers = handler._callers.values()
        return {
            "sent": [
                [without_nulls((MSGPACK if client.binary else JSON)._decode(each, Any)) for each in client.raw]
                for client in self.clients
            ],
            "closed": [client.closed for client in self.clients],
            "log": [
                (each.seq, each.kind, each.to, without_nulls(JSON._decode(each.message(JSON, 0), Any)))
                for each in self.entries
            ],
            "seen": [
                (each.session.last_seq, each.session.seq_seen, each.session.seq_done)
                for each in (self.room.participants.values() if self.room else ())
            ],
            "links": {
                key: (repr(link), link.key, link.opener, link.is_guarded)
                for key, link in (self.room.negotiation.connections.items() if self.room else ())
            },
            "opened": [
                (participant.peer_connections, participant.peer_connections_opened)
                for participant in (self.room.participants.values() if self.room else ())
            ],
            "calls": plane.router.calls,
            "seconds": {method: seconds.counts for method, seconds in handler.seconds.items()},
            "errors": handler.errors,
            "meters": [([meter.times for meter in plane.admission.meters_of(each)], each.refusals) for each in callers],
        }


def without_nulls(message: Any) -> Any:
    """Return a message without null values, which the paths may add to candidates."""
    if isinstance(message, dict):
        return {key: without_nulls(value) for key, value in message.items() if value is not None}
    return [without_nulls(each) for each in message] if isinstance(message, list) else message


def count_framed_events(log: RoomLog) -> int:
    """Return how many events the log stores as encoded frames."""
    return sum(isinstance(kept, tuple) for kept in log.newest(len(log)))


def count_native_messages(log: RoomLog) -> int:
    """Return how many chat messages in the log come from the fast path, which decodes no event."""
    entries = log.newest(len(log))
    return sum(isinstance(entry, LogEntry) and entry.kind is Message and entry.event is None for entry in entries)
