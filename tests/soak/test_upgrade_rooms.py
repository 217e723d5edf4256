"""Rooms in a cluster with a node of an earlier release: a large one, many in several zones and regions, and calls across nodes.

    pytest tests/soak/test_upgrade_rooms.py                 # the last release
    FROM=HEAD~50 pytest tests/soak/test_upgrade_rooms.py    # any later commit

`make upgrade-test` runs these tests, which take too long for CI.
"""

import asyncio
import sys
from collections import Counter
from contextlib import AsyncExitStack, suppress
from itertools import count
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from harness.clients.raw_client import connected_client, joined_client
from harness.processes.cluster import ClusterNode, ProcessCluster, kill_together, process_cluster
from harness.releases.earlier_release import chosen_release, earlier_python, is_refused
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.spanning_rooms import FPS, exchange_video, media_nodes, wait_for_video
from harness.rtc.video_measurements import NATIVE, without_ice_timeout
from harness.suite.waiting import poll_until, wait_until
from palaver.client import Client, ClientError, RequestRefused, connect
from palaver.cluster.rooms.media.hosted_media import OWNERLESS_SECONDS
from palaver.rtc.patterns import TestTone

RELEASE = chosen_release()
PEOPLE = 240
"""Number of participants besides the host, enough for an audience that gets batches."""
LISTED = 5
MESSAGES = 40
SETTINGS = "[limits]\naddress_factor = 1000\n"

pytestmark = [
    pytest.mark.release,
    pytest.mark.timeout(1_800),
    pytest.mark.skipif(is_refused(RELEASE), reason="nodes of that release are refused"),
    pytest.mark.default_timeouts,
]


def open_room(cluster: ProcessCluster, owner: str, successor: str) -> str:
    """Open rooms until one has this owner and this successor, and return its name."""
    node = cluster.nodes["a"]
    for room in map("hall-{}".format, count()):
        node.post(f"/v1/rooms/{room}/open")
        view = poll_until(lambda room=room: "successor" in (view := node.get(f"/v1/rooms/{room}")) and view)
        if (view["node"]["name"], view["successor"]["name"]) == (owner, successor):
            return room
    raise AssertionError("the names never end")


@pytest.mark.parametrize(("owner", "successor"), [("a", "b"), ("a", "c"), ("c", "a")])
async def test_a_large_room_loses_no_message_in_a_mixed_version_cluster(
    tmp_path: Path, owner: str, successor: str
) -> None:
    earlier = earlier_python(RELEASE)
    with process_cluster(tmp_path) as cluster:
        listed = ("--set", f"rooms.listed_peers={LISTED}")
        for name in "ab":
            cluster.start(name, *listed, more=SETTINGS)
        cluster.start("c", *listed, more=SETTINGS, python=earlier)
        room = open_room(cluster, owner, successor)
        async with AsyncExitStack() as stack:

            async def join(name: str, identity: str, role: str = "participant") -> Client:
                node = cluster.nodes[name].running
                client = await stack.enter_async_context(connect(node.url, node.token(identity, role=role)))
                await client.join(room)
                return client

            host = await join(successor, "host", role="owner")
            received: list[list[int]] = []
            for number in range(PEOPLE):
                received.append(numbers := [])
                guest = await join("abc"[number % 3], f"guest-{number}")
                guest.on("message", lambda event, numbers=numbers: numbers.append(event["data"]))
            assert len(guest.room.peers) == LISTED

            for number in range(MESSAGES):
                await host.say(number, topic="chat")
                if number == MESSAGES // 2:
                    cluster.nodes[owner].process.kill()
                await asyncio.sleep(0.05)  # keeps the host below its rate limit
            await wait_until(lambda: all(len(numbers) >= MESSAGES for numbers in received), "all messages arrive", 90)
            assert received == [[*range(MESSAGES)]] * PEOPLE


