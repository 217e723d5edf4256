"""Internal admin operations with which the node of a LiveKit agent or worker reaches the job at the owner of its room."""

import logging
import time
from collections.abc import Mapping
from typing import Final

from palaver.admin.operation import Operation, OperationCall
from palaver.doors.livekit.agent_sessions import list_chat
from palaver.doors.livekit.room_service import AdminApiClient
from palaver.doors.livekit.twirp import TwirpError
from palaver.features.agents.jobs import (
    ChatMessage,
    check_identity,
    find_agent,
    find_job,
    jobs_of,
    release_job,
    update_job,
)
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.protocol.types import Params, Result
from palaver.rooms.room import Room

log = logging.getLogger(__name__)

UNUSABLE_IDENTITY: Final = "an agent gets the id of its job instead of the chosen identity: %s"


class ChatHistoryResult(Result):
    messages: list[ChatMessage]


class SeatResult(Result):
    number: int = 0
    """Serial number of the job offer that the job's current agent accepted, or 0 if no agent of the job is in the room.

    Later offers have greater numbers, so an agent with a lower number has been replaced. A failed job has a greater number
    than all its agents.
    """
    released: int = 0
    """See `Job.released`."""


class ReleaseRequest(Params):
    number: int
    """Serial number of the offer whose agent hands the job over."""


class LeaveRequest(Params):
    number: int
    """Serial number of the offer whose agent leaves."""
    worker: str
    """Identity of the agent's worker."""


class IdentityRequest(Params):
    identity: str


class IdentityResult(Result):
    identity: str


class AgentSeats:
    """Provider of the operations, which run at the owner of a job's room."""

    def __init__(self, rooms: Mapping[str, Room]) -> None:
        self._rooms = rooms
        self.operations = (
            Operation("GET", "/v1/rooms/{room}/agents/{job}/chat", "getAgentChat",
                      "Get the conversation of an agent.", self._get_chat, ChatHistoryResult),
            Operation("GET", "/v1/rooms/{room}/agents/{job}/seat", "getAgentSeat",
                      "Get the offer whose agent has the seat of a job.", self._get_seat, SeatResult),
            Operation("POST", "/v1/rooms/{room}/agents/{job}/release", "releaseAgentSeat",
                      "Hand a job over to another worker.", self._release, Empty, body=ReleaseRequest, body_required=True),
            Operation("POST", "/v1/rooms/{room}/agents/{job}/leave", "leaveAgentSeat",
                      "Let the worker decide the job of an agent that leaves.", self._leave, Empty,
                      body=LeaveRequest, body_required=True),
            Operation("POST", "/v1/rooms/{room}/agents/{job}/identity", "resolveAgentIdentity",
                      "Get the identity for the next agent of a job.", self._resolve_identity, IdentityResult,
                      body=IdentityRequest, body_required=True),
        )  # fmt: skip

    def _resolve_identity(self, call: OperationCall) -> IdentityResult:
        """Return the identity of a job's seat, or the requested one if there is no seat. Raise ProtocolError conflict."""
        room = self._rooms.get(call.path["room"])
        if room is not None and (job := jobs_of(room).get(call.path["job"])) is not None:
            if find_agent(room, job) is not None:
                return IdentityResult(job.identity)
            check_identity(room, job, call.body.identity, time.time())
        return IdentityResult(call.body.identity)

    def _get_chat(self, call: OperationCall) -> ChatHistoryResult:
        room = self._rooms.get(call.path["room"])
        job = None if room is None else jobs_of(room).get(call.path["job"])
        return ChatHistoryResult([] if job is None else list_chat(job))

    def _get_seat(self, call: OperationCall) -> SeatResult:
        room, name = self._rooms.get(call.path["room"]), call.path["job"]
        if room is None or (job := jobs_of(room).get(name) or find_job(room, name)) is None:
            return SeatResult()
        if job.error:
            return SeatResult(job.number)
        holder = find_agent(room, job)
        claims = None if holder is None else holder.session.claims
        return SeatResult(0 if claims is None else claims.job, job.released)

    def _release(self, call: OperationCall) -> Empty:
        room = self._rooms.get(call.path["room"])
        if room is not None and (job := jobs_of(room).get(call.path["job"])) is not None:
            release_job(room, job, call.body.number)
        return EMPTY

    def _leave(self, call: OperationCall) -> Empty:
        room = self._rooms.get(call.path["room"])
        job = None if room is None else jobs_of(room).get(call.path["job"])
        if room is not None and job is not None and job.number == call.body.number:
            update_job(room, job, left_worker=call.body.worker)
        return EMPTY


async def fetch_seat(admin: AdminApiClient, room: str, job: str) -> SeatResult:
    """Return which agent has the seat of a job, or an empty result if the room's owner cannot tell.

    `job` is the id of the job or the identity of its agent.
    """
    try:
        return await admin.call("getAgentSeat", SeatResult, room=room, job=job)
    except TwirpError:
        return SeatResult()


async def resolve_identity(admin: AdminApiClient, room: str, job: str, wanted: str) -> str:
    """Return the identity for the next agent of a job. Raise TwirpError if the room's owner does not answer."""
    try:
        result = await admin.call("resolveAgentIdentity", IdentityResult, room=room, job=job, body={"identity": wanted})
    except TwirpError as error:
        if error.code not in ("already_exists", "invalid_argument", "unimplemented"):
            raise
        if wanted != job:
            log.warning(UNUSABLE_IDENTITY, error, extra={"job": job})
        return job
    return result.identity


async def fetch_chat(admin: AdminApiClient, room: str, job: str) -> list[ChatMessage]:
    """Return the conversation of a job's previous agents, or [] if the room's owner cannot tell."""
    try:
        return (await admin.call("getAgentChat", ChatHistoryResult, room=room, job=job)).messages
    except TwirpError as error:
        log.warning("an agent starts without the conversation so far: %s", error, extra={"job": job})
        return []


async def release_seat(admin: AdminApiClient, room: str, job: str, number: int) -> None:
    """Hand a job over to another worker, if the agent of the offer `number` still holds the job."""
    try:
        await admin.call("releaseAgentSeat", room=room, job=job, body={"number": number})
    except TwirpError as error:
        log.warning("a job cannot be handed over: %s", error, extra={"job": job})


async def leave_seat(admin: AdminApiClient, room: str, job: str, number: int, worker: str) -> bool:
    """Let the worker's report decide the job of a leaving agent. Return False if the room's owner has not confirmed that."""
    try:
        await admin.call("leaveAgentSeat", room=room, job=job, body={"number": number, "worker": worker})
    except TwirpError as error:
        log.warning("a job ends with its agent, whatever its worker reports: %s", error, extra={"job": job})
        return False
    return True
