"""A node's recorder depends on no TLS certificate while its node lives, and a stop is final."""

import asyncio
import json
import re
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import aiohttp
import pytest
import trustme
from livekit import api

from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media import LOOPBACK, Reports
from harness.rtc.video_measurements import NATIVE
from harness.services.tls import certificate, trusting
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.cli.record import node_tls_contexts
from palaver.client import Client, ConnectionLost, RoomRecorder, TestTone, connect
from palaver.features.recording.feature import Recordings
from palaver.features.recording.state import RecordingState, make_recording_id
from palaver.protocol.close_codes import CloseCode
from palaver.signaling.administration import OPERATOR

FLAGS = (*NATIVE, "--set", "doors.livekit=true")


@dataclass
class RecordedCall:
    """Room "r" with alice and an egress, in a cluster of two nodes that terminate TLS."""

    cluster: ProcessCluster
    alice: Client
    first_owner: ClusterNode
    other: ClusterNode
    tls: ssl.SSLContext

    @asynccontextmanager
    async def livekit_api(self, node: ClusterNode) -> AsyncIterator[api.LiveKitAPI]:
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=self.tls)) as session:
            yield api.LiveKitAPI(node.running.url.removesuffix("/v1"), KEY_ID, SECRET, session=session)

    def recorder_pids(self) -> list[int]:
        """Return the process ids of all recorders that the nodes have started."""
        return [entry["pid"] for node in (self.first_owner, self.other) for entry in node.running.logged("recording")]

    def recorded_bytes(self) -> int:
        return sum(file.stat().st_size for file in self.cluster.directory.glob("calls/*/alice*.webm"))

    async def wait_for_more_audio(self) -> None:
        before = self.recorded_bytes()
        await wait_until(lambda: self.recorded_bytes() > before, "the recording grows")

    async def drain(self, node: ClusterNode, target: ClusterNode) -> None:
        """Drain a node until `target` has the room and the node has no clients."""

        def has_moved() -> bool:
            node.post("/v1/drain", {"deadlineS": 0})  # repeated: a drain skips a room while no node accepts rooms
            return "r" in target.rooms()

        await wait_until(has_moved)
        await wait_until(lambda: (self.alice.url, self.alice.state) == (target.running.url, "joined"))


@asynccontextmanager
async def recorded_call(directory: Path, *authorities: trustme.CA) -> AsyncIterator[RecordedCall]:
    """Run a call whose nodes have certificates from the first authority. Alice trusts all `authorities`."""
    with process_cluster(directory, "", *FLAGS, "--set", f"recording.folder={directory / 'calls'}") as cluster:
        for name in "ab":
            (directory / name).mkdir()
            file = certificate(directory / name, authorities[0])["tls_certificate"]
            cluster.start(name, "--set", f"gateway.tls_certificate={file}", "--set", f"gateway.tls_key={file}")
        home, tls = cluster.nodes["a"].running, trusting(*authorities)
        token = home.token("alice")
        async with connect(home.url, token, addresses=LOOPBACK, tls=tls) as alice:
            await alice.join("r", call="node")
            await alice.publish(TestTone())
            (owner,) = cluster.owners("r")
            (other,) = (node for node in cluster.alive if node is not owner)
            await wait_until(lambda: "successor" in owner.get("/v1/rooms/r"), "the room has a replica")
            call = RecordedCall(cluster, alice, owner, other, tls)
            request = api.RoomCompositeEgressRequest(
                room_name="r", audio_only=True, file_outputs=[api.EncodedFileOutput(filepath="call.mp4")]
            )
            async with call.livekit_api(owner) as server:
                await server.egress.start_room_composite_egress(request)
            try:
                await call.wait_for_more_audio()
                yield call
            finally:  # recorders outlive a killed node
                for node in cluster.alive:
                    node.process.terminate()
                await asyncio.gather(*(asyncio.to_thread(node.running.ended) for node in cluster.nodes.values()))


@pytest.mark.soak  # combines a drain with the stop that test_livekit_egress.py tests
async def test_stopped_egress_stays_stopped_when_the_drain_of_its_recorders_node_is_cancelled(tmp_path: Path) -> None:
    async with recorded_call(tmp_path, trustme.CA()) as call:
        (recorder,) = call.recorder_pids()
        await call.drain(call.first_owner, call.other)
        async with call.livekit_api(call.other) as server:
            (egress,) = (await server.egress.list_egress(api.ListEgressRequest())).items
            await server.egress.stop_egress(api.StopEgressRequest(egress_id=egress.egress_id))
        await wait_until(lambda: not call.alice.room.recorded, "alice is notified")
        await wait_until(lambda: not Path(f"/proc/{recorder}").exists(), "the draining node ends its recorder")
        call.first_owner.post("/v1/undrain")
        await wait_until(lambda: call.first_owner.get("/v1/mixes")["mixes"][0]["state"] == "complete")
        assert not call.alice.room.recorded


