"""The barrier between a change of a room and the assertions about other clients, whose events may arrive after the reply."""

import asyncio

from harness.clients.raw_client import RawClient
from palaver.client import Client


async def catch_up(*clients: Client | RawClient) -> None:
    """Return when each client has handled all events that its room has had so far.

    The room's owner answers `roomInfo` after the client's earlier events. A heartbeat would not do, because its reply may
    overtake events, or come from the client's home.
    """
    await asyncio.gather(*(client.call("roomInfo", fields=["counts"]) for client in clients))
