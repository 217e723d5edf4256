"""LiveKit client in a room. Translates the client's requests to the signaling protocol, and events to LiveKit's messages."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any, Final

import msgspec
from livekit.protocol import rtc
from livekit.protocol.models import ClientInfo, Codec, DisconnectReason, ParticipantInfo, ServerInfo, TrackType
from livekit.protocol.rtc import LeaveRequest, RequestResponse, SignalResponse

from palaver.doors.client import BackgroundTasks, ClientEventListener, RequestRefused, RequestRefusedAsBusy
from palaver.doors.guard import AdmittedRequest
from palaver.doors.livekit.agent_seats import fetch_seat, leave_seat
from palaver.doors.livekit.data_replay import DataReplay
from palaver.doors.livekit.data_tracks import DataTracks
from palaver.doors.livekit.devices import (
    START_BITRATE,
    broken_encoders,
    is_built_on_rust,
    is_firefox,
    munges_receiving_sections,
    needs_mid_extension,
)
from palaver.doors.livekit.ids import participant_sid, producer_of
from palaver.doors.livekit.media_sections import (
    SubscribedTrack,
    echo_mid_extension,
    first_tracks,
    hide_mid_extension,
    name_tracks,
    parse_resumed_sdp,
    parse_sdp,
    receiving_sections,
    shown_tracks,
    sort_layers,
)
from palaver.doors.livekit.moves import move_messages
from palaver.doors.livekit.publications import REFUSALS, TRANSPORT, Publications, mute_request
from palaver.doors.livekit.resume_state import (
    GENERATION_STEP,
    VERSION_STEP,
    ResumeState,
    add_resume_state,
    fit_into_token,
)
from palaver.doors.livekit.room_service import AdminApiClient
from palaver.doors.livekit.room_view import (
    RoomView,
    attribute_changes,
    traits_of,
    with_metadata,
)
from palaver.doors.livekit.section_map import NegotiationPacer, SectionCapacity, SubscriberSectionMap
from palaver.doors.livekit.signal_socket import PING_SECONDS, SILENT_SECONDS, SignalSocket
from palaver.doors.livekit.subscriber_connection import SUBSCRIBER, SubscriberConnection
from palaver.doors.livekit.subscriptions import Subscriptions
from palaver.doors.livekit.token_profile import TokenProfile
from palaver.doors.livekit.track import CODECS, MIME_TYPES
from palaver.doors.requests import HTTP_STATUS, claims_of
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.methods.agent import AgentReportParams
from palaver.protocol.methods.conversation import UpdatePeer, UpdatePeerResult
from palaver.protocol.methods.media_control import MediaErrorReport, MediaErrorResult
from palaver.protocol.methods.session import Empty, Join, JoinResult, Resume
from palaver.protocol.methods.transport import SdpOffer, SdpOfferResult
from palaver.protocol.sdp import SdpError
from palaver.rooms.term_history import TAKEOVER_SEQ_GAP
from palaver.signaling.plane import SignalingPlane

log = logging.getLogger(__name__)

SERVER_INFO: Final = ServerInfo(version="1.13.5", protocol=17, agent_protocol=1)
"""LiveKit server version that the node reports to clients. With protocol 17, clients open their data channels themselves."""
AGENT_STORE: Final = "palaver.state"
"""Name of the attribute in which an agent saves state for a replacement agent. Other participants do not see the value."""
LEAVE_SECONDS: Final = 0.5
"""Delay between the failure of a client's transport and the request to rejoin, in seconds. A client that is leaving
sends `leave` within this time."""
CONNECT_SECONDS: Final = 8.0
"""Time after its join within which a client must connect before it gets another media node, in seconds. SDKs wait 15 s."""
CANDIDATE_SECONDS: Final = 2.0
"""Longest wait for the first ICE candidate of the Go SDK, in seconds. The SDK gives up its join after 5 s."""
JAVASCRIPT_JOINS: Final = 3
"""Number of times that the join of the JavaScript SDK waits at a busy node. That SDK waits 15 s, but makes only one attempt.
The SDKs based on Rust make four attempts of 5 s, and the Go SDK one."""
LEAVE_ACTION_PROTOCOL: Final = 13
"""First version of LiveKit's protocol whose clients read the `action` of a `leave` message."""
RECOUNT_SECONDS: Final = 1.0
"""Delay before a client is told new numbers of participants and publishers, in seconds, so that many joins share one message."""
COUNTED: Final = (events.PeerJoined, events.PeerLeft, events.ProducerAdded, events.ProducerClosed)
"""Events that can change the numbers of participants and publishers."""
RESELECTING: Final = (
    events.ProducerClosed,
    events.PeerLeft,
    events.ProducerPaused,
    events.ProducerResumed,
    events.MediaMuted,
    events.MediaUnmuted,
)
"""Events that can change which tracks a client receives, if not all fit into its connection."""
DIRECTIVES: Final = {kind.method: kind for kind in (events.YouMoved, events.YouSubscriptions)}
"""Events that a resumed connection must handle if the client has missed them, because the state of the room lacks them."""
DROPPABLE: Final = (events.ActiveSpeakers, events.PeerQuality)
BAD_SDP: Final = ("bad_sdp", "too_large", "codec_unsupported")
"""Errors for an offer or answer that would be refused again."""
IGNORED: Final = frozenset({"trickle", "update_layers"})
"""Request types that need no action. Trickled candidates are unused: the node learns the client's address from ICE checks."""

