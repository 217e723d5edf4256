"""Ctrl-C interrupts each call of the core that waits. Without the signal, the calls would outlast the test."""

import subprocess
import sys

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS

PRELUDE = """
import asyncio, logging, os, signal, pathlib, socket, threading, time
from palaver.core import *

logging.disable()
signal.signal(signal.SIGINT, signal.default_int_handler)
OPTIONS, LARGEST = dict(cluster=f"test-{os.getpid()}", wait_for_readers=True), bytes(64 << 10)
reader = ClusterDriver(KeyManager(), queue=1, **OPTIONS)  # never reads
reader.start("127.0.0.1:0")
silent = socket.socket(type=socket.SOCK_DGRAM)
silent.bind(("127.0.0.1", 0))
SILENT = f"127.0.0.1:{silent.getsockname()[1]}"

def press_ctrl_c():
    samples = 0
    while samples < 10:  # until the main thread is asleep in its call
        time.sleep(0.005)
        samples += pathlib.Path("/proc/self/stat").read_text().rpartition(")")[2].split()[0] == "S"
    os.kill(os.getpid(), signal.SIGINT)

def interrupt(call):
    try:
        threading.Thread(target=press_ctrl_c, daemon=True).start()
        call()
    except KeyboardInterrupt:
        return
    raise AssertionError("the call has returned")

def fill(send):
    try:
        while True:
            send(LARGEST)
    except CapacityError:
        pass
"""

DRIVER = """
driver = ClusterDriver(KeyManager(), **OPTIONS)
driver.start("127.0.0.1:0", seeds=[reader.address])
fill(driver.broadcast)
interrupt(lambda: driver.flush(3600))
interrupt(lambda: driver.leave(3600))
interrupt(lambda: (driver.__exit__(None, None, None), signal.pause()))
assert driver.drain()[-1] == Stopped(0, "closed")
"""

BLOCKING = """
from palaver.core import blocking_cluster

blocking_cluster.EXIT_SECONDS = 0.1
interrupt(BlockingCluster(seeds=[SILENT], join_timeout=None, **OPTIONS).__enter__)
cluster = BlockingCluster(seeds=[reader.address], join_timeout=None, **OPTIONS)
cluster.start()
interrupt(lambda: cluster.request(reader.node_id, b"", timeout=None))
interrupt(lambda: cluster.request_all(b"", timeout=None))
shards = cluster.shards(["key"])
interrupt(lambda: list(shards))
interrupt(lambda: list(shards))  # the iterator has survived
fill(cluster.driver.broadcast)
interrupt(lambda: [cluster.broadcast(LARGEST) for _ in range(1000)])
interrupt(lambda: [cluster.send(reader.node_id, LARGEST) for _ in range(1000)])
interrupt(lambda: cluster.flush(None))
interrupt(lambda: cluster.leave(None))
assert not cluster.leave(0)
interrupt(cluster.start)  # waits for the departure, which must not delay the exit either
"""

ASYNC = """
async def repeat(call, *arguments):
    while True:
        await call(*arguments)

with asyncio.Runner() as runner:
    run = lambda coroutine: interrupt(lambda: runner.run(coroutine))
    run(AsyncCluster(seeds=[SILENT], join_timeout=None, **OPTIONS).__aenter__())
    cluster = runner.run(AsyncCluster(seeds=[reader.address], join_timeout=None, **OPTIONS).__aenter__())
    run(cluster.request(reader.node_id, b"", timeout=None))
    run(cluster.request_all(b"", timeout=None))
    run(repeat(anext, cluster))
    run(repeat(anext, cluster.shards(["key"])))
    fill(cluster.driver.broadcast)
    run(repeat(cluster.broadcast, LARGEST))
    run(repeat(cluster.send, reader.node_id, LARGEST))
    run(cluster.flush(None))
    run(cluster.leave(None))
    socket.getaddrinfo = lambda *_: threading.Event().wait()  # a name server that hangs must not delay the exit
    run(AsyncCluster("localhost:0").__aenter__())
"""

LOAD_RUN = """
from msgspec.structs import replace
from palaver.cli.bench.plan_builder import build_plan
from palaver.cli.bench.scenario import load_preset, with_options
from palaver.cli.bench.target import parse_target
from palaver.native import LoadRun

with socket.create_server(("127.0.0.1", 0)) as server:
    target = parse_target(f"ws://127.0.0.1:{server.getsockname()[1]}")
    plan = build_plan(with_options(load_preset("relay"), "relay", pairs=1), target, lambda *_: "token", "room")
    run = LoadRun(replace(plan, timing=replace(plan.timing, rounds=True)))
    interrupt(run.finish)
    assert not run.is_finished()
"""


@pytest.mark.parametrize("program", [DRIVER, BLOCKING, ASYNC, LOAD_RUN], ids=["driver", "blocking", "async", "load"])
def test_ctrl_c_interrupts_each_wait_and_the_process_can_exit(program: str) -> None:
    command = [sys.executable, "-W", "ignore::RuntimeWarning", "-c", PRELUDE + program]
    ended = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_SECONDS)
    assert (ended.returncode, ended.stderr) == (0, "")
