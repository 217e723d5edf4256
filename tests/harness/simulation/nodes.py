"""Simulated cluster: signaling planes, routers and links in virtual time. Histories are reproducible by their seed."""

import hashlib
import math
import random
from collections.abc import Callable, Collection, Coroutine, Mapping
from functools import partial
from itertools import count, permutations
from typing import Any

import msgspec
from msgspec.structs import replace

from harness.simulation.memory_links import MemoryNetwork
from harness.simulation.plane import Client, Stage, make_plane
from harness.simulation.simulated_media import SimulatedMediaNode, VirtualFuture, run_coroutine
from harness.simulation.virtual_time import Processor, VirtualTime
from palaver.cluster.links.port import SIGN_OF_LIFE_SECONDS, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.media.hosted_media import MediaRpcServer
from palaver.cluster.rooms.owner_requests import RequestHandler
from palaver.cluster.rooms.roster import DEFAULT_REGION
from palaver.cluster.rooms.router import DeferredRoomRouter, RoomRouter
from palaver.cluster.rooms.voting.voter_store import RECORD_ROW, RowChanges, Voter, VoterRecord
from palaver.features.leases.feature import Leases
from palaver.node.room_directory import ClusterRoomDirectory
from palaver.records.ledger import MemoryBanStorage
from palaver.rooms.observer import Observer
from palaver.rooms.turns import TurnScheduler
from palaver.signaling.plane import NodePressure, SignalingPlane
from palaver.signaling.ports import Connection, JoinPolicy, MediaEventListener, MediaNode, Tracer


def _id(name: str) -> str:
    return hashlib.blake2b(name.encode(), digest_size=16).hexdigest()


GOSSIP_SECONDS = 1.8
"""Time until the simulated gossip reports a network change, in seconds."""


