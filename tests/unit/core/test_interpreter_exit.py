"""A program ends quietly while its daemon threads are inside the native core."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys, threading, time
from palaver.core import *

inside = threading.Event()

def spin(*_):
    inside.set()
    while True:
        pass

class SlowExit:
    def __del__(self, sleep=time.sleep):
        sleep(0.1)  # the daemon thread gets its turn while the interpreter is finalized

def work():
    while True:
        {call}

sys.modules["slow_exit"] = SlowExit()
driver = ClusterDriver(KeyManager())
driver.start("127.0.0.1:0")
threading.Thread(target=work, daemon=True).start()
inside.wait()
"""

CALLS = {
    "simulation": "inside.set(); simulate('idle', 30)",
    "progress": "simulate('idle', 3, progress=spin)",
    "driver": "driver.root(); inside.set()",
    "events": "Reachability.__init__ = spin; driver.reachability()",
    "generator": "FanoutStrategy().select_targets((spin() for _ in 'a'), 1)",
}


@pytest.mark.slow
@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_daemon_thread_inside_the_rust_extension_causes_no_panic_at_interpreter_exit(call: str) -> None:
    ended = subprocess.run([sys.executable, "-c", PROGRAM.format(call=call)], capture_output=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, b"")
