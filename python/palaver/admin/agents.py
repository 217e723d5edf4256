"""Admin operations for the agents of a room."""

from typing import Annotated, Final, Literal

from msgspec import Meta

from palaver.admin.callers import is_person, moderator_of
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import JobView
from palaver.admin.views import job_view
from palaver.features.agents.feature import Agents
from palaver.features.agents.jobs import jobs_of, update_job
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.agent import Document
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.protocol.methods.room_admin import KickUser
from palaver.protocol.types import Name, Params, Result
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.administration import ModerationService

DISMISSED: Final = "the agent was dismissed"


class DispatchAgentBody(Params, forbid_unknown_fields=True):
    opaque_fields = ("metadata",)
    agent: Annotated[Name, Meta(description="Name under which the workers have registered.")]
    metadata: Annotated[Document, Meta(description="Text for the agent, such as JSON.")] = ""
    restart: Annotated[
        Literal["always", "never"], Meta(description="Whether another worker continues if the agent is lost.")
    ] = "always"


class JobList(Result):
    agents: list[JobView]


class AgentsApi:
    def __init__(self, administration: ModerationService, sessions: SessionManager) -> None:
        self._administration = administration
        self._sessions = sessions
        self.operations = (
            Operation("GET", "/v1/rooms/{room}/agents", "listAgents", "List the agents that a room has requested.",
                      self.list_agents, JobList),
            Operation("POST", "/v1/rooms/{room}/agents", "requestAgent",
                      "Request an agent for a room, which opens if necessary. A worker joins as soon as one is available.",
                      self.request_agent, JobView, body=DispatchAgentBody, body_required=True, status=201, opens_room=True,
                      accepts_caller=True),
            Operation("DELETE", "/v1/rooms/{room}/agents/{job}", "dismissAgent", "Disconnect an agent, and end its job.",
                      self.dismiss_agent, ChangedFlagResult, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/agents/{job}/retry", "retryAgent", "Start a failed job again.",
                      self.retry_agent, JobView),
        )  # fmt: skip

    def list_agents(self, call: OperationCall) -> JobList:
        room = self._administration.find_room(call.path["room"])
        return JobList([job_view(room, job) for job in jobs_of(room).values()])

    def request_agent(self, call: OperationCall) -> JobView:
        id, body = call.new_room, call.body
        if (
            call.caller is not None and not call.caller.grants.room_create
        ):  # whoever creates rooms also names their agents
            moderator_of(call.caller, self._sessions.rooms.get(id))
            self._administration.prepared.check_creation(call.caller, id)
        room = self._sessions.find_room(id) or self._administration.prepared.open(
            id, PreparedRoomSettings(), self._sessions.settings.agents.wait_seconds
        )
        return job_view(
            room, self._sessions.features.get(Agents).request(room, body.agent, body.metadata, body.restart == "always")
        )

    def retry_agent(self, call: OperationCall) -> JobView:
        room = self._administration.find_room(call.path["room"])
        job = jobs_of(room).get(call.path["job"])
        if job is None:
            raise ProtocolError("not_found", "there is no such agent; its job may have ended")
        if not job.error:
            raise ProtocolError("conflict", "the job has not failed")
        update_job(room, job, error="", failures=0.0)
        return job_view(room, job)

    def dismiss_agent(self, call: OperationCall) -> ChangedFlagResult:
        room, job = self._administration.find_room(call.path["room"]), call.path["job"]
        actor = moderator_of(call.caller, room)
        if job not in jobs_of(room):
            raise ProtocolError("not_found", "there is no such agent; its job may have ended")
        identity = jobs_of(room)[job].identity
        if is_person(call.caller) and identity in room.peer_of:  # the rules for removing a participant apply
            self._administration.kick(room, KickUser(identity=identity, reason=DISMISSED), actor)
        self._sessions.features.get(Agents).end(room, job, DISMISSED)
        return ChangedFlagResult(True)
