"""Order of calls, and reports of lost messages, after a gap in a receiver's events."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from harness.browsers.page_modules import needs_node
from harness.histories.shipped import testbed as testbeds
from harness.histories.shipped.history import Scenario
from harness.histories.shipped.talk import Talk
from harness.histories.shipped.workload import LANGUAGES

pytestmark = [needs_node, pytest.mark.slow, pytest.mark.untimed]
SAY, PIECE, UPDATE = ("say", 10), ("say", 15_000), ("update",)


@pytest.fixture(scope="module")
def processes() -> Iterator[testbeds.Processes]:
    with testbeds.client_processes() as started:
        yield started


@pytest.fixture(params=LANGUAGES)
def talk(request: pytest.FixtureRequest, processes: testbeds.Processes) -> Iterator[Talk]:
    """Ada is at node a, which owns the room, and Ben at node b."""
    scenario = Scenario(0, dict.fromkeys(("ada", "ben"), request.param), 2, "urls", False, ())
    with closing(testbeds.Testbed(scenario, processes)) as testbed:
        talk = Talk(testbed, {"ada": "a", "ben": "b"})
        testbed.run(testbed.wait_for_replica())
        assert "room" in testbed.cluster.nodes["a"].plane.sessions.rooms
        yield talk


def call_while_ben_is_away(talk: Talk, *actions: tuple[object, ...], kills_owner: bool = False) -> list[int]:
    talk.testbed.unreachable = {"ben"}
    talk.testbed.sockets_of("ben")[0].break_off()
    calls = talk.call(*actions)
    talk.wait(0.5 if kills_owner else 6.0)
    if kills_owner:
        talk.testbed.kill("a", is_power_loss=True)
        talk.wait(5.0)
    talk.testbed.unreachable = set()
    talk.wait(4.0)
    assert not talk.errors
    return calls


def warnings_of_ben(talk: Talk) -> list[bool]:
    return [resume["may_lack_messages"] for resume in talk.seen("ben", "resumed")]


def test_attribute_that_a_frozen_owner_has_not_replicated_keeps_its_place_among_the_messages(talk: Talk) -> None:
    testbed = talk.testbed
    testbed.unreachable = {"ada"}
    testbed.cluster.partition("a", "b")
    calls = talk.call(SAY, SAY, UPDATE, SAY, SAY)
    talk.wait(0.2)
    testbed.freeze("a")
    testbed.cluster.heal_partition()
    testbed.cluster.network.cut(testbed.cluster.nodes["a"].member, testbed.cluster.nodes["b"].member)
    talk.wait(6.0)
    assert (talk.effects, warnings_of_ben(talk)) == ([], [False])
    testbed.thaw("a")
    testbed.cluster.network.heal(testbed.cluster.nodes["a"].member, testbed.cluster.nodes["b"].member)
    talk.wait(3.0)
    testbed.unreachable = set()
    talk.wait(5.0)
    assert (talk.effects, talk.errors) == (calls, {})


def test_complete_snapshot_keeps_the_order_of_calls_and_reports_no_loss(talk: Talk) -> None:
    calls = call_while_ben_is_away(talk, SAY, SAY, UPDATE, SAY, kills_owner=True)
    assert talk.seen("ben", "snapshot")
    assert (talk.effects, warnings_of_ben(talk)) == (calls, [False])


def test_resume_reports_messages_that_the_log_has_dropped(talk: Talk) -> None:
    calls = call_while_ben_is_away(talk, *[PIECE] * 80, UPDATE, SAY)
    assert 2 < len(talk.effects) < len(calls)
    assert (talk.effects, warnings_of_ben(talk)) == (calls[-len(talk.effects) :], [True])


def test_resume_reports_no_loss_if_the_log_has_dropped_only_other_events(talk: Talk) -> None:
    first = talk.call(SAY)
    talk.wait(0.5)
    calls = call_while_ben_is_away(talk, *[UPDATE] * 1100)
    assert talk.seen("ben", "snapshot")
    assert (talk.effects, warnings_of_ben(talk)) == ([*first, calls[-1]], [False])
