"""Events from media nodes, applied to rooms: transport states, speakers, layers, quality, data channels and failures."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from palaver.protocol.events import ConsumerLayers
from palaver.rooms.participant import Participant
from palaver.rooms.rights import MediaRights
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.tracks import LOSSY_CHANNEL
from palaver.signaling.ports import DataChannelHandler, LayerReason, SfuTransportId, TransportState
from palaver.signaling.stream_router import StreamRouter, client_address


@dataclass(eq=False, repr=False)
class MediaEventHandler:
    """Receiver of events from all media nodes (MediaEventListener)."""

    sessions: SessionManager
    streams: StreamRouter
    on_lossy_message: Callable[[SignalingSession, bytes], None]
    """Handler of messages from data channels with the label `lossy`."""
    data_handlers: dict[str, DataChannelHandler] = field(default_factory=dict)
    """Handlers of data channels with other labels than `lossy`, by label."""
    on_custom_data: Callable[[Room, Participant, bytes], None] = lambda room, participant, data: None
    """Handler of the messages from data channels whose label has no handler."""

    def set_blocked(self, session: SignalingSession, is_blocked: bool) -> None:
        """Stop or continue all media and data from and to a participant at the media node. The transports stay connected."""
        room, participant, blocked = session.room, session.participant, session.blocked_channels
        if room is None or participant is None or is_blocked == (blocked is not None):
            return
        media, peer = room.media, participant.peer
        if blocked is None:
            channels = {label: media.data_channels(label) for label in (LOSSY_CHANNEL, *self.data_handlers)}
            session.blocked_channels = {label: handles[peer] for label, handles in channels.items() if peer in handles}
            media.lose_data_channels(peer)
        else:
            session.blocked_channels = None
            for label, handle in blocked.items():
                transport = participant.transports.get(handle.transport)
                if transport is not None and transport.state == "connected":
                    media.set_data_channel(handle, label, True)
        if media.router is not None and (commands := media.commands_for(participant)) is not None:
            for producer in participant.producers.values():
                media.router.pause_producer(producer, is_blocked or producer.paused)
            for consumer in participant.consumers.values():
                commands.pause_consumer(room.id, consumer.media_id, is_blocked or consumer.paused)

    def media_node_lost(self, node: str) -> None:
        """Mark all transports with a lost media node as failed and notify their owners, who then negotiate with another one."""
        for room in [room for room in self.sessions.rooms.values() if node in room.media.nodes()]:
            self.streams.evacuate(room, node)
        self.sessions.deliver_all()

    def pipe_silent(self, room: str, pipe: int) -> None:
        """Move participants away from one end of a silent pipe, unless the pipe is closed within the link timeout.

        If one of the two nodes has failed, its link closes meanwhile, and only its own participants have to move.
        A pipe that recovers meanwhile is replaced by `pipe_lost`, and nobody moves.
        """
        if (open_room := self.sessions.rooms.get(room)) is not None:
            when = self.sessions.now() + self.streams.settings.tree.cluster.link_timeout_seconds
            self.sessions.timers.call_at(when, partial(self.streams.pipe_failed, open_room, pipe))

    def pipe_lost(self, room: str, pipe: int) -> None:
        """Open a pipe again if the room still needs it."""
        open_room = self.sessions.rooms.get(room)
        if open_room is not None and open_room.media.router is not None:
            open_room.media.router.reopen_pipe(pipe)

    def data_backpressure(self, room: str, sender: SfuTransportId, penalty: int) -> None:
        """Pass the backpressure of one media node's receivers on to the sender's media node."""
        if (found := self._find_participant(sender)) is not None:
            open_room, participant = found
            if (commands := open_room.media.commands_for(participant)) is not None:
                commands.throttle_data(room, sender, penalty)

    def _find_participant(self, handle: SfuTransportId) -> tuple[Room, Participant] | None:
        """Return the room and participant of a transport, or None if the participant has left or uses another media node."""
        room = self.sessions.rooms.get(handle.room)
        participant = None if room is None else room.participants.get(handle.peer)
        if room is None or participant is None or room.media.node_name(participant) != handle.node:
            return None
        return room, participant

    def transport_state(self, handle: SfuTransportId, state: TransportState) -> None:
        """Update the state of a transport and notify its owner."""
        if (found := self._find_participant(handle)) is None:
            return
        room, participant = found
        transport = participant.transports.get(handle.transport)
        is_broken = state == "failed"
        if state == "closed":
            state = "failed"  # Clients have no state "closed". After "failed", they create a new offer, too.
        if transport is None or transport.state == state:
            return
        transport.state, transport.loss = state, "connection" if is_broken else None
        if state != "connected":
            room.media.lose_data_channels(handle.peer, handle.transport)
        else:
            participant.address = client_address(participant.session)
            self.streams.reachability.record_connection(room.id, participant.identity, participant.media_at)
        if state == "failed" and room.speakers.remove(handle.peer):
            room.announce_speakers()
        room.media.announce_transport_state(handle.peer, transport)
        self.sessions.deliver_all()

    def speakers(self, room: str, peers: Sequence[str], levels: Sequence[float] = (), *, node: str = "") -> None:
        """Update the active speakers of a room and their audio levels, and notify the participants of changes.

        `node` is the id of the reporting media node, if there may be several.
        """
        open_room = self.sessions.rooms.get(room)
        if open_room is None:
            return
        participants = open_room.participants
        present = [peer for peer in peers if peer in participants and node in ("", participants[peer].media_at)]
        elsewhere = {peer for peer in open_room.speakers.detected if node not in ("", participants[peer].media_at)}
        if open_room.speakers.set_detected(present, dict(zip(peers, levels, strict=False)), elsewhere):
            open_room.announce_speakers()
        else:
            self.sessions.room_timers.announce_audio_levels(open_room)
        self.sessions.deliver_all()

    def consumer_layers(
        self, room: str, consumer: str, spatial: int, temporal: int, reason: LayerReason, overloaded: bool = False
    ) -> None:
        """Notify a subscriber of the simulcast layers that the media node now forwards to one of their consumers."""
        open_room = self.sessions.rooms.get(room)
        peer, _, id = consumer.partition("/")
        participant = open_room.participants.get(peer) if open_room is not None else None
        if open_room is not None and participant is not None and id in participant.consumers:
            open_room.notify(ConsumerLayers(id, spatial, temporal, reason, overloaded), to=peer)
            if reason == "codec":
                open_room.media.report_missing_codec(participant.consumers[id])
            self.sessions.deliver_all()

    def connection_quality(self, handle: SfuTransportId, loss: float, rtt_ms: float) -> None:
        """Record the measurement of a transport, and rate the connection of its participant again."""
        room = self.sessions.rooms.get(handle.room)
        participant = None if room is None else room.participants.get(handle.peer)
        transport = None if participant is None else participant.transports.get(handle.transport)
        if room is None or participant is None or transport is None:
            return
        if transport.measurement is None:  # later measurements are replicated when they change the announced score
            room.mark_changed(participant.peer)
        transport.measurement = loss, rtt_ms
        room.rate_connection(participant)
        self.sessions.deliver_all()

    def connection_path(self, handle: SfuTransportId, path: str) -> None:
        if (found := self._find_participant(handle)) is not None:
            _, participant = found
            participant.ensure_history().path = path

    def data_channel(self, handle: SfuTransportId, label: str, is_open: bool) -> None:
        """Record whether a client has a data channel with this label, and notify the handler of an open one."""
        handler = self.data_handlers.get(label)
        if (found := self._find_participant(handle)) is None or (handler is None and label != LOSSY_CHANNEL):
            return
        room, participant = found
        if (blocked := participant.session.blocked_channels) is not None:
            if is_open and (label == LOSSY_CHANNEL or label not in blocked):
                blocked[label] = handle
            elif not is_open and blocked.get(label) == handle:
                del blocked[label]
            return
        room.media.set_data_channel(handle, label, is_open)
        if handler is not None and is_open:
            handler.opened(room, participant, label)
            self.sessions.deliver_all()

    def data(self, handle: SfuTransportId, label: str, data: bytes, is_text: bool) -> None:
        """Pass a data channel message to the handler of its label. A lossy message is handled as if received by WebSocket."""
        room = self.sessions.rooms.get(handle.room)
        participant = room.participants.get(handle.peer) if room is not None else None
        if room is None or participant is None or participant.session.blocked_channels is not None:
            return
        if label == LOSSY_CHANNEL:
            if is_text:
                self.on_lossy_message(participant.session, data)
            return
        role = room.role_in_chat(participant)
        rights = participant.transport_rights if participant.hidden else MediaRights.of(participant.grants, role)
        if "data" in rights.sends:
            room.media.data_sources[handle.peer] = handle
            if handler := self.data_handlers.get(label):
                handler.received(room, participant, label, data, is_text)
            else:
                self.on_custom_data(room, participant, data)
            self.sessions.deliver_all()
