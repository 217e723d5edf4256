"""Table of the core's public calls, as statements, with the objects and inputs on which `public_calls.py` times them."""

import asyncio
import json
import multiprocessing
import random
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager
from functools import partial
from itertools import batched, count
from multiprocessing.connection import Connection
from tempfile import TemporaryDirectory
from time import time
from typing import Any, Final, NamedTuple
from uuid import UUID

import palaver_core as core
from benches.gossip.plain_python import NaiveCache, NaivePeer, NaiveTable

type Variables = dict[str, Any]


class Call(NamedTuple):
    """Statement that is timed for each input `x`. All fields but the last two are Python code with the scene's variables."""

    statement: str
    inputs: str = "fresh(ids, n)"
    """Expression for `n` inputs, which is evaluated before each round."""
    before: str = "pass"
    """Statement that precedes each round."""
    plain: str = ""
    """Statement in plain Python that does the same with its own inputs."""
    bars: tuple[float, float] | None = None
    """Bar and goal for the ratio to `plain`."""
    label: str = ""


class Size(NamedTuple):
    living: int
    departed: int = 0


class Scene(NamedTuple):
    """Calls that share their objects, which are built once for each size."""

    name: str
    build: Callable[[Size], AbstractAsyncContextManager[Variables]]
    sizes: Sequence[Size]
    """The usual size, a larger one, and, if members can leave, the usual one after many have left."""
    calls: Sequence[Call | str]
    before: str = "pass"
    """Statement that precedes each round of every call."""


CLASSES: Final = {
    "table": "MembershipTable", "merged": "Merged", "detector": "FailureDetector", "backoff": "GossipBackoff",
    "guard": "ReplayGuard", "buffer": "BroadcastBuffer", "fanout": "FanoutStrategy", "strategy": "GossipStrategy",
    "tracker": "MetricsTracker", "tool": "DiagnosticTool", "entry": "Node", "place": "NodeMetadata", "tags": "Tags",
    "cache": "MessageCache", "keys": "KeyManager", "record": "NodeRecord", "beat": "Beat", "envelope": "GossipEnvelope",
    "message": "GossipMessage", "links": "PairwiseLinks", "opened": "Opened", "store": "StateStore", "state": "State",
    "log": "WriteAheadLog", "network": "MemoryNetwork", "memory": "MemoryTransport", "udp": "UdpTransport",
    "config": "BootstrapConfig", "node": "ProductionNode", "membership": "NodeMembership", "metrics": "NodeMetrics",
    "rounds": "Cluster", "manager": "ClusterManager", "cluster": "AsyncCluster", "blocking": "BlockingCluster",
    "driver": "ClusterDriver", "shared": "SharedMap", "changes": "MapChanges", "subscription": "Subscription",
}  # fmt: skip
"""Class of each variable. The benchmark also times all properties of these variables."""


def random_uuid() -> UUID:
    return UUID(int=random.getrandbits(128), version=4)


ID_KINDS: Final[dict[str, Callable[[int], str]]] = {
    "hex digits": lambda _: random_uuid().hex,
    "UUIDs": lambda _: str(random_uuid()),
    "`host:port`": lambda number: f"192.168.{number // 250}.{number % 250}:7946",
    "host names": lambda number: f"api-{number}.eu-west-1.compute.example.org",
    "short names": lambda number: f"node-{number}",
    "names of 100 characters": lambda number: f"projects/shop/zones/europe-west3-a/pods/{number}-".ljust(100, "x"),
    "non-ASCII names": lambda number: f"münchen-東京-{number}",
}
PAYLOAD: Final = bytes(100)


def decoded[T](value: T) -> T:
    """Return a value as a program would receive it: in new objects, whose hashes only the keys of dicts have cached."""
    return json.loads(json.dumps(value))


def fresh(ids: Sequence[str], amount: int) -> list[str]:
    return decoded(random.choices(ids, k=amount))


def tags_of(number: int) -> dict[str, str]:
    return {"role": ("api", "worker", "cache")[number % 3], "version": "2.14.1", "url": f"http://10.0.0.{number}:8080"}


def signed_records(size: Size) -> bytes:
    statuses = ["alive"] * size.living + ["left"] * size.departed
    return b"".join(
        core.NodeRecord(core.KeyManager(), 1, int(time() * 1000), status=status, address=f"127.0.0.1:{port}").encode()
        for port, status in enumerate(statuses, 1024)
    )


