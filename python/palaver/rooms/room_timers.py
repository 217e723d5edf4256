"""Changes of a room that depend on time: expiry, and delayed webhook events."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from palaver.rooms.audience import DeliveryContext
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room, RoomTimer


@dataclass(eq=False, repr=False)
class RoomTimers:
    """Scheduler of each `RoomTimer`. Expires the active speakers and events of rooms, and the rooms themselves."""

    context: DeliveryContext
    close_room: Callable[[Room, str], object]
    close_abandoned: Callable[[Room, str], object]
    discard_room: Callable[[Room], None]

    def set(self, room: Room, kind: RoomTimer, when: float | None) -> None:
        """Replace the room's timer of this kind. None only cancels the timer."""
        room.cancel_timer(kind)
        if when is not None:
            room.timers[kind] = self.context.timers.call_at(when, partial(self._on_timer, room, kind), room.id)

    def _on_timer(self, room: Room, kind: RoomTimer) -> None:
        match kind:
            case "empty" if room.participants:
                self.close_abandoned(room, "nobody has joined the agents of the room")
            case "empty":
                self.discard_room(room)
            case "end":
                self.close_room(room, "the room has expired")
            case "log":
                self.trim_log(room)
            case "speakers":
                self._update_speakers(room)
                if not room.speakers.announced_levels:  # see `repeat_speakers`
                    self.announce_audio_levels(room)

    def report_audio_level(self, room: Room, peer: str, level: float, seconds: float) -> None:
        """Count a participant as speaking for `seconds`, and announce changes of the active speakers.

        A change needs no record of the room, because a successor finds the speakers in the event log.
        """
        now, speakers = self.context.clock(), room.speakers
        if speakers.extend_steady(peer, level, now, seconds):
            self.set(room, "speakers", now + seconds)  # cheaper than a timer that fires and finds nothing expired
            return
        longest_hold = speakers.longest_hold
        if speakers.report_level(peer, level, now, seconds):
            room.notify(speakers.announce())
        else:
            self.announce_audio_levels(room)
        if speakers.longest_hold != longest_hold:
            room.mark_changed("")
        if "speakers" not in room.timers or now + seconds < room.timers["speakers"].when:
            self._update_speakers(room)

    def limit_speech(self, room: Room, peer: str, seconds: float) -> None:
        """Let a participant's reported audio level, if there is one, expire within `seconds`."""
        if peer in room.speakers.levels:
            level, until = room.speakers.levels[peer]
            room.speakers.levels[peer] = level, min(until, self.context.clock() + seconds)
            self._update_speakers(room)

    def repeat_speakers(self, room: Room) -> None:
        """Announce the reported speakers again after a snapshot, which lacks them. A large room waits for a later report."""
        room.speakers.announced_levels = []
        self.set(room, "speakers", self.context.clock())

    def announce_audio_levels(self, room: Room) -> None:
        """Announce the unchanged speakers of a room again, if their levels have changed and the room's size allows an update."""
        if room.speakers.claim_level_update(len(room.participants), self.context.clock()):
            room.notify(room.speakers.announce())

    def _update_speakers(self, room: Room) -> None:
        """Expire the active speakers who have stopped reporting, announce the change, and schedule the next check."""
        if room.speakers.expire(self.context.clock()):
            room.notify(room.speakers.announce())
        self.set(room, "speakers", room.speakers.next_expiry)

    def trim_log(self, room: Room) -> None:
        """Drop the room's events that are older than `limits.log_seconds`, and schedule the next such cleanup."""
        room.log.drop_old_entries()
        self.set(room, "log", self.context.clock() + self.context.settings.limits.log_seconds)


@dataclass(eq=False, repr=False)
class ParticipantUpdateThrottle:
    """Rate limiter that coalesces `participant_updated` webhook events."""

    context: DeliveryContext
    open_rooms: dict[str, Room]

    def report(self, room: Room, participant: Participant, by: str) -> None:
        """Report a changed name or attributes to webhooks. Changes that participants make themselves may be delayed."""
        participant.unreported_changes += 1
        if by != participant.peer or room.throttle.admit(self.context.clock()):
            self._observe(room, participant, by)
        else:
            self.schedule(room, participant)

    def schedule(self, room: Room, participant: Participant) -> None:
        """Queue a participant's unreported changes, if any, until the room's rate limit admits another webhook event."""
        if participant.unreported_changes:
            room.throttle.pending[participant.peer] = None
            self._schedule_next(room)

    def _schedule_next(self, room: Room) -> None:
        throttle = room.throttle
        if throttle.pending and not throttle.is_scheduled:
            throttle.is_scheduled = True
            self.context.timers.call_at(throttle.next_time, partial(self._report_pending, room))

    def _report_pending(self, room: Room) -> None:
        throttle, now = room.throttle, self.context.clock()
        throttle.is_scheduled = False
        if self.open_rooms.get(room.id) is not room:
            return
        for peer in [*throttle.pending]:
            if peer not in room.participants:
                del throttle.pending[peer]  # the event of their departure contained the latest state
            elif throttle.admit(now):
                self._observe(room, room.participants[peer], peer)
            else:
                break
        self._schedule_next(room)

    def _observe(self, room: Room, participant: Participant, by: str) -> None:
        room.throttle.pending.pop(participant.peer, None)
        changes, participant.unreported_changes = participant.unreported_changes, 0
        room.observe("participant_updated", participant, by=by, changes=changes)
