"""Dispatch of agent jobs to workers. An agent is a program, such as a bot, that a worker process runs as a participant.

The owner of a room offers each job without an agent to a worker. All workers for one agent name join a dedicated room, the
registry, whose owner knows which workers are alive and how many jobs they accept. A worker accepts an offer by joining the room
of the job, and reports its progress to the registry until then. If the agent is lost, the next worker continues as the same
participant.

| request from the room's owner to the registry's owner | purpose |
|---|---|
| offerJob | offer a job to the best worker, or return the progress of a worker that has accepted an earlier offer |
| countWorkers | find out whether LiveKit's workers without an agent name exist, which get jobs without a request |
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from itertools import takewhile
from typing import Final, TypeVar

import msgspec
from msgspec import Struct, field

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, AdminResponse, decode_response
from palaver.links.port import NO_OWNER, NodeIncarnation
from palaver.protocol.events import JobOffered
from palaver.protocol.methods.agent import JobOfferStatus
from palaver.protocol.types import Params, Result
from palaver.rooms.jobs import (
    JOIN_SECONDS,
    MAX_JOBS,
    PARTICIPANT_AGENT,
    PUBLISHER_AGENT,
    REGISTRY,
    ROOM_AGENT,
    Job,
    choose_worker,
    find_offer_status,
    has_agent,
    has_callers,
    list_conversation,
)
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.sharing import wire
from palaver.sharing.owner_requests import OwnerReplyCallback
from palaver.signaling.tokens import mint_for_room

log = logging.getLogger(__name__)
R = TypeVar("R", bound=Result)

OFFER_SECONDS: Final = 0.5
"""Time that a worker has to accept a job offer before the next worker also gets one, in seconds. The first agent to
join gets the job. The value keeps a takeover below 3 s even if the first two offers go to stalled workers."""
RETRY_SECONDS: Final = 0.25
"""Interval at which a job's offer is retried or its progress polled while the job has no agent, in seconds."""
STABLE_SECONDS: Final = 2.0
"""Minimum runtime of an agent after which its loss resets the restart backoff, in seconds."""
MAX_DELAY_SECONDS: Final = 5.0
"""Maximum backoff between the starts of an agent that fails repeatedly, in seconds."""
REMEMBERED_WORKERS: Final = 32
"""Maximum number of workers that a job remembers having been offered to (`JobDispatchState.tried`)."""

AskOwner = Callable[[str, bytes, OwnerReplyCallback], None]
"""Function that sends an admin request to the owner of a room, such as `OwnerRequestForwarder.send_to_owner`."""


class JobOfferRequest(Params):
    """Request to offer a job to a worker, sent to the node that owns the workers' registry room."""

    offer: JobOffered
    tried: list[str] = []
    """Identities of workers that have had an offer for this job before, the earliest first."""
    void_number: int = 0
    """See `JobDispatchState.void_number`."""


class JobOfferResult(Result):
    """Outcome of a request to offer a job to an agent worker. Both fields are empty if no worker is available."""

    worker: str = ""
    """Identity of the worker that has received the offer."""
    status: JobOfferStatus | None = None
    """Progress of an earlier offer that a worker has accepted. If set, the new offer was not sent."""


class AgentWorkerCount(Result):
    workers: int


class JobDispatchState(Struct):
    """Dispatch state of one job, kept by the node that owns the job's room. Times are on the node's clock, in seconds."""

    waiting_since: float
    next_at: float = 0.0
    """Time at which the job is next offered to a worker, unless an agent joins before."""
    served_since: float | None = None
    """Time when the current agent was first seen; None while the job has no agent."""
    failures: int = 0
    """Number of consecutive attempts that have failed within STABLE_SECONDS."""
    tried: list[str] = field(default_factory=list)
    """Identities of the workers that were offered the job, the most recent last."""
    void_number: int = 0
    """Number of the last offer made in earlier, failed attempts to start the job's agent. Progress that workers report for offers
    up to this number is stale and ignored."""
    status: JobOfferStatus | None = None
    """Progress of the worker that has accepted the current attempt, until the agent joins."""
    accepted_at: float = 0.0
    """Time at which a worker first reported that it had accepted the offer in `status`."""

    def begin_attempt(self, void_number: int, started_at: float, now: float) -> None:
        """Schedule the next offer after the failure of an attempt that began at `started_at`."""
        self.failures = 0 if now - started_at > STABLE_SECONDS else self.failures + 1
        # The backoff counts from the start of the failed attempt, so an agent that has run for a while restarts at once.
        self.next_at = started_at + min(2.0 ** min(self.failures - 4, 8), MAX_DELAY_SECONDS)
        self.void_number, self.status, self.served_since = void_number, None, None


