"""ClusterDriver on real sockets of the loopback."""

import fcntl
import os
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS, is_readable
from palaver.core import (
    Alone,
    ArgumentError,
    Blocked,
    BroadcastReceived,
    ClusterDriver,
    Joined,
    KeyManager,
    LinkOffered,
    NodeMetadata,
    SignatureError,
    Stopped,
    StoppedError,
    Unblocked,
    ViewChanged,
    sign_ban,
    sign_ticket,
)

from .conftest import CLUSTER, Make, Node


def test_cluster_nodes_with_one_seed_discover_each_other_and_see_a_leave(node: Make) -> None:
    first = node(name="first", metadata=NodeMetadata("eu", "eu-1")).start()
    second, third = node(name="second").start(first), node().start(first)
    for each in (first, second, third):
        each.await_(lambda each=each: each.sees(first, second, third))
    second.await_event(Joined)
    second.await_(lambda: second.driver.root() == first.driver.root())
    seen = second.known(first)
    assert (seen.name, seen.region, seen.zone, seen.address) == ("first", "eu", "eu-1", first.driver.address)
    assert [member.node_id for member in third.driver.members()] == sorted(
        each.driver.node_id for each in (first, second, third)
    )
    reach = third.driver.reachability()
    assert (reach.members, reach.unreachable, reach.dead, reach.partition_suspected) == (3, (), (), False)
    assert (first.driver.reachability().seeds, reach.seeds) == ("none", "joined")
    assert second.driver.leave(timeout=TIMEOUT_SECONDS)
    assert second.await_event(Stopped) == Stopped(2, "left")
    first.await_(lambda: first.sees(second, status="left"))
    assert first.await_event(ViewChanged).changes


def test_cluster_broadcast_and_load_figures_of_a_node_reach_another_member(node: Make) -> None:
    first = node().start()
    second = node().start(first)
    second.await_(lambda: second.sees(first) and first.sees(second))
    second.driver.broadcast(b"revoked: ada", urgent=True)
    told = first.await_event(BroadcastReceived)
    assert told == BroadcastReceived(second.driver.node_id, urgent=True, payload=b"revoked: ada")
    second.driver.set_vitals(load=300, sessions=42)

    def told_vitals() -> bool:
        member = first.known(second)
        return (member.load, member.sessions, member.draining) == (300, 42, False)

    first.await_(told_vitals)


def test_unresponsive_seed_nodes_are_reported_and_retried(node: Make) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as nobody:
        nobody.bind(("127.0.0.1", 0))
        lonely = node()
        lonely.driver.start("127.0.0.1:0", seeds=[f"127.0.0.1:{nobody.getsockname()[1]}"])
        assert lonely.driver.reachability().seeds == "asking"
        lonely.await_event(Alone)
        assert lonely.driver.reachability().seeds == "silent"
        found = node().start()
        lonely.driver.join([found.driver.address])
        lonely.await_event(Joined)


def test_saved_state_lets_a_node_rejoin_its_cluster_without_seeds(node: Make, tmp_path: Path) -> None:
    first = node().start()
    keys = KeyManager()
    second = node(keys, state_dir=tmp_path / "b").start(first)
    second.await_(lambda: second.sees(first) and first.sees(second))
    before = second.driver.incarnation
    with pytest.raises(BlockingIOError):
        node(keys, state_dir=tmp_path / "b").start()
    second.driver.close()
    assert second.await_event(Stopped) == Stopped(0, "closed")
    assert {entry.name for entry in (tmp_path / "b").iterdir()} >= {"incarnation", "state", "membership.log"}
    again = node(keys, state_dir=tmp_path / "b").start()
    again.await_(lambda: again.sees(first))
    assert again.driver.incarnation > before
    first.await_(lambda: first.sees(again) and first.known(again).incarnation >= again.driver.incarnation)


