"""Writes a small state directory as an operator's node leaves it, and what must be found in it.

`PYTHONPATH=…/python:tests python tests/compat/write_state.py FOLDER` does so with that path's palaver. `state-1/` beside this
file is what the first release wrote; test_state.py opens a copy. Further arguments select parts of `PARTS`, to add them to an
existing folder.
"""

import asyncio
import json
import shutil
import sys
import time
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import Mock

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.cluster import ClusterNode, kill_together, process_cluster
from harness.processes.command import palaver
from harness.processes.process import serving_process
from harness.suite.waiting import poll_until
from palaver.base.storage.private_file import write_private
from palaver.client import connect
from palaver.cluster.links.nats.member import AuthorityNoticeReceiver
from palaver.cluster.membership.authority import Authority
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.core import MembershipTable, StateStore
from palaver.gateway.certificates.schedule import OrderHistory
from palaver.gateway.certificates.store import CertificateStore, PendingOrder, create_key, encode_key
from palaver.protocol.mixes import Mix, Mp4Options
from palaver.protocol.object_store import S3Store
from palaver.recording import part_folder
from palaver.recording.recording_folder import LiveStream, RecordingFolder
from palaver.recording.upload import Uploader, UploadJob
from palaver.settings import AcmeSettings, ClusterSettings
from palaver.settings.domain import SECRET_PATHS, read_or_create_secret
from palaver.settings.tls import self_signed_certificate

ALWAYS = "36500d"
"""A ticket ends when the machine of this test will have gone; a shorter one would end the test."""
ACME = AcmeSettings(domain="calls.example.test", directory="https://acme.example.test/directory")
BANNED_NODE = "ab" * 16
RECORDING = "20270102-120000-demo"


async def _meet(node: ClusterNode) -> None:
    async with connect(node.running.url, node.running.token("alice")) as client:
        await client.join("demo")
        void = {"identity": "carol", "revokeBefore": time.time()}
        await asyncio.to_thread(node.post, "/v1/rooms/demo/kick", void)


def _left(state: Path, to: Path) -> None:
    """What of a state directory outlives its processes."""
    shutil.copytree(state, to, ignore=shutil.ignore_patterns("running.json", "*lock", "*-shm"))


def node(folder: Path) -> dict[str, Any]:
    """Write the state of a node with an authority, bans, a revocation, a prepared room, a guest invitation and events."""
    with TemporaryDirectory() as place, process_cluster(Path(place)) as cluster:
        state = Path(place) / "a" / "state"
        token = json.loads(palaver("token", "--state-dir", str(state), "--room", "demo", "--identity", "ada", "--json"))
        palaver("cluster", "init", "--name", "compat", "--state-dir", str(state))
        invited = ("cluster", "invite", "--state-dir", str(state), "--ttl", ALWAYS, "--name")
        elsewhere = ("--set", "cluster.host=127.0.0.2")  # where a test that opens this finds nobody
        a = cluster.start("a", "--set", f"cluster.invitation={palaver(*invited, 'a').strip()}")
        b = cluster.start("b", *elsewhere, "--set", f"cluster.invitation={palaver(*invited, 'b').strip()}")
        a.post("/v1/bans", {"identity": "mallory", "reason": "spam"})
        a.post("/v1/bans", {"identity": "möwe 🐦", "reason": "„Lärm“", "room": "demo"})
        asyncio.run(_meet(a))
        events: list[dict[str, Any]] = poll_until(
            lambda: (found := a.get("/v1/events?after=0")["events"])[2:] and found
        )
        a.post("/v1/rooms", {"id": "lesson", "maxPeers": 12, "attributes": {"topic": "Brüche"}})
        a.post("/v1/rooms/lesson/invitations", {"role": "observer", "ttlS": None, "uses": 5})
        expected = {
            "authority": json.loads(palaver("cluster", "keys", "list", "--state-dir", str(state), "--json")),
            "bans": a.get("/v1/bans")["bans"],
            "events": events,
            "incarnation": next(one["incarnation"] for one in a.members() if one["name"] == "a"),
            "invitations": a.get("/v1/rooms/lesson/invitations")["invitations"],
            "prepared": a.get("/v1/rooms/lesson")["prepared"],
            "members": {"a": a.node_id, "b": b.node_id},
            "other": b.gossip,
            "token": token,
        }
        for node in (a, b):  # as a power cut would: what is on disk is all there is
            node.process.kill()
            node.process.wait()
        _left(state, folder)
    return expected


def workers(folder: Path) -> dict[str, Any]:
    """That of two workers, each a member of a cluster, with a ban that holds at both."""
    settings = f"[http]\nadmin_token = '{ADMIN_TOKEN}'\n[cluster]\nenabled = true\nport = 0\n"
    with TemporaryDirectory() as place, serving_process(Path(place), settings, "--workers", "2") as running:
        each = [ClusterNode(str(one["worker"]), running, one) for one in running.where["workers"]]
        each[1].post("/v1/bans", {"identity": "mallory"})
        _left(Path(place) / "state", folder)
        return {"members": [one.node_id for one in each], "bans": each[0].get("/v1/bans")["bans"]}


