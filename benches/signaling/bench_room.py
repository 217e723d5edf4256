"""A room of clients without sockets, which benchmarks use to measure the handling of messages alone."""

from collections.abc import Callable
from typing import Any, Final

import msgspec

from harness.processes.settings import node_settings
from harness.simulation.plane import Stage
from palaver.native import FastPath
from palaver.protocol.codec import payload_of
from palaver.signaling.ports import Connection

RATE: Final = 10_000_000
UNLIMITED: Final = node_settings(
    limits={
        "requests_per_second": RATE,
        "request_burst": RATE,
        "candidates_per_second": RATE,
        "candidate_burst": RATE,
        "stats_per_second": RATE,
        "told_bytes_per_second": 2**40,
        "told_burst_bytes": 2**40,
    }
)
SDP: Final = "v=0\r\n" + "".join(f"a=line{n:02}:{'x' * 20}\r\n" for n in range(65))
"""Session description of 2 KB with 66 line ends, which JSON has to escape."""
CANDIDATE: Final = {"candidate": "candidate:1 1 udp 2130706431 192.0.2.1 54321 typ host ufrag abcd", "sdpMid": "0"}


def encoded_request(method: str, params: dict[str, Any], binary: bool) -> bytes:
    """Encode a request as MessagePack if `binary` is set, otherwise as JSON without blanks."""
    message = {"jsonrpc": "2.0", "id": 7, "method": method, "params": params}
    return msgspec.msgpack.encode(message) if binary else msgspec.json.encode(message)


class CountingConnection:
    """Connection that counts the messages sent to its client and keeps the last one."""

    def __init__(self, id: int, binary: bool) -> None:
        self.id = id
        self.address = "127.0.0.1"
        self.host = ""
        self.is_slow = False
        self.is_open = True
        self.bearer: str | None = None
        self.binary = binary
        self.authenticated = False
        self.fast_path: FastPath | None = None
        self.sent = 0
        self.last = b""
        self.last_frame = b""

    def send(self, message: bytes, droppable: bool = False) -> bool:
        self.sent += 1
        self.last = message
        return True

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool:
        self.sent += 1
        self.last_frame = frame
        return True

    def close(self, code: int, reason: str = "") -> None:
        if code != 1000:
            raise AssertionError(f"closed with {code} {reason}")


class BenchRoom:
    """Room with `size` clients on a node without sockets."""

    def __init__(self, size: int, binary: bool = False) -> None:
        self.stage = Stage(UNLIMITED)
        self.messages = self.stage.plane.messages
        self.sinks: list[CountingConnection] = []
        self.peers: list[str] = []
        self.codec = msgspec.msgpack if binary else msgspec.json
        self._binary = binary
        self._connections = 0
        for number in range(size):
            self.enter(f"user{number}")

    def connect(self) -> CountingConnection:
        self._connections += 1
        sink = CountingConnection(self._connections, self._binary)
        self.messages.connected(sink)
        return sink

    def enter(self, identity: str) -> CountingConnection:
        sink = self.connect()
        self.sinks.append(sink)
        reply = self.call(sink, "join", room="room", token=self.stage.token(identity, role="owner"))
        self.peers.append(reply["result"]["you"]["peer"])
        return sink

    def message(self, method: str, **params: Any) -> bytes:
        return encoded_request(method, params, self._binary)

    def call(self, sink: CountingConnection, method: str, **params: Any) -> Any:
        sink.last = sink.last_frame = b""
        self.messages.received(sink, self.message(method, **params))
        reply = self.codec.decode(sink.last or payload_of(sink.last_frame))  # the fast path sends frames
        assert "result" in reply, reply
        return reply

    def receiver(self, sink: Connection, message: bytes) -> Callable[[], None]:
        received = self.messages.received
        return lambda: received(sink, message)
