"""Mutation tests: each safeguard of a cluster is removed in turn, and the judge must notice from what the clients saw.

No test depends on one seed. Each names an ordinary fault and cluster, in which at least half of the seeds must show the bug.
"""

from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn

import pytest

from harness.histories.history import Partition
from harness.histories.history_judge import judge
from harness.histories.history_testbed import Scenario
from harness.histories.simulated_histories import simulate
from harness.suite.suites import first_in_ci
from palaver.cluster.rooms.voting.majority import Majority
from palaver.cluster.rooms.wire import LeaseVerdict
from palaver.protocol.errors import ProtocolError

pytestmark = [pytest.mark.slow, pytest.mark.untimed]

SEEDS = range(8)


def do_nothing(*arguments: Any) -> None:
    pass


def refuse_resume(*arguments: Any) -> NoReturn:
    raise ProtocolError("not_found", "the ticket is unknown")


def confirm_at_once(*arguments: Any) -> None:
    (confirmed,) = filter(callable, arguments)
    confirmed()


class LoneMajority(Majority):
    def _has_majority(self) -> bool:
        return True

    def vote(self, request: Any, on_result: Callable[[bool, int], None]) -> None:
        on_result(True, 0)


class Bug(NamedTuple):
    """Replacement of a function, with the scenario that needs the function and the violation that must follow."""

    target: str
    replacement: Callable[..., object]
    violation: str
    fault: str
    machines: int = 3
    partition: Partition = "serve"
    repetitions: int = 1

    def violations_of(self, seed: int) -> set[str]:
        histories = simulate(Scenario(seed, self.machines, self.partition, (self.fault,) * self.repetitions))
        return {violation.kind for violation in judge(*histories).violations}


BUGS = {
    "every resume fails": Bug(
        target="palaver.rooms.session_manager.SessionManager.resume",
        replacement=refuse_resume,
        violation="lost session",
        fault="cut_power",
    ),
    "decisions do not wait for the successor": Bug(
        target="palaver.cluster.rooms.replica.replica_sender.ReplicaSender.confirm",
        replacement=confirm_at_once,
        violation="lost decision",
        fault="cut_power_unsent",
    ),
    "with refuse, decisions do not wait for the majority": Bug(
        target="palaver.cluster.rooms.voting.majority.Majority.confirm",
        replacement=confirm_at_once,
        violation="minority decision",
        fault="pair_off",
        machines=5,
        partition="refuse",
    ),
    "the leader ignores earlier grants": Bug(
        target="palaver.cluster.rooms.voting.lease_leader.LeaseLeader._decide",
        replacement=lambda *arguments: LeaseVerdict(True),
        violation="two holders",
        fault="blackout",
    ),
    "decisions are not merged": Bug(
        target="palaver.rooms.rule_effects.RuleEnforcer.merge",
        replacement=do_nothing,
        violation="lost decision",
        fault="split_brain",
    ),
    "messages are not merged": Bug(
        target="palaver.cluster.rooms.replica.merge._RoomMerger.send_missing_messages",
        replacement=do_nothing,
        violation="lost message",
        fault="split_brain",
    ),
    "a merge expels nobody": Bug(
        target="palaver.cluster.rooms.replica.continuation.expel_excluded",
        replacement=lambda *arguments: iter(()),
        violation="intruder",
        fault="intrude",
        machines=2,
        repetitions=2,  # a third of the intruders are banned, and the ban's record removes them, too
    ),
    "senders repeat no messages": Bug(
        target="palaver.client.message_order.SentMessages.add",
        replacement=do_nothing,
        violation="needlessly late message",
        fault="split_brain",
        partition="refuse",
    ),
    "locks have no records": Bug(
        target="palaver.records.rule_store.RuleStore._put",
        replacement=do_nothing,
        violation="stranger",
        fault="blackout",
    ),
    "owners decide about leases alone": Bug(
        target="palaver.cluster.rooms.router.Majority",
        replacement=LoneMajority,
        violation="two holders",
        fault="split_brain",
    ),
}


@pytest.mark.parametrize("name", first_in_ci(2, BUGS))
def test_the_judge_notices_each_removed_safeguard(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bug = BUGS[name]
    monkeypatch.setattr(bug.target, bug.replacement)
    noticed = [seed for seed in SEEDS if bug.violation in bug.violations_of(seed)]
    assert 2 * len(noticed) >= len(SEEDS)
    monkeypatch.undo()
    assert [bug.violations_of(seed) for seed in noticed[:2]] == [set(), set()], "only the bug causes the violation"
