"""Jobs that dispatch an AI agent to a room: replicated state and conversation, agent liveness, and the choice of a worker."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol

import msgspec
from msgspec import Struct

from palaver.protocol.errors import ProtocolError
from palaver.protocol.events import Deletion, Message
from palaver.protocol.methods.agent import JobOfferStatus
from palaver.protocol.text import in_nfc
from palaver.protocol.types import LIVEKIT_KIND
from palaver.rooms.observer import LeaveReason, RemovalCause
from palaver.rooms.participant import Participant
from palaver.rooms.parts import RoomCopy, RoomPart
from palaver.rooms.rights import Claims, is_anonymous, is_dependent
from palaver.rooms.room import Room

ROOM_AGENT: Final = "livekit-room"
"""Agent name for LiveKit's unnamed workers of type JT_ROOM, which automatically get one job per room."""
PARTICIPANT_AGENT: Final = "livekit-participant"
"""Agent name for LiveKit's unnamed workers of type JT_PARTICIPANT, which automatically get one job per participant."""
PUBLISHER_AGENT: Final = "livekit-publisher"
"""Agent name for LiveKit's unnamed workers of type JT_PUBLISHER, which automatically get one job per publisher."""
REPORT_SECONDS: Final = 0.5
"""Interval at which agents and their workers send `reportAgent` as a heartbeat, in seconds."""
WORKER_SILENT_SECONDS: Final = 1.0
"""Time without a report after which a worker gets no offers, in seconds. At most `agents.silent_seconds`, so that the
job of a frozen worker is not offered to the same worker again."""
RECONNECT_SECONDS: Final = 0.4
"""Time that a disconnected agent has to resume its session before its worker is asked about it, in seconds."""
TAKEOVER_SECONDS: Final = 1.0
"""Time that agents have to reconnect after another node has taken over the room, in seconds."""
MAX_JOBS: Final = 32
"""Maximum number of jobs per room. The agent of each job is a participant of the room."""
MAX_MESSAGE_BYTES: Final = 32 * 1024
"""Maximum size of the chat history that is stored for a replacement agent, in bytes of JSON. Any single message fits."""


class ChatMessage(Struct):
    """One turn of the conversation between the users in a room and an agent."""

    role: str
    """Role of the sender: "user" or "assistant"."""
    content: str


class Speech(Struct):
    """Transcript of the turn that an agent is speaking."""

    number: int
    """`Job.number` of the agent that speaks."""
    stream: int
    """Checksum of the id of the data stream that carries the transcript."""
    text: str = ""


class Job(Struct):
    """Assignment of an agent to a room. A lost agent may be replaced, but two agents never hold the same job at once."""

    id: str
    agent: str
    """Name of the requested agent. The job is offered only to agent workers that have registered under this name."""
    metadata: str = ""
    restart: bool = True
    """Whether another agent gets the job when an agent is lost."""
    number: int = 0
    """Fencing token: the serial number of the job offer that the current agent accepted. Joins for older offers are refused."""
    attempts: int = 0
    """Number of attempts so far: agents that have joined for the job, plus accepted offers whose agent failed to join."""
    state: str = ""
    """Text that an agent has saved for a replacement agent."""
    chat: list[ChatMessage] = []
    """Conversation history that the job's agents have reported through LiveKit's SDK, kept for a replacement agent."""
    messages: list[Message] = []
    """Newest chat messages from and to the job's agents, kept for a replacement because the log drops acknowledged ones."""
    participant: str = ""
    """Identity of the participant whom the job serves. The job ends when that participant leaves. Empty: the whole room."""
    failures: float = 0.0
    """Number of failed attempts since an agent last ran for `agents.healthy_seconds`. Some losses count half."""
    counted: int = 0
    """Value of `number` for the last agent whose loss was counted, so that the room's next owner does not count it again."""
    released: int = 0
    """Value of `number` for the last agent that has handed the job over."""
    error: str = ""
    """Reason why the job has failed, or empty. A failed job gets no agent until it is retried."""
    is_deserted: bool = False
    """Whether the callers whom the job serves have left, as opposed to not having arrived yet."""
    speech: Speech | None = None
    """Turn that is not in `chat` yet. A new word does not cause a replication, which would copy the whole job each time."""
    chosen_identity: str = ""
    """Identity that a LiveKit worker has chosen for the agent, or empty."""
    left_worker: str = ""
    """Identity of the worker whose agent has left with a LiveKit client, or empty. Its report decides whether the job is done."""

    @property
    def identity(self) -> str:
        """Identity of the job's agent. No two jobs of a room have the same."""
        return self.chosen_identity or self.id


