"""The signaling tests of calls, run with every client at a different node than the owner of its room."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parent.parent
CALLS = (
    "administration",
    "media_transports",
    "media_methods",
    "messages",
    "peer_to_peer",
    "peer_to_peer_grants",
    "private_producers",
    "refused_joins",
    "moderation_and_limit_edge_cases",
    "sessions",
)


@pytest.mark.soak  # repeats unit tests in a second pytest
def test_signaling_tests_pass_with_the_room_owner_at_another_node() -> None:
    plugin = ["-p", "harness.suite.remote_owner_plugin", "-p", "no:cacheprovider"]
    files = [TESTS / f"unit/signaling/test_{each}.py" for each in CALLS]
    command = [sys.executable, "-m", "pytest", *plugin, *map(str, files)]
    done = subprocess.run(command, cwd=TESTS.parent, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-4000:]
    passed = re.search(r"(\d+) passed", done.stdout)
    assert passed is not None
    assert int(passed[1]) > 150, "they were all run"
