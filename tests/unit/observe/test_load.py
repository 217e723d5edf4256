"""Load of a node: its measurement, smoothing and announcement."""

from pathlib import Path

import pytest

from palaver.base.net.cpu_usage import CpuQuotas, QuotaUsage, available_cores, thread_runnable_seconds
from palaver.node.load_sampler import Totals, stalled_seconds, used_shares
from palaver.observe.load import Load, LoadMeter

START = Totals(0.0, 0.0, 0.0, 0.0, {}, 0.0, 0)


def run(meter: LoadMeter, share: float, seconds: int) -> Load:
    for _ in range(seconds):
        meter.record_rates({"media_thread": share}, 1.0)
    return meter.announced


def test_lasting_saturation_marks_a_node_as_at_capacity_but_a_short_burst_does_not() -> None:
    meter = LoadMeter()
    assert not run(meter, 1.0, 5).is_full
    assert run(meter, 1.0, 5) == Load(80, "media_thread", is_full=True)
    assert not run(meter, 0.0, 2).is_full


def test_one_long_event_loop_stall_does_not_mark_a_node_as_at_capacity() -> None:
    meter = LoadMeter()
    meter.record_rates({"event_loop": 1.0}, 600.0)
    assert meter.current.percent < 40


def test_node_is_at_capacity_from_80_percent_of_its_session_limit_until_below_70_percent() -> None:
    meter = LoadMeter()
    for sessions, is_full in ((79, False), (80, True), (70, True), (69, False), (79, False), (100, True)):
        meter.record_counts({"sessions": sessions / 100})
        assert meter.announced.is_full == is_full, sessions
    assert meter.announced == Load(100, "sessions", is_full=True)


def test_announced_node_load_stays_constant_while_usage_fluctuates_around_a_rounding_step() -> None:
    meter, announced = LoadMeter(), set()
    for rooms in (44, 46, 43, 47, 45):
        meter.record_counts({"rooms": rooms / 100})
        announced.add(meter.announced)
    assert announced == {Load(40, "rooms")}
    meter.record_counts({"rooms": 0.2, "sessions": 0.44})
    assert meter.announced == Load(40, "sessions")


def test_load_meter_counts_late_timers_as_cpu_starvation_but_ignores_usual_jitter() -> None:
    assert stalled_seconds(0.054, 0.05) == 0
    assert stalled_seconds(0.06, 0.05) / 0.06 < 0.2
    for cycle in (0.1, 1.0):  # the process runs once in each cycle
        assert 0.85 < stalled_seconds(cycle, 0.05) / cycle <= 1


def test_load_meter_measures_each_resource_against_its_own_limit() -> None:
    after = Totals(2.0, 0.5, 0.2, 4.0, {}, 1.5, 1_000_000)
    shares = used_shares(START, after, cores=4, max_bits_per_second=10_000_000)
    assert shares == {"event_loop": 0.25, "media_thread": 0.75, "cpu": 0.5, "bandwidth": 0.4}
    assert used_shares(START, after, cores=4, max_bits_per_second=0)["bandwidth"] == 0


@pytest.mark.parametrize(("cpu_seconds", "throttled_seconds", "share"), [(0.25, 0.0, 0.5), (0.25, 0.9, 0.9)])
def test_load_meter_rates_a_cgroup_cpu_quota_by_its_usage_or_its_throttling(
    cpu_seconds: float, throttled_seconds: float, share: float
) -> None:
    before = START._replace(quotas={Path("pod"): QuotaUsage(0.5, 0.0, 0.0)})
    quotas = {Path("pod"): QuotaUsage(0.5, cpu_seconds, throttled_seconds), Path("new"): QuotaUsage(0.1, 900.0, 900.0)}
    assert used_shares(before, START._replace(wall=1.0, quotas=quotas), 8, 0)["cpu"] == share


def write_files(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def test_cpu_quota_of_a_parent_cgroup_is_found_in_cgroup_v2(tmp_path: Path) -> None:
    files = {
        "proc/self/cgroup": "0::/pod/node\n",
        "proc/self/mountinfo": f"1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 0:3 / {tmp_path}/fs rw shared:4 - cgroup2 cgroup2 rw\n",
        "fs/pod/node/cpu.max": "max 100000\n",
        "fs/pod/cpu.max": "50000 100000\n",
        "fs/pod/cpu.stat": "usage_usec 3000000\nnr_periods 90\nnr_throttled 20\n",
    }
    write_files(tmp_path, files)
    assert CpuQuotas(tmp_path / "proc").read() == {tmp_path / "fs/pod": QuotaUsage(0.5, 3.0, 2.0)}
    assert available_cores(tmp_path / "proc") == 0.5


def test_cpu_quota_of_a_container_is_found_in_cgroup_v1(tmp_path: Path) -> None:
    files = {
        "proc/self/cgroup": "3:cpuset:/other\n2:cpu,cpuacct:/docker/a\n0::/\n",
        "proc/self/mountinfo": f"1 0 0:1 / {tmp_path}/set rw - cgroup cgroup rw,cpuset\n"
        f"2 0 0:2 /docker/a {tmp_path}/fs rw - cgroup cgroup rw,cpu,cpuacct\n",
        "fs/cpu.cfs_quota_us": "200000\n",
        "fs/cpu.cfs_period_us": "100000\n",
        "fs/cpuacct.usage": "3000000000\n",
        "fs/cpu.stat": "nr_periods 90\nnr_throttled 20\nthrottled_time 5\n",
    }
    write_files(tmp_path, files)
    assert CpuQuotas(tmp_path / "proc").read() == {tmp_path / "fs": QuotaUsage(2.0, 3.0, 2.0)}


def test_load_meter_without_procfs_finds_no_cpu_quota_and_falls_back_to_cpu_time(tmp_path: Path) -> None:
    assert CpuQuotas(tmp_path).read() == {}
    assert 0 < thread_runnable_seconds(tmp_path) <= thread_runnable_seconds()
