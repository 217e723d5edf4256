"""Memory that a node no longer needs goes back to the system."""

import gc
import os
import platform
import subprocess
import sys
from types import FunctionType, ModuleType

import pytest

from harness.simulation.plane import Stage
from palaver.cli.object_pools import can_park_pools
from palaver.signaling.message import RateLimitTable

BUSY = """
from pathlib import Path
from palaver.cli.node_process import give_memory_back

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

PEAKS = """
import random
from pathlib import Path
from palaver.cli.node_process import HeapTrimmer

def memory() -> list[int]:
    return [int(pages) for pages in Path("/proc/self/statm").read_text().split()[:2]]

def create(number: int) -> bytes:
    return bytes([number % 251]) * (number % 478 + 2)

cache, survivors, chance = [], {}, random.Random(0)
trimmer, before = HeapTrimmer(cache.clear), memory()
for peak in range(3):
    clients = []
    for number in range(150_000):
        clients.append(create(number))
        if number % 1000 == 0 and trimmer._pools.is_needed:
            list(trimmer._pools.unpark())
    cache += clients[::19]
    survivors = {number: clients[number] for number in range(peak, len(clients), 1500)}
    list(trimmer.shrink_after_peak())
    full = memory()
    assert all(client == create(number) for number, client in enumerate(clients))
    del clients
    for _ in range(3):
        for _ in trimmer.shrink_after_peak():  # other code allocates between the steps, also blocks of the largest size
            for number in chance.randrange(10**6), chance.randrange(1000) * 478 + 477:
                survivors[number] = create(number)
    assert all(survivor == create(number) for number, survivor in survivors.items())
    print(full[0] - before[0], full[1] - before[1], memory()[1] - before[1])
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
    assert freed("give_memory_back()") > 24_000_000
    assert freed("") < 1_000_000, "glibc does so by itself: give_memory_back is not needed any more"


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="mallopt is glibc's")
@pytest.mark.parametrize(("offers", "kept"), [(1000, 1), (50, 50)])
def test_holes_in_the_heap_return_to_the_os_only_after_a_large_burst_has_ended(offers, kept) -> None:
    output = subprocess.check_output([sys.executable, "-c", BURST.format(offers=offers)], text=True)
    during, after = map(int, output.split())
    assert during == pytest.approx(offers * 89_000, abs=2_000_000)
    assert after == pytest.approx(kept * 89_000, abs=2_000_000)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="reads /proc, and trims glibc's heap")
def test_memory_returns_after_each_peak_although_objects_survive_in_all_arenas() -> None:
    assert can_park_pools(), "compare object_pools.py with this Python's obmalloc.c, and raise NEWEST_PYTHON"
    output = subprocess.check_output([sys.executable, "-c", PEAKS], text=True)
    mapped, full, empty = zip(*(map(int, line.split()) for line in output.splitlines()), strict=True)
    assert max(empty) < 0.25 * full[0]
    assert max(full) < 1.2 * full[0]
    assert max(mapped) < 1.4 * mapped[0], "later peaks must reuse the arenas of the first"


@pytest.mark.parametrize(
    "variable", [{"PYTHONMALLOC": "malloc"}, {"PYTHONMALLOC": "debug"}, {"PYTHONTRACEMALLOC": "1"}]
)
def test_pools_of_another_allocator_are_left_alone(variable: dict[str, str]) -> None:
    code = "from palaver.cli.object_pools import ParkedPools; assert not list(ParkedPools().park())"
    subprocess.run([sys.executable, "-c", code], env=os.environ | variable, check=True)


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
