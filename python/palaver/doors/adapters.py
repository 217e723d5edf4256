"""Construction of the adapters (doors) for WHIP, WHEP and LiveKit that the settings enable, and of the route for recordings."""

import re
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from io import BufferedReader
from typing import Final
from weakref import WeakSet

import msgspec
from aiohttp import web

from palaver.admin import AdminResponse
from palaver.admin.open_rooms import OpenRoomLister
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest
from palaver.doors.entrance import Entrance, HttpEntrance, HttpError
from palaver.doors.guard import AdmittedHttpRequest, EntranceGuard
from palaver.doors.ice_servers import BuiltInTurn, ice_server_entrances
from palaver.doors.media_session_table import AskOwner, MediaSessionTable
from palaver.doors.requests import RequestHead, bearer_of, error_of
from palaver.doors.server import AdapterHttpServer
from palaver.doors.stream_keys import StreamKeys
from palaver.doors.whip import WhipAdapter
from palaver.gateway import ClientGateway
from palaver.gateway.page_transfer import limit_buffers
from palaver.protocol.errors import ProtocolError
from palaver.settings.groups import DoorSettings
from palaver.signaling.plane import SignalingPlane

NEED_NATIVE_ENGINE: Final = {
    ("GET", "rtc"): "LiveKit clients",
    ("POST", "whip"): "WHIP encoders",
    ("POST", "whep"): "WHEP players",
}
"""Names of the clients that must wait for a pending switch of engines, by the method and the first path segment of their joins.

LiveKit's SDKs need data channels. WHIP and WHEP sessions cannot be renegotiated, so a switch of the engine would end them, and
FFmpeg would not notice. Agent workers and LiveKit's server API have no media.
"""
MAX_DOWNLOADS: Final = 32
"""Maximum number of simultaneous downloads of recordings, each of which holds a socket and a file without a time limit."""

EngineRefusal = Callable[[str], ProtocolError | None]
"""Function that takes a value of NEED_NATIVE_ENGINE, and returns the error for those clients, or None if they may join."""


class ProtocolAdapters:
    """Enabled protocol adapters of a node, behind one HTTP server. Start them before the gateway, and close them after it."""

    def __init__(
        self,
        settings: DoorSettings,
        gateway: ClientGateway,
        plane: SignalingPlane,
        *,
        node: Callable[[], str],
        ask_node: Callable[[str, bytes], Awaitable[AdminResponse | None]] | None,
        administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
        create_agent_token: Callable[..., str],
        engine_refusal: EngineRefusal = lambda clients: None,
        ask_owner: AskOwner | None = None,
        open_recording: Callable[[str, str, str], Awaitable[BufferedReader]] | None = None,
        turn: BuiltInTurn | None = None,
        open_rooms: OpenRoomLister | None = None,
    ) -> None:
        """Create the protocol adapters (doors) that the settings enable.

        `node` returns the id of this node, or an empty string without a cluster. `ask_node` sends an admin request to another
        node. `administer` executes an admin operation at the node that owns the room. `create_agent_token` returns a token for
        an identity, a room and further grants, or raises LookupError. Only a cluster needs `ask_node`, `ask_owner` and
        `open_rooms`.
        `open_recording(id, name, room)` opens a file of a room's recording, or raises ProtocolError. `turn` serves /ice-servers.
        """
        self.entrances: list[Entrance] = [_recordings_entrance(administer, open_recording)] if open_recording else []
        """All entrances of the enabled doors."""
        self.entrances += ice_server_entrances(plane, turn) if turn else []
        self.operations: tuple[Operation, ...] = ()
        """Internal admin operations that other nodes of the cluster call on this node."""
        stream_keys: StreamKeys | None = None
        if settings.livekit:
            # Imported only here, because LiveKit's Protobuf messages take 0.3 s and 20 MB to load.
            from palaver.doors.livekit.adapter import LiveKitAdapter
            from palaver.doors.livekit.agent_dispatch import AgentDispatchService
            from palaver.doors.livekit.agent_worker import AgentWorkerAdapter
            from palaver.doors.livekit.data_packets import DataPacketRouter
            from palaver.doors.livekit.egress import EgressService
            from palaver.doors.livekit.ingress_service import IngressService
            from palaver.doors.livekit.ingress_store import IngressStore
            from palaver.doors.livekit.room_service import AdminApiClient, AdminTokenVerifier, RoomService
            from palaver.doors.livekit.server_rpc import ServerRpc
            from palaver.doors.livekit.twirp import TwirpServer

            admin = AdminApiClient(administer)
            livekit = LiveKitAdapter(plane, admin)
            packets = DataPacketRouter(plane)
            rpc = ServerRpc(admin, plane, packets)
            open_rooms = open_rooms or OpenRoomLister(administer)
            rooms = RoomService(admin, open_rooms, lambda: plane.auth.settings.rooms.remote_unmute)
            stream_keys = ingresses = IngressStore(plane)
            egress = EgressService(admin, rooms)
            services = {
                "Egress": egress.methods,
                "RoomService": rooms.methods | egress.room_methods | rpc.methods,
                "AgentDispatchService": AgentDispatchService(admin).methods,
                "Ingress": IngressService(admin, plane, ingresses).methods,
            }
            tokens = AdminTokenVerifier(plane, admin)
            twirp = TwirpServer(tokens.with_current_role, services)
            workers = AgentWorkerAdapter(plane, admin, create_agent_token)
            self.entrances += [*livekit.entrances(), *twirp.entrances(), workers.entrance()]
            self.operations += (*tokens.operations, *packets.operations, *rpc.operations, *workers.operations)
        # Even a node without WHIP must continue the sessions in the rooms that it owns.
        media_sessions = MediaSessionTable(
            gateway=gateway,
            plane=plane,
            node=node,
            ask_node=ask_node or _no_other_node,
            ask_owner=ask_owner or _no_other_node,
            stream_keys=stream_keys,
        )
        self.operations += media_sessions.operations
        if settings.whip or stream_keys is not None:
            whip = WhipAdapter(
                lambda: plane.sessions.settings.limits.sdp_bytes,
                media_sessions,
                stream_keys,
                accepts_tokens=settings.whip,
                gateway_settings=lambda: plane.sessions.settings.gateway,
            )
            self.entrances += whip.entrances()
        early_refusal = partial(_require_native_engine, engine_refusal)
        guard = EntranceGuard(gateway, plane, checks_origins=settings.check_origins, early_refusal=early_refusal)
        self.server = AdapterHttpServer(guard, self.entrances)

    async def start(self) -> None:
        await self.server.start()

    async def close(self) -> None:
        await self.server.close()


