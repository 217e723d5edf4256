"""Random histories in which a node's clock is wrong by seconds to years, records and rules change, and the clock is corrected.

Afterwards the later write wins, nothing acknowledged is missing, and nobody is locked out for longer than was asked.
"""

import random

import pytest

from harness.simulation.ledger import run_now
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal
from harness.suite.suites import seeds
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.records.cluster_clock import ALONE_SECONDS
from palaver.records.record_kinds import DAY, HOUR, LOCK_KIND
from palaver.signaling.administration import OPERATOR

YEAR = 365 * DAY
ERRORS = [sign * seconds for seconds in (YEAR, 2 * HOUR, 40, 30 * YEAR, 3 * DAY, 900) for sign in (1, -1)]
TTL_SECONDS = 600


class History(Cluster):
    """Cluster that remembers its acknowledged writes."""

    tick = 0.25

    def __init__(self, seed: int, names: str = "") -> None:
        self.rng = random.Random(seed)
        super().__init__(*(names or self.rng.choice(["ab", "abc", "abcde"])), seed=seed)
        self.error = ERRORS[seed % len(ERRORS)]
        self.ban_ends: dict[str, float] = {}
        self.invitations: set[str] = set()
        self.refusals: list[str] = []

    @property
    def true_time(self) -> float:
        return self.now + 1_700_000_000

    def put(self, name: str, body: bytes) -> None:
        run_now(self.nodes[name].plane.register.put("room", "prepared", body))
        self.advance(0.05)

    def write_everywhere(self) -> None:
        for name in self.rng.sample(self.others(), len(self.others())):
            operator, identity = self.nodes[name].plane.administration, f"banned {len(self.ban_ends)}"
            operator.ban(identity, "", TTL_SECONDS, "", OPERATOR)
            self.ban_ends[identity] = self.true_time + TTL_SECONDS
            try:
                self.invitations.add(operator.invite("other", CreateInvitation(ttl_s=TTL_SECONDS), OPERATOR).id)
            except ProtocolError as error:
                self.refusals.append(str(error))
            self.put(name, name.encode())

    def restart(self, name: str) -> None:
        self.kill(name)
        self.start(name)
        self.advance(6)

    def correct_clocks(self) -> None:
        self.skews.clear()
        self.heal_partition()
        self.advance(45)

    def check_records(self) -> None:
        for node in self.nodes.values():
            ends = {ban.identity: ban.until for ban in node.plane.administration.bans_after("")}
            assert ends == pytest.approx(self.ban_ends, abs=6)  # a partition delays messages
            assert {invitation.id for invitation in node.plane.invitations.of_room("other", 0)} == self.invitations

    def check_later_write_wins(self) -> None:
        earlier, later = self.rng.sample(self.others(), 2)
        self.partition([later], self.others(later))
        self.advance(4)
        for _ in range(3):
            self.put(earlier, b"earlier")
        self.put(later, b"later")
        self.heal_partition()
        self.advance(7)
        assert {node.plane.register.get("room", "prepared").body for node in self.nodes.values()} == {b"later"}

    def check(self) -> None:
        assert not self.refusals
        for name in self.others():
            self.check_records()
            self.check_later_write_wins()
            self.restart(name)
        self.check_records()


@pytest.mark.parametrize("seed", seeds(48, quick=3))
def test_records_survive_jumps_of_running_clocks(seed: int) -> None:
    cluster = History(seed)
    cluster.write_everywhere()
    wrong = cluster.rng.sample(cluster.others(), cluster.rng.randint(1, 2))
    if cluster.rng.random() < 0.4:
        cluster.partition(wrong[:1], cluster.others(wrong[0]))
        cluster.advance(4)
    cluster.skews = dict(zip(wrong, (cluster.error, cluster.error / 2), strict=False))
    for _ in range(2):
        cluster.write_everywhere()
        cluster.advance(cluster.rng.choice([0.1, 15, 70]))
    cluster.correct_clocks()
    cluster.check()


@pytest.mark.parametrize("names", ["ab", "abc"])
@pytest.mark.parametrize("seed", seeds(24, quick=3))
def test_records_survive_a_start_with_a_wrong_clock(seed: int, names: str) -> None:
    cluster = History(seed, names)
    cluster.write_everywhere()
    cluster.kill(wrong := cluster.rng.choice(names))
    cluster.skews[wrong] = cluster.error
    cluster.start(wrong)
    cluster.advance(cluster.rng.choice([1, 70]))
    cluster.write_everywhere()
    if len(names) == 2 and cluster.error < -TTL_SECONDS:  # no majority tells the node which date is right
        assert "the clock of this node" in cluster.refusals.pop()
    cluster.correct_clocks()
    cluster.check()


@pytest.mark.parametrize("seed", seeds(24, quick=4))
def test_moderator_protects_a_call_whose_owner_has_a_wrong_clock(seed: int) -> None:
    cluster = History(seed)
    mona = cluster.enter_at("a", "mona", role="moderator")
    bob, old_token = cluster.enter_at("b", "bob"), cluster.token("bob")
    carol = cluster.enter_at("b", "carol")
    cluster.advance(2)
    cluster.skews[cluster.owner()] = cluster.error
    cluster.advance(cluster.rng.choice([0, 45]))
    mona.call("setRole", peer=carol.peer, role="observer")
    mona.call("kickUser", peer=bob.peer, revokeBefore=cluster.true_time + YEAR)
    mona.call("lockRoom", admit=["bob", "carol"])
    cluster.correct_clocks()
    for name, node in cluster.nodes.items():
        assert HOUR < node.plane.register.get(LOCK_KIND, "room").end - cluster.true_time < 10 * HOUR
        with pytest.raises(Refusal, match="room_locked"):
            cluster.enter_at(name, "eve")
        with pytest.raises(Refusal, match="token_revoked"):
            cluster.connect_at(name).join(token=old_token)
    cluster.enter_at("a", "bob")
    cluster.enter_at("a", "carol", role="moderator").call("unlockRoom")


@pytest.mark.parametrize("names", ["a", "ab", "abc"])
def test_nodes_follow_a_jump_of_all_clocks(names: str) -> None:
    cluster = History(0, names)
    cluster.skews = dict.fromkeys(names, DAY)
    cluster.advance(0.5)
    for node in cluster.nodes.values():
        assert node.plane.wall() == pytest.approx(cluster.true_time + DAY, abs=0.01)


def test_node_that_stays_alone_returns_to_its_system_clock() -> None:
    cluster = History(0, "ab")
    cluster.kill("b")
    cluster.skews["a"] = DAY
    for expected in (0, DAY):
        cluster.advance(0.6 * ALONE_SECONDS)
        assert cluster.plane.wall() == pytest.approx(cluster.true_time + expected, abs=0.01)


def test_later_write_wins_after_a_version_from_the_future() -> None:
    cluster = History(0, "abc")
    cluster.use_system_clocks()
    cluster.skews["a"] = YEAR
    cluster.put("a", b"from the future")
    cluster.correct_clocks()
    cluster.check()


def test_running_node_does_not_follow_a_jump_of_all_other_clocks() -> None:
    cluster = History(0, "abc")
    cluster.write_everywhere()
    cluster.skews = dict.fromkeys("bc", YEAR)
    cluster.advance(70)
    cluster.correct_clocks()
    cluster.check()
