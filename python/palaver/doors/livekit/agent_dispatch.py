"""LiveKit's AgentDispatchService, with which an application's server requests agents for rooms.

A LiveKit dispatch corresponds to one job of a room. Each method calls the admin API, which forwards to the room's owner.
"""

from livekit.protocol import agent_dispatch as api
from livekit.protocol.agent import JS_FAILED, JS_PENDING, JS_RUNNING, JT_ROOM, Job, JobState
from livekit.protocol.models import Room

from palaver.admin.agents import JobList
from palaver.admin.schemas import JobView
from palaver.doors.livekit.room_service import AdminApiClient, job_request, person_of, require_admin
from palaver.doors.livekit.twirp import Method, TwirpError
from palaver.rooms.rights import Claims


class AgentDispatchService:
    def __init__(self, admin: AdminApiClient) -> None:
        self._call = admin.call
        self.methods = {
            "CreateDispatch": Method(api.CreateAgentDispatchRequest, self.create_dispatch),
            "ListDispatch": Method(api.ListAgentDispatchRequest, self.list_dispatch),
            "DeleteDispatch": Method(api.DeleteAgentDispatchRequest, self.delete_dispatch),
        }

    async def create_dispatch(self, request: api.CreateAgentDispatchRequest, claims: Claims) -> api.AgentDispatch:
        """Request an agent for a room. Open the room if necessary."""
        require_admin(claims, request.room)
        body, caller = job_request(request), person_of(claims)
        return _dispatch(
            request.room, await self._call("requestAgent", JobView, room=request.room, body=body, caller=caller)
        )

    async def list_dispatch(
        self, request: api.ListAgentDispatchRequest, claims: Claims
    ) -> api.ListAgentDispatchResponse:
        """Return the agents of a room, or an empty list if the room is not open."""
        require_admin(claims, request.room)
        try:
            jobs = (await self._call("listAgents", JobList, room=request.room)).agents
        except TwirpError as error:
            if error.code != "not_found":
                raise
            jobs = []
        dispatches = [_dispatch(request.room, job) for job in jobs if request.dispatch_id in ("", job.id)]
        return api.ListAgentDispatchResponse(agent_dispatches=dispatches)

    async def delete_dispatch(self, request: api.DeleteAgentDispatchRequest, claims: Claims) -> api.AgentDispatch:
        """End a job and disconnect its agent."""
        require_admin(claims, request.room)
        jobs = (await self._call("listAgents", JobList, room=request.room)).agents
        for job in jobs:
            if job.id == request.dispatch_id:
                await self._call("dismissAgent", room=request.room, job=job.id, caller=person_of(claims))
                return _dispatch(request.room, job)
        raise TwirpError("not_found", "there is no such dispatch; its job may have ended")


def _dispatch(room: str, view: JobView) -> api.AgentDispatch:
    status = JS_FAILED if view.error else JS_PENDING if view.peer is None else JS_RUNNING
    job = Job(
        id=view.id,
        dispatch_id=view.id,
        type=JT_ROOM,
        room=Room(name=room),
        agent_name=view.agent,
        metadata=view.metadata,
        state=JobState(status=status, error=view.error, participant_identity=view.identity or view.id),
    )
    return api.AgentDispatch(
        id=view.id,
        agent_name=view.agent,
        room=room,
        metadata=view.metadata,
        state=api.AgentDispatchState(jobs=[job]),
        restart_policy=api.JRP_ON_FAILURE if view.restart == "always" else api.JRP_NEVER,
    )
