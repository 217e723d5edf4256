"""Jobs of a room: their replicated state and conversation, the liveness of their agents, and the choice of a worker."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from palaver.protocol.events import Message
from palaver.protocol.methods.agent import OfferStatus

if TYPE_CHECKING:
    from palaver.rooms.participant import Participant
    from palaver.rooms.room import Room

REGISTRY: Final = "agents:"
"""Prefix of the rooms in which workers register. The name of the agent follows."""
ROOM_AGENT: Final = "livekit-room"
PARTICIPANT_AGENT: Final = "livekit-participant"
PUBLISHER_AGENT: Final = "livekit-publisher"
"""Names under which LiveKit's workers without an agent name register, by job type. They get jobs without a request."""
JOIN_SECONDS: Final = 20.0
"""Time that an agent has to join the room after its worker has accepted the job, in seconds."""
REPORT_SECONDS: Final = 0.5
"""Interval at which agents and their workers report, in seconds."""
SILENT_SECONDS: Final = 1.5
"""Time without a report after which an agent counts as frozen, in seconds."""
WORKER_SILENT_SECONDS: Final = 1.0
"""Time without a report after which a worker gets no offers, in seconds. Shorter than SILENT_SECONDS, so that the job of a
frozen worker is not offered to the same worker again."""
RECONNECT_SECONDS: Final = 0.4
"""Time that a disconnected agent has to resume its session before the job is offered to another worker, in seconds."""
TAKEOVER_SECONDS: Final = 1.0
"""Time that agents have to reconnect after another node has taken over the room, in seconds."""
MAX_JOBS: Final = 32
"""Maximum number of jobs per room. Each one is a participant."""
MAX_STATE: Final = 16 * 1024
"""Maximum length of the state that an agent stores for its successor, in characters. Also the limit of a job's metadata."""
MAX_MESSAGE_BYTES: Final = 32 * 1024
"""Maximum size of the messages that a job keeps for its next agent, in bytes of JSON. The largest possible message fits."""


class ChatMessage(Struct):
    """Message between callers and an agent."""

    role: str
    """Sender: user or assistant."""
    content: str


class Job(Struct):
    """Request for one agent in a room. Any number of agents may have the job one after another, but never two at once."""

    id: str
    """Id of the job, which is also the identity of its agent."""
    agent: str
    """Name under which workers for this job register."""
    metadata: str = ""
    restart: bool = True
    """Whether another agent gets the job when an agent is lost."""
    number: int = 0
    """Fencing number: the number of the offer with which the current agent joined. The room refuses tokens with a lower one."""
    attempts: int = 0
    """Number of agents that have had the job."""
    state: str = ""
    """State that an agent has stored for its successor."""
    chat: list[ChatMessage] = []
    """Conversation that agents with LiveKit's SDK have reported."""
    messages: list[Message] = []
    """Newest messages from and to the agents that have left the room's log, because an agent has acknowledged them."""
    participant: str = ""
    """Identity of the participant whom the job serves, and with whom the job ends. Empty: the job serves the whole room."""


class AgentReport(Struct):
    """Last report of an agent or of a worker."""

    at: float
    jobs: int = 0
    """Number of jobs that the worker has."""
    free: int = 0
    """Number of further jobs that the worker accepts."""
    offered: int = 0
    """Number of jobs offered to the worker since this report."""
    offers: dict[str, OfferStatus] = {}
    """Offers that the worker has accepted without joining, by job id."""


def find_agent(room: Room, job: Job) -> Participant | None:
    """Return the seat of a job's agent, whether or not the agent is connected."""
    return room.participants.get(room.peer_of.get(job.id, ""))


