"""Checks of the STUN and TURN servers for clients: whether they answer and accept the credentials.

The checks send the same requests as clients: a binding (RFC 8489), and an allocation that is released immediately (RFC 8656).
"""

import asyncio
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from palaver.base.net.listening import explain_datagram_error, open_datagram_sockets
from palaver.base.net.outgoing import create_trust
from palaver.base.net.stun import StunServer, parse_server, request_binding
from palaver.base.tasks import resolve_host, run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, judge_probe, warning
from palaver.cli.system_processes import locker_of
from palaver.node.state_lock import LOCK_FILE
from palaver.protocol.types import IceServer
from palaver.settings import Settings
from palaver.signaling.ice_servers import ice_servers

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
    checks += [
        _check_server(parse_server(url), server.username, server.credential, target.timeout, "", is_built_in=True)
        for server in (() if target.running is None else target.running.report.turn_servers)
        for url in server.urls
        if not (url.startswith("turns:") and target.running is not None and target.running.lacks_certificate)
    ]
    findings = [finding for finding in await asyncio.gather(*checks) if finding is not None]
    return [*findings, *_check_port(target), *check_proxy(target.settings)]


def _check_port(target: CheckTarget) -> Iterator[Finding]:
    """Try to bind turn.port, unless a node runs."""
    settings = target.settings
    if settings.turn.enabled and target.running is None and locker_of(target.state_dir / LOCK_FILE) is None:
        try:
            for udp in open_datagram_sockets(settings.media.addresses, settings.turn.port):
                udp.close()
        except OSError as error:
            yield Finding(explain_datagram_error(settings.turn.port, error))


def check_proxy(settings: Settings) -> Iterator[Finding]:
    """Report a proxy in front of the gateway, unless another TURN server has TLS."""
    gateway = settings.gateway
    has_proxy = gateway.trusted_proxies or (gateway.url.startswith("wss://") and not settings.has_gateway_tls)
    has_other = any(url.lower().startswith("turns:") for url in settings.media.turn_servers)
    if settings.turn.enabled and has_proxy and not has_other:
        yield warning(
            "the TURN server is offered only over UDP, because an HTTP proxy cannot pass turns:, so clients that only have "
            "TCP port 443 get no media: serve TLS at the gateway without such a proxy, or add a turns: server to "
            "media.turn_servers"
        )


async def _check_server(
    server: StunServer,
    username: str | None,
    credential: str | None,
    seconds: float,
    fixed_user: str,
    *,
    is_built_in: bool = False,
) -> Finding | None:
    from aioice.stun import TransactionError, TransactionFailed

    address = ("", server.port)
    try:
        async with asyncio.timeout(seconds):
            address = await resolve_host(server.host, server.port)
            if not server.is_turn:
                await run_in_daemon_thread(request_binding, address, seconds)
                return None
            if not server.is_tcp:
                with suppress(TimeoutError):  # the server may support only TURN
                    await run_in_daemon_thread(request_binding, address, REFUSAL_SECONDS)
            await _allocate(server, address, username, credential, verifies=not is_built_in)
    except TransactionFailed as error:
        code, reason = error.response.attributes.get("ERROR-CODE", (0, "no reason"))
        if is_built_in:
            answer = f"{code} {reason}".rstrip()
            cure = (
                "another TURN server answers there, so correct turn.advertise or gateway.url"
                if code in REFUSAL_CODES
                else "see the node's log and the metric palaver_turn_refusals_total"
            )
            return Finding(f"{server.url} refuses the credentials of the built-in TURN server ({answer}): {cure}")
        return Finding(refusal_message(server.url, code, reason, is_fixed_user=username == fixed_user))
    except (OSError, TransactionError) as error:  # includes TimeoutError
        reason = getattr(error, "strerror", None) or str(error) or "nothing comes back"
        if not is_built_in:
            return Finding(no_answer_message(server, reason))
        cure = (
            "a load balancer in front of the gateway must pass TCP unchanged, and an HTTP proxy be in gateway.trusted_proxies"
            if server.is_tcp
            else f"allow UDP port {server.port} in the firewall and publish it from a container, or set turn.advertise"
        )
        problem = f"the built-in TURN server does not answer at {server.url} ({reason}), so calls that need it fail"
        return judge_probe(f"{problem}: {cure}", address[0], error)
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


async def _allocate(
    server: StunServer, address: tuple[str, int], username: str | None, credential: str | None, *, verifies: bool
) -> None:
    """Allocate and release a relayed address. Another check judges the gateway's certificate, and so `verifies` can be off."""
    from aioice.turn import create_turn_endpoint

    tls = create_trust() if server.is_tls else None
    if tls is not None and not verifies:
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE

    # Certificate verification needs the host name.
    at = (server.host, server.port) if server.is_tls else address
    transport_name = "tcp" if server.is_tcp else "udp"
    transport, protocol = await create_turn_endpoint(
        _TurnAllocationProtocol, at, username, credential, ssl=tls, transport=transport_name
    )
    transport.close()
    await protocol.ended.wait()


class _TurnAllocationProtocol(asyncio.DatagramProtocol):
    """Datagram protocol of a TURN allocation. Sets `ended` when the allocation has been released."""

    def __init__(self) -> None:
        self.ended = asyncio.Event()

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()
