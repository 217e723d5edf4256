"""CPU time of unrelated processes during a gateway comparison (`benches/common/pairs.py`)."""

import subprocess
import sys
from pathlib import Path

from benches.common.pairs import other_processes_ticks

PARENT = """
import subprocess, sys
child = subprocess.Popen((sys.executable, "-c", "import time; [0 for _ in iter(lambda: time.process_time() < 0.5, False)]"))
print(child.pid, flush=True)
input()
child.wait()
print("reaped", flush=True)
input()
"""
TICKS = 25
"""Half of what the child used, so that little else of the parent's is in doubt."""


def test_benchmark_does_not_charge_cpu_time_of_a_reaped_child_process_to_its_parent() -> None:
    with subprocess.Popen((sys.executable, "-c", PARENT), stdin=-1, stdout=-1, text=True) as parent:
        assert parent.stdin and parent.stdout
        child = int(parent.stdout.readline())
        state = Path(f"/proc/{child}/stat")
        while state.read_text().rpartition(")")[2].split()[0] != "Z":
            pass
        before = other_processes_ticks(set())[parent.pid]
        parent.stdin.write("\n")
        parent.stdin.flush()
        assert parent.stdout.readline() == "reaped\n"
        assert other_processes_ticks(set())[parent.pid] - before < TICKS
        parent.stdin.write("\n")
        parent.stdin.flush()
