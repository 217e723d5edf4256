"""The memory gauge follows the limits of cgroups, and does not keep an emptied node full."""

from __future__ import annotations

import pytest

from palaver.observe.memory_usage import MemoryGauge

LIMIT = 1000


@pytest.fixture(params=[1, 2], ids=["cgroup v1", "cgroup v2"])
def container(request, tmp_path):
    """Return a function that sets the container's usage and limit, and returns the gauge's reading."""
    proc, cgroup, is_v2 = tmp_path / "proc/self", tmp_path / "cgroup/node", request.param == 2
    proc.mkdir(parents=True)
    cgroup.mkdir(parents=True)
    (proc / "cgroup").write_text("0::/node\n" if is_v2 else "4:memory:/node\n1:cpu:/\n")
    source = "cgroup2 cgroup2 rw" if is_v2 else "cgroup cgroup rw,memory"
    (proc / "mountinfo").write_text(f"30 25 0:26 / {cgroup.parent} rw - {source}\n")
    gauge = MemoryGauge(proc.parent)

    def read(used, occupants, cached=0, limit=LIMIT):
        prefix, unlimited = ("", "max") if is_v2 else ("total_", 9223372036854771712)
        (cgroup / ("memory.max" if is_v2 else "memory.limit_in_bytes")).write_text(f"{limit or unlimited}\n")
        (cgroup / ("memory.current" if is_v2 else "memory.usage_in_bytes")).write_text(f"{used + 2 * cached}\n")
        (cgroup / "memory.stat").write_text(f"{prefix}active_file {cached}\n{prefix}inactive_file {cached}\n")
        return gauge.read(occupants)

    return read


def test_page_cache_does_not_count_and_neither_does_a_cgroup_without_limit(container):
    assert container(300, 10, cached=350) == 0.3
    assert container(300, 10, limit=None) == 0


def test_memory_that_departed_clients_have_freed_counts_as_available(container):
    assert container(900, 100) == 0.9
    assert container(900, 50) == 0.45
    assert container(900, 100) == 0.9


def test_fewer_but_larger_clients_fill_the_memory_again(container):
    container(500, 1000)
    assert container(900, 100) == 0.9


def test_gauge_of_this_process_is_a_fraction():
    assert 0 < MemoryGauge().read(0) < 1