class AgentHeartbeat(Struct):
    """Latest `reportAgent` heartbeat of an agent or an agent worker, with the worker's load."""

    at: float
    jobs: int = 0
    """Number of jobs that the agent worker is running."""
    free: int = 0
    """Number of additional jobs that the agent worker can accept."""
    offered: int = 0
    """Number of jobs offered to the agent worker since this report arrived. Counts against `free` until the next report."""
    offers: dict[str, JobOfferStatus] = {}
    """Progress of accepted job offers, by job id. A client that only reserves an agent's seat lists that agent's offer."""


class JobHost(Protocol):
    """Members of the feature that a room's jobs need."""

    def after_leave(self, room: str, participant: Participant) -> None: ...


class RoomJobs(RoomPart):
    """Jobs of the agents that were dispatched to one room."""

    def __init__(self, room: Room, feature: JobHost) -> None:
        super().__init__(room, feature)
        self.by_id: dict[str, Job] = {}
        self._host = feature

    def find(self, identity: str) -> Job | None:
        return next((job for job in self.by_id.values() if job.identity == identity), None)

    def check_join(self, claims: Claims) -> None:
        if self.owns(claims.identity):
            raise ProtocolError("conflict", "this identity belongs to an agent of the room", path="$.token")

    def has_dispatched(self, claims: Claims) -> bool:
        job = self.by_id.get(claims.job_id or claims.identity)
        return job is not None and 0 < claims.job == job.number

    def owns(self, identity: str) -> bool:
        return identity in self.by_id or self.find(identity) is not None

    def on_acknowledge(self, participant: Participant, seen_before: int, done: int) -> None:
        if done > participant.session.seq_done and (job := self.find(participant.identity)) is not None:
            keep_messages(self.room, job, done)
            participant.session.mark_changed()  # a successor would keep the same messages again

    def before_leave(self, participant: Participant, reason: LeaveReason, cause: RemovalCause | None) -> None:
        if (job := self.find(participant.identity)) is None:
            return
        if reason not in ("timeout", "replaced") and not (cause is not None and cause.is_replaceable):
            del self.by_id[job.id]
        else:
            keep_messages(self.room, job, self.room.log.seq)

    def after_leave(self, participant: Participant, reason: LeaveReason) -> None:
        if reason not in ("replaced", "closed"):
            self._host.after_leave(self.room.id, participant)

    def on_deletion(self, deletion: Deletion) -> None:
        for job in self.by_id.values():
            job.messages = [message for message in job.messages if not deletion.covers(message)]

    def save(self) -> dict[str, Any]:
        return {"jobs": self.by_id}

    @staticmethod
    def is_in(record: Any) -> bool:
        return bool(record.jobs)

    def restore(self, copy: RoomCopy) -> None:
        self.by_id = copy.record.jobs

    def merge(self, copy: RoomCopy) -> None:
        """Adopt the jobs of the other copy, except for jobs that have ended in this room or whose identity is taken."""
        for id, job in copy.record.jobs.items():
            local_job, chosen = self.by_id.get(id), job.chosen_identity
            is_taken = bool(chosen) and (self.owns(chosen) or is_held_without_job(self.room, chosen))
            if local_job is not None:
                local_job.number = max(local_job.number, job.number)  # older offers of both sides become void
                if not is_taken and find_agent(self.room, local_job) is None:
                    local_job.chosen_identity = chosen
            elif not is_taken and copy.peer_of.get(job.identity) not in self.room.departed.reasons:
                self.by_id[id] = job


