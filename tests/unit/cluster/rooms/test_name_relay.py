"""Relay of names between simulated nodes: one holder for each id, and delivery through changes of the members."""

import itertools
from functools import partial
from random import Random

import pytest

from harness.simulation.memory_links import MemoryNetwork
from harness.simulation.virtual_time import VirtualTime
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.names import directory
from palaver.cluster.rooms.names.relay import Claim, NameRelay


class Node:
    def __init__(self, cluster, number):
        self.cluster, self.id, self.is_running = cluster, f"{number:032x}", True
        self.links = cluster.network.join(self.id, next(cluster.lives))
        self.relay = NameRelay(lambda: cluster.time.now, is_clustered=True)
        self.relay.on_expired = lambda name, sender: cluster.expired.append((name, sender))
        self.relay.attach(self.links)
        self.members, self.is_ready = set(), False
        self.links.listen(self)
        cluster.time.later(0.2, self.become_ready)  # a real node waits for its links, too
        self.tick()

    def tick(self):
        if self.is_running:
            self.relay.tick(self.cluster.time.now)
            self.cluster.time.later(0.05, self.tick)

    def become_ready(self):
        self.is_ready = True
        self.update()

    def update(self):
        self.relay.set_members(set(self.members), self.members | {self.links.me}, self.is_ready)

    def kill(self):
        self.is_running = False
        self.cluster.network.kill(self.links.me)

    def linked(self, member):
        self.members.add(member)
        self.update()

    def unlinked(self, member, is_complete):
        self.members.remove(member)
        self.update()

    def received(self, member, messages):
        for message in messages:
            self.relay.handle(member, wire.decode(message))

    def check_stall(self): ...

    def drained(self, member): ...


class Client:
    def __init__(self, node, name, secret):
        self.node, self.state, self.frames, self.answers_pings = node, "waiting", [], True
        self.claim = Claim(name, secret, self)
        node.cluster.clients.append(self)
        node.relay.claim(self.claim)

    def send_frame(self, frame):
        self.frames.append(frame)

    def granted(self):
        self.state = "holding"
        self.node.cluster.on_grant(self)

    def refused(self):
        self.state = "refused"

    def probe(self, on_alive):
        self.node.cluster.time.later(*((0.02, on_alive) if self.answers_pings else (2.0, self.leave)))

    def leave(self):
        self.state = "gone"
        self.node.relay.release(self.claim)


class Subscriber:
    def __init__(self, node, name):
        self.node, self.name, self.frames = node, name, []
        node.relay.subscribe(name, self)

    def send_frame(self, frame):
        self.frames.append(frame)


class Cluster:
    def __init__(self, size, seed=0):
        self.time, self.lives = VirtualTime(), itertools.count(1)
        self.network = MemoryNetwork(self.time.later, Random(seed))
        self.clients, self.expired, self.on_grant = [], [], lambda client: None
        self.nodes = [Node(self, number) for number in range(size)]
        self.time.run(1)

    def holders(self, name):
        return [c for c in self.clients if c.claim.name == name and c.state == "holding" and c.node.is_running]

    def name_owned_by(self, node):
        return next(name for name in map(str, itertools.count()) if node.relay.owner_of(name) == node.links.me)


def test_id_of_a_living_client_is_refused_at_another_node_and_that_of_a_silent_one_is_granted():
    cluster = Cluster(3)
    first = Client(cluster.nodes[0], "id", b"1")
    cluster.time.run(0.1)
    second = Client(cluster.nodes[1], "id", b"2")
    cluster.time.run(0.1)
    assert (first.state, second.state) == ("holding", "refused")

    first.answers_pings = False
    third, fourth = Client(cluster.nodes[2], "id", b"3"), Client(cluster.nodes[2], "id", b"4")
    cluster.time.run(2.2)
    assert (first.state, third.state, fourth.state) == ("gone", "holding", "refused")


def test_same_secret_takes_the_id_from_its_earlier_socket():
    cluster = Cluster(3)
    first = Client(cluster.nodes[0], "id", b"1")
    cluster.time.run(0.1)
    second = Client(cluster.nodes[1], "id", b"1")
    cluster.time.run(0.01)
    first.leave()
    cluster.nodes[2].relay.send("id", b"offer", "bob")
    cluster.time.run(0.01)
    assert (second.state, first.frames, second.frames) == ("holding", [], [b"offer"])


