"""Recorders, mixers and uploaders count as load, and a node refuses recorders long before it refuses calls."""

import os
import subprocess
import sys
from itertools import count
from pathlib import Path

import pytest

from harness.suite.waiting import poll_until
from palaver.base.net.cpu_usage import QuotaUsage
from palaver.node.load_sampler import Totals, cpu_share, used_shares
from palaver.observe.child_processes import ChildProcesses, ChildUsage
from palaver.observe.load import FULL_UNTIL
from palaver.observe.memory_usage import MemoryGauge, MemoryUsage, available_bytes
from palaver.recording.capacity import FEW_RECORDERS, RECORDER_BYTES, NodeUsage, why_no_capacity

MIB = 2**20
POD = Path("pod")
START = Totals(0.0, 0.0, 0.0, 0.0, {}, 0.0, 0)


def burst_size(usage: NodeUsage, *, running: int = 0, is_new: bool = True) -> int:
    """Return how many recorders a node accepts before any of them shows in its measurements."""
    return next(n for n in count() if why_no_capacity(usage, recorders=running + n, starting=n, is_new=is_new))


def test_burst_of_recordings_stays_within_the_memory_of_a_container():
    usage = NodeUsage(memory=[MemoryUsage(100 * MIB, 2048 * MIB)])
    new, accepted = burst_size(usage), burst_size(usage, is_new=False)
    assert 20 < new < accepted
    assert 100 * MIB + accepted * RECORDER_BYTES < 0.85 * 2048 * MIB, "from 85 % on, new rooms wait"


def test_burst_of_recordings_stays_within_the_cores():
    assert burst_size(NodeUsage(cores=2)) == 5
    assert burst_size(NodeUsage(cores=2, cpu=0.65), running=10) == 0
    assert burst_size(NodeUsage(cores=2, cpu=0.65), running=10, is_new=False) > 0


@pytest.mark.parametrize("busy", [{"cores": 0.1, "cpu": 1.0}, {"busiest_thread": 1.0}, {"is_overloaded": True}])
def test_small_or_busy_machine_records_a_few_calls(busy):
    assert burst_size(NodeUsage(**busy)) == FEW_RECORDERS


def test_overload_of_a_takeover_does_not_delay_the_recordings_that_it_brings():
    assert not why_no_capacity(NodeUsage(is_overloaded=True), recorders=10, starting=0, is_new=False)


@pytest.mark.parametrize(
    ("usage", "fits"),
    [
        (NodeUsage(memory=[MemoryUsage(70 * MIB, 256 * MIB)]), True),
        (NodeUsage(memory=[MemoryUsage(780 * MIB, 1000 * MIB)]), False),
        (NodeUsage(memory=[MemoryUsage(780 * MIB, 1000 * MIB, reusable=600 * MIB)]), True),
        (NodeUsage(memory=[MemoryUsage(900 * MIB, 1000 * MIB, reusable=800 * MIB)]), False),
        (NodeUsage(available_bytes=80 * MIB), False),
    ],
)
def test_even_the_first_recorder_needs_memory(usage, fits):
    assert bool(burst_size(usage)) is fits


def test_recorders_count_in_the_load_without_a_quota():
    after = START._replace(wall=1.0, process_cpu=0.2, children=ChildUsage(live_seconds=0.6))
    assert used_shares(START, after, 2, 0)["cpu"] == pytest.approx(0.4)
    assert cpu_share(START, after, 2, workers=2) == pytest.approx(0.7)
    assert MemoryGauge().read(0, child_bytes=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")) > 1
    assert 0 < available_bytes() < float("inf")


@pytest.mark.parametrize("has_quota", [False, True])
def test_mixers_raise_the_load_but_neither_fill_a_node_nor_keep_out_recorders(has_quota):
    before = START._replace(quotas={POD: QuotaUsage(2, 0.0, 0.0)} if has_quota else {})
    after = START._replace(wall=1.0, process_cpu=0.2, children=ChildUsage(background_seconds=1.7))
    after = after._replace(quotas={POD: QuotaUsage(2, 1.9, 0.0)} if has_quota else {})
    cores = 16 if has_quota else 2
    assert 30 < 100 * used_shares(before, after, cores, 0)["cpu"] < FULL_UNTIL
    assert cpu_share(before, after, cores) == pytest.approx(0.1)


@pytest.mark.parametrize("is_background", [False, True])
def test_child_is_measured_and_yields_to_its_node(is_background):
    children, command = ChildProcesses(), [sys.executable, "-Sc", "data = b'x' * 2**24; print(flush=True); input()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as child:
        child.stdout.readline()
        children.add(child, is_background=is_background)
        running = children.read()
        own, score = (int(Path(f"/proc/{pid}/oom_score_adj").read_text()) for pid in ("self", child.pid))
        niceness = os.getpriority(os.PRIO_PROCESS, child.pid)
        child.communicate(b"\n")
    assert running.memory_bytes > 2**24
    assert (running.background_seconds > 0, running.live_seconds > 0) == (is_background, not is_background)
    assert children.read() == running._replace(memory_bytes=0)
    assert score == min(own + (1000 if is_background else 500), 1000)
    assert niceness == (max(5, os.nice(0)) if is_background else os.nice(0))


@pytest.mark.skipif(not Path("/proc/self/autogroup").exists(), reason="the kernel has no autogroups")
@pytest.mark.parametrize("has_own_session", [False, True])
def test_background_child_lowers_the_priority_of_its_autogroup_unless_it_shares_the_group(has_own_session):
    def group_niceness(pid: int | str) -> int:
        return int(Path(f"/proc/{pid}/autogroup").read_text().rpartition(" ")[2] or 0)

    children, own = ChildProcesses(), group_niceness("self")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=has_own_session) as child:
        children.add(child, is_background=True)
        poll_until(
            lambda: children.read() and group_niceness(child.pid) == (5 if has_own_session else own), "it yields"
        )
    assert group_niceness("self") == own
