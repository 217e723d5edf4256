"""Workers for agents: processes that join rooms on request, as a recorder, a transcriber or a bot.

    import palaver.worker

    async def greet(job):
        async with job.connect() as client:
            await client.join(job.room)
            await client.say("Hello!")
            await job.ended()

    if __name__ == "__main__":  # the children of a process pool import this file
        palaver.worker.run("greeter", greet)

Any number of workers can register with the same name. If one of them fails, another worker continues its jobs.
"""

import asyncio
import contextlib
import logging
import os
import secrets
import signal
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, Literal

from palaver.client import Client, ClientError, Event
from palaver.client.credentials import Token
from palaver.server import make_token

__all__ = ["Job", "Worker", "run"]

log = logging.getLogger(__name__)

REPORT_SECONDS: Final = 0.5
"""Interval at which a worker and its agents send `reportAgent` as a heartbeat, in seconds."""
MIN_REPORT_SECONDS: Final = 0.1
"""Minimum interval of a worker's reports, in seconds. Many offers at once would otherwise exceed the node's rate limit."""
RETRY_SECONDS: Final = 1.0
"""Delay before a worker registers again after its session has ended, in seconds."""
MAX_MESSAGES: Final = 1000
"""Maximum number of messages in `Job.chat`. The oldest are dropped first."""
OUTCOME_SECONDS: Final = 5.0
"""Time for which a worker keeps reporting the outcome of a job whose function has ended, in seconds."""
MAX_REPORTED_OFFERS: Final = 100
"""Maximum number of job offers whose progress one `reportAgent` request may contain, as the protocol defines."""
MAX_ERROR: Final = 200
"""Maximum length of the reason for a failed attempt, in characters, as the protocol defines."""


class Job:
    """Job of one agent in a room, passed to the function of the worker.

    The agent leaves the room when the function returns, and the job ends. If the function raises an exception, another worker
    gets the job, until `agents.max_attempts` attempts in a row have failed.
    """

    def __init__(self, offer: Event, url: str, options: dict[str, Any]) -> None:
        self.id: str = offer["job"]
        """Id of the job, which is also the identity of the agent."""
        self.room: str = offer["room"]
        self.token: str = offer["token"]
        """Token with which the agent joins the room."""
        self.url = url
        """URL of the node for Palaver's clients."""
        self.livekit_url = url.rstrip("/").removesuffix("/v1")
        """URL of the node for LiveKit's clients, such as Pipecat's `LiveKitTransport`. Needs `doors.livekit`."""
        self.metadata: str = offer.get("metadata", "")
        """Application-defined text, such as JSON, that was passed when the agent was requested."""
        self.attempt: int = offer["attempt"]
        """Number of this attempt at the job: 1 for the first agent, and one more for each replacement."""
        self.state: str = offer.get("state", "")
        """Text last stored with `save`, by this agent or a previous agent of the job."""
        self.chat: deque[Event] = deque((Event("message", old) for old in offer.get("messages", ())), MAX_MESSAGES)
        """Conversation, oldest first: up to 32 KiB of messages from before this attempt, then the messages that this
        agent has sent and received."""
        self._offered_ids = {message["id"] for message in self.chat}
        """Ids of the messages that came with the job offer. The join delivers unacknowledged messages again, and `chat`
        must not list them twice."""
        self._received_count = 0
        """Number of received messages that this agent has added to `chat`."""
        self._number: int = offer.get("number", 0)
        self._progress: Literal["starting", "done", "failed"] = "starting"
        self._error = ""
        self._options = options
        self._client: AgentClient | None = None

    def connect(self, **options: Any) -> Client:
        """Return the client of the agent, for `async with`. The options are those of `palaver.client.connect`."""
        if self._client is not None:
            raise ClientError("the agent of a job can only connect once")
        self._client = AgentClient(self.url, self.token, self._reserve_place, **{**self._options, **options})
        self._client.on("message", self._add_message)
        return self._client

    async def save(self, state: str) -> None:
        """Store up to 16 KiB of text, which the next agent finds in `state` if this agent fails.

        The messages that have arrived so far count as handled: the next agent has them in `chat`, but gets no events for them.
        """
        if self._client is None:
            raise ClientError("connect first")
        await self._client.call("reportAgent", state=state, seqSeen=self._client.last_seq)
        self.state = state

    async def ended(self) -> None:
        """Wait until the job ends, because the last user has left the room or the agent was dismissed."""
        if self._client is None:
            raise ClientError("connect first")
        with contextlib.suppress(ClientError):
            async for _ in self._client.events():
                pass

    def _add_message(self, message: Event) -> None:
        if message["id"] not in self._offered_ids:
            self.chat.append(message)
            self._received_count += 1

    def _reserve_place(self) -> Callable[[Event], None]:
        """Return a function that adds an own message to `chat`, before all messages that arrive from now on.

        An own message is added when the node has acknowledged it, and an answer to it may have arrived by then.
        """
        count_at_sending = self._received_count

        def add(message: Event) -> None:
            later_count = min(self._received_count - count_at_sending, len(self.chat))
            later = [self.chat.pop() for _ in range(later_count)]
            self.chat.extend((message, *reversed(later)))

        return add

    @property
    def _has_joined(self) -> bool:
        return self._client is not None and self._client.has_joined

    @property
    def _is_in_room(self) -> bool:
        return self._client is not None and self._client.state == "joined"

    async def _send_heartbeats(self) -> None:
        """Send the agent's heartbeats until its session closes, for example because another agent has taken over the job."""
        while self._client is None or self._client.state != "closed":
            if self._client is not None and self._client.state == "joined":
                await _send_report(self._client, seqSeen=self._client.last_seq)
            await asyncio.sleep(REPORT_SECONDS)

    async def _release(self) -> None:
        """Tell the node that another worker should continue, and that this agent has not failed."""
        if self._client is not None and self._is_in_room:
            await _send_report(self._client, release=True)

    async def _end(self, is_done: bool) -> None:
        # An agent that has joined ends its job by leaving. If its session is gone instead, the job needs another agent.
        progress: Literal["done", "failed"] = "done" if is_done and not self._has_joined else "failed"
        if self._client is not None:
            await self._client.end(keeps_seat=not is_done)
        self._progress = progress

    @property
    def _status(self) -> dict[str, Any]:
        error = {"error": self._error[:MAX_ERROR]} if self._error else {}
        return {"job": self.id, "number": self._number, "state": self._progress, **error}


