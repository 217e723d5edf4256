"""Signaling plane without sockets, in virtual time. Clients record the messages that they receive."""

import asyncio
import random
from collections.abc import Coroutine, Sequence
from typing import Any

import msgspec

from harness.processes.settings import KEY_ID, SECRET, node_settings
from palaver.auth.anonymous import AnonymousHandshake
from palaver.auth.tokens import mint
from palaver.features.app_methods.methods import run_without_limits
from palaver.features.catalog import register_features
from palaver.native import FastPath
from palaver.protocol.codec import BINARY, TEXT, data_frame, payload_of
from palaver.protocol.types import Role
from palaver.records.ledger import MemoryBanStorage
from palaver.rooms.observer import Observer
from palaver.settings import Settings
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import Tracer

MAX_MESSAGE_BYTES = 256 * 1024
SDP = "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n"


class Refusal(AssertionError):
    """Raised for an error reply where the test expects a result."""

    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(f"{error['data']['reason']}: {error['message']}")
        self.code: int = error["code"]
        self.reason: str = error["data"]["reason"]
        self.data: dict[str, Any] = error["data"]


def unframed(frame: bytes, binary: bool) -> bytes:
    """Return the payload of a server's data frame (RFC 6455 § 5.2)."""
    assert frame[0] == (0x82 if binary else 0x81), "final, of the connection's kind, no reserved bits"
    assert frame[1] < 128, "a server does not mask"
    payload = payload_of(frame)
    assert len(data_frame(TEXT, payload)) == len(frame)
    return payload


def masked(message: bytes, binary: bool) -> bytes:
    """Return a masked client frame (RFC 6455 § 5.3)."""
    frame = data_frame(BINARY if binary else TEXT, message)
    head = len(frame) - len(message)
    return bytes([frame[0], frame[1] | 0x80]) + frame[2:head] + bytes(4) + message


class Client:
    """Simulated client, which implements signaling's Connection port."""

    def __init__(self, stage: Stage, id: int, bearer: str | None, binary: bool) -> None:
        self.id = id
        self.address = "127.0.0.1"
        self.bearer = bearer
        self.host = "127.0.0.1"
        self.binary = binary
        self.authenticated = False
        self.anonymous: AnonymousHandshake | None = None
        self.fast_path: FastPath | None = None
        self.closed: tuple[int, str] | None = None
        self.sheds = False
        """Whether the client is too slow for droppable events."""
        self.is_slow = False
        self.events: list[dict[str, Any]] = []
        self.replies: dict[int | str | None, dict[str, Any]] = {}
        self.raw: list[bytes] = []
        self.peer = ""
        self.seq = 0
        self.ticket = ""
        self._stage = stage
        self._requests = 0
        self._codec = msgspec.msgpack if binary else msgspec.json

    # --- Connection port ---

    @property
    def is_open(self) -> bool:
        return self.closed is None

    def send(self, message: bytes, droppable: bool = False) -> bool:
        if self.closed is not None or (droppable and self.sheds):
            return False
        self.raw.append(message)
        decoded = self._codec.decode(message)
        for one in decoded if isinstance(decoded, list) else [decoded]:
            if "method" in one:
                self._see(one)
            else:
                self.replies[one["id"]] = one
        return True

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool:
        return self.send(unframed(frame, self.binary), droppable)

    def close(self, code: int, reason: str = "") -> None:
        if self.closed is None:
            self.closed = (code, reason)
            self.fast_path = None

    # --- actions of the client ---

    def call(self, method: str, **params: Any) -> Any:
        """Send a request and return its result. Raises Refusal for an error reply, and KeyError without a reply."""
        return self.result(self.request(method, **params))

    def request(self, method: str, **params: Any) -> int:
        self._requests += 1
        request = {"jsonrpc": "2.0", "id": self._requests, "method": method, "params": params}
        self.receive(self._codec.encode(request))
        return self._requests

    def result(self, request: int) -> Any:
        reply = self.replies.pop(request)
        if "error" in reply:
            raise Refusal(reply["error"])
        return reply["result"]

    def receive(self, *messages: bytes) -> None:
        """Send messages that arrive together at the node. As in the gateway, the fast path handles what it can."""
        taken = 0
        if self.fast_path is not None:
            frames = b"".join(masked(message, self.binary) for message in messages)
            _, taken, _ = self.fast_path.take(memoryview(frames), len(frames), MAX_MESSAGE_BYTES)
        if taken < len(messages):
            self._stage.plane.messages.received_together(self, list(messages[taken:]))

    def lose(self, code: int = 1006) -> None:
        """Break the connection, or close it with another code."""
        if self.closed is None:
            self.closed = (code, "")
        self._stage.plane.messages.disconnected(self, code)

    def join(self, room: str = "room", **params: Any) -> Any:
        reply = self.call("join", room=room, **params)
        self._note(reply)
        return reply

    def resume(self, before: Client, room: str = "room") -> Any:
        """Resume the session of another connection, as clients do after a loss."""
        reply = self.call("join", room=room, resume={"ticket": before.ticket, "lastSeq": before.seq})
        self._catch_up(before.seq, reply)
        return reply

    def take(self, *methods: str) -> list[dict[str, Any]]:
        """Return and forget the received events, all or only these methods, without their sequence numbers."""
        taken = [each for each in self.events if not methods or each["method"] in methods]
        self.events = [each for each in self.events if each not in taken]
        numbers = {"epoch", "seq", "prev"}
        return [
            {"event": each["method"], **{k: v for k, v in each["params"].items() if k not in numbers}} for each in taken
        ]

    def _catch_up(self, seq: int, reply: dict[str, Any]) -> None:
        """Process the events missed since this sequence number."""
        self.seq = seq
        for event in reply["missed"] if reply["missed"] != "snapshot" else ():
            self._see(event)
        self._note(reply)

    def _note(self, reply: dict[str, Any]) -> None:
        self.peer = reply["you"]["peer"]
        self.seq = reply["seq"]
        self.ticket = reply["session"]["ticket"]

    def _see(self, event: dict[str, Any]) -> None:
        """Record an event, and assert that `prev` is the previous event and `seq` rises."""
        params = event["params"]
        is_numbered = event["method"] != "recordingProblem"
        assert (list(params)[:3] == ["epoch", "seq", "prev"]) == is_numbered
        if self.seq and is_numbered:  # `seq` is known after the join reply
            assert params["prev"] == self.seq, f"a gap: {self.seq} then {event}"
            assert params["seq"] > self.seq
            self.seq = params["seq"]
        self.events.append(event)


