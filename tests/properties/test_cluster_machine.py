"""Random histories of a call across several nodes, which are killed, restarted and drained.

Clients of a running node notice only a delay, unless a machine was lost. At worst a client loses its socket: if it
reconnects in time, it resumes and gets every event once and in order. The invariants of the single-node state machine
hold after every step. During a partition they hold on each side, and afterwards for the whole cluster.
"""

import contextlib
import random
from collections import Counter
from itertools import permutations

import pytest

from harness.simulation.nodes import Cluster, ConnectionBroken, WaitingClient
from harness.simulation.plane import Client, Refusal, Stage
from harness.suite.suites import seeds
from palaver.cluster.rooms.replica.newcomers import LOCKED
from palaver.rooms.rights import RANK, is_moderator
from palaver.rooms.rule_values import LOCK
from palaver.rooms.turns import SHARE_SECONDS
from palaver.settings import Settings
from palaver.signaling.plane import NodePressure, SignalingPlane
from properties.test_plane_machine import CAP, IDENTITIES, ROLES, Plane, View
from unit.cluster.rooms.test_replica_slices import slice_every_room

NAMES = ("a", "b", "c")
LOCATIONS = (("eu", "1"), ("eu", "2"), ("us", "1"), ("us", ""), ("local", ""))
STEPS = 52
SEEDS = 50
GRACE = 10.0
UNNOTICED = 25.0
"""How long clients may take to notice that their node has fallen silent."""


class Moving(Cluster):
    """`plane` is that of whoever has the room, and clients come to each node in turn."""

    client = WaitingClient
    delay = (0.0001, 0.001)

    def __init__(self, settings: Settings, seed: int = 1) -> None:
        self._turn = 0
        self.workers = NAMES[:2] if seed % 2 else ()
        if seed % 3 == 0:  # every message, disconnection and timer uses up the room's share of a turn
            self.step_seconds, self.turn_seconds = SHARE_SECONDS, 0.00005
        self.next_at: str | None = None
        """Where the next client comes, if not to the node whose turn it is."""
        self.side: list[str] = [*NAMES]
        """The nodes that things happen at."""
        chance = random.Random(seed)
        locations = {name: chance.choice(LOCATIONS) for name in NAMES} if seed % 4 > 1 else None
        super().__init__(*NAMES, settings=settings, seed=seed, locations=locations)
        if seed % 7 == 5:
            self._hold_joins()

    def _hold_joins(self, is_overloaded: bool = True) -> None:
        """Let all nodes alternate between an overload and its end, so that joins wait for admission."""
        for node in self.nodes.values():
            node.pressure = NodePressure(memory=float(is_overloaded))
        self.clock.later(self.tick * (1 if is_overloaded else 3), lambda: self._hold_joins(not is_overloaded))

    @property
    def plane(self) -> SignalingPlane:
        running = [self.nodes[name] for name in self.side if name in self.nodes and self.nodes[name].runs]
        return next((node.plane for node in running if "room" in node.plane.sessions.rooms), running[0].plane)

    @plane.setter
    def plane(self, plane: SignalingPlane) -> None:
        """It is found anew each time."""

    @Cluster.now.setter
    def now(self, now: float) -> None:
        self.advance(now - self.clock.now)

    def connect(self, bearer: str | None = None, binary: bool = False) -> Client:
        self._turn += 1
        running = [name for name in self.side if self.nodes[name].runs]
        return self.connect_at(self.next_at or running[self._turn % len(running)], bearer, binary)


