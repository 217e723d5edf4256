"""A node without the cluster's application owns no rooms, because it would admit everybody."""

import pytest

from harness.simulation.nodes import Cluster, MediaCluster
from harness.simulation.plane import Refusal
from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse
from palaver.signaling.ports import JoinPolicy

SCHOOL = ("school", "1", "")
ROOMS = [f"room-{number}" for number in range(12)]


class OnlyAda(JoinPolicy):
    is_configured = has_callback = True

    async def ask(self, request: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
        return JoinAuthorizationResponse(admit=request.identity == "ada")


def cluster_of(*names: str, apps: str = "", **rules: str) -> Cluster:
    """Start nodes with one letter as their names. Those in `apps` run SCHOOL."""
    return type("AppCluster", (Cluster,), {"apps": dict.fromkeys(apps, SCHOOL), "app_rules": rules})(*names)


def start(cluster: Cluster, name: str) -> None:
    cluster.start(name)
    cluster.advance(1.0)


def open_rooms(cluster: Cluster, home: str) -> set[str]:
    """Join all rooms at one node, and return their owners."""
    for room in ROOMS:
        cluster.enter_at(home, f"ada-{room}", room)
    return {cluster.owner(room) for room in ROOMS}


def assert_admits_nobody(cluster: Cluster, name: str) -> None:
    for room in ROOMS:
        with pytest.raises(Refusal, match="no node with the cluster's application") as refusal:
            cluster.enter_at(name, "mallory", room)
        assert (refusal.value.reason, refusal.value.data["retry"]) == ("unavailable", "same")
    assert not len(cluster.nodes[name].router.ownership)


def test_node_without_the_app_forwards_clients_and_is_neither_owner_nor_successor() -> None:
    cluster = cluster_of("a", "b", "m", apps="ab")
    assert open_rooms(cluster, "m") == {"a", "b"}
    cluster.advance(1.0)
    assert {cluster.successor(room) for room in ROOMS} == {"a", "b"}
    cluster.kill("a")
    cluster.advance(1.0)
    assert {cluster.owner(room) for room in ROOMS} == {"b"}
    cluster.nodes["b"].router.roster.set_status(weight=0)
    cluster.advance(1.0)
    assert not cluster.nodes["b"].router.rooms.hand_over(ROOMS[0])


@pytest.mark.parametrize("absence", ["kill", "drain", "partition"])
def test_joins_fail_for_as_long_as_no_node_with_the_app_is_available(absence: str) -> None:
    cluster = cluster_of("a", "m", "n", apps="a")
    if absence == "drain":
        cluster.nodes["a"].router.roster.set_status(weight=0)
    elif absence == "kill":
        cluster.kill("a")
    else:
        cluster.partition("a", "mn")
    cluster.advance(60.0)
    assert_admits_nobody(cluster, "m")
    cluster.heal_partition()
    cluster.kill("a")
    start(cluster, "a")
    assert open_rooms(cluster, "m") == {"a"}


def test_app_is_remembered_through_a_restart_and_passed_on_to_a_new_node() -> None:
    cluster = cluster_of("a", "m", apps="a")
    cluster.kill("a")
    cluster.kill("m")
    start(cluster, "m")
    start(cluster, "n")
    assert_admits_nobody(cluster, "m")
    assert_admits_nobody(cluster, "n")


def test_last_node_with_the_app_owns_no_rooms_after_a_restart_without_it() -> None:
    cluster = cluster_of("a", apps="a")
    cluster.kill("a")
    cluster.apps = {}
    start(cluster, "a")
    assert_admits_nobody(cluster, "a")


def test_node_that_came_first_hands_all_rooms_over_when_the_app_arrives(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.cluster.rooms.local_rooms.ROOMS_PER_TICK", 2)
    cluster = cluster_of("m", "n", apps="a")
    assert open_rooms(cluster, "m") == {"m", "n"}
    start(cluster, "a")
    assert {cluster.owner(room) for room in ROOMS} == {"a"}
    assert all(len(cluster.nodes["a"].plane.sessions.rooms[room].participants) == 1 for room in ROOMS)


def test_participants_from_before_the_apps_arrival_must_pass_its_on_join() -> None:
    class SchoolCluster(MediaCluster):
        apps = {"a": SCHOOL, "b": SCHOOL}

        def join_policy_at(self, name: str) -> JoinPolicy | None:
            return OnlyAda() if name in self.apps else None

    cluster = SchoolCluster("m")
    cluster.enter_at("m", "ada")
    resume = {"ticket": cluster.enter_at("m", "mallory").ticket, "lastSeq": 0}
    start(cluster, "a")
    with pytest.raises(Refusal, match="no such session to resume: join again"):
        cluster.connect_at("a").join(token=cluster.token("mallory"), resume=resume)
    with pytest.raises(Refusal, match="the application has refused"):
        cluster.enter_at("m", "mallory")
    ada = cluster.enter_at("m", "ada")
    start(cluster, "b")
    cluster.kill(cluster.owner())
    cluster.advance(2.0)
    assert ada.closed is None
    assert [*cluster.nodes[cluster.owner()].plane.sessions.rooms["room"].peer_of] == ["ada"]


def test_rooms_wait_for_the_app_if_their_node_learns_of_it_while_no_node_runs_it() -> None:
    cluster = cluster_of("m", apps="a", n="school")
    open_rooms(cluster, "m")
    start(cluster, "n")
    assert_admits_nobody(cluster, "m")
    assert_admits_nobody(cluster, "n")
    start(cluster, "a")
    cluster.advance(6.0)
    assert all(len(cluster.nodes["a"].plane.sessions.rooms[room].participants) == 1 for room in ROOMS)
    assert {cluster.owner(room) for room in ROOMS} == {"a"}
    assert not any(cluster.nodes[name].router.replicas.get(room) for name in "mn" for room in ROOMS)


def test_setting_with_a_name_covers_the_first_start_and_another_app() -> None:
    assert_admits_nobody(cluster_of("m", m="school"), "m")
    assert open_rooms(cluster_of("a", "b", apps="ab", a="school", b="clinic"), "b") == {"a"}


def test_versions_of_an_app_share_the_rooms_during_a_deployment() -> None:
    cluster = cluster_of("a", apps="a")
    cluster.apps = {"b": ("school", "2", "")}
    start(cluster, "b")
    assert open_rooms(cluster, "a") == {"a", "b"}


def test_app_is_removed_by_a_rolling_restart_with_the_setting_none_and_no_room_is_lost() -> None:
    cluster = cluster_of("a", "b", apps="ab")
    open_rooms(cluster, "a")
    cluster.apps, cluster.app_rules = {}, dict.fromkeys("ab", "none")
    for name in "ab":
        cluster.advance(1.0)
        cluster.kill(name)
        cluster.advance(1.0)
        start(cluster, name)
    assert {cluster.owner(room) for room in ROOMS} == {"a"}
    assert not any(node.router.roster.own_status.requires_app for node in cluster.nodes.values())


def test_node_that_is_set_to_run_without_the_app_keeps_its_rooms() -> None:
    cluster = cluster_of("a", "b", "m", apps="a", b="none")
    assert open_rooms(cluster, "m") == {"a", "b"}
    cluster.advance(1.0)
    cluster.kill("a")
    cluster.advance(1.0)
    assert {cluster.owner(room) for room in ROOMS} == {"b"}