class Node:
    """One process of a node."""

    def __init__(self, stage: Cluster, name: str, life: int) -> None:
        clock = self.clock = stage.clock_at(name)
        self.name = name
        self.connections = count(life * 1_000_000 + 1)
        links = self.memory_links = stage.network.join(_id(name), life)
        self.member: NodeIncarnation = links.me
        self.runs = True
        self.is_loop_stalled = False
        """Whether only the event loop is suspended, while gossip and media continue."""
        self.pressure: NodePressure | None = None
        """Measurements that the node reports to admission at each tick. With None, all joins are admitted at once."""
        self._work_seconds = 0.0
        self.answer: RequestHandler = lambda request, reply: reply(503, b"")
        """Handler of admin requests from other nodes."""
        self.forwarding = DeferredRoomRouter()
        media_nodes: dict[str, MediaNode] = dict(stage.media)

        def soon(call: Callable[[], object]) -> None:
            clock.later(0, call)

        hosted_media = MediaRpcServer(
            clock.later,
            soon,
            self.forwarding.owns,
            lambda events: stage.engine_at(name, events),
            self.forwarding.may_read,
        )
        self.engine = hosted_media.engine
        """Media engine, or None."""

        def wall() -> float:
            return clock.now + 1_700_000_000 + stage.skews.get(name, 0.0)

        self.plane: SignalingPlane = make_plane(
            stage,
            node=name,
            directory=ClusterRoomDirectory(name, wall, self.forwarding),
            ledger=stage.ledgers.setdefault(name, MemoryBanStorage()),
            wall=wall,
            forwarding=self.forwarding,
            clock=lambda: clock.now,
            tracer=stage.tracer_at(name),
            observer=stage.observer_at(name),
            join_policy=stage.join_policy_at(name),
            media=media_nodes,
            spawn=stage.spawn,
            new_future=lambda: VirtualFuture(clock.later),
            turns=TurnScheduler(
                self._read_work_clock,
                lambda call: clock.later(stage.turn_seconds, call),
                lambda: self.runs and self.forwarding.may_read(),
            ),
        )
        if stage.uses_system_clocks:
            self.plane.cluster_clock.tolerance = math.inf
        siblings = {*map(_id, stage.workers_with(name))}
        self.router = RoomRouter(
            plane=self.plane,
            links=links,
            media_nodes=media_nodes,
            hosted_media=hosted_media,
            later=clock.later,
            soon=soon,
            clock=lambda: clock.now,
            random=random.Random(f"{name} {life}").random,
            next_id=self.connections.__next__,
            promise=lambda: VirtualFuture(clock.later),
            read=self.read_delayed_input,
            write=self.write,
            answer=lambda request, reply: self.answer(request, reply),
            hand_off=self._hand_over if name in stage.workers else None,
            is_sibling=lambda member: member.node in siblings,
            is_routed=lambda connection: stage.is_routed(connection),
            is_running=lambda member: stage.gives_sign_of_life(member, name),
            name=name,
            voter=self._load_voter(stage),
        )
        if life > 1:
            self.plane.sessions.features.get(Leases).reservations.mark_restarted()
        self.router.roster.set_location(*stage.locations.get(name, (DEFAULT_REGION, "")))
        self.router.roster.set_app(
            stage.apps.get(name, ()),
            stage.app_rules.get(name, "auto"),
            was_required=name in stage.remembering_app,
            on_required=partial(stage.remembering_app.add, name),
        )
        self.forwarding.start(self.router, self.plane.messages)
        self.router.roster.set_status(weight=1, media_capacity=1000 if self.engine else 0)
        self.clients: list[ClusterClient] = []
        self.unread: list[Callable[[], None]] | None = None
        """Client input during a suspension, handled afterwards. None while the process runs."""
        self._held: list[Callable[[], None]] = []
        """Client input received while `RoomRouter.may_read` returned False."""
        self._waiting: list[Callable[[], object]] = []
        self._stage = stage
        self._tick()

    def _load_voter(self, stage: Cluster) -> Voter:
        name, workers = self.name, stage.workers_with(self.name)
        disk = stage.votes.setdefault(name, {})
        voter = random.Random(f"voter {name} {self.member.life}").getrandbits(53)
        disk.setdefault(RECORD_ROW, msgspec.msgpack.encode(VoterRecord(_id(name), voter, stage.is_one_machine)))

        def write(rows: RowChanges) -> None:
            if name in stage.full_disks:
                raise OSError("no space left on device")
            for key, value in rows.items():
                disk.pop(key, None) if value is None else disk.update({key: value})

        return Voter(
            name=name,
            machine="one" if name in stage.workers else _id(workers[0] if workers else name),
            record=msgspec.msgpack.decode(disk[RECORD_ROW], type=VoterRecord),
            rows=dict(disk),
            write=write,
            uses_consensus=not stage.is_one_machine,
            is_first_worker=not workers or name == workers[0],
            is_restart=name in stage.used_directories,
            expected_machines=stage.expected_machines,
        )

    def _read_work_clock(self) -> float:
        """Return the time by which the node measures the shares of a turn."""
        self._work_seconds += self._stage.step_seconds
        return self._work_seconds

    def write_later(self, send: Callable[[], object]) -> None:
        """Send a message at the end of the event loop's iteration."""
        self._waiting.append(send)
        self.clock.later(0, self.write)

    def write(self) -> None:
        """Flush messages to clients, as the gateway does: only after replication, and never after the process was killed."""
        if self.runs and self.router.may_write():
            waiting, self._waiting = self._waiting, []
            for send in waiting:
                send()

    def _hand_over(
        self, owner: NodeIncarnation, arrived: wire.ClientAttached, client: Connection, messages: list[bytes]
    ) -> bool:
        """Hand a client with its socket to another worker, unless messages to it are pending. Return whether that worked."""
        there = next((each for each in self._stage.nodes.values() if each.member == owner), None)
        if there is None or there.name not in self._stage.workers or self._waiting:
            return False
        if not isinstance(client, ClusterClient):  # connected through another node
            return False
        self.clients.remove(client)
        there.clients.append(client)
        self._stage.handed_over += 1

        def arrive() -> None:
            client.node, client.id, client.bearer = there, next(there.connections), arrived.token
            if there.runs and client.closed is None:
                there.plane.messages.connected(client, arrived.session, arrived.last_seq, arrived.room)
                there.plane.messages.received_together(client, messages)

        self.clock.later(0, arrive)
        return True

    def receive_input(self, what: Callable[[], None]) -> None:
        """Handle client input when the gateway would. It waits during a suspension and until `may_read` is True."""
        if self.unread is not None:
            self.unread.append(what)
        elif self.router.may_read():
            what()
        else:
            self._held.append(what)

    def read_delayed_input(self) -> None:
        held, self._held = self._held, []
        for each in held:
            each()

    def ended(self, client: ClusterClient, code: int) -> None:
        if self.runs:
            self.plane.messages.disconnected(client, code)

    def _tick(self) -> None:
        if self.runs:
            if self.pressure is not None:
                self.plane.update_pressure(self.pressure)
            else:
                self.plane.messages.announce_nodes()
            if self.router.may_read():
                self.plane.sessions.advance(self.clock.now)
                self.plane.messages.finish_waiting_joins()
            self.router.tick()
            self.clock.later(self._stage.tick, self._tick)


