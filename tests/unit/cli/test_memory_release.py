"""Memory that a node no longer needs goes back to the system."""

from __future__ import annotations

import platform
import subprocess
import sys

import pytest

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
