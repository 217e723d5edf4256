"""The lists and limits in docs/guarantees.md match the code. docs/internals/reliability.md names the tests of each guarantee."""

import re
from pathlib import Path

import pytest

from palaver.cluster.links.port import MAX_STALL_SECONDS
from palaver.cluster.rooms.local_rooms import REPLICATION_DELAY_SECONDS
from palaver.cluster.rooms.roster import SETTLE_TIMEOUT_SECONDS
from palaver.protocol import events
from palaver.protocol.methods.lease import MAX_HOLD_MS
from palaver.protocol.methods.table import METHODS
from palaver.records.rule_store import OUTAGE_SECONDS
from palaver.rooms.event_ids import SLOTS
from palaver.rooms.rules.room_rules import KEPT_DELETED_KEYS
from palaver.rooms.session_manager import MAX_GRACE_EXTENSION_SECONDS
from palaver.rooms.standings import RETURN_SECONDS
from palaver.settings import AgentSettings, LimitSettings

PAGE = " ".join((Path(__file__).parent.parent / "docs/guarantees.md").read_text("utf-8").split())


def names_between(start: str, end: str) -> set[str]:
    (text,) = re.findall(f"{re.escape(start)}(.+?){re.escape(end)}", PAGE)
    return set(re.findall(r"`(\w+)`", text))


def test_guaranteed_decisions_are_the_methods_that_wait_for_replication() -> None:
    waiting = {name for name, method in METHODS.items() if method.copied == "first"}
    assert names_between("An acknowledged decision survives", "are answered once") == waiting


def test_all_droppable_events_are_listed() -> None:
    droppable = {event.method for event in events.Event.__subclasses__() if event.droppable}
    assert names_between("**Droppable events**", "may not reach") == droppable


@pytest.mark.parametrize(
    ("words", "documented", "actual"),
    [
        ("within the last five minutes", 300, RETURN_SECONDS),
        ("cannot renew it for 6 s", 6000, MAX_HOLD_MS),
        ("up to [256 processes]", 256, SLOTS),
        ("its last 900 removals", 900, KEPT_DELETED_KEYS),
        ("For an hour after any crash", 3600, OUTAGE_SECONDS),
        ("within 0.25 s of the takeover", 0.25, REPLICATION_DELAY_SECONDS),
        ("up to 5 s for their answers", 5, SETTLE_TIMEOUT_SECONDS),
        ("for 10 s beyond", 10, MAX_STALL_SECONDS),
        ("failed three times in a row", 3, AgentSettings().max_attempts),
        ("up to a minute longer", 60, MAX_GRACE_EXTENSION_SECONDS),
        ("has sent more than 1 MiB", 1 << 20, LimitSettings().log_bytes),
    ],
)
def test_guaranteed_limit_matches_its_constant(words: str, documented: float, actual: float) -> None:
    assert words in PAGE
    assert actual == documented