class AgentClient(Client):
    """Client of an agent, which stays in the room until the job's function has ended, even after `leave`.

    Leaving ends the job, so the worker leaves only if the function has returned. After an exception, the participant stays in the
    room, so that a replacement agent can resume its session.
    """

    def __init__(
        self, url: str, token: Token, on_sending: Callable[[], Callable[[Event], None]], **options: Any
    ) -> None:
        """Create a client that reports its own messages, which the node does not send back.

        `on_sending` is called before each message is sent. Its result is called with the message after the acknowledgement.
        """
        super().__init__(url, token, **options)
        self._on_sending = on_sending

    @property
    def has_joined(self) -> bool:
        return self._session.room is not None

    @property
    def last_seq(self) -> int:
        """Sequence number of the last event that the client has received."""
        return self._session.last_seq

    async def say(
        self,
        data: Any,
        *,
        topic: str = "chat",
        to: Sequence[str] | Literal["moderators"] | None = None,
        keep: bool = False,
        lossy: bool = False,
    ) -> str:
        on_sent = self._on_sending()
        id = await super().say(data, topic=topic, to=to, keep=keep, lossy=lossy)
        if not lossy:
            sender = {"from": self.room.you.id, "identity": self.room.you.identity}
            now_ms = int(time.time() * 1000)
            on_sent(Event("message", {**sender, "topic": topic, "data": data, "id": id, "at": now_ms}))
        return id

    async def leave(self, *, keeps_seat: bool = False) -> None:
        """Close all media. The agent leaves the room when the function of its job returns."""
        if self._media is not None:
            await self._media.close()

    async def end(self, keeps_seat: bool) -> None:
        await super().leave(keeps_seat=keeps_seat)


JobFunction = Callable[[Job], Coroutine[Any, Any, object]]


