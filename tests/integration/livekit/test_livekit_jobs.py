"""Life cycle of jobs with LiveKit's worker protocol. The tests write the messages of workers and of their processes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from livekit import api
from livekit.protocol import agent
from livekit.protocol.models import DisconnectReason, ParticipantPermission
from livekit.protocol.rtc import LeaveRequest

from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import livekit_url
from harness.livekit.server_sdks import http_url
from harness.processes.cluster import open_room_at, process_cluster
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.tasks import cancel_and_wait
from palaver.client import connect
from palaver.features.agents.jobs import Job, jobs_of
from palaver.server import ANY_ROOM, make_token
from palaver.signaling.administration import OPERATOR
from palaver.worker import Job as WorkerJob
from palaver.worker import Worker as PalaverWorker

CONFIG = {"agents": [{"agentName": "helper"}], "metadata": "shop"}
PATIENT = {"silent_seconds": 60.0, "reconnect_seconds": 60.0, "backoff_seconds": 0.0}
"""Settings with which a slow machine replaces no agent."""


class Worker:
    """Worker that answers pings all the time, unlike `ManualWorker`."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._messages: asyncio.Queue[agent.ServerMessage] = asyncio.Queue()

    async def read(self) -> None:
        async for frame in self._socket:
            self._messages.put_nowait(agent.ServerMessage.FromString(frame.data))

    async def send(self, **message: Any) -> None:
        await self._socket.send_bytes(agent.WorkerMessage(**message).SerializeToString())

    async def receive(self, kind: str) -> Any:
        """Return the next message of a kind, and skip others."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not (message := await self._messages.get()).HasField(kind):
                pass
        return getattr(message, kind)

    async def accept(self, **answer: Any) -> Any:
        """Accept the next job, and return the assignment."""
        job = (await self.receive("availability")).job
        await self.send(availability=agent.AvailabilityResponse(job_id=job.id, available=True, **answer))
        return await self.receive("assignment")

    async def end(self, assignment: Any, status: agent.JobStatus) -> None:
        await self.send(update_job=agent.UpdateJobStatus(job_id=assignment.job.id, status=status))


@asynccontextmanager
async def worker_socket(
    node: RunningNode, identity: str = "worker", **registration: Any
) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    headers = {"Authorization": f"Bearer {make_token(KEY_ID, SECRET, identity, ANY_ROOM, agent=True)}"}
    async with aiohttp.ClientSession() as http, http.ws_connect(f"{http_url(node)}/agent", headers=headers) as socket:
        await Worker(socket).send(register=agent.RegisterWorkerRequest(agent_name="helper", **registration))
        yield socket


@asynccontextmanager
async def running_worker(node: RunningNode, **registration: Any) -> AsyncIterator[Worker]:
    async with worker_socket(node, **registration) as socket:
        worker = Worker(socket)
        reader = asyncio.create_task(worker.read())
        try:
            await worker.receive("register")
            yield worker
        finally:
            reader.cancel()
            await asyncio.wait([reader])


@asynccontextmanager
async def call(**agents: float) -> AsyncIterator[RunningNode]:
    """Run a node with a caller in the room `r`, whose token requests an agent."""
    async with (
        running_node(doors={"livekit": True}, agents=PATIENT | agents) as node,
        connect(node.url, make_token(KEY_ID, SECRET, "alice", "r", roomConfig=CONFIG)) as alice,
    ):
        await alice.join("r")
        yield node


def list_jobs(node: RunningNode) -> list[Job]:
    return [*jobs_of(node.node.plane.sessions.rooms["r"]).values()]


async def test_livekit_agent_job_ends_when_its_worker_rejects_it() -> None:
    async with call() as node, running_worker(node) as worker:
        job = (await worker.receive("availability")).job
        assert (job.room.metadata, job.room.sid[:3], job.room.num_participants) == ("shop", "RM_", 1)
        await worker.send(availability=agent.AvailabilityResponse(job_id=job.id, terminate=True))
        await wait_until(lambda: not list_jobs(node))


async def test_livekit_agent_job_ends_if_it_reports_success_before_it_connects() -> None:
    async with call() as node, running_worker(node) as worker:
        await worker.end(await worker.accept(), agent.JS_SUCCESS)
        await wait_until(lambda: not list_jobs(node))


async def test_livekit_agent_job_fails_after_three_crashed_processes() -> None:
    async with call() as node, running_worker(node) as worker, api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:
        for _ in range(3):
            assignment = await worker.accept()
            async with joined(node, assignment.token) as process:
                await receive(process, "join")
            await worker.end(assignment, agent.JS_FAILED)
        await wait_until(lambda: list_jobs(node)[0].error)
        (dispatch,) = await client.agent_dispatch.list_dispatch("r")
        state = dispatch.state.jobs[0].state
        assert (state.status, state.error) == (agent.JS_FAILED, "the agent's process crashed or was killed")


async def test_livekit_agent_process_that_does_not_connect_in_time_is_terminated() -> None:
    async with call(connect_seconds=0.2, max_attempts=1) as node, running_worker(node) as worker:
        assignment = await worker.accept()
        assert (await worker.receive("termination")).job_id == assignment.job.id
        await wait_until(lambda: list_jobs(node)[0].error == "the agent did not join within 0.2 s")


async def test_livekit_agent_process_that_answers_no_pings_is_replaced_although_its_worker_lives() -> None:
    async with (
        call(silent_seconds=1.0) as node,
        running_worker(node) as worker,
        joined(node, (await worker.accept()).token, autoping=False),
    ):
        assert (await worker.receive("availability")).resuming


async def test_livekit_agent_process_that_rejoins_keeps_its_job(monkeypatch: pytest.MonkeyPatch) -> None:
    async with call() as node, running_worker(node) as worker:
        dispatcher, queries = node.node._parts.doors.agents, []
        answer = dispatcher.get_attempt
        monkeypatch.setattr(dispatcher, "get_attempt", lambda *query: queries.append(query) or answer(*query))
        token = (await worker.accept()).token
        async with joined(node, token) as process:
            first = (await receive(process, "join")).join.participant
        await wait_until(lambda: len(queries) > 2)
        async with joined(node, token) as process:
            assert (await receive(process, "join")).join.participant.sid == first.sid
        assert (list_jobs(node)[0].attempts, dispatcher.takeovers) == (1, 0)


@pytest.mark.parametrize("has_timed_out", [True, False])
async def test_draining_livekit_agent_worker_hands_over_only_the_jobs_still_running_when_it_exits(
    has_timed_out: bool,
) -> None:
    async with call(max_attempts=1) as node, AsyncExitStack() as old_worker:
        worker = await old_worker.enter_async_context(running_worker(node))
        async with joined(node, (await worker.accept()).token) as process:
            first = (await receive(process, "join")).join.participant
            await worker.send(update_worker=agent.UpdateWorkerStatus(status=agent.WS_FULL, job_count=1))
            if has_timed_out:
                await old_worker.aclose()
                await wait_until(lambda: list_jobs(node)[0].released)
            await send(process, leave=LeaveRequest())
            async for _ in process:
                pass
        if has_timed_out:
            async with running_worker(node) as worker, joined(node, (await worker.accept()).token) as process:
                assert (await receive(process, "join")).join.participant.sid == first.sid
        else:
            assert list_jobs(node) == []


@pytest.mark.parametrize("end", ["stop", "exception", "return"])
async def test_agent_that_leaves_with_a_livekit_client_is_replaced_unless_its_function_returns(end: str) -> None:
    """Pipecat's transport sends `leave` whatever ends its pipeline."""
    sids: list[str] = []

    async def serve(job: WorkerJob) -> None:
        async with joined(node, job.token) as transport:
            try:
                sids.append((await receive(transport, "join")).join.participant.sid)
                if end == "stop" or job.attempt > 1:
                    await asyncio.Future()
                if end == "exception":
                    raise RuntimeError("the model is gone")
            finally:
                await send(transport, leave=LeaveRequest())
                async for _ in transport:
                    pass

    def start_worker(identity: str) -> None:
        token = make_token(KEY_ID, SECRET, identity, "agents:helper", agent=True, hidden=True)
        workers.append(asyncio.create_task(PalaverWorker("helper", serve, url=node.url, token=token).run()))

    workers: list[asyncio.Task[None]] = []
    async with call() as node:
        try:
            start_worker("old")
            await wait_until(lambda: sids)
            if end == "stop":
                await cancel_and_wait(*workers)
                start_worker("new")
            await wait_until(lambda: len(sids) > 1 or not list_jobs(node))
            assert sids == [sids[0]] * (1 if end == "return" else 2)
            assert [job.failures for job in list_jobs(node)] == {"stop": [0], "exception": [1], "return": []}[end]
        finally:
            await cancel_and_wait(*workers)


