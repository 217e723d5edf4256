"""Both clients come back in the same way: reconnection.json says how, whatever the language.

A case has the requests that its nodes get, in order: joins, unless `asked` says otherwise. Each has what the node `sees` (a part
of the params; null: left out), then the `answer` (what differs from an ordinary reply), a refusal, a close or silence, and what
the node does `then`. `tells` is what the client tells after its first join; where it asks for an echo, the answer to that first.
`socket` is the number of the node's connection on which a request must arrive. An entry with `codes` is a case for each close
code or reason. With `wait`, the client joins with that option.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness.networks.unreachable_addresses import refusing_address
from harness.programs.npm import needs_websocket, node_command
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client, ClientError, ConnectionLost, RequestRefused, SessionLost
from palaver.client import reconnector as reconnector_module

from .conftest import Answer, NoWait, Params, Refusal, ScriptedNode, scripted_node

RUNNER = Path(__file__).parents[2] / "harness/clients/js_client.mjs"
OWN = ("changed", "snapshot")
"""Events of the TypeScript client that have no counterpart."""
Told = tuple[str, Params]
Driver = Callable[[str, bool, bool], AsyncIterator[Told]]
"""Joins at a URL, asks for an echo if it is to, and tells: the answer first, then all that happens."""


def each_case() -> Iterator[dict[str, Any]]:
    for case in json.loads(Path(__file__).with_name("reconnection.json").read_text("utf-8")):
        for code, why in case.pop("codes", {"": ""}).items():
            text = json.dumps(case).replace('"{code}"', code)  # a number
            yield json.loads(text.replace("{code}", code).replace("{why}", why))


CASES = [*each_case()]


async def python_client(url: str, asks: bool, wait: bool) -> AsyncIterator[Told]:
    client = Client(url, "token", chance=NoWait())
    try:
        await client.join("r", wait=wait)
        if asks:
            yield await answer(client)
        async for event in client.events():
            yield event.name, dict(event.params)
    except ConnectionLost as error:
        yield "closed", {"code": error.code}
    except RequestRefused as error:
        yield "closed", {"reason": error.reason}
    except ClientError:
        yield "closed", {}
    finally:
        await client.leave()


async def answer(client: Client) -> Told:
    try:
        return "answered", await client.call("echo", x=1, seconds=5)
    except RequestRefused as error:
        return "refused", {"reason": error.reason}
    except SessionLost:
        return "refused", {"reason": "rejoined"}


@asynccontextmanager
async def typescript_clients() -> AsyncIterator[Driver]:
    """One process for all, one after the other."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*node_command(), RUNNER, stdin=pipe, stdout=pipe)
    assert process.stdin and process.stdout
    stdin, stdout = process.stdin, process.stdout

    async def told() -> Told:
        name, params = json.loads(await stdout.readline())
        return name, params

    async def client(url: str, asks: bool, wait: bool) -> AsyncIterator[Told]:
        stdin.write(json.dumps({"url": url, "asks": asks, "wait": wait}).encode() + b"\n")
        names = set()
        try:
            while True:
                name, params = await told()
                names.add(name)
                if name not in OWN:
                    yield name, params
        finally:
            stdin.write(b"\n")
            while (last := await told())[0] != "left":
                names.add(last[0])
            assert last[1] == {"ears": 0}
            assert "answered" not in names or "changed" in names, "what a reply changes is drawn at once"

    try:
        yield client
    finally:
        stdin.close()
        assert await asyncio.wait_for(process.wait(), TIMEOUT_SECONDS) == 0


class Part:
    """What one node of a case does, request by request."""

    def __init__(self, node: ScriptedNode, requests: list[Params]) -> None:
        self.node, self.requests = node, requests
        self.wrong: list[str] = []
        node.answers |= {method: partial(self.answer, method) for method in ("join", "echo")}

    def answer(self, method: str, params: Params) -> Answer:
        if not self.requests or self.requests[0].get("asked", "join") != method:
            self.wrong.append(f"{method} is not expected: {params}")
            return None
        part, socket = self.requests.pop(0), self.node.sockets[-1]
        self.wrong += [
            f"{name} is {params.get(name)}" for name, value in part.get("sees", {}).items() if params.get(name) != value
        ]
        if part.get("socket", number := len(self.node.sockets) - 1) != number:
            self.wrong.append(f"{method} has arrived on socket {number}")
        for step in part.get("then", ()):
            asyncio.get_running_loop().call_soon(self.do, step)  # after the reply
        if "refuse" in part:
            return Refusal(**part["refuse"])
        if "close" in part:
            socket.close(part["close"], part["reason"])
            return None
        if part.get("silent"):
            return None
        return params if method == "echo" else self.node.join(**part.get("answer", {}))

    def do(self, step: Params) -> None:
        socket = self.node.sockets[-1]
        match step:
            case {"event": name, "params": params}:
                socket.send({"jsonrpc": "2.0", "method": name, "params": params})
            case {"raw": text}:
                socket.raw(text.encode())
            case {"close": code}:
                socket.close(code, step.get("reason", ""))
            case {"cut": True}:
                socket.cut()


async def play(case: dict[str, Any], client: Driver) -> None:
    async with AsyncExitStack() as stack:
        nodes = {name: await stack.enter_async_context(scripted_node()) for name in ("home", "other")}
        text = json.dumps(case).replace("{nowhere}", refusing_address())
        for name, node in nodes.items():
            text = text.replace(f"{{{name}}}", node.url)
            node.join_reply = {"producers": []}
        case = json.loads(text)
        parts = [Part(node, case.get(name, [])) for name, node in nodes.items()]
        events = client(nodes["home"].url, "echo" in text, case.get("wait", False))
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(events) as told:
                for name, params in case["tells"]:
                    seen, detail = await anext(told)
                    assert (seen, {key: detail.get(key) for key in params}) == (name, params)
        finally:
            assert [wrong for part in parts for wrong in part.wrong] == []
        assert [request for part in parts for request in part.requests] == []


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["case"])
async def test_python_client_passes_the_shared_reconnection_scenarios(
    case: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconnector_module, "STAGGER_SECONDS", 10.0)  # as in js_client.mjs
    monkeypatch.setattr(reconnector_module, "RETRY_SECONDS", 0.01)
    await play(case, python_client)


@pytest.mark.slow
@needs_websocket
async def test_typescript_client_passes_the_shared_reconnection_scenarios(subtests: pytest.Subtests) -> None:
    async with typescript_clients() as client:
        for case in CASES:
            with subtests.test(case["case"]):
                await play(case, client)