def save_rooms(plane: SignalingPlane) -> None:
    """Store the state of all rooms, as a node does whose rooms close with it."""
    plane.rule_store.save([*plane.sessions.rooms], is_closing=True)


def make_plane(stage: Stage, **others: Any) -> SignalingPlane:
    """Create a plane with the clock, settings and randomness of a stage. `others` override its parts."""
    parts: dict[str, Any] = {
        "node": "stage",
        "version": "test",
        "directory": stage.directory,
        "media": stage.media,
        "ledger": stage.ledger,
        "clock": lambda: stage.now,
        "wall": lambda: stage.now + 1_700_000_000,
        "entropy": stage._chance.randbytes,
        "spawn": stage.spawned.append,
        "new_future": asyncio.Future,
        "simulate_drain": stage.drains.append,
    }
    run_app = others.pop("run_app", run_without_limits)
    plane = SignalingPlane(stage.settings, **(parts | others))
    if stage.has_features:
        register_features(plane, others.get("forwarding"), run_app)
    return plane


class Stage:
    """A signaling plane with its clock and clients."""

    has_features = True

    client = Client

    def __init__(
        self,
        settings: Settings | None = None,
        media: dict[str, Any] | None = None,
        ledger: MemoryBanStorage | None = None,
        observer: Observer | None = None,
        tracer: Tracer | None = None,
    ) -> None:
        self.settings = settings or node_settings()
        self.now = 1000.0
        self.drains: list[float] = []
        self.spawned: list[Coroutine[Any, Any, None]] = []
        self.directory = _Alone()
        self._chance = random.Random(1)
        self._connections = 0
        self.media = media or {}
        self.ledger = ledger or MemoryBanStorage()
        self.plane = make_plane(self, observer=observer, tracer=tracer)

    def connect(self, bearer: str | None = None, binary: bool = False) -> Client:
        self._connections += 1
        client = self.client(self, self._connections, bearer, binary)
        self.plane.messages.connected(client)
        return client

    def enter(
        self, identity: str, room: str = "room", role: Role = "participant", binary: bool = False, **params: Any
    ) -> Client:
        """Return a client that has joined."""
        client = self.connect(binary=binary)
        client.join(room, token=self.token(identity, role=role), **params)
        return client

    def enter_with(self, identity: str, role: Role = "participant", binary: bool = False, **grants: Any) -> Client:
        """Return a client that has joined with these grants in its token."""
        client = self.connect(binary=binary)
        client.join(token=self.token(identity, role, **grants))
        return client

    def token(self, identity: str, role: Role = "participant", ttl_seconds: float = 3600, **grants: Any) -> str:
        now = self.now + 1_700_000_000
        return mint(KEY_ID, SECRET, identity=identity, role=role, ttl_seconds=ttl_seconds, grants=grants, now=now)

    def advance(self, seconds: float) -> None:
        """Advance the time, and handle each deadline when it is due."""
        until = self.now + seconds
        while (due := self.plane.sessions.timers.next_deadline()) is not None and due <= until:
            self.now = max(self.now, due)
            self.plane.sessions.advance(self.now)
        self.now = until


class _Alone:
    def __init__(self) -> None:
        self.others: list[str] = []

    def nodes(self, host: str) -> Sequence[str]:
        return self.others

    def owner(self, room: str) -> tuple[str, int]:
        return "stage", 1

    def is_here(self, room: str) -> bool:
        return True

    def may_be_elsewhere(self) -> bool:
        return False

    def closed(self, room: str) -> None:
        pass
