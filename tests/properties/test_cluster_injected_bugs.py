"""Mutation tests: known bugs of similar systems are injected one by one, and the cluster histories must detect each."""

from collections.abc import Callable
from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.suite.suites import first_in_ci
from palaver.cluster.links.indirect import IndirectLinks
from palaver.cluster.rooms import local_rooms, wire
from palaver.cluster.rooms.clients.proxies import ClientProxies
from palaver.cluster.rooms.clients.remote_clients import RemoteClients
from palaver.cluster.rooms.ownership import Ownership
from palaver.cluster.rooms.replica.replica_sender import ReplicaSender
from palaver.cluster.rooms.replica.replica_store import ReplicaStore
from palaver.cluster.rooms.roster import NodeRoster
from palaver.cluster.rooms.router import RoomRouter
from palaver.cluster.rooms.takeover import PartitionMerger
from palaver.rooms.event_ids import EventIdAllocator
from palaver.rooms.room import DepartedPeers, Room
from palaver.rooms.session_manager import SessionManager
from properties import test_no_message_loss as talks
from properties.test_cluster_machine import Moving, history
from unit.cluster.rooms import test_partition_merge as reunions
from unit.cluster.rooms import test_replicas as copies
from unit.cluster.rooms import test_room_event_continuity as life
from unit.cluster.rooms import test_rooms_across_nodes as across

pytestmark = pytest.mark.untimed

Patches = dict[tuple[type, str], Callable[..., Any]]


def never(*_: Any, **__: Any) -> None:
    """Does nothing."""


def settled_at_once(roster: NodeRoster, *, begin: Any = NodeRoster.__init__, **arguments: Any) -> None:
    begin(roster, **arguments)
    roster.is_settled = True


def drops_the_last_copy_first(copying: ReplicaSender, room: Room, *more: Any, begin: Any = ReplicaSender.begin) -> None:
    before = copying.successor(room.id)
    begin(copying, room, *more)
    if before is not None and copying.successor(room.id) != before:
        copying._links.send(before, wire.encode(wire.ReplicaDropped(room.id)))


def forgets_what_is_held(proxies: ClientProxies, client: Any, forward: Any = ClientProxies.forward) -> None:
    forward(proxies, client)
    proxy = proxies._proxies.get(client.connection.id)
    if proxy is not None:
        proxy.buffered.clear()


def trusts_all_numbers(
    manager: SessionManager, fresh: Any, identity: str, room: str, *more: Any, resume: Any = SessionManager.resume
) -> Any:
    session = manager._session_of(room, identity)
    if session is not None:
        session.has_foreign_seq = False
    return resume(manager, fresh, identity, room, *more)


CONFIRM_AT_ONCE: Patches = {(ReplicaSender, "confirm"): lambda copying, room, confirmed, is_join=False: confirmed()}


def histories() -> None:
    for seed in range(10):
        history(seed)


def the_owner_is_killed_as_soon_as_it_has_another_successor() -> None:
    """Lose the owner while its replica is on the way to the new successor, so that only the former successor has one."""
    for name in ("d", "e", "f", "g", "h"):
        stage = Moving(node_settings())
        alice = stage.connect()
        alice.join(token=stage.token("alice"))
        owner = stage.owner()
        copying = stage.nodes[owner].router.replica_sender
        before = copying.successor("room")
        for node in stage.nodes.values():  # makes the newcomer a better successor
            node.router.roster.set_location("eu", "1")
        stage.locations[name] = "eu", "2"
        newcomer = stage.start(name)
        for _ in range(2000):
            if copying.successor("room") != before:
                break
            stage.advance(0.0001)
        stage.network.cut(stage.nodes[owner].member, newcomer.member)  # a kill alone lets the sent replica arrive
        stage.advance(0.002)
        stage.kill(owner)
        stage.advance(2.0)
        stage.next_at = next(each for each, node in stage.nodes.items() if node.runs)
        assert stage.connect(bearer=stage.token("alice")).resume(alice)["resumed"]


