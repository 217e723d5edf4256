"""The returns after which devices need consent, in virtual time. absence.test.mjs runs the same cases in JavaScript.

| step of absences.json | meaning |
|---|---|
| `join` | the client is in the room again, with these differences from its first join and these peers |
| `arrives` | a peer joins; a peer id is an identity and a number |
| `offline` | the client runs and reconnects for so many seconds |
| `wall`, `monotonic` | the clocks jump by so many seconds; `isSocketDead` if no heartbeat is answered afterwards |
"""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from harness.simulation import skipping_event_loop
from palaver.client import Client, ConnectionLost, Event, Room

CASES = json.loads(Path(__file__).with_name("absences.json").read_text("utf-8"))


def peer(id: str) -> dict[str, str]:
    return {"peer": id, "identity": id.split()[0], "role": "participant"}


def join_reply(room: str = "garden", you: str = "me", epoch: int = 1, audience: int = 0, peers: Any = ()) -> Any:
    details = {"id": room, "epoch": epoch, "locked": False, "audience": audience}
    return {"you": peer(you), "room": details, "peers": [peer(id) for id in peers], "producers": []}


@pytest.mark.parametrize("name", CASES)
def test_python_client_reports_the_shared_absences(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    case, jumps = CASES[name], {"wall": 0, "monotonic": 0}

    async def heartbeat(method: str, params: Any, seconds: float) -> dict[str, Any]:
        if case["steps"][-1].get("isSocketDead"):
            raise ConnectionLost(1006)
        return {"serverTime": 0}

    async def scene() -> None:
        now, client = asyncio.get_running_loop().time, Client("ws://127.0.0.1/v1", "token")
        clocks = SimpleNamespace(time=lambda: now() + jumps["wall"], monotonic=lambda: now() + jumps["monotonic"])
        monkeypatch.setattr("palaver.client.absence.time", clocks)
        monkeypatch.setattr(client._session, "call", heartbeat)
        monkeypatch.setattr(skipping_event_loop, "SETTLE_SECONDS", 0)
        session, room = client._session, Room(join_reply(**case.get("start", {"peers": ["ben 1"]})))
        session.room, session.state = room, "joined"
        watch = asyncio.create_task(client.wait_for_absence())
        for step in case["steps"]:
            await asyncio.sleep(1)
            assert not watch.done()
            if "join" in step:
                room.replace(join_reply(**step["join"]))
                session.state = "joined"
                client.emit(Event("rejoined", {}))
            if "arrives" in step:
                session._emit(Event("peerJoined", peer(step["arrives"])))
            if "offline" in step:
                session.state = "reconnecting"
                await asyncio.sleep(step["offline"])
            for clock in jumps:
                jumps[clock] += step.get(clock, 0)
        await asyncio.sleep(1)
        session.end(None)
        assert await watch == case.get("reason")

    skipping_event_loop.run(scene())
