"""Connection to the servers of cluster.nats or events.nats for their checks, and the check of cluster.nats before a start."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from palaver.base.tasks import cancel_and_wait
from palaver.cli.doctor.finding import Finding
from palaver.cluster.links.nats.client import ConnectionEnd, require_client, stay_connected
from palaver.cluster.links.nats.discovery import NatsSubjects
from palaver.cluster.links.port import NodeIncarnation
from palaver.errors import StartError
from palaver.settings import ClusterSettings
from palaver.settings.nats import NatsConnectionSettings, NatsServer, parse_servers

if TYPE_CHECKING:
    from nats.aio.client import Client
    from nats.aio.msg import Msg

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

    def record_failure(server: NatsServer, reason: str) -> None:
        reasons[server.url] = reason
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
    reasons_text = ", ".join(f"{url}: {reason or 'no answer'}" for url, reason in reasons.items())
    return Finding(
        f"{group}.nats: no server can be used ({reasons_text}), so {consequence}: start one, correct the address and "
        f"credentials, or leave {group}.nats empty"
    )


async def check_cluster_subjects(settings: ClusterSettings, cluster: str, seconds: float) -> list[Finding]:
    """Check that a server in cluster.nats lets this node subscribe and publish on the subjects of the named cluster."""
    subjects = NatsSubjects(cluster)

    async def check_echo(client: Client, connection_end: ConnectionEnd) -> list[Finding]:
        """Publish a message that only this client receives."""
        own, echo = subjects.of(NodeIncarnation("doctor", 0), "mark"), asyncio.get_running_loop().create_future()

        async def on_message(message: Msg) -> None:
            echo.set_result(None)

        await client.subscribe(subjects.all_members)
        await client.subscribe(own, cb=on_message)
        await client.publish(own, b"")
        await asyncio.wait({echo, connection_end}, return_when=asyncio.FIRST_COMPLETED)
        if connection_end.done():
            connection_end.result()
        return []

    return await check_servers("cluster", settings, check_echo, "this node would be alone", seconds)
