"""A process with the key of a running node is displaced, and joins when that node has ended."""

import shutil
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.clients.operator import ask, metrics
from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.processes.command import palaver
from harness.processes.formation import poll_until_formed
from harness.processes.live_files import copy_live_folder
from harness.processes.process import serving_process
from harness.services.nats import nats_server, needs_nats
from harness.suite.waiting import poll_until
from palaver.node.gossip_membership import ADDRESSES_FILE

pytestmark = pytest.mark.timeout(300)
DISPLACED = "the node is displaced from its cluster"


@pytest.fixture(params=["gossip", pytest.param("nats", marks=[needs_nats, pytest.mark.soak])])
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ProcessCluster]:
    with ExitStack() as stack:
        flags = ()
        if request.param == "nats":
            flags = ("--set", f"cluster.nats={stack.enter_context(nats_server(tmp_path)).url}")
        yield stack.enter_context(process_cluster(tmp_path, "abc", *flags))


def copy_disk(directory: Path, name: str) -> None:
    copy_live_folder(directory / name / "state", directory / "copy" / "state")


def readiness(side_port: str) -> str:
    try:
        return ask(side_port, "/readyz").text
    except OSError:  # the node restarts
        return ""


def advice_of(node: ClusterNode) -> str:
    (issue,) = node.get("/v1/node")["attention"]
    assert issue["kind"] == "displaced"
    return str(issue)


def poll_until_healthy(cluster: ProcessCluster) -> None:
    cluster.wait_until_formed()
    poll_until(lambda: all(readiness(node.http) == "ok\n" for node in cluster.alive))


def test_copy_leaves_its_original_alone_and_joins_when_that_is_stopped(cluster: ProcessCluster, tmp_path: Path) -> None:
    copy_disk(tmp_path, "b")
    copy = cluster.start("copy", forms=False)
    assert DISPLACED in readiness(copy.http)
    assert [ask(copy.http, path).status for path in ("/readyz", "/v1/bans", "/livez")] == [503, 503, 200]
    for path in ("nodes", "cluster", "cluster/members", "cluster/reachability", "cluster/diagnostics", "events"):
        copy.get(f"/v1/{path}")
    poll_until(lambda: metrics(copy.http)['palaver_node_attention{kind="displaced"}'] == 1)
    assert "stop the other process, and this node joins by itself" in advice_of(copy)
    report = palaver("doctor", "--state-dir", str(tmp_path / "copy" / "state"), code=1)
    assert DISPLACED in report and "serves alone" not in report
    copy.running.reload()
    assert cluster.nodes["a"].statuses() == dict.fromkeys("abc", "alive")
    assert readiness(cluster.nodes["b"].http) == "ok\n"

    cluster.nodes["b"].running.stop()
    poll_until_healthy(cluster)
    assert [entry for entry in copy.running.logs if entry["level"] == "error"] == []


def test_old_copy_finds_its_moved_original_and_joins_beside_it_with_an_empty_disk(
    cluster: ProcessCluster, tmp_path: Path
) -> None:
    cluster.nodes["b"].running.kill()
    copy_disk(tmp_path, "b")
    assert ask(cluster.start("b", forms=False).http, "/readyz").status == 200
    cluster.wait_until_formed()
    copy = cluster.start("copy", forms=False)
    assert "with an empty state directory" in advice_of(copy)
    copy.running.stop()
    shutil.rmtree(tmp_path / "copy" / "state")
    cluster.start("copy")
    poll_until_healthy(cluster)


def test_copy_of_a_node_without_seeds_or_members_is_displaced(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "a") as cluster:
        poll_until((tmp_path / "a" / "state" / "cluster" / ADDRESSES_FILE).exists)
        copy_disk(tmp_path, "a")
        copy = cluster.start("copy", join=False, forms=False)
        assert f"runs at {cluster.nodes['a'].gossip}" in readiness(copy.http)


@pytest.mark.soak
@pytest.mark.parametrize("copy_ends", ["before", "after"])
def test_suspended_original_gives_way_to_its_copy_and_rejoins_after_it(
    cluster: ProcessCluster, tmp_path: Path, copy_ends: str
) -> None:
    original = cluster.start("d", "--http-port", str(free_port()))
    original.process.send_signal(signal.SIGSTOP)
    copy_disk(tmp_path, "d")
    copy = cluster.start("copy", forms=False)
    poll_until(lambda: all(cluster.nodes[name].statuses().get("copy") == "alive" for name in "abc"))
    if copy_ends == "before":
        copy.running.stop()
    original.process.send_signal(signal.SIGCONT)
    poll_until(lambda: original.running.logged(f"needs attention: {DISPLACED}"))
    if copy_ends == "after":
        poll_until(lambda: "a process with the same key" in readiness(original.http))
        poll_until_formed(lambda: [node.running for node in cluster.alive if node is not original])
        copy.running.stop()
    poll_until_healthy(cluster)


@needs_nats
@pytest.mark.soak
def test_copy_that_starts_during_an_outage_of_nats_gives_way_once_it_connects(tmp_path: Path) -> None:
    with (
        nats_server(tmp_path) as server,
        process_cluster(tmp_path, "ab", "--set", f"cluster.nats={server.url}") as cluster,
    ):
        copy_disk(tmp_path, "b")
        server.pause()
        copy = cluster.start("copy", "--http-port", str(free_port()), forms=False)
        server.resume()
        poll_until(lambda: len(copy.running.logged("serving")) == 2)
        assert DISPLACED in readiness(copy.http)
        assert cluster.nodes["a"].statuses() == dict.fromkeys("ab", "alive")


@pytest.mark.soak
def test_all_workers_of_a_copied_machine_wait_for_the_end_of_the_original(tmp_path: Path) -> None:
    (tmp_path / "b").mkdir()
    with process_cluster(tmp_path, "a") as cluster:
        seed = cluster.nodes["a"]
        flags = ("--workers", "2", "--gossip-port", "0", "--join", seed.gossip)
        with serving_process(tmp_path / "b", "", *flags) as original:
            poll_until_formed(lambda: [seed.running, original])
            copy_disk(tmp_path, "b")
            with serving_process(tmp_path / "copy", "", *flags) as copy:
                assert all(DISPLACED in readiness(side_port) for side_port in copy.side_ports)
                original.stop()
                poll_until_formed(lambda: [seed.running, copy])
                poll_until(lambda: all(readiness(side_port) == "ok\n" for side_port in copy.side_ports))
