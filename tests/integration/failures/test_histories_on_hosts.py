"""What Palaver's Python clients see during faults of real nodes keeps the promises about sessions, decisions, leases and locks.

`make soak-histories ARGS=--real` runs the other clusters and faults.
"""

from pathlib import Path

import pytest

from harness.histories.history_judge import judge
from harness.histories.history_testbed import Scenario
from harness.histories.real_histories import run_on_hosts
from harness.networks.host_network import needs_hosts

pytestmark = [needs_hosts(), pytest.mark.default_timeouts]


async def test_a_freeze_a_partition_and_a_power_cut_break_no_promise(tmp_path: Path) -> None:
    # The seed freezes one node for 5 s.
    scenario = Scenario(
        seed=11, machines=3, partition="serve", faults=("freeze", "split_brain", "cut_power_unsent"), calls=3
    )
    histories = await run_on_hosts(tmp_path, scenario)
    for history in histories:
        assert judge(history).violations == [], history.describe()
    calls = histories[::2]
    assert all(any(decision.error is None for decision in call.decisions) for call in calls)
    assert all(any(grant.until > grant.replied for grant in call.grants) for call in calls)
    assert any(seen.name == "resumed" for call in calls for seen in call.seen), "the faults have hit a room"
