"""Writes a small state directory as an operator's node leaves it, and what must be found in it.

`PYTHONPATH=…/python:tests python tests/compat/write_state.py FOLDER` does so with that path's palaver. `state-1/` beside this
file is what the first release wrote; test_state.py opens a copy.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from harness.cluster import ClusterNode, kill_together, process_cluster
from harness.command import palaver
from harness.operator import ADMIN_TOKEN
from harness.process import serving_process
from harness.waiting import poll_until
from palaver.client import connect

ALWAYS = "36500d"
"""A ticket ends when the machine of this test will have gone; a shorter one would end the test."""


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


def write(folder: Path) -> None:
    expected = {each.__name__: each(folder / each.__name__) for each in (node, workers, cluster)}
    (folder / "expected.json").write_text(json.dumps(expected, indent=1, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
