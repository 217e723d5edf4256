"""Real nodes with a stall meter, and the callers of their interfaces."""

import asyncio
import json
import signal
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from urllib.parse import quote
from uuid import uuid4

import aiohttp
import msgspec
from google.protobuf import json_format, message_factory
from google.protobuf.descriptor import MethodDescriptor

from benches.common.server import PEERS
from benches.interfaces.stall_meter import shared_stall
from benches.program import WorkMissing
from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.clients.operator import ADMIN_SETTINGS, OPERATOR
from harness.livekit.server_api import server_token
from harness.processes.command import clean_environ
from harness.processes.formation import poll_until_formed
from harness.processes.process import TOLERATES_STALLS, NodeProcess, write_settings
from harness.processes.settings import KEY_ID
from harness.programs.npm import node_command
from palaver.cli.bench.server_process import ServerProcess

SETTINGS: Final = """
[gateway]
ping_ms = 300_000  # pings would blur the CPU time of short requests
[limits]
room_participants = 2000
requests_per_second = 1_000_000
request_burst = 1_000_000
told_bytes_per_second = 1_000_000_000
told_burst_bytes = 1_000_000_000
received_bytes_per_second = 1_000_000_000
received_burst_bytes = 1_000_000_000
[doors]
livekit = true
[anonymous]
origins = ["*"]
names_per_address = 100_000
messages_per_second = 100_000
[cluster]
enabled = true
port = 0
"""
MEDIA: Final = ("media.embedded=true", "media.port=0", "media.addresses=127.0.0.1")
FOLLOWERS: Final = {
    "Python": (sys.executable, "-m", "benches.interfaces.follower"),
    "TypeScript": (*node_command(), str(Path(__file__).with_name("follower.mjs"))),
}
METADATA: Final = json.dumps({"title": "Réunion d’équipe 週次会議 🎉", "tags": [str(uuid4()) for _ in range(4)]})
CONCURRENCY: Final = 16
"""Number of requests in flight while a node is filled."""


def new_name() -> str:
    return f"{uuid4()} Größenwahn/会議 №7"


async def for_each[T](items: Iterable[T], action: Callable[[T], Awaitable[object]]) -> None:
    remaining = iter(items)

    async def work() -> None:
        for item in remaining:
            await action(item)

    await asyncio.gather(*(work() for _ in range(CONCURRENCY)))