def test_cluster_node_without_admission_rules_binds_only_to_loopback(node: Make) -> None:
    for bind in ("0.0.0.0:0", "[::]:0", "192.0.2.1:0"):
        with pytest.raises(ArgumentError, match=r"anybody could join|set the address to advertise"):
            node().start(bind=bind)
    with pytest.raises(ArgumentError, match="without admission rules anybody"):
        node().driver.start("0.0.0.0:0", advertise="127.0.0.1:7946")
    with pytest.raises(ArgumentError, match="resolve host names first"):
        node().start(bind="localhost:7946")
    admitted = node(allowed_keys=[KeyManager().public_key])
    admitted.driver.start("0.0.0.0:0", advertise="127.0.0.1:7946")
    with pytest.raises(ArgumentError, match="without admission rules anybody"):
        admitted.driver.set_admission()
    with pytest.raises(ArgumentError, match="authorities cannot be combined"):
        node(authorities=[KeyManager().public_key], allowed_keys=[])


def test_cluster_admits_nodes_with_a_ticket_from_its_authority_and_bans_are_permanent(node: Make) -> None:
    authority, old, new = KeyManager(), KeyManager(), KeyManager()
    rules = {"cluster": "c", "authorities": [authority.public_key]}

    def ticket(keys: KeyManager, by: KeyManager = authority) -> bytes:
        return sign_ticket(by, "c", keys.public_key, int(time.time()) + 3600)

    first = node(old, ticket=ticket(old), **rules).start()
    second = node(new, ticket=ticket(new), **rules).start(first)
    second.await_(lambda: second.sees(first) and first.sees(second))
    stranger = node(**rules).start(first)
    stranger.await_event(Alone)
    assert first.driver.status(stranger.driver.node_id) is None
    successor = KeyManager()
    first.driver.set_admission(
        authorities=[authority.public_key, successor.public_key], ticket=ticket(old, by=successor)
    )
    third = KeyManager()
    later = node(third, cluster="c", authorities=[successor.public_key], ticket=ticket(third, by=successor)).start(
        first
    )
    later.await_(lambda: later.sees(first) and first.sees(later))
    with pytest.raises((SignatureError, ArgumentError)):
        first.driver.ban(sign_ban(new, "c", new.node_id))
    first.driver.ban(sign_ban(authority, "c", new.node_id))
    first.await_(lambda: first.sees(second, status="banned"))


def test_stalled_event_loop_is_reported_and_finally_makes_the_node_leave_its_cluster(node: Make) -> None:
    first = node().start()
    second = node(blocked_after=0.6, leave_after=3.0).start(first)
    second.await_(lambda: second.sees(first) and first.sees(second))
    second.driver.beat()
    assert second.await_event(Blocked).seconds > 0.6
    first.await_(lambda: first.known(second).draining)
    second.driver.beat()
    second.await_event(Unblocked)
    stopped = second.await_event(Stopped)
    assert (stopped.acknowledged, stopped.why) == (1, "blocked")
    first.await_(lambda: first.sees(second, status="left"))


def connected(node: Node) -> socket.socket:
    host, _, port = node.driver.address.rpartition(":")
    return socket.create_connection((host, int(port)), timeout=TIMEOUT_SECONDS)


def test_unauthenticated_connections_to_the_gossip_tcp_port_are_bounded(node: Make) -> None:
    first = node().start()
    counters = first.driver.counters
    for begins in (struct.pack("<I", 1 << 30), struct.pack("<I", 5) + b"hello"):
        with connected(first) as stranger:
            stranger.sendall(begins)
            assert stranger.recv(1) == b""
    first.await_(lambda: counters()["streams_received"] == 1 and counters()["refused"] >= 1)
    with ExitStack() as crowd:
        for _ in range(140):
            crowd.enter_context(connected(first))
        first.await_(lambda: counters()["connections_dropped"] >= 1 + 140 - 128)
        assert counters()["connections"] <= 128
        second = node().start(first)
        second.await_(lambda: second.sees(first) and first.sees(second))


