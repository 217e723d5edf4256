"""Construction of the adapters for other protocols (doors) that a node's settings enable: WHIP, WHEP and LiveKit."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from aiohttp import web

from palaver.admin import AdminResponse
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest
from palaver.doors.server import AdapterHttpServer
from palaver.doors.whip import WhipAdapter
from palaver.gateway import ClientGateway
from palaver.settings.groups import DoorSettings
from palaver.signaling.plane import SignalingPlane


class ProtocolAdapters:
    """Enabled protocol adapters of a node, behind one HTTP server. Start them before the gateway, and close them after it."""

    def __init__(
        self,
        settings: DoorSettings,
        gateway: ClientGateway,
        plane: SignalingPlane,
        *,
        node: Callable[[], str],
        ask_node: Callable[[str, bytes], Awaitable[AdminResponse | None]],
        administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
        create_agent_token: Callable[..., str],
    ) -> None:
        """Create the protocol adapters (doors) that the settings enable.

        `node` returns the id of this node, or an empty string without a cluster. `ask_node` sends an admin request to another
        node. `administer` executes an admin operation at the node that owns the room. `create_agent_token` returns a token for
        an identity, a room and further grants, or raises LookupError.
        """
        routes: list[web.RouteDef] = []
        self.operations: tuple[Operation, ...] = ()
        """Internal admin operations that other nodes of the cluster call on this node."""
        if settings.livekit:
            # Imported only here, because LiveKit's Protobuf messages take 0.3 s and 20 MB to load.
            from palaver.doors.livekit.adapter import LiveKitAdapter
            from palaver.doors.livekit.agent_dispatch import AgentDispatchService
            from palaver.doors.livekit.agent_worker import AgentWorkerAdapter
            from palaver.doors.livekit.room_service import AdminApiClient, AdminTokenVerifier, RoomService
            from palaver.doors.livekit.twirp import TwirpServer

            admin = AdminApiClient(administer)
            livekit = LiveKitAdapter(gateway, plane)
            services = {
                "RoomService": RoomService(admin).methods,
                "AgentDispatchService": AgentDispatchService(admin).methods,
            }
            tokens = AdminTokenVerifier(plane, admin)
            twirp = TwirpServer(tokens.verify, services)
            workers = AgentWorkerAdapter(gateway, plane, admin, create_agent_token)
            routes += [*livekit.routes(), *twirp.routes(), *workers.routes()]
            self.operations += (*tokens.operations, *workers.operations)
        if settings.whip:
            whip = WhipAdapter(gateway, node, ask_node)
            routes += whip.routes()
            self.operations += whip.operations
        self._gateway = gateway
        self._server = AdapterHttpServer(routes)

    async def start(self) -> None:
        await self._server.start()
        self._gateway.table.door = self._server

    async def close(self) -> None:
        await self._server.close()
