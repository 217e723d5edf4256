"""Changes to the producers, consumers and transports of a room. Each change sends the events that belong to it."""

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from msgspec import convert

from palaver.protocol import events
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.types import Encoding, MediaLoss, Source
from palaver.rooms.media_router import RoomMediaRouter, RoutedSfu
from palaver.rooms.participant import Participant
from palaver.rooms.session import LogEntry, SignalingSession
from palaver.rooms.timers import TimerQueue
from palaver.rooms.tracks import (
    BACKUP_SUFFIX,
    LOSSY_CHANNEL,
    Consumer,
    EarlyCandidates,
    Producer,
    ProducerRegistry,
    SfuTransportId,
    WebRtcTransport,
)

if TYPE_CHECKING:
    from palaver.rooms.room import Room


class RoomMedia:
    """Media that participants of one room send and receive through media nodes. Each participant uses one media node."""

    def __init__(self, room: Room, timers: TimerQueue) -> None:
        self._room = room
        self._timers = timers
        self.producers = ProducerRegistry()
        self.router: RoomMediaRouter | None = None
        """Router to the media nodes, or None while this node does not control the room's media."""
        self._participants_at: dict[str, int] = {}
        self.lost_node = ""
        """Id of a lost media node whose participants have not been notified yet, or an empty string."""
        self._data_channels: dict[str, dict[str, SfuTransportId]] = {}
        """Transports with an open data channel, by label and peer id."""
        self._spare_channels: dict[str, dict[str, SfuTransportId]] = {}
        """Transports with a second open channel, which replaces the first when that closes, by label and peer id."""
        self.data_sources: dict[str, SfuTransportId] = {}
        """Transport of each participant's last data packet, by peer id. A client may receive on another transport."""

    # --- media nodes ---

    def nodes(self) -> Mapping[str, int]:
        """Return the number of participants at each of the room's media nodes, by node id."""
        return self._participants_at

    @property
    def media_at(self) -> str:
        """Id of the media node with the most participants, or an empty string if nobody has a media node."""
        counts = self._participants_at
        return max(counts, key=lambda node: (counts[node], node)) if counts else ""

    @property
    def media_node(self) -> str:
        """Name of the media node `media_at`."""
        return self.name_of(self.media_at)

    def name_of(self, node: str) -> str:
        """Return the name of one of the room's media nodes, or an empty string if the node is not under control."""
        commands = self._commands(node)
        return "" if commands is None else commands.node

    def node_name(self, participant: Participant) -> str:
        return self.name_of(participant.media_at)

    def commands_for(self, participant: Participant) -> RoutedSfu | None:
        """Return a participant's media node, or None if there is none or the node is not under control."""
        return None if self.router is None else self.router.nodes.get(participant.media_at)

    def _commands(self, node: str) -> RoutedSfu | None:
        return None if self.router is None else self.router.nodes.get(node)

    def set_node(self, participant: Participant, node: str) -> None:
        """Record a participant's media node; an empty string means none. Stop using a node that has no participants left."""
        main_node, previous = self.media_at, participant.media_at
        self.restore_node(participant, node)
        if previous:
            self._participants_at[previous] -= 1
            if not self._participants_at[previous]:
                del self._participants_at[previous]
                if previous == self.lost_node:
                    self.lost_node = ""
                if self.router is not None:
                    self.router.remove_node(previous)
        self._room.mark_changed(participant.peer)
        if self.media_at != main_node:
            self._room.mark_changed("")

    def restore_node(self, participant: Participant, node: str) -> None:
        """Record the media node of a participant who had none, without replicating the change."""
        participant.media_at = node
        if node:
            self._participants_at[node] = self._participants_at.get(node, 0) + 1

    def loss_of(self, participant: Participant) -> MediaLoss | None:
        """Return why a participant has lost its media, even if the participant has not been notified yet, or None."""
        if self.lost_node and participant.media_at == self.lost_node and participant.live_transports:
            return "node"
        return participant.media_loss

    # --- data channels ---

    def data_channels(self, label: str) -> Mapping[str, SfuTransportId]:
        """Return the transports with an open data channel of this label, by peer id."""
        return self._data_channels.get(label, {})

    def set_data_channel(self, handle: SfuTransportId, label: str, is_open: bool) -> None:
        """Record that a participant has opened or closed a data channel.

        Of several channels with one label, the first stays in use, because a change would reorder messages. For LOSSY_CHANNEL,
        the newest is used.
        """
        if not is_open:
            self._lose_data_channel(label, handle.peer, lambda other: other == handle)
        elif handle.peer in self._room.participants:
            channels = self._data_channels.setdefault(label, {})
            if label == LOSSY_CHANNEL or handle.peer not in channels:
                channels[handle.peer] = handle
            elif channels[handle.peer] != handle:
                self._spare_channels.setdefault(label, {})[handle.peer] = handle

    def lose_data_channels(self, peer: str, transport: str | None = None) -> None:
        """Forget the data channels of one transport of a participant, or of all their transports if `transport` is None."""
        for label in self._data_channels:
            self._lose_data_channel(label, peer, lambda handle: transport in (None, handle.transport))
        if peer in self.data_sources and transport in (None, self.data_sources[peer].transport):
            del self.data_sources[peer]

    def _lose_data_channel(self, label: str, peer: str, is_lost: Callable[[SfuTransportId], bool]) -> None:
        used, spare = self._data_channels.get(label, {}), self._spare_channels.get(label, {})
        for channels in (used, spare):
            if peer in channels and is_lost(channels[peer]):
                del channels[peer]
        if peer in spare and peer not in used:
            used[peer] = spare.pop(peer)

    def send_data(
        self, label: str, peers: Iterable[str], data: bytes, *, is_text: bool = False, sender: str | None = None
    ) -> list[str]:
        """Send a message over the data channels with this label, and return the ids of the peers that have none.

        If the message has come from a participant's data channel (`sender`), that participant is slowed down
        while others read too slowly.
        """
        if self.router is None:
            return list(peers)
        channels, to, without_channel = self.data_channels(label), [], []
        for peer in peers:
            if peer in channels:
                to.append(channels[peer])
            else:
                without_channel.append(peer)
        source = None if sender is None else self.data_sources.get(sender)
        self._send_to_channels(to, label, data, is_text, source)
        return without_channel

    def has_lossy_channel(self, peer: str) -> bool:
        return peer in self.data_channels(LOSSY_CHANNEL)

    def send_lossy(self, entry: LogEntry, recipients: list[SignalingSession]) -> list[SignalingSession]:
        """Send a droppable message over data channels. Return the sessions without a channel, which need it by WebSocket."""
        channels = self.data_channels(LOSSY_CHANNEL)
        if not channels or self.router is None:
            return recipients
        without_channel, to = [], []
        for session in recipients:
            peer = session.participant.peer if session.participant is not None else ""
            if peer not in channels:
                without_channel.append(session)
            elif peer != entry.but:
                to.append(channels[peer])
        if to:
            self._send_to_channels(to, LOSSY_CHANNEL, entry.unnumbered(), True, None)
        return without_channel

    def _send_to_channels(
        self, to: list[SfuTransportId], label: str, data: bytes, is_text: bool, sender: SfuTransportId | None
    ) -> None:
        """Send one copy of a message to each media node that has some of these transports."""
        by_node: dict[str, list[SfuTransportId]] = {}
        if len(self._participants_at) == 1:
            by_node = dict.fromkeys(self._participants_at, to)
        else:
            participants = self._room.participants
            for handle in to:
                by_node.setdefault(participants[handle.peer].media_at, []).append(handle)
        for node, handles in by_node.items():
            if handles and (commands := self._commands(node)) is not None:
                commands.send_data(self._room.id, handles, label, data, is_text, sender)

    # --- transports ---

    def add_transport(self, participant: Participant, id: str, limit: int) -> WebRtcTransport:
        """Create a transport to the media node.

        At the limit, an unused or failed transport of the participant is closed first. Raises ProtocolError limit if
        there is none.
        """
        if len(participant.transports) >= limit:
            unused = next(filter(participant.can_drop, participant.transports.values()), None)
            if unused is None:
                raise ProtocolError(
                    "limit",
                    f"a participant can have at most {limit} transports to the media node",
                    limit=ExceededLimit("mediaTransports", limit),
                )
            self.close_transport(participant, unused)
        transport = participant.transports[id] = WebRtcTransport(id, EarlyCandidates(self._timers))
        return transport

    def close_transport(self, participant: Participant, transport: WebRtcTransport) -> None:
        del participant.transports[transport.id]
        self.lose_data_channels(participant.peer, transport.id)
        transport.early_candidates.clear()
        self.disconnect_transport(participant, transport.id)

    def disconnect_transport(self, participant: Participant, transport: str) -> None:
        """Close a transport at the media node only, which drops its producers and consumers until the next offer."""
        if (commands := self.commands_for(participant)) is not None:
            self.unroute_transport(participant, transport)
            commands.close_transport(self.handle(participant, transport))

    def unroute_transport(self, participant: Participant, transport: str) -> None:
        """Forget the pipes from a transport's producers, and close those that only its consumers need."""
        if self.router is not None:
            self.router.lose_producers(p for p in participant.producers.values() if p.transport == transport)
            for consumer in participant.consumers.values():
                if consumer.transport == transport:
                    self._unroute(participant, consumer)

    def handle(self, participant: Participant, transport: str) -> SfuTransportId:
        return SfuTransportId(self.node_name(participant), self._room.id, participant.peer, transport)

    def announce_transport_state(self, peer: str, transport: WebRtcTransport) -> None:
        self._room.mark_changed(peer)
        self._room.notify(events.TransportState(transport.id, transport.state), to=peer)

    def announce_failed_transports(self, participant: Participant) -> None:
        """Send the state of failed transports to a participant who has reconnected, in case a media node crashed meanwhile."""
        for transport in participant.transports.values():
            if transport.state == "failed":
                self.announce_transport_state(participant.peer, transport)

    def repeat_wanted_layers(self, participant: Participant) -> None:
        """Send the wanted layers to a publisher who got a snapshot, and may have stopped layers that have consumers by now."""
        for producer in participant.producers.values():
            if producer.announced_backup or any(producer.announced_layers):
                wanted = events.ProducerWanted(producer.id, producer.announced_layers, producer.announced_backup)
                self._room.notify(wanted, to=participant.peer)

    # --- media ---

    def count_publishers(self) -> int:
        """Return the number of participants who publish audio or video."""
        return len({producer.peer for producer in self.producers if producer.kind != "data"})

    def viewers_of(self, producer: Producer) -> frozenset[str] | None:
        """Return the ids of the peers that may see a producer, or None if all may."""
        return None if producer.is_public else self._viewers(producer)

    def _viewers(self, producer: Producer) -> frozenset[str]:
        """Return the ids of the peers that may see a producer, except those that see an older producer with the same id."""
        hidden_from = frozenset[str]().union(*map(self._intended_viewers, producer.older_duplicates))
        return self._intended_viewers(producer) - hidden_from | {producer.peer}

    def _intended_viewers(self, producer: Producer) -> frozenset[str]:
        """Return the ids of the peers in a producer's allow-list, or of all peers if there is no list."""
        if producer.allow is None:
            return frozenset(self._room.participants)
        return frozenset(filter(None, map(self._room.peer_of.get, producer.allow))) | {producer.peer}

    def find_moderated(self, participant: Participant, id: str) -> Producer | None:
        """Return the producer with this id if the participant may see it, or None. Allow-lists do not apply to moderators."""
        producer = self.producers.find(participant.identity, id)
        return self.producers.find_any(id) if producer is None and participant.is_moderator else producer

    def producers_for(self, participant: Participant) -> list[Producer]:
        """Return the producers of other participants to list in a participant's join result."""
        if participant.subscribe == "none" or not self.producers:
            return []
        return [
            producer
            for producer in self.producers
            if producer.peer != participant.peer and producer.is_visible_to(participant.identity)
        ]

    def add_producer(self, owner: Participant, producer: Producer) -> None:
        self._room.list_participant(owner)
        producer.paused_by_moderator = self._room.mutes.covers(owner.identity, producer.source)
        self.producers.add(producer)
        owner.producers[producer.id] = producer
        self._room.version += 1
        self._room.notify(_added(producer), to=self.viewers_of(producer), but=owner.peer)
        self._room.observe("track_published", owner, producer)

    def close_producer(self, producer: Producer, by: str, reason: str) -> None:
        """Close a producer and its consumers. `by` is the peer that requested this and gets a reply instead of an event."""
        owner = self._room.participants[producer.peer]
        shadowed = [(newer, self._viewers(newer)) for newer in self.producers.newer_duplicates(producer)]
        self.producers.remove(producer)
        self._room.mark_changed("")
        del owner.producers[producer.id]
        owner.remember_closed(producer.id)
        self._room.mark_changed(owner.peer)
        self._room.version += 1
        closed = events.ProducerClosed(producer.id, owner.peer, reason)
        self._room.notify(closed, to=self.viewers_of(producer), but=by)
        self._room.observe("track_unpublished", owner, producer, reason)
        if self.router is not None:
            self.router.close_producer(producer)
        # Sorted, so that a successor sends the events in the same order.
        for _, consumer in sorted(producer.consumers.items()):
            subscriber = self._room.participants[consumer.peer]
            subscriber.remember_lost(producer.id)
            self.close_consumer(subscriber, consumer)
            self._room.notify(events.ConsumerClosed(consumer.id, producer.id, reason), to=consumer.peer)
        for newer, old_viewers in shadowed:  # the newer producer becomes visible to some participants
            if new_viewers := self._viewers(newer) - old_viewers:
                self._room.notify(_added(newer), to=new_viewers)

    def set_paused(
        self, producer: Producer, by: str, *, self_bit: bool | None = None, moderator_bit: bool | None = None
    ) -> bool:
        """Set a producer's two pause flags: the publisher's (`self_bit`) and the moderators'. None leaves a flag unchanged.

        The producer is paused while either flag is set. Return whether that state has changed; events are sent only in that case.
        """
        before = producer.paused
        self._room.mark_changed(producer.peer)
        if self_bit is not None:
            producer.paused_by_self = self_bit
        if moderator_bit is not None:
            producer.paused_by_moderator = moderator_bit
        if producer.paused == before:
            return False
        self._room.version += 1
        kind = events.ProducerPaused if producer.paused else events.ProducerResumed
        self._room.notify(kind(producer.id, producer.peer), to=self.viewers_of(producer), but=by)
        if self.router is not None:
            # The media of an expired token stay blocked, also if a moderator resumes them.
            is_blocked = self._room.participants[producer.peer].session.blocked_channels is not None
            self.router.pause_producer(producer, producer.paused or is_blocked)
        return True

    def replace_track(
        self, producer: Producer, generation: int, source: Source, label: str | None, mid: str | None
    ) -> None:
        """Record that the publisher has replaced the track of a producer, and notify the room. The consumers remain."""
        self._room.mark_changed(producer.peer)
        producer.generation, producer.source = generation, source
        if self._room.mutes.covers(producer.identity, source):
            self.set_paused(producer, by="", moderator_bit=True)
        if label is not None:
            producer.label = label
        if mid is not None and mid != producer.mid:
            producer.mid = mid
            if (commands := self.commands_for(self._room.participants[producer.peer])) is not None:
                commands.move_producer(self._room.id, producer.media_id, mid)
        self._room.version += 1
        replaced = events.ProducerReplaced(producer.id, producer.peer, source, generation, producer.label, producer.mid)
        self._room.notify(replaced, to=self.viewers_of(producer), but=producer.peer)

    def set_metadata(self, producer: Producer, metadata: str) -> None:
        if metadata != producer.metadata:
            producer.metadata = metadata
            self._room.mark_changed(producer.peer)
            self._room.version += 1
            updated = events.ProducerUpdated(producer.id, producer.peer, metadata)
            self._room.notify(updated, to=self.viewers_of(producer), but=producer.peer)

    def set_backup_mid(self, producer: Producer, mid: str | None) -> None:
        """Record the media section of a producer's backup codec, and close the previous source at the media node."""
        if producer.backup_mid is not None and self.router is not None:
            self.router.close_source(producer, producer.media_id + BACKUP_SUFFIX)
        producer.backup_mid = mid
        self._room.mark_changed(producer.peer)

    def report_missing_codec(self, consumer: Consumer) -> None:
        """Record that a subscriber cannot decode a producer's codec, and ask the publisher for the backup codec."""
        consumer.source.change_consumer(consumer, lacks_codec=True)
        self._room.mark_changed(consumer.peer)
        self.announce_wanted_layers(consumer.source)

    def change_encodings(self, producer: Producer, encodings: list[Encoding]) -> bool:
        """Change the encodings and notify the consumers. Return whether anything has changed."""
        if encodings == producer.encodings:
            return False
        producer.encodings = encodings
        producer.version += 1
        self._room.mark_changed(producer.peer)
        consuming = frozenset(peer for peer, _ in producer.consumers) - {producer.peer}
        if consuming:
            self._room.notify(events.ProducerLayers(producer.id, encodings, producer.version), to=consuming)
        self.announce_wanted_layers(producer)
        return True

    def add_consumer(self, participant: Participant, consumer: Consumer) -> None:
        self.attach_consumer(participant, consumer)
        self.announce_wanted_layers(consumer.source)

    def attach_consumer(self, participant: Participant, consumer: Consumer) -> None:
        """Link a consumer to its participant and producer without sending events, as when a room is restored."""
        participant.add_consumer(consumer)
        consumer.source.add_consumer(consumer)
        self._room.dispatcher.subscribers.add(participant, consumer.producer)

    def announce_wanted_layers(self, producer: Producer) -> None:
        """Notify the publisher if the simulcast layers with subscribers, or the need for the backup codec, have changed."""
        if producer not in self.producers:
            return
        wanted = producer.requested_layers(), producer.needs_backup
        if wanted != (producer.announced_layers, producer.announced_backup):
            producer.announced_layers, producer.announced_backup = wanted
            self._room.mark_changed(producer.peer)
            self._room.notify(events.ProducerWanted(producer.id, *wanted), to=producer.peer)

    def close_consumer(self, participant: Participant, consumer: Consumer) -> None:
        room, source = self._room, consumer.source
        participant.remove_consumer(consumer)
        participant.remember_closed(consumer.id)
        room.mark_changed(participant.peer)
        source.remove_consumer(consumer)
        is_lost = source not in self.producers
        room.dispatcher.subscribers.remove(participant, source.id, is_lost=is_lost)
        if not is_lost:
            self.announce_wanted_layers(source)
        if (commands := self.commands_for(participant)) is not None:
            commands.close_consumer(room.id, consumer.media_id)
            if not is_lost:  # a closed producer has no pipes left
                self._unroute(participant, consumer)

    def _unroute(self, participant: Participant, consumer: Consumer) -> None:
        """Close the pipes that only this consumer needs."""
        if self.router is not None:
            publisher = self._room.participants[consumer.source.peer]
            self.router.remove_consumer(consumer, participant.media_at, publisher.media_at)

    def pause_consumer(self, consumer: Consumer, paused: bool) -> bool:
        if consumer.paused == paused:
            return False
        consumer.source.change_consumer(consumer, paused=paused)
        if (commands := self.commands_for(self._room.participants[consumer.peer])) is not None:
            commands.pause_consumer(self._room.id, consumer.media_id, paused)
        self.announce_wanted_layers(consumer.source)
        return True

    def prefer_layers(
        self, consumer: Consumer, spatial: int | None, temporal: int | None, priority: int | None
    ) -> None:
        """Set the preferred layers and the priority of a consumer. None leaves a value unchanged."""
        if temporal is not None:
            consumer.temporal = temporal
        if priority is not None:
            consumer.priority = priority
        if spatial is not None:
            consumer.source.change_consumer(consumer, spatial=spatial)
            self.announce_wanted_layers(consumer.source)
        self.apply_layers(consumer)

    def apply_layers(self, consumer: Consumer) -> None:
        if (commands := self.commands_for(self._room.participants[consumer.peer])) is not None:
            commands.set_layers(self._room.id, consumer.media_id, consumer.spatial, consumer.temporal, consumer.rank)


def _added(producer: Producer) -> events.ProducerAdded:
    return convert(producer.info, events.ProducerAdded, from_attributes=True)
