"""WebSocket endpoint /agent, at which workers made with LiveKit's Agents SDKs register and receive jobs.

| message | from | purpose |
|---|---|---|
| register | both | first message: name and permissions of the agents; the node answers with the id of the worker |
| update_worker | worker | load and whether the worker is full, every 2.5 s |
| availability | both | offer of a job, and whether the worker accepts, declines or rejects the job |
| assignment | node | token with which a process of the worker joins the room |
| update_job | worker | progress of a job |
| termination | node | request to stop the process of a job that has ended or that another worker has taken |
| migrate_job | worker | jobs that still run after a reconnect |
| simulate_job | worker | request for a job in a room, during development |
| ping, pong | worker, node | for workers that do not use the pings of WebSockets |

For each worker, the node joins the registry room with an in-process client, and translates `jobOffered` events into availability
requests. The SDK needs seconds to start the process of an accepted job. Meanwhile a second in-process client (`AcceptedJob`)
holds the agent's seat, so that no other worker gets the job. The process then resumes that client's session.
"""

import asyncio
import logging
import math
import re
import secrets
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from typing import Any, Final, Literal

import msgspec
from aiohttp import web
from livekit.protocol import agent
from livekit.protocol.models import ParticipantInfo, ParticipantPermission, Room

from palaver.admin.schemas import ParticipantPage, RoomView
from palaver.doors.client import BackgroundTasks, ClientEventListener, InProcessClient, RequestRefused
from palaver.doors.entrance import HttpError, SocketEntrance
from palaver.doors.guard import AdmittedUpgrade
from palaver.doors.livekit.agent_seats import (
    UNUSABLE_IDENTITY,
    AgentSeats,
    fetch_chat,
    fetch_seat,
    release_seat,
    resolve_identity,
)
from palaver.doors.livekit.participant import AGENT_STORE, SERVER_INFO
from palaver.doors.livekit.room_service import AdminApiClient, describe_participant, describe_room
from palaver.doors.livekit.room_view import with_metadata
from palaver.doors.livekit.signal_socket import SignalSocket, receive_message
from palaver.doors.livekit.track import SOURCES
from palaver.doors.livekit.twirp import TwirpError
from palaver.doors.requests import SERVER_TOKEN_STATUS, claims_of
from palaver.features.agents.jobs import PARTICIPANT_AGENT, PUBLISHER_AGENT, REPORT_SECONDS, ROOM_AGENT
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.agent import MAX_ERROR, AgentReportParams, JobOfferStatus
from palaver.protocol.methods.conversation import UpdatePeer, UpdatePeerResult
from palaver.protocol.methods.session import Empty, Join
from palaver.protocol.text import name_violation
from palaver.protocol.types import MAX_WIDE_NAME
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import WorkerClaim
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import GOING_AWAY

log = logging.getLogger(__name__)

UNSUPPORTED_OPTIONS: Final = ("deployment", "namespace", "endpoints")
"""Fields of a registration for which a worker is refused, unless they have their default."""
ANSWER_SECONDS: Final = 5.0
"""Time that a worker has to answer a job offer, in seconds. Meanwhile other workers also get an offer, and the first
worker to accept gets the job."""
UNNAMED_AGENTS: Final = {
    agent.JT_ROOM: ROOM_AGENT,
    agent.JT_PARTICIPANT: PARTICIPANT_AGENT,
    agent.JT_PUBLISHER: PUBLISHER_AGENT,
}
"""Names under which workers without an agent name register, by their job type."""
MAX_JOBS: Final = 10
"""Number of free job slots reported for a worker without load, as in `palaver.worker`. A loaded worker gets fewer."""
MAX_RUNNING: Final = 1000
"""Maximum number of running jobs per worker that the node tracks, to terminate jobs that another agent takes over."""
MAX_REPORTED: Final = 100
"""Maximum number of offers in one `reportAgent` request, as the protocol defines."""
OUTCOME_SECONDS: Final = 5.0
"""Time for which the end of a job's process is reported to the registry, in seconds."""
CHAT: Final = "palaver.chat"
"""Name of the job attribute that contains the conversation so far, as a JSON list of objects with `role` and `content`."""
AGENT_STATE: Final = "lk.agent.state"
"""Name of the participant attribute from which LiveKit's UI components read an agent's state, such as "initializing"."""
AGENT_NAME: Final = "lk.agent_name"
"""Name of the participant attribute with the name under which the agent's worker has registered."""
PROFILE_ERRORS: Final = ("banned", "forbidden", "invalid_params", "too_large")
"""Reasons for which a room would refuse the same identity, name, metadata and attributes of an agent again."""

