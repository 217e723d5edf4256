"""Detection of a client whose signaling works while none of its media connections does."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from aiortc import RTCPeerConnection

from palaver.client.errors import ClientError
from palaver.client.events import Event
from palaver.client.media_context import SignalingClient
from palaver.client.transport import NodeTransport, is_alive

BLOCKED_SECONDS: Final = 12.0
"""Time after an offer and its answer within which a connection must succeed, in seconds."""
PROBE_SECONDS: Final = 0.25
MISSES: Final = {"connected": 4, "connecting": 30}
"""Silent rounds after which a heartbeat tests the client's own network. A stalled event loop only makes a round longer."""


class BlockedWatch:
    """Source of the event `mediaBlocked`. Call `check` after each negotiation and each change of the connections."""

    def __init__(self, client: SignalingClient, connections: Callable[[], Sequence[RTCPeerConnection]]) -> None:
        self.is_blocked = False
        self._client = client
        self._connections = connections
        self._timer: asyncio.TimerHandle | None = None
        self._is_online = True

    def set_online(self, is_online: bool) -> None:
        """Record whether the client has a socket. Without one, the whole network is down, and not only media."""
        self._is_online = is_online
        self.check()

    def check(self) -> None:
        is_cut_off = self._is_cut_off()
        self.is_blocked &= is_cut_off
        if not (is_cut_off and self._is_online):
            if self._timer is not None:
                self._timer.cancel()
            self._timer = None
        elif self._timer is None and any(pc.remoteDescription is not None for pc in self._connections()):
            self._timer = asyncio.get_running_loop().call_later(BLOCKED_SECONDS, self._time_out)

    def _is_cut_off(self) -> bool:
        states = [pc.connectionState for pc in self._connections()]
        return bool(states) and "connected" not in states

    def _time_out(self) -> None:
        self._timer = None
        if self._is_cut_off() and not self.is_blocked:
            self.is_blocked = True
            self._client.emit(Event("mediaBlocked", {}))


async def watch_for_silence(client: SignalingClient, transports: Callable[[], Sequence[NodeTransport]]) -> None:
    """Ask for another media node whenever no packet arrives and ICE checks fail, before and after an answered heartbeat."""
    packets = misses = 0
    while True:
        await asyncio.sleep(PROBE_SECONDS)
        answered = [transport for transport in transports() if transport.is_answered]
        connected = [transport.pc for transport in answered if transport.state == "connected"]
        earlier, packets = packets, sum(transport.received_packets for transport in answered)
        is_heard = not answered or packets != earlier or (connected and await is_alive(client, connected[0]))
        misses, limit = 0 if is_heard else misses + 1, MISSES["connected" if connected else "connecting"]
        if misses >= limit:
            with suppress(ClientError):
                await client.call("heartbeat", t=0)
                if not (connected and await is_alive(client, connected[0])) and not answered[0].closed:
                    misses = 0
                    await client.call("mediaError", where="transport", name="MediaNodeSilent")
