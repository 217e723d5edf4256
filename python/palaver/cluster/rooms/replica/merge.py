"""Merge of the two diverged copies of a room after a network partition has healed.

The local room stays open and takes over participants, media and decisions from the remote copy. Local participants
receive events about these changes. Remote participants are added as suspended, and get a snapshot when they resume. An identity
that is in both copies keeps the session whose client connected last.
"""

from collections.abc import Callable
from functools import partial
from operator import itemgetter

from msgspec import Struct
from msgspec.structs import replace

from palaver.cluster.rooms.replica.snapshot import (
    EventRecord,
    ParticipantRecord,
    PeerConnectionRecord,
    ProducerRecord,
    RoomRestorer,
    SessionRecord,
    Snapshot,
    events_after,
    fields,
)
from palaver.native import OfferAnswer
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.events import Message, PeerUpdated
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.types import Role
from palaver.rooms.decisions import Table
from palaver.rooms.observer import EXTERNAL_ACTOR
from palaver.rooms.participant import Participant
from palaver.rooms.parts import RoomCopy
from palaver.rooms.rights import OWNER_ENABLED_SOURCES
from palaver.rooms.room import Room
from palaver.rooms.session import REJOINED
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.standings import RETURN_SECONDS, Standings
from palaver.rooms.term_history import is_unreplicated, last_common_seq, last_repeated, renumber
from palaver.rooms.tracks import Consumer, Producer
from palaver.rooms.turns import Steps, in_steps

COMPARED_FIELDS = (
    "transport",
    "kind",
    "source",
    "label",
    "mid",
    "encodings",
    "allow",
    "generation",
    "encrypted",
    "codec",
)
"""Fields compared when a room is merged after a partition. If one differs, the producer was closed and created again."""


def merge_rooms(
    room: Room,
    remote: Snapshot,
    manager: SessionManager,
    clock_offset: float,
    expulsions: Steps,
    may_stay: Callable[[ParticipantRecord], bool],
    on_adopted: Callable[[Participant], None],
    lose_media: Callable[[Participant], None],
) -> Steps:
    """Merge the snapshot `remote` from the other side of a partition into `room`, in steps.

    `clock_offset` is the local clock minus the snapshot's, in seconds. `expulsions` removes the excluded newcomers of both
    copies, before anybody gets anything of the other copy. `may_stay` returns False for a remote participant who is banned.
    `on_adopted` is called for each participant taken from the snapshot, and `lose_media` for those of them whose media differ
    between the copies. The node's size limits do not apply.
    """
    common_seq = last_common_seq(room.term_history, remote.room.term_history)
    merger = _RoomMerger(room, manager, RoomRestorer(room, manager, clock_offset), common_seq, _sent_messages(room))
    manager.raise_epoch(remote.room.epoch)
    room.version = max(room.version, remote.room.version) + 1
    incarnation = remote.room.incarnation
    if incarnation is not None and incarnation.sid == room.incarnation.sid and incarnation.seq > room.incarnation.seq:
        room.incarnation.seq = manager.event_ids.skip(room.log.epoch, incarnation.seq)
    yield from expulsions
    absent = room.departed.decisions
    copy = _copy_of(remote, clock_offset)
    for part in manager.features.parts_in(room, remote.room):
        part.merge(copy)
    adopted: list[tuple[Participant, ParticipantRecord]] = []
    known_tracks: dict[Participant, set[Producer | Consumer]] = {}
    """Tracks before the merge of those adopted participants that have the same connections in both copies, as after a stall."""
    since = last_repeated(remote.room.term_history, common_seq)
    updated_at = {update.peer: seq for seq, update, _ in events_after(since, remote, PeerUpdated)}
    updates: dict[int, Callable[[], None]] = {}
    """Merges of names and attributes that wait for their place among the messages, by `seq` in the remote log."""

    def merge_profile(participant: Participant, profile: Table) -> None:
        if participant.session.room is room:
            manager.rules.merge(room, profile, copy, participant)

    def adopt(record: ParticipantRecord) -> None:
        local = room.participants.get(record.peer)
        is_connected = local is not None and _has_same_connections(local, record)
        if may_stay(record) and (participant := merger.restore_participant(record)) is not None:
            adopted.append((participant, record))
            on_adopted(participant)
            if is_connected and participant is local:
                known_tracks[participant] = _tracks_of(participant)
            else:
                lose_media(participant)
        if (merged := room.participants.get(record.peer)) is not None:
            profile = absent.pop(record.peer, None) if local is None else record.decisions
            if profile and profile != merged.decisions:
                if record.peer in updated_at:
                    updates[updated_at[record.peer]] = partial(merge_profile, merged, profile)
                else:
                    merge_profile(merged, profile)

    def check_tracks(participant: Participant) -> None:
        if participant.session.room is room and not _tracks_of(participant) <= known_tracks[participant]:
            lose_media(participant)  # only an offer registers the new tracks with the media node

    # A ban or a timer can remove a participant between two steps.
    remaining = partial(filter, lambda entry: entry[0].session.room is room, adopted)
    yield from in_steps(remote.participants, adopt)
    merge_decisions(room, remote, manager, clock_offset)
    room.rules.checked = {}
    merger.restore_producers([*remaining()])
    yield from in_steps(remaining(), lambda entry: merger.restore_consumers(*entry))
    yield from in_steps([*known_tracks], check_tracks)
    peers = {participant.peer for participant, _ in remaining()}
    for connection in remote.connections:
        merger.restore_connection(connection, are_adopted=peers.issuperset(connection.key[1:]))
    room.issued_number = max(room.issued_number, remote.room.leases.last)
    for part in room.parts:
        part.finish_merge(copy)
    merger.send_missing_messages(remote, updates)
    yield from in_steps(remote.departed.items(), lambda entry: merger.remove_participant(*entry))
    if incarnation is not None and incarnation.sid not in ("", room.incarnation.sid):
        # Both sides had opened a room of this name independently.
        room.observe("room_finished", reason="reunited", incarnation=incarnation)