class ClusterClient(Client):
    """Client connected to one of several nodes. It receives messages when time advances."""

    _stage: Cluster
    node: Node
    closing = False
    has_seat = False

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._early: list[dict[str, Any]] = []
        """Events that followed the reply of a join before the test has read that reply."""

    def receive(self, *messages: bytes) -> None:
        self.node.receive_input(lambda: self.node.plane.messages.received_together(self, list(messages)))
        self._stage.pump()

    def lose(self, code: int = 1006) -> None:
        """Break the client's connection, or close it with another code."""
        if self.closed is None:
            self.closed = (code, "")
            self.node.receive_input(lambda: self.node.plane.messages.disconnected(self, code))
            self._stage.pump()

    def _see(self, event: dict[str, Any]) -> None:
        if self.has_seat:
            super()._see(event)
        else:
            self._early.append(event)

    def _note(self, reply: Any) -> None:
        super()._note(reply)
        self.has_seat = True
        early, self._early = self._early, []
        for event in early:
            self._see(event)

    def _catch_up(self, seq: int, reply: dict[str, Any]) -> None:
        early, self._early, self.has_seat = self._early, [], True
        super()._catch_up(seq, reply)
        for event in early:
            self._see(event)

    @property
    def is_open(self) -> bool:
        return self.closed is None and not self.closing

    def send(self, message: bytes, droppable: bool = False) -> bool:
        if not self.is_open or (droppable and self.sheds):
            return False
        self.node.write_later(lambda: super(ClusterClient, self).send(message))
        return True

    def close(self, code: int, reason: str = "") -> None:
        if self.is_open:
            self.closing = True
            self.fast_path = None
            self.node.write_later(lambda: super(ClusterClient, self).close(code, reason))
            self._stage.clock.later(0, lambda: self.node.ended(self, code))


class ConnectionBroken(Exception):
    """The connection broke before the reply arrived."""


class WaitingClient(ClusterClient):
    """Client that waits for replies, because a node may have to find the room's owner first."""

    def result(self, request: int) -> Any:
        for wait in (0.0005,) * 20 + (0.1,) * 40:
            if request in self.replies or self.closed is not None:
                break
            self._stage.advance(wait)
        if request not in self.replies and self.closed is not None:
            raise ConnectionBroken
        return super().result(request)


