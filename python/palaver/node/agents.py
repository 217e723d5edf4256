"""Dispatch of agent jobs to workers. An agent is a program, such as a bot, that a worker process runs as a participant.

The owner of a room offers each job without an agent to a worker. All workers for one agent name join a dedicated room, the
registry, whose owner knows which workers are alive and how many jobs they accept. A worker accepts an offer by joining the room
of the job, and reports its progress to the registry until then. If the agent is lost, the next worker continues as the same
participant. A job fails after `agents.max_attempts` failures in a row, and ends when its callers have left.

| request from the room's owner to the registry's owner | purpose |
|---|---|
| offerJob | offer a job to the best worker, or return the progress of a worker that has accepted an earlier offer |
| getAttempt | ask what the worker of a missing agent reports, before the agent is replaced |
| countWorkers | find out whether LiveKit's workers without an agent name exist, which get jobs without a request |
"""

import logging
import math
from collections.abc import Callable
from functools import partial
from itertools import takewhile
from typing import Final

import msgspec
from msgspec import Struct, field

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, AdminResponse, decode_response
from palaver.auth.token_verifier import KEY_WITHDRAWN
from palaver.auth.tokens import mint_for_room
from palaver.cluster.links.port import NO_OWNER, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.owner_requests import OwnerReplyCallback
from palaver.features.agents.feature import NO_CALLERS, Agents
from palaver.features.agents.jobs import (
    MAX_JOBS,
    PARTICIPANT_AGENT,
    PUBLISHER_AGENT,
    REPORT_SECONDS,
    ROOM_AGENT,
    Job,
    choose_worker,
    find_agent,
    find_attempt,
    find_offer_status,
    has_agent,
    has_callers,
    heartbeat_of,
    is_caller,
    jobs_of,
    list_conversation,
    list_live_workers,
    list_missed_messages,
    release_job,
    update_job,
)
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.events import JobOffered
from palaver.protocol.methods.agent import JobOfferStatus
from palaver.protocol.types import Params, Result
from palaver.protocol.webhooks import WebhookJob
from palaver.rooms.participant import Participant
from palaver.rooms.parts import Feature
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import Claims, WorkerClaim
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)

OFFER_SECONDS: Final = 0.5
"""Time that a worker has to accept a job offer before the next worker also gets one, in seconds. The first agent to
join gets the job. The value keeps a takeover below 3 s even if the first two offers go to stalled workers."""
RETRY_SECONDS: Final = 0.25
"""Interval at which a job's offer is retried or its progress polled while the job has no agent, in seconds."""
MAX_BACKOFF_SECONDS: Final = 30.0
"""Maximum backoff between the starts of an agent that fails repeatedly, in seconds."""
MAX_DELAY_SECONDS: Final = 5.0
"""Maximum interval between two searches for a worker, in seconds."""
STALL_SECONDS: Final = 0.5
"""Gap between two ticks from which the node itself counts as stalled, so that reports may still be unread, in seconds."""
CALLER_CHECK_SECONDS: Final = 0.5
"""Interval at which a job looks for its callers, in seconds."""
COUNT_SECONDS: Final = 1.0
"""Interval at which a node whose callers have had no automatic job looks for LiveKit's unnamed workers, in seconds."""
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


class AttemptQuery(Params):
    job: str
    number: int
    """Serial number of the offer that the job's agent accepted."""
    worker: str = ""
    """Identity of the worker of an agent that has left. If this worker lives and omits the job, the job counts as done."""


class AttemptResult(Result):
    status: JobOfferStatus | None = None
    """Report of the agent's worker, or None if no live worker knows the agent."""


class AgentWorkerCount(Result):
    workers: int


