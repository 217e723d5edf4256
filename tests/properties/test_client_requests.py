"""Order and size of the requests of both shipped clients, with a simulated node that has the default limits."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from harness.browsers.page_modules import needs_node
from harness.histories.shipped import testbed as testbeds
from harness.histories.shipped.history import Scenario
from harness.histories.shipped.talk import DELAY_SECONDS, Talk
from harness.histories.shipped.workload import LANGUAGES
from palaver.signaling import admission, message_handler

pytestmark = [needs_node, pytest.mark.slow, pytest.mark.untimed]
PIECE = ("say", 15_000)


@pytest.fixture(scope="module")
def processes() -> Iterator[testbeds.Processes]:
    with testbeds.client_processes() as started:
        yield started


@pytest.fixture(params=LANGUAGES)
def talk(request: pytest.FixtureRequest, processes: testbeds.Processes) -> Iterator[Talk]:
    scenario = Scenario(0, {"ada": request.param, "ben": "typescript"}, 1, "proxy", False, ())
    with closing(testbeds.Testbed(scenario, processes)) as testbed:
        yield Talk(testbed, {"ben": "a", "ada": "a"})


def test_ordinary_requests_are_pipelined(talk: Talk) -> None:
    calls = talk.call(*[("say", 100), ("update",)] * 20)
    talk.wait(3 * DELAY_SECONDS)
    assert talk.effects == calls


def test_burst_of_400_pieces_arrives_whole_and_in_order_and_delays_no_offer(talk: Talk) -> None:
    calls = talk.call(*[*[PIECE] * 10, ("say", 10), ("update",)] * 40)
    talk.wait(2.0)
    talk.testbed.act("ada", "publish", 0, 1, 2)
    talk.wait(1.0)
    assert talk.seen("ben", "transportOffer")
    talk.wait(25.0)
    assert (talk.effects, talk.errors, talk.seen("ada", "socket closed")) == (calls, {}, [])


def test_burst_before_a_leave_arrives(talk: Talk) -> None:
    calls = talk.call(*[("say", 10)] * 200)
    talk.testbed.act("ada", "leave")
    talk.wait(1.0)
    assert (talk.effects, talk.errors) == (calls, {})
    assert not talk.testbed.cluster.nodes["a"].plane.sessions.index.sessions_covered_by("ada")


def test_burst_beyond_the_request_rate_arrives_in_order(talk: Talk) -> None:
    calls = talk.call(*[("say", 10)] * 2000)
    talk.wait(8.0)
    assert (talk.effects, talk.errors, talk.seen("ada", "socket closed")) == (calls, {}, [])


@pytest.mark.soak
def test_calls_beyond_the_backlog_or_their_timeout_fail_and_never_arrive(talk: Talk) -> None:
    calls = talk.call(*[PIECE] * 300, ("ask", 10, "ben"), *[PIECE] * 300)
    talk.wait(40.0)
    assert {calls[300], calls[-1]} <= talk.errors.keys()
    assert "8 MiB" in talk.errors[calls[-1]]
    assert talk.effects == [call for call in calls if call not in talk.errors]
    assert len(talk.effects) > 500


def test_request_that_is_overtaken_at_a_node_without_queues_fails(talk: Talk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(message_handler, "stop_queue", lambda *arguments: None, raising=False)
    calls = talk.call(*[PIECE, ("say", 10)] * 40)
    talk.wait(10.0)
    assert talk.errors
    assert talk.effects == [call for call in calls if call not in talk.errors]


def test_changes_whose_replies_are_lost_are_not_applied_again(talk: Talk) -> None:
    calls = talk.call(("update",), ("say", 10), ("update",), ("update",))
    talk.wait(1.5 * DELAY_SECONDS)
    talk.testbed.sockets_of("ada")[0].break_off()
    talk.wait(3.0)
    assert (talk.effects, talk.errors, len(talk.seen("ada", "returned"))) == (calls, {}, 4)


def test_request_above_the_limit_of_the_node_is_not_sent(talk: Talk) -> None:
    large, small = talk.call(("say", 300_000), ("say", 10))
    talk.wait(1.0)
    assert "too_large" in talk.errors[large]
    assert (talk.effects, talk.seen("ada", "socket closed")) == ([small], [])


def test_request_above_the_limit_of_a_proxy_is_not_sent_again(talk: Talk, monkeypatch: pytest.MonkeyPatch) -> None:
    submit = testbeds.Socket.submit

    def submit_small(socket: testbeds.Socket, message: bytes) -> None:
        if len(message) > 10_000:
            socket.end(1009, "")
            socket.testbed.clock.later(DELAY_SECONDS, socket.silence)
        elif socket.is_open:
            submit(socket, message)

    monkeypatch.setattr(testbeds.Socket, "submit", submit_small)
    first, large, last = talk.call(("say", 10), PIECE, ("say", 10))
    talk.wait(3.0)
    assert ([*talk.errors], talk.effects, len(talk.seen("ada", "resumed"))) == ([large], [first, last], 1)
    assert "too_large" in talk.errors[large]


def test_close_for_many_refused_requests_does_not_end_the_session(talk: Talk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "ORDINARY_REFUSALS", frozenset())  # as at a node of 0.8
    monkeypatch.setattr(admission, "MAX_ATTRIBUTES", 1)
    *refused, last = talk.call(*[("update",)] * 15, ("say", 10))
    talk.wait(5.0)
    assert ([*talk.errors], talk.effects, talk.seen("ada", "closed")) == (refused, [last], [])
    assert talk.seen("ada", "resumed")
