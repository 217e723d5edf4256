"""Mute and unmute, connection quality, media statistics, and advice on media errors."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, Literal

from palaver.base.construction import part_of_node
from palaver.observe.connection_outcomes import PEER_REPORT_SECONDS, Attempt, ConnectionOutcomes
from palaver.observe.logs import remove_secrets
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.media_control import (
    AudioLevel,
    AudioLevelResult,
    MediaErrorReport,
    MediaErrorResult,
    Mute,
    MuteResult,
    MuteTarget,
    NetworkQualityParams,
    NetworkQualityResult,
    StatsParams,
    StatsResult,
)
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.rooms.participant import Participant, ParticipantStats, StatsSubject
from palaver.rooms.rights import token_identity
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.speakers import HOLD_SECONDS
from palaver.rooms.tracks import Consumer, Producer
from palaver.settings import LiveSettings
from palaver.signaling.administration import (
    MuteSteps,
    begin_bulk_mute,
    finish_mutes,
    is_bulk_mute,
    mute_in_steps,
    participant_as_principal,
    unmute_in_steps,
)
from palaver.signaling.admission import require_publishing
from palaver.signaling.message import HandlerMethod, Message, Resume, Wait
from palaver.signaling.stream_router import StreamRouter, client_address

log = logging.getLogger(__name__)

DEVICE_ERRORS: Final = frozenset(
    {
        "AbortError",
        "NotAllowedError",
        "NotFoundError",
        "NotReadableError",
        "OverconstrainedError",
        "SecurityError",
        "TypeError",
    }
)
"""Errors of getUserMedia (mediacapture-streams § 10.2), which no change to the connection can fix."""
ERROR_WINDOW: Final = 30.0
"""Period in which repeated media errors of a participant escalate the advice, from ICE restart to rejoin, in seconds."""
MAX_LOGGED_ERRORS: Final = 10
"""Errors of one participant within ERROR_WINDOW that are logged at INFO. Further ones are logged at DEBUG."""
MAX_FAST_SPEECH_PARTICIPANTS: Final = 16
"""Size of a room up to which the fast path changes the speakers. In larger rooms, the work may count as further requests."""

Advice = Literal["ice_restart", "turn_tls", "rejoin", "none"]


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False)
class MediaControlHandler:
    """Handler of mutes, and of clients' reports about their media."""

    sessions: SessionManager
    streams: StreamRouter
    settings: LiveSettings
    peer_outcomes: ConnectionOutcomes
    charge_work: Callable[[Message], None]

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "mute": self.mute,
            "unmute": self.unmute,
            "networkQuality": self.network_quality,
            "audioLevel": self.audio_level,
            "videoStats": self.video_stats,
            "audioStats": self.audio_stats,
            "mediaError": self.media_error,
        }

    def mute(self, message: Message, params: Mute) -> MuteResult | Wait:
        """Mute the caller's own producers or, as a moderator, those of others. A lasting mute also covers later producers."""
        return self._change_mutes(partial(mute_in_steps, is_lasting=params.lasting), message, params)

    def unmute(self, message: Message, params: Mute) -> MuteResult | Wait:
        """Unmute producers. Microphones and cameras of others stay paused; their owners are asked to unmute."""
        return self._change_mutes(unmute_in_steps, message, params)

    def _change_mutes(self, change: Callable[..., MuteSteps], message: Message, params: Mute) -> MuteResult | Wait:
        room, participant = message.room_and_participant
        actor, turns = participant_as_principal(participant), self.sessions.turns
        if isinstance(params.target, MuteTarget) and params.target.all_except is not None and actor.is_moderator:
            message.work = room.dispatcher.count_outside_audience + len(room.media.producers)
        revision, steps = room.rules.revision, change(room, actor, params.target)

        def finish(result: MuteResult) -> MuteResult:
            message.is_decision = room.rules.revision != revision
            return result

        if message.finish is not None or not is_bulk_mute(room, params.target):  # a program expects a result at once
            return finish(finish_mutes(steps))
        work_before = room.dispatcher.work - message.work
        result = begin_bulk_mute(turns, room, steps)
        if room.id not in turns.operations:
            return finish(result())

        def end(resume: Resume) -> None:
            message.work = room.dispatcher.work - work_before
            self.charge_work(message)  # the router does not charge a request that waits
            resume(lambda: finish(result()))

        return Wait(lambda resume: turns.after_operation(room.id, partial(end, resume)))

    # --- quality and statistics ---

    def network_quality(self, message: Message, params: NetworkQualityParams) -> NetworkQualityResult:
        """Record the caller's connection quality, or (with `peer`) return that of another participant.

        `connection` and `has_data` describe the caller's peer-to-peer connection with that participant.
        """
        room, participant = message.room_and_participant
        if params.peer is not None and params.peer != participant.peer:
            other = room.participants.get(params.peer)
            if other is None or other.hidden:
                raise ProtocolError("not_found", "there is no such peer in this room", path="$.peer")
            if params.has_data is not None:
                _record_data_section(room, participant, other, params)
            if params.connection is not None:
                address, started_at = client_address(message.session), message.now - PEER_REPORT_SECONDS
                own, others = token_identity(participant.identity), token_identity(other.identity)
                attempt = Attempt(room.id, own, address, started_at, "p2p", others)
                self.peer_outcomes.record_report(
                    params.connection, attempt, (participant.peer, other.peer), message.now
                )
            return NetworkQualityResult(other.quality.score, other.quality.trend)
        if params.connection is not None or params.has_data is not None:
            raise ProtocolError(
                "invalid_params", "connection and hasData need the id of another participant", path="$.peer"
            )
        if any(value is not None for value in (params.loss_up, params.loss_down, params.rtt_ms, params.jitter_ms)):
            history = participant.ensure_history()
            history.report = params
            if participant.peer_connections:
                history.path = "p2p"
            message.work = len(participant.consumers)
            room.rate_connection(participant)
        return NetworkQualityResult(participant.quality.score, participant.quality.trend)

    def audio_level(self, message: Message, params: AudioLevel) -> AudioLevelResult:
        """Update the active speakers from a client's audio level. Muted participants are ignored."""
        room, participant = message.room_and_participant
        peer, hold_ms, timers = participant.peer, params.hold_ms, self.sessions.room_timers
        if hold_ms == 0:  # needs no right, which the speaker may just have lost
            timers.limit_speech(room, peer, 0.0)
            return AudioLevelResult(0)
        require_publishing(participant.grants, participant.role, "microphone")
        if not params.level or room.mutes.covers(participant.identity, "microphone"):
            return AudioLevelResult()
        self.sessions.capacity.check_listing(room, participant)
        room.list_participant(participant)
        if peer in room.speakers.heard_by_node:
            return AudioLevelResult(None if hold_ms is None else 0)
        timers.report_audio_level(room, peer, params.level, HOLD_SECONDS if hold_ms is None else hold_ms / 1000)
        message.work = len(room.speakers.levels)
        return AudioLevelResult(hold_ms)

    def accept_steady_level(self, session: SignalingSession, level: float, now: float) -> bool:
        """Record an audio level for the fast path. Return False, with nothing changed, if `audio_level` might do more."""
        room, participant = session.room, session.participant
        if room is None or participant is None or not _is_listed_speaker(participant):
            return False
        return _ignores_levels(room, participant) or room.speakers.extend_steady(participant.peer, level, now)

    def accept_held_level(self, session: SignalingSession, level: float, hold_ms: int) -> bool:
        """Start, extend or end speech for the fast path, which confirms `hold_ms` and then delivers the events.

        Return False, with nothing changed, if `audio_level` might do more or reply differently.
        """
        room, participant = session.room, session.participant
        if room is None or participant is None or participant.is_unlisted:
            return False
        if len(room.participants) > MAX_FAST_SPEECH_PARTICIPANTS:
            return False
        if not hold_ms:
            self.sessions.room_timers.limit_speech(room, participant.peer, 0.0)
        elif _is_listed_speaker(participant) and not _ignores_levels(room, participant):
            self.sessions.room_timers.report_audio_level(room, participant.peer, level, hold_ms / 1000)
        else:
            return False
        return True

    def video_stats(self, message: Message, params: StatsParams) -> Empty | StatsResult:
        return self._store_or_read_stats("video", message, params)

    def audio_stats(self, message: Message, params: StatsParams) -> Empty | StatsResult:
        return self._store_or_read_stats("audio", message, params)

    def _store_or_read_stats(self, kind: str, message: Message, params: StatsParams) -> Empty | StatsResult:
        """Store WebRTC statistics of a producer or consumer. Without samples, return the stored ones of the last 5 minutes."""
        room, participant = message.room_and_participant
        if (params.producer is None) == (params.consumer is None):
            raise ProtocolError("invalid_params", "specify a producer or a consumer", path="$.producer")
        owner, media = self._stats_subject(room, participant, params)
        key: StatsSubject = ("producer" if params.producer is not None else "consumer", media.id)
        if media.kind != kind:
            raise ProtocolError("invalid_params", f"the track is {media.kind}: use {media.kind}Stats", path="$")
        if params.samples is None:
            return StatsResult([] if owner.stats is None else owner.stats.read(key, message.now))
        if owner is not participant:
            raise ProtocolError("forbidden", "you can only report statistics for yourself")
        message.work = len(params.samples)
        owner.stats = owner.stats or ParticipantStats()
        owner.stats.add(key, params.samples, message.now, self.settings.limits.stats_bytes_per_peer)
        return EMPTY

    def _stats_subject(
        self, room: Room, participant: Participant, params: StatsParams
    ) -> tuple[Participant, Producer | Consumer]:
        """Return the producer or consumer that a statistics request names, with its owner. Moderators may name any producer."""
        if params.consumer is not None:
            consumer = participant.consumers.get(params.consumer)
            if consumer is None:
                raise ProtocolError("not_found", "you have no such consumer", path="$.consumer")
            return participant, consumer
        producer = room.media.find_moderated(participant, params.producer or "")
        if producer is None or not (producer.peer == participant.peer or participant.is_moderator):
            raise ProtocolError("not_found", "you have no such producer", path="$.producer")
        return room.participants[producer.peer], producer

    def media_error(self, message: Message, params: MediaErrorReport) -> MediaErrorResult:
        """Log a client's media error and return what the client should try. Repeated errors lead to stronger measures."""
        room, participant = message.room_and_participant
        reference = self.sessions.new_id("e")
        if params.name == "MediaNodeSilent" and self.streams.leave_silent_node(room, participant):
            return MediaErrorResult(reference, "none")
        log.log(
            logging.INFO if self._count_logged_error(participant, message.now) else logging.DEBUG,
            "a client reported a media error",
            extra={
                "ref": reference,
                "peer": participant.peer,
                "where": params.where,
                "error": params.name,
                "detail": remove_secrets(params.message),  # the log of an embedding program has no such filter
            },
        )
        return MediaErrorResult(reference, self._choose_advice(participant, params, message.now))

    def _count_logged_error(self, participant: Participant, now: float) -> bool:
        """Count an error that is logged at INFO. Return False if the participant has reached MAX_LOGGED_ERRORS."""
        times = [when for when in participant.logged_error_times if when > now - ERROR_WINDOW]
        if len(times) >= MAX_LOGGED_ERRORS:
            return False
        participant.logged_error_times = [*times, now]
        return True

    def _choose_advice(self, participant: Participant, params: MediaErrorReport, now: float) -> Advice:
        if params.name in DEVICE_ERRORS:
            return "none"
        recent = [when for when in participant.media_error_times if when > now - ERROR_WINDOW]
        failures = participant.media_error_times = [*recent, now][-MAX_LOGGED_ERRORS:]  # more do not change the advice
        has_turn = any(
            url.startswith(("turn:", "turns:"))
            for server in self.streams.ice_servers(participant.identity, participant.session)
            for url in server.urls
        )
        escalation: tuple[Advice, ...] = (
            ("ice_restart", "turn_tls", "rejoin") if has_turn else ("ice_restart", "rejoin")
        )
        return escalation[min(len(failures), len(escalation)) - 1]


def _record_data_section(room: Room, one: Participant, other: Participant, report: NetworkQualityParams) -> None:
    """Record whether a peer-to-peer connection carries data channels. Raise ProtocolError if the report names no connection."""
    if report.transport is None:
        raise ProtocolError("invalid_params", "hasData needs the id of the transport", path="$.transport")
    connections = room.negotiation.connections
    if (connection := connections.find(report.transport, one.peer, other.peer)) is None:
        raise ProtocolError("not_found", "there is no such connection to that peer", path="$.transport")
    if connection.has_data != report.has_data:
        connections.set_has_data(connection, bool(report.has_data))
        connection.mark_changed()
        room.log.stir()


def _is_listed_speaker(participant: Participant) -> bool:
    """Return whether a participant may speak, and stays listed without doing so."""
    try:
        require_publishing(participant.grants, participant.role, "microphone")
    except ProtocolError:  # `audio_level` reports the refusal
        return False
    return not (participant.is_unlisted or participant.is_listed_for_chat)


def _ignores_levels(room: Room, participant: Participant) -> bool:
    return participant.peer in room.speakers.heard_by_node or room.mutes.covers(participant.identity, "microphone")