@pytest.mark.soak  # test_failure_table.py drains the node of a recorder
async def test_recorder_stays_at_its_drained_node_and_follows_its_room_to_a_trusted_certificate_after_a_crash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trusted = trustme.CA()
    trusted.cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
    async with recorded_call(tmp_path, trusted) as call:
        first, recorders = call.first_owner, call.recorder_pids()
        await call.drain(first, call.other)
        await call.wait_for_more_audio()
        assert is_recorder_connected_to(first)
        first.running.kill()
        await wait_until(partial(is_recorder_connected_to, call.other), "the recorder follows")
        assert call.recorder_pids() == recorders, "no recorder was replaced"
        (port,) = re.findall(r"ws://127.0.0.1:(\d+)", Path(f"/proc/{recorders[0]}/cmdline").read_text())
        with pytest.raises(OSError, match="in use"):  # no other program can get the recorder's token there
            socket.create_server(("127.0.0.1", int(port))).close()
        await call.wait_for_more_audio()
        call.other.delete("/v1/rooms/r/recording")


def is_recorder_connected_to(node: ClusterNode) -> bool:
    room = node.get("/v1/rooms/r")
    participants = node.get("/v1/rooms/r/participants")["participants"]
    return any(
        entry["identity"] == room["recording"] and entry.get("node", {}).get("name") == node.name
        for entry in participants
    )


@pytest.mark.parametrize(
    ("issuer", "name", "is_accepted"),
    [
        ("system", "127.0.0.1", True),
        ("system", "other.example", False),
        ("own", "127.0.0.1", True),
        ("own", "other.example", False),
        ("unknown", "127.0.0.1", False),
    ],
)
async def test_recorder_verifies_issuer_and_name_of_another_nodes_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, issuer: str, name: str, is_accepted: bool
) -> None:
    """The authority "own" is an intermediate one, which is part of the own node's certificate file."""
    authorities = {"system": trustme.CA(), "own": trustme.CA().create_child_ca(), "unknown": trustme.CA()}
    authorities["system"].cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
    own = tmp_path / "own.pem"
    authorities["own"].issue_cert("own.example").private_key_and_cert_chain_pem.write_to_path(own)
    async with running_node(gateway=certificate(tmp_path, authorities[issuer], name)) as node:
        url = node.url.replace("ws:", "wss:")
        client = connect(url, node.token("recorder"), tls=partial(node_tls_contexts, own))
        if is_accepted:
            async with client:
                assert client.state == "open"
        else:
            with pytest.raises(ConnectionLost, match="certificate"):
                await client


async def test_node_starts_a_recorder_before_it_has_loaded_its_renewed_certificate(tmp_path: Path) -> None:
    authority = trustme.CA()
    gateway = certificate(tmp_path, authority)
    async with (
        running_node(gateway=gateway, recording={"folder": str(tmp_path / "calls")}) as node,
        connect(node.url.replace("ws:", "wss:"), node.token("alice", role="owner"), tls=trusting(authority)) as alice,
    ):
        await alice.join("r", call="node")
        certificate(tmp_path, authority)
        await alice.call("startRecording")
        await wait_until(lambda: alice.room.recorded, "the recorder joins")


@pytest.mark.parametrize("is_end_recorded", [True, False])
async def test_recorder_finishes_its_files_when_its_rejoin_is_refused(tmp_path: Path, is_end_recorded: bool) -> None:
    recording, reports = make_recording_id("r", 0, "4f9a1c"), Reports()
    async with running_node() as node, connect(node.url, node.token("alice")) as alice:
        await alice.join("r", call="node")
        sessions = node.node.plane.sessions
        sessions.rooms["r"].part(RecordingState).request(recording)
        if not is_end_recorded:  # as at a node of an earlier release
            sessions.record_end = lambda session, code, text: None
        client = connect(node.url, node.token(recording, "r", hidden=True, recorder=True), decode=False)
        async with asyncio.timeout(TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
            group.create_task(RoomRecorder(client, tmp_path, report=reports).run("r"))
            await wait_until(lambda: "progress" in reports, "the recorder runs")
            (session,) = sessions.index.sessions_covered_by(recording)
            socket, session.sink = session.sink, None  # the recorder misses the stop
            assert socket is not None
            node.node.plane.sessions.features.get(Recordings).controller.stop(sessions.rooms["r"], OPERATOR)
            socket.close(CloseCode.STATE_GAP, "the room continues on another node: resume")
    index = json.loads((tmp_path / "recording.json").read_text())
    assert ("stopped" if is_end_recorded else "the recording has ended") in index["ended"]
    assert not index.get("missing")
