"""Merge of the two copies of a room that a partition has left.

    for participant in merge_rooms(room, theirs, manager, ahead, may_stay): …

`room` stays open and takes over participants, media, locks, mutes and roles from the other side. Its own participants receive
events about this. Participants from the other side resume later in their reserved seats and get a snapshot. An identity on both
sides keeps the seat where its client connected last.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import itemgetter

from msgspec import Struct

from palaver.protocol.close_codes import CloseCode
from palaver.protocol.events import Message
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.types import Role
from palaver.rooms.observer import EXTERNAL_ACTOR
from palaver.rooms.participant import Consumer, Participant, Producer
from palaver.rooms.replica import (
    EventRecord,
    ParticipantRecord,
    ProducerRecord,
    RoomRestorer,
    SessionRecord,
    Snapshot,
    fields,
    messages_after,
)
from palaver.rooms.rights import RANK
from palaver.rooms.room import LeaseTable, Room, is_unreplicated, last_common_seq, last_repeated, merge_locks
from palaver.rooms.session_manager import SessionManager

COMPARED_FIELDS = ("transport", "kind", "source", "label", "mid", "encodings", "allow", "generation")
"""Fields that are equal in both copies of a producer. Otherwise it was closed and created again."""


def merge_rooms(
    room: Room, theirs: Snapshot, manager: SessionManager, ahead: float, may_stay: Callable[[ParticipantRecord], bool]
) -> list[Participant]:
    """Merge the copy `theirs` into `room`, and return the participants whose seat comes from that copy.

    `ahead` has the same meaning as in `restore_room`. `may_stay` returns whether a participant of the other side may enter: this
    side may have banned them. Size limits do not apply, so that nobody has to leave.
    """
    common_seq = last_common_seq(room.term_history, theirs.room.term_history)
    reunion = _RoomMerger(room, manager, RoomRestorer(room, manager, ahead), common_seq, _sent_messages(room))
    manager.raise_epoch(theirs.room.epoch)
    room.version = max(room.version, theirs.room.version) + 1
    life = theirs.room.incarnation
    if life is not None and life.sid == room.incarnation.sid:
        room.incarnation.seq = max(room.incarnation.seq, life.seq)
    room.role_revocations.merge(theirs.room.role_revocations)
    with room.muting(by=EXTERNAL_ACTOR):
        room.mutes.merge(theirs.room.mutes)
    room.set_lock(merge_locks(room.lock, theirs.room.lock), by=EXTERNAL_ACTOR)
    if theirs.room.recording and not room.recording.requested_id:
        manager.index.record(room, theirs.room.recording)
    reunion.merge_jobs(theirs)
    restored = [(reunion.restore_participant(seat), seat) for seat in theirs.participants if may_stay(seat)]
    seats = [(participant, record) for participant, record in restored if participant is not None]
    reunion.restore_producers(seats)
    for participant, record in seats:
        reunion.restore_consumers(participant, record)
    peers = {participant.peer for participant, _ in seats}
    for link in theirs.connections:
        if peers.issuperset(link.key[1:]):
            reunion.restoring.restore_connection(link)
    reunion.apply_mutes()
    reunion.merge_leases(theirs.room.leases)
    reunion.send_missing_messages(theirs)
    for peer, reason in theirs.departed.items():
        reunion.remove_participant(peer, reason)
    if life is not None and life.sid not in (
        "",
        room.incarnation.sid,
    ):  # both sides had opened a room of this name independently
        room.observe("room_finished", reason="reunited", incarnation=life)
    return [participant for participant, _ in seats]


class _RoomMerger(Struct, frozen=True):
    """Steps of `merge_rooms`."""

    room: Room
    manager: SessionManager
    restoring: RoomRestorer
    common_seq: int
    """Last sequence number that refers to the same event on both sides."""
    known_messages: frozenset[str]
    """Ids of the chat messages that this side has sent to its participants."""

    # --- people ---

    def merge_jobs(self, theirs: Snapshot) -> None:
        """Merge the jobs of agents, except for those that have ended on this side."""
        room, departed = self.room, self.room.departed.reasons
        ended = {seat.identity for seat in theirs.participants if seat.peer in departed}
        for id, job in theirs.room.jobs.items():
            known = room.jobs.get(id)
            if known is None and id not in ended:
                room.jobs[id] = job
                self.manager.index.staffed[room.id] = room
            elif known is not None and job.number > known.number:  # older offers of both sides become void
                known.number = job.number

    def restore_participant(self, record: ParticipantRecord) -> Participant | None:
        """Restore a participant from the other side, or return None if the seat on this side takes precedence."""
        room = self.room
        known = room.participants.get(room.peer_of.get(record.identity, ""))
        if known is None:
            return None if record.peer in room.departed.reasons else self._add_participant(record, record.role)
        if known.identity in room.jobs and known.session.sink is not None:
            return None  # Both sides may have had an agent for the same job.
        role = min(known.role, record.role, key=RANK.__getitem__)
        theirs, ours = record.session, known.session
        came_at = theirs.connected_at + self.restoring.ahead
        if (ours.state == "joined", ours.connected_at) >= (theirs.state == "joined", came_at):
            if known.peer == record.peer:  # the client may repeat requests that the other side has handled
                known.reply_cache.merge(self.restoring.restore_participant(record).reply_cache)
                self.room.mark_changed(known.peer)
            room.set_role(known, role, by=EXTERNAL_ACTOR)
            return None
        if known.peer != record.peer:
            self.manager.replace_session(known)
            return self._add_participant(record, role)
        self._update_participant(known, record)
        room.set_role(known, role, by=EXTERNAL_ACTOR)
        return known

    def _add_participant(self, record: ParticipantRecord, role: Role) -> Participant:
        room = self.room
        participant = self.restoring.restore_participant(record)
        session = participant.session
        session.joined_seq = session.seq_seen = session.seq_done = self.common_seq
        participant.role = role
        room.cancel_timer("empty")
        room.add(participant)
        if participant.session.suspended_shown:
            room.announce_suspension(participant)
        self._await_client(participant, record.session, -1)
        return participant

    def _update_participant(self, known: Participant, record: ParticipantRecord) -> None:
        """Update a participant who reconnected on the other side while this side was waiting."""
        theirs = self.restoring.restore_participant(record)
        session = known.session
        for name in ("claims", "decision", "ticket", "previous_ticket", "renews_at", "connected_at"):
            setattr(session, name, getattr(theirs.session, name))
        self.room.set_grants(known, record.grants)
        known.closed_ids |= theirs.closed_ids
        known.reply_cache.merge(theirs.reply_cache)
        known.lost_producers |= theirs.lost_producers
        known.transports = theirs.transports | known.transports
        session.seq_seen = min(session.seq_seen, self.common_seq)
        session.seq_done = min(session.seq_done, self.common_seq)
        self._await_client(known, record.session, self.common_seq)

    def _await_client(self, participant: Participant, record: SessionRecord, common_seq: int) -> None:
        """Reserve the seat for a client that may know sequence numbers of the other side."""
        session = participant.session
        session.has_foreign_seq, session.common_seq = True, common_seq
        session.last_seq = self.room.log.seq
        self.restoring.await_client(participant, record)

    def remove_participant(self, peer: str, reason: str) -> None:
        """Remove a participant whom the other side has removed, or who has left there and is not connected here."""
        known = self.room.participants.get(peer)
        if known is None or (reason != "kicked" and known.session.state != "suspended"):
            return
        sink = known.session.sink
        self.manager.end(known.session, "kicked" if reason == "kicked" else "left")
        if sink is not None:
            sink.close(CloseCode.KICKED, "kicked")

    # --- what they send and receive ---

    def restore_producers(self, seats: list[tuple[Participant, ParticipantRecord]]) -> None:
        """Restore the producers of the other side, oldest first. A producer is dropped if its id has been taken on this side."""
        room = self.room
        for owner, record in seats:
            theirs = {producer.id: producer for producer in record.producers}
            for known in [*owner.producers.values()]:
                if known.id not in theirs or not _is_same(known, theirs[known.id]):
                    room.media.close_producer(known, by=owner.peer, reason="closed")
        producers = [
            (producer.creation_number, owner, producer) for owner, record in seats for producer in record.producers
        ]
        for _, owner, producer in sorted(producers, key=itemgetter(0)):
            if producer.id in owner.producers:
                room.media.set_paused(owner.producers[producer.id], by=owner.peer, self_bit=producer.paused_by_self)
            elif owner.role != "observer" and not room.media.producers.is_taken(owner.identity, producer.id):
                more = fields(producer, "media_id", "announced_layers", "creation_number")
                room.media.add_producer(owner, Producer(peer=owner.peer, identity=owner.identity, **more))

    def restore_consumers(self, participant: Participant, record: ParticipantRecord) -> None:
        """Restore the consumers whose producer still exists and is visible to the participant."""
        room = self.room
        theirs = {consumer.id for consumer in record.consumers}
        for known in [consumer for consumer in participant.consumers.values() if consumer.id not in theirs]:
            room.media.close_consumer(participant, known)
        for consumer in record.consumers:
            owner = room.participants.get(consumer.of[0])
            source = None if owner is None else owner.producers.get(consumer.of[1])
            if (
                source is not None
                and consumer.id not in participant.consumers
                and source.is_visible_to(participant.identity)
            ):
                room.media.add_consumer(
                    participant, Consumer(peer=participant.peer, source=source, **fields(consumer, "of"))
                )

    def merge_leases(self, theirs: LeaseTable) -> None:
        """Merge the leases.

        If two peers hold the same lease, the later holder keeps it. A holder known to only one side gets a new number,
        because there may have been later holders on the other side.
        """
        room, ours = self.room, self.room.leases
        ours.last = max(ours.last, theirs.last)
        theirs = theirs.shift_clock(self.restoring.ahead)
        for name in sorted(ours.held.keys() | theirs.held.keys()):
            known = ours.held.get(name)
            holders = [lease for lease in (known, theirs.held.get(name)) if lease and lease.peer in room.participants]
            if not holders or len({lease.number for lease in holders}) < len(holders):
                continue
            latest = max(holders, key=lambda lease: lease.number)
            ends = (ours if latest is known else theirs).ends.get(name)
            if known is not None and known.peer != latest.peer:
                room.end_lease(name, "released", by=EXTERNAL_ACTOR)
            room.lease(name, latest.peer)
            ours.end_at(name, ends)
        self.manager.expire_leases(room)

    def send_missing_messages(self, theirs: Snapshot) -> None:
        """Send the messages that only the other side has seen, and retain those that it had retained.

        A participant who was on the other side before is not sent the messages that it received there.
        """
        room, known, history = self.room, {*self.known_messages}, theirs.room.term_history
        since = last_repeated(history, self.common_seq)
        sent = [*messages_after(since, theirs)]
        retained = self._retained_by_other_side(theirs, None if theirs.seq - len(theirs.events) > since else sent)
        received = {
            peer: last_seq
            for peer, participant in room.participants.items()
            if self.common_seq < (last_seq := participant.session.former_seq) <= theirs.seq
            and not is_unreplicated(history, last_seq)
        }
        for seq, message, record in sent:
            if message.id not in known:
                known.add(message.id)
                to = frozenset({record.to}) if isinstance(record.to, str) else record.to
                if informed := {peer for peer, last_seq in received.items() if last_seq >= seq}:
                    to = (frozenset(room.participants) if to is None else to) - informed
                room.messages.send(message, to)
        for message in retained:
            if message.id not in known:
                room.messages.send(message)
        ours = {message.id for message in room.messages.retained.messages.values()}
        for message in retained:
            if message.id not in ours:
                room.messages.retain(message, self.manager.limits)

    def _retained_by_other_side(
        self, theirs: Snapshot, sent: list[tuple[int, Message, EventRecord]] | None
    ) -> list[Message]:
        """Return the messages that the other side has retained since the partition. This side may have dropped older ones.

        `sent` are the messages that the other side has sent since then. If its log does not reach back that far, `sent` is None,
        and messages are older up to the last one that both sides have retained under the same number.
        """
        if sent is not None:
            ids = {message.id for _, message, _ in sent}
            return [message for message in theirs.messages.values() if message.id in ids]
        ours = self.room.messages.retained.messages
        common = [n for n, message in theirs.messages.items() if n in ours and ours[n].id == message.id]
        return [message for n, message in theirs.messages.items() if n > max(common, default=0)]

    def apply_mutes(self) -> None:
        """Apply the merged mutes to all producers."""
        for producer in self.room.media.producers:
            if self.room.mutes.covers(producer.identity, producer.source) and not producer.paused_by_moderator:
                self.room.media.set_paused(producer, by=EXTERNAL_ACTOR, moderator_bit=True)


def _sent_messages(room: Room) -> frozenset[str]:
    """Return the ids of the chat messages that are retained, in the event log, or in a cached reply to their sender.

    The log may have dropped messages that all participants have acknowledged.
    """
    conversation = room.messages
    messages = {message.id for message in (*conversation.retained.messages.values(), *conversation.logged())}
    return frozenset(
        messages.union(
            *(participant.reply_cache.replies(SendMessageResult) for participant in room.participants.values())
        )
    )


def _is_same(known: Producer, record: ProducerRecord) -> bool:
    return all(getattr(known, name) == getattr(record, name) for name in COMPARED_FIELDS)
