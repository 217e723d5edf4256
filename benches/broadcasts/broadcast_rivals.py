"""Members that deliver the broadcasts of `broadcast_members` with other libraries: encrypted, in order and without loss.

The origin listens on loopback, and each reader connects to it. The readers block on their sockets, without an event loop.
"""

import json
import socket
import ssl
import sys
import sysconfig
from base64 import b64encode
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from importlib import import_module
from types import ModuleType
from typing import Final

from benches.broadcasts.broadcast_members import TIMEOUT, Member
from benches.common.gateway_tls import HOST, issue_certificate
from harness.programs.venvs import python_with

LENGTH_BYTES: Final = 4
BUFFER_BYTES: Final = 64 << 10


def import_rival(name: str) -> ModuleType:
    """Import a package of tests/locks/broadcast-rivals.txt, and install the packages first if necessary."""
    home = python_with("broadcast-rivals").parents[1]
    sys.path.append(sysconfig.get_path("platlib", vars={"platbase": home}))
    return import_module(name)


class TlsMember(Member):
    """Buffered TLS streams of the standard library, without membership, acknowledgements or repair."""

    def start(self, seeds: Sequence[tuple[int, bytes]]) -> tuple[int, bytes]:
        self._listener = None
        if not seeds:
            self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            with ExitStack() as files:
                certificate = issue_certificate(files)
                self._context.load_cert_chain(certificate.file)
            self._listener = self._stack.enter_context(socket.create_server((HOST, 0)))
            return self._listener.getsockname()[1], certificate.authority
        self._port, authority = seeds[0]
        self._context = ssl.create_default_context(cadata=authority.decode())
        return seeds[0]

    def wait_for_members(self, count: int) -> None:
        if self._listener is None:
            stream = self._context.wrap_socket(socket.create_connection((HOST, self._port)), server_hostname=HOST)
            self._input = stream.makefile("rb", BUFFER_BYTES)
            return
        streams = [self._context.wrap_socket(self._listener.accept()[0], server_side=True) for _ in range(count - 1)]
        self._outputs = [stream.makefile("wb", BUFFER_BYTES) for stream in streams]

    def send(self, source: Iterable[bytes]) -> None:
        for message in source:
            frame = len(message).to_bytes(LENGTH_BYTES) + message
            for output in self._outputs:
                output.write(frame)
        for output in self._outputs:
            output.flush()

    def read(self, count: int) -> None:
        read, add = self._input.read, self._tally.add
        for _ in range(count):
            add(read(int.from_bytes(read(LENGTH_BYTES))))


class ZenohMember(Member):
    """Zenoh peer over TLS, without scouting and shared memory. The publisher waits for its subscribers instead of dropping."""

    def start(self, seeds: Sequence[tuple[str, str]]) -> tuple[str, str]:
        zenoh = import_rival("zenoh")
        self._is_origin = not seeds
        if seeds:
            endpoint, authority = seeds[0]
            tls = {"root_ca_certificate_base64": authority}
        else:
            with socket.create_server((HOST, 0)) as reserved:
                endpoint = f"tls/{HOST}:{reserved.getsockname()[1]}"
            with ExitStack() as files:
                certificate = issue_certificate(files)
                key, authority = (
                    b64encode(pem).decode() for pem in (certificate.file.read_bytes(), certificate.authority)
                )
            tls = {"listen_private_key_base64": key, "listen_certificate_base64": key}
        config = {
            "scouting": {"multicast": {"enabled": False}, "gossip": {"enabled": False}},
            "listen": {"endpoints": [] if seeds else [endpoint]},
            "connect": {"endpoints": [endpoint] if seeds else []},
            "transport": {"link": {"tls": tls}, "shared_memory": {"enabled": False}},
        }
        session = self._stack.enter_context(zenoh.open(zenoh.Config.from_json5(json.dumps(config))))
        # A reader reports on the key "ready" once it has subscribed.
        subscribed, published = ("messages", "ready") if seeds else ("ready", "messages")
        self._subscriber = session.declare_subscriber(subscribed)
        self._publisher = session.declare_publisher(published, congestion_control=zenoh.CongestionControl.BLOCK)
        return endpoint, authority

    def wait_for_members(self, count: int) -> None:
        if not self._is_origin:
            self._publisher.put(b"")
            return
        for _ in range(count - 1):
            self._subscriber.recv()

    def send(self, source: Iterable[bytes]) -> None:
        put = self._publisher.put
        for message in source:
            put(message)

    def read(self, count: int) -> None:
        receive, add = self._subscriber.recv, self._tally.add
        for _ in range(count):
            add(receive().payload.to_bytes())


class CurveMember(Member):
    """ZeroMQ publisher or subscriber with CURVE. The publisher waits for its subscribers instead of dropping."""

    def start(self, seeds: Sequence[tuple[str, bytes]]) -> tuple[str, bytes]:
        zmq = import_rival("zmq")
        self._is_origin = not seeds
        self._socket = self._stack.enter_context(zmq.Context.instance().socket(zmq.SUB if seeds else zmq.XPUB))
        public_key, self._socket.curve_secretkey = zmq.curve_keypair()
        self._socket.curve_publickey, self._socket.linger, self._socket.rcvtimeo = public_key, 0, int(TIMEOUT * 1e3)
        if seeds:
            endpoint, self._socket.curve_serverkey = seeds[0]
            self._socket.connect(endpoint)
            self._socket.subscribe(b"")
            return seeds[0]
        self._socket.curve_server = self._socket.xpub_nodrop = self._socket.xpub_verbose = 1
        self._socket.bind(f"tcp://{HOST}:*")
        return self._socket.last_endpoint.decode(), public_key

    def wait_for_members(self, count: int) -> None:
        for _ in range(count - 1 if self._is_origin else 0):
            self._socket.recv()  # a subscription

    def send(self, source: Iterable[bytes]) -> None:
        send = self._socket.send
        for message in source:
            send(message)

    def read(self, count: int) -> None:
        receive, add = self._socket.recv, self._tally.add
        for _ in range(count):
            add(receive())
