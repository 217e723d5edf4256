"""Agent workers made with LiveKit's Agents SDK run the jobs of rooms, unchanged."""

import asyncio
import os
import signal
from pathlib import Path
from typing import Any

import pytest
from av import AudioFrame
from livekit import api
from livekit.protocol.agent import JT_PARTICIPANT, AvailabilityResponse, MigrateJobRequest, UpdateWorkerStatus
from livekit.protocol.models import ParticipantInfo

from harness.clients.operator import ask
from harness.livekit.agent_calls import AGENT_TIMEOUT_SECONDS, BUSY_MACHINE, Call, count_workers, voice_call
from harness.livekit.agent_tones import HUM, LOUD, RATE, Recognizer, synthesize
from harness.livekit.agent_workers import ManualWorker, manual_worker, sdk_worker
from harness.livekit.balancer import Balancer, balancer
from harness.livekit.client import HERE
from harness.livekit.scenarios import livekit_url
from harness.livekit.server_sdks import http_url
from harness.processes.cluster import ClusterNode, ProcessCluster, open_room_at, process_cluster
from harness.processes.node import running_node
from harness.processes.process import NodeProcess
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.manual import code_blocks
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import endpoint_url, player
from harness.suite.waiting import poll_until, wait_until
from palaver.client import Client, connect
from palaver.server import make_token

VOICE_SETTINGS = (
    *("--set", "doors.livekit=true", "--set", "doors.whip=true", "--set", "agents.departure_seconds=600"),
    *BUSY_MACHINE,
)
TONE = {"agents": [{"agentName": "tone", "metadata": "hello"}]}


@pytest.mark.soak
@pytest.mark.default_timeouts
@pytest.mark.timeout(1200)  # the first run installs the SDK
async def test_livekit_voice_agent_keeps_its_conversation_through_failures_of_workers_and_nodes(tmp_path: Path) -> None:
    """The checks share two workers, because the SDK is slow to start."""
    with process_cluster(tmp_path, "", *VOICE_SETTINGS, tolerates_stalls=False) as cluster:
        entry = cluster.start("entry")
        async with (
            balancer(entry.running.url) as proxy,
            sdk_worker(proxy.url) as one,
            sdk_worker(proxy.url) as other,
        ):
            # In threads, because this event loop runs the balancer.
            media = (*NATIVE, "--set", "cluster.weight=0")
            nodes = [("owner",), ("media-1", *media), ("media-2", *media)]
            await asyncio.gather(*(asyncio.to_thread(cluster.start, *node) for node in nodes))
            await asyncio.to_thread(
                poll_until, lambda: count_workers(entry.running, "tone") == 2, seconds=AGENT_TIMEOUT_SECONDS
            )
            await check_other_listeners(entry.running)
            await check_early_word(entry.running)

            room = await asyncio.to_thread(open_room_at, cluster.nodes["owner"])
            async with voice_call(livekit_url(entry.running), caller_token(room)) as call:
                await check_lost_workers(call, {one, other}, proxy, cluster.nodes["owner"])
                await check_lost_nodes(call, cluster, room, proxy)
                await check_hang_up(call, entry, room)


def test_tested_livekit_agent_contains_the_example_code_of_the_manual() -> None:
    (entrypoint,) = code_blocks("docs/agents.md", "python", "Agents made with LiveKit's SDK")
    assert entrypoint in (HERE / "agent.py").read_text()


def test_tone_recognizer_hears_each_word_once_although_the_speech_has_dropouts() -> None:
    speech, piece, second = synthesize("story once one"), RATE // 10, bytes(2 * RATE)
    choppy = bytes(piece + 100).join(speech[start : start + piece] for start in range(0, len(speech), piece))
    assert Recognizer().feed(memoryview(choppy + 2 * second + synthesize("one"))) == ["story", "once", "one", "one"]


def caller_token(room: str, greeting: str = "") -> str:
    agents = [{"agentName": "tone", "metadata": greeting}]
    return make_token(KEY_ID, SECRET, "alice", room, roomConfig={"agents": agents})


