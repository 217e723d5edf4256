"""ProductionNode: the engine in one process, by hand and in virtual time."""

import os

import pytest

from palaver.core import (
    ArgumentError,
    BroadcastReceived,
    BroadcastsLost,
    CapacityError,
    Flushed,
    Joined,
    KeyManager,
    MessageReceived,
    NodeMetadata,
    ProductionNode,
    ReplyReceived,
    RequestFailed,
    RequestReceived,
    Stopped,
    StoppedError,
    ViewChanged,
    Writable,
    sign_ticket,
)

START = 1_000.0
WALL = 1_800_000_000.0


def made(number: int) -> ProductionNode:
    """The same node each time."""
    keys = KeyManager(bytes([number] * 32))
    return ProductionNode(f"n{number}", keys, seed=number, now=START, unix_time=WALL)


class Network:
    """Carries packets between nodes at once, and lets time pass in steps."""

    def __init__(self, *nodes: ProductionNode) -> None:
        self.nodes = {node.address: node for node in nodes}
        self.now = START
        self.carried: list[bytes] = []

    def run(self, seconds: float, *, without: tuple[ProductionNode, ...] = ()) -> None:
        end = self.now + seconds
        while self.now < end:
            self.now += 0.02
            for address, node in self.nodes.items():
                if node in without:
                    continue
                for to, payload, stream in node.send_gossip(now=self.now):
                    self.carried.append(payload)
                    receiver = self.nodes.get(to)
                    if receiver is not None and receiver not in without:
                        receiver.receive_gossip(payload, address, stream=stream, now=self.now)


def joined(count: int) -> tuple[Network, list[ProductionNode]]:
    nodes = [made(number) for number in range(1, count + 1)]
    network = Network(*nodes)
    for node in nodes[1:]:
        node.join([nodes[0].address], now=START)
    network.run(5.0)
    return network, nodes


def test_gossip_node_exposes_name_status_membership_and_metrics() -> None:
    keys = KeyManager()
    node = ProductionNode("a", keys, metadata=NodeMetadata("eu", "eu-1"), now=START, unix_time=WALL)
    assert (node.name, node.node_id, node.status) == ("a", keys.node_id, "alive")
    assert node.incarnation == int(WALL) << 16
    assert node.membership == {keys.node_id: (node.incarnation, "alive", START)}
    assert node.metrics["received"] == 0
    [member] = node.members()
    assert (member.name, member.region, member.zone, member.address) == ("a", "eu", "eu-1", node.address)


def test_gossip_nodes_with_names_of_maximum_length_discover_each_other() -> None:
    authority = KeyManager()

    def longest(number: int) -> ProductionNode:
        keys = KeyManager(bytes([number] * 32))
        return ProductionNode(
            "n" * 255,
            keys,
            address=f"[fd00:1111:2222:3333:4444:5555:6666:777{number}]:65535",
            metadata=NodeMetadata("r" * 64, "z" * 64),
            authorities=[authority.public_key],
            ticket=sign_ticket(authority, "palaver", keys.public_key, 2**63),
            now=START,
            unix_time=WALL,
        )

    a, b = longest(1), longest(2)
    b.join([a.address], now=START)
    Network(a, b).run(2.0)
    assert a.membership.keys() == b.membership.keys() == {a.node_id, b.node_id}


def test_node_whose_key_is_not_on_the_allowlist_does_not_become_a_cluster_member() -> None:
    a, b = (KeyManager(bytes([number] * 32)) for number in (1, 2))
    strict = ProductionNode("a", a, allowed_keys=[a.public_key], now=START, unix_time=WALL)
    stranger = ProductionNode("b", b, now=START, unix_time=WALL)
    stranger.gossip_to(strict, now=START)
    assert set(strict.membership) == {a.node_id}
    assert set(stranger.membership) == {a.node_id, b.node_id}