CreateToken = Callable[..., str]
"""Function that returns an agent's token for an identity, a room and further grants, or raises LookupError."""


class AgentWorkerAdapter:
    def __init__(self, plane: SignalingPlane, admin: AdminApiClient, create_token: CreateToken) -> None:
        self._plane = plane
        self._admin = admin
        self._create_token = create_token
        self.operations = AgentSeats(plane.sessions.rooms).operations

    def entrance(self) -> SocketEntrance:
        return SocketEntrance(
            routes=[("GET", "/agent")],
            handler=self._serve,
            error_response=lambda status, message: web.Response(status=status, text=message),
            holder="server",
            statuses=SERVER_TOKEN_STATUS,
            needs_capacity=True,
        )

    async def _serve(self, request: AdmittedUpgrade) -> None:
        grants = request.claims.grants
        if not grants.agent:
            raise HttpError(HTTPStatus.UNAUTHORIZED, "the token lacks the grant agent")
        if grants.room:  # offers contain tokens for other rooms
            raise HttpError(
                HTTPStatus.UNAUTHORIZED, "the token is for one room only: workers need a token without a room"
            )
        worker = AgentWorker(request, self._plane, self._admin, self._create_token)
        try:
            if await worker.register():
                request.release()
                await worker.serve()
                await worker.hand_over()
        finally:
            worker.close()