class Person:
    """Client that skips events without decoding them, so that one process can hold thousands."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse[bool]) -> None:
        self.socket, self.identity, self.peer, self.track = socket, new_name(), "", str(uuid4())
        self._replies: asyncio.Queue[str] = asyncio.Queue()
        self.reader = asyncio.create_task(self._read())

    async def _read(self) -> None:
        async for message in self.socket:
            if '"method"' not in message.data[:32]:
                self._replies.put_nowait(message.data)
        self._replies.put_nowait('{"error": "the socket has closed"}')

    async def call(self, method: str, **params: Any) -> dict[str, msgspec.Raw]:
        await self.socket.send_json({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        reply = msgspec.json.decode(await self._replies.get(), type=dict[str, msgspec.Raw])
        if "error" in reply:
            raise WorkMissing(f"{method}: {bytes(reply['error']).decode()}")
        return msgspec.json.decode(reply["result"], type=dict[str, msgspec.Raw])


class Deployment:
    """Cluster whose first node gets all requests. Every call raises WorkMissing if it is refused."""

    def __init__(self, stack: AsyncExitStack, receiver: WebhookReceiver, nodes: int, settings: Sequence[str]) -> None:
        self.receiver = receiver
        self.folder = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-")))
        self.nodes: list[NodeProcess] = []
        self.stalls: list[memoryview[float]] = []
        for number in range(nodes):
            self._start_node(stack, self.folder / str(number), settings)
        poll_until_formed(lambda: self.nodes)
        self.node = self.nodes[0]
        self.processes = ServerProcess(*(node.process.pid for node in self.nodes))
        self.http = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))
        self.followers: dict[str, asyncio.subprocess.Process] = {}
        self.routes: dict[str, tuple[str, str]] = {}
        """Method and path of each operation in the node's OpenAPI document."""
        self.people: list[Person] = []

    def _start_node(self, stack: AsyncExitStack, folder: Path, settings: Sequence[str]) -> None:
        folder.mkdir()
        (stall := folder / "stall").write_bytes(bytes(8))
        own = f"[recording]\nfolder = '{folder}/recordings'"
        command: list[str | Path] = [sys.executable, "-m", "benches.interfaces.stall_meter", stall, "serve", "--json"]
        command += ["--config", write_settings(folder, ADMIN_SETTINGS + SETTINGS + own), "--state-dir", folder]
        command += ["--port", "0", "--http-port", "0", *(f"--set={setting}" for setting in (*MEDIA, *settings))]
        command += ["--join", self.nodes[0].where["gossip"]] if self.nodes else []
        PEERS.mkdir(parents=True, exist_ok=True)
        log = PEERS / f"interfaces-{folder.name}.log"
        node = stack.enter_context(NodeProcess(command, environment=clean_environ(**TOLERATES_STALLS), log=log))
        node.process.send_signal(signal.SIGUSR2)
        self.nodes.append(node)
        self.stalls.append(shared_stall(stall))

    async def fetch(self, method: str, url: str, **options: Any) -> bytes:
        async with self.http.request(method, url, **options) as response:
            body = await response.read()
        if not response.ok:
            raise WorkMissing(f"{method} {url}: {response.status} {body[:300].decode(errors='replace')}")
        return body

    async def admin(self, operation: str, values: dict[str, str], fields: dict[str, Any]) -> Any:
        """Call the admin API. `values` fill the path, and `fields` are the query of a GET, or else the body."""
        method, path = self.routes[operation]
        url = self.node.http + path.format_map({name: quote(value, safe="") for name, value in values.items()})
        options = {"params" if method == "GET" else "json": fields or None}
        return msgspec.json.decode(await self.fetch(method, url, headers=OPERATOR, **options))

    async def twirp(self, method: MethodDescriptor, encoding: str, fields: dict[str, Any]) -> bytes:
        request = json_format.ParseDict(fields, message_factory.GetMessageClass(method.input_type)())
        body = json_format.MessageToJson(request).encode() if encoding == "json" else request.SerializeToString()
        room = {"room": fields["room"], "destinationRoom": fields.get("destination_room")} if "room" in fields else {}
        grants = dict.fromkeys(("roomCreate", "roomList", "roomAdmin", "roomRecord", "ingressAdmin"), True)
        headers = {
            "Authorization": f"Bearer {server_token(**grants, **room)}",
            "Content-Type": f"application/{encoding}",
        }
        gateway = self.node.url.replace("ws", "http", 1).removesuffix("/v1")
        url = f"{gateway}/twirp/{method.containing_service.full_name}/{method.name}"
        return await self.fetch("POST", url, data=body, headers=headers)

    async def join(self, room: str, token: str = "") -> Person:
        """Join a room with a microphone."""
        person = Person(await self.http.ws_connect(self.node.url, protocols=["palaver.v1"], max_msg_size=0))
        self.people.append(person)
        track = {"id": person.track, "transport": "t", "kind": "audio", "source": "microphone"}
        profile = {"name": "Zoë Müller-Łukasiewicz 山田", "attributes": {"lk.metadata": METADATA}, "producers": [track]}
        result = await person.call("join", room=room, token=token or self.node.token(person.identity), **profile)
        person.peer = msgspec.json.decode(result["you"])["peer"]
        return person

    async def command(self, *arguments: str) -> None:
        """Run `palaver` as on the machine of the first node."""
        environment = clean_environ(PALAVER_STATE_DIR=str(self.folder / "0"))
        command, pipe = (sys.executable, "-m", "palaver.cli", *arguments), asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(*command, env=environment, stdout=pipe, stderr=pipe)
        output, errors = await process.communicate()
        if process.returncode:
            raise WorkMissing(f"palaver {arguments[0]} ended with {process.returncode}: {(errors or output).decode()}")

    async def tell(self, language: str, *command: object) -> None:
        """Let a follower execute a command."""
        follower = self.followers[language]
        assert follower.stdin and follower.stdout
        follower.stdin.write(json.dumps(command).encode() + b"\n")
        if not await follower.stdout.readline():
            raise WorkMissing(f"the {language} client has failed at {command[0]}")

    async def settle(self) -> None:
        """Wait until the nodes have done the work that follows their replies, such as writes of events."""
        while True:
            began, used = time.monotonic(), self.cpu_seconds()
            await asyncio.sleep(0.015)
            if self.cpu_seconds() - used < 0.1 * len(self.nodes) * (time.monotonic() - began):
                return

    def cpu_seconds(self) -> float:
        if (seconds := self.processes.cpu_seconds()) is None:
            raise WorkMissing(f"a node has ended; its log is in {PEERS}")
        return seconds

    def take_stall(self) -> float:
        """Return the longest stall of any node since the previous call, in seconds."""
        longest = max(stall[0] for stall in self.stalls)
        for stall in self.stalls:
            stall[0] = 0.0
        return longest


@asynccontextmanager
async def running_deployment(nodes: int, webhook_format: str) -> AsyncIterator[Deployment]:
    """Run nodes during the block. Without a `webhook_format`, they only store their events."""
    async with AsyncExitStack() as stack:
        receiver = await stack.enter_async_context(webhook_receiver())
        webhooks = (f"webhooks.urls={receiver.url}", f"webhooks.key={KEY_ID}", f"webhooks.format={webhook_format}")
        deployment = Deployment(stack, receiver, nodes, webhooks if webhook_format else ())
        await stack.enter_async_context(deployment.http)
        for language, command in FOLLOWERS.items():
            pipe = asyncio.subprocess.PIPE
            follower = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
            stack.push_async_callback(follower.wait)
            stack.callback(follower.kill)
            deployment.followers[language] = follower
            await deployment.tell(language, "receive", 0)
        schema = json.loads(await deployment.fetch("GET", f"{deployment.node.http}/v1/openapi.json", headers=OPERATOR))
        for path, methods in schema["paths"].items():
            deployment.routes |= {about["operationId"]: (method.upper(), path) for method, about in methods.items()}
        yield deployment