class JobDispatchState(Struct):
    """Dispatch state of one job, kept by the node that owns the job's room. Times are on the node's clock, in seconds."""

    waiting_since: float
    next_at: float = 0.0
    """Time at which the job is next offered to a worker, unless an agent joins before."""
    served_since: float | None = None
    """Time when the current agent was first seen; None while the job has no agent."""
    healthy_since: float = 0.0
    """Time since which the current agent has been in the room, not counting the time for which its seat was only reserved."""
    is_silent: bool = False
    """Whether the missing agent, or its node, stopped answering without closing the connection."""
    stalls: int = 0
    """Number of agents that fell silent since an agent last ran for `agents.healthy_seconds`."""
    charged: float = 0.0
    """Amount that the last loss has added to `Job.failures`, which is taken back if the agent returns."""
    alone_since: float | None = None
    """Time since which the job has had no callers; None while it has some."""
    next_caller_check_at: float = 0.0
    tried: list[str] = field(default_factory=list)
    """Identities of the workers that were offered the job, the most recent last."""
    void_number: int = 0
    """Number of the last offer made in earlier, failed attempts to start the job's agent. Progress that workers report for offers
    up to this number is stale and ignored."""
    status: JobOfferStatus | None = None
    """Progress of the worker that has accepted the current attempt, until the agent joins."""
    accepted_at: float = 0.0
    """Time at which a worker first reported that it had accepted the offer in `status`, or at which the agent joined."""