async def test_permissions_registered_by_a_livekit_agent_worker_apply_to_its_agents() -> None:
    allowed = ParticipantPermission(can_subscribe=True, hidden=True, agent=True)
    async with (
        call() as node,
        running_worker(node, allowed_permissions=allowed) as worker,
        joined(node, (await worker.accept()).token) as process,
    ):
        assert (await receive(process, "join")).join.participant.permission == allowed
        assert len(node.node.plane.sessions.rooms["r"].dispatcher.listed) == 1


async def test_livekit_agent_worker_that_registers_with_the_unsupported_deployment_field_is_refused() -> None:
    async with running_node(doors={"livekit": True}) as node, worker_socket(node, deployment="staging") as socket:
        assert (await socket.receive()).extra == "the worker cannot register: deployment is not supported"


async def test_livekit_agent_worker_is_offered_a_job_after_a_simulate_job_request() -> None:
    async with running_node(doors={"livekit": True}) as node, running_worker(node) as worker:
        await worker.send(simulate_job=agent.SimulateJobRequest(room=api.Room(name="trial")))
        assert (await worker.receive("availability")).job.room.name == "trial"


async def test_livekit_rpc_above_15_kib_reaches_an_agent_that_was_listed_in_the_room_before_it_connected() -> None:
    async with (
        running_node(doors={"livekit": True}, agents=PATIENT | {"connect_seconds": 60.0}) as node,
        running_worker(node) as worker,
        python_client() as caller,
        python_client() as process,
    ):
        await caller.join(livekit_url(node), make_token(KEY_ID, SECRET, "alice", "r", roomConfig=CONFIG))
        assignment = await worker.accept()
        await process.join(livekit_url(node), assignment.token)
        assert await caller.run("call", assignment.job.dispatch_id, "hello") == "alice says hello"
        payload = "x" * 40_000
        assert await caller.run("call", assignment.job.dispatch_id, payload) == f"alice says {payload}"


