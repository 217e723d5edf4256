"""Benchmark of the processor time for a packet that a node's TURN server relays, compared with coturn.

make bench-turn                  # a minute; prints the table
make bench-turn ARGS="--write"   # and puts it into docs/benchmarks/

A UDP socket that returns every packet takes the place of the media engine, which would cost more than either server.
"""

import asyncio
import base64
import hashlib
import hmac
import os
import select
import socket
import ssl
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple

from aioice import stun

from benches.common.gateway_tls import HOST, Certificate, issue_certificate
from benches.common.page import Row, Section, check_condition, describe_origin, options, report
from benches.common.ratio import Ratio
from benches.common.server import SERVER_CORE, Server
from harness.networks.ports import free_port
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.native import SocketPoller, SocketStream, TlsServerConfig, TurnServer

SECRET: Final = "secret of the TURN benchmark"
HEAD: Final = ("CPU per packet", "Palaver", "coturn", "ratio")
CHANNEL: Final = 0x4000
BUFFER_BYTES: Final = 1 << 16
MAX_LOSS: Final = 0.001
"""Share of lost packets above which a measurement is invalid."""


class Traffic(NamedTuple):
    """Packets that each client sends, and receives back. The frames of all clients are spread evenly over time."""

    name: str
    clients: int
    frames_per_second: int
    packets_per_frame: int
    packet_bytes: int


TRAFFIC: Final = (
    Traffic("audio of 100 clients", 100, 50, 1, 120),
    Traffic("video of 40 clients", 40, 30, 5, 1200),
    Traffic("audio of 10 clients", 10, 50, 1, 120),  # too few packets for wake-up coalescing
)


class Relay(NamedTuple):
    """Running TURN server."""

    udp_port: int
    tls_port: int
    cpu_seconds: Callable[[], float]


class Handover(asyncio.BufferedProtocol):
    """Protocol that reads a connection's first plaintext, and then hands the connection over, as the gateway does."""

    def __init__(self, server: TurnServer, address: tuple[str, int]) -> None:
        self._server, self._address = server, address
        self._buffer = bytearray(BUFFER_BYTES)
        self._ended = asyncio.Event()

    async def run(self, connection: socket.socket, config: TlsServerConfig) -> None:
        self._stream = SocketStream(SocketPoller(asyncio.get_running_loop()), connection.detach(), config)
        self._stream.start(self)
        await self._ended.wait()

    def get_buffer(self, sizehint: int) -> bytearray:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._server.accept(self._stream.descriptor, self._address, bytes(self._buffer[:nbytes]), self._stream)

    def connection_lost(self, exc: Exception | None) -> None:
        self._ended.set()


@contextmanager
def palaver_relay(certificate: Certificate, engine: tuple[str, int]) -> Iterator[Relay]:
    """Run the TURN thread of a node in this process, on the servers' core."""
    pem, cores = certificate.file.read_bytes(), os.sched_getaffinity(0)
    config = TlsServerConfig(pem, pem)

    def hand_over() -> None:
        with suppress(OSError):  # the listener has ended
            while True:
                connection, address = listener.accept()
                asyncio.run(Handover(server, address).run(connection, config))

    with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.create_server((HOST, 0)) as listener:
        udp.bind((HOST, 0))
        os.sched_setaffinity(0, {SERVER_CORE})  # the new thread inherits the core
        server = TurnServer("benchmark", [udp.fileno()])
        os.sched_setaffinity(0, cores)
        with closing(server), ThreadPoolExecutor(1) as gateway:
            server.set_keys({"key": SECRET.encode()}, "key")
            server.set_engines({engine: engine})
            gateway.submit(hand_over)
            try:
                yield Relay(udp.getsockname()[1], listener.getsockname()[1], lambda: server.stats()["busy_seconds"])
            finally:
                listener.shutdown(socket.SHUT_RDWR)


@contextmanager
def coturn_relay(certificate: Certificate) -> Iterator[Relay]:
    """Run coturn with its defaults, apart from addresses, files and credentials."""
    udp_port, tls_port = free_port(), free_port()
    with tempfile.TemporaryDirectory() as folder:
        command = (
            *("turnserver", "-n", "--realm=palaver", "--use-auth-secret", f"--static-auth-secret={SECRET}"),
            *(f"--listening-ip={HOST}", f"--relay-ip={HOST}", "--allow-loopback-peers", "--no-cli"),
            *(f"--listening-port={udp_port}", f"--tls-listening-port={tls_port}"),
            *(f"--cert={certificate.file}", f"--pkey={certificate.file}", "--no-stdout-log"),
            *(f"--log-file={folder}/log", f"--userdb={folder}/users", f"--pidfile={folder}/pid"),
        )
        with Server(command) as server:

            def cpu_seconds() -> float:
                files = Path(f"/proc/{server.pid}/task").glob("*/schedstat")
                return sum(int(file.read_text().split()[0]) for file in files) / 1e9

            server.wait_for(tls_port)
            yield Relay(udp_port, tls_port, cpu_seconds)


def connect(relay: Relay, tls: ssl.SSLContext | None) -> socket.socket:
    if tls is None:
        client = socket.socket(type=socket.SOCK_DGRAM)
        client.connect((HOST, relay.udp_port))
    else:
        client = socket.create_connection((HOST, relay.tls_port), TIMEOUT_SECONDS)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        client = tls.wrap_socket(client, server_hostname=HOST)
    client.settimeout(TIMEOUT_SECONDS)
    return client