def _recordings_entrance(
    administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
    open_recording: Callable[[str, str, str], Awaitable[BufferedReader]],
) -> HttpEntrance:
    """Return the route `GET /recordings?room=…`, at which moderators get the list, or with `id` and `file` a file."""
    downloads: WeakSet[BufferedReader] = WeakSet()
    headers = {"Cache-Control": "no-store"}

    async def serve(request: AdmittedHttpRequest) -> web.Response:
        room, id, name = (request.head.query.get(key, "") for key in ("room", "id", "file"))
        listed = await administer(AdminRequest("listRecordings", {"room": room}, {}, caller=request.claims))
        if listed.status != HTTPStatus.OK:  # the room's owner has checked the caller's role
            raise HttpError(listed.status, error_of(listed)[1])
        if not id:
            return web.Response(body=listed.body, content_type="application/json", headers=headers)
        allowed = msgspec.json.decode(listed.body)
        if allowed.get("limited") and all(entry["id"] != id for entry in allowed["recordings"]):
            raise HttpError(HTTPStatus.NOT_FOUND, "there is no such recording among those that your role gives you")
        if sum(not file.closed for file in downloads) >= MAX_DOWNLOADS:
            raise HttpError(HTTPStatus.TOO_MANY_REQUESTS, f"this node is already sending {MAX_DOWNLOADS} files")
        downloads.add(file := await open_recording(id, name, room))
        if request.http.transport is not None:
            limit_buffers(request.http.transport)
        request.release()
        return web.Response(body=file, headers=headers)  # aiohttp reads the file in a thread, piece by piece

    return HttpEntrance(
        routes=[("GET", "/recordings")],
        handler=serve,
        holder="participant",
        # A browser's download can carry its token in no other header than Cookie, and proxies log URLs.
        token_of=lambda head: (
            bearer_of(head) or "".join(re.findall(r"palaver-download=([^;]*)", head.header("cookie")))
        ),
        error_response=lambda status, message: web.Response(status=status, text=f"{message}\n", headers=headers),
    )


async def _no_other_node(target: str, request: bytes) -> None:
    return None


def _require_native_engine(engine_refusal: EngineRefusal, head: RequestHead) -> web.Response | None:
    """Return the refusal for a join while the node waits for its native media engine, or else None."""
    clients = NEED_NATIVE_ENGINE.get((head.method, head.path.split("/")[1]))
    error = None if clients is None else engine_refusal(clients)
    if error is None:
        return None
    headers = {"Access-Control-Allow-Origin": "*", "Access-Control-Expose-Headers": "retry-after"}
    if error.after_ms is not None:
        headers["Retry-After"] = str(error.after_ms // 1000)
    # LiveKit's JavaScript SDK shows the text only for 401 and 403. The other SDKs send neither of these headers.
    is_script = head.header("origin") or head.header("sec-fetch-mode")
    hides_text = is_script and head.path.endswith("/validate")
    status = HTTPStatus.FORBIDDEN if hides_text else HTTPStatus.SERVICE_UNAVAILABLE
    # FFmpeg prints the reason phrase, and not the body.
    reason = " ".join(str(error).encode("ascii", "replace").decode().split())
    return web.Response(status=status, reason=reason, text=f"{error}\n", headers=headers)
