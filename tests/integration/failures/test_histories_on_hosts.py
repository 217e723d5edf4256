"""What Palaver's Python clients see during faults of real nodes keeps the promises about decisions, leases and locks.

`make soak-histories ARGS=--real` runs the other clusters and faults.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from harness.history import judge
from harness.history_workload import Scenario
from harness.host_network import needs_hosts
from harness.real_histories import run_on_hosts

pytestmark = [needs_hosts(), pytest.mark.default_timeouts]


async def test_a_freeze_and_a_partition_lose_no_decision_and_leave_one_holder_of_each_lease(tmp_path: Path) -> None:
    # The seed freezes one node for 5 s, and cuts off another one for 4 s.
    scenario = Scenario(seed=11, machines=3, partition="serve", faults=("freeze", "isolate"), calls=3)
    histories = await run_on_hosts(tmp_path, scenario)
    for history in histories:
        assert judge(history) == [], history.describe()
    calls = histories[::2]
    assert all(any(decision.error is None for decision in call.decisions) for call in calls)
    assert all(any(grant.until > grant.replied for grant in call.grants) for call in calls)
    assert any(seen.name == "resumed" for call in calls for seen in call.seen), "the faults have hit a room"