def _copy_of(remote: Snapshot, clock_offset: float) -> RoomCopy:
    return RoomCopy(remote.room, clock_offset, {record.identity: record.peer for record in remote.participants})


def merge_decisions(room: Room, remote: Snapshot, manager: SessionManager, clock_offset: float) -> None:
    """Give a room the decisions of another copy, with the promotions and admissions that belong to them."""
    table, theirs = remote.decisions.table, Standings({**remote.room.standings.by_identity})
    for record in remote.participants:  # a standing does not expire while its identity is in the room
        if (standing := theirs.by_identity.get(record.identity)) is not None:
            theirs.by_identity[record.identity] = replace(standing, until=manager.wall() + RETURN_SECONDS)
    copy = _copy_of(remote, clock_offset)
    manager.rules.merge_standings(room, theirs, table)
    manager.rules.merge(room, table, copy)
    for peer, profile in remote.decisions.of_absent.items():
        if peer in room.participants:
            manager.rules.merge(room, profile, copy, room.participants[peer])


def _has_same_connections(local: Participant, remote: ParticipantRecord) -> bool:
    """Return whether both copies of a participant have the same working transports to the same media node."""
    ours, theirs = (
        {transport.id: transport.generation for transport in transports if transport.state != "failed"}
        for transports in (local.transports.values(), remote.transports)
    )
    return (local.media_at, ours) == (remote.media_at, theirs)


def _tracks_of(participant: Participant) -> set[Producer | Consumer]:
    return {*participant.producers.values(), *participant.consumers.values()}


