"""Memory that a node no longer needs goes back to the system."""

import gc
import platform
import subprocess
import sys
from types import FunctionType, ModuleType

import pytest

from harness.simulation.plane import Stage
from palaver.signaling.message import RateLimitTable

BUSY = """
from pathlib import Path
from palaver.cli.node_process import release_free_memory

def resident() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096

{call}
for _ in range(2):
    blocks = [bytearray(512 << 10) for _ in range(200)]
    del blocks[::2]
print(resident())
del blocks[::2]
print(resident())
"""

BURST = """
from pathlib import Path
from palaver.cli.node_process import HeapTrimmer, release_free_memory

def resident() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096

release_free_memory()
trimmer, before = HeapTrimmer(), resident()
offers = [b"x" * 89_000 for _ in range({offers})]
del offers[:-1]  # the last one stays at the end of the heap
for _ in range(2):
    trimmer.check()
    print(resident() - before)
"""

PEAK = """
from pathlib import Path
from palaver.cli.node_process import HeapTrimmer

def resident() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096

cache = []
trimmer, before = HeapTrimmer(cache.clear), resident()
clients = [[bytearray(2000)] for _ in range(20_000)]
cache += clients[::3]
last = clients[-1]  # stays at the end of the heap
trimmer.shrink_after_peak()
del clients
for _ in range(3):
    trimmer.shrink_after_peak()
    print(resident() - before)
"""


def freed(call: str) -> int:
    """How many bytes a process gives back when it frees fifty blocks from between others.

    A block has 512 KiB, the least that an event log reserves outside the heap (`MAPPED_BYTES` in log_tail.rs).
    """
    command = [sys.executable, "-c", BUSY.format(call=call)]
    before, after = map(int, subprocess.run(command, check=True, capture_output=True, text=True).stdout.split())
    return before - after


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="mallopt is glibc's")
def test_node_process_returns_large_freed_memory_blocks_to_the_os() -> None:
    assert freed("release_free_memory()") > 24_000_000
    assert freed("") < 1_000_000, "glibc does so by itself: release_free_memory is not needed any more"


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="mallopt is glibc's")
@pytest.mark.parametrize(("offers", "kept"), [(1000, 1), (50, 50)])
def test_holes_in_the_heap_return_to_the_os_only_after_a_large_burst_has_ended(offers, kept) -> None:
    output = subprocess.check_output([sys.executable, "-c", BURST.format(offers=offers)], text=True)
    during, after = map(int, output.split())
    assert during == pytest.approx(offers * 89_000, abs=2_000_000)
    assert after == pytest.approx(kept * 89_000, abs=2_000_000)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="reads /proc, and trims glibc's heap")
def test_caches_are_dropped_and_the_heap_is_trimmed_after_a_peak() -> None:
    at_first_count, _, at_last_count = map(int, subprocess.check_output([sys.executable, "-c", PEAK]).split())
    assert at_last_count < at_first_count / 4


def test_plane_keeps_no_object_for_each_departed_client() -> None:
    stage = Stage()

    def objects_after_calls(numbers: range) -> int:
        calls = [[stage.enter(f"{name}-{number}", f"room-{number}") for name in ("ann", "bob")] for number in numbers]
        for ann, bob in calls:
            ann.call("networkQuality", peer=bob.peer, connection="connected")
            for client in ann, bob:
                client.call("leave")
                client.lose(1000)
        stage.advance(60)
        stage.plane.forget_departed()
        return count_reachable(stage.plane)

    before = objects_after_calls(range(5))
    assert objects_after_calls(range(5, 55)) - before < 25


def count_reachable(root: object) -> int:
    """Count the objects that `root` refers to, directly or not, except through code and the test's own objects."""
    seen, waiting = {id(root)}, [root]
    while waiting:
        for found in gc.get_referents(waiting.pop()):
            is_foreign = isinstance(found, type | FunctionType | ModuleType) or type(found).__module__.startswith(
                "harness"
            )
            if id(found) not in seen and not is_foreign:
                seen.add(id(found))
                waiting.append(found)
    return len(seen)


def test_rate_limits_are_forgotten_only_when_unused_and_recovered() -> None:
    table = RateLimitTable(1, idle=10)
    connected = table.of("connected")
    table.of("limited").times[0], table.of("rested").times[0] = 101.0, 99.0
    list(table.forget_rested(100.0))
    assert len(table) == 2
    assert table.of("connected") is connected
    assert table.of("limited").times == [101.0]
