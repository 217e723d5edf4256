"""The promises of a cluster between two machines with two workers each, by gossip and over NATS."""

import asyncio
import os
import signal
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_SETTINGS, ask
from harness.processes.formation import poll_until_formed
from harness.processes.process import NodeProcess, serving_process
from harness.services.nats import needs_nats
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.client import Client, RequestRefused, connect
from palaver.cluster import Authority

pytestmark = pytest.mark.default_timeouts

ROOM_COUNT = 16


def rooms(machine: NodeProcess) -> list[dict[str, Any]]:
    return [room for room in ask(machine.http, "/v1/rooms?cluster=true").json["rooms"] if room["id"] != "lobby"]


def placements(machine: NodeProcess) -> list[str]:
    """Return the machines of owner and successor of each room, such as "ab", or "a" for a room without a replica."""
    return ["".join(room[role]["name"][0] for role in ("node", "successor") if role in room) for room in rooms(machine)]


@pytest.mark.parametrize("transport", [*for_soak("gossip"), pytest.param("nats", marks=needs_nats)], indirect=True)
async def test_rooms_survive_the_drain_of_one_machine_and_the_loss_of_the_other(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    authority = Authority.create(tmp_path / "authority", "palaver")
    async with AsyncExitStack() as stack:

        def start(name: str, *flags: str) -> NodeProcess:
            (tmp_path / name).mkdir()
            token = authority.invite(name=name, ttl_seconds=3_600, workers=2).token()
            settings = f"{ADMIN_SETTINGS}[cluster]\nenabled = true\nport = 0\ninvitation = '{token}'\n"
            return stack.enter_context(serving_process(tmp_path / name, settings, "--workers", "2", *transport, *flags))

        async def join(machine: NodeProcess, identity: str, room: str) -> Client:
            client = await stack.enter_async_context(connect(machine.url, machine.token(identity, "owner")))
            await client.join(room)
            return client

        async def wait_for_placements(*expected: str) -> None:
            await wait_until(
                lambda: sum(placement in expected for placement in placements(a)) == ROOM_COUNT,
                lambda: f"{placements(a)} are all in {expected}",
                pause=0.05,
            )

        a = start("a")
        seeds = () if transport else ("--join", a.where["workers"][0]["gossip"])
        b = start("b", "--set", "gateway.worker_replicas=false", *seeds)
        poll_until_formed(lambda: [a, b])
        assert ask(a.http, "/v1/cluster").json["voters"] == ["a"]
        hosts = [await join(a, f"host-{number}", f"room-{number}") for number in range(ROOM_COUNT)]
        peers = [host.room.you.id for host in hosts]
        await wait_for_placements("ab", "ba")

        assert ask(a.http, "/v1/drain", "POST", {"deadlineS": 0.2}).status == 200
        await wait_until(lambda: all((host.url, host.state) == (b.url, "joined") for host in hosts))
        await wait_for_placements("b")
        assert ask(a.http, "/v1/undrain", "POST").status == 200
        await wait_for_placements("ba")

        assert ask(b.http, "/v1/bans", "POST", {"identity": "banned"}).status == 201
        numbers = [(await host.call("claim", name="first"))["number"] for host in hosts]
        await asyncio.gather(*(host.call("lockRoom") for host in hosts))
        for pid in (*(worker["pid"] for worker in b.where["workers"]), b.process.pid):
            os.kill(pid, signal.SIGKILL)

        await wait_until(lambda: all((host.url, host.state) == (a.url, "joined") for host in hosts))
        assert [host.room.you.id for host in hosts] == peers
        await wait_for_placements("aa")
        assert all(room["locked"] for room in rooms(a))
        for host, number in zip(hosts, numbers, strict=True):
            assert (await host.call("claim", name="second"))["number"] > number
        with pytest.raises(RequestRefused) as refused:
            await join(a, "banned", "another room")
        assert refused.value.reason == "banned"