def three_sides_go_on_from_one_owner() -> None:
    """Run without slots, so that two sides use the same numbers."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(EventIdAllocator, "slot", property(lambda ids: None, lambda ids, slot: None), raising=False)
        for seed in range(3):
            talks.history(seed, talks.cut_twice)


def a_link_is_cut() -> None:
    across.test_clients_are_routed_through_a_third_node_around_a_broken_link(Cluster("a", "b", "c"), one_way=False)


def a_node_stands_still() -> None:
    talks.whoever_is_at_home_keeps_the_socket(0)


MISTAKES: dict[str, tuple[Patches, Callable[[], None]]] = {
    "a new node decides rooms before it knows the others": ({(NodeRoster, "__init__"): settled_at_once}, histories),
    "a seat that another has changed is not copied": (
        {(Room, "mark_changed"): lambda room, peer: None if room.dirty_records is None else room.log.stir()},
        histories,
    ),
    "clients are shown what the successor has not": (
        {(RoomRouter, "may_write"): lambda router: (router.remote_clients.flush(), True)[1]} | CONFIRM_AT_ONCE,
        histories,
    ),
    "an answer goes out before the successor has it": (
        CONFIRM_AT_ONCE,
        copies.test_first_join_of_a_room_is_answered_only_after_the_replica_node_confirms_it,
    ),
    "numbers are used again after a machine was lost": (
        {(ReplicaStore, "mark_incomplete"): never, (local_rooms, "with_gap"): lambda snapshot, *_: snapshot},
        life.test_room_event_sequence_numbers_are_not_reused_after_the_owners_machine_fails,
    ),
    "the copy of before goes before the next successor has one": (
        {(ReplicaSender, "begin"): drops_the_last_copy_first},
        the_owner_is_killed_as_soon_as_it_has_another_successor,
    ),
    "a room is lost with its owner although others know it": ({(ReplicaStore, "get"): never}, histories),
    "what a client says during a move vanishes": ({(ClientProxies, "forward"): forgets_what_is_held}, histories),
    "people of a node that vanished stay on the list": ({(RemoteClients, "home_lost"): never}, histories),
    "a copy is never dropped": ({(ReplicaSender, "drop_replicas"): never}, histories),
    "the people of the other side are dropped when a cut ends": ({(PartitionMerger, "send"): never}, histories),
    "both sides go on with a room when a cut ends": ({(Ownership, "resolve_conflicts"): never}, histories),
    "who left on one side is brought back by the other": (
        {(DepartedPeers, "add"): never},
        reunions.test_partition_merge_does_not_restore_participants_who_left,
    ),
    "numbers of the other side are taken for those of this one": (
        {(SessionManager, "resume"): trusts_all_numbers},
        three_sides_go_on_from_one_owner,
    ),
    "a node that has stood still decides at once": ({(NodeRoster, "recover"): never}, a_node_stands_still),
    "a member behind a cut link is given up": (
        {(IndirectLinks, "_search"): lambda indirect, node: indirect._report_unlinked(node, False)},
        a_link_is_cut,
    ),
    "the copy of who gives a room up overrules that of its owner": (
        {(ReplicaSender, "send_complete"): never},
        reunions.test_owner_that_wins_a_partition_merge_replaces_the_other_sides_replica_at_its_successor,
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("scenario", dict.fromkeys(scenario for _, scenario in MISTAKES.values()))
def test_cluster_fault_scenarios_pass_when_no_bug_is_injected(scenario: Callable[[], None]) -> None:
    scenario()


@pytest.mark.parametrize("mistake", first_in_ci(4, MISTAKES))
def test_cluster_fault_scenarios_detect_each_deliberately_injected_bug(
    mistake: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    patches, scenario = MISTAKES[mistake]
    for place, instead in patches.items():
        monkeypatch.setattr(*place, instead)
    try:
        scenario()
    except AttributeError:
        raise  # the test itself is wrong
    except Exception:
        return  # whatever promise it breaks first
    pytest.fail("nobody has noticed it")
