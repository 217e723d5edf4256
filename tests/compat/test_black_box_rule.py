"""The rule that selects the black-box tests of the last release."""

import pytest

from harness.releases.black_box import SourceFile, public_names
from harness.releases.earlier_release import ROOT

HEADER = """
from harness.releases.earlier_release import file_of
from harness.releases.wheels import build_wheel
from palaver.client import connect
from palaver.rooms.room import Room

ROOMS = [Room]

def room():
    return ROOMS[0]

"""


@pytest.mark.parametrize(
    ("source", "is_selected"),
    [
        ("def test_it(): connect()", True),
        ("def test_it(other: Room) -> Room: connect()", True),
        ("def test_it(): connect().address._replace(port=0)", True),
        ("def test_it(): Room()", False),
        ("def test_it(room): connect()", False),
        ("def test_it(): connect()._session", False),
        ("def test_it(monkeypatch): monkeypatch.setattr('palaver.client.LIMIT', 1)", False),
        ("def test_it(): file_of()", False),
        ("def test_it(): build_wheel()", False),
        ("def test_it(): run('benches.gossip.flood')", False),
        ("@fixture(autouse=True)\ndef prepare(): Room()\ndef test_it(): connect()", False),
    ],
)
def test_only_a_test_that_runs_no_internal_code_is_selected(source: str, is_selected: bool) -> None:
    file = SourceFile(HEADER + source, public_names(ROOT))
    assert file.black_box_tests() == (["test_it"] if is_selected else [])
    assert file.internal_imports() == ["palaver.rooms.room.Room"]
