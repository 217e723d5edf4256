"""Joins of the agents that have accepted a job."""

from collections.abc import Callable

from palaver.features.agents.jobs import (
    Job,
    RoomJobs,
    check_identity,
    find_agent,
    find_job,
    has_agent,
    jobs_of,
    list_missed_messages,
    update_job,
)
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.session import Join, JoinResult, Resume
from palaver.rooms.rights import Claims
from palaver.rooms.room import Room
from palaver.rooms.session_manager import JoinRequest, SessionManager
from palaver.signaling.admission import check_attributes, refuse_media
from palaver.signaling.feature import JoinSteps
from palaver.signaling.message import Message


class AgentJoins:
    """Handler of the joins with a token for a job, which bypass the room's lock and the application's authorization."""

    def __init__(self, sessions: SessionManager, check_bans: Callable[[Claims, str], None]) -> None:
        self._sessions = sessions
        self._check_bans = check_bans

    def check_entry(self, steps: JoinSteps, claims: Claims, name: str) -> None:
        """Raise the ProtocolError with which `join` would refuse a token now."""
        room, job = self._find_job(claims, name)
        if claims.job != job.number:  # the agent that holds the job may resume
            self._check_job_is_free(room, job, claims)
        if find_agent(room, job) is None:
            steps.check_free_place(claims, name)

    def _find_job(self, claims: Claims, name: str) -> tuple[Room, Job]:
        """Return the room and the job of an agent's token. Raise ProtocolError not_found if the job has ended."""
        room = self._sessions.rooms.get(name)
        job = None if room is None else jobs_of(room).get(claims.job_id or claims.identity)
        if room is None or job is None or job.error:
            raise ProtocolError("not_found", "the job has ended")
        return room, job

    def _check_job_is_free(self, room: Room, job: Job, claims: Claims) -> None:
        """Raise ProtocolError conflict if another agent has the job. The agent that holds the job may join again."""
        seat = find_agent(room, job)
        if claims.job == job.number and seat is not None and seat.session.sink is None:
            return
        if claims.job < job.number or has_agent(
            room, job, self._sessions.now(), self._sessions.settings.agents.silent_seconds
        ):
            raise ProtocolError("conflict", "another agent has the job")

    def _assign_identity(self, room: Room, job: Job, identity: str) -> None:
        """Give a job the identity of its joining agent. Another job with that identity ends, and the join replaces its agent."""
        if (seat := find_agent(room, job)) is not None:  # only LiveKit's workers can continue a chosen identity
            self._sessions.dismiss(seat.session, "timeout", "another agent has the job")
        if (other := find_job(room, identity)) is not None and other is not job:
            del room.part(RoomJobs).by_id[other.id]
        update_job(room, job, chosen_identity="" if identity == job.id else identity)

    def join(self, steps: JoinSteps, message: Message, params: Join, claims: Claims) -> JoinResult:
        """Join the caller as the agent of a job. A replacement agent takes over the session and peer id of the previous agent.

        Raise ProtocolError with `not_found` if the job has ended, or `conflict` if another agent has the job.
        """
        refuse_media(params, "an agent joins without media: send offers and create producers afterwards")
        room, job = self._find_job(claims, params.room)
        self._check_job_is_free(room, job, claims)
        self._check_bans(claims, room.id)
        check_identity(room, job, claims.identity, self._sessions.wall())
        previous = find_agent(room, job) if claims.identity == job.identity else None
        if previous is None:
            request = JoinRequest(
                message.session,
                claims,
                room.id,
                self._sessions.new_id("p"),
                params.name or None,
                params.attributes,
                params.subscribe,
                joined_at=int(self._sessions.wall() * 1000),
                traits=params.traits,
            )
            check_attributes(request.all_attributes)
            steps.check_place(request)
            self._assign_identity(room, job, claims.identity)
            result = steps.add_participant(message, request, params)
        else:
            room.clear_seat(previous)
            ticket = previous.session.ticket
            steps.resume_session(message, claims, room.id, Resume(ticket, room.log.seq))
            previous.session.previous_ticket = ""  # the previous agent must not resume
            room.set_traits(previous, params.traits)
            result = steps.join_result(message)
        result.messages, result.message_seqs = list_missed_messages(room, job, previous), {}
        update_job(room, job, number=claims.job, left_worker="", attempts=job.attempts + (claims.job != job.number))
        return result
