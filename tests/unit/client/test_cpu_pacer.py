"""A mixer leaves its node enough of their common CPU quota."""

from pathlib import Path

import pytest

from palaver.base.net.cpu_usage import QuotaUsage
from palaver.recording.mixing.cpu_pacer import CpuPacer


@pytest.mark.parametrize(
    ("quota", "node_cores", "mixer_cores"),
    [(None, 0.5, 1), (8, 1, 1), (0.3, 0, 0.105), (1, 0.5, 0.1), (1, 0.9, 0.05)],
)
def test_mixer_takes_a_part_of_the_quota_that_the_node_leaves(
    quota: float | None, node_cores: float, mixer_cores: float
) -> None:
    cpu, pauses = 0.0, []

    def now() -> float:
        return cpu + sum(pauses)

    def read_quotas() -> dict[Path, QuotaUsage]:
        return {Path("node"): QuotaUsage(quota, cpu + node_cores * now(), 0)} if quota else {}

    pacer = CpuPacer(read_quotas, now, lambda: cpu, pauses.append)
    for _ in range(1000):
        cpu += 0.01
        pacer.pace()
    assert cpu / now() == pytest.approx(mixer_cores, rel=0.05)