async def check_other_listeners(node: NodeProcess) -> None:
    """Check that a Palaver client and a WHEP player make the agent speak, each as the only subscriber in its room."""
    greeting = " ".join([HUM] * 200)
    async with (
        asyncio.timeout(AGENT_TIMEOUT_SECONDS),
        connect(node.url, caller_token("ours", greeting), addresses=LOOPBACK) as alice,
    ):
        await alice.join("ours")
        await wait_for_sound(Sink((await alice.subscribe(await wait_for_voice(alice))).track))
        await end_call(node, "ours")
    async with asyncio.timeout(AGENT_TIMEOUT_SECONDS), connect(node.url, caller_token("whep", greeting)) as alice:
        await alice.join("whep")
        await wait_for_voice(alice)
        async with player(endpoint_url(node, "/whep/whep"), make_token(KEY_ID, SECRET, "viewer", "whep")) as viewer:
            await wait_for_sound(viewer.audio)
        await end_call(node, "whep")


async def end_call(node: NodeProcess, room: str) -> None:
    """Close a room, so that its agent does not load the machine during the grace time."""
    await asyncio.to_thread(ask, node.http, f"/v1/rooms/{room}", "DELETE")


async def wait_for_voice(client: Client) -> str:
    await wait_until(lambda: client.room.producers, seconds=AGENT_TIMEOUT_SECONDS)
    return next(iter(client.room.producers))


async def wait_for_sound(sink: Sink, frames: int = 20) -> None:
    """Wait for a number of loud audio frames. A track of an agent that does not speak carries silence."""
    while frames:
        await sink.wait_for_frames(1)
        assert isinstance(sink.last, AudioFrame)
        frames -= int(sink.last.to_ndarray().max() >= LOUD)


async def check_early_word(node: NodeProcess) -> None:
    """Check that the agent answers a word that is only in the caller's pre-connect buffer."""
    # The SDK discards a buffer that arrives 1 s before the track or 3 s after it, so a busy machine may need another call.
    for room in map("early-{}".format, range(15)):
        async with voice_call(livekit_url(node), caller_token(room), early_word="one") as call:
            is_answered = await call.hears_unprompted("red")
        await end_call(node, room)
        if is_answered:
            return
    raise AssertionError("no agent has heard the first word")


async def check_lost_workers(call: Call, workers: set[int], proxy: Balancer, owner: ClusterNode) -> None:
    """Kill a process in mid-sentence, freeze a worker and kill the other one. Leave the last agent connected to `owner`."""
    await call.converse("story")
    seat, killed = await call.agent_sid(), await call.agent_process()
    proxy.refusals = 1  # a process whose first connection fails would be deaf
    os.kill(killed, signal.SIGKILL)
    await call.wait_for_successor(killed)
    await call.converse("one")

    frozen = await call.agent_process()
    os.killpg(first := os.getpgid(frozen), signal.SIGSTOP)
    await call.wait_for_successor(frozen)
    await call.converse("two")
    successor = await call.agent_process()
    os.killpg(first, signal.SIGCONT)
    await asyncio.to_thread(poll_until, lambda: not Path(f"/proc/{frozen}").exists(), seconds=AGENT_TIMEOUT_SECONDS)

    killed = await call.agent_process()
    assert killed == successor, "the thawed process has ended without getting the seat back"
    proxy.use(owner.running.url)
    os.killpg(os.getpgid(killed), signal.SIGKILL)
    assert {os.getpgid(await call.wait_for_successor(killed))} < workers
    await call.converse("three")
    assert await call.agent_sid() == seat


async def check_lost_nodes(call: Call, cluster: ProcessCluster, room: str, proxy: Balancer) -> None:
    """Freeze the owner of the room, and then kill its media node."""
    entry, owner = cluster.nodes["entry"], cluster.nodes["owner"]
    assert room in owner.rooms()
    media_node = entry.get(f"/v1/rooms/{room}")["mediaNode"]
    owner.process.send_signal(signal.SIGSTOP)
    proxy.use(entry.running.url)  # as a health check would
    await asyncio.to_thread(poll_until, lambda: room in entry.rooms(), seconds=AGENT_TIMEOUT_SECONDS)
    await call.converse("four")

    (media,) = (node for node in cluster.alive if media_node in (node.name, node.node_id))
    media.running.kill()
    await call.converse("five")