class Cluster(Stage):
    """Cluster whose links have no delay, so that `call` returns with the reply. `plane` belongs to the first node."""

    client = ClusterClient
    node_class = Node
    delay = (0.0, 0.0)
    """Range of the packet delay between nodes, in seconds."""
    tick = 0.05
    """Interval at which nodes handle deadlines, in seconds."""
    step_seconds = 0.0
    """Part of a room's share of a turn that each message, timer or step uses, in seconds. With 0, no work ever waits.
    The steps only force work into later turns. For work that takes time, see `LoadedCluster`."""
    turn_seconds = 0.0
    """Time until a node continues the work that did not fit into a room's share of a turn, in seconds."""
    workers: tuple[str, ...] = ()
    """Nodes that are workers on one machine and hand clients to each other."""
    expected_machines = 0
    """`cluster.expected_machines` of each node's next process."""
    apps: Mapping[str, tuple[str, ...]] = {}
    """`NodeStatus.app` of each node's next process, by name."""
    app_rules: Mapping[str, str] = {}
    """`cluster.app` of each node's next process, by name."""
    uses_system_clocks = False
    handed_over = 0
    """Number of clients handed to another worker."""
    is_routed: Callable[[Connection], bool] = staticmethod(lambda connection: False)
    """Function that returns whether a client has come through a load balancer that hashes its room."""

    def __init__(
        self, *names: str, seed: int = 1, locations: Mapping[str, tuple[str, str]] | None = None, **options: Any
    ) -> None:
        self.locations = dict(locations or {})
        """Region and zone that each node has when it starts, by name. Other nodes have the default settings."""
        self.clock = VirtualTime(1000.0)
        super().__init__(**options)
        self.network = self.create_network(random.Random(seed))
        self.nodes: dict[str, Node] = {}
        self._sides: list[Collection[str]] = []
        """Names of the nodes on each side of a partition."""
        self.ledgers: dict[str, Any] = {names[-1]: self.ledger}
        """Persistent ledger of each node."""
        self.votes: dict[str, dict[int, bytes]] = {}
        """Rows that each node has stored as a voter."""
        self.used_directories: set[str] = set()
        """Nodes whose state directories show an earlier start, even without votes. To others, no votes mean an empty disk."""
        self.full_disks: set[str] = set()
        """Nodes that cannot store their votes."""
        self.is_one_machine = {*names} <= {*self.workers}
        self.skews: dict[str, float] = {}
        """Clock skew of each node in seconds. Positive values are ahead."""
        self.remembering_app: set[str] = set()
        """Nodes that have stored that the cluster has an application."""
        for name in names:
            self.start(name)
        self.clock.run(1.0)
        self.plane = self.nodes[names[0]].plane

    def create_network(self, chance: random.Random) -> MemoryNetwork:
        return MemoryNetwork(self.clock.later, chance, delay=self.delay)

    def workers_with(self, name: str) -> tuple[str, ...]:
        """Return all workers of a node's machine, or nothing if the node is no worker."""
        return self.workers if name in self.workers else ()

    def clock_at(self, name: str) -> VirtualTime | Processor:
        """Return the clock and scheduler for a node's next process. With the cluster's own, work takes no time."""
        return self.clock

    def tracer_at(self, name: str) -> Tracer | None:
        """Return a tracer for a node. Tests of traces override this method."""
        return None

    def observer_at(self, name: str) -> Observer | None:
        """Return an observer for a node. Tests of webhooks override this method."""
        return None

    def join_policy_at(self, name: str) -> JoinPolicy | None:
        return None

    def engine_at(self, name: str, events: MediaEventListener) -> SimulatedMediaNode | None:
        """Return a media engine for a node. Tests of media override this method."""
        return None

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Keep a coroutine that signaling has started."""
        self.spawned.append(work)

    def start(self, name: str) -> Node:
        """Start a node, or its next process."""
        life = self.nodes[name].member.life + 1 if name in self.nodes else 1
        node = self.nodes[name] = self.node_class(self, name, life)
        self._update_rosters()
        return node

    def start_on_side(self, name: str, neighbour: str) -> Node:
        """Start a new node during a partition, on the side of another node."""
        self._sides = [[*side, name] if neighbour in side else side for side in self._sides]
        node = self.start(name)
        for other in (other for side in self._sides if name not in side for other in side):
            self.network.cut(node.member, self.nodes[other].member)
        return node

    def kill(self, name: str, with_machine: bool = False) -> None:
        """Kill a node's process, which breaks its client connections. With its machine, data in flight are lost, too."""
        node = self.nodes[name]
        node.runs = node.is_loop_stalled = False
        self.votes[name] = dict(self.votes[name])  # the process's pending timers must not write to the disk
        (self.network.lose_machine if with_machine else self.network.kill)(node.member)
        for client in node.clients:
            client.closed = client.closed or (1006, "")
        self._update_rosters()

    def kill_zone(self, location: tuple[str, str], with_machines: bool = True) -> list[str]:
        """Kill all nodes of a region's zone at the same time, and return their names."""
        names = [name for name in self.others() if self.locations.get(name) == location]
        for name in names:
            self.kill(name, with_machines)
        return names

    def use_system_clocks(self) -> None:
        """Let `skews` reach records and rooms, as at nodes that cannot tell which clock is right."""
        self.uses_system_clocks = True
        for node in self.nodes.values():
            node.plane.cluster_clock.tolerance = math.inf

    def set_limits(self, name: str, **limits: int) -> None:
        """Change `[limits]` of one node's process."""
        self.nodes[name].plane.prepare(replace(self.settings, limits=replace(self.settings.limits, **limits)))()

    def stop(self, name: str) -> None:
        """Suspend a node's process. Its sockets stay open."""
        self.nodes[name].runs, self.nodes[name].unread = False, []
        self.network.stall(self.nodes[name].member)

    def stall_loop(self, name: str) -> None:
        """Block a node's event loop until `resume`. Its other threads continue."""
        self.stop(name)
        self.nodes[name].is_loop_stalled = True

    def gives_sign_of_life(self, member: NodeIncarnation, to: str) -> bool:
        return any(
            node.member == member
            and node.is_loop_stalled
            and not any((node.name in side) != (to in side) for side in self._sides)
            for node in self.nodes.values()
        )

    def resume(self, name: str, clients_first: bool = False) -> None:
        """Continue a suspended node. `clients_first` decides whether it reads from clients or from links first."""
        node = self.nodes[name]
        unread, node.runs, node.unread = node.unread or [], True, None
        if node.is_loop_stalled:  # its last sign of life counts a little longer
            self.clock.later(SIGN_OF_LIFE_SECONDS, lambda: setattr(node, "is_loop_stalled", False))
        if not clients_first:
            self.network.resume(node.member)
        for each in unread:
            node.receive_input(each)
        if clients_first:
            self.network.resume(node.member)
        node._tick()
        self.clock.later(GOSSIP_SECONDS, self._update_rosters)

    def partition(self, *sides: Collection[str]) -> None:
        """Partition the network into these sides. Nodes notice when time advances."""
        self.heal_partition()
        self._sides = [*sides]
        for one, other in permutations(sides, 2):
            for a in one:
                for b in other:
                    self.network.cut(self.nodes[a].member, self.nodes[b].member)

    def heal_partition(self) -> None:
        """Remove the partition."""
        for one, other in permutations(self._sides, 2):
            for a in one:
                for b in other:
                    self.network.heal(self.nodes[a].member, self.nodes[b].member)
        self._sides = []
        self.clock.later(GOSSIP_SECONDS, self._update_rosters)

    def _update_rosters(self) -> None:
        """Update the membership in all rosters, as gossip would."""
        alive = {name for name, node in self.nodes.items() if node.runs}
        for name in alive:
            side = next((each for each in self._sides if name in each), alive)
            near = {self.nodes[each].member.node for each in alive.intersection(side) - {name}}
            if name in self.workers:
                machines = {_id(each): "one" if each in self.workers else each for each in self.nodes}
                self.nodes[name].router.rooms.set_machines(machines, "one")
            self.nodes[name].router.roster.expect(near, len(alive) - 1 - len(near))

    def owner(self, room: str = "room") -> str:
        """Return the only node that owns the room."""
        (found,) = (name for name, node in self.nodes.items() if node.runs and room in node.plane.sessions.rooms)
        return found

    def successor(self, room: str = "room") -> str:
        """Return the only node with a replica of the room."""
        (found,) = (name for name, node in self.nodes.items() if node.runs and node.router.replicas.get(room))
        return found

    def others(self, *names: str) -> list[str]:
        """Return the running nodes except these."""
        return [name for name, node in self.nodes.items() if node.runs and name not in names]

    @property
    def now(self) -> float:
        return self.clock.now

    @now.setter
    def now(self, now: float) -> None:
        self.clock.now = now

    def pump(self) -> None:
        """Deliver pending messages without advancing the time."""
        self.clock.run(0.0)

    def connect_at(self, name: str, bearer: str | None = None, binary: bool = False) -> ClusterClient:
        node = self.nodes[name]
        client = self.client(self, next(node.connections), bearer, binary)
        client.node = node
        node.clients.append(client)
        node.plane.messages.connected(client)
        self.pump()
        return client

    def enter_at(
        self, name: str, identity: str, room: str = "room", binary: bool = False, **grants: Any
    ) -> ClusterClient:
        """Connect a client to this node and join a room."""
        client = self.connect_at(name, binary=binary)
        request = client.request("join", room=room, token=self.token(identity, **grants))
        for _ in range(50):
            if request not in client.replies:
                self.advance(0.01)
        client._note(client.result(request))
        return client

    def connect(self, bearer: str | None = None, binary: bool = False) -> Client:
        return self.connect_at(next(iter(self.nodes)), bearer, binary)

    def advance(self, seconds: float) -> None:
        self.clock.run(seconds)


class DelayedCluster(Cluster):
    """Cluster with a delay of 10 ms between nodes."""

    delay = (0.01, 0.01)


class MediaCluster(Cluster):
    """Cluster with media engines on all nodes except those in `without`."""

    without: tuple[str, ...] = ()
    without_pipes: tuple[str, ...] = ()
    """Nodes whose engines support no pipes, as with `media.pipes = false`."""
    firewalled: frozenset[str] = frozenset()
    """Nodes whose engines exchange no datagrams with other nodes."""

    def engine_at(self, name: str, events: MediaEventListener) -> SimulatedMediaNode | None:
        reach = None if name in self.without_pipes else partial(self._reach_engine, name)
        return None if name in self.without else SimulatedMediaNode(name, events, self.clock.later, reach=reach)

    def _reach_engine(self, sender: str, receiver_id: str) -> SimulatedMediaNode | None:
        node = next(node for node in self.nodes.values() if node.member.node == receiver_id)
        return (
            node.engine if (node.runs or node.is_loop_stalled) and not self.firewalled & {sender, node.name} else None
        )

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        run_coroutine(work)