def test_messages_wait_in_order_for_a_holder_also_if_the_name_gets_a_new_owner():
    cluster = Cluster(2)
    names = [f"id{number}" for number in range(20)]
    for name, frame in itertools.product(names, (b"offer", b"candidate")):
        cluster.nodes[0].relay.send(name, frame, "bob")
    cluster.nodes.append(Node(cluster, 2))
    cluster.time.run(4)
    clients = [Client(cluster.nodes[1], name, b"1") for name in names]
    cluster.time.run(10)
    assert [client.frames for client in clients] == [[b"offer", b"candidate"]] * 20
    assert cluster.expired == []


def test_each_sender_is_told_once_that_its_messages_have_expired():
    cluster = Cluster(2)
    for sender in ("bob", "bob", "carol"):
        cluster.nodes[0].relay.send("nobody", b"offer", sender)
    cluster.time.run(4.9)
    assert cluster.expired == []
    cluster.time.run(0.2)
    assert cluster.expired == [("nobody", "bob"), ("nobody", "carol")]


def test_message_for_a_holder_that_has_just_left_expires():
    cluster = Cluster(2)
    name = cluster.name_owned_by(cluster.nodes[0])
    client = Client(cluster.nodes[1], name, b"1")
    cluster.time.run(0.1)
    cluster.nodes[0].relay.send(name, b"offer", "bob")
    client.leave()
    cluster.time.run(5.2)
    assert cluster.expired == [(name, "bob")]


def test_messages_beyond_the_memory_for_waiting_expire_at_once():
    cluster = Cluster(1)
    frame = bytes(directory.MAX_WAITING_BYTES // 4)
    for number in range(5):
        cluster.nodes[0].relay.send(f"id{number}", frame, "bob")
    assert cluster.expired == [("id4", "bob")]
    cluster.time.run(6)
    cluster.nodes[0].relay.send("later", frame, "bob")
    assert len(cluster.expired) == 5


@pytest.mark.parametrize("owner", [0, 1])
def test_older_claim_stays_after_a_partition(owner):
    cluster = Cluster(2)
    a, b = cluster.nodes
    name = cluster.name_owned_by(cluster.nodes[owner])
    older = Client(a, name, b"1")
    cluster.network.cut(a.links.me, b.links.me)
    cluster.time.run(3)
    newer = Client(b, name, b"2")
    assert (older.state, newer.state) == ("holding", "holding")
    cluster.network.heal(a.links.me, b.links.me)
    cluster.time.run(3)
    assert (older.state, newer.state) == ("holding", "refused")


@pytest.mark.parametrize("seed", range(30))
def test_id_never_has_two_holders_while_nodes_are_killed_and_added(seed):
    cluster, chance, secrets = Cluster(3, seed), Random(seed), itertools.count()
    names, subscribers = [f"id{number}" for number in range(12)], []

    def check_alone(client):
        assert cluster.holders(client.claim.name) == [client]

    def add_listeners(node):
        if node.is_running:
            Client(node, chance.choice(names), b"%d" % next(secrets))
            subscribers.append(Subscriber(node, f"topic{chance.randrange(4)}"))

    cluster.on_grant = check_alone
    for _ in range(6):
        if len(cluster.nodes) > 2 and chance.random() < 0.5:
            cluster.nodes.pop(chance.randrange(len(cluster.nodes))).kill()
        else:
            cluster.nodes.append(Node(cluster, 100 + next(secrets)))
        for _ in range(25):  # while the views differ
            cluster.time.later(chance.uniform(0, 0.12), partial(add_listeners, chance.choice(cluster.nodes)))
        cluster.time.run(chance.uniform(0.3, 0.5))
        for client in cluster.holders(chance.choice(names)):
            client.leave()
    cluster.time.run(0.5)

    assert not [client for client in cluster.clients if client.state == "waiting" and client.node.is_running]
    for name in [*names, *(f"topic{number}" for number in range(4))]:
        chance.choice(cluster.nodes).relay.send(name, name.encode())
    cluster.time.run(0.1)
    holders = [client for name in names for client in cluster.holders(name)]
    subscribers = [subscriber for subscriber in subscribers if subscriber.node.is_running]
    assert [client.frames for client in holders] == [[client.claim.name.encode()] for client in holders]
    assert [each.frames for each in subscribers] == [[each.name.encode()] for each in subscribers]

    for client in holders:
        client.leave()
    for subscriber in subscribers:
        subscriber.node.relay.unsubscribe(subscriber.name, subscriber)
    cluster.time.run(0.1)
    assert [len(node.relay.directory) + node.relay.held_names + node.relay.topics for node in cluster.nodes] == [
        0
    ] * len(cluster.nodes)