class AgentDispatcher:
    """Dispatcher that offers the jobs of this node's rooms to agent workers. Call `tick` about twenty times a second."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        clock: Callable[[], float],
        wall: Callable[[], float],
        ask_owner: AskOwner | None,
    ) -> None:
        """Create the dispatcher. `ask_owner` is None without a cluster, where all registry rooms are local."""
        self._settings = settings
        self._sessions = sessions
        self._clock = clock
        self._wall = wall
        self._ask_owner = ask_owner
        self._dispatches: dict[str, JobDispatchState] = {}
        """Dispatch state (offers, attempts and backoff) of each agent job in this node's rooms, by job id."""
        self._next_searches: dict[str, float] = {}
        """Earliest time of the next offer, by agent name, for names that had no available worker. Thousands of rooms
        may wait for the same agent name, so only one of their jobs polls the registry at a time."""
        self._arrivals: dict[str, dict[tuple[str, str], None]] = {}
        """Pending automatic dispatches: an ordered set of (room, identity) for each of ROOM_AGENT, PARTICIPANT_AGENT
        and PUBLISHER_AGENT. Each pair gets a job if such a worker is connected. An empty identity means the whole
        room."""
        self._next_count_at = 0.0
        self.takeovers = 0
        """Number of lost agents whose job was offered to other workers."""
        self.operations = (
            Operation("POST", "/v1/registries/{room}/offers", "offerJob", "Offer a job to a worker.",
                      self._answer_offer, JobOfferResult, body=JobOfferRequest, body_required=True),
            Operation("GET", "/v1/registries/{room}/workers", "countWorkers", "Count the connected workers.",
                      self._answer_count, AgentWorkerCount),
        )  # fmt: skip
        """Internal admin operations that other nodes of the cluster call on this node."""
        if settings.tree.doors.livekit:
            sessions.join_listeners.append(self._note_join)
            sessions.publish_listeners.append(partial(self._note_arrival, PUBLISHER_AGENT))

    def tick(self) -> None:
        now, dispatches = self._clock(), {}
        if self._arrivals and now >= self._next_count_at:
            self._next_count_at = now + RETRY_SECONDS
            self._dispatch_arrivals()
        for room in [*self._sessions.index.staffed.values()]:
            for job in [*room.jobs.values()]:
                dispatches[job.id] = self._dispatches.get(job.id) or JobDispatchState(now, void_number=job.number)
                self._update(room, job, dispatches[job.id], now)
        self._dispatches = dispatches
        self._next_searches = {agent: at for agent, at in self._next_searches.items() if now < at + MAX_DELAY_SECONDS}

    @property
    def jobs(self) -> int:
        return len(self._dispatches)

    @property
    def workers(self) -> int:
        """Number of connected agent workers in the registry rooms that this node owns."""
        names = takewhile(lambda name: name.startswith(REGISTRY), self._sessions.index.in_order("name", REGISTRY))
        return sum(self.count_workers(name).workers for name in names)

    @property
    def waiting(self) -> dict[str, float]:
        """Time for which each job without an agent has been waiting, in seconds, by job id."""
        now = self._clock()
        return {
            id: now - dispatch.waiting_since
            for id, dispatch in self._dispatches.items()
            if dispatch.served_since is None
        }

    # --- at the owner of a job's room ---

    def _update(self, room: Room, job: Job, dispatch: JobDispatchState, now: float) -> None:
        """Advance a job's dispatch: detect a lost agent, end the job if it needs no further agent, or send an offer when due."""
        if job.participant and job.participant not in room.peer_of:
            self._end(room, job, "the participant of the job has left the room")
            return
        if has_agent(room, job, now):
            if dispatch.served_since is None:
                dispatch.served_since = now
            return
        status = dispatch.status
        if dispatch.served_since is not None:
            dispatch.begin_attempt(room.next_number(), dispatch.served_since, now)
            dispatch.waiting_since = now
            self.takeovers += job.restart
            log.info("an agent is lost", extra={"room": room.id, "job": job.id, "attempts": job.attempts})
        elif status is not None and status.state == "done":
            self._end(room, job, "the agent has finished")
            return
        elif status is not None and (status.state == "failed" or now > dispatch.accepted_at + JOIN_SECONDS):
            dispatch.begin_attempt(room.next_number(), dispatch.accepted_at, now)
            job.attempts += 1
            room.mark_changed("")
            log.info("an agent has failed to join", extra={"room": room.id, "job": job.id, "attempts": job.attempts})
        if job.attempts and not job.restart:
            self._end(room, job, "the agent is lost")
        elif now >= max(dispatch.next_at, self._next_searches.get(job.agent, 0.0)):
            dispatch.next_at = now + OFFER_SECONDS
            if job.agent in self._next_searches:
                self._next_searches[job.agent] = dispatch.next_at
            self._request_offer(room, job, dispatch)

    def _end(self, room: Room, job: Job, reason: str) -> None:
        self._sessions.end_job(room, job.id, reason)
        self._sessions.deliver_all()

    def _request_offer(self, room: Room, job: Job, dispatch: JobDispatchState) -> None:
        """Ask for a job to be offered to an agent worker. The request goes to the node that owns the workers' registry room."""
        number = room.next_number()
        try:
            token = mint_for_room(self._settings.auth, job.id, room.id, self._wall(), agent=True, job=number)
        except LookupError as error:
            log.warning("a room gets no agent: %s", error, extra={"room": room.id, "agent": job.agent})
            dispatch.next_at = self._clock() + MAX_DELAY_SECONDS
            return
        offer = JobOffered(
            job=job.id,
            room=room.id,
            token=token,
            attempt=job.attempts + 1,
            metadata=job.metadata,
            state=job.state,
            number=number,
            messages=list_conversation(room, job),
            participant=job.participant,
        )
        request = JobOfferRequest(offer, dispatch.tried, dispatch.void_number)
        registry = REGISTRY + job.agent

        def record(result: JobOfferResult | None) -> None:
            now = self._clock()
            if request.void_number != dispatch.void_number:  # the attempt has ended in the meantime
                return
            if result is None or not (result.worker or result.status):
                dispatch.next_at = self._next_searches[job.agent] = now + RETRY_SECONDS
                return
            self._next_searches.pop(job.agent, None)
            if result.status is None:
                others = [worker for worker in dispatch.tried if worker != result.worker]
                dispatch.tried = [*others[1 - REMEMBERED_WORKERS :], result.worker]
            else:
                dispatch.next_at = now + RETRY_SECONDS
                if dispatch.status is None or dispatch.status.number != result.status.number:
                    dispatch.accepted_at = now
            dispatch.status = result.status

        admin_request = AdminRequest("offerJob", {"room": registry}, {}, msgspec.json.encode(request))
        self._ask_registry(admin_request, JobOfferResult, lambda: self.offer(registry, request), record)

    def _ask_registry(
        self, request: AdminRequest, kind: type[R], run_here: Callable[[], R], on_result: Callable[[R | None], None]
    ) -> None:
        """Send a request to the node that owns the workers' registry room, or call `run_here` if this node is the owner.

        `on_result` gets None if the registry does not exist or its owner does not reply.
        """

        def handle_reply(owner: NodeIncarnation | None, reply: wire.ForwardedApiReply | None) -> None:
            if reply is not None:
                on_result(decode_response(AdminResponse(reply.status, reply.body), kind))
            else:
                on_result(None if owner in (None, NO_OWNER) else run_here())

        if self._ask_owner is None:
            on_result(run_here())
        else:
            self._ask_owner(request.path["room"], msgspec.msgpack.encode(request), handle_reply)

    # --- automatic dispatch to LiveKit's workers without an agent name ---

    def _note_join(self, room: Room, participant: Participant) -> None:
        self._note_arrival(PARTICIPANT_AGENT, room, participant)
        claims = participant.session.claims
        names_agents = claims is not None and claims.room_config is not None and claims.room_config.agents
        if _is_caller(room, participant) and not names_agents:
            others = (other for other in room.dispatcher.listed.values() if other is not participant)
            has_audience = room.dispatcher.audience_size > participant.is_unlisted
            if not has_audience and not any(_is_caller(room, other) for other in others):
                self._arrivals.setdefault(ROOM_AGENT, {})[room.id, ""] = None

    def _note_arrival(self, agent: str, room: Room, participant: Participant) -> None:
        if _is_caller(room, participant):
            self._arrivals.setdefault(agent, {})[room.id, participant.identity] = None

    def _dispatch_arrivals(self) -> None:
        """Create jobs for the rooms and participants queued in `_arrivals`, if LiveKit workers without an agent name exist.

        Send one `countWorkers` request per registry for the whole batch, instead of one per join.
        """
        arrivals, self._arrivals = self._arrivals, {}
        for agent, targets in arrivals.items():
            registry = REGISTRY + agent
            request = AdminRequest("countWorkers", {"room": registry}, {}, b"")
            add_jobs = partial(self._add_automatic_jobs, agent, [*targets])
            self._ask_registry(request, AgentWorkerCount, partial(self.count_workers, registry), add_jobs)

    def _add_automatic_jobs(self, agent: str, targets: list[tuple[str, str]], count: AgentWorkerCount | None) -> None:
        if count is None or not count.workers:
            return
        for name, identity in targets:
            room = self._sessions.rooms.get(name)
            if room is None or not has_callers(room) or len(room.jobs) >= MAX_JOBS:
                continue
            if not any((job.agent, job.participant) == (agent, identity) for job in room.jobs.values()):
                self._sessions.request_agent(room, agent).participant = identity

    # --- at the owner of a registry ---

    def offer(self, registry: str, request: JobOfferRequest) -> JobOfferResult:
        """Offer a job to the best worker in a registry room of this node, unless a worker has accepted an earlier offer."""
        room, now = self._sessions.rooms.get(registry), self._clock()
        if room is None:
            return JobOfferResult()
        if (status := find_offer_status(room, now, request.offer.job, request.void_number)) is not None:
            return JobOfferResult(status=status)
        worker = choose_worker(room, now, request.tried)
        if worker is None or worker.report is None:
            return JobOfferResult()
        worker.report.offered += 1
        room.notify(request.offer, to=worker.peer)
        self._sessions.deliver_all()
        return JobOfferResult(worker.identity)

    def count_workers(self, registry: str) -> AgentWorkerCount:
        """Count the connected workers in a registry room of this node, including full and stalled workers."""
        room = self._sessions.rooms.get(registry)
        workers = () if room is None else room.participants.values()
        return AgentWorkerCount(sum(worker.grants.agent and worker.session.sink is not None for worker in workers))

    async def _answer_offer(self, call: OperationCall) -> JobOfferResult:
        return self.offer(call.path["room"], call.body)

    async def _answer_count(self, call: OperationCall) -> AgentWorkerCount:
        return self.count_workers(call.path["room"])


def _is_caller(room: Room, participant: Participant) -> bool:
    """Return whether a participant triggers automatic dispatch.

    Agents, recorders, hidden participants and workers do not. Each agent would otherwise trigger another agent.
    """
    grants = participant.grants
    return not (grants.agent or grants.recorder or participant.hidden or room.id.startswith(REGISTRY))