def allocate(client: socket.socket, number: int, engine: tuple[str, int]) -> None:
    """Allocate, and bind CHANNEL to the engine. Raise OSError if the server refuses."""
    name = f"{int(time.time()) + 3600}:key:room:{number}"
    password = base64.b64encode(hmac.digest(SECRET.encode(), name.encode(), "sha1")).decode()
    key = hashlib.md5(f"{name}:palaver:{password}".encode()).digest()

    def ask(method: stun.Method, attributes: dict[str, Any]) -> stun.Message:
        request = stun.Message(method, stun.Class.REQUEST)
        request.attributes.update(attributes)
        if "NONCE" in attributes:
            request.add_message_integrity(key)
        client.sendall(bytes(request))
        response = stun.parse_message(client.recv(BUFFER_BYTES))
        if "NONCE" in attributes and response.message_class != stun.Class.RESPONSE:
            raise OSError(f"{method.name} has failed: {response.attributes}")
        return response

    udp = {"REQUESTED-TRANSPORT": socket.IPPROTO_UDP}
    user = {"USERNAME": name, "REALM": "palaver", "NONCE": ask(stun.Method.ALLOCATE, udp).attributes["NONCE"]}
    ask(stun.Method.ALLOCATE, udp | user)
    ask(stun.Method.CHANNEL_BIND, {"CHANNEL-NUMBER": CHANNEL, "XOR-PEER-ADDRESS": engine} | user)
    client.setblocking(False)


def measure(
    relay: Relay, clients: list[socket.socket], engine: socket.socket, traffic: Traffic, seconds: float
) -> float:
    """Send traffic through a server, and return its CPU time per relayed packet in seconds. Raise OSError if packets are lost."""
    message = struct.pack("!HH", CHANNEL, traffic.packet_bytes) + os.urandom(traffic.packet_bytes)
    interval = 1 / (traffic.frames_per_second * len(clients))
    frames = round(seconds / interval)
    expected = frames * traffic.packets_per_frame * len(message)
    sockets = {client.fileno(): client for client in clients}
    sent = returned = 0
    with select.epoll() as poll:
        for descriptor in (engine.fileno(), *sockets):
            poll.register(descriptor, select.EPOLLIN)
        cpu_before, start = relay.cpu_seconds(), time.perf_counter()
        # The loop never sleeps, because a timer would send the frames of several clients together.
        while returned < expected and (elapsed := time.perf_counter() - start) < 2 * seconds + 1:
            if sent < frames and elapsed >= sent * interval:
                for _ in range(traffic.packets_per_frame):
                    clients[sent % len(clients)].send(message)
                sent += 1
            for descriptor, _ in poll.poll(0):
                with suppress(BlockingIOError, ssl.SSLWantReadError):
                    if client := sockets.get(descriptor):
                        returned += len(client.recv(BUFFER_BYTES))
                    else:
                        while True:
                            engine.sendto(*engine.recvfrom(BUFFER_BYTES))
        cpu = relay.cpu_seconds() - cpu_before
    if returned < expected * (1 - MAX_LOSS):
        raise OSError(
            f"only {returned // len(message)} of {expected // len(message)} packets have returned: {traffic.name}"
        )
    return cpu / (2 * returned / len(message))


def compare(certificate: Certificate, traffic: Traffic, has_tls: bool, rounds: int, seconds: float) -> Row:
    tls = ssl.create_default_context(cadata=certificate.authority.decode()) if has_tls else None
    with ExitStack() as stack:
        engine = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        engine.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
        engine.bind((HOST, 0))
        engine.setblocking(False)
        sides = []
        for running in (palaver_relay(certificate, engine.getsockname()), coturn_relay(certificate)):
            relay = stack.enter_context(running)
            clients = []
            for number in range(traffic.clients):
                clients.append(stack.enter_context(connect(relay, tls)))
                allocate(clients[-1], number, engine.getsockname())
            measure(relay, clients, engine, traffic, 0.1)  # warms up
            sides.append((relay, clients))
        pairs = [[measure(*side, engine, traffic, seconds) for side in sides] for _ in range(rounds)]
    ours, theirs = (median(times) * 1e6 for times in zip(*pairs, strict=True))
    ratio = Ratio(*zip(*pairs, strict=True))
    return Row(
        f"{traffic.name}, {'TLS' if has_tls else 'UDP'}",
        f"{ours:.1f} µs",
        f"{theirs:.1f} µs",
        str(ratio),
        check_condition("≤ 1", ratio.value <= 1),
    )


def main() -> int:
    chosen = options("Compare the processor time of a relayed packet with that at coturn.").parse_args()
    rounds, seconds = (1, 0.2) if chosen.quick else (5, 0.8)
    os.sched_setaffinity(0, os.sched_getaffinity(0) - {SERVER_CORE} or {SERVER_CORE})
    with ExitStack() as stack:
        certificate = issue_certificate(stack)
        rows = [
            compare(certificate, traffic, has_tls, rounds, seconds) for has_tls in (False, True) for traffic in TRAFFIC
        ]
    return report(Section("turn", describe_origin("bench-turn"), rows, head=HEAD), chosen)


if __name__ == "__main__":
    sys.exit(main())
