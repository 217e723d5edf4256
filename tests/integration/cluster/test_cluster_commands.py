"""Commands that inspect a running cluster, and a development cluster of two nodes."""

import asyncio
import contextlib
import json
import os
import pty
import re
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.cluster import ClusterNode, kill_together, process_cluster
from harness.processes.command import clean_environ, palaver
from harness.processes.process import dev_node
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.server import AsyncAdmin, PartialListWarning

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(scope="module")
def shared_state(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """State directory of node a in a cluster with b, for the tests that only look at a cluster."""
    with process_cluster(tmp_path_factory.mktemp("shared"), "ab") as cluster:
        yield str(cluster.directory / "a" / "state")


def test_cli_commands_show_the_members_and_state_of_a_cluster(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab") as cluster:
        first, second = cluster.nodes["a"], cluster.nodes["b"]
        state = str(tmp_path / "a" / "state")  # where the node has left its note

        def asked(*command: str) -> Any:
            return json.loads(palaver(*command, "--state-dir", state, "--json"))

        members = asked("members")
        assert {(one["name"], one["status"], one["self"]) for one in members} == {
            ("a", "alive", True),
            ("b", "alive", False),
        }
        poll_until(lambda: asked("rtt", "b").get("rttMs") is not None)
        assert [one["name"] for one in asked("rtt")] == ["b"]
        reach = asked("reachability")
        assert (reach["members"], reach["findings"]) == (2, ["all 2 members can be reached"])
        poll_until(lambda: "alive" in palaver("monitor", "--no-follow", "--state-dir", state))
        assert set(asked("top", "--once")["perSecond"]) >= {"sent", "sent_bytes", "probes"}
        assert f"{second.gossip} " in palaver("members", "--url", first.http, "--admin-token", ADMIN_TOKEN)
        assert "alive" in palaver("force-leave", "b", "--state-dir", state, code=1)
        assert "there is no such member" in palaver("rtt", "nobody", "--state-dir", state, code=1)
        assert "left the cluster; members that confirmed the departure: 1" in palaver(
            "leave", "--url", second.http, "--admin-token", ADMIN_TOKEN
        )
        poll_until(lambda: first.statuses()["b"] == "left")
        there = palaver("members", "--url", second.http, "--admin-token", ADMIN_TOKEN)
        assert there == ""  # no header without rows; the reason is on stderr


async def test_rooms_command_shows_the_rooms_of_the_cluster_at_any_node(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab") as cluster:
        first, second = cluster.nodes["a"], cluster.nodes["b"]

        async def asked(node: ClusterNode, *command: str) -> Any:
            where = ("--url", node.http, "--admin-token", ADMIN_TOKEN)
            return json.loads(await asyncio.to_thread(palaver, "rooms", *command, *where, "--json"))

        assert await asked(first) == []
        async with joined_client(first.running, "alice", "demo"), joined_client(second.running, "bob", "demo"):
            (room,) = await asked(first)
            assert await asked(second) == [room]
            assert (room["id"], room["participants"], room["term"]) == ("demo", 2, 1)
            assert {room["node"]["name"], room["successor"]["name"]} == {"a", "b"}
            people = (await asked(second, "demo"))["people"]
            assert {(each["identity"], each["node"]["name"]) for each in people} == {("alice", "a"), ("bob", "b")}
        second.process.send_signal(signal.SIGSTOP)
        with pytest.raises(PartialListWarning, match="lacks the rooms of nodes that have not answered: b "):
            await AsyncAdmin(first.http, ADMIN_TOKEN).rooms()


@pytest.mark.parametrize("command", [("top", "--every", "0.1"), ("members", "--watch", "--every", "0.1")])
def test_live_cli_views_of_the_cluster_fit_80_columns_and_exit_on_ctrl_c(
    shared_state: str, command: tuple[str, ...]
) -> None:
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, 80))
    process = subprocess.Popen(
        [sys.executable, "-m", "palaver.cli", *command, "--state-dir", shared_state],
        env=clean_environ(TERM="xterm"), stdin=theirs, stdout=theirs, stderr=theirs,
        preexec_fn=lambda: os.login_tty(theirs),
    )  # fmt: skip
    os.close(theirs)
    seen, interrupted = b"", False
    with contextlib.suppress(OSError):  # EIO: the terminal's other side has ended
        while part := os.read(ours, 4096):
            seen += part
            if seen.count(b"sessions") >= 3 and not interrupted:
                os.write(ours, b"\x03")
                interrupted = True
    os.close(ours)
    assert process.wait() == 0
    text = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", seen.decode())
    lines = [line.rstrip() for line in re.split(r"[\r\n]+", text)]
    assert any(line.startswith("a (this)  alive") for line in lines)
    assert all(len(line) < 80 and "…" not in line and "Traceback" not in line for line in lines)


def test_streaming_command_exits_when_its_stdout_is_closed(shared_state: str) -> None:
    """As in `palaver monitor | head -1`, where nothing more happens."""
    for command in (["monitor"], ["members", "--watch", "--every", "3600"]):
        with subprocess.Popen(
            [sys.executable, "-m", "palaver.cli", *command, "--state-dir", shared_state],
            env=clean_environ(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        ) as process:  # fmt: skip
            assert process.stdout is not None and process.stderr is not None
            assert process.stdout.readline()
            process.stdout.close()
            try:
                process.wait(TIMEOUT_SECONDS)
            finally:
                process.kill()
            assert process.stderr.read() == b""


@pytest.mark.soak  # test_health_issues.py runs the doctor with a lost member
@pytest.mark.parametrize(("killed", "after"), [("b", "dead"), ("bc", "unreachable")])
def test_doctor_reports_several_killed_nodes_as_unreachable_in_one_finding(
    tmp_path: Path, killed: str, after: str
) -> None:
    """The last of three nodes has nobody left who could confirm that the others are gone."""
    with process_cluster(tmp_path, f"a{killed}") as cluster:
        survivor, is_minority = cluster.nodes["a"], len(killed) > 1
        kill_together([cluster.nodes[name].running for name in killed])
        if is_minority:  # a health issue, which the node reports with a delay
            poll_until(lambda: survivor.get("/v1/node").get("attention"))
        poll_until(lambda: survivor.statuses() == {"a": "alive"} | dict.fromkeys(killed, "unreachable"))
        where = ("--state-dir", str(tmp_path / "a" / "state"))
        said = json.loads(palaver("doctor", "--json", *where, code=1))
        *issues, wrong = [each["message"] for each in said["findings"] if each["wrong"]]
        assert ["(2 of 3 missing: b, c)" in issue for issue in issues] == [True] * is_minority, issues
        assert "see that these nodes run" in wrong
        assert wrong.endswith(f"({', '.join(killed)})")
        lost_vote = ["b no longer counts for the majority"] * is_minority
        assert palaver("force-leave", "b", *where).splitlines() == [f"b is {after}", *lost_vote]


def test_cli_commands_print_a_hint_if_no_node_runs(tmp_path: Path) -> None:
    assert "start one (`palaver dev`" in palaver("members", "--state-dir", str(tmp_path), code=1)
    closed = ("--url", f"http://{UNUSED_ADDRESS}", "--admin-token", ADMIN_TOKEN)
    assert "does not answer" in palaver("members", *closed, code=1)


def test_file_with_the_local_admin_connection_details_is_owner_only_and_removed_at_node_exit(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "a") as cluster:
        note = tmp_path / "a" / "state" / "running.json"
        assert note.stat().st_mode & 0o777 == 0o600
        node: ClusterNode = cluster.nodes["a"]
        node.process.send_signal(signal.SIGTERM)
        assert node.running.ended()[0] == 0
        assert not note.exists()


@pytest.mark.parametrize("number", [signal.SIGTERM, *for_soak(signal.SIGHUP)])
def test_terminated_trial_cluster_removes_its_temporary_files(tmp_path: Path, number: int) -> None:
    process = subprocess.Popen(
        [sys.executable, "-m", "palaver.cli", "cluster", "try", "--nodes", "2"],
        env=clean_environ(TMPDIR=str(tmp_path)), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert process.stderr is not None
    pids = []
    for line in process.stderr:
        if line.startswith("node "):
            pids.append(int(line.split()[1]))
        if line.startswith("to join"):
            break
    assert len(pids) == 2
    process.send_signal(number)
    assert process.wait(TIMEOUT_SECONDS) in (0, 130)  # as after Ctrl-C: the view has begun, or not yet
    assert [pid for pid in pids if Path(f"/proc/{pid}").exists()] == []
    assert list(tmp_path.glob("palaver-cluster-*")) == []
    process.stderr.close()


SIGTERM_IN_A_FINALIZER = """
import signal, weakref
from palaver.cli import local_cluster

def find_node(*arguments, find=local_cluster.find_node):
    weakref.finalize(set(), signal.raise_signal, signal.SIGTERM)
    return find(*arguments)

local_cluster.find_node = find_node
local_cluster.run_local_cluster(1)
"""


def test_trial_cluster_stops_when_sigterm_arrives_during_a_finalizer(tmp_path: Path) -> None:
    """Python discards an exception that a signal handler raises while a finalizer runs."""
    command = [sys.executable, "-c", SIGTERM_IN_A_FINALIZER]
    environ = clean_environ(TMPDIR=str(tmp_path))
    ended = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=True)
    assert "Exception ignored" in ended.stderr
    assert list(tmp_path.glob("palaver-cluster-*")) == []


def test_second_development_server_joins_the_cluster_of_the_first_with_one_flag(tmp_path: Path) -> None:
    def names() -> set[str]:
        told = json.loads(palaver("members", "--json", "--state-dir", str(tmp_path)))
        return {one["name"] for one in told if one["status"] == "alive"}

    with dev_node(tmp_path) as first, dev_node(tmp_path, "--join", first["gossip"]) as second:
        assert second["stateDir"] == str(tmp_path / "node-2")
        assert second["nodeId"] != first["nodeId"]
        assert first["participants"][0]["identity"] == second["participants"][0]["identity"]
        poll_until(lambda: names() == {"dev", "dev-2"})
