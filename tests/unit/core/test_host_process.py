"""Cluster members follow their process through forks, signals and its exit. Each program joins a member of the test."""

import asyncio
import secrets
import textwrap
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from harness.programs.manual import run_example
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.core import AsyncCluster, BroadcastReceived

SECRET = secrets.token_hex(32)
PRELUDE = f"""
import asyncio, atexit, multiprocessing, os, signal, subprocess, sys, threading
from palaver.core import *
OPTIONS = dict(seeds=sys.argv[1:], secret="{SECRET}", join_timeout=None)
"""

pytestmark = pytest.mark.timeout(120)


@pytest.fixture
async def observer() -> AsyncIterator[AsyncCluster]:
    async with AsyncCluster(secret=SECRET) as member:
        yield member


async def run(program: str, observer: AsyncCluster, folder: Path) -> list[str]:
    """Run a program, which must end without errors or warnings, and return the words of its output."""
    async with run_example(PRELUDE + textwrap.dedent(program), observer.address, folder=folder) as process:
        output, errors = await asyncio.wait_for(process.communicate(), TIMEOUT_SECONDS)
    assert (process.returncode, errors.decode()) == (0, "")
    return output.decode().split()


async def check_departures(observer: AsyncCluster, ids: list[str]) -> None:
    """Check that exactly these members have joined, and that each has broadcast once and left."""
    assert len(set(ids)) == len(ids)
    senders = []
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while len(senders) < len(ids) or observer.peers():
            if isinstance(event := await anext(observer), BroadcastReceived):
                senders.append(event.origin)
    assert sorted(senders) == sorted(ids)
    statuses = {member.node_id: member.status for member in observer.members()}
    assert statuses == {observer.node_id: "alive", **dict.fromkeys(ids, "left")}


async def test_async_cluster_has_a_new_key_in_each_child_and_at_each_start(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        cluster = AsyncCluster(**OPTIONS)

        async def work(expected_id=None):
            async with cluster:
                assert expected_id in (None, cluster.node_id)
                print(cluster.node_id)
                await cluster.broadcast(b"")

        def fork(child):
            if not (pid := os.fork()):
                child()
                sys.exit()
            assert os.waitpid(pid, 0)[1] == 0

        first_id = cluster.node_id
        fork(lambda: asyncio.run(work()))
        fork(lambda: asyncio.run(work(cluster.driver.node_id)))
        asyncio.run(work(first_id))
        asyncio.run(work())
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 4
    await check_departures(observer, ids)


async def test_async_cluster_leaves_from_a_thread_and_from_atexit_at_interpreter_shutdown(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        async def work():
            async with AsyncCluster("localhost:0", **OPTIONS) as cluster:
                print(cluster.node_id)
                await cluster.broadcast(b"")

        threading.Thread(target=lambda: (threading.main_thread().join(), asyncio.run(work()))).start()
        atexit.register(lambda: asyncio.run(work()))
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 2
    await check_departures(observer, ids)


async def test_blocking_cluster_starts_in_the_children_that_use_it_and_leaves_at_their_exit(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        import gc

        cluster = BlockingCluster(on_event=id, on_request=lambda _, payload: payload, **OPTIONS)

        def work():
            assert cluster.request(cluster.node_id, b"echo") == b"echo"
            gc.collect()
            print(cluster.node_id)
            cluster.broadcast(b"")

        def run_children():
            for target in (work, cluster.leave):
                child = multiprocessing.get_context("fork").Process(target=target)  # ends with os._exit
                child.start()
                child.join()
                assert child.exitcode == 0
                if not (pid := os.fork()):
                    target()
                    sys.exit()
                assert os.waitpid(pid, 0)[1] == 0

        import warnings
        warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)
        assert threading.active_count() == 1
        cluster.start()
        run_children()
        subprocess.run(["true"], preexec_fn=gc.collect, check=True)
        work()
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 3
    await check_departures(observer, ids)


async def test_blocking_cluster_serves_threads_and_exit_handlers_after_the_main_thread_has_ended(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        cluster = BlockingCluster(on_request=lambda *_: cluster.node_id.encode(), **OPTIONS)
        atexit.register(cluster.broadcast, bytearray(1))

        def work():
            threading.main_thread().join()
            print(cluster.request(cluster.node_id, b"").decode())

        cluster.start()
        threading.Thread(target=work).start()
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 1
    await check_departures(observer, ids)


async def test_signal_handlers_of_the_program_interrupt_the_waits_of_a_blocking_cluster(
    observer: AsyncCluster, tmp_path: Path
) -> None:
    program = """
        def stall(_, payload):
            os.kill(os.getpid(), int(payload))
            threading.Event().wait()

        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        handlers = list(map(signal.getsignal, signal.valid_signals()))
        cluster = BlockingCluster(on_request=stall, **OPTIONS)
        try:
            cluster.request(cluster.node_id, b"%d" % signal.SIGINT, timeout=None)
        except KeyboardInterrupt:
            print(cluster.node_id)
        assert handlers == list(map(signal.getsignal, signal.valid_signals()))
        assert signal.set_wakeup_fd(-1) == -1
        cluster.broadcast(b"")
        cluster.request(cluster.node_id, b"%d" % signal.SIGTERM, timeout=None)
    """
    ids = await run(program, observer, tmp_path)
    assert len(ids) == 1
    await check_departures(observer, ids)
