"""Delivery of the same messages as broadcasts of Palaver and as user events of Serf, among five processes on loopback."""

from __future__ import annotations

import base64
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import msgspec
from broadcast_members import broadcast_cluster, paced
from page import Row, Section

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from harness.waiting import TIMEOUT_SECONDS, poll_until

MEMBERS: Final = 5
SIZE: Final = 200
"""Size of a message, in bytes."""
RATE: Final = 300
"""Messages a second."""
EVENT: Final = re.compile(rb"<(\d{8}) ([\d.]{16})>")
"""Start of a payload in the stream of an agent: the index of the message, and `time.monotonic` at the origin."""
SUCCESS: Final = msgspec.msgpack.encode("Error") + msgspec.msgpack.encode("")
"""Part of the header of each successful reply of an agent."""


class Delivery(NamedTuple):
    sent: int
    latencies: list[float]
    """Seconds from sending to reading, for each message and reader that has got it."""

    def cells(self) -> list[str]:
        """Return the column of the table."""
        expected, times = self.sent * (MEMBERS - 1), sorted(self.latencies)
        shares = [f"{100 * count / expected:.1f} %" for count in (len(times), sum(each <= 1 for each in times))]
        if not times:
            return [*shares, "", ""]
        return [*shares, *(f"{each * 1e3:,.1f} ms" for each in (median(times), times[int(len(times) * 0.99)]))]


def delivery_section(origin: str, sides: dict[str, Delivery]) -> Section:
    labels = ("delivered", "delivered within 1 s", "median latency of delivered messages", "… p99")
    load = f"{sides['Palaver'].sent:,} messages of {SIZE} bytes, {RATE} a second, {MEMBERS} members"
    rows = [Row(*cells) for cells in zip(labels, *(side.cells() for side in sides.values()), strict=True)]
    return Section("delivery", origin, rows, head=(load, "Palaver", "Serf", "ratio"))


def palaver_delivery(count: int) -> Delivery:
    with broadcast_cluster(MEMBERS) as cluster:
        return Delivery(count, cluster.run(count, size=SIZE, rate=RATE, keeps_latencies=True).verified().latencies)


class SerfAgent:
    """Encrypted `serf agent` with the profile for local networks, and a connection to its RPC port. Both end with `stack`.

    The RPC protocol is a stream of MessagePack objects. msgspec cannot decode a stream, so replies are searched for known bytes.
    """

    def __init__(self, stack: ExitStack, program: Path, key: str, seed: SerfAgent | None) -> None:
        with socket.create_server(("127.0.0.1", 0)) as gossip, socket.create_server(("127.0.0.1", 0)) as rpc:
            self.address, rpc_address = f"127.0.0.1:{gossip.getsockname()[1]}", rpc.getsockname()
        log = stack.enter_context(tempfile.NamedTemporaryFile())  # noqa: SIM115
        self._log = Path(log.name)
        command = [
            *(program, "agent", f"-node={self.address}", f"-bind={self.address}", f"-rpc-addr=127.0.0.1:{rpc_address[1]}"),
            *(f"-encrypt={key}", "-profile=lan", *([f"-join={seed.address}"] if seed else [])),
        ]  # fmt: skip
        self._process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT))
        stack.callback(self._process.kill)
        self.wait_for_log("Serf agent running")
        self._socket = stack.enter_context(socket.create_connection(rpc_address, TIMEOUT_SECONDS))
        self._requests = 0
        self.call("handshake", Version=1)

    def wait_for_log(self, text: str, times: int = 1) -> None:
        def has_logged() -> bool:
            if self._process.poll() is not None:
                raise OSError(f"Serf has ended: {self._log.read_text()}")
            return self._log.read_text().count(text) >= times

        poll_until(has_logged, lambda: f"Serf logs {text!r}: {self._log.read_text()}")

    def call(self, command: str, **body: object) -> None:
        """Send a request whose reply is only a header. Raise OSError if the agent refuses the request."""
        self._requests += 1
        header = {"Command": command, "Seq": self._requests}
        self._socket.sendall(msgspec.msgpack.encode(header) + msgspec.msgpack.encode(body))
        if SUCCESS not in (reply := self._socket.recv(4096)):
            raise OSError(f"Serf has refused {command}: {reply!r}")

    def read_events(self, count: int, deadline: float) -> list[float]:
        """Return the latency of each distinct event, when `count` have arrived or at `deadline`."""
        latencies: dict[bytes, float] = {}
        tail = b""
        while len(latencies) < count and (left := deadline - time.monotonic()) > 0:
            self._socket.settimeout(left)
            try:
                data = self._socket.recv(65536)
            except TimeoutError:
                break
            if not data:
                raise OSError("an agent of Serf has ended")
            for index, sent in EVENT.findall(tail + data):
                latencies.setdefault(index, time.monotonic() - float(sent))
            tail = (tail + data)[-SIZE:]  # a payload may span two reads
        return list(latencies.values())


def serf_delivery(program: Path, count: int, grace: float) -> Delivery:
    """Send user events without coalescing, and wait at most `grace` seconds after the last one is due."""
    key = base64.b64encode(os.urandom(32)).decode()
    with ThreadPoolExecutor(MEMBERS) as pool, ExitStack() as stack:
        origin = SerfAgent(stack, program, key, None)
        readers = [SerfAgent(stack, program, key, origin) for _ in range(MEMBERS - 1)]
        for agent in (origin, *readers):
            agent.wait_for_log("EventMemberJoin", MEMBERS)
        for reader in readers:
            reader.call("stream", Type="user")
        deadline = time.monotonic() + count / RATE + grace
        results = [pool.submit(reader.read_events, count, deadline) for reader in readers]
        for index in paced(count, RATE):
            payload = f"<{index:08} {time.monotonic():016.6f}>".ljust(SIZE)
            origin.call("event", Name="m", Payload=payload, Coalesce=False)
        return Delivery(count, [latency for result in results for latency in result.result()])