def test_manually_relayed_packets_form_a_cluster_that_detects_a_silent_node() -> None:
    network, nodes = joined(5)
    assert len({node.root for node in nodes}) == 1
    assert all(len(node.membership) == 5 for node in nodes)
    for node in nodes[1:]:
        assert Joined() in node.drain()
    nodes[0].drain()
    *others, silent = nodes
    network.run(16.0, without=(silent,))
    assert {node.membership[silent.node_id][1] for node in others} == {"dead"}
    changes = [change for event in others[0].drain() if isinstance(event, ViewChanged) for change in event.changes]
    assert [(change.before, change.after) for change in changes] == [("alive", "unreachable"), ("unreachable", "dead")]
    network.run(20.0)
    assert {node.membership[silent.node_id][1] for node in others} == {"alive"}
    assert silent.incarnation > int(WALL) << 16
    assert silent.metrics["refutations"] >= 1


def test_graceful_cluster_leave_reaches_other_members_and_stops_the_node() -> None:
    network, nodes = joined(4)
    assert nodes[3].update_status("left", now=network.now) == "left"
    network.run(2.0)
    assert nodes[3].drain()[-1] == Stopped(3, "left")
    assert {node.membership[nodes[3].node_id][1] for node in nodes} == {"left"}
    assert nodes[3].heartbeat(now=network.now) is None
    assert not nodes[3].receive_gossip(network.carried[0], nodes[0].address, now=network.now)
    for action in (
        lambda: nodes[3].broadcast(b""),
        lambda: nodes[3].update_status(),
        lambda: nodes[0].gossip_to(nodes[3]),
    ):
        with pytest.raises(StoppedError, match="has left"):
            action()


def test_load_sessions_and_drain_flag_of_a_node_are_updated_separately_and_gossiped() -> None:
    network, nodes = joined(2)
    nodes[0].update_status(load=300, sessions=50, now=network.now)
    nodes[0].update_status(draining=True, now=network.now)
    network.run(8.0)
    seen = next(member for member in nodes[1].members() if member.node_id == nodes[0].node_id)
    assert (seen.load, seen.sessions, seen.draining) == (300, 50, True)


@pytest.mark.parametrize("seconds_between_reads", [0.02, 3.0])
def test_burst_larger_than_the_event_queue_arrives_completely_and_in_order(seconds_between_reads: float) -> None:
    network, (sender, reader) = joined(2)
    sent = [b"%d" % number for number in range(10_000)]
    for payload in sent:
        sender.broadcast(payload, now=network.now)
        sender.send(reader.node_id, payload, now=network.now)
    events = []
    while network.now < START + 15:
        network.run(seconds_between_reads)
        events += reader.drain()
    for kind in (BroadcastReceived, MessageReceived):
        assert [event.payload for event in events if isinstance(event, kind)] == sent


def test_reader_that_does_not_drain_slows_the_sender_and_is_told_of_the_gap() -> None:
    network, (sender, reader) = joined(2)
    sent = refusals = 0
    while sent < 400:
        try:
            sender.broadcast(bytes(65_536), now=network.now)
            sent += 1
        except CapacityError:
            refusals += 1
            network.run(0.5)
    assert refusals
    assert Writable() in sender.drain()
    numbers: list[int | None] = []
    gaps = 0
    for _ in range(20):
        for event in reader.drain():
            if isinstance(event, BroadcastReceived):
                numbers.append(event.number)
            elif isinstance(event, BroadcastsLost) and event.first is not None:
                numbers += range(event.first, event.first + event.count)
                gaps += 1
        network.run(0.5)
    assert gaps
    assert numbers == list(range(sent))