LEAVE_REASONS: Final[Mapping[int, DisconnectReason]] = {
    CloseCode.KICKED: DisconnectReason.PARTICIPANT_REMOVED,
    CloseCode.BANNED: DisconnectReason.PARTICIPANT_REMOVED,
    CloseCode.REPLACED: DisconnectReason.DUPLICATE_IDENTITY,
    CloseCode.ROOM_CLOSED: DisconnectReason.ROOM_DELETED,
    CloseCode.BAD_TOKEN: DisconnectReason.JOIN_FAILURE,
}
"""LiveKit's disconnect reason for each close code after which a client must not reconnect."""

SIMULATED_LEAVES: Final = {
    "migration": (DisconnectReason.MIGRATION, LeaveRequest.RESUME),
    "node_failure": (DisconnectReason.STATE_MISMATCH, LeaveRequest.RECONNECT),
    "leave_request_full_reconnect": (DisconnectReason.STATE_MISMATCH, LeaveRequest.RECONNECT),
    "server_leave": (DisconnectReason.SERVER_SHUTDOWN, LeaveRequest.DISCONNECT),
}
"""Reason and action of the `leave` message for each failure that a client can ask the node to simulate."""

_unknown_requests: set[str] = set()
"""Unsupported request types that have been logged, so that each type is logged only once."""


