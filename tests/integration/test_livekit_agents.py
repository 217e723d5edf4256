"""Agent workers made with LiveKit's Agents SDK run the jobs of rooms, unchanged."""

from __future__ import annotations

import asyncio
import json
import os
import signal
from pathlib import Path
from typing import Any

import pytest
from av import AudioFrame
from livekit import api
from livekit.protocol.agent import JT_PARTICIPANT, AvailabilityResponse, MigrateJobRequest, UpdateWorkerStatus
from livekit.protocol.models import ParticipantInfo

from harness.cluster import process_cluster
from harness.livekit.agent_workers import ManualWorker, manual_worker, sdk_worker
from harness.livekit.client import python_client
from harness.livekit.scenarios import livekit_url
from harness.livekit.server_sdks import http_url
from harness.media import DEADLINE, LOOPBACK, Sink, eventually
from harness.node import running_node, wait_until
from harness.settings import KEY_ID, SECRET
from harness.whip import endpoint_url, player
from palaver.client import connect
from palaver.server import make_token

TONE = {"agents": [{"agentName": "tone", "metadata": "hello"}]}


@pytest.mark.timeout(600)  # the first run installs the SDK
async def test_another_worker_continues_when_a_process_is_killed_or_frozen() -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        sdk_worker(node) as one,
        sdk_worker(node) as other,
        connect(node.url, make_token(KEY_ID, SECRET, "alice", "r", roomConfig=TONE), addresses=LOOPBACK) as alice,
    ):
        await alice.join("r")

        (job,) = node.node.plane.sessions.rooms["r"].jobs.values()
        heard: set[str] = set()

        async def agent_after(losses: int) -> tuple[str, int]:
            """Return the peer id and the process of the agent, once it is heard and has said how many messages it knows."""
            answers = [str(number) for number in range(1, 2 * losses + 2, 2)]
            async with asyncio.timeout(180):  # the SDK takes a minute to start on a busy machine
                while not (voices := alice.room.producers.keys() - heard):
                    await asyncio.sleep(0.01)
                heard.add(voice := voices.pop())
                await wait_for_sound(Sink((await alice.subscribe(voice)).track))
                while [message.content for message in job.chat if message.role == "assistant"] != answers:
                    await asyncio.sleep(0.01)
                while True:
                    for peer in alice.room.peers.values():
                        pids = json.loads(peer.attributes.get("pids", "[]"))
                        if len(pids) > losses:
                            return peer.id, pids[-1]
                    await asyncio.sleep(0.01)

        seat, process = await agent_after(0)
        os.kill(process, signal.SIGKILL)
        same, process = await agent_after(1)
        assert same == seat
        frozen = process
        os.killpg(os.getpgid(frozen), signal.SIGSTOP)
        same, process = await agent_after(2)
        assert same == seat
        attempts = job.attempts
        os.killpg(os.getpgid(frozen), signal.SIGCONT)
        async with asyncio.timeout(120):
            while Path(f"/proc/{frozen}").exists():
                await asyncio.sleep(0.01)
        assert job.attempts == attempts, "the thawed process has ended without getting the seat back"
        worker = os.getpgid(process)
        os.killpg(worker, signal.SIGKILL)
        same, process = await agent_after(3)
        assert same == seat
        assert {worker, os.getpgid(process)} == {one, other}
        await alice.say("Thank you!")
        await wait_until(lambda: not alice.room.peers)
        assert not node.node.plane.sessions.rooms["r"].jobs


@pytest.mark.timeout(600)  # the first run installs the SDK
async def test_a_voice_agent_is_heard_by_livekit_clients_palaver_clients_and_whep_players() -> None:
    """Each listener is the only subscriber in its room, and so must make the agent speak."""
    async with running_node(doors={"livekit": True, "whip": True}) as node, sdk_worker(node):
        rooms = node.node.plane.sessions.rooms
        async with asyncio.timeout(180):  # the SDK takes a minute to start on a busy machine
            while "agents:tone" not in rooms:
                await asyncio.sleep(0.01)

        def token(room: str) -> str:
            return make_token(KEY_ID, SECRET, "alice", room, roomConfig=TONE)

        async with python_client() as lena:
            await lena.join(livekit_url(node), token("livekit"))
            await eventually(lambda: bool(rooms["livekit"].jobs), "the agent is requested")
            (identity,) = rooms["livekit"].jobs
            await lena.hears(identity)

        async with connect(node.url, token("palaver"), addresses=LOOPBACK) as alice:
            await alice.join("palaver")
            await eventually(lambda: bool(alice.room.producers), "the agent has published")
            (voice,) = alice.room.producers
            await wait_for_sound(Sink((await alice.subscribe(voice)).track))

        async with connect(node.url, token("whep")) as alice:
            await alice.join("whep")
            await eventually(lambda: bool(alice.room.producers), "the agent has published")
            async with player(endpoint_url(node, "/whep/whep"), node.token("viewer", "whep")) as viewer:
                await wait_for_sound(viewer.audio)


async def wait_for_sound(sink: Sink, frames: int = 20) -> None:
    """Wait for a number of loud audio frames. A track of an agent that does not speak carries silence."""
    async with asyncio.timeout(DEADLINE):
        while frames:
            await sink.wait_for_frames(1)
            assert isinstance(sink.last, AudioFrame)
            frames -= int(sink.last.to_ndarray().max() >= 1000)


@pytest.mark.timeout(600)  # the first run installs the SDK
async def test_a_worker_without_a_name_serves_new_rooms() -> None:
    async with running_node(doors={"livekit": True}) as node, sdk_worker(node, name=""):
        async with asyncio.timeout(120):
            while "agents:livekit-room" not in node.node.plane.sessions.rooms:
                await asyncio.sleep(0.01)
        async with connect(node.url, node.token("alice", "r")) as alice:
            await alice.join("r")
            await wait_until(lambda: alice.room.producers)
            (agent,) = alice.room.peers.values()
            assert agent.identity.startswith("livekit-room-")


async def test_a_worker_without_a_name_gets_jobs_from_all_nodes(tmp_path: Path) -> None:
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


async def test_an_application_requests_lists_and_dismisses_agents() -> None:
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
        numbers = node.node.plane.sessions.rooms["r"].leases
        offered = numbers.last
        await wait_until(lambda: numbers.last > offered)  # the worker must not see the repeated offer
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


async def test_a_worker_that_accepts_too_late_is_told_so() -> None:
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


async def test_a_worker_that_reconnects_is_told_to_terminate_a_replaced_job() -> None:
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