class _RoomMerger(Struct, frozen=True):
    """Steps of merging a room's state from the other side of a healed network partition (the remote copy) into the local room."""

    room: Room
    manager: SessionManager
    restorer: RoomRestorer
    common_seq: int
    """Last sequence number of the event log that both sides of the partition have in common."""
    known_messages: frozenset[str]
    """Ids of the chat messages that the local participants have already received."""

    # --- participants ---

    def restore_participant(self, record: ParticipantRecord) -> Participant | None:
        """Adopt a participant of the remote copy. Return None if the identity's local session takes precedence."""
        room = self.room
        existing = room.find_participant(record.identity)
        if ("kick", record.peer, "") in room.rules.table:
            return None
        if existing is None:
            return None if record.peer in room.departed.reasons else self._add_participant(record)
        if room.is_owned(existing.identity) and existing.session.sink is not None:
            return None  # Both sides may have had an agent for the same job.
        remote, local = record.session, existing.session
        remote_connected_at = remote.connected_at + self.restorer.clock_offset
        is_newer = local.connected_at >= remote_connected_at
        # A copy that was cut off may still count a client as joined that has long had another ticket.
        if local.ticket == remote.ticket and local.state != remote.state:
            is_newer = local.state == "joined"
        # Both owners serve an encoder or player, which cannot make the new media connection that an adopted session needs.
        if is_newer or (existing.media_session and existing.peer == record.peer):
            if existing.peer == record.peer:  # the client may repeat requests that the other side has handled
                existing.reply_cache.merge(self._read_participant(record).reply_cache)
                room.mark_changed(existing.peer)
            return None
        if existing.peer != record.peer:
            self.manager.replace_session(existing, is_own=remote.previous_ticket == REJOINED + local.ticket)
            return self._add_participant(record)
        self._update_participant(existing, record)
        if record.is_unlisted:
            room.return_to_audience(existing)
        return existing

    def _merge_role(self, participant: Participant, role: Role) -> None:
        if self.room.set_role(participant, role, by=EXTERNAL_ACTOR) and role == "observer":
            self.room.return_to_audience(participant)

    def _read_participant(self, record: ParticipantRecord) -> Participant:
        """Return a participant of the remote copy that is only read, and never added to the room."""
        participant = self.restorer.restore_participant(record)
        participant.session.room = participant.session.participant = None  # avoids a reference cycle
        return participant

    def _add_participant(self, record: ParticipantRecord) -> Participant:
        room = self.room
        participant = self.restorer.restore_participant(record)
        session = participant.session
        session.joined_seq = session.seq_seen = session.seq_done = self.common_seq
        room.cancel_timer("empty")
        self.manager.features.restore_participant(room, participant, record)
        room.add(participant)
        if session.suspended_shown:
            room.announce_suspension(participant)
        self._await_client(participant, record.session, -1)
        return participant

    def _update_participant(self, participant: Participant, record: ParticipantRecord) -> None:
        """Update a participant from the remote copy, where the client reconnected during the partition."""
        remote = self._read_participant(record)
        session = participant.session
        old_sink, session.sink = session.sink, None
        if old_sink is not None:
            old_sink.close(CloseCode.STATE_GAP, "resumed on another socket")
        ours, theirs = session.token_claims, remote.session.token_claims
        if ours and theirs and ours.role != theirs.role:
            self._merge_role(participant, record.role)
        if old_sink is not None and remote.session.previous_ticket and session.ticket != remote.session.ticket:
            # The remote resume is unconfirmed, and may be a delayed attempt that the client had given up for this one.
            remote.session.previous_ticket = session.ticket
        for name in ("claims", "decision", "ticket", "previous_ticket", "renews_at", "connected_at"):
            setattr(session, name, getattr(remote.session, name))
        self.room.set_grants(participant, record.grants)
        participant.closed_ids |= remote.closed_ids
        participant.reply_cache.merge(remote.reply_cache)
        participant.lost_producers |= remote.lost_producers
        participant.transports = remote.transports | participant.transports
        session.seq_seen = min(session.seq_seen, self.common_seq)
        session.seq_done = min(session.seq_done, self.common_seq)
        self._await_client(participant, record.session, self.common_seq)

    def _await_client(self, participant: Participant, record: SessionRecord, common_seq: int) -> None:
        """Suspend a merged session until its client resumes.

        `common_seq` is the last event number that both sides of the partition share. A client that resumes from a later one needs
        a snapshot.
        """
        session = participant.session
        session.has_foreign_seq, session.common_seq = True, common_seq
        session.last_seq = self.room.log.seq
        self.restorer.await_client(participant, record)

    def remove_participant(self, peer: str, reason: str) -> None:
        """Remove a peer that has left the remote copy. Unless it was kicked, a peer that is connected to this copy stays."""
        participant = self.room.participants.get(peer)
        if participant is not None and reason == "kicked":
            self.manager.kick(participant.session)
        elif participant is not None and participant.session.state == "suspended":
            self.manager.end(participant.session, "left")

    # --- media and messages ---

    def restore_connection(self, record: PeerConnectionRecord, *, are_adopted: bool) -> None:
        """Adopt a peer-to-peer connection if both of its peers are adopted, or if it has a later offer or answer."""
        negotiation, remote = self.room.negotiation, OfferAnswer()
        remote.progress = record.progress
        local = negotiation.connections.get(record.key) or OfferAnswer()
        is_later = (remote.generation, not remote.is_open) > (local.generation, not local.is_open)
        if are_adopted or (is_later and all(peer in self.room.dispatcher.listed for peer in record.key[1:])):
            self.restorer.restore_connection(record)
            if is_later:  # this log lacks the description, and its receiver may resume without a snapshot
                negotiation.ask_to_repeat(negotiation.connections[record.key])

    def restore_producers(self, adopted: list[tuple[Participant, ParticipantRecord]]) -> None:
        """Adopt the producers of the remote copy, oldest first, except those whose id is taken in the local room."""
        room = self.room
        for owner, record in adopted:
            remote = {producer.id: producer for producer in record.producers}
            for existing in [*owner.producers.values()]:
                if existing.id not in remote or not _is_same(existing, remote[existing.id]):
                    room.media.close_producer(existing, by=owner.peer, reason="closed")
        producers = [
            (producer.creation_number, owner, producer) for owner, record in adopted for producer in record.producers
        ]
        for _, owner, producer in sorted(producers, key=itemgetter(0)):
            is_unmuted = producer.paused_by_moderator and not room.mutes.covers(owner.identity, producer.source)
            if is_unmuted and producer.source in OWNER_ENABLED_SOURCES:
                producer = replace(producer, paused_by_self=True)
            if producer.id in owner.producers:
                room.media.set_paused(owner.producers[producer.id], by=owner.peer, self_bit=producer.paused_by_self)
                room.media.set_metadata(owner.producers[producer.id], producer.metadata)
            elif owner.role != "observer" and not room.media.producers.is_taken(owner.identity, producer.id):
                reset = "media_id", "announced_layers", "announced_backup", "creation_number"
                room.media.add_producer(owner, producer.restore(owner.peer, owner.identity, *reset))

    def restore_consumers(self, participant: Participant, record: ParticipantRecord) -> None:
        """Restore the consumers whose producer still exists and is visible to the participant."""
        room = self.room
        remote = {consumer.id for consumer in record.consumers}
        for existing in [consumer for consumer in participant.consumers.values() if consumer.id not in remote]:
            room.media.close_consumer(participant, existing)
        for consumer in record.consumers:
            owner = room.participants.get(consumer.of[0])
            source = None if owner is None else owner.producers.get(consumer.of[1])
            if source is None or consumer.id in participant.consumers or not source.is_visible_to(participant.identity):
                continue
            restored = Consumer(peer=participant.peer, source=source, **fields(consumer, "of"))
            room.media.add_consumer(participant, restored)

    def send_missing_messages(self, remote: Snapshot, updates: dict[int, Callable[[], None]]) -> None:
        """Deliver the chat messages that were sent on the other side of the partition, and adopt the retained ones.

        A participant who was on the other side before is not sent the messages that it received there. Each of `updates`
        is called at the place that its `seq` has among the messages.
        """
        room, delivered, history = self.room, {*self.known_messages}, remote.room.term_history
        since = last_repeated(history, self.common_seq)
        sent = [*events_after(since, remote, Message)]
        retained = self._retained_by_other_side(remote, None if remote.seq - len(remote.events) > since else sent)
        retained = [message for message in retained if not room.chat_rules.is_deleted(message)]
        received = {
            peer: renumber(history, last_seq)
            for peer, participant in room.participants.items()
            if self.common_seq < (last_seq := participant.session.former_seq) <= remote.seq
            and not is_unreplicated(history, last_seq)
        }
        logged = {message.id for _, message, _ in sent}
        resent: dict[str, tuple[Message, int]] = {}
        for message in retained:  # first, because the log has the newer messages
            if message.id not in delivered and message.id not in logged:
                delayed = _as_delayed(message)
                resent[message.id] = delayed, room.messages.send(delayed)
        # A stalled node may have accepted a request long after its repetition. The sender's next messages must not seem older.
        local_times = {message.id: message.first_at or message.at for message in room.messages.logged()}
        earliest: dict[str, int] = {}
        waiting = sorted(updates, reverse=True)
        for seq, message, record in sent:
            while waiting and waiting[-1] < seq:
                updates[waiting.pop()]()
            if message.id in local_times:
                earliest[message.identity] = local_times[message.id]
            elif message.id not in delivered and not room.chat_rules.is_deleted(message):
                delivered.add(message.id)
                to = frozenset({record.to}) if isinstance(record.to, str) else record.to
                if informed := {peer for peer, last_seq in received.items() if last_seq >= seq}:
                    to = (frozenset(room.participants) if to is None else to) - informed
                delayed = _as_delayed(message, earliest.get(message.identity, 0))
                resent[message.id] = delayed, room.messages.send(delayed, to)
        for seq in reversed(waiting):
            updates[seq]()
        self._retain(retained, resent)

    def _retain(self, retained: list[Message], resent: dict[str, tuple[Message, int]]) -> None:
        """Add the other side's retained messages to the history. `resent` has their local events and `seq`, by id."""
        room = self.room
        local = {message.id for message in room.messages.retained.messages.values()}
        for message in retained:
            if message.id not in local:
                # The other copy's `seq` may belong to another epoch, so the history gets the event of this copy.
                room.messages.retain(*resent.get(message.id, (message, 0)), self.manager.settings.limits)

    def _retained_by_other_side(
        self, remote: Snapshot, sent: list[tuple[int, Message, EventRecord]] | None
    ) -> list[Message]:
        """Return the chat messages that the remote copy has added to its history since the partition began.

        `sent` lists all messages that were sent in the remote copy during the partition, or is None if its event log is too
        short. In that case, the result begins after the last message that both histories have under the same number.
        """
        if sent is not None:
            ids = {message.id for _, message, _ in sent}
            return [message for message in remote.messages.values() if message.id in ids]
        local = self.room.messages.retained.messages
        common = [n for n, message in remote.messages.items() if n in local and local[n].id == message.id]
        return [message for n, message in remote.messages.items() if n > max(common, default=0)]


def _as_delayed(message: Message, earliest: int = 0) -> Message:
    return replace(message, first_at=message.first_at or max(message.at, earliest))


def _sent_messages(room: Room) -> frozenset[str]:
    """Return the ids of the chat messages known to have been sent in a room, so that a merge does not deliver them again.

    The event log may have dropped acknowledged messages, so the retained messages and the senders' cached replies count, too.
    """
    ids = {message.id for message in (*room.messages.retained.messages.values(), *room.messages.logged())}
    for participant in room.participants.values():
        ids.update(participant.reply_cache.replies(SendMessageResult))
    return frozenset(ids)


def _is_same(producer: Producer, record: ProducerRecord) -> bool:
    recorded = record.restore(producer.peer, producer.identity)
    return all(getattr(producer, name) == getattr(recorded, name) for name in COMPARED_FIELDS)