class Heartbeats(RoomPart):
    """Latest reports of the agents or agent workers in one room. Not replicated, because reports are repeated."""

    def __init__(self, room: Room, feature: object) -> None:
        super().__init__(room, feature)
        self.by_peer: dict[str, AgentHeartbeat] = {}

    def on_clear(self, participant: Participant) -> None:
        self.by_peer.pop(participant.peer, None)


def jobs_of(room: Room) -> Mapping[str, Job]:
    """Return the jobs of a room, by id."""
    part = room.find_part(RoomJobs)
    return {} if part is None else part.by_id


def find_job(room: Room, identity: str) -> Job | None:
    """Return the job whose agent has an identity, or None."""
    part = room.find_part(RoomJobs)
    return None if part is None else part.find(identity)


def is_held_without_job(room: Room, identity: str) -> bool:
    """Return whether a participant has joined with an identity and a token of its own."""
    holder = room.find_participant(identity)
    return holder is not None and not (holder.session.claims and holder.session.claims.job)


def check_identity(room: Room, job: Job, identity: str, now: float) -> None:
    """Raise ProtocolError conflict unless a job's agent may take an identity. `now` is in seconds since the Unix epoch.

    A worker must neither remove or imitate a person, nor gain the role that an absent person was promoted to.
    """
    if identity in (job.id, job.identity):
        return
    standings = room.rules.standings
    is_promoted = (
        identity in standings.by_identity
        and standings.promotion_of(identity, room.role_revocations, None, now) is not None
    )
    if (
        is_promoted
        or identity in jobs_of(room)
        or any(is_held_without_job(room, form) for form in (identity, in_nfc(identity)))
    ):
        raise ProtocolError("conflict", "the identity belongs to another participant")


def update_job(room: Room, job: Job, **changes: object) -> None:
    """Set and replicate fields of one of a room's jobs. Raise AttributeError for an unknown field."""
    for name, value in changes.items():
        setattr(job, name, value)
    room.mark_changed("")


def heartbeat_of(participant: Participant) -> AgentHeartbeat | None:
    """Return the latest report of an agent or agent worker, or None."""
    room = participant.session.room
    part = None if room is None else room.find_part(Heartbeats)
    return None if part is None else part.by_peer.get(participant.peer)


def find_agent(room: Room, job: Job) -> Participant | None:
    """Return the participant that is a job's agent, connected or not, or None if the agent is not in the room."""
    return room.find_participant(job.identity)


def list_agents(room: Room) -> Iterator[tuple[Job, Participant]]:
    """Yield the jobs whose agent is in the room, each with its agent."""
    for job in jobs_of(room).values():
        if (agent := find_agent(room, job)) is not None:
            yield job, agent


def has_agent(room: Room, job: Job, now: float, silent_seconds: float) -> bool:
    """Return whether a job's agent is connected and has reported recently, or is within the grace period for reconnecting."""
    agent = find_agent(room, job)
    if agent is None or job.released == job.number:
        return False
    session, report = agent.session, heartbeat_of(agent)
    if session.sink is None:
        # `lost_at` is in the future if the node of a client has fallen silent, and the time of the loss is unknown.
        has_moved = session.connected_at < room.opened_at
        return session.lost_at <= now < session.lost_at + RECONNECT_SECONDS or (
            has_moved and now < room.opened_at + TAKEOVER_SECONDS
        )
    reported_at = 0.0 if report is None else report.at
    return now < max(reported_at, session.connected_at, room.opened_at) + silent_seconds


def release_job(room: Room, job: Job, number: int) -> None:
    """Let another worker take over without counting a failure, if the agent of the offer `number` still holds the job."""
    if number == job.number:
        job.released = job.counted = number
        room.mark_changed("")


def is_agent(participant: Participant) -> bool:
    """Return whether a participant is an agent: of a job, or with a token of its own, such as an avatar."""
    return participant.grants.agent or participant.attributes.get(LIVEKIT_KIND, "").lower() == "agent"


def is_caller(participant: Participant) -> bool:
    """Return whether agents serve a participant. Agents, avatars, recorders, hidden and anonymous ones are no callers."""
    is_excluded = participant.hidden or is_anonymous(participant.identity)
    return not (is_excluded or is_dependent(participant.grants, participant.attributes))


