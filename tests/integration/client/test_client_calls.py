"""Order, size, timeouts and errors of `say` and `ask` in both clients, with a real node that has the default limits."""

import asyncio
import math
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from harness.processes.node import running_node
from harness.programs.npm import needs_websocket, node_command
from palaver.client import Client, Peer, PeerRefused, RequestRefused, connect
from palaver.protocol.methods.conversation import MAX_DATA
from palaver.server import Admin, AdminError

Pair = tuple[Client, Client]


@pytest.fixture(params=["json", "msgpack"])
async def pair(request: pytest.FixtureRequest) -> AsyncIterator[Pair]:
    async with (
        running_node(media={"embedded": False}) as node,
        connect(node.url, node.token("ada"), encoding=request.param, reconnect=False) as ada,
        connect(node.url, node.token("ben"), encoding=request.param, reconnect=False) as ben,
    ):
        await ben.join("hall")
        await ada.join("hall")
        ben.answer("echo", lambda params, peer: params)
        yield ada, ben


@pytest.mark.skipif(sys.version_info < (3, 12), reason="needs eager tasks")
async def test_handlers_and_listeners_start_in_the_order_of_the_calls(pair: Pair) -> None:
    (ada, ben), started = pair, []

    async def drive(params: str, peer: Peer) -> None:
        started.append(params)
        async with asyncio.timeout(5):  # needs a task of its own
            await asyncio.sleep(0)

    ben.answer("drive", drive)
    ben.answer("turn", lambda params, peer: started.append(params))
    ben.on("message", lambda event: started.append(event["data"]))
    peer = ben.room.you.id
    for _ in range(5):
        await asyncio.gather(ada.ask(peer, "drive", "start"), ada.ask(peer, "turn", "left"), ada.say("stop"))
    await ada.ask(peer, "echo")
    assert started == ["start", "left", "stop"] * 5


async def test_burst_of_asks_to_an_instant_handler_succeeds(pair: Pair) -> None:
    ada, ben = pair
    assert await asyncio.gather(*(ada.ask(ben.room.you.id, "echo", number) for number in range(300))) == [*range(300)]


async def test_oversized_message_fails_at_the_limit_of_the_node_and_delays_no_other(pair: Pair) -> None:
    ada, ben = pair
    largest = ["é\n\ud800", 1e21, "x" * (MAX_DATA - 19)]
    oversized = (ada.say([*largest[:2], "x" * (MAX_DATA - 18)]) for _ in range(200))
    async with asyncio.timeout(5):
        *errors, id = await asyncio.gather(*oversized, ada.say(largest), return_exceptions=True)
    assert ({getattr(error, "reason", None) for error in errors}, type(id)) == ({"too_large"}, str)
    with pytest.raises(RequestRefused, match=r"^echo: a message can have at most 16384 bytes"):
        await ada.ask(ben.room.you.id, "echo", largest)


async def test_repeated_refusals_do_not_close_the_socket(pair: Pair) -> None:
    ada, ben = pair
    for _ in range(12):
        with pytest.raises(RequestRefused, match="forbidden"):
            await ada.call("kickUser", peer=ben.room.you.id)
        with pytest.raises(RequestRefused, match="too_large"):
            await ada.call("updatePeer", attributes={str(key): "x" * 1000 for key in range(17)})
        with pytest.raises(RequestRefused, match="invalid_params"):
            await ada.say("nobody", to=[])
    await ada.say("still here")


async def test_errors_name_what_the_caller_wrote(pair: Pair) -> None:
    ada, ben = pair
    peer = ben.room.you.id
    with pytest.raises(TypeError, match=r"^echo: params\.a is of type set"):
        await ada.ask(peer, "echo", {"a": {1}})
    with pytest.raises(TypeError, match="say: `to` takes a list"):
        await ada.say("hello", to=peer)
    ben.answer("class", lambda params, peer: dataclass(type("Point", (), {"__annotations__": {"x": int}})))
    with pytest.raises(PeerRefused, match="the answer failed"):
        await ada.ask(peer, "class", seconds=2)


async def test_subclasses_of_text_and_numbers_arrive_as_their_values_without_a_timeout(pair: Pair) -> None:
    ada, ben = pair
    text, real, whole = (type("Sub", (type(value),), {})(value) for value in ("a", 1.5, 2))
    sent: Any = {text: [text, real, whole]}
    assert await ada.ask(ben.room.you.id, "echo", sent, seconds=math.inf) == {"a": ["a", 1.5, 2]}


async def test_python_clients_work_with_an_infinite_timeout() -> None:
    async with (
        running_node(media={"embedded": False}) as node,
        connect(node.url, node.token("ada"), timeout=math.inf) as ada,
    ):
        await ada.join("hall")
        await ada.say("hello")
        await ada.call("claim", name="wheel")
        with pytest.raises(AdminError):
            await asyncio.to_thread(Admin(node.http, "wrong", timeout=math.inf).rooms)


@needs_websocket
async def test_calls_of_the_typescript_client() -> None:
    async with running_node(media={"embedded": False}) as node:
        arguments = Path(__file__).with_name("calls.mjs"), node.url, node.token("ada"), node.token("ben")
        process = await asyncio.create_subprocess_exec(*node_command(), *arguments)
        assert await process.wait() == 0
