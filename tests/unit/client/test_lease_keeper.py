"""Both clients renew and end their leases as leases.json says, in virtual time. busy-node.test.mjs runs the cases in JavaScript.

| step | meaning |
|---|---|
| `call` | the application sends a request |
| `take` | the application claims the lease `wheel` with this `ttlMs`, and gets the number 5 |
| `sees` | the next request at the node; a case lists all of them |
| `reply`, `refuse` | the node answers the last request that it saw, except for a `release` that the client sent by itself |
| `event` | the node sends an event |
| `resume` | the socket breaks, and the reply to the next join has these fields |
| `tells` | the next result or lease event that the application gets; a case lists all of them |
| `shows` | the number under which the client lists `wheel` |
| `pass`, `sleep` | milliseconds pass, with or without timers |
"""

import asyncio
import json
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from harness.simulation import skipping_event_loop
from palaver.client import Client, ClientError, RequestRefused, lease_keeper

from .conftest import Params, Refusal, ScriptedNode, scripted_node

CASES = json.loads(Path(__file__).with_name("leases.json").read_text("utf-8"))
Steps = list[list[Any]]


class Player:
    def __init__(self, node: ScriptedNode, client: Client) -> None:
        self.node, self.client, self.leases = node, client, client.room.leases
        self.seen: list[tuple[int, str, Params]] = []
        self.told: list[tuple[str, Params]] = []
        self.calls: dict[str, asyncio.Task[None]] = {}
        self.slept_ms, self.last_id, self.has_taken = 0, 0, False
        self.seqs = count(11)
        node.answers |= {method: partial(self.record, method) for method in ("claim", "release", "leave")}
        for name in ("leaseTaken", "leaseEnded"):
            client.on(name, lambda event: self.told.append((event.name, dict(event.params))))

    def record(self, method: str, params: Params) -> None:
        self.seen.append((self.node.sockets[-1].last_id, method, params))

    async def call(self, method: str, params: Params) -> None:
        try:
            self.told.append(("answered", await self.client.call(method, params)))
        except ClientError as error:
            self.told.append(("refused", {"reason": error.reason if isinstance(error, RequestRefused) else None}))

    async def play(self, steps: Steps) -> None:  # noqa: PLR0912
        for step in steps:
            socket = self.node.sockets[-1]
            match step:
                case ["call", method, params]:
                    self.calls[method] = asyncio.create_task(self.call(method, params))
                case ["take", ttl_ms]:
                    asked = {"name": "wheel", "ttlMs": min(ttl_ms or 6000, 6000)}
                    await self.play([["call", "claim", {"name": "wheel", "ttlMs": ttl_ms}], ["sees", "claim", asked]])
                    await self.play([["reply", {"number": 5}], ["tells", "answered", {"number": 5}]])
                    self.has_taken = True
                case ["sees", method, params]:
                    id, *request = self.seen.pop(0)
                    assert request == [method, params]
                    self.last_id = id if method in self.calls else self.last_id
                case ["reply", result]:
                    socket.reply(self.last_id, result)
                case ["refuse", reason, retry]:
                    socket.reply(self.last_id, Refusal(reason, retry))
                case ["event", name, params]:
                    socket.event(name, next(self.seqs), **params)
                case ["resume", changes]:
                    self.node.join_reply = {"resumed": True, **changes}
                    socket.cut()
                case ["tells", name, params]:
                    assert self.told.pop(0) == (name, params)
                case ["shows", number]:
                    assert not self.has_taken or self.leases.holds("wheel", 5) == (number == 5)
                    assert [lease.number for lease in self.client.room.leases.values()] == ([number] if number else [])
                case ["pass", ms]:
                    await asyncio.sleep(ms / 1000)
                case ["sleep", ms]:
                    self.slept_ms += ms
                case _:
                    pytest.fail(f"unknown step {step}")
            if step[0] not in ("sees", "tells", "shows"):
                await asyncio.sleep(1e-6)  # virtual time advances once all messages have arrived


@pytest.mark.parametrize("name", CASES)
def test_python_client_passes_the_shared_lease_scenarios(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scene() -> None:
        loop = asyncio.get_running_loop()
        async with scripted_node() as node, node.client() as client:
            await client.join("r")
            player = Player(node, client)
            monkeypatch.setattr(lease_keeper, "now_ms", lambda: 1000 * loop.time() + player.slept_ms)
            await player.play(CASES[name])
            assert (player.seen, player.told) == ([], [])

    skipping_event_loop.run(scene())