async def check_hang_up(call: Call, node: ClusterNode, room: str) -> None:
    """Check that the session closes when the caller hangs up although a hidden supervisor stays, and that the job ends."""
    async with connect(node.running.url, make_token(KEY_ID, SECRET, "sam", room, hidden=True)) as supervisor:
        await supervisor.join(room)
        await call.caller.run("leave")
        async with asyncio.timeout(AGENT_TIMEOUT_SECONDS):
            async for event in supervisor.events():
                if event.name == "peerUpdated" and "closed" in event["attributes"]:
                    assert event["attributes"]["closed"] == "participant_disconnected"
                    break
        await asyncio.to_thread(poll_until, lambda: not node.get(f"/v1/rooms/{room}").get("agents"))


async def test_livekit_agent_worker_without_an_agent_name_gets_jobs_from_all_nodes(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab", "--set", "doors.livekit=true") as cluster:
        node, owners = cluster.nodes["a"].running, set()
        async with manual_worker(node, "", JT_PARTICIPANT) as worker:
            for number in range(100):
                async with connect(node.url, node.token(f"caller-{number}")) as caller:
                    await caller.join(room := f"room-{number}")
                    while (job := (await worker.receive("availability")).job).room.name != room:
                        pass  # a repeated offer for the previous room
                    assert (job.type, job.participant.identity) == (JT_PARTICIPANT, f"caller-{number}")
                    owners |= {owner.name for owner in cluster.owners(room)}
                if len(owners) == 2:
                    break
    assert owners == {"a", "b"}


async def test_livekit_agent_dispatch_api_creates_lists_and_deletes_dispatches() -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client,
        manual_worker(node, "helper") as worker,
        connect(node.url, node.token("alice", "r")) as alice,
    ):
        await alice.join("r")
        request = api.CreateAgentDispatchRequest(agent_name="helper", room="r", metadata="{}")
        dispatch = await client.agent_dispatch.create_dispatch(request)
        job = (await worker.receive("availability")).job
        assert (job.dispatch_id, job.room.name, job.metadata) == (dispatch.id, "r", "{}")
        accepts = AvailabilityResponse(job_id=job.id, available=True, participant_name="Helper")
        assignment = asyncio.create_task(worker.receive("assignment"))
        room = node.node.plane.sessions.rooms["r"]
        offered = room.issued_number
        await wait_until(lambda: room.issued_number > offered)  # the worker must not see the repeated offer
        await worker.send(availability=accepts)
        assert (await assignment).job.id == job.id
        (listed,) = await client.agent_dispatch.list_dispatch("r")
        assert listed.id == dispatch.id
        found = await client.room.get_participant(api.RoomParticipantIdentity(room="r", identity=dispatch.id))
        assert (found.kind, found.name) == (ParticipantInfo.AGENT, "Helper")
        await client.agent_dispatch.delete_dispatch(dispatch.id, "r")
        assert (await worker.receive("termination")).job_id == job.id
        assert await client.agent_dispatch.list_dispatch("r") == []
        await wait_until(lambda: not alice.room.peers)


async def test_livekit_agent_worker_that_accepts_a_job_too_late_gets_a_termination() -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        manual_worker(node, "tone") as one,
        manual_worker(node, "tone") as other,
        connect(node.url, make_token(KEY_ID, SECRET, "alice", "r", roomConfig=TONE)) as alice,
    ):
        await alice.join("r")
        offers: list[Any] = await asyncio.gather(one.receive("availability"), other.receive("availability"))
        answers = [AvailabilityResponse(job_id=offer.job.id, available=True) for offer in offers]
        await one.send(availability=answers[0])
        await one.receive("assignment")
        await other.send(availability=answers[1])
        assert (await other.receive("termination")).job_id == answers[1].job_id


async def test_reconnecting_livekit_agent_worker_gets_a_termination_for_a_replaced_job() -> None:
    async def accept(worker: ManualWorker) -> Any:
        offer = (await worker.receive("availability")).job
        await worker.send(availability=AvailabilityResponse(job_id=offer.id, available=True))
        return (await worker.receive("assignment")).job

    async with (
        running_node(doors={"livekit": True}) as node,
        connect(node.url, make_token(KEY_ID, SECRET, "alice", "r", roomConfig=TONE)) as alice,
    ):
        await alice.join("r")
        async with manual_worker(node, "tone") as worker:
            replaced = await accept(worker)
        async with manual_worker(node, "tone") as worker:
            current = await accept(worker)
            await worker.send(migrate_job=MigrateJobRequest(jobs=[current, replaced]))
            await worker.send(update_worker=UpdateWorkerStatus())
            assert (await worker.receive("termination")).job_id == replaced.id
