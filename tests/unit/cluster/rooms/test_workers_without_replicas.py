"""Workers that keep no replicas of each other's rooms (`gateway.worker_replicas = false`)."""

from harness.simulation.nodes import Cluster, Node
from palaver.features.leases.table import held_leases
from palaver.protocol.close_codes import CloseCode


class Workers(Cluster):
    workers = ("a", "b")

    def start(self, name: str) -> Node:
        node = super().start(name)
        node.router.rooms.replicates_to_siblings = False
        return node

    def holders(self) -> list[str]:
        return [name for name in self.others() if self.nodes[name].router.replicas]


def test_room_has_a_replica_only_while_the_cluster_has_another_machine() -> None:
    cluster = Workers("a", "b")
    alice = cluster.enter_at("a", "alice", role="owner")
    assert cluster.holders() == []
    cluster.start("c")
    cluster.advance(1.0)
    assert cluster.holders() == ["c"]
    cluster.kill("c", with_machine=True)
    lock = alice.request("lockRoom")
    cluster.advance(3.0)
    assert alice.result(lock)
    assert cluster.holders() == []


def test_room_without_a_replica_moves_away_from_a_worker_at_its_session_limit() -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    full = cluster.owner()
    cluster.set_limits(full, sessions=1)
    cluster.enter_at(full, "bob")
    cluster.advance(1.0)
    assert cluster.owner() != full
    assert len(cluster.nodes[cluster.owner()].plane.sessions.rooms["room"].participants) == 2
    assert cluster.holders() == []


def test_room_of_a_stalled_worker_is_merged_with_its_replacement_and_fencing_numbers_rise() -> None:
    cluster = Workers("a", "b")
    before = cluster.enter_at("a", "alice").call("claim", name="floor")["number"]
    stalled = cluster.owner()
    cluster.stop(stalled)
    cluster.advance(3.0)
    bob = cluster.enter_at(cluster.others()[0], "bob")
    assert bob.call("claim", name="floor")["number"] > before
    cluster.resume(stalled)
    cluster.advance(3.0)
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    assert (len(room.participants), held_leases(room)["floor"].peer) == (2, bob.peer)


def test_forwarded_client_is_disconnected_if_its_room_is_lost_with_a_worker() -> None:
    cluster = Workers("a", "b")
    cluster.enter_at("a", "alice")
    (home,) = cluster.others(cluster.owner())
    cluster.nodes[home].router.proxies.hand_off = None  # as with TLS
    bob = cluster.enter_at(home, "bob")
    cluster.kill(cluster.owner())
    cluster.advance(0.5)
    assert bob.closed is not None and bob.closed[0] == CloseCode.STATE_GAP
