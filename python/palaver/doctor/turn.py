"""Checks of the STUN and TURN servers for clients: whether they answer and accept the credentials.

The checks send the same requests as clients: a binding (RFC 8489), and an allocation that is released immediately (RFC 8656).
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.daemon_thread import resolve_host
from palaver.doctor.finding import Finding
from palaver.protocol.types import IceServer
from palaver.signaling.media import ice_servers

REFUSAL_SECONDS: Final = 0.3
"""Time to wait for an ICMP "port unreachable" in reply to a STUN request to a TURN server, in seconds.

The request precedes the TURN allocation, which would only time out if no server listens.
"""
REFUSAL_CODES: Final = (401, 403)
IDENTITY: Final = "palaver-doctor"
"""Participant identity in the TURN credentials that the check creates."""


_URL: Final = re.compile(
    r"(?P<kind>stun|turn)(?P<tls>s?):(?:\[(?P<six>[^]]+)\]|(?P<name>[^:?]+))(?::(?P<port>[0-9]+))?(?:\?transport=(?P<transport>\w+))?",
    re.IGNORECASE,
)


class StunServer(NamedTuple):
    url: str
    is_turn: bool
    is_tls: bool
    is_tcp: bool
    host: str
    port: int


def parse_server(url: str) -> StunServer:
    """Parse a STUN or TURN URL (RFC 7064, RFC 7065) that has passed the validation of the settings."""
    match = _URL.fullmatch(url)
    assert match is not None, "palaver.settings.addresses is stricter"
    is_tls = bool(match["tls"])
    is_tcp = is_tls or (match["transport"] or "").lower() == "tcp"
    port = int(match["port"] or (5349 if is_tls else 3478))
    return StunServer(url, match["kind"].lower() == "turn", is_tls, is_tcp, match["six"] or match["name"], port)


async def check(target: CheckTarget) -> list[Finding]:
    if target.running is not None:
        servers: Sequence[IceServer] = target.running.report.ice_servers
    else:
        servers = ice_servers(target.settings.media, IDENTITY, time.time())
    fixed_user = target.settings.media.turn_username
    checks = [
        _check_server(parse_server(url), server.username, server.credential, target.timeout, fixed_user)
        for server in servers
        for url in server.urls
    ]
    return [finding for finding in await asyncio.gather(*checks) if finding is not None]


async def _check_server(
    server: StunServer, username: str | None, credential: str | None, seconds: float, fixed_user: str
) -> Finding | None:
    from aioice.stun import TransactionError, TransactionFailed

    try:
        async with asyncio.timeout(seconds):
            address = await resolve_host(server.host, server.port)
            if not server.is_turn:
                await _request_binding(address)
                return None
            if not server.is_tcp:
                with suppress(TimeoutError):  # the server may support only TURN
                    async with asyncio.timeout(REFUSAL_SECONDS):
                        await _request_binding(address)
            await _allocate(server, address, username, credential)
    except TransactionFailed as error:
        code, reason = error.response.attributes.get("ERROR-CODE", (0, "no reason"))
        return Finding(refusal_message(server.url, code, reason, is_fixed_user=username == fixed_user))
    except (OSError, TransactionError) as error:  # includes TimeoutError
        reason = getattr(error, "strerror", None) or str(error) or "nothing comes back"
        return Finding(no_answer_message(server, reason))
    return None


def no_answer_message(server: StunServer, reason: str) -> str:
    transport_name, setting = "TCP" if server.is_tcp else "UDP", "turn_servers" if server.is_turn else "ice_servers"
    return (
        f"{server.url} does not answer ({reason}), so calls that need this server fail: start the server, allow "
        f"{transport_name} port {server.port} in its firewall, or remove the server from media.{setting}"
    )


def refusal_message(url: str, code: int, reason: str, *, is_fixed_user: bool = False) -> str:
    answer = f"{code} {reason}".rstrip()  # new releases of coturn send no reason
    if code in REFUSAL_CODES and is_fixed_user:
        return (
            f"{url} refuses the credentials that clients receive ({answer}): correct media.turn_username and "
            "media.turn_password, or check the account at the server's provider"
        )
    if code in REFUSAL_CODES:
        return (
            f"{url} refuses the credentials that clients receive ({answer}): media.turn_secret must equal its "
            "static-auth-secret (coturn, with use-auth-secret), and both clocks must agree"
        )
    return f"{url} does not allocate a relay for clients ({answer}): check the log and the limits of that server"


async def _allocate(server: StunServer, address: tuple[str, int], username: str | None, credential: str | None) -> None:
    from aioice.turn import create_turn_endpoint

    # Certificate verification needs the host name.
    at = (server.host, server.port) if server.is_tls else address
    transport_name = "tcp" if server.is_tcp else "udp"
    transport, protocol = await create_turn_endpoint(
        _TurnAllocationProtocol, at, username, credential, ssl=server.is_tls or None, transport=transport_name
    )
    transport.close()
    await protocol.ended.wait()


class _TurnAllocationProtocol(asyncio.DatagramProtocol):
    """Datagram protocol of a TURN allocation. Sets `ended` when the allocation has been released."""

    def __init__(self) -> None:
        self.ended = asyncio.Event()

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()


class _StunResponseProtocol(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.answer: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: object) -> None:
        if not self.answer.done():
            self.answer.set_result(None)

    def error_received(self, exc: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(exc)


async def _request_binding(address: tuple[str, int]) -> None:
    """Send a STUN binding request every half second until the server answers.

    Uses a connected socket, because only then the system reports that no server listens. Raises OSError in this case.
    """
    from aioice.stun import Class, Message, Method

    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_datagram_endpoint(_StunResponseProtocol, remote_addr=address)
    request = bytes(Message(message_method=Method.BINDING, message_class=Class.REQUEST))
    try:
        while not protocol.answer.done():
            transport.sendto(request)
            await asyncio.wait([protocol.answer], timeout=0.5)
        protocol.answer.result()
    finally:
        transport.close()
