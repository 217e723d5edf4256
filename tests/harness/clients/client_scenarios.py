"""Runner of the scenarios that the Python client and the JavaScript client must both pass against a real node.

A scenario is a list of steps. A step is the name of a method of `Scene`, alone or in a tuple with its arguments. Each scene has
its own room, relay and token server, so all scenes run at the same time. Steps wait for outcomes and never assert durations.
"""

import asyncio
import http.client
import json
import re
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from contextvars import ContextVar
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import uuid4

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import node_command
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.auth.tokens import mint
from palaver.base.tasks import run_in_daemon_thread
from palaver.client import Client, ClientError

Step = str | tuple[Any, ...]
Report = Callable[[str], None]
IDENTITY = "ada"
NODE_SETTINGS: dict[str, dict[str, Any]] = {
    "media": {"embedded": False},
    "rooms": {"grace_ms": 600_000},  # a session outlasts any stall of the machine
    "http": {"admin_token": ADMIN_TOKEN},
    "auth": {"leeway_seconds": 0},
}
BAD_GATEWAY = b"HTTP/1.1 502 Bad Gateway\r\nConnection: close\r\nContent-Length: 26\r\n\r\n<html>Bad Gateway</html>\r\n"
SLOW_TOKEN_SECONDS = 6.5
"""Response time of a slow token server, in seconds. A node closes a socket that sends no token for 5 s."""

_clock_shift: ContextVar[list[float]] = ContextVar("clock_shift")
"""Error of the wall clock in the tasks and callbacks of one Python client, in seconds."""


class Scenario:
    """Row of the table. `node` changes settings by group; rows with equal settings share a node."""

    def __init__(self, name: str, *steps: Step, node: dict[str, dict[str, Any]] | None = None) -> None:
        self.name = name
        self.steps = [(step,) if isinstance(step, str) else step for step in steps]
        changes = node or {}
        self.settings = {key: NODE_SETTINGS.get(key, {}) | changes.get(key, {}) for key in NODE_SETTINGS | changes}


