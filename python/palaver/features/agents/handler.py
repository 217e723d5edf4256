"""Handler of `reportAgent`, the heartbeat that agents and agent workers send twice a second."""

from collections.abc import Mapping

from palaver.features.agents.jobs import AgentHeartbeat, Heartbeats, find_job, release_job, update_job
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.agent import AgentReportParams
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.message import HandlerMethod, Message


class AgentHandler:
    def __init__(self, sessions: SessionManager) -> None:
        self._sessions = sessions

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"reportAgent": self.report}

    def report(self, message: Message, params: AgentReportParams) -> Empty:
        """Record the caller's heartbeat and load, and save the job's state if given. Heartbeats are not replicated."""
        room, participant = message.room_and_participant
        job = find_job(room, participant.identity)
        if not participant.grants.agent:
            raise ProtocolError("forbidden", need="agent")
        if params.state is not None:
            if job is None:
                raise ProtocolError("wrong_state", "only an agent with a job has a state", path="$.state")
            if params.state != job.state:
                update_job(room, job, state=params.state)
        if params.release:
            if job is None:
                raise ProtocolError("wrong_state", "only an agent with a job can release it", path="$.release")
            release_job(room, job, job.number)
        if params.seq_seen is not None:
            self._sessions.acknowledge(message.session, params.seq_seen)
        message.work = len(params.offers)
        offers = {offer.job: offer for offer in params.offers}
        room.part(Heartbeats).by_peer[participant.peer] = AgentHeartbeat(
            message.now, params.jobs, params.free, offers=offers
        )
        return EMPTY