def has_agent(room: Room, job: Job, now: float) -> bool:
    """Return whether a job has an agent that is connected and reports, or that may still reconnect."""
    agent = find_agent(room, job)
    if agent is None:
        return False
    session, report = agent.session, agent.report
    if session.sink is None:
        # `lost_at` is in the future if the node of a client has fallen silent, and the time of the loss is unknown.
        has_moved = session.connected_at < room.opened_at
        return session.lost_at <= now < session.lost_at + RECONNECT_SECONDS or (
            has_moved and now < room.opened_at + TAKEOVER_SECONDS
        )
    reported_at = 0.0 if report is None else report.at
    return now < max(reported_at, session.connected_at, room.opened_at) + SILENT_SECONDS


def has_callers(room: Room) -> bool:
    """Return whether there are participants other than agents with a job and recorders."""
    return any(
        participant.identity not in room.jobs and not participant.grants.recorder
        for participant in room.participants.values()
    )


def keep_messages(room: Room, job: Job, until: int) -> None:
    """Copy the agent's messages up to the number `until` into the job, before the room's log drops them."""
    agent = find_agent(room, job)
    if agent is not None and (messages := room.messages.exchanged(agent, until)):
        job.messages = _limit_size([*job.messages, *messages])
        room.mark_changed("")


def list_conversation(room: Room, job: Job) -> list[Message]:
    """Return the newest messages that the room retains or that the agents of a job have exchanged, oldest first."""
    agent = find_agent(room, job)
    recent = [] if agent is None else room.messages.exchanged(agent, room.log.seq)
    exchanged = [*job.messages, *recent]
    ids = {message.id for message in exchanged}
    retained = [message for message in room.messages.retained.messages.values() if message.id not in ids]
    return _limit_size(sorted([*retained, *exchanged], key=lambda message: message.at))


def list_missed_messages(room: Room, job: Job, seat: Participant | None) -> list[Message]:
    """Return the messages of others that no previous agent has acknowledged. Without a `seat`, only retained ones exist."""
    if seat is None:
        since = job.messages[-1].at if job.messages else 0
        messages = [message for message in room.messages.retained.messages.values() if message.at >= since]
    else:
        messages = room.messages.exchanged(seat, room.log.seq)
    acknowledged = {message.id for message in job.messages}
    return [message for message in messages if message.identity != job.id and message.id not in acknowledged]


def _limit_size(messages: Iterable[Message]) -> list[Message]:
    """Return the newest messages that fit into MAX_MESSAGE_BYTES, without the copies that a room's takeover logs."""
    newest, size = [], 0
    for message in reversed({message.id: message for message in messages}.values()):
        size += len(msgspec.json.encode(message))
        if size > MAX_MESSAGE_BYTES:
            break
        newest.append(message)
    return newest[::-1]


def list_live_workers(registry: Room, now: float) -> list[tuple[Participant, AgentReport]]:
    """Return the workers in a registry that are connected and not frozen, each with its last report."""
    return [
        (worker, report)
        for worker in registry.participants.values()
        if worker.grants.agent
        and worker.session.sink is not None
        and (report := worker.report) is not None
        and now < report.at + WORKER_SILENT_SECONDS
    ]


def find_offer_status(registry: Room, now: float, job: str, void_number: int) -> OfferStatus | None:
    """Return the progress that a live worker reports for an offer of a job with a number above `void_number`.

    A worker that is still starting takes precedence over one that has given up.
    """
    statuses = [
        status
        for _, report in list_live_workers(registry, now)
        if (status := report.offers.get(job)) is not None and status.number > void_number
    ]
    return max(statuses, key=lambda status: status.state == "starting", default=None)


def choose_worker(registry: Room, now: float, tried: Sequence[str]) -> Participant | None:
    """Return the worker in a registry with the most free capacity, or None if all are full, frozen or disconnected.

    The identities in `tried` come last, in the order of `tried`.
    """
    available = [
        (tried.index(worker.identity) + 1 if worker.identity in tried else 0, report.offered - report.free, worker.peer)
        for worker, report in list_live_workers(registry, now)
        if report.offered < report.free
    ]
    return registry.participants[min(available)[2]] if available else None
