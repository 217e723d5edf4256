"""Resolution of the URL that `palaver bench` tests, and connection checks before and after the test."""

import re
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from palaver.base.net.outgoing import create_trust
from palaver.cli.bench.plan import Tls
from palaver.cli.bench.plan_builder import NodeUnderTest
from palaver.errors import PalaverError

CONNECT_SECONDS: Final = 5.0
"""Timeout of the connection check before a test, in seconds. Allows for retransmitting a lost SYN (RFC 6298)."""
MAX_ADDRESSES: Final = 256
"""Maximum number of addresses of one name. Each address is checked on its own thread."""
UPGRADE_HEADERS: Final = (
    "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
    "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: palaver.v1\r\n"
)
"""Headers of a check's request. A proxy may route requests without an upgrade to another server."""
CLOSE_FRAME: Final = b"\x88\x82\0\0\0\0\x03\xe8"
"""Masked close frame with the code 1000 (RFC 6455 § 5.5.1)."""
UNTRUSTED_ISSUER_CODES: Final = {2, 18, 19, 20, 21}
"""OpenSSL's X509_V_ERR codes for a certificate that is self-signed or has an unknown issuer."""


class TargetError(PalaverError):
    """The URL for a load test is invalid, or no suitable server answers there."""


def parse_target(url: str, authorities: Path | None = None) -> NodeUnderTest:
    """Parse ws://host:port/path or wss://…. `authorities` is a PEM file with additional trusted certificates.

    Raises TargetError.
    """
    try:
        parts = urlsplit(url)
        port = parts.port or {"ws": 80, "wss": 443}[parts.scheme]
    except ValueError, KeyError:
        raise TargetError(f"{url!r} must be ws://host:port/path or wss://host:port/path") from None
    if not parts.hostname:
        raise TargetError(f"{url!r} names no host")
    try:
        addresses = socket.getaddrinfo(parts.hostname, port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise TargetError(f"{parts.hostname} cannot be resolved: {error.strerror or error}") from None
    # IPv4 comes first, because palaver listens at 127.0.0.1 by default.
    addresses = sorted(addresses, key=lambda entry: entry[0] != socket.AF_INET)
    host, *other_hosts = dict.fromkeys(str(entry[4][0]) for entry in addresses)
    if len(other_hosts) >= MAX_ADDRESSES:
        raise TargetError(f"{parts.hostname} has more than {MAX_ADDRESSES} addresses")
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    tls = _tls_settings(parts.hostname, authorities) if parts.scheme == "wss" else None
    return NodeUnderTest(host, port, parts.netloc.rpartition("@")[2], path, tls, tuple(other_hosts))


class _Probe(NamedTuple):
    """Result of one WebSocket handshake with one address."""

    host: str
    problem: str = ""
    """Reason why no client can connect there. Empty if the server has answered."""
    advice: str = ""
    status: int = 0
    certificate: bytes | None = None


def check_reachable(target: NodeUnderTest) -> NodeUnderTest:
    """Return the target with the addresses at which a server answers. Raises TargetError with advice if there is none.

    Only one address family is kept, because the IPv4 and IPv6 addresses of a name usually belong to the same machines. The
    result pins the server's certificate, because the load generator rejects some certificates that clients accept with OpenSSL.
    """
    probes = _probe_all(target)
    first = next((probe for probe in probes if not probe.problem), None)
    if first is None:
        raise TargetError(f"{probes[0].problem}: {probes[0].advice}" if probes[0].advice else probes[0].problem)
    family = [probe for probe in probes if (":" in probe.host) == (":" in first.host)]
    return target._replace(
        host=first.host,
        other_hosts=tuple(probe.host for probe in family if not probe.problem and probe is not first),
        tls=target.tls and replace(target.tls, verified=first.certificate),
        skipped=tuple(probe.problem for probe in family if probe.problem),
    )


def find_outages(target: NodeUnderTest) -> list[str]:
    """Return a sentence for each address that no longer accepts clients."""
    return [
        f"the node was unavailable after the run: {probe.problem or f'{probe.host} answers with HTTP {probe.status}'}"
        for probe in _probe_all(target)
        if probe.problem or probe.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    ]


def _probe_all(target: NodeUnderTest) -> list[_Probe]:
    with ThreadPoolExecutor(len(target.hosts)) as threads:
        return list(threads.map(partial(_probe, target), target.hosts))


def _probe(target: NodeUnderTest, host: str) -> _Probe:
    address = f"[{host}]:{target.port}" if ":" in host else f"{host}:{target.port}"
    try:
        with socket.create_connection((host, target.port), timeout=CONNECT_SECONDS) as connection:
            status, certificate = _handshake(connection, target)
    except ConnectionRefusedError:
        advice = "start a node with `palaver dev` or `palaver serve`, or select one with --url"
        return _Probe(host, f"no server listens at {address}", advice)
    except TimeoutError:
        return _Probe(host, f"{address} does not answer within {CONNECT_SECONDS:g} s")
    except ssl.SSLCertVerificationError as error:
        advice = "name the file with that certificate, or with its authority, with --ca"
        problem = f"the certificate of {address} is not accepted ({error.verify_message})"
        return _Probe(host, problem, advice if error.verify_code in UNTRUSTED_ISSUER_CODES else "")
    except OSError as error:
        return _Probe(host, f"cannot connect to {address}: {error.strerror or error}")
    scheme, other_scheme = ("ws", "wss") if target.tls is None else ("wss", "ws")
    if status is None:
        problem = f"{address} does not answer in {'plain HTTP' if target.tls is None else 'TLS'}"
        return _Probe(
            host,
            problem,
            f"unless a proxy there has lost its node, use {other_scheme}://{target.authority}{target.path}",
        )
    if status == HTTPStatus.NOT_FOUND:
        advice = f"use the node's gateway.path, by default {scheme}://{target.authority}/v1"
        return _Probe(host, f"{address} has no gateway at the path {target.path} (HTTP 404)", advice)
    return _Probe(host, status=status, certificate=certificate)


def _handshake(connection: socket.socket, target: NodeUnderTest) -> tuple[int | None, bytes | None]:
    """Return the HTTP status of a WebSocket upgrade (None for another protocol), and the certificate of a server with TLS.

    Raises TimeoutError and SSLCertVerificationError.
    """
    certificate = None
    try:
        with ExitStack() as stack:
            if target.tls is not None:
                context = create_trust(cadata=b"".join(target.tls.roots))
                connection = stack.enter_context(context.wrap_socket(connection, server_hostname=target.tls.name))
                certificate = connection.getpeercert(binary_form=True)
            connection.sendall(
                f"GET {target.path} HTTP/1.1\r\nHost: {target.authority}\r\n{UPGRADE_HEADERS}\r\n".encode()
            )
            status_line = re.match(rb"HTTP/1\.[01] (\d{3})", connection.recv(4096))
            status = int(status_line[1]) if status_line else None
            if status == HTTPStatus.SWITCHING_PROTOCOLS:
                with suppress(OSError):
                    connection.sendall(CLOSE_FRAME)
                    connection.recv(4096)
            return status, certificate
    except TimeoutError, ssl.SSLCertVerificationError:
        raise
    except OSError:  # connection reset, or a response that is not TLS (ssl.SSLError)
        return None, None


def _tls_settings(name: str, authorities: Path | None) -> Tls:
    context = create_trust()
    if authorities is not None:
        try:
            context.load_verify_locations(authorities)
        except OSError as error:  # includes ssl.SSLError
            raise TargetError(f"{authorities}: cannot be used as certificates: {error.strerror or error}") from None
    roots = tuple(context.get_ca_certs(binary_form=True))
    if not roots:
        raise TargetError("this machine has no trusted certificates; add some with --ca")
    return Tls(name, roots)
