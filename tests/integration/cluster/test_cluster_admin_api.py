"""An operator administers all rooms of a cluster through any of its nodes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count
from typing import Any

import pytest

from harness.clients.event_reader import event_stream
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import RawClient, connected_client, joined_client
from harness.processes.formation import wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until

NAMES = ("a", "b", "c")


class Nodes:
    """Three nodes, and the operator of the first two: the third has no admin API of its own."""

    def __init__(self, running: dict[str, RunningNode], stack: AsyncExitStack) -> None:
        self.running = running
        self.stack = stack
        """Things that end before the nodes do."""

    async def ask(self, node: str, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        answer = await self.running[node].ask(path, method, body)
        return answer.status, answer.json

    async def get(self, node: str, path: str) -> Any:
        status, body = await self.ask(node, "GET", path)
        assert status == 200, body
        return body

    async def guest(self, node: str, identity: str, room: str) -> RawClient:
        """Stays until the end, or leaves."""
        return await self.stack.enter_async_context(joined_client(self.running[node], identity, room))

    def owner(self, room: str) -> str:
        (found,) = (name for name, each in self.running.items() if room in each.node.plane.sessions.rooms)
        return found

    def spread_names(self, total: int) -> list[str]:
        """Return sorted names of rooms that the nodes will own in turn."""

        def name_for(number: int) -> str:
            ownership = self.running[NAMES[number % 3]].node.rooms.router.ownership
            return next(filter(ownership.is_first, (f"room{number}-{attempt}" for attempt in count())))

        return sorted(map(name_for, range(total)))

    async def spread(self) -> tuple[dict[str, str], list[RawClient]]:
        """Has alice in so many rooms that each node decides one. Room → its node, and who is there."""
        owners: dict[str, str] = {}
        guests = []
        while set(owners.values()) != set(NAMES):
            room = f"room{len(owners)}"
            guests.append(await self.guest("a", "alice", room))
            owners[room] = self.owner(room)
        return owners, guests


@asynccontextmanager
async def three_nodes() -> AsyncIterator[Nodes]:
    async with AsyncExitStack() as stack:
        running: dict[str, RunningNode] = {}
        seeds: tuple[str, ...] = ()
        for name in NAMES:
            parts = {
                "node": {"name": name},
                "media": {"embedded": False},
                "http": {"admin_token": "" if name == "c" else ADMIN_TOKEN},
                "cluster": {"enabled": True, "seeds": seeds, "leave_seconds": 0.1},
            }
            one = running[name] = await stack.enter_async_context(running_node(**parts))
            assert one.node.cluster is not None
            seeds = (one.node.cluster.address,)
        await wait_until_formed(*(each.node for each in running.values()))
        yield Nodes(running, stack)


@pytest.fixture
async def nodes() -> AsyncIterator[Nodes]:
    async with three_nodes() as found:
        yield found


async def test_any_node_forwards_admin_requests_to_the_room_owner(nodes: Nodes) -> None:
    guests = {name: await nodes.guest(name, f"at {name}", "a/b") for name in NAMES}
    owner = nodes.owner("a/b")
    for asked in ("a", "b"):
        room = await nodes.get(asked, "/v1/rooms/a%2Fb")
        assert (room["id"], room["participants"], room["node"]["name"]) == ("a/b", 3, owner)
        assert room["successor"]["name"] in set(NAMES) - {owner}
        found = (await nodes.get(asked, "/v1/rooms/a%2Fb/participants?limit=2"))["participants"]
        assert [each["identity"] for each in found] == [f"at {each['node']['name']}" for each in found]
        assert await nodes.ask(asked, "GET", "/v1/rooms/none") == await nodes.ask("a", "GET", "/v1/rooms/none")
        status, refused = await nodes.ask(asked, "POST", "/v1/rooms/a%2Fb/lock", {"mode": "open"})
        assert (status, refused["error"]["data"]["path"]) == (400, "$.mode")
    for asked, mode in (("a", "closed"), ("b", "knock")):
        status, _ = await nodes.ask(asked, "POST", "/v1/rooms/a%2Fb/lock", {"mode": mode})
        assert status == 200
        assert (await nodes.get("a", "/v1/rooms/a%2Fb"))["lock"]["mode"] == mode
    for asked, kicked in (("a", "b"), ("b", "a")):
        status, result = await nodes.ask(asked, "POST", "/v1/rooms/a%2Fb/kick", {"identity": f"at {kicked}"})
        assert (status, result["kicked"]) == (200, True)
        assert await guests[kicked].closed() == 4502
    other = "a" if owner != "a" else "b"
    assert await nodes.ask(other, "DELETE", "/v1/rooms/a%2Fb") == (200, {"closed": 1})
    assert await guests["c"].closed() == 4506


async def test_admin_api_lists_rooms_and_sessions_of_one_node_or_of_the_whole_cluster(nodes: Nodes) -> None:
    names = nodes.spread_names(8)
    for number, name in enumerate(names):
        await nodes.guest(NAMES[number // 3], "alice", name)
    owners = {name: nodes.owner(name) for name in names}
    assert len(set(owners.values())) > 1
    own = await nodes.get("a", "/v1/rooms")
    assert [each["id"] for each in own["rooms"]] == [name for name in names if owners[name] == "a"]
    assert "nodes" not in own
    for listed, kind in (("rooms", "/v1/rooms"), ("sessions", "/v1/sessions")):
        found, cursor = [], ""
        while cursor is not None:
            page = await nodes.get("b", f"{kind}?cluster=true&limit=3&cursor={cursor}")
            assert (page["total"], {each["name"] for each in page["nodes"]}) == (8, set(NAMES))
            found += page[listed]
            cursor = page.get("cursor")
        assert sorted(each.get("room", each["id"]) for each in found) == names
        assert [each["id"] for each in found] == sorted(each["id"] for each in found)


async def test_admin_api_event_stream_covers_all_nodes_that_store_events(nodes: Nodes) -> None:
    async with event_stream(nodes.running["a"], "cluster=true") as reader:
        (silent,) = await reader.read_events()
        assert (silent.event, silent.data["node"]["name"]) == ("silent", "c")
        owners, guests = await nodes.spread()
        kept = {room for room, owner in owners.items() if owner != "c"}
        told = await reader.read_events(2 * len(kept))
        assert {each.data["room"]["name"] for each in told} == kept
    for one in guests:
        await one.call("leave")
    async with event_stream(nodes.running["b"], "cluster=true", last=reader.last) as again:
        left = [each for each in await again.read_events(2 * len(kept) + 1) if each.event != "silent"]
        assert {each.event for each in left} == {"participant_left", "room_finished"}


async def test_admin_api_reads_the_event_log_of_a_room_from_its_current_or_former_owner_node(nodes: Nodes) -> None:
    owners, guests = await nodes.spread()
    began = ["room_started", "participant_joined"]
    for is_over in (False, True):
        for room, owner in owners.items():
            status, log = await nodes.ask("a", "GET", f"/v1/rooms/{room}/log")
            if owner == "c":  # it keeps no events
                assert status == (404 if is_over else 503)
            else:
                ended = ["participant_left", "room_finished"] if is_over else []
                assert [each["event"] for each in log["events"]] == began + ended
        for one in guests if not is_over else ():
            await one.call("leave")
        await wait_until(lambda: not any(each.node.plane.sessions.rooms for each in nodes.running.values()))


async def test_room_event_log_includes_events_from_before_the_room_moved_to_another_node(nodes: Nodes) -> None:
    routers = {name: each.node.rooms.router for name, each in nodes.running.items() if each.node.rooms}
    name_of = {router.links.me: name for name, router in routers.items()}
    for number in range(100):  # until it is one whose owner and successor keep events
        room = f"room{number}"
        alice = await nodes.guest("c", "alice", room)
        copying = routers[owner := nodes.owner(room)].replica_sender
        await wait_until(lambda copying=copying, room=room: copying.successor(room))
        if "c" not in (owner, heir := name_of[copying.successor(room)]):
            break
    assert routers[owner].rooms.hand_over(room)
    await wait_until(lambda: room in nodes.running[heir].node.plane.sessions.rooms)
    await alice.call("leave")
    for asked in ("a", "b", "a"):
        log = await nodes.get(asked, f"/v1/rooms/{room}/log")
        assert [(each["node"], each["event"]) for each in log["events"]] == [
            (owner, "room_started"),
            (owner, "participant_joined"),
            (heir, "participant_left"),
            (heir, "room_finished"),
        ]


async def test_draining_node_admits_joins_to_rooms_that_other_nodes_take_over(nodes: Nodes) -> None:
    """Into one that somebody is in, and into one that was only asked for when the drain began."""
    leaving = nodes.running["a"].node
    rooms = leaving.plane.sessions.rooms
    assert leaving.rooms is not None
    ownership = leaving.rooms.router.ownership
    for number in range(100):
        await nodes.guest("a", "ada", f"room {number}")
        if len(rooms) == 2:
            break
    for number in range(100):
        ownership.find(f"new {number}", lambda owner: None)
    await wait_until(lambda: len(ownership) > len(rooms))
    new = next(room for number in range(100) if ownership.owns(room := f"new {number}"))
    url = nodes.running["a"].url
    newcomers = [await nodes.stack.enter_async_context(connected_client(url)) for _ in range(2)]
    draining = asyncio.create_task(leaving.drain(3600.0))
    await wait_until(lambda: len(rooms) == 1)
    token = nodes.running["a"].token("bob")
    for one, room, there in zip(newcomers, [*rooms, new], (["ada"], []), strict=True):
        joined = await one.call("join", room=room, token=token)
        assert [each["identity"] for each in joined["peers"]] == there
    leaving.undrain()
    assert await draining is False


async def test_room_opened_by_the_admin_api_of_any_node_stays_open_until_its_first_join(nodes: Nodes) -> None:
    body = {"attributes": {"title": "Lesson"}, "maxPeers": 2, "emptyS": 0}
    names = nodes.spread_names(8)
    for name in names:
        status, opened = await nodes.ask("a", "POST", f"/v1/rooms/{name}/open", body)
        assert (status, opened["participants"], opened["maxPeers"]) == (200, 0, 2)
    owners = {nodes.owner(name) for name in names}
    assert len(owners) > 1
    listed = await nodes.get("b", "/v1/rooms?cluster=true")
    assert [room["attributes"] for room in listed["rooms"]] == [{"title": "Lesson"}] * 8
    alice = await nodes.guest("c", "alice", names[1])
    assert (await nodes.get("a", f"/v1/rooms/{names[1]}"))["participants"] == 1
    await alice.call("leave")
    assert (await nodes.ask("a", "GET", f"/v1/rooms/{names[1]}"))[0] == 404
    await nodes.ask("b", "POST", "/v1/rooms/unused/open", {"waitS": 0.1})
    await wait_until(lambda: not any("unused" in node.node.plane.sessions.rooms for node in nodes.running.values()))
    status, refused = await nodes.ask("a", "POST", "/v1/rooms/a%0Ab/open")
    assert (status, refused["error"]["data"]["reason"]) == (400, "invalid_params")


async def test_admin_api_of_any_node_sends_messages_to_the_participants_of_a_room(nodes: Nodes) -> None:
    alice, bob = [await nodes.guest(node, name, "demo") for node, name in (("a", "alice"), ("b", "bob"))]
    for text, to, recipients in (
        ("all", {}, 2),
        ("one", {"identities": ["bob"]}, 1),
        ("none", {"identities": ["eve"]}, 0),
        ("by peer", {"to": [alice.peer]}, 1),
    ):
        body = {"topic": "chat", "data": text, **to}
        status, sent = await nodes.ask("b", "POST", "/v1/rooms/demo/messages", body)
        assert (status, sent.get("recipients", 0)) == (200, recipients)
    for person, texts in ((alice, ["all", "by peer"]), (bob, ["all", "one"])):
        await person.call("debugPing")
        messages = [event["params"] for event in person.events if event["method"] == "message"]
        assert [(message["from"], message["data"]) for message in messages] == [("operator", text) for text in texts]


async def test_admin_api_withdraws_and_restores_the_publish_grant_of_a_participant_at_another_node(
    nodes: Nodes,
) -> None:
    alice = await nodes.guest("a", "alice", "demo")
    track = {"transport": "t", "kind": "audio", "source": "microphone"}
    for can_publish in (False, True):
        path = f"/v1/rooms/demo/participants/{alice.peer}"
        status, _ = await nodes.ask("b", "PATCH", path, {"grants": {"canPublish": can_publish}})
        assert status == 200
        listed = await nodes.get("a", "/v1/rooms/demo/participants?identity=alice")
        assert [participant["grants"]["canPublish"] for participant in listed["participants"]] == [can_publish]
        assert ("result" in await alice.ask("createProducer", id=f"{can_publish}", **track)) is can_publish
        *_, role_event = (event for event in alice.events if event["method"] == "youRole")
        assert role_event["params"]["grants"]["canPublish"] is can_publish


async def test_participant_can_undo_an_operator_mute_unless_it_is_marked_as_lasting(nodes: Nodes) -> None:
    alice = await nodes.guest("a", "alice", "demo")
    await alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    for is_lasting in (False, True):
        body = {"target": {"producer": "mic"}, "lasting": is_lasting}
        assert (await nodes.ask("b", "POST", "/v1/rooms/demo/mute", body))[1]["affected"] == 1
        paused = (await alice.call("resumeProducer", id="mic"))["paused"]
        assert paused["moderator"] is is_lasting
        assert alice.events[-1]["method"] == "youMuted"