class AgentWorker(ClientEventListener):
    """WebSocket connection of one LiveKit agent worker. Call `register`, then `serve`, and always `close`."""

    def __init__(
        self, request: AdmittedUpgrade, plane: SignalingPlane, admin: AdminApiClient, create_token: CreateToken
    ) -> None:
        """Accept the WebSocket. Raise ConnectionError if the worker has gone."""
        self.id = f"AW_{secrets.token_hex(6)}"
        self.name = ""
        self._type = agent.JT_ROOM
        self._grants: dict[str, object] = {}
        """Grants of the worker's agents, from the permissions with which the worker has registered."""
        self._plane = plane
        self._request = request
        self._websocket = request.accept()
        self._create_token = create_token
        self._admin = admin
        self._running: dict[str, tuple[str, str, int]] = {}
        """Room, Palaver's job id and serial number of the offer for each job that the worker runs, by LiveKit's job id.

        The registry is told that these agents are alive. A job is terminated once another agent has accepted a later offer.
        """
        self._outcomes: deque[tuple[float, JobOfferStatus]] = deque(maxlen=MAX_REPORTED)
        """Offers that were rejected or whose process has ended, each with the monotonic time of the end, in seconds."""
        self._is_checking_replaced = False
        self._registration = request.connect(self)
        self._status = agent.UpdateWorkerStatus()
        self._answers: dict[str, asyncio.Future[agent.AvailabilityResponse]] = {}
        """Futures for the worker's pending answers to job offers, by LiveKit's job id."""
        self._accepted: dict[str, AcceptedJob] = {}
        """Accepted jobs whose agent process has not joined the room yet, by LiveKit's job id."""
        self._offered: set[tuple[str, int]] = set()
        """Job id and attempt of each offer in progress. Repeated offers are dropped, because a slow worker would start
        a process for each one."""
        self._ponged = asyncio.Event()
        self._websocket.on_pong = self._ponged.set
        self._tasks = BackgroundTasks(f"agent worker {self.id}")

    # --- the worker's messages ---

    async def register(self) -> bool:
        """Read the worker's `register` message, and join the room in which its jobs are offered. Return True on success."""
        message = await receive_message(self._request, agent.WorkerMessage)
        if message is None or not message.HasField("register"):
            self._websocket.close(CloseCode.PROTOCOL_ERROR, "the first message must be `register`")
            return False
        if unsupported := [
            name for name in UNSUPPORTED_OPTIONS if getattr(message.register, name) not in ("", "default", [])
        ]:
            self._refuse(CloseCode.PROTOCOL_ERROR, f"{unsupported[0]} is not supported")
            return False
        if message.register.HasField("allowed_permissions"):
            self._grants = _grants_of(message.register.allowed_permissions)
        self.name = message.register.agent_name
        if not self.name:
            self._type = message.register.type
        registry = REGISTRY + (self.name or UNNAMED_AGENTS.get(self._type, ROOM_AGENT))
        try:
            token = self._create_token(self.id, registry, hidden=True)
            await self._registration.join(Join(registry, token=token, subscribe="none"))
        except (LookupError, RequestRefused) as error:
            self._refuse(CloseCode.BAD_TOKEN, str(error))
            return False
        log.info("an agent worker has registered", extra=self._log_fields)
        answer = agent.RegisterWorkerResponse(worker_id=self.id, server_info=SERVER_INFO)
        self._send(register=answer)
        self._tasks.start(self._report_load())
        return True

    def _refuse(self, code: int, reason: str) -> None:
        log.warning("an agent worker cannot register: %s", reason, extra=self._log_fields)
        self._websocket.close(code, f"the worker cannot register: {reason}")

    async def serve(self) -> None:
        """Handle messages until the worker disconnects or falls silent."""
        while (message := await receive_message(self._request, agent.WorkerMessage)) is not None:
            match message.WhichOneof("message"):
                case "availability":
                    answer = self._answers.pop(message.availability.job_id, None)
                    if answer is not None and not answer.done():
                        answer.set_result(message.availability)
                    elif message.availability.available:
                        self._terminate(message.availability.job_id)
                case "update_worker":
                    self._status = message.update_worker
                    if self._running and not self._is_checking_replaced:
                        self._is_checking_replaced = True
                        self._request.charge_items(len(self._running))
                        self._tasks.start(self._terminate_replaced())
                case "migrate_job":
                    for running in message.migrate_job.jobs:
                        self._track_running(running)
                case "update_job" if message.update_job.status in (agent.JS_SUCCESS, agent.JS_FAILED):
                    self._end_job(message.update_job)
                case "simulate_job":
                    await self._simulate(message.simulate_job)
                case "ping":
                    now = int(time.time() * 1000)
                    pong = agent.WorkerPong(last_timestamp=message.ping.timestamp, timestamp=now)
                    self._send(pong=pong)

    def _end_job(self, update: agent.UpdateJobStatus) -> None:
        """Handle the end of a job's process. An agent that has left its room has ended its job already."""
        accepted, is_success = self._accepted.pop(update.job_id, None), update.status == agent.JS_SUCCESS
        if (running := self._running.pop(update.job_id, None)) is not None:
            _, job, number = running
            if accepted is not None and is_success:
                self._add_outcome(job, number, "done")
            else:  # the SDK also reports success for a process that has lost its room
                reason = "ended without leaving the room" if is_success else "crashed or was killed"
                self._add_outcome(job, number, "failed", update.error or f"the agent's process {reason}")
        if accepted is not None:
            accepted.client.disconnect()

    async def _simulate(self, request: agent.SimulateJobRequest) -> None:
        """Request an agent with the worker's name for a room. Any worker with that name may get the job."""
        body = {"agent": self.name or UNNAMED_AGENTS.get(self._type, ROOM_AGENT)}
        try:
            await self._admin.call("requestAgent", room=request.room.name, body=body)
        except TwirpError as error:  # the protocol has no reply to this message
            log.warning("a worker cannot simulate a job: %s", error, extra=self._log_fields)

    async def hand_over(self) -> None:
        """Pass the jobs of a draining worker that has disconnected to other workers.

        When its `drain_timeout` ends, the SDK first closes this connection, and then makes its agents leave their rooms.
        """
        status = self._status
        # The Python SDK does not set `draining`. While it drains, it reports that it is full without any load.
        if status.draining or (status.status == agent.WS_FULL and not status.load):
            await asyncio.gather(*(release_seat(self._admin, *running) for running in self._running.values()))

    def close(self) -> None:
        """Unregister the worker. Accepted jobs whose agent process has not joined go to other workers."""
        self._registration.disconnect(GOING_AWAY)  # a worker that connects again has another id
        for job in [*self._accepted.values()]:
            job.client.disconnect()
        self._tasks.cancel()

    @property
    def _log_fields(self) -> dict[str, str]:
        return {"agent": self.name[:128], "agent_worker": self.id} | self._request.log_fields

    def _send(self, **message: Any) -> None:
        self._websocket.send(agent.ServerMessage(**message).SerializeToString())

    def _terminate(self, job: str) -> None:
        self._send(termination=agent.JobTermination(job_id=job))

    # --- the registry ---

    def on_event(self, event: events.Event) -> None:
        if isinstance(event, events.JobOffered) and (key := (event.job, event.attempt)) not in self._offered:
            self._offered.add(key)
            self._tasks.start(self._offer(event)).add_done_callback(lambda _: self._offered.remove(key))

    def on_close(self, code: int, reason: str) -> None:
        """Close the worker's WebSocket after its session for job offers has ended, so that the worker registers again."""
        self._websocket.close(CloseCode.SHUTDOWN)

    async def _report_load(self) -> None:
        """Ping the worker in a loop. After each pong, report its load for job scheduling, and keep its accepted jobs alive."""
        while True:
            self._ponged.clear()
            self._websocket.ping()
            await self._ponged.wait()
            self._report()
            for job in self._accepted.values():
                self._tasks.start(job.report())
            await asyncio.sleep(REPORT_SECONDS)

    def _report(self) -> None:
        status = self._status
        is_full = status.status == agent.WS_FULL or status.draining
        load = max(0.0, min(1.0, status.load))  # in this order, NaN becomes 1
        free = 0 if is_full else max(1, math.ceil((1 - load) * MAX_JOBS))
        offers = [JobOfferStatus(job, number, "starting") for _, job, number in self._running.values()]
        offers += [outcome for at, outcome in self._outcomes if time.monotonic() < at + OUTCOME_SECONDS]
        offers.sort(key=lambda offer: offer.number)  # the registry keeps the last entry of each job
        report = AgentReportParams(jobs=status.job_count, free=free, offers=offers[-MAX_REPORTED:])
        self._tasks.start(self._registration.call("reportAgent", report, Empty))

    def _add_outcome(self, job: str, number: int, state: Literal["done", "failed"], error: str = "") -> None:
        self._outcomes.append((time.monotonic(), JobOfferStatus(job, number, state, error[:MAX_ERROR])))
        self._report()

    # --- jobs ---

    async def _offer(self, offer: events.JobOffered) -> None:
        """Offer a job to the worker, and assign the job if the worker accepts and no other worker was faster."""
        try:
            self._plane.auth.check_bans(self._request.claims, None)
        except ProtocolError:  # the socket closes with the next check of its token
            return
        attributes = {AGENT_STORE: offer.state} if offer.state else {}
        if offer.attempt > 1 and (chat := await fetch_chat(self._admin, offer.room, offer.job)):
            attributes[CHAT] = msgspec.json.encode(chat).decode()
        room, participant = await self._describe_target(offer)
        # Workers mix up two offers with the same id. The id contains the offer number, because `migrate_job` returns the id.
        id = f"AJ_{secrets.token_hex(6)}_{offer.number}"
        job = agent.Job(
            id=id,
            dispatch_id=offer.job,
            type=self._type,
            room=room,
            participant=participant,
            state=agent.JobState(status=agent.JS_PENDING, participant_identity=offer.job, worker_id=self.id),
            agent_name=self.name,
            metadata=offer.metadata,
            attributes=attributes,
        )
        answer = self._answers[id] = asyncio.get_running_loop().create_future()
        try:
            self._send(availability=agent.AvailabilityRequest(job=job, resuming=offer.attempt > 1))
            async with asyncio.timeout(ANSWER_SECONDS):
                response = await answer
        except TimeoutError:
            log.info("an agent worker does not answer", extra=self._log_fields | {"job": offer.job})
            return
        finally:
            self._answers.pop(id, None)
        if not response.available:
            if response.terminate:
                log.info("an agent worker has rejected a job", extra=self._log_fields | {"job": offer.job})
                self._add_outcome(offer.job, offer.number, "done")
            return
        try:
            job.state.participant_identity = await self._choose_identity(offer, response)
        except TwirpError as error:
            log.info("an accepted job must be offered again: %s", error, extra={"job": offer.job})
            self._terminate(id)
            return
        await self._assign(offer, job, response)

    async def _choose_identity(self, offer: events.JobOffered, response: agent.AvailabilityResponse) -> str:
        """Return the identity for the agent of an accepted job. Raise TwirpError if the room's owner does not answer."""
        wanted = response.participant_identity
        if wanted in ("", f"agent-{response.job_id}"):  # the default of the SDKs is no choice
            wanted = offer.job
        elif rule := name_violation(wanted, is_wide=True):
            log.warning(UNUSABLE_IDENTITY, rule, extra={"job": offer.job})
            wanted = offer.job
        if wanted == offer.job and offer.attempt == 1:
            return wanted
        return await resolve_identity(self._admin, offer.room, offer.job, wanted)

    async def _assign(self, offer: events.JobOffered, job: agent.Job, response: agent.AvailabilityResponse) -> None:
        """Reserve the seat of an accepted job, and send the worker the token for the agent's process."""
        id, identity, number = job.id, job.state.participant_identity, claims_of(offer.token).job_offer
        if self.name:
            response.participant_attributes[AGENT_NAME] = self.name
        worker = WorkerClaim.of(self._request.claims)
        create_token = partial(self._create_token, identity, offer.room, job=number, job_id=offer.job, worker=worker)
        accepted = self._accepted[id] = AcceptedJob(self._request.connect, offer, partial(self._release, id))
        try:
            # The reservation sets the agent's name and attributes, whether or not the agent may change them later.
            ticket = await accepted.join(create_token(**self._grants | {"canUpdateOwnMetadata": True}), response)
        except RequestRefused as error:
            log.info("a room has refused an agent: %s", error, extra={"job": offer.job})
            if error.reason in PROFILE_ERRORS:
                self._add_outcome(offer.job, offer.number, "failed", f"the room has refused the agent: {error}")
            self._accepted.pop(id, None)
            accepted.client.disconnect()
            self._terminate(id)
            return
        seconds = self._plane.sessions.settings.agents.connect_seconds
        self._request.call_later(seconds, partial(self._give_up, id, seconds))
        # The SDK reads the token, so the ticket has to be a claim.
        token = create_token(seat=ticket, **self._grants)
        job.state.status = agent.JS_RUNNING
        job.state.started_at = job.state.updated_at = time.time_ns()
        self._send(assignment=agent.JobAssignment(job=job, token=token))
        self._track_running(job)
        self._report()  # an agent that loses its connection before the next report would count as lost with its worker

    async def _describe_target(self, offer: events.JobOffered) -> tuple[Room, ParticipantInfo | None]:
        """Return the room and the participant of a job. They have only their names if the room's owner does not answer."""
        room = Room(name=offer.room)
        participant = ParticipantInfo(identity=offer.participant) if offer.participant else None
        try:
            room = describe_room(await self._admin.call("getRoom", RoomView, room=offer.room))
            if offer.participant:
                query = {"identity": offer.participant}
                page = await self._admin.call("listParticipants", ParticipantPage, room=offer.room, query=query)
                participant = next(map(describe_participant, page.participants), participant)
        except TwirpError as error:
            log.info("a job is offered without the details of its room: %s", error, extra={"job": offer.job})
        return room, participant

    def _give_up(self, id: str, seconds: float) -> None:
        """Fail the attempt of an accepted job if its process has not joined the room."""
        if id in self._accepted:
            self._terminate(id)
            error = f"the agent did not join within {seconds:g} s"
            self._end_job(agent.UpdateJobStatus(job_id=id, status=agent.JS_FAILED, error=error))

    def _track_running(self, job: agent.Job) -> None:
        match = re.fullmatch(r"AJ_\w{12}_([0-9]{1,19})", job.id)
        if match is not None and _is_reportable(job.dispatch_id, int(match[1])) and len(self._running) < MAX_RUNNING:
            self._running[job.id] = job.room.name[:MAX_WIDE_NAME], job.dispatch_id[:128], int(match[1])

    async def _terminate_replaced(self) -> None:
        """Ask the worker to terminate each job that a newer agent has taken over.

        An agent process that continues after a stall would otherwise try to rejoin for half a minute.
        """
        try:
            for id, (room, job, number) in [*self._running.items()]:
                await self._request.wait_for_turn()
                if (await fetch_seat(self._admin, room, job)).number > number:
                    self._running.pop(id, None)
                    self._terminate(id)
        finally:
            self._is_checking_replaced = False

    def _release(self, id: str, has_joined: bool) -> None:
        """Forget an accepted job after the client that reserved the agent's session has closed.

        Unless the agent process has taken over the session, ask the worker to terminate the job.
        """
        if self._accepted.pop(id, None) is not None and not has_joined:
            self._running.pop(id, None)
            self._terminate(id)


