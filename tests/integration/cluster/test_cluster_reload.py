"""SIGHUP adds and removes cluster keys and authorities without a restart."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from harness.cluster import ClusterNode, ProcessCluster, alive_members, process_cluster
from harness.command import palaver_in_process
from harness.process import write_settings
from harness.waiting import poll_until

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