@asynccontextmanager
async def build_merges(kind: str, size: Size) -> AsyncIterator[Variables]:
    ids = [ID_KINDS[kind](number) for number in range(size.living)]
    rows, incarnations = {node_id: (1, "alive", random.uniform(1, 2)) for node_id in ids}, count(2)
    table, plain = core.MembershipTable("self"), NaiveTable()
    for side in (table, plain):
        side.merge(decoded(rows), now=5.0)

    def with_news() -> object:
        return decoded(rows | dict.fromkeys(ids[::10], (next(incarnations), "alive", 3.0)))

    yield {"ids": ids, "rows": rows, "table": table, "plain": plain, "with_news": with_news}


def merge_scene(kind: str) -> Scene:
    merge = partial(Call, "table.merge(x, now=5.0)", plain="plain.merge(x, now=5.0)", bars=(0.4, 0.2))
    calls = [merge("(decoded(rows) for _ in range(n))", label=f"`merge` of known rows, {kind}")]
    if kind == "UUIDs":
        calls += [
            merge("(with_news() for _ in range(n))", label="… of which a tenth has changed"),
            Call("MembershipTable('self').merge(x, now=5.0)", "(decoded(rows) for _ in range(n))",
                 plain="NaiveTable().merge(x, now=5.0)", label="… into an empty table"),
            Call("table.members[x]", plain="plain.members[x]", bars=(2, 1), label="`table.members[id]`, UUIDs"),
        ]  # fmt: skip
    return Scene("rows", partial(build_merges, kind), (Size(300), Size(10_000)), calls)


