"""State directories that an earlier release wrote open whole: `state-N/` has one of each format, write_state.py made them."""

from __future__ import annotations

import errno
import json
import shutil
import socket
from pathlib import Path
from typing import Any

import jwt
import pytest
from typer.testing import CliRunner

from harness.cluster import ClusterNode, process_cluster
from harness.node import running_node
from harness.operator import ADMIN_TOKEN
from harness.process import serving_process
from harness.suites import for_release
from harness.waiting import TIMEOUT_SECONDS, poll_until
from palaver.cli.app import build_app
from palaver.client import connect
from palaver.ledger import SqliteLedger

HERE = Path(__file__).parent
FORMATS = sorted(HERE.glob("state-*"))
FORMATS_WITH_PREPARED_ROOMS = [each for each in FORMATS if each.name not in ("state-1", "state-2")]
FORMATS_WITH_VOTERS_LOG = [each for each in FORMATS if (each / "cluster").exists()]


@pytest.fixture(params=FORMATS, ids=lambda each: each.name)
def written(request: pytest.FixtureRequest, tmp_path: Path) -> Any:
    """What must be found; `tmp_path` gets the states, as closed to others as they were."""
    shutil.copytree(request.param, tmp_path, dirs_exist_ok=True)
    for each in tmp_path.rglob("*"):
        each.chmod(0o700 if each.is_dir() else 0o600)
    return json.loads((tmp_path / "expected.json").read_text("utf-8"))


def palaver(*arguments: str) -> str:
    """Run a command and return its output. The command runs in this process, because starting Python is slow."""
    result = CliRunner().invoke(build_app(), arguments, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def try_bind(udp: socket.socket, address: tuple[str, int]) -> bool:
    """Bind a socket, and return whether the port was free. A state fixes the port, which another test may hold for a while."""
    try:
        udp.bind(address)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    return True


def test_a_node_comes_back_as_who_it_was(written: Any, tmp_path: Path) -> None:
    expected = written["node"]
    (tmp_path / "a").mkdir()
    (tmp_path / "node").rename(tmp_path / "a" / "state")
    host, _, port = expected["other"].rpartition(":")
    with process_cluster(tmp_path) as cluster, socket.socket(type=socket.SOCK_DGRAM) as other:
        poll_until(lambda: try_bind(other, (host, int(port))))
        other.settimeout(TIMEOUT_SECONDS)
        node = cluster.start("a", forms=False)
        assert other.recv(2048), "it looks for the member that it knew, however long ago"
        members = {one["name"]: one for one in node.members()}
        assert members["a"]["nodeId"] == node.node_id == expected["members"]["a"]
        assert members["a"]["incarnation"] > expected["incarnation"]
        assert node.get("/v1/bans")["bans"] == expected["bans"]
        kept = node.get("/v1/events?after=0")["events"]
        assert kept[: len(expected["events"])] == expected["events"]


def test_what_commands_keep_is_read(written: Any, tmp_path: Path) -> None:
    state, expected = tmp_path / "node", written["node"]
    assert json.loads(palaver("cluster", "keys", "list", "--state-dir", str(state), "--json")) == expected["authority"]
    again = palaver("token", "--state-dir", str(state), "--room", "demo", "--identity", "bob").strip()
    secret = (state / "devkey").read_text().strip()
    for token in (again, expected["token"]["token"]):
        jwt.decode(token, secret, ["HS256"], options={"verify_exp": False})


def test_revocations_are_read(written: Any, tmp_path: Path) -> None:
    ledger = SqliteLedger(tmp_path / "node" / "rulings.sqlite")
    try:
        found = sorted((ruling.kind, ruling.identity) for ruling in ledger.load())
    finally:
        ledger.close()
    assert found == [("ban", "mallory"), ("ban", "möwe 🐦"), ("revoke", "carol")]


@pytest.mark.parametrize("written", FORMATS_WITH_PREPARED_ROOMS, ids=lambda each: each.name, indirect=True)
async def test_prepared_rooms_and_invitations_are_read(written: Any, tmp_path: Path) -> None:
    expected = written["node"]
    async with running_node(node={"state_dir": str(tmp_path / "node")}, http={"admin_token": ADMIN_TOKEN}) as node:
        assert (await node.ask("/v1/rooms/lesson")).json["prepared"] == expected["prepared"]
        assert (await node.ask("/v1/rooms/lesson/invitations")).json["invitations"] == expected["invitations"]


@pytest.mark.slow  # waits for an election, and for the leases of the stored run to end
@pytest.mark.parametrize("written", FORMATS_WITH_VOTERS_LOG, ids=lambda each: each.name, indirect=True)
async def test_two_of_three_voters_continue_their_log_and_grant_leases(written: Any, tmp_path: Path) -> None:
    expected = written["cluster"]
    for name in expected["members"]:
        (tmp_path / name).mkdir()
        (tmp_path / "cluster" / name).rename(tmp_path / name / "state")
    with process_cluster(tmp_path, "", "--set", "cluster.expected_machines=3") as cluster:
        # Without their logs, two machines would wait for a third one to found the cluster.
        assert cluster.start("a", forms=False).view()["missingVoters"] == ["b", "c"]
        node = cluster.start("c")
        async with connect(node.running.url, node.running.token("alice")) as client:
            await client.join("demo")
            assert (await client.call("claim", name="wheel"))["number"] > expected["lease"]
        assert cluster.start("b").view()["voters"] == ["a", "b", "c"]
        assert {node.name: node.node_id for node in cluster.alive} == expected["members"]
        assert [node.get("/v1/bans")["bans"] for node in cluster.alive] == [expected["bans"]] * 3


@pytest.mark.slow
@pytest.mark.parametrize(
    "written", [FORMATS[0], *for_release(*FORMATS[1:-1]), FORMATS[-1]], ids=lambda each: each.name, indirect=True
)
def test_workers_come_back_as_who_they_were(written: Any, tmp_path: Path) -> None:
    expected = written["workers"]
    (tmp_path / "workers").rename(tmp_path / "state")
    settings = f"[http]\nadmin_token = '{ADMIN_TOKEN}'\n[cluster]\nenabled = true\nport = 0\n"
    with serving_process(tmp_path, settings, "--workers", "2") as running:
        workers = [ClusterNode(str(one["worker"]), running, one) for one in running.where["workers"]]
        assert [each.node_id for each in workers] == expected["members"]
        assert [each.get("/v1/bans")["bans"] for each in workers] == [expected["bans"]] * 2
