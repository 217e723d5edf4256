"""Feature of agents: the start and the end of the jobs in the rooms of a node."""

from collections.abc import Iterable, Mapping
from typing import Final

from palaver.features.agents.handler import AgentHandler
from palaver.features.agents.jobs import (
    MAX_JOBS,
    ROOM_AGENT,
    Heartbeats,
    Job,
    RoomJobs,
    find_agent,
    has_callers,
    is_agent,
    is_caller,
    jobs_of,
    list_agents,
    release_job,
    update_job,
)
from palaver.features.agents.joins import AgentJoins
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.session import Join, JoinResult
from palaver.records.bans import BanRecord
from palaver.rooms.observer import LeaveReason
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY, check_not_reserved
from palaver.rooms.rights import AgentDispatchClaim, Claims
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.signaling.feature import JoinSteps, SignalingFeature
from palaver.signaling.message import HandlerMethod, Message
from palaver.signaling.plane import SignalingPlane

NO_CALLERS: Final = "the last participant has left the room"


class Agents(SignalingFeature):
    """Lifecycle of jobs: adds them to rooms, admits their agents, and removes the agents when the jobs end or fail."""

    parts = RoomJobs, Heartbeats

    def __init__(self, plane: SignalingPlane) -> None:
        self._sessions, self._administration = plane.sessions, plane.administration
        self._joins = AgentJoins(plane.sessions, plane.auth.check_bans)

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return AgentHandler(self._sessions).routes

    @property
    def staffed(self) -> Mapping[str, Room]:
        """Rooms that have or had jobs, by name."""
        return self._sessions.features.rooms_with[RoomJobs]

    # --- joins and bans ---

    def on_open(self, room: Room) -> None:
        for agent in () if room.id.startswith(REGISTRY) else self._sessions.settings.rooms.agents:
            self.request(room, agent)

    def before_join(self, room: Room, participant: Participant, claims: Claims) -> None:
        if claims.room_config is not None and not room.id.startswith(REGISTRY):
            self.request_missing(room, claims.room_config.agents)

    def join(self, steps: JoinSteps, message: Message, params: Join, claims: Claims) -> JoinResult | None:
        return self._joins.join(steps, message, params, claims) if claims.job else None

    def check_entry(self, steps: JoinSteps, claims: Claims, room: str) -> bool:
        if claims.job:
            self._joins.check_entry(steps, claims, room)
        return bool(claims.job)

    def other_identities(self, room: Room) -> list[str]:
        tokens = (agent.session.claims for _, agent in list_agents(room))
        return [claims.worker.identity for claims in tokens if claims is not None and claims.worker is not None]

    def enforce_bans(self, records: list[BanRecord]) -> int:
        """Remove the agents whose workers these bans exclude, and pass their jobs on. Return the number of agents."""
        by_identity: dict[str, list[BanRecord]] = {}
        for record in records:
            if not record.room or record.room.startswith(REGISTRY):
                by_identity.setdefault(record.identity, []).append(record)
        if not by_identity:
            return 0
        removed = 0
        agents = [(room, *entry) for room in self.staffed.values() for entry in list_agents(room)]
        for room, job, agent in agents:
            if agent.session.claims is None or (worker := agent.session.claims.worker) is None:
                continue
            for record in by_identity.get(worker.identity, ()):
                if record.bans_from(worker.room) or record.revokes(worker.as_claims(), worker.room):
                    release_job(room, job, job.number)
                    self._administration.replace_banned(agent.session, record)
                    removed += 1
                    break
        return removed

    # --- jobs ---

    def request(self, room: Room, agent: str, metadata: str = "", restart: bool = True) -> Job:
        """Create a job for an agent in a room, which the node then offers to a worker. Raise ProtocolError forbidden or limit."""
        check_not_reserved(room.id)
        if len(jobs_of(room)) >= MAX_JOBS:
            raise ProtocolError(
                "limit", f"a room can have at most {MAX_JOBS} agents", limit=ExceededLimit("agents", MAX_JOBS)
            )
        job = Job(f"{agent[:100]}-{self._sessions.entropy(6).hex()}", agent, metadata, restart)
        room.part(RoomJobs).by_id[job.id] = job
        room.mark_changed("")
        return job

    def request_missing(self, room: Room, agents: Iterable[AgentDispatchClaim]) -> None:
        """Dispatch the agents that a token's `roomConfig` names, except those that the room already has."""
        requested = {job.agent for job in jobs_of(room).values()}
        for agent in agents:
            name = agent.agent_name or ROOM_AGENT
            if name not in requested and len(jobs_of(room)) < MAX_JOBS:
                requested.add(name)
                self.request(room, name, agent.metadata, agent.restart_policy != "JRP_NEVER")

    def end(self, room: Room, job: str, reason: str, waited: float = 0.0) -> None:
        """End the job of an agent and disconnect the agent. Close the room if nobody remains.

        `waited` is the time for which the room has been without callers, in seconds.
        """
        self._dismiss_agent(room, job, reason)
        if not has_callers(room):
            self._dismiss_avatars(room)
        self._sessions.close_if_empty(room, waited)

    def fail(self, room: Room, job: Job, error: str) -> None:
        """Mark a job as failed and remove its agent. The job keeps its state and its conversation for a retry."""
        job.number = job.counted = room.next_number()  # all offers so far become void
        update_job(room, job, error=error)
        if (agent := find_agent(room, job)) is not None:
            self._dismiss(agent.session, "timeout", "the job has failed")
        self._sessions.close_if_empty(room, 0.0)

    def after_leave(self, room: str, participant: Participant) -> None:
        if (open_room := self.staffed.get(room)) is not None:
            self._note_departure(open_room, participant)

    def _note_departure(self, room: Room, participant: Participant) -> None:
        """Mark the jobs of a room as deserted when its last caller has left, and dismiss the agents that need not wait."""
        if has_callers(room):
            return
        if is_caller(participant):
            for job in [*jobs_of(room).values()]:
                update_job(room, job, is_deserted=True)
                if not self.departure_seconds(room):
                    self._dismiss_agent(room, job.id, NO_CALLERS)
        self._dismiss_avatars(room)

    def departure_seconds(self, room: Room) -> float:
        """Return how long the agents of a room stay after their callers have left."""
        plan, configured = room.plan, self._sessions.settings.agents.departure_seconds
        if plan is None or (configured and plan.empty_seconds is None):
            return configured
        return plan.closing_delay or 0.0

    def _dismiss_agent(self, room: Room, job: str, reason: str) -> None:
        if job in jobs_of(room) and (agent := find_agent(room, jobs_of(room)[job])) is not None:
            self._dismiss(agent.session, "closed", reason)
        room.part(RoomJobs).by_id.pop(job, None)
        room.mark_changed("")

    def _dismiss_avatars(self, room: Room) -> None:
        """Remove the agents without a job from a room without callers once its jobs have ended, so that the room can close."""
        if not jobs_of(room):
            for avatar in [*filter(is_agent, room.participants.values())]:
                self._dismiss(avatar.session, "closed", NO_CALLERS)

    def _dismiss(self, session: SignalingSession, reason: LeaveReason, text: str) -> None:
        if session.claims is not None and not session.claims.job:  # the end of a job keeps its agent out
            self._sessions.record_end(session, CloseCode.ROOM_CLOSED, text)
        self._sessions.dismiss(session, reason, text)
