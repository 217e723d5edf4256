"""Connection to the servers of cluster.nats or events.nats, shared by the checks of both settings."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from palaver.doctor.finding import Finding
from palaver.errors import StartError
from palaver.nats_client import ConnectionEnd, require_client, stay_connected
from palaver.settings.nats import NatsConnectionSettings, NatsServer, parse_servers
from palaver.tasks import cancel_and_wait

if TYPE_CHECKING:
    from nats.aio.client import Client

ServerCheck = Callable[["Client", ConnectionEnd], Awaitable[list[Finding]]]
"""Check that runs on a connected NATS client. Raises OSError, NatsConnectionError or a nats error if the server is unusable."""


async def check_servers(
    group: str, access: NatsConnectionSettings, check: ServerCheck, consequence: str, seconds: float
) -> list[Finding]:
    """Run `check` on the first usable NATS server, and return its findings. `consequence` is the impact if none is usable.

    Raises TimeoutError if that server is too slow.
    """
    try:
        require_client(group, access)
    except StartError as error:
        return [Finding(str(error))]
    reasons = {server.url: "" for server in parse_servers(access.nats)}
    findings: asyncio.Future[list[Finding]] = asyncio.get_running_loop().create_future()
    is_connected = False

    async def run_check(client: Client, connection_end: ConnectionEnd) -> None:
        nonlocal is_connected
        is_connected = True
        findings.set_result(await check(client, connection_end))
        await connection_end

    def record_failure(server: NatsServer, why: str) -> None:
        reasons[server.url] = why
        if all(reasons.values()) and not findings.done():
            findings.set_result([_no_usable_server(group, reasons, consequence)])

    connecting = asyncio.create_task(stay_connected(access, "palaver doctor", run_check, record_failure), name=group)
    try:
        async with asyncio.timeout(seconds):
            return await findings
    except TimeoutError:
        if is_connected:
            raise
        return [_no_usable_server(group, reasons, consequence)]
    finally:
        await cancel_and_wait(connecting)


def _no_usable_server(group: str, reasons: dict[str, str], consequence: str) -> Finding:
    reasons_text = ", ".join(f"{url}: {why or 'no answer'}" for url, why in reasons.items())
    return Finding(
        f"{group}.nats: no server can be used ({reasons_text}), so {consequence}: start one, correct the address and "
        f"credentials, or leave {group}.nats empty"
    )
