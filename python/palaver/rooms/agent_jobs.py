"""Start and end of the agent jobs in the rooms of a node."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.rooms.jobs import MAX_JOBS, ROOM_AGENT, Job, check_not_reserved, has_callers, is_agent, is_caller
from palaver.rooms.participant import Participant
from palaver.rooms.rights import AgentDispatchClaim
from palaver.rooms.room import LeaveReason, Room
from palaver.rooms.session import SignalingSession
from palaver.settings import LiveSettings

NO_CALLERS: Final = "the last participant has left the room"


@dataclass(eq=False, repr=False)
class AgentJobs:
    """Lifecycle of jobs: adds them to rooms, and removes their agents when they end or fail."""

    settings: LiveSettings
    staffed: dict[str, Room]
    """Index of the rooms with jobs; see `RoomIndex.staffed`."""
    entropy: Callable[[int], bytes]
    dismiss: Callable[[SignalingSession, LeaveReason, str], None]
    close_if_empty: Callable[[Room, float], None]
    """Function that closes an empty room after its delay, of which the given number of seconds has passed."""

    def request(self, room: Room, agent: str, metadata: str = "", restart: bool = True) -> Job:
        """Create a job for an agent in a room, which the node then offers to a worker. Raise ProtocolError forbidden or limit."""
        check_not_reserved(room.id)
        if len(room.jobs) >= MAX_JOBS:
            raise ProtocolError(
                "limit", f"a room can have at most {MAX_JOBS} agents", limit=ExceededLimit("agents", MAX_JOBS)
            )
        job = Job(f"{agent[:100]}-{self.entropy(6).hex()}", agent, metadata, restart)
        room.jobs[job.id] = job
        self.staffed[room.id] = room
        room.mark_changed("")
        return job

    def request_missing(self, room: Room, agents: Iterable[AgentDispatchClaim]) -> None:
        """Dispatch the agents that a token's `roomConfig` names, except those that the room already has."""
        requested = {job.agent for job in room.jobs.values()}
        for agent in agents:
            name = agent.agent_name or ROOM_AGENT
            if name not in requested and len(room.jobs) < MAX_JOBS:
                requested.add(name)
                self.request(room, name, agent.metadata, agent.restart_policy != "JRP_NEVER")

    def end(self, room: Room, job: str, reason: str, waited: float = 0.0) -> None:
        """End the job of an agent and disconnect the agent. Close the room if nobody remains.

        `waited` is the time for which the room has been without callers, in seconds.
        """
        self._dismiss_agent(room, job, reason)
        if not has_callers(room):
            self._dismiss_avatars(room)
        self.close_if_empty(room, waited)

    def fail(self, room: Room, job: Job, error: str) -> None:
        """Mark a job as failed and remove its agent. The job keeps its state and its conversation for a retry."""
        job.number = job.counted = room.next_number()  # all offers so far become void
        room.update_job(job, error=error)
        if (agent := room.find_participant(job.id)) is not None:
            self.dismiss(agent.session, "timeout", "the job has failed")
        self.close_if_empty(room, 0.0)

    def on_leave(self, room: Room, participant: Participant) -> None:
        """Mark the jobs of a room as deserted when its last caller has left, and dismiss the agents that need not wait."""
        if has_callers(room):
            return
        if is_caller(participant):
            for job in [*room.jobs.values()]:
                room.update_job(job, is_deserted=True)
                if not self.departure_seconds(room):
                    self._dismiss_agent(room, job.id, NO_CALLERS)
        self._dismiss_avatars(room)

    def departure_seconds(self, room: Room) -> float:
        """Return how long the agents of a room stay after their callers have left."""
        seconds = None if room.plan is None else room.plan.empty_seconds
        return self.settings.agents.departure_seconds if seconds is None else seconds

    def _dismiss_agent(self, room: Room, job: str, reason: str) -> None:
        if (agent := room.find_participant(job)) is not None:
            self.dismiss(agent.session, "closed", reason)
        room.jobs.pop(job, None)
        room.mark_changed("")

    def _dismiss_avatars(self, room: Room) -> None:
        """Remove the agents without a job from a room without callers once its jobs have ended, so that the room can close."""
        if not room.jobs:
            for avatar in [*filter(is_agent, room.participants.values())]:
                self.dismiss(avatar.session, "closed", NO_CALLERS)
