"""A node that stops without a successor delivers its closing events, and keeps the state of its rooms for the next start."""

import asyncio
from collections import Counter
from collections.abc import Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from livekit import api

from harness.apps.webhook_receiver import webhook_receiver
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client, joined_client
from harness.livekit.balancer import balancer
from harness.livekit.client import python_client
from harness.livekit.scenarios import ROOM, join, livekit_url
from harness.processes.cluster import process_cluster
from harness.processes.formation import wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.processes.process import NodeProcess, serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from integration.failures.test_room_end_after_crash import member
from palaver.client import TestTone, connect
from palaver.recording.recording_result import CUT_OFF
from palaver.webhooks import webhooks


def closing_events(events: Iterable[dict[str, Any]]) -> Counter[str]:
    return Counter(event["event"] for event in events if event["event"] in webhooks.CLOSING_EVENTS)


async def assert_locked_out(node: RunningNode | NodeProcess, room: str) -> None:
    async with connected_client(node.url) as eve:
        reply = await eve.ask("join", room=room, token=node.token("eve"))
        assert reply["error"]["data"]["reason"] == "room_locked"


async def shut_down(node: RunningNode) -> None:
    node.node.stop()
    await node.node.run_until_stopped(heeds_signals=False)
    await node.node.close()


async def test_our_client_and_livekits_return_to_their_locked_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(webhooks, "FLUSH_SECONDS", TIMEOUT_SECONDS)
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        receiver = await enter(webhook_receiver())
        parts = {
            "state_dir": str(tmp_path / "state"),
            "doors": {"livekit": True},
            "http": {"admin_token": ADMIN_TOKEN},
            "gateway": {"drain_seconds": 0},
            "recording": {"folder": str(tmp_path / "recordings")},
            "webhooks": {"urls": (receiver.url,), "key": KEY_ID},
        }
        node = await enter(running_node(**parts))
        proxy, lena = await enter(balancer(node.url)), await enter(python_client())
        otto = await enter(connect(f"{proxy.url}/v1", node.token("otto"), addresses=("127.0.0.1",)))
        await otto.join(ROOM)
        await otto.publish(TestTone())
        await join(lena, node, "lena", url=proxy.url)
        async with api.LiveKitAPI(livekit_url(node), KEY_ID, SECRET) as server:
            await server.room.update_room_metadata(api.UpdateRoomMetadataRequest(room=ROOM, metadata="agenda"))
        await node.ask(f"/v1/rooms/{ROOM}/lock", "POST", {})
        await node.ask(f"/v1/rooms/{ROOM}/recording", "POST")
        await wait_until(lambda: any(event["event"] == "recording_started" for event in receiver.taken))
        await otto.say("before the restart", keep=True)
        first_file = await wait_until(lambda: next(tmp_path.glob("recordings/*/otto.webm"), None), "Otto is recorded")

        proxy.gate.clear()  # LiveKit's SDK must not use up its attempts on a busy machine
        await shut_down(node)
        expected = {"participant_left": 3, "track_unpublished": 1, "recording_ended": 1, "room_finished": 1}
        assert closing_events(receiver.taken) == expected

        async with running_node(**parts) as node, api.LiveKitAPI(livekit_url(node), KEY_ID, SECRET) as server:
            await assert_locked_out(node, ROOM)
            proxy.use(node.url)
            proxy.gate.set()
            await wait_until(lambda: len(node.node.plane.sessions.sessions) == 3, "both and the recorder have returned")
            await lena.hears("otto")
            await assert_locked_out(node, ROOM)
            assert (await server.room.list_rooms(api.ListRoomsRequest())).rooms[0].metadata == "agenda"
            async with connected_client(node.url) as mona:
                joined = await mona.call("join", room=ROOM, token=node.token("mona", role="moderator"))
            assert [message["data"] for message in joined["messages"]] == ["before the restart"]
            await wait_until(first_file.with_name("otto-2.webm").exists, "the same recording continues")
            assert not [event for event in receiver.taken if event["event"] == "recording_finished"]
            await node.ask(f"/v1/rooms/{ROOM}/recording", "DELETE")
            await wait_until(lambda: any(event["event"] == "recording_finished" for event in receiver.taken))
            (status,) = node.node.recorders.mixes.current()
            assert (status.state, CUT_OFF in status.missing) == ("complete", False)
            await otto.leave()


