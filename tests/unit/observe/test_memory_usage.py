"""The memory gauge follows the limits of cgroups, and does not keep an emptied node full."""

import mmap
import os

import pytest

from palaver.observe.memory_usage import MemoryGauge

LIMIT = 1000
AT_START = 100
"""Sizes of the container and of the process at its start, in pages."""


@pytest.fixture(params=[1, 2], ids=["cgroup v1", "cgroup v2"])
def container(request, tmp_path):
    """Return a function that sets the container's usage and limit, and returns the gauge's reading."""
    proc, cgroup, is_v2 = tmp_path / "proc/self", tmp_path / "cgroup/node", request.param == 2
    proc.mkdir(parents=True)
    cgroup.mkdir(parents=True)
    (proc / "cgroup").write_text("0::/node\n" if is_v2 else "4:memory:/node\n1:cpu:/\n")
    source = "cgroup2 cgroup2 rw" if is_v2 else "cgroup cgroup rw,memory"
    (proc / "mountinfo").write_text(f"30 25 0:26 / {cgroup.parent} rw - {source}\n")
    (proc / "statm").write_text(f"0 {AT_START} 0")
    gauge = MemoryGauge(proc.parent)

    def read(own, occupants, others=0, cached=0, limit=LIMIT, high=None):
        (proc / "statm").write_text(f"0 {own + 50} 50")
        used, cached = (own + others + 2 * cached) * mmap.PAGESIZE, cached * mmap.PAGESIZE
        prefix, unlimited = ("", "max") if is_v2 else ("total_", 9223372036854771712)
        limit = limit * mmap.PAGESIZE if limit else unlimited
        (cgroup / ("memory.max" if is_v2 else "memory.limit_in_bytes")).write_text(f"{limit}\n")
        (cgroup / ("memory.current" if is_v2 else "memory.usage_in_bytes")).write_text(f"{used}\n")
        if is_v2:
            (cgroup / "memory.high").write_text(f"{high * mmap.PAGESIZE if high else 'max'}\n")
        (cgroup / "memory.stat").write_text(f"{prefix}active_file {cached}\n{prefix}inactive_file {cached}\n")
        return round(gauge.read(occupants), 2)

    return read


def test_page_cache_does_not_count_and_neither_does_a_cgroup_without_limit(container):
    assert container(300, 10, cached=350) == 0.3
    assert container(300, 10, others=600, limit=None) == 0


def test_memory_that_departed_clients_have_freed_counts_as_available(container):
    assert container(900, 100) == 0.9
    assert container(900, 50) == 0.5
    assert container(900, 100) == 0.9


@pytest.mark.parametrize("occupants", [0, 2])
def test_small_growth_of_an_emptied_node_does_not_make_it_full_for_good(container, occupants):
    container(850, 400)
    assert container(870, occupants) < 0.15


def test_memory_that_was_returned_to_the_system_does_not_count_as_available_twice(container):
    container(900, 100)
    assert container(500, 50) == 0.5


def test_memory_of_others_in_the_container_counts_in_full(container):
    container(300, 400)
    assert container(300, 0, others=650) == 0.75


def test_fewer_but_larger_clients_fill_the_memory_again(container):
    container(500, 1000)
    assert container(900, 100) == 0.9


@pytest.mark.parametrize("container", [2], indirect=True)
def test_lower_of_the_two_limits_of_cgroup_v2_counts(container):
    assert container(450, 10, limit=None, high=500) == 0.9
    assert container(450, 10, limit=1000, high=500) == 0.9
    assert container(450, 10, limit=500, high=1000) == 0.9


def test_all_workers_count_until_their_clients_have_left(tmp_path):
    machine, supervisor = os.sysconf("SC_PHYS_PAGES"), os.getppid()
    for folder in (f"{supervisor}/task/{supervisor}", "a", "b", "c"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / f"{supervisor}/task/{supervisor}/children").write_text("a b c ended ")
    (tmp_path / "self").symlink_to("a")
    gauge, alone = MemoryGauge(tmp_path, workers=3), MemoryGauge(tmp_path)
    for worker, share in zip("abc", (0.3, 0.4, 0.27), strict=True):
        (tmp_path / worker / "statm").write_text(f"0 {int(share * machine)} 0")
    assert [round(reading, 2) for reading in (gauge.read(100), alone.read(100), gauge.read(0))] == [0.97, 0.3, 0.1]


@pytest.mark.parametrize(("available_mib", "reading"), [(50, 0.9), (150, 0)])
def test_other_programs_only_count_if_they_leave_almost_no_memory(tmp_path, available_mib, reading):
    (tmp_path / "meminfo").write_text(f"MemFree: 0 kB\nMemAvailable: {available_mib * 1024} kB\n")
    assert MemoryGauge(tmp_path).read(10) == reading


def test_gauge_of_this_process_is_a_fraction():
    assert 0 < MemoryGauge().read(0) < 1
