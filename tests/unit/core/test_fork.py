"""Drivers, logs and stores in a program that forks: children keep nothing in use, and cannot disturb the parent."""

import multiprocessing
import os
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS, is_readable
from palaver.core import (
    BroadcastReceived,
    ClusterDriver,
    Joined,
    KeyManager,
    MembershipTable,
    NodeMetadata,
    StateStore,
    WriteAheadLog,
    sign_ban,
)

from .conftest import CLUSTER, Make, cluster_of

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


@contextmanager
def forked(action: Callable[[], object]) -> Iterator[Callable[[], str]]:
    """Fork an idle child. Yield a function that makes the child run `action`, and returns its result or error as text."""
    ours, theirs = socket.socketpair()
    child = os.fork()
    if child == 0:
        try:
            theirs.recv(1)
            theirs.sendall(outcome(action).encode())
        finally:
            os._exit(0)
    theirs.close()

    def run() -> str:
        ours.sendall(b"x")
        ours.settimeout(TIMEOUT_SECONDS)
        with ours.makefile() as reply:
            return reply.read()

    try:
        yield run
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
        ours.close()


def outcome(action: Callable[[], object]) -> str:
    try:
        return repr(action())
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def descriptors() -> dict[str, str]:
    """Return the target of each open descriptor of this process."""
    targets = {}
    for path in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):  # the descriptor of the listing itself
            targets[path.name] = str(path.readlink())
    return targets


def test_closed_gossip_driver_restarts_on_its_port_while_a_forked_process_pool_is_alive(
    node: Make, tmp_path: Path
) -> None:
    first = node(state_dir=tmp_path).start()
    with multiprocessing.get_context("fork").Pool(2):
        first.driver.close()
        assert node(first.keys, state_dir=tmp_path).start(bind=first.driver.address).driver.members()


def test_forked_child_inherits_no_socket_poller_or_lock_of_the_gossip_driver(node: Make, tmp_path: Path) -> None:
    with socket.socket() as client:
        before = descriptors().items()
        first = node(state_dir=tmp_path).start()
        client.connect(("127.0.0.1", int(first.driver.address.rpartition(":")[2])))
        first.await_(lambda: first.driver.counters()["connections"] == 1)
        opened = dict(descriptors().items() - before)
        with forked(lambda: {descriptors()[number] for number in opened} - {str(tmp_path / "membership.log")}) as run:
            assert run() == "{'/dev/null'}"


def test_gossip_driver_raises_a_fork_error_in_a_child_process_and_the_parent_keeps_its_events(node: Make) -> None:
    seed = node().start()
    driver = node().start(seed).driver
    arguments: dict[str, tuple[object, ...]] = {
        "start": ("127.0.0.1:0",),
        "join": ([],),
        "broadcast": (b"",),
        "send": (seed.driver.node_id, b""),
        "request": (seed.driver.node_id, b""),
        "reply": (seed.driver.node_id, 1, b""),
        "refuse": (seed.driver.node_id, 1, ""),
        "set_tags": ({},),
        "ban": (sign_ban(seed.keys, CLUSTER, driver.node_id),),
        "set_metadata": ("", NodeMetadata()),
    } | dict.fromkeys(("member", "status", "rtt", "force_leave"), (driver.node_id,))
    names = {name for name in dir(driver) if not name.startswith("_")}

    def harmless_names() -> list[str]:
        def use(name: str) -> object:
            value = getattr(driver, name)
            return value(*arguments.get(name, ())) if callable(value) else value

        refusal = "StoppedError: the node was started before a fork"
        return [name for name in sorted(names) if not outcome(lambda: use(name)).startswith(refusal)]  # noqa: B023

    assert is_readable(driver.fd)
    with forked(harmless_names) as run:
        assert run() == repr(["address", "advertised", "close", "node_id"])
    events: list[object] = []
    while Joined() not in events:
        assert is_readable(driver.fd)
        events += driver.drain()


def test_exiting_the_gossip_driver_context_in_a_forked_child_leaves_the_parent_running(node: Make) -> None:
    origin, reader = cluster_of(node(), node())
    origin.driver.broadcast(b"before")
    with forked(lambda: origin.driver.__exit__(None, None, None)) as run:
        assert run() == "None"
    origin.driver.broadcast(b"after")
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    assert reader.payloads(BroadcastReceived) == [b"before", b"after"]


def test_forked_child_can_drop_the_inherited_gossip_driver_and_join_with_its_own() -> None:
    drivers = [ClusterDriver(KeyManager())]
    drivers[0].start("127.0.0.1:0")

    def join() -> int:
        seed = drivers.pop().address
        with ClusterDriver(KeyManager()) as driver:
            driver.start("127.0.0.1:0", seeds=[seed])
            while Joined() not in driver.drain():
                assert is_readable(driver.fd)
            return len(driver.members())

    with forked(join) as run:
        assert run() == "2"
    drivers[0].close()


def test_forked_child_cannot_append_to_a_wal_that_the_parent_has_reopened(tmp_path: Path) -> None:
    log = WriteAheadLog(tmp_path / "log")
    with forked(lambda: log.append(b"child")) as run:
        log.close()
        with WriteAheadLog(tmp_path / "log") as again:
            assert "opened again since this process was forked" in run()
            assert again.replay() == []


@pytest.mark.parametrize("change", [lambda log: log.append(b"child"), WriteAheadLog.reset], ids=["append", "reset"])
def test_forked_child_cannot_change_a_wal_that_the_parent_has_since_appended_to(
    tmp_path: Path, change: Callable[[WriteAheadLog], object]
) -> None:
    with WriteAheadLog(tmp_path / "log", policy="never") as log, forked(lambda: change(log)) as run:
        log.append(b"one")
        assert "changed the file since this process was forked" in run()
        log.append(b"two")
        log.sync()
        assert [entry[2] for entry in log.replay()] == [b"one", b"two"]


def test_forked_child_cannot_change_a_state_store_that_the_parent_has_open(tmp_path: Path) -> None:
    with StateStore(tmp_path) as store, forked(lambda: store.save_membership(MembershipTable("child"))) as run:
        assert "this process was forked, and another one still has it open" in run()
        assert store.load_state() is None


def test_daemonized_child_takes_over_the_state_store_and_the_wal_with_their_locks(tmp_path: Path) -> None:
    store, log = StateStore(tmp_path), WriteAheadLog(tmp_path / "log", policy="never")

    def take_over() -> tuple[object, ...]:
        changes = store.first_incarnation(unix_time=0) > 5000, log.append(b"child")
        reopened = outcome(lambda: StateStore(tmp_path)), outcome(lambda: WriteAheadLog(tmp_path / "log"))
        return *changes, *(error.partition(":")[0] for error in reopened)

    with forked(take_over) as run:
        store.cover_incarnation(5000)
        store.close()
        log.close()
        assert run() == repr((True, 1, "BlockingIOError", "BlockingIOError"))
