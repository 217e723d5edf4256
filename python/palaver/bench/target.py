"""Resolution of the URL that `palaver bench` tests, and a connection check before the test."""

from __future__ import annotations

import socket
import ssl
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from palaver.bench.plan import Tls
from palaver.bench.plan_builder import NodeUnderTest
from palaver.errors import PalaverError

CONNECT_SECONDS: Final = 5.0
"""Timeout of the connection check before a test, in seconds. Allows for retransmitting a lost SYN (RFC 6298)."""


class TargetError(PalaverError):
    """The URL for a load test is invalid, or no suitable server answers there."""


def parse_target(url: str, authorities: Path | None = None) -> NodeUnderTest:
    """Parse ws://host:port/path or wss://…. `authorities` is a PEM file with additional trusted certificates.

    Raises TargetError.
    """
    try:
        parts = urlsplit(url)
        port = parts.port or {"ws": 80, "wss": 443}[parts.scheme]
    except (ValueError, KeyError):
        raise TargetError(f"{url!r} must be ws://host:port/path or wss://host:port/path") from None
    if not parts.hostname:
        raise TargetError(f"{url!r} names no host")
    try:
        addresses = socket.getaddrinfo(parts.hostname, port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise TargetError(f"{parts.hostname} cannot be resolved: {error.strerror or error}") from None
    # Use the first address, but prefer IPv4, because palaver listens at 127.0.0.1 by default.
    host = str(min(addresses, key=lambda entry: entry[0] != socket.AF_INET)[4][0])
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    tls = _tls_settings(parts.hostname, authorities) if parts.scheme == "wss" else None
    return NodeUnderTest(host, port, parts.netloc.rpartition("@")[2], path, tls)


def check_reachable(target: NodeUnderTest) -> NodeUnderTest:
    """Connect once and send a request, to detect a missing server or a wrong scheme before the test. Raises TargetError.

    If OpenSSL trusts the server's certificate, the returned target pins it, because the load generator rejects some certificates
    that palaver's clients accept with OpenSSL. An untrusted certificate leads to errors in the test.
    """
    address = f"{target.host}:{target.port}"
    try:
        with socket.create_connection((target.host, target.port), timeout=CONNECT_SECONDS) as connection:
            if target.tls is None:
                answered = _speaks_http(connection, target)
            else:
                answered, certificate = _probe_tls(connection, target.tls)
                target = target._replace(tls=replace(target.tls, verified=certificate))
    except ConnectionRefusedError:
        raise TargetError(
            f"no server listens at {address}: start a node with `palaver dev` or `palaver serve`, or select one with "
            "--url"
        ) from None
    except TimeoutError:
        raise TargetError(f"{address} does not answer within {CONNECT_SECONDS:g} s") from None
    except OSError as error:
        raise TargetError(f"cannot connect to {address}: {error.strerror or error}") from None
    if not answered:
        protocol, scheme = ("plain HTTP", "wss://") if target.tls is None else ("TLS", "ws://")
        raise TargetError(f"{address} does not speak {protocol}: use {scheme}{target.authority}{target.path}")
    return target


def _speaks_http(connection: socket.socket, target: NodeUnderTest) -> bool:
    """Return whether the server answers a request with plain HTTP. A server that does not answer in time counts as HTTP."""
    request = f"GET {target.path} HTTP/1.1\r\nHost: {target.authority}\r\nConnection: close\r\n\r\n"
    try:
        connection.sendall(request.encode())
        return connection.recv(5).startswith(b"HTTP")
    except TimeoutError:
        return True
    except OSError:
        return False


def _probe_tls(connection: socket.socket, tls: Tls) -> tuple[bool, bytes | None]:
    """Return whether the server speaks TLS (a timeout counts as yes), and its certificate if that is trusted."""
    context = ssl.create_default_context(cadata=b"".join(tls.roots))
    try:
        with context.wrap_socket(connection, server_hostname=tls.name) as encrypted:
            return True, encrypted.getpeercert(binary_form=True)
    except (TimeoutError, ssl.SSLCertVerificationError):
        return True, None
    except OSError:  # connection reset, or a response that is not TLS (ssl.SSLError)
        return False, None


def _tls_settings(name: str, authorities: Path | None) -> Tls:
    context = ssl.create_default_context()
    if authorities is not None:
        try:
            context.load_verify_locations(authorities)
        except OSError as error:  # includes ssl.SSLError
            raise TargetError(f"{authorities}: cannot be used as certificates: {error.strerror or error}") from None
    roots = tuple(context.get_ca_certs(binary_form=True))
    if not roots:
        raise TargetError("this machine has no trusted certificates; add some with --ca")
    return Tls(name, roots)