class Server:
    """TCP server on a free loopback port. Leaving its `async with` block ends all connections."""

    def __init__(self) -> None:
        self.connections = 0
        self._tasks: set[asyncio.Task[Any]] = set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        raise NotImplementedError

    async def __aenter__(self) -> Any:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        await self.cut()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def run() -> None:
            with suppress(OSError, asyncio.IncompleteReadError):
                await self.serve(reader, writer)

        self.connections += 1
        task = asyncio.create_task(run())
        self._tasks.add(task)
        task.add_done_callback(lambda _: (self._tasks.discard(task), writer.close()))

    async def cut(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


class Relay(Server):
    """Gateway between one client and the node that cuts, refuses, slows, drops or rewrites."""

    def __init__(self, node: RunningNode) -> None:
        super().__init__()
        self._target = node.node.gateway_address
        self.mode = "open"
        """Treatment of new connections: "open", "down" (closed at once) or "502"."""
        self.dead_connections = 0
        """Number of the first connections whose bytes are dropped in both directions."""
        self.bytes_per_second: dict[str, float] = {}
        """Rate of each connection by direction, "up" or "down". Kernel buffers hide the backlog from the sender."""
        self.close_code: int | None = None
        """Code that replaces the code in the node's CLOSE frames. With 1006, the frame is lost."""
        self.loses_announcement = False
        """Whether the notification before a CLOSE frame is lost."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number = self.connections
        if self.mode == "502":
            await reader.readuntil(b"\r\n\r\n")
            writer.write(BAD_GATEWAY)
        if self.mode != "open":
            return
        from_node, to_node = await asyncio.open_connection(*self._target)
        upload = asyncio.create_task(self._forward(self._chunks(reader), to_node, "up", number))
        try:
            await self._forward(self._frames(from_node), writer, "down", number)
            if number <= self.dead_connections:
                await upload  # the client does not learn that the node has closed
        finally:
            upload.cancel()
            to_node.close()

    async def _forward(self, source: AsyncIterator[bytes], sink: asyncio.StreamWriter, way: str, number: int) -> None:
        with suppress(OSError, asyncio.IncompleteReadError):
            async for data in source:
                due = time.monotonic()
                while data and number > self.dead_connections and not sink.is_closing():
                    size = len(data)
                    if rate := self.bytes_per_second.get(way):
                        size = min(size, int(rate / 4))
                        due += size / rate
                        await asyncio.sleep(due - time.monotonic())
                    sink.write(data[:size])
                    data = data[size:]
        if number > self.dead_connections:
            sink.close()

    async def _chunks(self, reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
        while data := await reader.read(65536):
            yield data

    async def _frames(self, reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
        """Yield the node's handshake, and then its frames (RFC 6455 § 5.2)."""
        yield (handshake := await reader.readuntil(b"\r\n\r\n"))
        if not handshake.startswith(b"HTTP/1.1 101"):
            yield await reader.read()
        while True:
            head = await reader.readexactly(2)
            length = await reader.readexactly({126: 2, 127: 8}.get(head[1], 0))
            payload = await reader.readexactly(int.from_bytes(length or head[1:]))
            if self.loses_announcement and b"socketClosing" in payload:
                continue
            if head[0] != 0x88 or self.close_code is None:
                yield head + length + payload
            elif self.close_code == 1006:
                return
            else:
                yield b"\x88\x02" + self.close_code.to_bytes(2)


class TokenServer(Server):
    """Application's token server. `mode` is "works", "slow", "502", "empty" (204), "hangs up" or "hangs"."""

    def __init__(self, make_token: Callable[[], str]) -> None:
        super().__init__()
        self.mode = "works"
        self.requests = 0
        self._make_token = make_token

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        mode = self.mode
        self.requests += 1
        if mode == "slow":
            await asyncio.sleep(SLOW_TOKEN_SECONDS)
        if mode in ("works", "slow"):
            body = f"{self._make_token()}\n"
            writer.write(f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        elif mode == "502":
            writer.write(BAD_GATEWAY)
        elif mode == "empty":
            writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
        elif mode == "hangs":
            await reader.read()


class PythonDriver:
    """Python client that takes the commands and gives the reports of js_scenario_client.mjs. Its token function uses a thread."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._client: Client | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._shift = [0.0]

    def command(self, name: str, *given: Any) -> None:
        if name == "shiftClock":
            self._shift[0] = given[0]
        else:
            self._tasks.append(asyncio.create_task(getattr(self, f"_{name}")(*given)))

    async def _join(self, options: dict[str, Any]) -> None:
        def fetch_token() -> Any:
            connection = http.client.HTTPConnection(options["tokenUrl"].removeprefix("http://"), timeout=30)
            try:
                connection.request("GET", "/")
                with connection.getresponse() as answer:
                    return None if answer.status == 204 else answer.read().decode()
            finally:
                connection.close()

        _clock_shift.set(self._shift)
        self._client = client = Client(options["url"], options["token"] or (lambda: run_in_daemon_thread(fetch_token)))
        try:
            await client.join(options["room"], wait=options["wait"])
            self._report("joined")
            async for event in client.events():
                if event.name == "reconnecting":
                    self._report(f"reconnecting {event['reason']}")
                elif event.name == "message":
                    self._report(
                        f"message {event['identity']} {event['data'][:20]}{' late' * event.get('late', False)}"
                    )
                elif event.name in ("resumed", "rejoined", "youToken"):
                    self._report(event.name)
        except ClientError as error:
            self._report(f"closed {getattr(error, 'reason', '')}: {error}")

    async def _say(self, text: str) -> None:
        assert self._client is not None
        try:
            await self._client.call("sendMessage", topic="chat", data=text, id=str(uuid4()), seconds=60)
            self._report("said")
        except ClientError as error:
            self._report(f"unsaid {error}")

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        if self._client is not None:
            await self._client.leave(keeps_seat=True)


class JsDriver:
    """One client in a Node process."""

    def __init__(self, process: asyncio.subprocess.Process, number: int) -> None:
        self._process, self._number = process, number

    def command(self, name: str, *given: Any) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps([self._number, name, *given]).encode() + b"\n")

    async def close(self) -> None:
        self.command("leave")


Driver = PythonDriver | JsDriver


@asynccontextmanager
async def node_process() -> AsyncIterator[Callable[[Report], JsDriver]]:
    """Run Node, and yield a function that creates a client in it."""
    program, pipe = Path(__file__).with_name("js_scenario_client.mjs"), asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*node_command(), program, stdin=pipe, stdout=pipe)
    assert process.stdin is not None
    reports: list[Report] = []

    def create(report: Report) -> JsDriver:
        reports.append(report)
        return JsDriver(process, len(reports) - 1)

    async def read() -> None:
        assert process.stdout is not None
        async for line in process.stdout:
            number, text = json.loads(line)
            reports[number](text)

    reading = asyncio.create_task(read())
    try:
        yield create
    finally:
        process.stdin.close()
        await process.wait()
        await reading


class Scene:
    """One run of a scenario with one client. The public methods are the steps."""

    def __init__(self, node: RunningNode, room: str, stack: AsyncExitStack) -> None:
        self.node, self.room, self.stack = node, room, stack
        self.reports: list[str] = []
        """Everything that the client has told its application, such as "resumed" or "closed <reason>: <message>"."""
        self._reports_seen = 0
        self._ttl_seconds, self._age_seconds = 3600.0, 0.0
        self._token = ""
        self._token_expires_at = 0.0

    async def _start(self, create_driver: Callable[[Report], Driver]) -> None:
        self.relay: Relay = await self.stack.enter_async_context(Relay(self.node))
        self.tokens: TokenServer = await self.stack.enter_async_context(TokenServer(self._make_token))
        self.driver = create_driver(self.reports.append)
        self.stack.push_async_callback(self.driver.close)

    def _make_token(self) -> str:
        self._token_expires_at = time.time() + self._ttl_seconds
        issued_at, lifetime = time.time() - self._age_seconds, self._age_seconds + self._ttl_seconds
        return self._token or mint(
            KEY_ID, SECRET, identity=IDENTITY, room=self.room, now=issued_at, ttl_seconds=lifetime
        )

    # --- the client ---

    async def start_join(self, *options: str) -> None:
        """Begin to join. The options are "function" (for a token function) and "wait"."""
        token = None if "function" in options else self._make_token()
        urls = {"url": f"ws://127.0.0.1:{self.relay.port}/v1", "tokenUrl": f"http://127.0.0.1:{self.tokens.port}"}
        self.driver.command("join", {**urls, "room": self.room, "token": token, "wait": "wait" in options})

    async def join(self, *options: str) -> None:
        await self.start_join("wait", *options)
        await self.expect("joined")

    async def say(self, size: int = 1) -> None:
        """Send a message of `size` bytes, and wait for the node's confirmation."""
        self.driver.command("say", "x" * size)
        await self.expect("said")

    async def shift_clock(self, seconds: float) -> None:
        """Set the client's wall clock wrong. A positive shift is also what a client sees after a suspend."""
        self.driver.command("shiftClock", seconds)

    async def expect(self, pattern: str, seconds: float = TIMEOUT_SECONDS) -> None:
        """Wait for a further report that starts with the regular expression. Fail at once if the client gives up instead."""

        def has_arrived() -> bool:
            for report in self.reports[self._reports_seen :]:
                self._reports_seen += 1
                if re.match(pattern, report):
                    return True
                assert not report.startswith(("closed", "unsaid", "rejoined")), report
            return False

        # All reports share one timeout, because a client that cannot reconnect reports its attempts for ever.
        await wait_until(has_arrived, pattern, seconds, pause=0.05)

    # --- the line ---

    async def cut(self) -> None:
        await self.relay.cut()

    async def gateway(self, mode: str) -> None:
        """Set `Relay.mode`. Any other mode than "open" also cuts the line."""
        self.relay.mode = mode
        if mode != "open":
            await self.relay.cut()

    async def attempts(self, number: int) -> None:
        """Wait until the client has opened `number` further connections."""
        total = self.relay.connections + number
        await wait_until(lambda: self.relay.connections >= total, "further attempts", pause=0.05)

    async def drop_packets(self) -> None:
        """Drop all bytes of the open connections. New connections work."""
        self.relay.dead_connections = self.relay.connections

    async def limit(self, way: str, kbit_per_second: float) -> None:
        self.relay.bytes_per_second[way] = kbit_per_second * 125

    async def rewrite_close(self, code: int, loses_announcement: bool = False) -> None:
        self.relay.close_code, self.relay.loses_announcement = code, loses_announcement

    async def node_closes_socket(self) -> None:
        """Close the socket as that of a slow reader, which keeps the session."""
        self._seat().session.sink.close(4002, "")

    def _seat(self) -> Any:
        room = self.node.node.plane.sessions.rooms.get(self.room)
        return None if room is None else room.find_participant(IDENTITY)

    async def expire(self) -> None:
        """End the grace period of the client's session now."""
        self.node.node.plane.sessions.end(self._seat().session, "timeout")

    # --- the application's server, and other participants ---

    async def token_server(self, mode: str) -> None:
        self.tokens.mode = mode

    async def token_requests(self, total: int) -> None:
        """Wait until the token server has had at least `total` requests."""
        await wait_until(lambda: self.tokens.requests >= total, "requests for a token", pause=0.05)

    async def no_more_token_requests_than(self, total: int) -> None:
        assert self.tokens.requests <= total

    async def issue(self, ttl_seconds: float, age_seconds: float = 0) -> None:
        """Make further tokens that expire in `ttl_seconds`. Their age lengthens the lifetime that a node gives their renewals."""
        self._ttl_seconds, self._age_seconds = ttl_seconds, age_seconds

    async def issue_invitation(self) -> None:
        """Issue the code of an invitation in place of further tokens."""
        self._token = (await self.admin("POST", "/v1/rooms/{room}/invitations", {})).json["code"]

    async def outlive_token(self) -> None:
        """Wait until the token that the application has issued last has expired."""
        expires_at = self._token_expires_at
        await wait_until(lambda: time.time() > expires_at + 1, "the token expires", pause=0.1)

    async def admin(self, method: str, path: str, body: Any = None) -> Any:
        """Call the admin API. `{room}` in the path is the room of this scene."""
        answer = await self.node.ask(path.format(room=self.room), method, body)
        assert answer.status < 300, answer
        return answer

    async def other_joins(self, identity: str = "ben") -> None:
        """Join with another client, past the relay. With `IDENTITY`, that client is the person's second device."""
        self.other = Client(self.node.url, self.node.token(identity, self.room))
        self.stack.push_async_callback(self.other.leave)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self.other.join(self.room, wait=True)

    async def other_leaves(self) -> None:
        await self.other.leave()

    async def move(self) -> None:
        """Move the client to another room."""
        body = {"room": f"{self.room}-next"}
        await self.admin("POST", f"/v1/rooms/{{room}}/participants/{self._seat().peer}/move", body)

    async def has_moved(self) -> None:
        assert self._seat() is None
        self.room += "-next"
        assert self._seat() is not None

    async def other_says(self, size: int) -> None:
        await self.other.say("x" * size)


async def run_scenarios(scenarios: Sequence[Scenario]) -> list[str]:
    """Run all scenarios with both clients at the same time. Return a description of each failure."""
    rooms, wall_clock = count(), time.time

    async def run(scenario: Scenario, node: RunningNode, language: str, create: Callable[[Report], Driver]) -> str:
        async with AsyncExitStack() as stack:
            if language == "JavaScript" and any(step[0] == "shift_clock" for step in scenario.steps):
                create = await stack.enter_async_context(node_process())  # a process has one clock
            scene = Scene(node, f"room-{next(rooms)}", stack)
            await scene._start(create)
            for index, (name, *given) in enumerate(scenario.steps):
                try:
                    await getattr(scene, name)(*given)
                except (AssertionError, ClientError, TimeoutError) as error:
                    return f"{language}: {scenario.name}: step {index} {name}: {error!r} after {scene.reports}"
        return ""

    async with AsyncExitStack() as stack:
        stack.enter_context(patch("time.time", lambda: wall_clock() + _clock_shift.get([0.0])[0]))
        nodes: dict[str, RunningNode] = {}
        for scenario in scenarios:
            if (key := repr(scenario.settings)) not in nodes:
                nodes[key] = await stack.enter_async_context(running_node(**scenario.settings))
        drivers = {"Python": PythonDriver, "JavaScript": await stack.enter_async_context(node_process())}
        runs: list[Coroutine[Any, Any, str]] = [
            run(scenario, nodes[repr(scenario.settings)], *driver)
            for scenario in scenarios
            for driver in drivers.items()
        ]
        return [failure for failure in await asyncio.gather(*runs) if failure]