def test_gossip_driver_calls_before_start_or_after_close_raise(node: Make) -> None:
    one = node()
    with pytest.raises(StoppedError, match="not been started"):
        one.driver.members()
    one.start()
    with pytest.raises(ArgumentError, match="started before"):
        one.start()
    one.driver.close()
    one.driver.close()
    with pytest.raises(StoppedError, match="has stopped"):
        one.driver.members()
    assert one.driver.leave()  # it is over
    assert one.driver.drain()[-1] == Stopped(0, "closed")
    assert one.driver.counters()["cpu_seconds"] > 0


def test_closing_the_gossip_driver_waits_until_its_state_files_are_released(node: Make, tmp_path: Path) -> None:
    for _ in range(20):
        one = node(state_dir=tmp_path / "state").start()
        together = threading.Barrier(4)

        def close(one: Node = one, together: threading.Barrier = together) -> bool:
            together.wait()
            one.driver.close()
            with (tmp_path / "state" / "lock").open("rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)  # BlockingIOError while the node has it
            return True

        with ThreadPoolExecutor(4) as threads:
            assert all(each.result() for each in [threads.submit(close) for _ in range(4)])


def test_gossip_driver_raises_os_error_if_its_port_is_in_use(node: Make) -> None:
    first = node().start()
    with pytest.raises(OSError, match="cannot listen on") as caught:
        node().start(bind=first.driver.address)
    assert caught.value.errno is not None


def test_gossip_driver_refuses_invalid_settings_and_names_them(node: Make) -> None:
    with pytest.raises(ArgumentError, match="there is no setting"):
        node(settings={"speed": 1.0})
    with pytest.raises(ArgumentError, match="probe_interval"):
        node(settings={"probe_interval": 0.0})
    with pytest.raises(ArgumentError, match="blocked_after"):
        node(blocked_after=0.0)
    with pytest.raises(ArgumentError, match="queue"):
        node(queue=0)
    with pytest.raises(ArgumentError, match="72 bytes"):
        node(ticket=b"short")


def test_gossip_driver_is_unusable_in_a_forked_child(node: Make) -> None:
    first = node().start()
    read, write = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            first.driver.members()
        except StoppedError:
            os.write(write, b"stopped")
        os._exit(0)
    os.close(write)
    assert os.read(read, 16) == b"stopped"
    os.close(read)
    os.waitpid(child, 0)
    assert len(first.driver.members()) == 1


def knocking(node: Node) -> socket.socket:
    """A connection that begins as a link does, and what follows of it."""
    connection = connected(node)
    connection.sendall(b"PLNK and more")
    return connection


def test_gossip_driver_drops_an_incoming_inter_node_link_unless_the_application_accepts_links(node: Make) -> None:
    first = node().start()
    with knocking(first) as connection, pytest.raises(ConnectionResetError):  # what it had to say lay unread
        connection.recv(1)
    first.driver.take_links()
    with knocking(first) as connection:
        offered = first.await_event(LinkOffered)
        assert offered.address == "{}:{}".format(*connection.getsockname())
        with socket.socket(fileno=offered.descriptor) as taken:
            assert taken.recv(100) == b" and more"
            taken.sendall(b"welcome")
            assert connection.recv(100) == b"welcome"
    first.driver.take_links(False)
    with knocking(first) as connection, pytest.raises(ConnectionResetError):
        connection.recv(1)
    assert first.driver.counters()["connections_dropped"] == 2


def test_closing_the_gossip_driver_closes_an_inter_node_link_that_was_never_accepted(node: Make) -> None:
    first = node().start()
    first.driver.take_links()
    with knocking(first) as connection:
        is_readable(first.driver.fd)
        first.driver.close()
        first.driver = ClusterDriver(first.keys, cluster=CLUSTER)
        with pytest.raises(ConnectionResetError):
            connection.recv(1)
