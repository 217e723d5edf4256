"""Requests between participants: matching of answers, failures and the concurrency limit."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from palaver.client import ConnectionLost, Event, PeerRefused, SessionLost
from palaver.client.peer_requests import ANSWER_TOPIC, MAX_CONCURRENT_ANSWERS, REQUEST_TOPIC, PeerRequests
from palaver.client.room import Peer


class Hall:
    """What a client sees of its room."""

    peers = {name: Peer(name, name) for name in ("ada", "ben", "cleo")}


class Wire:
    """Takes what a client sends, and has it hear what others say."""

    def __init__(self) -> None:
        self.asking = PeerRequests(self.send)
        self.sent: list[tuple[str, dict[str, Any]]] = []

    async def send(self, method: str, params: dict[str, Any], seconds: float | None) -> dict[str, Any]:
        assert method == "sendMessage"
        self.sent.append((params["topic"], params["data"]))
        return {}

    def hear(self, topic: str, data: Any, peer: str = "ben") -> bool:
        return self.asking.handle_event(Hall, Event("message", {"topic": topic, "from": peer, "data": data}))  # type: ignore[arg-type]

    async def ask(self) -> asyncio.Task[Any]:
        asked = asyncio.create_task(self.asking.ask(Hall, "ben", "add", [1], 60.0))  # type: ignore[arg-type]
        while not self.sent:
            await asyncio.sleep(0)
        return asked


async def test_rpc_between_participants_accepts_only_the_answer_of_the_addressed_peer() -> None:
    wire = Wire()
    asked = await wire.ask()
    ((topic, question),) = wire.sent
    assert (topic, question["method"], question["params"]) == (REQUEST_TOPIC, "add", [1])
    for data, peer in (
        ({"id": question["id"], "result": 0}, "cleo"),
        ({"id": "another", "result": 0}, "ben"),
        ({"result": 0}, "ben"),
        ("text", "ben"),
        ({"id": question["id"], "result": 7}, "ben"),
        ({"id": question["id"], "result": 8}, "ben"),
    ):
        assert wire.hear(ANSWER_TOPIC, data, peer), "nobody else hears of it"
    assert await asked == 7


@pytest.mark.parametrize(
    ("happens", "error"),
    [
        (lambda wire: wire.asking.handle_event(Hall, Event("peerLeft", {"peer": "ben"})), PeerRefused),
        (lambda wire: wire.asking.handle_event(Hall, Event("rejoined", {})), SessionLost),
        (lambda wire: wire.asking.close(ConnectionLost(1000)), ConnectionLost),
    ],
)
async def test_unanswered_rpc_between_participants_fails_instead_of_hanging(
    happens: Callable[[Wire], object], error: type[Exception]
) -> None:
    wire = Wire()
    asked = await wire.ask()
    assert not wire.asking.handle_event(Hall, Event("peerLeft", {"peer": "cleo"}))  # type: ignore[arg-type]
    assert not asked.done()
    happens(wire)
    with pytest.raises(error):
        await asked


async def test_client_refuses_rpcs_from_other_participants_above_its_concurrency_limit() -> None:
    wire, over = Wire(), asyncio.Event()
    wire.asking.handlers["wait"] = lambda params, peer: over.wait()
    for number in range(MAX_CONCURRENT_ANSWERS + 2):
        wire.hear(REQUEST_TOPIC, {"id": str(number), "method": "wait"})
    while len(wire.sent) < 2:
        await asyncio.sleep(0)
    assert {data["error"]["reason"] for _, data in wire.sent} == {"limit"}
    over.set()
    await asyncio.wait(wire.asking.answer_tasks)
    assert sum(data.get("result") is True for _, data in wire.sent) == MAX_CONCURRENT_ANSWERS