def has_callers(room: Room) -> bool:
    return any(map(is_caller, room.participants.values()))


def keep_messages(room: Room, job: Job, until: int) -> None:
    """Save an agent's chat messages up to sequence number `until` in its job, so that a replacement agent gets the history."""
    agent = find_agent(room, job)
    if agent is not None and (messages := room.messages.exchanged(agent, until)):
        job.messages = _limit_size([*job.messages, *messages])
        room.mark_changed("")


def list_conversation(room: Room, job: Job) -> list[Message]:
    """Return the history for a job offer: the room's retained messages and the messages from and to the job's agents.

    The result is sorted oldest first, and limited to the newest MAX_MESSAGE_BYTES.
    """
    agent = find_agent(room, job)
    recent = [] if agent is None else room.messages.exchanged(agent, room.log.seq)
    exchanged = [*job.messages, *recent]
    ids = {message.id for message in exchanged}
    retained = [message for message in room.messages.retained.messages.values() if message.id not in ids]
    return _limit_size(sorted([*retained, *exchanged], key=lambda message: message.at))


def list_missed_messages(room: Room, job: Job, seat: Participant | None) -> list[Message]:
    """Return the chat messages that a replacement agent must still process, because no previous agent has acknowledged them.

    `seat` is the participant that the previous agent used. If `seat` is None, only the room's retained messages are searched.
    """
    if seat is None:
        since = job.messages[-1].at if job.messages else 0
        messages = [message for message in room.messages.retained.messages.values() if message.at >= since]
    else:
        messages = room.messages.exchanged(seat, room.log.seq)
    acknowledged = {message.id for message in job.messages}
    return [message for message in messages if message.identity != job.identity and message.id not in acknowledged]


def _limit_size(messages: Iterable[Message]) -> list[Message]:
    """Return the newest chat messages that fit into MAX_MESSAGE_BYTES, without the duplicates that a failover can cause."""
    newest, size = [], 0
    for message in reversed({message.id: message for message in messages}.values()):
        size += len(msgspec.json.encode(message))
        if size > MAX_MESSAGE_BYTES:
            break
        newest.append(message)
    return newest[::-1]


def list_live_workers(registry: Room, now: float) -> list[tuple[Participant, AgentHeartbeat]]:
    """Return the connected agent workers that have reported recently, each with its last report.

    `registry` is the room that these workers join to receive job offers.
    """
    return [
        (worker, report)
        for worker in registry.participants.values()
        if worker.grants.agent
        and worker.session.sink is not None
        and (report := heartbeat_of(worker)) is not None
        and now < report.at + WORKER_SILENT_SECONDS
    ]


def find_offer_status(registry: Room, now: float, job: str, void_number: int) -> JobOfferStatus | None:
    """Return how far an agent worker has got with starting the agent for a job that it accepted, or None if none reports it.

    `registry` is the room that the workers join to receive job offers. Offers numbered `void_number` or lower belong to earlier
    attempts and are ignored. If several workers report, prefer the state `starting`.
    """
    statuses = [
        status
        for _, report in list_live_workers(registry, now)
        if (status := report.offers.get(job)) is not None and status.number > void_number
    ]
    return max(statuses, key=lambda status: status.state == "starting", default=None)


def find_attempt(registry: Room, now: float, job: str, number: int) -> JobOfferStatus | None:
    """Return what a live worker in a registry room reports about the offer `number` of a job, or None."""
    statuses = (report.offers.get(job) for _, report in list_live_workers(registry, now))
    return next((status for status in statuses if status is not None and status.number == number), None)


def choose_worker(registry: Room, now: float, tried: Sequence[str]) -> Participant | None:
    """Return the worker in a registry room with the most free capacity, or None if all are full, stalled or disconnected.

    `tried` lists the workers that were already offered the job, oldest offer first. Choose one of these workers only if
    no other is available, and then the earliest in the list.
    """
    available = [
        (tried.index(worker.identity) + 1 if worker.identity in tried else 0, report.offered - report.free, worker.peer)
        for worker, report in list_live_workers(registry, now)
        if report.offered < report.free
    ]
    return registry.participants[min(available)[2]] if available else None