class AcceptedJob(ClientEventListener):
    """In-process client that reserves an accepted job, so that no other worker gets the job while the agent process starts.

    The client joins the room as the agent, and the agent process then resumes the client's session.
    """

    def __init__(
        self,
        connect: Callable[[ClientEventListener], InProcessClient],
        offer: events.JobOffered,
        on_release: Callable[[bool], None],
    ) -> None:
        """Connect the client. When its connection ends, `on_release` receives whether the agent process has taken over."""
        self.client = connect(self)
        self._offer = offer
        self._on_release = on_release

    async def join(self, token: str, response: agent.AvailabilityResponse) -> str:
        """Join the room as the agent, and return the ticket with which the agent process resumes the session.

        Raise RequestRefused if the job has ended or another agent has the job.
        """
        attributes = with_metadata(response.participant_attributes, response.participant_metadata)
        name = response.participant_name or None
        request = Join(self._offer.room, token=token, name=name, attributes=attributes, data_packets=True)
        joined = await self.client.join(request)
        if AGENT_STATE in joined.you.attributes:
            attributes[AGENT_STATE] = "initializing"
        if attributes.items() - joined.you.attributes.items() or name not in (None, joined.you.name):
            await self.client.call("updatePeer", UpdatePeer(name=name, attributes={**attributes}), UpdatePeerResult)
        return joined.session.ticket

    async def report(self) -> None:
        """Keep the seat, and tell the room's owner that the agent is still starting."""
        starting = JobOfferStatus(self._offer.job, self._offer.number, "starting")
        await self.client.call("reportAgent", AgentReportParams(offers=[starting]), Empty)

    def on_close(self, code: int, reason: str) -> None:
        self._on_release(code == CloseCode.REPLACED)