@asynccontextmanager
async def build_caches(size: Size) -> AsyncIterator[Variables]:
    cache, plain = core.MessageCache(size.living), NaiveCache(size.living)
    for _ in range(2 * size.living):  # both have forgotten ids, and touched all their memory
        cache.track(msg_id := random.randbytes(18).hex())
        plain.track(msg_id)

    def stream(amount: int) -> list[str]:
        """Return UUIDs that arrive three times each, as gossip with a fanout of three delivers them."""
        ids = [str(random_uuid()) for _ in range(amount // 3 + 1)] * 3
        return decoded(random.sample(ids, amount))

    yield {"cache": cache, "plain": plain, "stream": stream, "ids": stream(3_000), "capacity": size.living}


CACHES: Final = Scene("ids", build_caches, (Size(65_536), Size(655_360)), [
    Call("cache.track(x)", "stream(n)", plain="plain.track(x)", bars=(0.6, 0.4), label="`MessageCache.track`, UUIDs"),
    Call("cache.is_duplicate(x) or cache.track(x)", "stream(n)", plain="plain.is_duplicate(x) or plain.track(x)",
         bars=(0.6, 0.4), label="… after `is_duplicate`"),
    Call("cache.track_many(x)", "([text.encode() for text in stream(100)] for _ in range(n))"),
    "x in cache", "len(cache)", "cache.clear()", "MessageCache(capacity)",
])  # fmt: skip


@asynccontextmanager
async def build_tables(size: Size) -> AsyncIterator[Variables]:
    everybody = [str(random_uuid()) for _ in range(sum(size))]
    ids, keys, place = everybody[: size.living], core.KeyManager(), core.NodeMetadata("eu", "eu-1")
    table, other = core.MembershipTable("self"), core.MembershipTable("self")
    other.merge(dict.fromkeys(everybody[size.living :], (1, "left", 1.0)) | dict.fromkeys(ids, (1, "alive", 1.0)))
    merged = table.merge_bytes(other.snapshot_bytes())
    table.update(ids[0], 2)
    detector, tracker, buffer = core.FailureDetector(), core.MetricsTracker(), core.BroadcastBuffer(members=len(ids))
    for node_id in ids:
        detector.record_heartbeat(node_id)
        tracker.record_heartbeat(node_id)
        tracker.record_gossip(node_id)
        buffer.add_change(node_id, PAYLOAD)
    nodes = [core.Node(name, metadata=core.NodeMetadata("eu", f"eu-{at % 3}")) for at, name in enumerate(ids)]
    with TemporaryDirectory() as folder, core.StateStore(f"{folder}/store", table) as store:
        store.save_membership()
        with core.WriteAheadLog(f"{folder}/log") as log:
            yield {
                "ids": ids, "table": table, "other": other, "merged": merged, "detector": detector, "buffer": buffer,
                "tracker": tracker, "tool": core.DiagnosticTool(tracker), "backoff": core.GossipBackoff(), "log": log,
                "guard": core.ReplayGuard(), "fanout": core.FanoutStrategy(), "strategy": core.GossipStrategy(place),
                "nodes": nodes, "entry": nodes[0], "place": place, "weights": dict.fromkeys(ids, 1), "signer": keys,
                "message": core.GossipMessage(table, keys), "store": store, "state": store.load_state(), "folder": folder,
            }  # fmt: skip


TABLES: Final = Scene("rows", build_tables, (Size(300), Size(3_000), Size(300, 3_000)), [
    "MembershipTable(x)", "table.get(x)", "x in table", "len(table)", "table.update(x)", "table.update(x); table.members[x]",
    "table.snapshot()", "table.snapshot_bytes()", "table.merge(other)", "table.record(x)", "table.beat(x)", "table.expire()",
    Call("table.merge_bytes(x)", "[other.snapshot_bytes()] * n"), Call("table.difference(x)", "[other.buckets] * n"),
    "FailureDetector()", "detector.record_heartbeat(x)", "detector.check_suspicion(x)", "detector.phi(x)", "len(detector)",
    "detector.suspects()", "detector.shift(0.001)", "detector.forget(x)",
    "GossipBackoff()", "backoff.should_send(x)", "backoff.record_failure(x)", "backoff.record_success(x)", "backoff.forget(x)",
    "ReplayGuard()", "guard.accept(x, 1, next(numbers))", "len(guard)", "guard.forget(x)",
    "BroadcastBuffer()", "buffer.add_change(x, PAYLOAD)", "len(buffer)", "buffer.add_news(merged.news, 'self')",
    Call("buffer.next_batch()", before="buffer.add_news(merged.news, 'self')"), "buffer.withdraw(x)",
    "FanoutStrategy()", "fanout.select_targets(ids, 3)", "rendezvous(x, weights)",
    "GossipStrategy()", "strategy.select_peer(nodes)", "strategy.select_peers(nodes, 3)",
    "Node(x)", "entry.heartbeat()", "NodeMetadata('eu', 'eu-1')",
    "MetricsTracker()", "tracker.record_gossip(x)", "tracker.record_heartbeat(x)", "tracker.record_suspicion(x)",
    "tracker.get_summary()", "DiagnosticTool(tracker)", "tool.report_gossip_activity()", "tool.report_failures()",
    "tool.report_heartbeat_health()", "tracker.forget(x)",
    "GossipMessage(table, signer)", "message.encode()", Call("GossipMessage.decode(x)", "[message.encode()] * n"),
    "store.save_membership()", "store.load_state()", "store.first_incarnation()", "store.cover_incarnation(next(numbers))",
    "StateStore.close(StateStore(f'{folder}/other'))", "WriteAheadLog.close(WriteAheadLog(f'{folder}/other.wal'))",
    "log.append({x: (1, 'alive', 1.0)})", "log.append(PAYLOAD); log.sync()", "log.reset()",
    Call("log.append_many(x)", "[[PAYLOAD] * len(ids)] * n", before="log.reset()"),
    Call("log.replay()", before="log.reset(); log.append_many([PAYLOAD] * len(ids))"),
])  # fmt: skip


@asynccontextmanager
async def build_packets(size: Size) -> AsyncIterator[Variables]:
    """Build the objects for payloads of `size.living` bytes, and a tenth as many trusted keys."""
    keys, peer, data = core.KeyManager(), core.KeyManager(), random.randbytes(size.living)
    for trusted in (peer, *(core.KeyManager() for _ in range(size.living // 10 - 1))):
        keys.trust(trusted.public_key)
    links, far = core.PairwiseLinks(keys), core.PairwiseLinks(peer)
    links.establish(far.hello)
    far.establish(links.hello)
    network = core.MemoryNetwork()
    memory, udp = network.transport("ada"), await core.UdpTransport.open("ada")
    for transport in (memory, udp):
        transport.add_peer("ada", transport.address)
    try:
        yield {
            "ids": [peer.node_id], "keys": keys, "peer": peer, "data": data, "signature": peer.sign(data), "far": far,
            "key": peer.public_key, "links": links, "opened": links.open(far.seal(keys.node_id, data)), "udp": udp,
            "record": core.NodeRecord(keys, 1, 1, name="api-1", address="10.0.0.1:7946"), "beat": core.Beat(keys, 1, 1),
            "envelope": core.GossipEnvelope("ping", data, keys), "network": network, "memory": memory,
            "config": core.BootstrapConfig(["127.0.0.1:7946"]), "tags": core.Tags(tags_of(0)),
        }  # fmt: skip
    finally:
        await udp.close()


PACKETS: Final = Scene("bytes", build_packets, (Size(100), Size(1_000)), [
    "KeyManager()", "keys.get_private_key()", "keys.sign(data)", "keys.verify_signature(data, signature, key)",
    "keys.verify_signature(data, signature, trusted=True)", "keys.verify_batch([(data, signature, key)] * 64)",
    "keys.trust(key)", "keys.is_trusted(key)", "keys.revoke(data[:32])", "KeyManager.rotate(KeyManager())",
    "node_id_of(key)", "sign_ticket(keys, 'shop', key, 2**40)", "sign_ban(keys, 'shop', x)",
    "NodeRecord(keys, 1, 1, name='api-1', address='10.0.0.1:7946')", "record.encode()", "Beat(keys, 1, 1)", "beat.encode()",
    "GossipEnvelope('ping', data, keys)", "envelope.encode()", "envelope.verify()",
    Call("GossipEnvelope.decode(x)", "[envelope.encode()] * n"),
    "PairwiseLinks(keys)", "PairwiseLinks.greeter(far.hello)", "links.seal(x, data)", "links.is_confirmed(x)", "x in links",
    Call("links.open(x)", "(far.seal(keys.node_id, data) for _ in range(n))"), "len(links)",
    Call("links.establish(x)", "(PairwiseLinks(KeyManager()).hello for _ in range(n))"), "links.forget(x)",
    "Tags({'role': x})", "tags['role']", "tags.get('role')", "'role' in tags", "len(tags)", "list(tags)", "tags.items()",
    "BootstrapConfig(['127.0.0.1:7946'])", "config.get_seed_nodes()", "config.get_gossip_interval()",
    "MemoryNetwork()", "await MemoryTransport.close(network.transport(x))",
    "await UdpTransport.close(await UdpTransport.open(x))",
    "network.deliver(memory.address, memory.address, data); await memory.receive('ada')",
    *(f"await {name}.send('ada', data); await {name}.receive('ada')" for name in ("memory", "udp")),
    *(f"{name}.add_peer(x, ('127.0.0.1', 9)); {name}.remove_peer(x)" for name in ("memory", "udp")),
])  # fmt: skip


@asynccontextmanager
async def build_nodes(size: Size) -> AsyncIterator[Variables]:
    nodes = [core.ProductionNode(f"api-{at}", tags=tags_of(at), now=0.0) for at in range(size.living)]
    node, other = nodes[:2]
    node.membership.merge_bytes(signed_records(Size(0, size.departed)), now=0.0)
    rounds = core.Cluster(nodes=nodes)
    manager = core.ClusterManager(rounds)
    manager.broadcast_change()
    clock = (tenths / 10 for tenths in count())

    def settle() -> None:
        """Deliver all packets, and discard all events."""
        rounds.gossip_round(now=next(clock))
        for member in nodes:
            member.drain()

    def departing() -> core.ProductionNode:
        started = core.ProductionNode(transport=core.MemoryNetwork().transport("ada"))
        started.update_status("left")
        return started

    yield {
        "ids": [member.node_id for member in nodes[1:]], "node": node, "other": other, "rounds": rounds, "clock": clock,
        "manager": manager, "membership": node.membership, "metrics": node.metrics, "settle": settle,
        "departing": departing,
    }  # fmt: skip


NODES: Final = Scene("nodes", build_nodes, (Size(10), Size(100), Size(10, 1_000)), [
    "ProductionNode(x)", "node.members()", "node.member(x)", "node.membership[x]", "node.membership.members[x]",
    "membership.snapshot()", "membership.snapshot_bytes()", "membership.record(x)", "membership.beat(x)",
    "membership.update(x, now=0.0)", "membership.merge(other.membership, now=0.0)",
    Call("membership.merge_bytes(x, now=0.0)", "[other.membership.snapshot_bytes()] * n"),
    Call("membership.difference(x)", "[other.membership.buckets] * n"),
    "node.gossip_to(other, now=0.0)", "node.gossip_message()", "node.heartbeat(now=0.0)", "node.send_gossip(now=0.0)",
    Call("node.receive_gossip(x, now=0.0)", "[other.gossip_message()] * n"), "node.drain()", "node.print_membership()",
    "node.update_status(load=100, now=0.0)", "node.set_tags({'role': x}, now=0.0)", "node.join([other.address], now=0.0)",
    *(Call(statement, "fresh(ids, min(n, 50))", before="settle()") for statement in (
        "node.broadcast(PAYLOAD, now=0.0)", "node.send(x, PAYLOAD, now=0.0)", "node.request(x, PAYLOAD, now=0.0)",
        "node.reply(x, 1, PAYLOAD, now=0.0)", "node.refuse(x, 1, 'busy', now=0.0)", "node.flush(now=0.0)",
    )),
    Call("await ProductionNode.run(x)", "(departing() for _ in range(n))"),
    "Cluster()", "rounds.gossip_round(now=next(clock))", "rounds.print_all_memberships()",
    Call("rounds.remove_node(rounds.add_node(x))", "(ProductionNode(now=0.0) for _ in range(n))"),
    "ClusterManager(rounds)", "manager.proven_status(x)", "manager.broadcast_change()",
    Call("manager.join(x); manager.leave(x.node_id)", "[ProductionNode(now=0.0)]"),
])  # fmt: skip


async def echo(_origin: str, payload: bytes) -> bytes:
    return payload


async def discard_events(cluster: core.AsyncCluster) -> None:
    async for _ in cluster:
        pass


async def serve_peers(seed: str, size: Size, pipe: Connection) -> None:
    """Let members join and leave, then run the living ones until the parent closes the pipe."""

    async def visit(number: int) -> None:
        async with core.AsyncCluster(cluster="bench", seeds=[seed], tags=tags_of(number)):
            pass

    for visitors in batched(range(size.departed), 10, strict=False):
        await asyncio.gather(*map(visit, visitors))
    async with asyncio.TaskGroup() as tasks, AsyncExitStack() as stack:
        for number in range(size.living):
            peer = core.AsyncCluster(
                cluster="bench", seeds=[seed], name=f"api-{number}", tags=tags_of(number), on_request=echo
            )
            tasks.create_task(discard_events(await stack.enter_async_context(peer)))
        await asyncio.to_thread(pipe.poll, None)


def run_peers(seed: str, size: Size, pipe: Connection) -> None:
    asyncio.run(serve_peers(seed, size, pipe))


async def publish(sender: core.AsyncCluster | core.BlockingCluster, amount: int) -> None:
    for _ in range(amount):
        sender.driver.broadcast(PAYLOAD, topic="pages")
    await asyncio.to_thread(sender.driver.flush)


@asynccontextmanager
async def build_cluster(size: Size) -> AsyncIterator[Variables]:
    """Run a member of each class here, and `size.living` further ones in another process. All answer and read."""
    async with core.AsyncCluster(cluster="bench", on_request=echo, tags={"role": "web"}) as cluster:
        with ExitStack() as stack:
            blocking = core.BlockingCluster(
                cluster="bench", seeds=[cluster.address], on_request=lambda _, payload: payload
            )
            stack.enter_context(blocking)
            pipe, far_end = multiprocessing.Pipe()
            peers = multiprocessing.get_context("spawn").Process(
                target=run_peers, args=(cluster.address, size, far_end)
            )
            peers.start()
            stack.callback(peers.join)
            stack.enter_context(pipe)
            reading = asyncio.create_task(discard_events(cluster))
            stack.callback(reading.cancel)
            wanted = size.living + 1, sum(size) + 2
            async with asyncio.timeout(120):
                while any((len(one.peers()), len(one.members())) != wanted for one in (cluster, blocking)):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
            yield {
                "cluster": cluster, "blocking": blocking, "driver": cluster.driver,
                "ids": [peer.node_id for peer in cluster.peers() if peer.name], "jobs": [f"job:{at}" for at in range(1_000)],
                "plain": [NaivePeer(peer.status, dict(peer.tags)) for peer in cluster.peers()],
            }  # fmt: skip


def member_calls(name: str, wait: str) -> list[Call | str]:
    """Return the calls that an AsyncCluster, which must `wait` with await, has in common with a BlockingCluster."""
    first, sender = ("await anext", "blocking") if wait else ("next", "cluster")
    return [
        Call(f"{name}.peers(tags={{'role': 'api'}})", bars=(2, 1), label=f"`{CLASSES[name]}.peers(tags=…)`",
             plain="[peer for peer in plain if peer.status == 'alive' and peer.tags.get('role') == 'api']"),
        f"{name}.peers()", f"{name}.members()", f"{first}({name}.shards(jobs))", f"{wait}{name}.broadcast(PAYLOAD)",
        f"{wait}{name}.send(x, PAYLOAD)", f"{wait}{name}.request(x, PAYLOAD)",
        f"{wait}{name}.request_all(PAYLOAD, tags={{'role': 'api'}})", f"{wait}{name}.flush()",
        f"{wait}{name}.broadcast(PAYLOAD); {wait}{name}.flush()", f"{name}.set_tags({{'role': 'web'}})",
        f"{wait}{name}.shared_map()", f"{wait}{name}.broadcast(PAYLOAD, topic='pages')",
        f"subscription = {name}.subscribe('pages'); subscription.close()",
        Call(f"{first}(subscription)", before=f"subscription = {name}.subscribe('pages'); await publish({sender}, n)"),
    ]  # fmt: skip


CLUSTERS: Final = Scene("peers", build_cluster, (Size(3), Size(30), Size(3, 300)), [
    *member_calls("cluster", "await "),
    Call("cluster.peers(tags={'role': 'api'})", "[None]", before="await sleep(0.1)", label="… after a pause"),
    *member_calls("blocking", ""), "blocking.start()",
    "driver.members()", "driver.member(x)", "driver.status(x)", "driver.rtt(x)", "driver.reachability()", "driver.counters()",
    "driver.root()", "driver.broadcast(PAYLOAD)", "driver.send(x, PAYLOAD)", "driver.request(x, PAYLOAD)",
    "driver.reply(x, 1, PAYLOAD)", "driver.refuse(x, 1, 'busy')", "driver.flush()", "driver.begin_flush()",
    "driver.set_tags({'role': 'web'})", "driver.set_vitals(load=100)", "driver.set_metadata('web', NodeMetadata())",
    "driver.set_admission()", "driver.take_links(False)", "driver.force_leave(x)", "driver.join([blocking.address])",
    "await AsyncCluster.leave(await AsyncCluster(cluster='bench', seeds=[cluster.address]).__aenter__())",
    "x = BlockingCluster(cluster='bench', seeds=[cluster.address]); x.start(); BlockingCluster.leave(x)",
], before="await cluster.flush(); blocking.flush()")  # fmt: skip


@asynccontextmanager
async def build_lone_member(size: Size) -> AsyncIterator[Variables]:
    """Run members without peers, whose events the benchmark itself reads. The map has `size.living` entries."""
    administrator = core.KeyManager()
    with core.ClusterDriver(core.KeyManager(), authorities=[administrator.public_key]) as driver:
        driver.start("127.0.0.1:0")
        async with core.AsyncCluster() as cluster:
            shared = await cluster.shared_map()
            ids = [f"{('services', 'flags')[at % 2]}/{random_uuid()}" for at in range(size.living)]
            for key in ids:
                shared.set(key, PAYLOAD)
            yield {"ids": ids, "lone": driver, "cluster": cluster, "shared": shared, "administrator": administrator}


LONE_MEMBER: Final = Scene("keys", build_lone_member, (Size(5_000), Size(50_000)), [
    "await cluster.send(cluster.node_id, PAYLOAD); await anext(cluster)",
    "ClusterDriver.drain(lone)", "ClusterDriver.release(lone)", "ClusterDriver.beat(lone)",
    Call("ClusterDriver.ban(lone, x)", "(sign_ban(administrator, 'palaver', KeyManager().node_id) for _ in range(n))"),
    "x = ClusterDriver(KeyManager()); ClusterDriver.start(x, '127.0.0.1:0'); ClusterDriver.leave(x); ClusterDriver.close(x)",
    "list(shared.keys('services/'))",
    "shared[x]", "shared.get(x)", "x in shared", "len(shared)", "list(shared)", "list(shared.items())", "list(shared.values())",
    "shared.set(x, PAYLOAD)", "shared.delete(x); shared.set(x, PAYLOAD)", "shared.changes()",
    Call("next(changes)", before="changes = shared.changes()"), Call("await anext(changes)", before="changes = shared.changes()"),
    "shared.set(x, PAYLOAD, ttl=60)", "shared.set(x, PAYLOAD, ephemeral=True)",
])  # fmt: skip

SCENES: Final = (*map(merge_scene, ID_KINDS), CACHES, TABLES, PACKETS, NODES, CLUSTERS, LONE_MEMBER)
COMMON: Final[Variables] = {name: getattr(core, name) for name in core.__all__} | {
    "decoded": decoded, "fresh": fresh, "numbers": count(), "publish": publish, "sleep": asyncio.sleep,
    "NaiveTable": NaiveTable, "PAYLOAD": PAYLOAD,
}  # fmt: skip
"""Variables of all scenes."""