class Nodes(Plane):
    stage: Moving

    def __init__(self, seed: int) -> None:
        self.seed = seed
        super().__init__()
        self.chance = random.Random(seed)
        self.loads = random.Random(seed)
        """Source of the changes that make nodes full, in clusters with regions."""
        self.seen: Counter[str] = Counter()
        self.lost_at: dict[str, float] = {}
        self.people = [*IDENTITIES]
        """Those who are on the side where things happen."""
        self.above = 0
        """How many were in a room after a cut: they stay in above the cap."""
        self.is_cut = False
        self.between = ""
        """The node by which the two others reach each other."""
        self.is_parted = False
        """Whether there are two sides, each of which may have opened the room anew."""
        self.call_before_cut: tuple[int, set[str]] = 0, set()
        """Epoch of the room before the last cut, and the identities that had a seat or a right to return."""
        self.excluded: set[str] = set()
        """Newcomers of one side of a partition whom the other side has locked out."""

    def make_stage(self, settings: Settings) -> Stage:
        return Moving(settings, self.seed)

    # --- what happens, as often as the number says ---

    def kill(self, name: str | None = None) -> None:
        name = name or self.chance.choice(self.stage.side)
        if len(self.stage.side) == 1 or name == self.between:
            return  # nobody would be left, or they would not reach each other
        was_owner = "room" in self.stage.nodes[name].plane.sessions.rooms
        self.seen["killed owner"] += was_owner
        with_machine = self.chance.random() < 0.3
        self.seen["lost machine"] += with_machine
        then = self.stage.now
        self.stage.kill(name, with_machine)
        if with_machine:  # which takes the others a while to notice
            for client in self.clients.values():
                client.request("heartbeat", t=0)
        self.stage.advance(2.0 if with_machine else self.chance.choice([0.05, 2.0]))
        if not with_machine:
            assert all(each.closed is None or each.node.name == name for each in self.clients.values())
        self.seen["went on"] += was_owner * sum(each.closed is None for each in self.clients.values())
        self.look_for_the_lost(then)
        if self.chance.random() < 0.5:
            self.everybody_comes_back()
        self.stage.start(name)
        if self.chance.random() < 0.3:  # somebody comes to the new node before that knows anybody
            self.stage.next_at = name
            self.everybody_comes_back()
            self.join(self.chance.choice(self.people))
            self.stage.next_at = None
        self.stage.advance(0.5)

    def kill_as_soon_as_answered(self) -> None:
        """The owner goes in the moment in which somebody sees what it has answered."""
        side = {name: self.stage.nodes[name] for name in self.stage.side}
        owner = next((name for name, node in side.items() if "room" in node.plane.sessions.rooms), None)
        if owner is None or len(side) == 1:
            return
        who = self.chance.choice(self.people)
        if who in self.clients:
            self.publish(who, self.chance.choice("xyz"), None)
        else:
            self.stage.next_at = self.chance.choice([each for each in side if each != owner])
            self.join(who)
            self.stage.next_at = None
        self.kill(owner)

    def drain(self) -> None:
        name = self.chance.choice(self.stage.side)
        router = self.stage.nodes[name].router
        router.roster.set_status(weight=0)
        for room in [*router.rooms.open_rooms]:
            if not router.rooms.hand_over(room):
                assert len(self.stage.side) == 1, "somebody else could take it"
            self.seen["handed over"] += 1
        then = self.stage.now
        self.stage.advance(0.5)
        router.roster.set_status(weight=1)
        self.stage.advance(0.1)  # it has copies again, without which no other node may be lost
        self.look_for_the_lost(then)

    def cut(self) -> None:
        """The network falls into two sides, or one link of it breaks, or a node stands still; then all is well again."""
        self.is_cut, began = True, self.stage.now
        one, *others = self.chance.sample(NAMES, len(NAMES))
        how = self.chance.choice(["part", "flap", "link", "stop"])
        self.seen[how] += 1
        room = self.stage.plane.sessions.rooms.get("room")
        known = set() if room is None else {*room.peer_of, *room.returning, *room.standings.by_identity}
        self.call_before_cut = 0 if room is None else room.log.epoch, known
        if how == "stop":
            self.stage.stop(one)
        elif how == "link":
            self.stage.network.cut(self.stage.nodes[one].member, self.stage.nodes[others[0]].member)
        else:
            self.stage.partition([one], others)
        self.stage.advance(self.chance.choice([0.1, 1.5]) if how == "flap" else 4.0)
        self.look_for_the_lost(began)  # the time of a seat on the other side runs since then
        if how == "part":
            self.go_on_apart([one], others)
        elif how == "stop":
            self.go_on_apart(others)
            self.stage.resume(one)
        elif how == "link":
            self.between = others[1]
            self.everybody_comes_back()
            self.go_on()
            self.stage.network.heal(self.stage.nodes[one].member, self.stage.nodes[others[0]].member)
        self.stage.heal_partition()
        self.stage.advance(3.0)
        room = self.stage.plane.sessions.rooms.get("room")
        self.above = 0 if room is None else len(room.participants)
        assert room is None or self.excluded.isdisjoint(room.peer_of), "nobody stays who was excluded"
        self.seen["excluded"] += len(self.excluded)
        self.excluded = set()
        self.look_for_the_lost(began if how == "stop" else None)
        self.everybody_comes_back()
        for client in self.clients.values():  # so that each is known to have its snapshot
            client.call("heartbeat", t=0)
        self.is_cut, self.between = False, ""

    def go_on(self) -> None:
        for _ in range(self.chance.randrange(6)):
            self.step()
            self.hold()

    def go_on_apart(self, *sides: list[str]) -> None:
        """Lets things happen on each side for itself."""
        all_clients, all_lost = self.clients, self.lost
        side_of = {who: self.chance.choice(sides) for who in IDENTITIES}
        for who, client in all_clients.items():
            side_of[who] = next((side for side in sides if client.node.name in side), [])
        self.is_parted, above = True, self.above
        for side in sides:
            self.stage.side, self.above = side, above
            self.people = [who for who in IDENTITIES if side_of[who] is side]
            self.clients = {who: all_clients.pop(who) for who in self.people if who in all_clients}
            self.lost = {who: all_lost.pop(who) for who in self.people if who in all_lost}
            if self.people:
                self.everybody_comes_back()
                self.go_on()
                self.everybody_comes_back()
            all_clients |= self.clients
            all_lost |= self.lost
        self.clients, self.lost = all_clients, all_lost
        self.excluded = self.find_excluded()
        self.people, self.stage.side, self.is_parted = [*IDENTITIES], [*NAMES], False

    def find_excluded(self) -> set[str]:
        """Return the newcomers of an unlocked copy of the room who are unknown to a locked copy, and no moderators."""
        rooms = [room for node in self.stage.nodes.values() if (room := node.plane.sessions.rooms.get("room"))]
        epoch, known = self.call_before_cut
        return {
            identity
            for unlocked, locked in permutations(rooms, 2)
            if locked.lock is not None and LOCK not in unlocked.rules.table and locked.log.epoch == epoch
            for identity in unlocked.peer_of.keys()
            - known
            - locked.peer_of.keys()
            - locked.standings.by_identity.keys()
            if not is_moderator(ROLES[identity])
        }

    def join(self, identity: str) -> None:
        super().join(identity)
        room, (epoch, known) = self.stage.plane.sessions.rooms.get("room"), self.call_before_cut
        if self.is_parted and len(self.stage.side) == 1 and room is not None and room.log.epoch == epoch:
            assert identity in known or identity not in room.peer_of, "a minority admits no newcomer to a running call"

    def check_refusal(self, identity: str, refused: Refusal) -> None:
        if refused.reason != "unavailable":
            super().check_refusal(identity, refused)
            return
        assert self.is_parted
        assert not self.door(identity)[0], "whoever has a seat comes in"
        self.seen["sent elsewhere"] += 1

    def everybody_comes_back(self) -> None:
        """Whoever has lost a socket, and their seat not yet, is resumed."""
        for identity, before in [*self.lost.items()]:
            client = self.stage.connect(bearer=self.stage.token(identity, role=ROLES[identity]))
            try:
                reply = client.resume(before)
            except Refusal as refused:
                is_over = self.stage.now - self.lost_at[identity] > GRACE - 0.1
                if refused.reason == "unavailable" and self.is_cut:
                    client.lose()
                    continue  # the seat is at the other side, which a client would ask next
                # A node that has lost a machine cannot tell whether a seat is over, or lives on where it does not reach.
                assert refused.reason in ("not_found", "session_ended") or (is_over and refused.reason == "unavailable")
                assert is_over or self.is_parted or LOCKED in str(refused), "its time is not over"
                del self.lost[identity]
                continue
            del self.lost[identity]
            self.clients[identity] = client
            self.seen["resumed"] += 1
            self.seen["missed events"] += isinstance(reply["missed"], list) and len(reply["missed"]) > 0
            if reply["missed"] == "snapshot":
                self.seen["snapshots"] += 1
                self.views[identity] = View(reply)

    def look_for_the_lost(self, since: float | None = None) -> None:
        for identity, client in [*self.clients.items()]:
            if client.closed == (4502, LOCKED):
                del self.clients[identity]
            elif client.closed is not None:
                assert client.closed[0] in (1006, 4010), client.closed
                self._settle(identity)
                self.lost[identity] = self.clients.pop(identity)
                self.lost_at[identity] = self.stage.now if since is None else since

    def lose(self, identity: str) -> None:
        if identity in self.clients:
            self.lost_at[identity] = self.stage.now
        super().lose(identity)

    def kick(self, identity: str, other: str) -> None:
        super().kick(identity, other)
        room = self.stage.plane.sessions.rooms.get("room")
        if room is None or other not in room.peer_of:
            self.lost.pop(other, None)

    def step(self) -> None:
        chance = self.chance
        who, other = chance.choice(self.people), chance.choice(self.people)
        steps = {
            lambda: self.join(who): 12,
            lambda: self.negotiate(
                who, other, chance.choice(["sdpOffer", "sdpAnswer", "iceCandidate"]), chance.randint(1, 3)
            ): 12,
            lambda: self.publish(who, chance.choice("xyz"), chance.choice([None, None, ["alice", "bob"]])): 6,
            lambda: self.consume(who, chance.choice("xyz")): 3,
            lambda: self.change_producer(
                who, chance.choice("xyz"), chance.choice(["closeProducer", "pauseProducer", "resumeProducer"])
            ): 3,
            lambda: self.mute(who, other, chance.choice(["mute", "unmute"]), chance.random() < 0.5): 2,
            lambda: self.set_role(who, other, chance.choice(sorted(RANK))): 2,
            lambda: self.lock(who, chance.random() < 0.3): 2,
            lambda: self.claim(who, chance.choice("vw"), None): 6,
            lambda: self.release(who, chance.choice("vw")): 1,
            lambda: self.kick(who, other): 1,
            lambda: self.refresh(who, False): 1,
            lambda: self.acknowledge(who): 3,
            lambda: self.lose(who): 2,
            lambda: self.leave(who): 1,
            lambda: self.wait(chance.choice([0.5, 1.5, 2.5])): 3,
            self.everybody_comes_back: 8,
            self.kill: 4,
            self.kill_as_soon_as_answered: 4,
            self.drain: 2,
            self.cut: 0 if self.is_cut else 3,
        }
        (step,) = chance.choices([*steps], [*steps.values()])
        with contextlib.suppress(ConnectionBroken):
            step()
        self.look_for_the_lost()

    def hold(self) -> None:
        roster = self.stage.nodes[self.loads.choice(NAMES)].router.roster
        if self.stage.locations and self.stage.nodes[roster.name].runs:
            roster.set_status(is_full=self.loads.random() < 0.4)
        self.stage.advance(0.01)  # what is under way arrives
        self.homes_find_the_room()
        self.look_for_the_lost()
        self.views_are_the_servers()
        self.caps_are_exact()
        self.no_object_outlives_its_owner()
        running = [node for name, node in self.stage.nodes.items() if node.runs and name in self.stage.side]
        owners = [node for node in running if "room" in node.plane.sessions.rooms]
        assert len(owners) <= 1, "one room has one owner"

    def homes_find_the_room(self) -> None:
        """Clients whose room has moved go on there, from where they are."""
        homes = [node.router.proxies for node in self.stage.nodes.values() if node.runs]
        while any(proxy.owner is None for home in homes for proxy in home._proxies.values()):
            self.stage.advance(0.05)
        clients = [
            proxy for home in homes for proxy in home._proxies.values() if type(proxy.connection) is WaitingClient
        ]
        for proxy in clients:  # others are on their way through a node that had the room before
            assert not proxy.connection.is_open or proxy.resume_point.last_seq in (None, proxy.connection.seq)

    def caps_are_exact(self) -> None:
        """But for those who were in on two sides of a cut."""
        sessions = self.stage.plane.sessions
        seats = sum(len(room.participants) for room in sessions.rooms.values())
        assert seats == len(sessions.sessions)
        self.above = min(self.above, seats)
        assert seats <= max(CAP, self.above)

    def finish(self) -> None:
        """All go without a word: when their time is over nothing is left of them at any node."""
        for client in [each for node in self.stage.nodes.values() for each in node.clients]:
            client.lose()
        self.stage.advance(UNNOTICED + 2 * GRACE)
        for node in self.stage.nodes.values():
            router = node.router
            assert (node.plane.sessions.rooms, node.plane.sessions.sessions) == ({}, {})
            assert node.plane.messages._callers == {}
            assert (len(router.replicas), len(router.remote_clients), len(router.proxies)) == (0, 0, 0)


def history(seed: int, steps: int = STEPS) -> Counter[str]:
    """Runs one; returns what happened in it."""
    machine = Nodes(seed)
    for _ in range(steps):
        machine.step()
        machine.hold()
    machine.finish()
    machine.seen["carried"] += machine.stage.handed_over
    return machine.seen


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("part", seeds(5, quick=1))
def test_clients_resume_without_event_loss_under_random_cluster_faults(part: int) -> None:
    seen: Counter[str] = Counter()
    for seed in range(part, SEEDS, 5):
        try:
            seen += history(seed)
        except BaseException as error:
            error.add_note(f"seed {seed}")
            raise
    seldom = ("carried", "part", "flap", "link", "stop")
    for each in ("killed owner", "handed over", "resumed", "missed events", "went on", *seldom):
        assert seen[each] > 0, "the histories have what they are for"


@pytest.mark.parametrize("seed", seeds(4, quick=2))
def test_cluster_invariants_hold_when_room_state_is_replicated_in_chunks(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    slice_every_room(monkeypatch)
    assert history(seed)["resumed"] > 0


@pytest.mark.parametrize("seed", [3021, 3228])
def test_outdated_replica_of_a_stalled_successor_does_not_win_a_takeover(seed: int) -> None:
    history(seed)
