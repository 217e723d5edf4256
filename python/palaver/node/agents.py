"""Dispatch of jobs for agents to workers.

The owner of a room offers each job without an agent to a worker. The workers of one name are participants of a room of their own,
their registry, whose owner knows which workers are alive and how many jobs they accept. A worker accepts an offer by joining the
room of the job. If the agent is lost, the next worker continues in the same seat.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from itertools import takewhile
from typing import Final

import msgspec
from msgspec import Struct, field

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, AdminResponse, decode_response
from palaver.links.port import NO_OWNER, Member
from palaver.protocol.events import JobOffered
from palaver.protocol.types import Params, Result
from palaver.rooms.jobs import REGISTRY, Job, choose_worker, has_agent
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.sharing import wire
from palaver.sharing.owner_requests import OwnerReplyCallback
from palaver.signaling.tokens import mint_for_room

log = logging.getLogger(__name__)

OFFER_SECONDS: Final = 0.75
"""Time that a worker has to join before the job is also offered to the next one, in seconds. The first to join gets the job."""
RETRY_SECONDS: Final = 0.25
"""Delay before workers are searched again if none was available, in seconds."""
STABLE_SECONDS: Final = 5.0
"""Time after which the loss of an agent does not count as a repeated failure, in seconds."""
MAX_DELAY_SECONDS: Final = 5.0
"""Maximum delay between the attempts of an agent that fails repeatedly, in seconds."""
REMEMBERED_WORKERS: Final = 32

AskOwner = Callable[[str, bytes, OwnerReplyCallback], None]
"""Function that sends an admin request to the owner of a room, such as `OwnerRequests.send_to_owner`."""


class OfferJob(Params):
    """Request to the owner of a registry to offer a job."""

    offer: JobOffered
    tried: list[str] = []
    """Identities of workers that have had an offer for this job before, the earliest first."""


class OfferResult(Result):
    worker: str = ""
    """Identity of the worker that has received the offer. Empty: no worker is available."""


class Dispatch(Struct):
    """Progress of one job at the owner of its room."""

    next_at: float = 0.0
    """Time of the next offer, unless an agent joins before."""
    served_since: float | None = None
    """Time when the current agent was first seen; None while the job has no agent."""
    waits_since: float = 0.0
    """Time since when the job has had no agent."""
    failures: int = 0
    """Number of consecutive agents that were lost soon."""
    tried: list[str] = field(default_factory=list)
    """Workers that have had an offer, the most recent last."""


class AgentDispatcher:
    """Dispatcher for the rooms and registries of this node. `tick` must be called about twenty times a second."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        clock: Callable[[], float],
        wall: Callable[[], float],
        ask_owner: AskOwner | None,
    ) -> None:
        """`ask_owner` is None for a node without a cluster, which has all registries."""
        self._settings = settings
        self._sessions = sessions
        self._clock = clock
        self._wall = wall
        self._ask_owner = ask_owner
        self._dispatches: dict[str, Dispatch] = {}
        """Dispatches by job id."""
        self._next_searches: dict[str, float] = {}
        """Time of the next search for a worker, by the name of the agent, if the last search has found none. Thousands of rooms
        may wait for the same agent, so only one of their jobs searches at a time."""
        self.takeovers = 0
        """Number of lost agents whose job was offered to other workers."""
        self.operations = (
            Operation("POST", "/v1/registries/{room}/offers", "offerJob", "Offer a job to a worker.",
                      self._answer_offer, OfferResult, body=OfferJob, body_required=True),
        )  # fmt: skip
        """Operations that nodes request from each other."""

    def tick(self) -> None:
        now, current = self._clock(), {}
        for room in [*self._sessions.index.staffed.values()]:
            for job in [*room.jobs.values()]:
                dispatch = current[job.id] = self._dispatches.get(job.id) or Dispatch(waits_since=now)
                self._update(room, job, dispatch, now)
        self._dispatches = current
        self._next_searches = {agent: at for agent, at in self._next_searches.items() if now < at + MAX_DELAY_SECONDS}

    @property
    def jobs(self) -> int:
        return len(self._dispatches)

    @property
    def workers(self) -> int:
        """Number of connected workers in the registries of this node."""
        return sum(
            participant.report is not None and participant.session.sink is not None
            for name in takewhile(
                lambda name: name.startswith(REGISTRY), self._sessions.index.in_order("name", REGISTRY)
            )
            for participant in self._sessions.rooms[name].participants.values()
        )

    @property
    def waiting(self) -> dict[str, float]:
        """Seconds since when jobs of this node have had no agent, by job id."""
        now = self._clock()
        return {
            id: now - dispatch.waits_since for id, dispatch in self._dispatches.items() if dispatch.served_since is None
        }

    def _update(self, room: Room, job: Job, dispatch: Dispatch, now: float) -> None:
        """Offer a job if it has no agent and no recent offer."""
        if has_agent(room, job, now):
            if dispatch.served_since is None:
                dispatch.served_since = now
            return
        if job.attempts and not job.restart:
            self._sessions.end_job(room, job.id, "the agent is lost")
            self._sessions.deliver_all()
            return
        if dispatch.served_since is not None:
            is_stable = now - dispatch.served_since > STABLE_SECONDS
            dispatch.failures = 0 if is_stable else dispatch.failures + 1
            dispatch.served_since, dispatch.waits_since = None, now
            # The first failures may be those of workers and nodes, where no delay is needed.
            dispatch.next_at = now + min(2.0 ** (dispatch.failures - 4), MAX_DELAY_SECONDS) * (dispatch.failures > 2)
            self.takeovers += 1
            log.info("an agent is lost", extra={"room": room.id, "job": job.id, "attempts": job.attempts})
        if now >= max(dispatch.next_at, self._next_searches.get(job.agent, 0.0)):
            dispatch.next_at = now + OFFER_SECONDS
            if job.agent in self._next_searches:
                self._next_searches[job.agent] = dispatch.next_at
            self._request_offer(room, job, dispatch)

    def _request_offer(self, room: Room, job: Job, dispatch: Dispatch) -> None:
        """Ask the owner of the registry to offer the job to a worker."""
        grants = {"agent": True, "job": room.next_number()}
        try:
            token = mint_for_room(self._settings.auth, job.id, room.id, self._wall(), **grants)
        except LookupError as error:
            log.warning("a room gets no agent: %s", error, extra={"room": room.id, "agent": job.agent})
            dispatch.next_at = self._clock() + MAX_DELAY_SECONDS
            return
        offer = JobOffered(job.id, room.id, token, job.attempts + 1, job.metadata, job.state)
        request = OfferJob(offer, dispatch.tried)
        registry = REGISTRY + job.agent

        def note(result: OfferResult | None) -> None:
            if result is None or not result.worker:
                dispatch.next_at = self._next_searches[job.agent] = self._clock() + RETRY_SECONDS
                return
            self._next_searches.pop(job.agent, None)
            others = [worker for worker in dispatch.tried if worker != result.worker]
            dispatch.tried = [*others[1 - REMEMBERED_WORKERS :], result.worker]

        def handle_reply(owner: Member | None, reply: wire.RoomReply | None) -> None:
            if reply is not None:
                note(decode_response(AdminResponse(reply.status, reply.body), OfferResult))
            elif owner in (None, NO_OWNER):
                note(None)
            else:  # this node owns the registry
                note(self.offer(registry, request))

        if self._ask_owner is None:
            note(self.offer(registry, request))
        else:
            asked = AdminRequest(self.operations[0].id, {"room": registry}, {}, msgspec.json.encode(request))
            self._ask_owner(registry, msgspec.msgpack.encode(asked), handle_reply)

    def offer(self, registry: str, request: OfferJob) -> OfferResult:
        """Offer a job to the best worker in a registry of this node."""
        room = self._sessions.rooms.get(registry)
        worker = None if room is None else choose_worker(room, self._clock(), request.tried)
        if room is None or worker is None or worker.report is None:
            return OfferResult()
        worker.report.offered += 1
        room.notify(request.offer, to=worker.peer)
        self._sessions.deliver_all()
        return OfferResult(worker.identity)

    async def _answer_offer(self, call: OperationCall) -> OfferResult:
        return self.offer(call.path["room"], call.body)