class Worker:
    """Worker that registers with a node under an agent name, accepts job offers, and runs `function` as a task for each job.

    `options` are those of `palaver.client.connect`.
    """

    def __init__(
        self, name: str, function: JobFunction, *, url: str, token: Token, max_jobs: int = 10, **options: Any
    ) -> None:
        """Create a worker. `token` must allow joining the room `agents:<name>` and have the grant `agent`."""
        self.name = name
        self._function = function
        self._url = url
        self._token = token
        self._max_jobs = max_jobs
        self._options = options
        self._jobs: dict[asyncio.Task[None], Job] = {}
        self._outcomes: deque[tuple[float, Job]] = deque(maxlen=MAX_REPORTED_OFFERS)
        """Jobs whose function has ended, each with the monotonic time of the end, in seconds."""
        self._report_due = asyncio.Event()
        """Signal to send the next `reportAgent` heartbeat early. Set when a job starts or ends."""

    @property
    def jobs(self) -> list[Job]:
        """Jobs that this worker is running."""
        return [*self._jobs.values()]

    async def run(self) -> None:
        """Register and run jobs until the task is cancelled. Then other workers continue the jobs."""
        try:
            while True:
                try:
                    await self._serve()
                except ClientError as error:
                    log.warning("the worker cannot register, and tries again: %s", error)
                await asyncio.sleep(RETRY_SECONDS)
        finally:
            for task in self._jobs:
                task.cancel()
            if self._jobs:
                await asyncio.wait(self._jobs)

    async def _serve(self) -> None:
        """Join the room `agents:<name>`, in which the node offers jobs to workers, and accept offers until that session ends.

        Running jobs are not affected, because they have their own sessions.
        """
        async with Client(self._url, self._token, **self._options) as client:
            await client.join(f"agents:{self.name}", subscribe="none")
            log.info("registered as %s at %s", self.name, client.url)
            reports = asyncio.create_task(self._send_reports(client), name="reports of the worker")
            try:
                async for event in client.events():
                    if event.name == "jobOffered":
                        self._accept(Job(event, client.url, self._options))
            finally:
                reports.cancel()

    def _accept(self, job: Job) -> None:
        """Run the worker's function for an offered job, unless the worker is full or already runs this attempt of the job."""
        is_repeat = any((known.id, known.attempt) == (job.id, job.attempt) for known in self._jobs.values())
        if len(self._jobs) < self._max_jobs and not is_repeat:
            task = asyncio.create_task(self._execute(job), name=f"job {job.id}")
            self._jobs[task] = job
            task.add_done_callback(self._on_job_done)
            self._report_due.set()

    def _on_job_done(self, task: asyncio.Task[None]) -> None:
        self._outcomes.append((time.monotonic(), self._jobs.pop(task)))
        self._report_due.set()

    async def _send_reports(self, client: Client) -> None:
        """Periodically report the worker's load to the registry, with its running jobs and those that have just ended."""
        while True:
            self._report_due.clear()
            if client.state == "joined":
                ended = [job for at, job in self._outcomes if time.monotonic() < at + OUTCOME_SECONDS]
                # If not all fit, omit agents that are in their rooms: those send reports of their own.
                known = sorted([*ended, *self._jobs.values()], key=lambda job: (not job._is_in_room, job._number))
                offers = [job._status for job in known[-MAX_REPORTED_OFFERS:]]
                jobs = len(self._jobs)
                await _send_report(client, jobs=jobs, free=max(0, self._max_jobs - jobs), offers=offers)
            await asyncio.sleep(MIN_REPORT_SECONDS)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_SECONDS - MIN_REPORT_SECONDS):
                    await self._report_due.wait()

    async def _execute(self, job: Job) -> None:
        work = asyncio.create_task(self._function(job), name=f"agent of {job.id}")
        reports = asyncio.create_task(job._send_heartbeats(), name=f"reports of {job.id}")
        is_done = is_stopping = False
        try:
            await asyncio.wait({work, reports}, return_when=asyncio.FIRST_COMPLETED)
            if not work.done():  # the session has ended, perhaps because another agent has the job
                await asyncio.wait({work}, timeout=RETRY_SECONDS)
            is_done = work.done() and not work.cancelled() and work.exception() is None
            if work.done() and not is_done:
                work.result()
        except asyncio.CancelledError:
            is_stopping = not work.cancelled()
            raise
        except ClientError as error:
            job._error = str(error)
            log.info("the agent of job %s has ended: %s", job.id, error)
        except Exception as error:
            job._error = f"{type(error).__name__}: {error}".encode(errors="replace").decode()
            log.exception("the agent of job %s has failed", job.id)
        finally:
            for task in (work, reports):
                task.cancel()
            await asyncio.wait({work, reports})
            if is_stopping:
                await job._release()
            await job._end(is_done)


async def _send_report(client: Client, **report: Any) -> None:
    try:
        await client.call("reportAgent", seconds=2 * REPORT_SECONDS, **report)
    except ClientError as error:  # the next report may succeed
        log.debug("a report was not accepted: %s", error)


def run(
    name: str,
    function: JobFunction,
    *,
    url: str | None = None,
    key: str | None = None,
    secret: str | None = None,
    max_jobs: int = 10,
    **options: Any,
) -> None:
    """Register as a worker for agents with this name, and call `function` for each job until SIGTERM or Ctrl-C.

    `url` is the WebSocket URL of any node, `key` and `secret` are one of its `auth.keys`. The defaults are the environment
    variables PALAVER_WORKER_URL, PALAVER_WORKER_KEY and PALAVER_WORKER_SECRET, and then a `palaver dev` on this machine. The
    worker runs at most `max_jobs` jobs at the same time.
    """
    environ = os.environ
    url = url or environ.get("PALAVER_WORKER_URL")
    key, secret = key or environ.get("PALAVER_WORKER_KEY"), secret or environ.get("PALAVER_WORKER_SECRET")
    if not key or not secret or not url:
        from palaver.cli.participant import find_gateway
        from palaver.cli.token import signing_settings

        url = find_gateway(url, None)
        if not key or not secret:
            _, key, secret = signing_settings(None, None, None)
    identity = f"worker-{secrets.token_hex(6)}"

    def token() -> str:
        """Return a new token whenever the client needs one, so that a worker may run for months."""
        return make_token(key, secret, identity, f"agents:{name}", agent=True, hidden=True)

    async def serve() -> None:
        worker = asyncio.create_task(Worker(name, function, url=url, token=token, max_jobs=max_jobs, **options).run())
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, worker.cancel)
        with contextlib.suppress(asyncio.CancelledError):
            await worker

    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    asyncio.run(serve())