class LiveKitParticipant(ClientEventListener):
    """One signaling connection of a LiveKit client. Call `enter`, and then `serve` if `enter` returns True.

    A resume creates a new instance, possibly at another node. State that must outlast a connection is therefore restored from
    the room, from the client's `sync_state`, or from the `ResumeState` in the client's token.
    """

    def __init__(
        self, request: AdmittedRequest, socket: SignalSocket, plane: SignalingPlane, admin: AdminApiClient
    ) -> None:
        self.client = request.connect(self)
        self._plane = plane
        self._tasks = BackgroundTasks("LiveKit client")
        self._admin = admin
        self._claims = request.claims
        self._client_info = ClientInfo()
        self._recount: asyncio.TimerHandle | None = None
        self._replay = DataReplay(admin)
        self._socket = socket
        self._sections = SubscriberSectionMap()
        self._capacity = SectionCapacity(plane.auth.settings)
        self._pacer = NegotiationPacer(plane.auth.settings)
        self._negotiation_timer: asyncio.TimerHandle | None = None
        self._refund_bytes = request.refund_bytes
        self._log_fields = request.log_fields
        self._subscriber: SubscriberConnection | None = None
        """Subscriber peer connection, or None if the client publishes and receives on one peer connection."""
        # Clients that send `join_request` use one peer connection. Most send it to /rtc/v1, but the Go SDK to /rtc.
        if request.head.path == "/rtc" and "join_request" not in request.head.query:
            self._subscriber = SubscriberConnection(
                self.client, self._sections, self._capacity, self._tracks_of, socket.send, self._count_sdp
            )
        self._view: RoomView | None = None
        self._early_events: list[events.Event] = []
        """Events that arrived before the result of the join was processed."""
        self._token = request.token
        self._profile = TokenProfile(request.claims)
        self._is_agent = bool(request.claims.job)
        """Whether the client is an agent process that runs a job: its token was issued with a job offer to an agent worker."""
        self._sent_resume_state: ResumeState | None = None
        """Resume state last sent to the client inside a refreshed token, so that a new token is only sent after a change."""
        self._generation = 0
        """Counter of the client's SDP offers, sent as `generation` in `sdpOffer` so that the node can reject outdated offers."""
        self._has_start_bitrate = False
        """Whether the client's last SDP offer had the codec parameter `START_BITRATE`."""
        self._is_active = False
        """Whether the client has been told that it is active, which follows the connection of its first transport."""
        self._has_moved = False
        """Whether the client has been sent to another room."""
        self._known_tracks: set[str] | None = None
        """Ids of the producers that the client may believe to publish, after a resume across the loss of the room's owner."""
        self._auto_subscribe = True
        self._is_adaptive = False
        self._syncs_tracks = True
        """Whether tracks may share a MediaStream for lip sync. Firefox cannot tell the ids of such tracks apart."""
        self._first_producers: dict[str, str] = {}
        """Id of the first producer that each media section has carried, by mid. Used to detect reused sections."""
        self._publications: Publications | None = None
        self._subscriptions: Subscriptions | None = None
        self._data_tracks: DataTracks | None = None
        self._auto_subscribe_data = False
        self._handlers: dict[str, Callable[[Any], Awaitable[None]]] = {
            "offer": self._accept_offer,
            "answer": self._accept_answer,
            "add_track": self._add_track,
            "update_audio_track": lambda request: self.publications.update_audio_track(request),
            "update_video_track": lambda request: self.publications.update_video_track(request),
            "mute": lambda request: self.publications.mute(request),
            "subscription": self._change_subscription,
            "subscription_permission": self._change_permission,
            "publish_data_track_request": lambda request: self.data_tracks.publish(request),
            "unpublish_data_track_request": lambda request: self.data_tracks.unpublish(request),
            "update_data_subscription": lambda request: self.data_tracks.subscribe(request),
            "store_data_blob_request": self._refuse_blob,
            "get_data_blob_request": self._refuse_blob,
            "track_setting": self._change_track_settings,
            "update_metadata": self._update_metadata,
            "ping": self._answer_old_ping,
            "ping_req": self._answer_queued_ping,
            "simulate": self._simulate,
            "sync_state": self._restore_subscriptions,
        }

    @property
    def view(self) -> RoomView:
        assert self._view is not None, "the client has joined"
        return self._view

    @property
    def publications(self) -> Publications:
        assert self._publications is not None, "the client has joined"
        return self._publications

    @property
    def subscriptions(self) -> Subscriptions:
        assert self._subscriptions is not None, "the client has joined"
        return self._subscriptions

    @property
    def data_tracks(self) -> DataTracks:
        assert self._data_tracks is not None, "the client has joined"
        return self._data_tracks

    async def enter(self, room: str, state: ResumeState | None, request: rtc.JoinRequest) -> bool:
        """Join the room or resume a session, and queue the first messages.

        Return False if the client was sent a `leave` message instead. Raise RequestRefused if the token is invalid, if
        the room does not exist, if the node is busy, or if the client should try to resume at another node.
        """
        self._replay.allow(request)
        self._auto_subscribe_data = request.connection_settings.auto_subscribe_data_track
        self._syncs_tracks = not is_firefox(request.client_info)
        self._client_info = request.client_info
        if self._subscriber is not None:
            self._subscriber.is_pion = request.client_info.sdk == ClientInfo.GO
            # Otherwise the Go SDK waits for its own first offer, which it delays, and sends data before its channels are open.
            self._subscriber.is_primary = self._subscriber.is_pion
        self._is_adaptive = request.connection_settings.adaptive_stream
        has_settings = request.HasField("connection_settings")
        self._auto_subscribe = request.connection_settings.auto_subscribe or not has_settings
        try:
            if not request.reconnect:
                await self._join(room, claims_of(self._token).ticket, state, request)
            elif state is None or not await self._resume(room, state, request.participant_sid):
                self._request_rejoin()
                return False
        except RequestRefused as error:
            if HTTP_STATUS.get(error.reason) == HTTPStatus.UNAUTHORIZED or isinstance(error, RequestRefusedAsBusy):
                raise
            if error.reason == "not_found" and not request.reconnect:
                raise
            if move := error.data.get("move"):
                self._socket.send(SignalResponse(refresh_token=move["token"]))
                self._request_rejoin()
            elif error.reason == "session_ended":
                self._send_leave(LEAVE_REASONS[error.data["closeCode"]], LeaveRequest.DISCONNECT)
            elif not request.reconnect:
                is_banned = error.reason == "banned"
                reason = DisconnectReason.PARTICIPANT_REMOVED if is_banned else DisconnectReason.JOIN_FAILURE
                self._send_leave(reason, LeaveRequest.DISCONNECT)
            elif error.reason in ("unavailable", "timeout"):
                raise
            else:
                self._request_rejoin()
            return False
        early, self._early_events = self._early_events, []
        for event in early:
            self.on_event(event)
        self.refresh_token()
        return True

    async def _join(self, room: str, ticket: str, state: ResumeState | None, request: rtc.JoinRequest) -> None:
        given = with_metadata(request.participant_attributes, request.metadata)
        attributes = {name: value for name, value in given.items() if value}
        traits = traits_of(request.client_info)
        joined = None
        if ticket:  # the agent worker has accepted the job, and has reserved the session for this client
            with contextlib.suppress(RequestRefused):
                joined = await self.client.join(Join(room, token=self._token, resume=Resume(ticket, 0), traits=traits))
        if joined is None:
            join = Join(room, token=self._token, attributes=attributes or None, traits=traits, data_packets=True)
            if state is not None:  # only an SDK's own full reconnect has a refreshed token
                join.previous = Resume(state.ticket, state.last_seq, state.epoch)
            joined = await self._join_patiently(join)
        view = RoomView(joined, traits=traits)
        self._open_view(view)
        broken = self.publications.broken_encoders
        response = rtc.JoinResponse(
            room=view.room,
            participant=view.participant(view.own_peer, ParticipantInfo.JOINED),
            other_participants=view.others(),
            ping_interval=PING_SECONDS,
            ping_timeout=SILENT_SECONDS,
            server_info=self._server_info,
            server_version=SERVER_INFO.version,
            server_region=self._server_info.region,
            subscriber_primary=self._subscriber is not None and self._subscriber.is_primary,
            fast_publish=True,
            enabled_publish_codecs=[Codec(mime=mime) for mime in MIME_TYPES if mime.partition("/")[2] not in broken],
            ice_servers=self._ice_servers(joined),
        )
        self._socket.send(SignalResponse(join=response))
        for message in view.known_qualities():
            self._socket.send(message, droppable=True)
        self.subscriptions.update()
        self.data_tracks.start(joined.you.producers, [])
        self._socket.call_later(CONNECT_SECONDS, lambda: self._tasks.start(self._leave_media_node(has_failed=False)))

    async def _join_patiently(self, join: Join) -> JoinResult:
        """Join, and wait for a busy node for as long as the client's SDK does."""
        for _ in range(JAVASCRIPT_JOINS - 1 if self._client_info.sdk == ClientInfo.JS else 0):
            with contextlib.suppress(RequestRefusedAsBusy):
                return await self.client.join(join)
        return await self.client.join(join)

    async def _resume(self, room: str, state: ResumeState, sid: str) -> bool:
        """Resume a session. Return False if the client must rejoin: its session, missed events or transport are lost."""
        point = Resume(state.ticket, state.last_seq, state.epoch)
        joined = await self.client.join(Join(room, token=self._token, resume=point))
        if participant_sid(joined.you.peer) != sid or not isinstance(joined.missed, list):
            return False
        if any(_is_failure(event) for event in self._early_events):
            await self._report_silence()
            return False
        self._generation = state.generation + GENERATION_STEP
        self._sections.awaits_sync_state = True
        self._socket.allow_large_sdp()
        if self._subscriber is not None:
            self._subscriber.restart = "ice"
        self._open_view(RoomView(joined, state.version + VERSION_STEP, traits_of(self._client_info)))
        self.publications.restore(state)
        if joined.seq - state.last_seq >= TAKEOVER_SEQ_GAP:
            closed = (
                event["params"]["id"] for event in joined.missed if event["method"] == events.ProducerClosed.method
            )
            self._known_tracks = {*self.view.tracks, *dict(state.announced), *closed}
        response = rtc.ReconnectResponse(ice_servers=self._ice_servers(joined), server_info=self._server_info)
        response.last_message_seq = joined.you.last_packet
        self._socket.send(SignalResponse(reconnect=response))
        for message in self.view.catch_up(joined.missed):
            self._socket.send(message)
        self.publications.catch_up(joined.missed, joined.you.producers)
        self.data_tracks.start(joined.you.producers, joined.missed)
        self.subscriptions.assigned_by_server = dict(state.subscriptions)
        self._early_events[:0] = [
            msgspec.convert(event["params"], DIRECTIVES[event["method"]])
            for event in joined.missed
            if event["method"] in DIRECTIVES
        ]
        return True

    @property
    def _server_info(self) -> ServerInfo:
        info = ServerInfo(node_id=self._plane.server["node"], region=self._plane.server["region"])
        info.MergeFrom(SERVER_INFO)
        return info

    def _ice_servers(self, joined: JoinResult) -> list[rtc.ICEServer]:
        if not joined.ice_servers and self._client_info.sdk == ClientInfo.ANDROID and self.client.host:
            # Given no server, this SDK would reveal the user to Google's. A call with a media node needs no answer from STUN.
            return [rtc.ICEServer(urls=[f"stun:{self.client.host}"])]
        return [
            rtc.ICEServer(urls=server.urls, username=server.username or "", credential=server.credential or "")
            for server in joined.ice_servers
        ]

    def _open_view(self, view: RoomView) -> None:
        self._view = view
        self._publications = Publications(
            self.client, view, self._socket.send, self.refresh_token, broken_encoders(self._client_info)
        )
        self._data_tracks = DataTracks(
            self.client,
            view,
            send=self._socket.send,
            allowed_for=self._publications.allowed_for,
            auto_subscribe=self._auto_subscribe_data,
        )
        self._subscriptions = Subscriptions(
            self.client,
            view,
            self._sections,
            self._capacity,
            transport=TRANSPORT if self._subscriber is None else SUBSCRIBER,
            auto_subscribe=self._auto_subscribe,
            is_adaptive=self._is_adaptive,
            needs_padding=self._client_info.sdk == ClientInfo.GO,
            send=self._socket.send,
            on_updated=self._request_offer,
        )

    def _request_rejoin(self) -> None:
        """Ask the client to join again with new peer connections. The new session replaces the current one."""
        self._send_leave(DisconnectReason.STATE_MISMATCH, LeaveRequest.RECONNECT)
        # A client that is just resuming would ignore the message, and its data channels would not work.
        self._socket.finish()

    async def _report_silence(self) -> None:
        await self.client.try_call("mediaError", MediaErrorReport("livekit", "MediaNodeSilent"), MediaErrorResult)

    async def _leave_media_node(self, *, has_failed: bool) -> None:
        """Ask for another media node for a client whose connection has failed or never come up. A move makes it join again."""
        if has_failed or (not self._is_active and (self._generation or self._subscriber)):
            await self._report_silence()
        if has_failed:
            self._request_rejoin()

    def refresh_token(self) -> None:
        """Send the client a token with its current resume state (`ResumeState`), if that state has changed."""
        point = self.client.resume_point
        if self._view is None or point is None or point.epoch is None or self._has_moved:
            return
        state = ResumeState(
            point.ticket,
            point.last_seq,
            point.epoch,
            self.view.last_version,
            self._generation,
            audience=self.publications.audience,
            announced=self.publications.announced,
            subscriptions=fit_into_token(reversed(self.subscriptions.assigned_by_server.items()))[::-1],
        )
        if state != self._sent_resume_state:
            self._sent_resume_state = state
            token = add_resume_state(self._token, state, self._plane.verifier, self._profile.claims)
            self._socket.send(SignalResponse(refresh_token=token))
            self.client.acknowledged_seq = point.last_seq

    def _update_profile(self, name: str, attributes: Mapping[str, str], *, is_own_change: bool) -> None:
        """Send the client a token with its changed name and attributes. Call this before the view applies the change."""
        signed = self._profile.claims
        self._profile.update(self.view.participants[self.view.own_peer], name, attributes, is_own_change=is_own_change)
        if self._profile.claims != signed:
            self._sent_resume_state = None
            self.refresh_token()

    async def serve(self, request: rtc.JoinRequest) -> None:
        """Handle requests until the client leaves, disconnects or is removed."""
        if request.HasField("sync_state"):
            await self._handle("sync_state", request.sync_state)
        for track in request.add_track_requests:
            await self._handle("add_track", track)
        if request.publisher_offer.sdp:
            if request.client_info.sdk == ClientInfo.GO and not request.reconnect:
                # This SDK drops an answer that arrives before it has applied its own offer. Candidates follow that step.
                await self._socket.wait_for("trickle", CANDIDATE_SECONDS)
            await self._handle("offer", request.publisher_offer)
        while (message := await self._socket.receive()) is not None:
            kind = message.WhichOneof("message") or ""
            if kind == "leave":
                if await self._keeps_job():
                    break  # the seat remains for the next agent
                await self.client.leave(may_return=True)  # the SDK sends the same message for a reload
                return
            await self._handle(kind, getattr(message, kind, None))
        if self._has_moved:
            await self.client.leave()
        self.client.disconnect()

    async def _keeps_job(self) -> bool:
        """Return whether the leaving client is an agent whose job may continue at another worker."""
        claims = self._claims
        if not claims.job:
            return False
        if claims.worker is not None and claims.worker.room:
            # Libraries such as Pipecat also leave after an exception or a cancellation. Only the worker knows the cause.
            return await leave_seat(
                self._admin, claims.grants.room, claims.identity, claims.job, claims.worker.identity
            )
        return (await fetch_seat(self._admin, claims.grants.room, claims.identity)).released == claims.job

    # --- events of the node ---

    def on_event(self, event: events.Event) -> None:  # noqa: PLR0912
        if self._view is None:
            self._early_events.append(event)
            return
        if isinstance(event, events.PeerUpdated) and event.peer == self._view.own_peer:
            self._update_profile(event.name, event.attributes, is_own_change=event.by == event.peer)
        if not isinstance(event, events.ProducerAdded):
            self._send_new_tracks()
        elif not self._view.has_new_tracks:
            asyncio.get_running_loop().call_soon(self._send_new_tracks)  # before the task that subscribes to them
        for message in self._view.apply(event):
            self._socket.send(message, droppable=isinstance(event, DROPPABLE))
        self.publications.on_event(event)
        self.data_tracks.on_event(event)
        if isinstance(event, COUNTED) and self._recount is None:
            self._recount = self._socket.call_later(RECOUNT_SECONDS, self._send_counts)
        if isinstance(event, RESELECTING) and self.subscriptions.omits_tracks:
            self.subscriptions.update()
        match event:
            case events.ConsumerLayers():
                self.subscriptions.report_layers(event)
            case events.ProducerAdded() | events.YouRole():
                self.subscriptions.update()
            case events.ProducerClosed():
                self.subscriptions.forget(event.id)
            case events.ConsumerClosed():
                self._sections.release(event.producer)
                self._request_offer()
            case events.YouSubscriptions():
                self.subscriptions.assign(event)
                self.refresh_token()
            case events.YouUnmuteRequested() if self._plane.auth.settings.rooms.remote_unmute:
                for producer in event.producers:
                    self._socket.send(mute_request(producer, is_muted=False))
            case events.YouMoved():
                self._has_moved = True
                for message in move_messages(event, self._view):
                    self._socket.send(message)
                self._socket.finish()
            case events.YouToken(token=str() as token):
                self._token, self._sent_resume_state = token, None
                self.refresh_token()
            case events.TransportState(state="connected") if not self._is_active:
                self._is_active = True
                self._socket.send(self._view.own_update())
            case events.TransportState() if _is_failure(event):
                # A leaving client closes its peer connections before it sends `leave`, and must not be asked to rejoin.
                self._socket.call_later(
                    LEAVE_SECONDS, lambda: self._tasks.start(self._leave_media_node(has_failed=True))
                )

    def _send_new_tracks(self) -> None:
        if self.view.has_new_tracks:
            self._socket.send(self.view.announce_new_tracks())

    def _send_counts(self) -> None:
        self._recount = None
        if self.view.recount():
            self._socket.send(self.view.room_update())

    def on_close(self, code: int, reason: str) -> None:
        for timer in (self._recount, self._negotiation_timer):
            if timer is not None:
                timer.cancel()
        if self._subscriptions is not None:
            self._subscriptions.close()
            self.data_tracks.close()
        if self._subscriber is not None:
            self._subscriber.close()
        if code in LEAVE_REASONS:
            self._send_leave(LEAVE_REASONS[code], LeaveRequest.DISCONNECT)
        elif code != CloseCode.NORMAL:
            self.refresh_token()  # a new owner must notice if the client has seen events that were lost
            self._send_leave(DisconnectReason.SERVER_SHUTDOWN, LeaveRequest.RESUME)
            self._socket.finish_later()
            return
        self._socket.finish()

    def _send_leave(self, reason: DisconnectReason, action: LeaveRequest.Action) -> None:
        if action == LeaveRequest.RESUME and 0 < self._client_info.protocol < LEAVE_ACTION_PROTOCOL:
            self._socket.finish()  # such a client resumes after a close, but would join again after the message
            return
        can_reconnect = action != LeaveRequest.DISCONNECT
        self._socket.send(SignalResponse(leave=LeaveRequest(reason=reason, action=action, can_reconnect=can_reconnect)))

    # --- requests of the client ---

    async def _handle(self, kind: str, request: Any) -> None:
        handler = self._handlers.get(kind)
        if handler is None:
            if kind not in IGNORED:
                self._refuse_unsupported(kind or "unknown", getattr(request, "request_id", 0))
            return
        try:
            await handler(request)
        except (RequestRefused, SdpError) as error:
            if isinstance(error, SdpError) or (kind in ("offer", "answer") and error.reason in BAD_SDP):
                # No SDK reads the response to an SDP. The client waits in vain, and then reconnects.
                log.warning("the SDP of a LiveKit client was refused: %s", error, extra=self._log_fields)
                self._respond(0, RequestResponse.UNCLASSIFIED_ERROR, f"the {kind} was refused: {error}")
                return
            log.debug("a request %s of a LiveKit client was refused: %s", kind, error)
            if request_id := getattr(request, "request_id", 0):
                reason = REFUSALS.get(error.reason, RequestResponse.UNCLASSIFIED_ERROR)
                self._respond(request_id, reason, str(error))

    def _refuse_unsupported(self, kind: str, request_id: int = 0) -> None:
        self._respond(request_id, RequestResponse.UNSUPPORTED_TYPE, f"the request {kind} is not supported")
        if kind not in _unknown_requests:
            _unknown_requests.add(kind)
            log.info("LiveKit clients send the request %r, which has no effect here", kind)

    def _respond(self, request_id: int, reason: RequestResponse.Reason, message: str = "") -> None:
        response = RequestResponse(request_id=request_id, reason=reason, message=message)
        # The Rust SDK registers a request's id only after sending the request, and drops a response with an unknown id.
        may_be_missed = request_id != 0 and is_built_on_rust(self._client_info)
        send = self._socket.send_twice if may_be_missed else self._socket.send
        send(SignalResponse(request_response=response))

    async def _simulate(self, request: rtc.SimulateScenario) -> None:
        """Make the client resume, rejoin or leave, as applications request in their own tests."""
        scenario = request.WhichOneof("scenario") or "unknown"
        if scenario not in SIMULATED_LEAVES:
            self._refuse_unsupported(f"simulate {scenario}")
            return
        self._send_leave(*SIMULATED_LEAVES[scenario])
        if scenario == "server_leave":
            await self.client.leave()
        self._socket.finish()

    async def _answer_queued_ping(self, ping: rtc.Ping) -> None:
        self.answer_ping(ping)

    def answer_ping(self, ping: rtc.Ping) -> None:
        pong = rtc.Pong(last_ping_timestamp=ping.timestamp, timestamp=int(time.time() * 1000))
        self._socket.send(SignalResponse(pong_resp=pong))
        self.refresh_token()

    async def _answer_old_ping(self, timestamp: int) -> None:
        self._socket.send(SignalResponse(pong=int(time.time() * 1000)))

    async def _update_metadata(self, request: rtc.UpdateParticipantMetadata) -> None:
        """Change name, metadata and attributes. An empty name means no change."""
        changes = attribute_changes(request.attributes, request.metadata)
        if self._is_agent and AGENT_STORE in changes:
            await self.client.call("reportAgent", AgentReportParams(state=changes.pop(AGENT_STORE) or ""), Empty)
        update = UpdatePeer(name=request.name or None, attributes=changes)
        current = await self.client.call("updatePeer", update, UpdatePeerResult)
        self._update_profile(current.name, current.attributes, is_own_change=True)
        own = self.view.participants[self.view.own_peer]
        own.name, own.attributes = current.name, current.attributes
        self._socket.send(self.view.own_update())
        self._respond(request.request_id, RequestResponse.OK)

    async def _refuse_blob(self, request: rtc.StoreDataBlobRequest | rtc.GetDataBlobRequest) -> None:
        """Refuse to store or return a data blob, as LiveKit's server does by default."""
        self._respond(request.request_id, RequestResponse.NOT_ALLOWED, "data blobs are not supported")

    # --- publishing ---

    async def _add_track(self, request: rtc.AddTrackRequest) -> None:
        """Announce a track. If the offer with that track will recreate the streams of received videos, pause those first."""
        is_first_video = request.type == TrackType.VIDEO and not self._has_start_bitrate
        if is_first_video and self._subscriber is None and munges_receiving_sections(self._client_info):
            await self.subscriptions.hold_videos()
        await self.publications.add_track(request)
        self._release_videos()

    def _release_videos(self) -> None:
        """Resume the received videos that `_add_track` has paused, unless the offer that they wait for is still to come."""
        if self._has_start_bitrate or not self.publications.awaits_video:
            self.subscriptions.release_videos()

    async def _change_permission(self, permission: rtc.SubscriptionPermission) -> None:
        await self.publications.change_permission(permission)
        await self.data_tracks.apply_permission()

    async def _accept_offer(self, offer: rtc.SessionDescription) -> None:
        """Answer an offer, and publish and unpublish tracks according to its sections."""
        offered = parse_sdp(offer.sdp)
        adapted = sort_layers(offered)
        if self._subscriber is None:
            if not needs_mid_extension(self._client_info):
                adapted = hide_mid_extension(adapted)
            await self.subscriptions.wait()
        self._generation += 1
        self._count_sdp(offer.sdp, offer.sdp)
        request = SdpOffer(TRANSPORT, "send", offer.sdp if adapted is offered else adapted.text, self._generation)
        answer = await self.client.call("sdpOffer", request, SdpOfferResult)
        self._socket.allow_large_sdp()  # livekit-client never reuses the section of a track that it has unpublished
        sdp = await self.publications.publish(offered, parse_sdp(answer.sdp))
        description = rtc.SessionDescription(type="answer", id=offer.id)
        if self._subscriber is None:
            receiving = receiving_sections(offered)
            self._capacity.measure(offered, receiving, answer.max_sections)
            tracks = self._tracks_of(self._sections.negotiate(answer.consumers, receiving))
            sdp = name_tracks(echo_mid_extension(offered, sdp), tracks)
            description.mid_to_track_id.update({mid: track.sid for mid, track in tracks.items()})
            self._sections.confirm()
        description.sdp = sdp.text
        self._socket.send(SignalResponse(answer=description))
        if self._sent_resume_state is not None and self._sent_resume_state.announced:
            self.refresh_token()
        self._has_start_bitrate = START_BITRATE in offer.sdp
        self._release_videos()
        self._continue_negotiation()

    def _count_sdp(self, received: str, forwarded: str) -> None:
        """Account for an SDP that is about to go to the room's owner, which charges its bytes to the rate limit again."""
        self._refund_bytes(len(received))
        self._pacer.record(len(forwarded), asyncio.get_running_loop().time())

    # --- receiving ---

    def _tracks_of(self, producers: Mapping[str, str]) -> dict[str, SubscribedTrack]:
        """Return the track for each mid of `producers`. Skip producers that have been closed.

        Browsers read the track id of a media section only once. When a section is used again, the stream id therefore contains
        the id of the new track instead of a sync group, and SDKs read the id from there.
        """
        tracks = {}
        for mid, id in producers.items():
            if track := self.view.tracks.get(id):
                is_first = self._first_producers.setdefault(mid, id) == id
                sync_group = track.sync_group if is_first and self._syncs_tracks else ""
                codecs = CODECS[track.kind] if track.is_codec_assumed else (track.codec, track.backup_codec)
                tracks[mid] = SubscribedTrack(track.peer, id, sync_group, track.is_stereo, codecs)
        return tracks

    async def _accept_answer(self, answer: rtc.SessionDescription) -> None:
        if self._subscriber is not None:
            await self._subscriber.accept(answer)
            self._continue_negotiation()

    def _continue_negotiation(self) -> None:
        """Start the tracks of a completed negotiation, subscribe to those that now fit, and negotiate again if necessary."""
        if self._sections.awaits_sync_state and not self.subscriptions.has_unstarted:
            self._request_offer()
        else:
            self.subscriptions.update()

    def _request_offer(self) -> None:
        """Schedule a negotiation if the received tracks have changed, or if the client needs more media sections."""
        if self._subscriber is not None and self._subscriber.is_new:
            self._negotiate()
        elif self._negotiation_timer is None and self._sections.needs_offer(self._kind_of):
            loop = asyncio.get_running_loop()
            if (delay := self._pacer.delay(self._sections.shown_tracks, loop.time())) > 0:
                self._negotiation_timer = self._socket.call_later(delay, self._negotiate)
            else:
                self._negotiate()

    def _negotiate(self) -> None:
        self._negotiation_timer = None
        if self._subscriber is not None and self._subscriber.is_busy:
            return
        needed = self._sections.request_sections(self._kind_of)
        if self._sections.assigned:
            self._socket.allow_large_sdp()
        if self._subscriber is not None:
            if needed is not None or self._subscriber.is_new:
                self._subscriber.offer()
        elif needed is not None:
            requirement = rtc.MediaSectionsRequirement(num_audios=needed.audio, num_videos=needed.video)
            self._socket.send(SignalResponse(media_sections_requirement=requirement))

    def _kind_of(self, producer: str) -> str:
        track = self.view.tracks.get(producer)
        return "" if track is None else track.kind

    async def _change_subscription(self, request: rtc.UpdateSubscription) -> None:
        self.subscriptions.subscribe(request)

    async def _change_track_settings(self, request: rtc.UpdateTrackSettings) -> None:
        self.subscriptions.configure(request)

    async def _restore_subscriptions(self, state: rtc.SyncState) -> None:
        """Restore the media sections and subscriptions of a resuming client."""
        known, self._known_tracks = self._known_tracks, None
        if known is not None and any(producer_of(sent.track.sid) not in known for sent in state.publish_tracks):
            self._request_rejoin()  # the lost owner has not replicated the track, and only a join publishes it again
            return
        if self._subscriber is not None:
            # An offer that ended between `restore` and the return of the consumers would mark their sections as inactive.
            await self._subscriber.wait()
        kind = "answer" if self._subscriber is None else "offer"
        # With one peer connection, the Go SDK sends the node's answer in the field `offer`.
        last = state.offer if state.offer.type == kind else getattr(state, kind)
        sdp = parse_resumed_sdp(last.sdp)
        received = shown_tracks(sdp)
        self._sections.restore(received)
        self._first_producers = first_tracks(sdp)
        self.subscriptions.restore(state, received)
        await self.data_tracks.restore(state)
        await self._replay.request(self.view, state)


def _is_failure(event: events.Event) -> bool:
    """Return whether an event reports a failed transport, which an ICE restart cannot repair."""
    return isinstance(event, events.TransportState) and event.state == "failed"