@pytest.mark.parametrize("partition", ["serve", "refuse"])
async def test_a_lease_and_a_lock_hold_throughout_a_rolling_upgrade(tmp_path: Path, partition: str) -> None:
    with process_cluster(tmp_path, "", "--set", f"rooms.partition={partition}") as cluster:
        for name in "abc":
            cluster.start(name, more=SETTINGS, python=earlier_python(RELEASE))
        a, b, c = (node.running for node in cluster.nodes.values())

        def upgrade_all() -> None:
            for name, before in [*cluster.nodes.items()]:
                before.running.stop()
                gateway, gossip = urlsplit(before.running.url).port, before.gossip.rpartition(":")[2]
                cluster.start(name, "--port", str(gateway), "--set", f"cluster.port={gossip}", more=SETTINGS)

        async with connect(a.url, a.token("host", role="owner")) as host, connect(b.url, b.token("rival")) as rival:
            await host.join("cockpit")
            await rival.join("cockpit")
            await host.call("lockRoom")
            number = (await host.call("claim", name="wheel", ttlMs=3_600_000))["number"]

            async def check_lease_and_lock() -> None:
                with pytest.raises(RequestRefused) as refusal:
                    await rival.call("claim", name="wheel")
                assert refusal.value.reason == "held"
                lease = host.room.leases["wheel"]
                assert (lease.peer, lease.number) == (host.room.you.id, number)
                for node in (a, b, c):
                    with suppress(ClientError):  # also while the node is down
                        async with connect(node.url, node.token("stranger"), reconnect=False, timeout=1) as stranger:
                            await stranger.join("cockpit")
                            pytest.fail("a stranger has entered the locked room")

            upgrade = asyncio.create_task(asyncio.to_thread(upgrade_all))
            try:
                while not (await asyncio.wait([upgrade], timeout=0.2))[0]:
                    await check_lease_and_lock()
            finally:
                await upgrade
            await check_lease_and_lock()
            assert (await host.call("roomInfo"))["room"]["locked"]
            await host.call("release", name="wheel")
            assert (await rival.call("claim", name="wheel"))["number"] > number


class Calls:
    """Clients in many rooms of a cluster, with the numbered messages that each has received."""

    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self.clients: dict[str, list[Client]] = {}
        self._received: list[list[int]] = []

    async def join(self, room: str, *homes: ClusterNode) -> None:
        """Join a client at each node. The first client sends the room's messages."""
        clients = self.clients[room] = []
        for number, home in enumerate(homes):
            node = home.running
            client = await self._stack.enter_async_context(connect(node.url, node.token(f"{room}-{number}")))
            await client.join(room)
            if clients:
                self._received.append(numbers := [])
                client.on("message", lambda event, numbers=numbers: numbers.append(event["data"]))
            clients.append(client)

    async def say(self, number: int) -> None:
        await asyncio.gather(*(sender.say(number, topic="chat") for sender, *_ in self.clients.values()))

    async def check_received(self, count: int) -> None:
        await wait_until(lambda: all(len(numbers) >= count for numbers in self._received), "all messages arrive", 90)
        assert self._received == [[*range(count)]] * len(self._received)


@pytest.mark.parametrize(("owner", "successor"), ["ab", "ba"])
async def test_rules_and_the_record_of_a_lock_pass_between_releases(tmp_path: Path, owner: str, successor: str) -> None:
    pythons = {"a": sys.executable, "b": earlier_python(RELEASE)}
    with process_cluster(tmp_path) as cluster:
        for name, python in pythons.items():
            cluster.start(name, python=python)
        room, node = open_room(cluster, owner, successor), cluster.nodes[successor].running
        token = node.token("mona", role="moderator")
        async with joined_client(node, "otto", room, role="owner") as otto, connected_client(node.url) as mona:
            joined = await mona.call("join", room=room, token=token)
            await otto.call("lockRoom")
            await otto.call("setRole", peer=joined["you"]["peer"], role="participant")
            await otto.call("updateRoom", attributes={"title": "Plenum"})
            await asyncio.to_thread(cluster.nodes[owner].running.stop)
        async with connected_client(node.url) as mona:
            joined = await mona.call("join", room=room, token=token)
            assert (joined["you"]["role"], joined["room"]["attributes"]) == ("participant", {"title": "Plenum"})
            kill_together([node])
            node = cluster.start(successor, python=pythons[successor], forms=False).running
        async with connected_client(node.url) as eve:
            reply = await eve.ask("join", room=room, token=node.token("eve"))
            assert reply["error"]["data"]["reason"] == "room_locked"


