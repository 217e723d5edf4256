"""Course of a scenario in any `Testbed`: calls run, and each fault is followed by its repair and an audit."""

import random

from harness.histories.history import History
from harness.histories.history_call import Call
from harness.histories.history_faults import FaultInjector
from harness.histories.history_judge import SPREAD_SECONDS
from harness.histories.history_testbed import Scenario, Testbed


async def record_histories(testbed: Testbed, scenario: Scenario) -> list[History]:
    """Run a scenario in a healthy cluster, and return the history of each room."""
    rng = random.Random(scenario.seed)
    faults = FaultInjector(testbed, random.Random(rng.random()))
    histories, calls = [], faults.calls
    for number in range(scenario.calls):
        rooms = [_new_history(f"{kind}-{scenario.seed}-{number}", scenario, faults) for kind in ("call", "locked")]
        histories += rooms
        calls.append(Call(testbed, random.Random(rng.random()), *rooms))
        await calls[-1].enter()
    for name in scenario.faults:
        for call in calls:
            call.start()
        await testbed.sleep(SPREAD_SECONDS + rng.uniform(0.0, 1.0))
        outage = await faults.inject(name)
        await testbed.sleep(rng.choice([0.0, 0.3, 1.5]))
        await _audit(testbed, calls)
        outage.ended = testbed.now()
    for call in calls:
        await call.leave()
    return histories


def _new_history(room: str, scenario: Scenario, faults: FaultInjector) -> History:
    return History(
        room,
        scenario.partition,
        faults=faults.log,
        outages=faults.outages,
        splits=faults.splits,
        crashes=faults.crashes,
    )


async def _audit(testbed: Testbed, calls: list[Call]) -> None:
    """Audit the rooms once the nodes have met, and again when all clients are back. Both audits are judged."""
    for call in calls:  # Later decisions would hide the lost ones.
        call.is_deciding = False
    await testbed.settle()
    for call in calls:
        call.is_running = False
        await call.audit()
    for call in calls:
        await call.probe_recovery()
        await call.audit()
