"""A cluster that reports itself as formed has agreed on its members, its voters and the list of nodes for clients."""

from pathlib import Path

import pytest

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client
from harness.processes.cluster import kill_together, process_cluster
from harness.processes.command import run
from harness.processes.counters import assert_metrics
from harness.processes.formation import FORMED
from harness.services.nats import needs_nats
from harness.suite.waiting import poll_until


@pytest.mark.parametrize(
    "transport", ["gossip", pytest.param("nats", marks=[needs_nats, pytest.mark.default_timeouts])], indirect=True
)
async def test_formed_cluster_needs_no_further_wait(tmp_path: Path, transport: tuple[str, ...]) -> None:
    with process_cluster(tmp_path, "abc", *transport) as cluster:
        assert [sorted(node.view()["voters"]) for node in cluster.alive] == [["a", "b", "c"]] * 3
        for node in cluster.alive:
            assert node.statuses() == dict.fromkeys("abc", "alive")
            async with connected_client(node.running.url) as client:
                joined = await client.call("join", room=node.name, token=node.running.token("ada"))
            assert {*joined["nodes"]} == {each.running.url for each in cluster.alive}


async def test_node_without_a_majority_is_not_formed_until_enough_voters_return(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc") as cluster:
        survivor = cluster.nodes["a"]
        kill_together([cluster.nodes[name].running for name in "bc"])
        await assert_metrics(survivor.http, {'palaver_cluster_members{status="alive"}': 1, FORMED: 0})
        cluster.start("b")
        assert all(node.view()["leader"] in ("a", "b") for node in cluster.alive)


async def test_client_at_another_node_has_every_event_after_the_barrier(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab") as cluster:
        a, b = (node.running for node in cluster.alive)
        async with connected_client(a.url) as ada, connected_client(b.url) as bob:
            await ada.call("join", room="room", token=a.token("ada"))
            await bob.call("join", room="room", token=b.token("bob"))
            for number, (sender, receiver) in enumerate([(ada, bob), (bob, ada)] * 5):
                await sender.call("sendMessage", topic="count", data=str(number))
                await catch_up(receiver)
                assert str(number) in [event["params"].get("data") for event in receiver.events]


def test_force_leave_changes_no_voter_if_one_of_its_names_is_mistyped(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc") as cluster:
        a, *others = (cluster.nodes[name] for name in "abc")
        kill_together([node.running for node in others])
        poll_until(lambda: a.view().get("missingVoters") == ["b", "c"])
        at_a = ("--url", a.http, "--admin-token", ADMIN_TOKEN)
        assert "cc; nothing was changed" in run("force-leave", "b", "cc", *at_a).stderr
        assert a.view()["voters"] == ["a", "b", "c"]
        assert "the voters are now a\n" in run("force-leave", "b", "c", *at_a).stderr


def test_name_of_a_rebuilt_machine_means_the_new_node(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc") as cluster:
        a, b, old = (cluster.nodes[name] for name in "abc")
        old.running.stop()
        new = cluster.start("c", state="rebuilt")
        assert {(old.node_id, "left"), (new.node_id, "alive")} <= a.member_statuses()
        assert a.get("/v1/cluster/members/c")["nodeId"] == new.node_id
        kill_together([b.running, new.running])
        poll_until(lambda: a.view().get("missingVoters") == ["b", "c"])
        poll_until(lambda: (new.node_id, "unreachable") in a.member_statuses())
        assert a.post("/v1/cluster/members/c/force-leave")["nodeId"] == new.node_id