async def test_agent_of_a_banned_livekit_worker_leaves_and_another_worker_gets_its_job() -> None:
    async with call() as node, running_worker(node) as worker:
        assignment = await worker.accept()
        async with joined(node, assignment.token) as process:
            await receive(process, "join")
            _, ended = node.node.plane.administration.ban("worker", "", None, "", OPERATOR)
            assert ended == 1
            assert (await receive(process, "leave")).leave.reason == DisconnectReason.PARTICIPANT_REMOVED
        async with running_worker(node, identity="spare") as spare:
            assert (await spare.accept()).job.dispatch_id == assignment.job.dispatch_id
            assert list_jobs(node)[0].failures == 0


async def list_identities(client: api.LiveKitAPI) -> set[str]:
    response = await client.room.list_participants(api.ListParticipantsRequest(room="r"))
    return {participant.identity for participant in response.participants}


async def test_livekit_agent_has_the_identity_and_profile_that_its_worker_chose() -> None:
    async with call() as node, running_worker(node) as worker, api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:
        assignment = await worker.accept(
            participant_identity="scribe",
            participant_name="Scribe",
            participant_metadata="fast",
            participant_attributes={"language": "fr"},
        )
        async with joined(node, assignment.token) as process:
            info = (await receive(process, "join")).join.participant
            assert (info.identity, info.name, info.metadata) == ("scribe", "Scribe", "fast")
            assert info.attributes == {"language": "fr", "lk.agent_name": "helper"}
            (dispatch,) = await client.agent_dispatch.list_dispatch("r")
            for job in (assignment.job, *dispatch.state.jobs):
                assert (job.state.status, job.state.participant_identity) == (agent.JS_RUNNING, "scribe")
            async with joined(node, node.token("scribe", "r")) as person:
                assert (await receive(person, "leave")).leave.reason == DisconnectReason.JOIN_FAILURE
            await client.agent_dispatch.delete_dispatch(dispatch.id, "r")
            assert await list_identities(client) == {"alice"}