async def _claim_lease(node: ClusterNode) -> int:
    async with connect(node.running.url, node.running.token("alice")) as client:
        await client.join("demo")
        return (await client.call("claim", name="wheel"))["number"]


def cluster(folder: Path) -> dict[str, Any]:
    """Write the states of three voters after a power cut. Their log has the replacement of a lost machine."""
    flags = ("--set", "cluster.expected_machines=3", "--set", "cluster.host=127.0.0.2")
    with TemporaryDirectory() as place, process_cluster(Path(place), "abx", *flags) as machines:
        a = machines.nodes["a"]
        machines.nodes["x"].running.stop()
        machines.start("c")
        poll_until(lambda: all(node.view()["voters"] == ["a", "b", "c"] for node in machines.alive))
        a.post("/v1/bans", {"identity": "mallory"})
        poll_until(lambda: all(node.get("/v1/bans")["bans"] for node in machines.alive))
        expected = {
            "members": {node.name: node.node_id for node in machines.alive},
            "bans": a.get("/v1/bans")["bans"],
            "lease": asyncio.run(_claim_lease(a)),
        }
        kill_together([node.running for node in machines.alive])
        for name in expected["members"]:
            _left(Path(place) / name / "state", folder / name)
    return expected


def files(folder: Path) -> dict[str, Any]:
    """Write the state of a lone node with one of each kind of file, and a recording in its folder `recordings`.

    Files that would need a certificate authority, NATS, an object store or a huge cluster come from the release's own writers.
    """
    with TemporaryDirectory() as place:
        state = Path(place) / "state"
        palaver("token", "--state-dir", str(state), "--room", "demo", "--identity", "ada")
        palaver("cluster", "init", "--name", "compat", "--state-dir", str(state))
        invitation = palaver("cluster", "invite", "--state-dir", str(state), "--ttl", ALWAYS, "--name", "a").strip()
        settings = (
            f"[cluster]\nenabled = true\nhost = '127.0.0.2'\nport = 0\ninvitation = '{invitation}'\n"
            f"[turn]\nenabled = true\nport = 0\n[http]\nadmin_token = '{ADMIN_TOKEN}'\n"
        )
        with chdir(place), serving_process(Path(place), settings):  # the node stores its working directory
            poll_until(lambda: (state / "turn.state").exists() and (state / "cluster/addresses").exists())
            connection_info = (state / "running.json").read_bytes()
        _left(state, folder)
    write_private(folder / "running.json", connection_info)  # a node that is killed leaves this file
    for marker in ("requires-app", "twin-seen"):
        (folder / marker).touch()
    for name in SECRET_PATHS.values():
        read_or_create_secret(folder / "secrets" / name)
    _write_certificates(folder)
    _write_cluster_files(folder, invitation)
    _write_recording(folder / "recordings" / RECORDING)
    return {"invitation": invitation}


def _write_certificates(state: Path) -> None:
    key_and_chain = self_signed_certificate(state, [ACME.domain]).read_bytes()
    store = CertificateStore(state, ACME)
    store.load_or_create_account_key()
    write_private(store.certificate_file, store.encode_certificate(key_and_chain))
    write_private(store.challenge_file, key_and_chain)
    store.write_order(PendingOrder("https://acme.example.test/order/1", encode_key(create_key())))
    store.write_history(OrderHistory().with_order(time.time()))


def _write_cluster_files(state: Path, invitation: str) -> None:
    keeper = NodeCredentialManager(ClusterSettings(invitation=invitation), state / "cluster")
    AuthorityNoticeReceiver(keeper, state / "cluster").apply(Authority.open(state / "authority").ban(BANNED_NODE))
    view = StateStore(state / "cluster/view")
    for _ in ("state.previous", "state"):
        view.save_membership(MembershipTable(keeper.keys.node_id))
    view.close()


def _write_recording(folder: Path) -> None:
    recorder = RecordingFolder(folder, "demo", now=0.0)
    media = recorder.open_file("ada", "Ada", ["camera", "microphone"], 0.0, "", (0, 0), "s1")
    recorder.add_scene(0.0, [LiveStream("s1", "ada", "Ada", "camera", has_video=False)])
    media.close()
    recorder.index.ended = "stopped"
    recorder.save(1.0)
    recorder.close()
    now, store = time.time(), S3Store("bucket", endpoint="https://s3.example.test", access_key="key", secret="secret")
    mix = Mix(folder.name, "demo", 1, "grid", Mp4Options(), "failed", started=now, updated=now, ended=now)
    part_folder.accept(folder, mix)
    part_folder.write_store(folder, store)
    part_folder.write_receipt(folder, media.path, Path("/nonexistent/room.mp4"))
    client = Mock(generate_presigned_url=lambda *_: f"{store.endpoint}/bucket/ada.webm")
    Uploader(UploadJob(store, str(folder), {}), client).upload(media.path, "ada.webm")


PARTS = {part.__name__: part for part in (node, workers, cluster, files)}


def write(folder: Path, *parts: str) -> None:
    file = folder / "expected.json"
    expected = json.loads(file.read_text()) if parts else {}
    expected |= {name: PARTS[name](folder / name) for name in parts or PARTS}
    file.write_text(json.dumps(expected, indent=1, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]), *sys.argv[2:])
