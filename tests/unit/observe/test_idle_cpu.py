"""The idle CPU share that a node announces to its cluster."""

from types import SimpleNamespace

import pytest

from harness.simulation.clock import Clock
from palaver.observe import idle_cpu


def test_idle_share_counts_only_cpu_time_after_the_first_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    time, cpu = Clock(100.0), Clock(30.0)
    monkeypatch.setattr(idle_cpu, "time", SimpleNamespace(monotonic=time, process_time=cpu))
    left = idle_cpu.IdleCpuMeter()
    time.now, cpu.now = 110.0, 40.0
    assert left.share == 1000
    time.now, cpu.now = 112.0, 40.6
    assert left.share == 700
    time.now, cpu.now = 114.0, 44.0
    assert left.share == 1, "a full one is no node without an engine"
