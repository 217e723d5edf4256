"""Checks of the STUN and TURN servers for clients: whether they answer and accept the credentials.

The checks send the same requests as clients: a binding (RFC 8489), and an allocation that is released immediately (RFC 8656).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.daemon_thread import resolve_host
from palaver.doctor.finding import Finding
from palaver.net.stun import StunServer, parse_server, request_binding
from palaver.protocol.types import IceServer
from palaver.signaling.media import ice_servers
from palaver.tasks import run_in_daemon_thread

REFUSAL_SECONDS: Final = 0.3
"""Time to wait for an ICMP "port unreachable" in reply to a STUN request to a TURN server, in seconds.

The request precedes the TURN allocation, which would only time out if no server listens.
"""
REFUSAL_CODES: Final = (401, 403)
IDENTITY: Final = "palaver-doctor"
"""Participant identity in the TURN credentials that the check creates."""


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
                await run_in_daemon_thread(request_binding, address, seconds)
                return None
            if not server.is_tcp:
                with suppress(TimeoutError):  # the server may support only TURN
                    await run_in_daemon_thread(request_binding, address, REFUSAL_SECONDS)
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