@pytest.mark.parametrize("next_identity", ["scribe", "other", ""])
async def test_replacement_of_a_livekit_agent_finds_the_chosen_identity_unused_and_keeps_it(next_identity: str) -> None:
    async with call() as node, running_worker(node) as worker, api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:
        assignment = await worker.accept(participant_identity="scribe", participant_name="First")
        async with joined(node, assignment.token) as process:
            first = (await receive(process, "join")).join.participant
        await worker.end(assignment, agent.JS_FAILED)
        await wait_until(lambda: list_jobs(node)[0].failures)
        assert await list_identities(client) == {"alice"}
        assignment = await worker.accept(participant_identity=next_identity, participant_name="Second")
        async with joined(node, assignment.token) as process:
            second = (await receive(process, "join")).join.participant
            assert (second.sid, second.identity, second.name) == (first.sid, "scribe", "Second")
            assert await list_identities(client) == {"alice", "scribe"}
            await send(process, leave=LeaveRequest())
            await wait_until(lambda: not list_jobs(node))


async def test_livekit_agent_replaces_the_agent_of_another_job_that_chose_the_same_identity() -> None:
    async with call() as node, running_worker(node) as worker, api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:
        token = (await worker.accept(participant_identity="scribe")).token
        async with joined(node, token) as process:
            await receive(process, "join")
            request = api.CreateAgentDispatchRequest(agent_name="helper", room="r")
            dispatch = await client.agent_dispatch.create_dispatch(request)
            await worker.accept(participant_identity="scribe")
            assert (await receive(process, "leave")).leave.reason == DisconnectReason.DUPLICATE_IDENTITY
        with pytest.raises(aiohttp.WSServerHandshakeError, match=r"^404"):
            async with joined(node, token):
                pass
        assert [job.id for job in list_jobs(node)] == [dispatch.id]
        assert await list_identities(client) == {"alice", "scribe"}


@pytest.mark.parametrize("identity", ["alice", "x" * 2000], ids=["taken", "invalid"])
async def test_livekit_agent_gets_the_id_of_its_job_instead_of_an_unusable_identity(
    identity: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with call() as node, running_worker(node) as worker, api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:
        assignment = await worker.accept(participant_identity=identity)
        assert await list_identities(client) == {"alice", assignment.job.dispatch_id}
        assert "an agent gets the id of its job instead of the chosen identity" in caplog.text


@pytest.mark.parametrize(
    ("answer", "cause"),
    [({"participant_identity": "eve"}, "banned"), ({"participant_attributes": {"lk.kind": "sip"}}, "lk.kind")],
)
async def test_livekit_agent_job_fails_if_the_room_refuses_the_chosen_profile(
    answer: dict[str, Any], cause: str
) -> None:
    async with call(max_attempts=1) as node, running_worker(node) as worker:
        node.node.plane.administration.ban("eve", "", None, "", OPERATOR)
        job = (await worker.receive("availability")).job
        await worker.send(availability=agent.AvailabilityResponse(job_id=job.id, available=True, **answer))
        await wait_until(lambda: list_jobs(node)[0].error)
        assert cause in list_jobs(node)[0].error


async def test_livekit_agent_keeps_its_identity_through_the_loss_of_the_owner_and_of_its_process(
    tmp_path: Path,
) -> None:
    with process_cluster(tmp_path, "", "--set", "doors.livekit=true", "--set", "agents.silent_seconds=60") as cluster:
        entry, owner = cluster.start("entry"), cluster.start("owner")
        node, room = entry.running, await asyncio.to_thread(open_room_at, owner)
        async with connect(node.url, make_token(KEY_ID, SECRET, "alice", room, roomConfig=CONFIG)) as alice:
            await alice.join(room)
            async with running_worker(node) as worker:
                assignment = await worker.accept(participant_identity="scribe")
                async with joined(node, assignment.token) as process:
                    first = (await receive(process, "join")).join.participant
            assert first.identity == "scribe"
            owner.running.kill()
            await wait_until(lambda: room in entry.rooms(), "the other node has taken over")
            async with (
                running_worker(node) as worker,
                joined(node, (await worker.accept(participant_identity="other")).token) as process,
            ):
                second = (await receive(process, "join")).join.participant
            assert (second.sid, second.identity) == (first.sid, first.identity)