def test_request_is_answered_refused_or_times_out() -> None:
    network, (ada, ben) = joined(2)
    ids = [ada.request(ben.node_id, b"ask", timeout=2.0, now=network.now) for _ in range(3)]
    network.run(0.5)
    first, second, _ = [event for event in ben.drain() if isinstance(event, RequestReceived)]
    ben.reply(first.origin, first.request_id, b"yes", now=network.now)
    ben.refuse(second.origin, second.request_id, "no", now=network.now)
    network.run(2.0)
    assert [event for event in ada.drain() if isinstance(event, ReplyReceived | RequestFailed)] == [
        ReplyReceived(ben.node_id, ids[0], b"yes"),
        RequestFailed(ben.node_id, ids[1], "refused", "no"),
        RequestFailed(ben.node_id, ids[2], "timeout"),
    ]


def test_flush_names_the_member_that_has_not_acknowledged() -> None:
    network, (ada, _, cem) = joined(3)
    for silent in ((), (cem,)):
        ada.broadcast(b"hello", now=network.now)
        flush_id = ada.flush(1.0, now=network.now)
        network.run(1.5, without=silent)
        flushes = [event for event in ada.drain() if isinstance(event, Flushed)]
        assert flushes == [Flushed(flush_id, tuple(node.node_id for node in silent), False)]


def test_tags_of_the_constructor_and_of_set_tags_reach_other_members() -> None:
    ada, ben = made(1), ProductionNode("ben", now=START, unix_time=WALL, tags={"role": "cache"})
    ada.set_tags({"long": "x" * 1_000}, now=START)
    ben.join([ada.address], now=START)
    Network(ada, ben).run(3.0)
    for node in (ada, ben):
        assert {member.name: member.tags for member in node.members()} == {
            "n1": {"long": "x" * 1_000},
            "ben": {"role": "cache"},
        }


def test_gossip_node_heartbeat_returns_when_the_next_call_is_due() -> None:
    node = made(1)
    due = node.heartbeat(now=START)
    assert due is not None
    assert due > START
    later = node.heartbeat(now=due)
    assert later is not None
    assert later > due
    assert node.heartbeat(now=START) is not None  # an earlier time counts as the latest


def test_gossip_nodes_send_identical_packets_for_the_same_random_seeds_and_inputs() -> None:
    first, second = joined(4)[0], joined(4)[0]
    assert first.carried
    assert first.carried == second.carried


@pytest.mark.parametrize("status", ["suspect", "unreachable", "dead", "banned"])
def test_gossip_node_can_set_its_own_status_only_to_alive_or_left(status: str) -> None:
    with pytest.raises(ArgumentError, match="must be alive or left"):
        made(1).update_status(status)  # type: ignore[arg-type] # any of the words, from a parameter


def test_gossip_node_refuses_garbage_packets_and_keeps_its_membership() -> None:
    node = made(1)
    before = node.root
    for payload in (b"", b"x" * 1200, bytes(4000)):
        assert not node.receive_gossip(payload, "127.0.0.1:9", now=START)
    assert (node.root, len(node.membership), node.metrics["refused"]) == (before, 1, 3)
    with pytest.raises(ArgumentError, match="an address must be"):
        node.receive_gossip(b"", "somewhere", now=START)


def test_forked_gossip_node_continues_with_a_new_incarnation() -> None:
    """With the key exchange of its parent it would seal other packets with the same nonces."""
    network, nodes = joined(3)
    nodes[0].set_tags({"role": "cache"}, now=network.now)
    before = [node.incarnation for node in nodes]
    child = os.fork()
    if child == 0:
        try:
            network.run(10.0)
            nodes[0].broadcast(b"from the child", now=network.now)
            network.run(2.0)
            later = all(node.incarnation > earlier for node, earlier in zip(nodes, before, strict=True))
            heard = [event for event in nodes[2].drain() if isinstance(event, BroadcastReceived)]
            views = {status for node in nodes for _, status, _ in node.membership.values()}
            tags = [member.tags for member in nodes[2].members() if member.tags]
            os._exit(7 if later and tags == [{"role": "cache"}] and len(heard) == 1 and views == {"alive"} else 1)
        finally:
            os._exit(2)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    network.run(1.0)
    assert [node.incarnation for node in nodes] == before