def _is_reportable(job: str, number: int) -> bool:
    """Return whether the registry accepts a job's id and offer number. It would refuse the whole report otherwise."""
    try:
        msgspec.convert({"job": job, "number": number, "state": "starting"}, JobOfferStatus)
    except msgspec.ValidationError:
        return False
    return True


def _grants_of(permission: ParticipantPermission) -> dict[str, object]:
    """Convert the permissions with which a worker registers to the grants of its agents."""
    sources = [SOURCES[source] for source in dict.fromkeys(permission.can_publish_sources) if source in SOURCES]
    return {
        # An empty list would allow all sources.
        "canPublish": permission.can_publish and bool(sources or not permission.can_publish_sources),
        "canPublishData": permission.can_publish_data,
        "canPublishSources": sources,
        "canSubscribe": permission.can_subscribe,
        "canUpdateOwnMetadata": permission.can_update_metadata,
        "hidden": permission.hidden,
    }


async def report_agent(client: InProcessClient, socket: SignalSocket) -> None:
    """Report twice a second that an agent is alive, as long as its process answers pings and the client's connection lasts."""
    while client.is_open:
        await client.try_call("reportAgent", AgentReportParams(), Empty)  # after a refusal, the next may succeed
        await asyncio.sleep(REPORT_SECONDS)
        await socket.ping()
