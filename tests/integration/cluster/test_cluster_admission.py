"""Cluster admission through the command line: invitations, key rotation and bans of running nodes."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_TOKEN, ask
from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.processes.command import palaver, palaver_in_process
from harness.suite.waiting import poll_until

pytestmark = pytest.mark.timeout(300)
Pair = tuple[ClusterNode, ClusterNode]


@pytest.fixture
def authority(tmp_path: Path) -> Path:
    directory = tmp_path / "authority"
    palaver_in_process("cluster", "init", "--name", "test", "--authority", str(directory))
    return directory


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    with process_cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture
def pair(cluster: ProcessCluster, authority: Path) -> Pair:
    """Two nodes that the authority has invited."""
    first = cluster.invite("a", authority)
    second = cluster.invite("b", authority, first.gossip)
    return first, second


def ledger(authority: Path) -> Any:
    """What the authority knows of its keys and of those that it has invited."""
    return json.loads(palaver_in_process("cluster", "keys", "list", "--json", "--authority", str(authority)))


def test_invited_nodes_form_a_cluster_and_others_are_refused(
    tmp_path: Path, cluster: ProcessCluster, pair: Pair
) -> None:
    first, _ = pair
    stranger_authority = tmp_path / "stranger"
    palaver("cluster", "init", "--name", "test", "--authority", str(stranger_authority))
    stranger = cluster.invite("x", stranger_authority, first.gossip, forms=False)
    poll_until(lambda: any(event["kind"] == "refused" for event in first.events()))
    assert set(first.statuses()) == {"a", "b"}
    assert set(stranger.statuses()) == {"x"}
    poll_until(lambda: any(event["kind"] == "joinProblem" for event in stranger.events()))
    said = palaver("doctor", "--state-dir", str(tmp_path / "x" / "state"), code=1)
    assert f"alone: the seed {first.gossip} refuses {stranger.gossip}, because its ticket is not signed by" in said
    said = palaver("doctor", "--state-dir", str(tmp_path / "a" / "state"))
    assert f"node {stranger.node_id} wants to join, but is refused: its ticket is not signed by" in said


@pytest.mark.soak  # test_workers.py restarts invited workers without their invitation
def test_invited_node_rejoins_after_a_restart_without_its_invitation(
    tmp_path: Path, cluster: ProcessCluster, pair: Pair
) -> None:
    _, second = pair
    line = ("--set", f"cluster.invitation=file:{tmp_path / 'b.token'}")
    (tmp_path / "b.token").unlink()
    for flags in (line, ()):
        second.running.stop()
        second = cluster.start("b", *flags, join=False)


def test_cluster_authority_key_rotation_and_node_ban_need_no_restart(
    tmp_path: Path, authority: Path, cluster: ProcessCluster, pair: Pair
) -> None:
    first, second = pair
    third = cluster.invite("c", authority, first.gossip)
    asked = ("--authority", str(authority), "--url", first.http, "--admin-token", ADMIN_TOKEN)
    (old,) = ledger(authority)["keys"]
    new = json.loads(palaver("cluster", "keys", "rotate", "--json", *asked))
    assert new["serial"] == 2
    for node in (first, second, third):
        poll_until(lambda node=node: sum(event["kind"] == "credentials" for event in node.events()) == 2)
    palaver("cluster", "keys", "revoke", old["id"], *asked)
    for node in (first, second, third):
        poll_until(lambda node=node: sum(event["kind"] == "credentials" for event in node.events()) == 3)
    # A ticket of the new key gets in everywhere.
    fourth = cluster.invite("d", authority, second.gossip)
    palaver("cluster", "keys", "revoke", fourth.node_id, *asked)
    for node in (first, second, third):
        # By its id: the name of who is banned is forgotten with its record.
        poll_until(lambda node=node: (fourth.node_id, "banned") in node.member_statuses())
    # And so it learns itself, of the authority's signature, and blames nobody.
    poll_until(lambda: fourth.view()["state"] == "banned")
    assert fourth.members() == []
    assert [event["facts"]["why"] for event in fourth.events() if event["kind"] == "stopped"] == ["banned"]
    assert "banned from its cluster" in ask(fourth.http, "/readyz").text
    said = palaver("doctor", "--state-dir", str(tmp_path / "d" / "state"), code=1)
    assert "this node is banned from its cluster" in said and "with a new invitation" in said
    listed = ledger(authority)
    assert [key["state"] for key in listed["keys"]] == ["active", "revoked"]
    assert [node["banned"] for node in listed["nodes"] if node["name"] == "d"] == [True]


@pytest.mark.soak  # another order of the rotation and the revocation above
def test_old_cluster_authority_key_is_revoked_only_after_the_cluster_knows_the_new_key(
    authority: Path, cluster: ProcessCluster, pair: Pair
) -> None:
    """Else nobody could tell it anything any more, and whoever is invited would stay outside."""
    first, second = pair
    ours = ("--authority", str(authority))
    (old,) = ledger(authority)["keys"]
    palaver("cluster", "keys", "rotate", "--no-tell", *ours)
    revoke = ("cluster", "keys", "revoke", *ours, "--url", first.http, "--admin-token", ADMIN_TOKEN)
    assert "`palaver cluster keys tell`), then repeat this command" in palaver(*revoke, "ab" * 16, code=1)
    palaver(*revoke, old["id"])
    cluster.invite("c", authority, second.gossip)


@pytest.mark.soak  # test_authority.py has a missed rotation, and the first test a refused node
def test_node_that_missed_an_authority_key_rotation_reports_that_it_is_not_admitted(
    tmp_path: Path, authority: Path, cluster: ProcessCluster, pair: Pair
) -> None:
    first, second = pair
    second.running.stop()
    asked = ("--authority", str(authority), "--url", first.http, "--admin-token", ADMIN_TOKEN)
    (old,) = ledger(authority)["keys"]
    palaver("cluster", "keys", "rotate", *asked)
    palaver("cluster", "keys", "revoke", old["id"], *asked)
    second = cluster.start("b", "--set", "cluster.admission=authorities", forms=False)
    poll_until(lambda: second.statuses()["a"] == "unreachable")
    poll_until(lambda: second.get("/v1/cluster/reachability")["seeds"] == "silent")
    refusal = f"the seed {first.gossip} refuses {second.gossip}"
    poll_until(lambda: any(refusal in event["facts"].get("explanation", "") for event in second.events()))
    doctor = ("doctor", "--state-dir", str(tmp_path / "b" / "state"))
    poll_until(lambda: "not signed by a key that this node trusts" in palaver(*doctor, code=1))


@pytest.mark.soak  # test_cluster_reload.py admits a listed key and refuses a removed one
def test_cluster_key_allowlist_admits_only_listed_nodes(tmp_path: Path, cluster: ProcessCluster) -> None:
    public = {}
    for name in "ab":
        state = tmp_path / name / "state"
        public[name] = palaver("cluster", "id", "--state-dir", str(state)).strip()
    keys = ("--set", "cluster.admission=keys", "--set", f"cluster.keys={public['a']},{public['b']}")
    first = cluster.start("a", *keys)
    cluster.start("b", *keys)
    cluster.start("x", *keys, forms=False)
    poll_until(lambda: any(event["kind"] == "refused" for event in first.events()))
    assert set(first.statuses()) == {"a", "b"}
    said = palaver("doctor", "--state-dir", str(tmp_path / "x" / "state"), code=1)
    assert "the key of this node is missing in cluster.keys" in said


def test_cluster_that_admits_any_node_refuses_to_bind_to_a_non_loopback_address(tmp_path: Path) -> None:
    told = palaver(
        *("dev", "--set", "cluster.host=0.0.0.0", "--set", "cluster.advertise=192.0.2.1"),
        *("--state-dir", str(tmp_path)),
        code=2,
    )
    assert "is not loopback, but cluster.admission is open, so any node could join" in told
