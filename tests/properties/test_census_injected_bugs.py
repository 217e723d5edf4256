"""Mutation tests: each safeguard of the census is removed in turn, and a random history must break an invariant.

A change of the protocol or of the histories may need other seeds. This command prints the first seed that detects each bug:

    PYTHONPATH=tests .venv/bin/python tests/properties/test_census_injected_bugs.py
"""

import inspect
import sys
import textwrap
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest

from harness.suite.suites import first_in_ci
from palaver.cluster.rooms.census import RoomCensus
from palaver.cluster.rooms.ownership import Ownership
from properties.test_census_histories import BrokenInvariant, history


def history_of_large_rooms(seed: int) -> None:
    """Run a history in which a handover leaves no replica behind, as for large rooms. That replica would hide several bugs."""
    with patch("palaver.cluster.rooms.local_rooms.is_large", return_value=True):
        history(seed, has_routing=False)


class Bug(NamedTuple):
    """Replacement of some source code of a method, with the seed of a history that detects the replacement."""

    seed: int
    target: type
    method: str
    correct: str
    wrong: str = "pass"

    def is_detected_by(self, seed: int) -> bool:
        method = getattr(self.target, self.method)
        source = textwrap.dedent(inspect.getsource(getattr(method, "fget", method)))
        assert source.count(self.correct) == 1, "the method has changed"
        definitions: dict[str, Any] = {}
        exec(source.replace(self.correct, self.wrong), vars(sys.modules[self.target.__module__]), definitions)
        with patch.object(self.target, self.method, definitions[self.method]):
            try:
                history_of_large_rooms(seed)
            except BrokenInvariant:
                return True
        return False


RECORD = "self.census.record(room)"
BUGS = {
    "the census outlives a change of the view": Bug(0, RoomCensus, "_start_round", "self._names = None"),
    "the census outlives a stall": Bug(3, RoomCensus, "is_complete", "STALL_SECONDS", "math.inf"),
    "views are not compared": Bug(1029, RoomCensus, "handle_marker", "marker.digest == self._digest", "True"),
    "markers of earlier rounds count": Bug(91, RoomCensus, "handle_marker", "marker.round ==", "marker.round <="),
    "reports of earlier rounds count": Bug(50, RoomCensus, "handle_report", "report.round !=", "report.round >"),
    "reports do not wait for markers": Bug(204, RoomCensus, "tick", "current.agreed >= self._members", "True"),
    "one report may be missing": Bug(12, RoomCensus, "_complete_round", "> len(", ">= len("),
    "the first slice completes a report": Bug(0, RoomCensus, "handle_report", "report.is_last", "True"),
    "a round loses the names recorded meanwhile": Bug(0, RoomCensus, "record", "self._round.names.add(room)"),
    "reports lack rooms": Bug(0, Ownership, "__post_init__", "*self._owned_terms, ", ""),
    "reports lack replicas": Bug(1, Ownership, "__post_init__", "*self.replicas, ", ""),
    "reports lack pending claims": Bug(214, Ownership, "__post_init__", ", *self._claims", ""),
    "a node does not record its own rooms": Bug(0, Ownership, "_become_owner", RECORD),
    "a node does not record its own handovers": Bug(13, Ownership, "hand_over", RECORD),
    "reservations are not recorded": Bug(0, Ownership, "handle_claim", '!= "query"', '== "all"'),
    "claims to all members are not recorded": Bug(1, Ownership, "handle_claim", '!= "query"', '== "reserve"'),
    "only the first member records claims": Bug(
        320, Ownership, "handle_claim", RECORD, f"self.is_first(room) and {RECORD}"
    ),
    "handovers are not recorded": Bug(71, Ownership, "handle_not_owner", "self.census.record(message.room)"),
    "any member confirms its own claim": Bug(0, Ownership, "claim_locally", "self.is_first(room)", "True"),
    "a refusal of the first member is ignored": Bug(
        11, Ownership, "handle_claim_reply", "not reply.is_unused", "False"
    ),
    "a query counts as a reservation": Bug(1, Ownership, "handle_claim_reply", "self._is_wanted(room)", "False"),
    "a reservation outlives its view": Bug(123, Ownership, "set_members", 'claim.scope == "all"', "True"),
    "reports lack the epoch": Bug(402, RoomCensus, "handle_report", "self.sessions.raise_epoch(report.epoch)"),
    "closings lack the epoch": Bug(422, Ownership, "closed", "self.sessions.epoch", "0"),
}


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("name", first_in_ci(4, BUGS))
def test_history_breaks_an_invariant_without_each_safeguard_of_the_census(name: str) -> None:
    assert BUGS[name].is_detected_by(BUGS[name].seed)


@pytest.mark.soak
@pytest.mark.parametrize("seed", sorted({bug.seed for bug in BUGS.values()}))
def test_histories_that_detect_the_bugs_pass_with_all_safeguards(seed: int) -> None:
    history_of_large_rooms(seed)


if __name__ == "__main__":
    for name, bug in BUGS.items():
        print(f"{name}: {next(filter(bug.is_detected_by, range(2000)), None)}", flush=True)
