"""Changes of admission in a running cluster: SIGHUP adds and removes keys and authorities, and tickets expire."""

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from harness.processes.cluster import ClusterNode, ProcessCluster, alive_members, process_cluster
from harness.processes.command import palaver_in_process
from harness.processes.process import write_settings
from harness.suite.waiting import poll_until

pytestmark = pytest.mark.timeout(300)


def listed(name: str, keys: Sequence[str], more: str = "") -> str:
    return f"[cluster]\n{more}{name} = {json.dumps(list(keys))}\n"


def reload(cluster: ProcessCluster, node: ClusterNode, text: str) -> None:
    """Rewrites a node's settings, and waits until they are in force."""
    write_settings(cluster.directory / node.name, text)
    node.running.reload()


def refused(node: ClusterNode, other: str) -> bool:
    return any(event["kind"] == "refused" and event["facts"]["member"] == other for event in node.events())


def test_config_reload_admits_an_added_node_key_to_the_cluster_and_refuses_a_removed_one(tmp_path: Path) -> None:
    by_keys = 'admission = "keys"\n'
    public = {
        name: palaver_in_process("cluster", "id", "--state-dir", str(tmp_path / name / "state")).strip()
        for name in "ab"
    }
    with process_cluster(tmp_path) as cluster:
        first = cluster.start("a", more=listed("keys", [public["a"]], by_keys))
        second = cluster.start("b", more=listed("keys", public.values(), by_keys), forms=False)
        poll_until(lambda: refused(first, second.node_id))
        assert alive_members(first) == {"a"}
        reload(cluster, first, listed("keys", public.values(), by_keys))
        cluster.wait_until_formed()
        reload(cluster, first, listed("keys", [public["a"]], by_keys))
        second.running.kill()
        again = cluster.start("b", more=listed("keys", public.values(), by_keys), forms=False)
        assert again.node_id == second.node_id
        poll_until(lambda: any(event["kind"] == "alone" for event in again.events()))
        poll_until(lambda: "unreachable" in first.observed_statuses(again.node_id))
        # One observer alone waits 50 s until it calls a member dead; of one that was let in this would change nothing.
        assert first.post(f"/v1/cluster/members/{again.node_id}/force-leave")["status"] == "dead"
        assert alive_members(first) == {"a"}


@pytest.mark.soak  # another test here reloads the admitted keys
def test_config_reload_admits_nodes_of_an_added_cluster_authority_and_refuses_those_of_a_removed_one(
    tmp_path: Path,
) -> None:
    keys: dict[str, str] = {}
    for name in ("ours", "theirs"):
        palaver_in_process("cluster", "init", "--name", "test", "--authority", str(tmp_path / name))
        told = json.loads(palaver_in_process("cluster", "keys", "list", "--json", "--authority", str(tmp_path / name)))
        keys[name] = told["keys"][0]["publicKey"]

    both = listed("authorities", keys.values())
    with process_cluster(tmp_path) as cluster:
        first = cluster.invite("a", tmp_path / "ours", more=both)
        reload(cluster, first, listed("authorities", []))
        second = cluster.invite("b", tmp_path / "theirs", first.gossip, more=both, forms=False)
        poll_until(lambda: refused(first, second.node_id))
        assert alive_members(first) == {"a"}
        reload(cluster, first, listed("authorities", [keys["theirs"]]))
        cluster.wait_until_formed()
        reload(cluster, first, listed("authorities", []))
        third = cluster.invite("c", tmp_path / "theirs", first.gossip, more=both, forms=False)
        poll_until(lambda: any(event["kind"] == "alone" for event in third.events()))
        assert alive_members(first) == {"a", "b"}


def restart_with_invitation(cluster: ProcessCluster, name: str, *options: str, more: str = "") -> ClusterNode:
    """Invite a node's key again with these options of `palaver cluster invite`, and restart the node."""
    key = palaver_in_process("cluster", "id", "--workers=auto", f"--state-dir={cluster.directory / name / 'state'}")
    cluster.nodes[name].running.stop()
    file = cluster.directory / f"{name}.token"
    file.write_text(palaver_in_process("cluster", "invite", "--name", name, "--key", key.strip(), *options))
    return cluster.start(name, "--set", f"cluster.invitation=file:{file}", more=more)


@pytest.mark.soak
def test_steps_of_the_manual_replace_the_authority_without_a_partition(tmp_path: Path) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    created = [palaver_in_process("cluster", "init", "--json", f"--authority={path}") for path in (old, new)]
    both = listed("authorities", [json.loads(output)["publicKey"] for output in created])
    with process_cluster(tmp_path) as cluster:
        for name in "abc":
            cluster.invite(name, old, *(node.gossip for node in cluster.alive))
        for node in cluster.alive:
            reload(cluster, node, both)
        for name in "abc":
            assert alive_members(restart_with_invitation(cluster, name, f"--authority={new}", more=both)) == {*"abc"}
        for node in cluster.alive:
            reload(cluster, node, "")
        stranger = cluster.invite("d", old, cluster.nodes["a"].gossip, more=both, forms=False)
        poll_until(lambda: refused(cluster.nodes["a"], stranger.node_id))
        assert alive_members(cluster.nodes["a"]) == {*"abc"}


@pytest.mark.soak
def test_running_node_loses_its_links_after_its_ticket_expires_and_returns_with_a_renewal(tmp_path: Path) -> None:
    authority = tmp_path / "authority"
    palaver_in_process("cluster", "init", f"--authority={authority}")
    with process_cluster(tmp_path) as cluster:
        a, b = (cluster.invite(name, authority, *(node.gossip for node in cluster.alive)) for name in "ab")
        token = palaver_in_process("cluster", "invite", "--ttl=15", f"--authority={authority}").strip()
        c = cluster.start("c", "--set", f"cluster.invitation={token}")
        poll_until(lambda: refused(a, c.node_id))
        poll_until(lambda: a.statuses()["c"] == b.statuses()["c"] == "dead")
        poll_until(lambda: alive_members(c) == {"c"})
        assert alive_members(restart_with_invitation(cluster, "c", f"--authority={authority}")) == {*"abc"}
