"""Three nodes behind HAProxy are restarted one after the other, as for an upgrade, under load and during calls.

`make rolling-restart` measures the pauses, with all 1,300 clients of `palaver bench mixed`.
"""

import shutil
from pathlib import Path

import pytest

from harness.deployment.rolling_restart import SMALL_LOAD, restart_under_load

pytestmark = pytest.mark.default_timeouts


async def test_rolling_restart_refuses_no_client_and_loses_no_session(tmp_path: Path) -> None:
    if shutil.which("haproxy") is None:
        pytest.skip("needs haproxy")
    people, staying, report = await restart_under_load(tmp_path, SMALL_LOAD, drain_seconds=3)
    assert people.waits
    assert people.refused == []
    assert (report["refusals"], report["failed"], report["anew"]) == ([], 0, 0)
    assert report["pauses"]["count"] >= staying, "each client has lost its node and resumed"