@pytest.mark.parametrize("workers", [(2, 1), *for_soak((1, 1), (3, 2))], ids=str)
async def test_sigterm_ends_each_room_once_and_any_number_of_workers_reopens_it(
    tmp_path: Path, workers: tuple[int, int]
) -> None:
    before, after = workers
    rooms = [f"room{number}" for number in range(4)]
    async with webhook_receiver() as receiver, AsyncExitStack() as stack:
        settings = f"[webhooks]\nurls = ['{receiver.url}']\nkey = '{KEY_ID}'\n[gateway]\ndrain_seconds = 0.1"
        with serving_process(tmp_path, settings, "--workers", str(before)) as node:
            for room in rooms:
                alice = await stack.enter_async_context(joined_client(node, "alice", room))
                await alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
                mona = await stack.enter_async_context(joined_client(node, "mona", room, role="moderator"))
                await mona.call("updateRoom", attributes={"title": room})
                await mona.call("lockRoom")
            await asyncio.to_thread(node.stop)
            assert not [entry for entry in node.logs if entry["level"] == "error"]
        at_stop = [event for event in receiver.taken if event.get("reason") == "shutdown"]
        assert closing_events(at_stop) == {"participant_left": 8, "track_unpublished": 4, "room_finished": 4}
        with serving_process(tmp_path, settings, "--workers", str(after)) as node:
            for room in rooms:
                await assert_locked_out(node, room)
                async with joined_client(node, "alice", room) as alice:
                    assert (await alice.call("roomInfo"))["room"]["attributes"] == {"title": room}
            await asyncio.to_thread(node.stop)
        assert closing_events(receiver.taken) == {"participant_left": 12, "track_unpublished": 4, "room_finished": 8}


@pytest.mark.soak  # test_cluster_restart.py simulates the restart
@pytest.mark.parametrize("stops", [("abc",), ("a", "b", "c"), ("bc", "a")], ids="-".join)
async def test_first_node_of_a_restarted_cluster_has_the_rules_of_all_rooms(
    tmp_path: Path, stops: tuple[str, ...]
) -> None:
    rooms = [f"room{number}" for number in range(9)]
    flags = "--set", "gateway.drain_seconds=0.2", "--set", "media.embedded=false"
    with process_cluster(tmp_path, "abc", *flags) as cluster:
        token = cluster.nodes["a"].running.token("mona", role="moderator")
        async with AsyncExitStack() as stack:
            for room, name in zip(rooms, "abc" * 3, strict=True):
                node = cluster.nodes[name].running
                otto = await stack.enter_async_context(joined_client(node, "otto", room, role="owner"))
                mona = await stack.enter_async_context(connected_client(node.url))
                joined = await mona.call("join", room=room, token=token)
                await otto.call("setRole", peer=joined["you"]["peer"], role="participant")
                await otto.call("updateRoom", attributes={"title": room}, maxPeers=2)
            for names in stops:
                await asyncio.gather(*(asyncio.to_thread(cluster.nodes[name].running.stop) for name in names))
        first = cluster.start("a", forms=False).running
        for room in rooms:
            async with connected_client(first.url) as mona:
                async with asyncio.timeout(TIMEOUT_SECONDS):  # the node first waits for its former members
                    while "error" in (reply := await mona.ask("join", room=room, token=token)):
                        assert reply["error"]["data"]["reason"] == "unavailable"
                joined = reply["result"]
                rules = joined["you"]["role"], joined["room"]["attributes"], joined["room"].get("maxPeers")
                assert rules == ("participant", {"title": room}, 2)


async def test_room_that_is_handed_to_a_stopping_node_keeps_its_lock(tmp_path: Path) -> None:
    async with member(tmp_path / "a") as one, member(tmp_path / "b", one.node.cluster.address) as two:
        await wait_until_formed(one.node, two.node)
        async with joined_client(one, "mona", role="moderator") as mona:
            await mona.call("lockRoom")
        owner, other = (one, two) if one.node.plane.sessions.rooms else (two, one)
        router, delayed = owner.node.rooms.router, []
        router.received = lambda *batch: delayed.append(batch)  # a busy owner, which has not read of the drain yet
        stopping = asyncio.create_task(shut_down(other))
        await wait_until(lambda: delayed and other.node.draining)
        router.roster.set_status(weight=0)
        router.rooms.hand_over("room")
        del router.received
        for batch in delayed:
            router.received(*batch)
        await stopping
    async with member(tmp_path / other.node.name) as again:
        assert again.node.plane.rule_store.find("room").saved is not None


async def test_node_stops_although_its_receiver_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(webhooks, "FLUSH_SECONDS", 0.1)
    monkeypatch.setattr(webhooks, "FLUSH_RETRY_SECONDS", 2 * TIMEOUT_SECONDS)
    async with webhook_receiver() as receiver:
        receiver.status = -1
        parts = {"webhooks": {"urls": (receiver.url,), "key": KEY_ID}, "media": {"embedded": False}}
        async with asyncio.timeout(TIMEOUT_SECONDS), running_node(**parts) as node, joined_client(node, "alice"):
            await receiver.wait_for_events(refused=1)