class AgentDispatcher(Feature):
    """Dispatcher that offers the jobs of this node's rooms to agent workers. Call `tick` about twenty times a second."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        clock: Callable[[], float],
        wall: Callable[[], float],
        ask_owner: AskOwner | None,
        node_lost_at: Callable[[], float] = lambda: -math.inf,
        is_key_withdrawn: Callable[[Claims], bool] = lambda claims: False,
    ) -> None:
        """Create the dispatcher. `ask_owner` is None without a cluster, where all registry rooms are local.

        `node_lost_at()` returns the latest time at which a lost or draining node drops its clients.
        """
        self._node_lost_at = node_lost_at
        self._is_key_withdrawn = is_key_withdrawn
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
        self._arrivals: dict[str, dict[tuple[str, str], str]] = {
            ROOM_AGENT: {},
            PARTICIPANT_AGENT: {},
            PUBLISHER_AGENT: {},
        }
        """Pending automatic dispatches by agent name: the peer id for each (room, identity). Each pair gets a job as soon
        as such a worker is connected. An empty identity means the whole room."""
        self._counted_at = dict.fromkeys(self._arrivals, -math.inf)
        """Time of the last request for the number of workers, by agent name."""
        self._has_news: set[str] = set()
        """Agent names with an arrival since that request."""
        self._pruned_size = 0
        """Number of pending dispatches after the last removal of those whose callers have left."""
        self.takeovers = 0
        """Number of lost agents whose job was offered to other workers."""
        self.failures = 0
        """Number of jobs that were given up."""
        self._failed: set[str] = set()
        """Ids of the failed jobs in this node's rooms."""
        self._agents = sessions.features.get(Agents)
        self._ticked_at = clock()
        self._stalled_at = -math.inf
        """Time at which the last stall of this node ended."""
        self.operations = (
            Operation("POST", "/v1/registries/{room}/attempts", "getAttempt", "Get a worker's report about an agent.",
                      self._answer_attempt, AttemptResult, body=AttemptQuery, body_required=True),
            Operation("POST", "/v1/registries/{room}/offers", "offerJob", "Offer a job to a worker.",
                      self._answer_offer, JobOfferResult, body=JobOfferRequest, body_required=True),
            Operation("GET", "/v1/registries/{room}/workers", "countWorkers", "Count the connected workers.",
                      self._answer_count, AgentWorkerCount),
        )  # fmt: skip
        """Internal admin operations that other nodes of the cluster call on this node."""
        if settings.tree.doors.livekit:
            sessions.features.add(self)

    def tick(self) -> None:
        now, dispatches = self._clock(), {}
        if now > self._ticked_at + STALL_SECONDS:
            self._stalled_at = now
        self._ticked_at, self._failed = now, set()
        self._dispatch_arrivals(now)
        for room in [*self._agents.staffed.values()]:
            for job in [*jobs_of(room).values()]:
                dispatches[job.id] = self._dispatches.get(job.id) or JobDispatchState(now, void_number=job.number)
                self._update(room, job, dispatches[job.id], now)
        self._dispatches = dispatches
        self._next_searches = {agent: at for agent, at in self._next_searches.items() if now < at + MAX_DELAY_SECONDS}

    @property
    def jobs(self) -> int:
        return len(self._dispatches)

    @property
    def failed(self) -> int:
        return len(self._failed)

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
            if dispatch.served_since is None and id not in self._failed
        }

    # --- at the owner of a job's room ---

    def _update(self, room: Room, job: Job, dispatch: JobDispatchState, now: float) -> None:
        """Advance a job's dispatch: detect a lost agent, end the job if it needs no further agent, or send an offer when due."""
        if now >= dispatch.next_caller_check_at:
            self._check_callers(room, job, dispatch, now)
        if job.id not in jobs_of(room):
            return
        if job.error:
            self._failed.add(job.id)
            dispatch.waiting_since = now
            return
        settings = self._settings.agents
        if has_agent(room, job, now, settings.silent_seconds):
            self._note_presence(room, job, dispatch, now)
            return
        if dispatch.served_since is not None:
            self._note_absence(room, job, dispatch, now)
        if job.counted != job.number:
            if now >= dispatch.next_at:
                self._ask_worker(room, job, dispatch)
        elif job.attempts and not job.restart:
            self._end(room, job, "the agent is lost")
        elif (status := dispatch.status) is not None and status.state == "done":
            self._end(room, job, "the agent has finished")
        elif status is not None and (status.state == "failed" or now > dispatch.accepted_at + settings.connect_seconds):
            job.attempts += 1
            timeout = f"the agent did not join within {settings.connect_seconds:g} s"
            error = (status.error or "the agent failed before it joined") if status.state == "failed" else timeout
            self._count_failure(room, job, dispatch, error, 1.0)
        elif now >= max(dispatch.next_at, self._next_searches.get(job.agent, 0.0)):
            dispatch.next_at = now + OFFER_SECONDS
            if job.agent in self._next_searches:
                self._next_searches[job.agent] = dispatch.next_at
            self._request_offer(room, job, dispatch)

    def _check_callers(self, room: Room, job: Job, dispatch: JobDispatchState, now: float) -> None:
        """End a job whose callers have been gone for the grace time, or have not arrived in time."""
        dispatch.next_caller_check_at = now + CALLER_CHECK_SECONDS
        if job.participant in room.peer_of if job.participant else has_callers(room):
            dispatch.alone_since = None
            if job.participant:  # this check is a lookup, so it can run at each tick
                dispatch.next_caller_check_at = now
            return
        if dispatch.alone_since is None:
            dispatch.alone_since = now
        waited = now - dispatch.alone_since
        if job.is_deserted or job.participant:
            if waited >= self._agents.departure_seconds(room):
                self._end(
                    room, job, "the participant of the job has left the room" if job.participant else NO_CALLERS, waited
                )
        elif waited >= self._settings.agents.wait_seconds and "empty" not in room.timers:
            self._end(room, job, "no caller has joined the room", waited)

    def _note_presence(self, room: Room, job: Job, dispatch: JobDispatchState, now: float) -> None:
        """Note that a job has its agent, and forgive the job's failures once the agent has run long enough."""
        agent = find_agent(room, job)
        if agent is None or agent.session.sink is None:
            return
        is_reserved = (report := heartbeat_of(agent)) is not None and job.id in report.offers
        if dispatch.served_since is None or is_reserved:
            dispatch.healthy_since = now
        if dispatch.served_since is None:
            dispatch.served_since = dispatch.accepted_at = now
        if job.counted == job.number:  # the agent has returned before another one took over
            update_job(room, job, counted=0, failures=max(0.0, job.failures - dispatch.charged))
        if (job.failures or dispatch.stalls) and now >= dispatch.healthy_since + self._settings.agents.healthy_seconds:
            update_job(room, job, failures=0.0)
            dispatch.stalls = 0

    def _note_absence(self, room: Room, job: Job, dispatch: JobDispatchState, now: float) -> None:
        agent = find_agent(room, job)
        report = None if agent is None else heartbeat_of(agent)
        # A node that is lost after the reports through it have stopped was frozen, so its clients are not reconnecting yet.
        dispatch.is_silent = agent is not None and (
            agent.session.sink is not None
            or (agent.session.lost_at > now and report is not None and now > report.at + 2 * REPORT_SECONDS)
        )
        dispatch.void_number, dispatch.status, dispatch.served_since = room.next_number(), None, None
        dispatch.waiting_since = dispatch.next_at = now
        if job.released == job.number:
            self.takeovers += job.restart
            log.info("an agent hands its job over", extra={"room": room.id, "job": job.id})

    def _ask_worker(self, room: Room, job: Job, dispatch: JobDispatchState) -> None:
        """Ask the registry what has become of a missing agent, and count the agent as lost unless it deserves more time."""
        dispatch.next_at = self._clock() + RETRY_SECONDS
        query, registry = AttemptQuery(job.id, job.number, job.left_worker), REGISTRY + job.agent

        def decide(result: AttemptResult | None) -> None:
            now, settings = self._clock(), self._settings.agents
            is_current = self._sessions.rooms.get(room.id) is room and jobs_of(room).get(job.id) is job
            if not is_current or job.number != query.number or job.counted == job.number:
                return
            if has_agent(room, job, now, settings.silent_seconds):
                return
            status = None if result is None else result.status
            if now < self._deadline(room, job, dispatch, status):
                return
            if status is not None and status.state == "done":
                self._end(room, job, "the agent has finished")
                return
            if status is None and job.left_worker:  # a worker that stops makes its agents leave
                release_job(room, job, job.number)
                self._note_absence(room, job, dispatch, now)
                return
            job.counted = job.number
            dispatch.stalls += dispatch.is_silent
            # A worker takes all its jobs with it, and the next workers may share the fate. Only a job with an unhandled message
            # is a likely cause, so the others must outlast it.
            is_bystander = status is None and not list_missed_messages(room, job, find_agent(room, job))
            self._count_failure(
                room, job, dispatch, _describe_loss(status, dispatch.is_silent), 0.5 if is_bystander else 1.0
            )
            self.takeovers += job.restart and not job.error

        request = AdminRequest("getAttempt", {"room": registry}, {}, msgspec.json.encode(query))
        self._ask_registry(request, AttemptResult, lambda: self.get_attempt(registry, query), decide)

    def _deadline(self, room: Room, job: Job, dispatch: JobDispatchState, status: JobOfferStatus | None) -> float:
        """Return the time until which a missing agent keeps its job. `status` is the report of its worker, if any."""
        settings, now, since = self._settings.agents, self._clock(), dispatch.waiting_since
        if status is not None and status.state != "starting":
            return since
        if status is not None and job.left_worker:  # the job's function is still cleaning up
            return math.inf
        if now < self._stalled_at + STALL_SECONDS:  # the reports of agent and worker may still be unread
            return since + settings.reconnect_seconds
        if dispatch.is_silent:
            # Repeated silence means overload rather than a freeze, and each replacement would add to the load.
            is_overloaded = dispatch.stalls >= (2 if status is None else 1)
            return since + settings.reconnect_seconds if is_overloaded else since
        agent = find_agent(room, job)
        # If the room's previous owner froze, an agent that is attached to that node will not notice for a long time.
        may_be_stuck = agent is not None and agent.session.connected_at < room.opened_at and agent.session.lost_at > now
        if status is not None and not may_be_stuck:
            return since + settings.reconnect_seconds
        # The worker may have been attached to a node that was just lost, or that drains.
        return min(since, self._node_lost_at()) + settings.failover_seconds

    def _count_failure(self, room: Room, job: Job, dispatch: JobDispatchState, error: str, weight: float) -> None:
        """Count a failed attempt, and either schedule the next offer or give the job up."""
        settings = self._settings.agents
        update_job(room, job, failures=job.failures + weight)
        dispatch.charged, dispatch.void_number, dispatch.status = weight, room.next_number(), None
        fields = {"room": room.id, "job": job.id, "attempts": job.attempts, "error": error}
        if job.restart and job.failures < settings.max_attempts:
            # The backoff counts from the start of the failed attempt, so an agent that has run for a while restarts at once.
            backoff = 0.0 if job.failures <= 1 else settings.backoff_seconds * 2.0 ** min(job.failures - 2, 32)
            dispatch.next_at = dispatch.accepted_at + min(backoff, MAX_BACKOFF_SECONDS)
            log.info("an agent is lost", extra=fields)
            return
        self.failures += 1
        log.warning("a job has failed, and gets no further agent", extra=fields)
        room.observe("job_failed", details=WebhookJob(job.id, job.agent, job.attempts, error))
        if job.restart:
            dispatch.stalls = 0
            self._agents.fail(room, job, error)
            self._sessions.deliver_all()
        else:
            self._end(room, job, "the agent is lost")

    def _end(self, room: Room, job: Job, reason: str, waited: float = 0.0) -> None:
        self._agents.end(room, job.id, reason, waited)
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
            if request.void_number != dispatch.void_number or dispatch.served_since is not None:  # the search is over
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

    def _ask_registry[R: Result](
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

    def before_join(self, room: Room, participant: Participant, claims: Claims) -> None:
        if room.id.startswith(REGISTRY):
            return
        self._note_arrival(PARTICIPANT_AGENT, room, participant)
        if (
            room.dispatcher.audience_size
            or not is_caller(participant)
            or any(map(is_caller, room.dispatcher.listed.values()))
        ):
            return
        if claims.room_config is not None and claims.room_config.agents:
            self._arrivals[ROOM_AGENT].pop((room.id, ""), None)  # of an earlier meeting
        else:
            self._arrivals[ROOM_AGENT][room.id, ""] = ""
            self._has_news.add(ROOM_AGENT)

    def on_publish(self, room: Room, participant: Participant) -> None:
        self._note_arrival(PUBLISHER_AGENT, room, participant)

    def _note_arrival(self, agent: str, room: Room, participant: Participant) -> None:
        if is_caller(participant):
            self._arrivals[agent][room.id, participant.identity] = participant.peer
            self._has_news.add(agent)

    def _dispatch_arrivals(self, now: float) -> None:
        """Create jobs for the rooms and participants queued in `_arrivals`, if LiveKit workers without an agent name exist.

        Send one `countWorkers` request per registry for the whole batch, instead of one per join.
        """
        if sum(map(len, self._arrivals.values())) > 2 * self._pruned_size:  # the cost per join stays constant
            self._prune_arrivals()
        for agent, targets in self._arrivals.items():
            interval = RETRY_SECONDS if agent in self._has_news else COUNT_SECONDS
            if not targets or now < self._counted_at[agent] + interval:
                continue
            if not any(self._find_waiting_room(*entry) for entry in reversed(targets.items())):
                targets.clear()
            else:
                self._counted_at[agent] = now
                self._has_news.discard(agent)
                registry = REGISTRY + agent
                request = AdminRequest("countWorkers", {"room": registry}, {}, b"")
                add_jobs = partial(self._add_automatic_jobs, agent)
                self._ask_registry(request, AgentWorkerCount, partial(self.count_workers, registry), add_jobs)

    def _prune_arrivals(self) -> None:
        self._arrivals = {
            agent: {target: peer for target, peer in targets.items() if self._find_waiting_room(target, peer)}
            for agent, targets in self._arrivals.items()
        }
        self._pruned_size = sum(map(len, self._arrivals.values()))

    def _find_waiting_room(self, target: tuple[str, str], peer: str) -> Room | None:
        """Return the room of an entry of `_arrivals`, or None if the callers of the entry have left."""
        room = self._sessions.rooms.get(target[0])
        return room if room is not None and (peer in room.participants if peer else has_callers(room)) else None

    def _add_automatic_jobs(self, agent: str, count: AgentWorkerCount | None) -> None:
        if count is None or not count.workers:
            return
        targets, self._arrivals[agent] = self._arrivals[agent], {}
        for (name, identity), peer in targets.items():
            room = self._find_waiting_room((name, identity), peer)
            if room is None or len(jobs_of(room)) >= MAX_JOBS:
                continue
            if not any((job.agent, job.participant) == (agent, identity) for job in jobs_of(room).values()):
                self._agents.request(room, agent).participant = identity

    # --- at the owner of a registry ---

    def offer(self, registry: str, request: JobOfferRequest) -> JobOfferResult:
        """Offer a job to the best worker in a registry room of this node, unless a worker has accepted an earlier offer."""
        room, now = self._sessions.rooms.get(registry), self._clock()
        if room is None:
            return JobOfferResult()
        if (status := find_offer_status(room, now, request.offer.job, request.void_number)) is not None:
            return JobOfferResult(status=status)
        worker = choose_worker(room, now, request.tried)
        if worker is None or (report := heartbeat_of(worker)) is None:
            return JobOfferResult()
        if worker.session.claims is not None and self._is_key_withdrawn(worker.session.claims):
            # The offer would have a token of the current secret.
            self._sessions.kick(worker.session, CloseCode.BAD_TOKEN, KEY_WITHDRAWN)
            self._sessions.deliver_all()
            return JobOfferResult()
        report.offered += 1
        room.notify(self._name_worker(request.offer, worker, registry), to=worker.peer)
        self._sessions.deliver_all()
        return JobOfferResult(worker.identity)

    def _name_worker(self, offer: JobOffered, worker: Participant, registry: str) -> JobOffered:
        """Return an offer whose token names the worker, so that a ban of the worker also applies to the agent."""
        assert worker.session.claims is not None, "the worker has joined"
        grants = {"agent": True, "job": offer.number, "worker": WorkerClaim.of(worker.session.claims, registry)}
        try:
            token = mint_for_room(self._settings.auth, offer.job, offer.room, self._wall(), **grants)
        except LookupError:  # unlike the room's owner, this node has no secret
            return offer
        return msgspec.structs.replace(offer, token=token)

    def get_attempt(self, registry: str, query: AttemptQuery) -> AttemptResult:
        """Return what the workers in a registry room of this node report about an agent."""
        room, now = self._sessions.rooms.get(registry), self._clock()
        if room is None:
            return AttemptResult()
        status = find_attempt(room, now, query.job, query.number)
        if status is None and any(worker.identity == query.worker for worker, _ in list_live_workers(room, now)):
            status = JobOfferStatus(query.job, query.number, "done")
        return AttemptResult(status)

    def count_workers(self, registry: str) -> AgentWorkerCount:
        """Count the connected workers in a registry room of this node, including full and stalled workers."""
        room = self._sessions.rooms.get(registry)
        workers = () if room is None else room.participants.values()
        return AgentWorkerCount(sum(worker.grants.agent and worker.session.sink is not None for worker in workers))

    async def _answer_offer(self, call: OperationCall) -> JobOfferResult:
        return self.offer(call.path["room"], call.body)

    async def _answer_attempt(self, call: OperationCall) -> AttemptResult:
        return self.get_attempt(call.path["room"], call.body)

    async def _answer_count(self, call: OperationCall) -> AgentWorkerCount:
        return self.count_workers(call.path["room"])


def _describe_loss(status: JobOfferStatus | None, is_silent: bool) -> str:
    """Return why an agent counts as lost. `status` is the report of its worker, or None without a live worker."""
    if status is not None and status.state == "failed":
        return status.error or "the agent has failed"
    if is_silent:
        return "the agent has stopped responding"
    return "the agent's worker was lost" if status is None else "the agent has not reconnected"