def start_located(cluster: ProcessCluster, locations: dict[str, str], earlier: str) -> None:
    """Start a node for each `region/zone`. The node named `earlier` has the earlier release."""
    for name, location in locations.items():
        region, zone = location.split("/")
        flags = "--set", f"node.region={region}", "--set", f"cluster.zone={zone}"
        cluster.start(name, *flags, more=SETTINGS, **{"python": earlier_python(RELEASE)} if name == earlier else {})


def owner_names(cluster: ProcessCluster) -> dict[str, str]:
    rooms = cluster.alive[0].get("/v1/rooms?cluster=true&limit=1000")["rooms"]
    return {room["id"]: room["node"]["name"] for room in rooms if room["id"] != "lobby"}


async def test_240_rooms_survive_the_loss_of_one_of_two_zones_in_a_mixed_version_cluster(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as cluster:
        start_located(cluster, {"a": "eu/west", "b": "eu/west", "c": "eu/east", "d": "eu/east"}, earlier="d")
        a, b, c, d = cluster.nodes.values()
        async with AsyncExitStack() as stack:
            calls = Calls(stack)
            for number in range(240):
                await calls.join(f"call-{number}", *((c, d) if number % 2 else (d, c)))
            seats = {client.room.you.id for clients in calls.clients.values() for client in clients}
            await calls.say(0)
            saying = asyncio.create_task(calls.say(1))
            await asyncio.sleep(0.01)
            a.process.kill()
            b.process.kill()
            await saying
            await calls.say(2)
            await calls.check_received(3)
            assert seats == {client.room.you.id for clients in calls.clients.values() for client in clients}


async def test_rooms_stay_in_their_region_in_a_mixed_version_cluster(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as cluster:
        start_located(cluster, {"a": "eu/west", "b": "eu/east", "c": "us/west", "d": "us/east"}, earlier="d")
        a, b, c, d = cluster.nodes.values()
        async with AsyncExitStack() as stack:
            calls = Calls(stack)
            for number in range(40):
                await calls.join(f"eu-{number}", a, b)
                await calls.join(f"us-{number}", c, d)
            owners = Counter((room[:2], owner) for room, owner in owner_names(cluster).items())
            assert owners.keys() <= {("eu", "a"), ("eu", "b"), ("us", "c"), ("us", "d")}
            assert owners["us", "d"], "the node of the earlier release gets rooms, too"
            await calls.say(0)
            await calls.check_received(1)


async def test_mixed_version_cluster_admits_600_joins_although_one_node_allows_only_20_sessions(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as cluster:
        new = cluster.start("a", more=SETTINGS)
        small = cluster.start("b", "--set", "limits.sessions=20", more=SETTINGS)
        earlier = cluster.start("c", more=SETTINGS, python=earlier_python(RELEASE))
        async with AsyncExitStack() as stack:
            calls = Calls(stack)
            for start in range(0, 300, 30):
                homes = (new, earlier) if start % 60 else (earlier, new)
                await asyncio.gather(*(calls.join(f"call-{number}", *homes) for number in range(start, start + 30)))
            await calls.say(0)
            await calls.check_received(1)
            assert 0 < len(small.rooms()) <= 20


@without_ice_timeout
@pytest.mark.parametrize("role", ["home", "successor", "media node"])
async def test_call_across_nodes_survives_the_loss_of_the_room_owner_in_a_mixed_version_cluster(
    tmp_path: Path, role: str
) -> None:
    """The node `a` owns the room and is killed. The clients are at `x`, `y` and the earlier node `c`, which are three regions."""
    with process_cluster(tmp_path, "", *NATIVE) as cluster:
        # The replica stays in the owner's region.
        successor, region = ("c", ()) if role == "successor" else ("x", ("--set", "node.region=region-x"))
        earlier_region = () if role == "successor" else ("--set", "node.region=region-c")
        cluster.start("a", "--set", "media.embedded=false", *region)
        await asyncio.gather(
            *(asyncio.to_thread(cluster.start, name, "--set", f"node.region=region-{name}") for name in "xy"),
            asyncio.to_thread(cluster.start, "c", *earlier_region, python=earlier_python(RELEASE)),
        )
        room = open_room(cluster, "a", successor)
        async with AsyncExitStack() as stack:
            clients: dict[str, Client] = {}
            received: dict[str, list[int]] = {}
            for name in "cxy" if role == "media node" else "xyc":  # the first track decides whether the room can spread
                node, numbers = cluster.nodes[name].running, received.setdefault(name, [])
                client = await stack.enter_async_context(connect(node.url, node.token(name), addresses=LOOPBACK))
                client.on("message", lambda event, numbers=numbers: numbers.append(event["data"]))
                await client.join(room)
                clients[name] = client
            sinks = await exchange_video(clients)
            placed = await media_nodes(cluster.nodes["a"], room)
            assert placed == {name: name for name in clients}

            for number in range(MESSAGES):
                await clients["x"].say(number, topic="chat")
                if number == MESSAGES // 2:
                    cluster.nodes["a"].running.kill()
                await asyncio.sleep(0.05)  # keeps the sender below its rate limit
            await wait_until(lambda: min(len(received[name]) for name in "yc") >= MESSAGES, "all messages arrive")
            assert received["y"] == received["c"] == [*range(MESSAGES)]
            assert cluster.owners(room) == [cluster.nodes[successor]]
            # Media nodes continue without an owner for a while, and the video must not depend on that.
            for _ in range(int(OWNERLESS_SECONDS) + 5 if role == "successor" else 2):
                await wait_for_video(sinks.values())
            await exchange_video(clients)

            if role == "media node":
                cluster.nodes["c"].running.kill()
                await wait_for_video(sinks.values(), 2 * FPS)
                placed = await media_nodes(cluster.nodes["x"], room)
                assert (placed["x"], placed["y"]) == ("x", "y")


async def test_turn_server_reaches_the_engine_of_an_earlier_release(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The engine does not listen at the address that it announces, so the sound must pass through the TURN server."""
    monkeypatch.setattr("palaver.client.media.DIRECT_SECONDS", 0.1)
    with process_cluster(tmp_path, "", "--set", "media.addresses=127.0.0.1") as cluster:
        new = cluster.start("a", "--set", "turn.enabled=true", "--set", "turn.port=0")
        engine = (*NATIVE, "--set", "media.advertise=127.0.0.2", "--set", "cluster.weight=0")
        earlier = cluster.start("c", *engine, python=earlier_python(RELEASE))
        await wait_until(lambda: earlier.get("/v1/nodes?cluster=true")["total"] == 2, pause=0.1)
        async with (
            connect(new.running.url, new.running.token("ann"), addresses=LOOPBACK) as ann,
            connect(earlier.running.url, new.running.token("ben"), addresses=LOOPBACK) as ben,
        ):
            await ben.join("garden", call="node")
            await ann.join("garden")
            publication = await ann.publish(TestTone())
            await wait_until(lambda: ben.room.producers)
            await Sink((await ben.subscribe(publication.id)).track).wait_for_frames()
