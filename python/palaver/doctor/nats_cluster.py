"""Check of cluster.nats before a start: whether a server lets this node publish and receive."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from palaver.doctor.finding import Finding
from palaver.doctor.nats import check_servers
from palaver.links.nats.discovery import NatsSubjects
from palaver.links.port import NodeIncarnation
from palaver.nats_client import ConnectionEnd
from palaver.settings import ClusterSettings

if TYPE_CHECKING:
    from nats.aio.client import Client
    from nats.aio.msg import Msg


async def check(settings: ClusterSettings, cluster: str, seconds: float) -> list[Finding]:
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
