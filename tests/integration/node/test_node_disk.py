"""Disk failures under a real process: failed writes are not acknowledged, calls continue, and readiness names the cause."""

import asyncio
import contextlib
import os
import resource
import signal
import sqlite3
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_SETTINGS, Operator, operator_of
from harness.processes.failing_disk import FailingDisk
from harness.processes.process import NodeProcess, serving_process, write_settings
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.errors import StartError
from palaver.records.bans import BanRecord
from palaver.records.ledger import SqliteBanStorage
from palaver.webhooks.journal import Journal

UNDECODABLE_SCHEMA = (
    "CREATE TABLE t (a); PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = 'CREATE ' || CAST(x'ff' AS TEXT)"
)
"""Statements that damage a database so that the error message of SQLite is not valid UTF-8."""


def open_journal(path: Path) -> Journal:
    return Journal(path, urls=[], keep=1)


@asynccontextmanager
async def call_under_way(node: NodeProcess) -> AsyncIterator[tuple[Client, Operator]]:
    async with operator_of(node) as operator, connect(node.url, node.token("alice")) as alice:
        await alice.join("room")
        yield alice, operator


async def goes_on_without_durable_rulings(node: NodeProcess, alice: Client, operator: Operator) -> None:
    """The node is up, refuses a ban with `unavailable`, does not apply it, says it is not ready, and serves."""
    assert await operator.ban("bob") == (503, "unavailable")
    status, why = await operator.readiness()
    assert (status, why.startswith("bans and revocations cannot be stored: ")) == (503, True)
    assert (await alice.call("heartbeat", t=1))["t"] == 1
    async with connect(node.url, node.token("bob")) as bob:
        await bob.join("room")  # what was not acknowledged does not hold
    assert await operator.banned() == set()

    def errors() -> list[str]:
        return [each["event"] for each in node.logs if each["level"] not in ("info", "debug")]

    await wait_until(lambda: "bans and revocations cannot be stored" in errors(), "it says so")
    assert errors().count("bans and revocations cannot be stored") == 1, "one line, however often it fails"
    assert set(errors()) <= {"bans and revocations cannot be stored", "events cannot be stored"}


async def is_ready_again(operator: Operator) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while (await operator.readiness())[0] != 200:
            pass


async def test_fsync_error_fails_the_write_of_a_ban_and_the_node_recovers(
    tmp_path: Path, failing_disk_library: Path
) -> None:
    disk = FailingDisk.make(failing_disk_library, tmp_path / "state", tmp_path / "disk")
    with serving_process(tmp_path, ADMIN_SETTINGS, **disk.environ) as node:
        async with call_under_way(node) as (alice, operator):
            disk.start_failing("fsync", "fdatasync")
            await goes_on_without_durable_rulings(node, alice, operator)
            disk.stop_failing("fsync", "fdatasync")
            await is_ready_again(operator)
            assert (await operator.ban("bob"))[0] == 201
            assert await operator.banned() == {"bob"}


async def test_hanging_fsync_delays_only_the_ban_that_waits_for_it(tmp_path: Path, failing_disk_library: Path) -> None:
    disk = FailingDisk.make(failing_disk_library, tmp_path / "state", tmp_path / "disk")
    with serving_process(tmp_path, ADMIN_SETTINGS, **disk.environ) as node:
        async with call_under_way(node) as (alice, operator):
            disk.start_failing("busy")
            ban = asyncio.create_task(operator.ban("bob"))
            await wait_until((disk.switches / "syncing").exists)
            for _ in range(3):  # the first writes that hang may be those of events
                async with connect(node.url, node.token("carol")) as carol:
                    await carol.join("room")
            await alice.call("sendMessage", topic="chat", data="hello")
            assert (await operator.banned(), ban.done()) == (set(), False)
            disk.stop_failing("busy")
            assert (await ban)[0] == 201


async def test_full_disk_fails_the_write_of_a_ban_and_the_node_recovers(tmp_path: Path) -> None:
    """A limit on the size of files stands for the disk: the next page of the journal does not fit."""
    with serving_process(tmp_path, ADMIN_SETTINGS) as node:
        async with call_under_way(node) as (alice, operator):
            pid = node.process.pid
            before = resource.prlimit(pid, resource.RLIMIT_FSIZE)
            journal = tmp_path / "state" / "rulings.sqlite-wal"
            resource.prlimit(pid, resource.RLIMIT_FSIZE, (journal.stat().st_size + 100, before[1]))
            await goes_on_without_durable_rulings(node, alice, operator)
            resource.prlimit(pid, resource.RLIMIT_FSIZE, before)
            await is_ready_again(operator)
            assert (await operator.ban("bob"))[0] == 201


def test_read_only_disk_is_reported_in_one_sentence_at_startup(tmp_path: Path) -> None:
    """In a mount namespace of its own, so that it is read-only for root, too."""
    state = tmp_path / "state"
    state.mkdir()
    mounts = f"mount -t tmpfs -o ro none '{state}'"
    try:
        if subprocess.run(["unshare", "-rm", "sh", "-c", mounts], capture_output=True, check=False).returncode:
            pytest.skip("needs to make a mount namespace")
    except FileNotFoundError:
        pytest.skip("needs unshare")
    config = write_settings(tmp_path)
    serve = f"{sys.executable} -m palaver.cli serve -c '{config}' --port 0 --http-port 0 --state-dir '{state}'"
    done = subprocess.run(
        ["unshare", "-rm", "sh", "-c", f"{mounts} && exec {serve}"],
        capture_output=True,
        text=True,
        check=False,
        timeout=TIMEOUT_SECONDS,
    )
    assert done.returncode == 1
    assert f"{state}: the state directory cannot be used: Read-only file system; set node.state_dir to a" in done.stderr
    assert "Traceback" not in done.stderr


async def test_every_acknowledged_ban_survives_a_kill_of_the_node(tmp_path: Path) -> None:
    acknowledged: set[str] = set()
    for life in range(3):
        with serving_process(tmp_path, ADMIN_SETTINGS) as node:
            async with operator_of(node) as operator:
                assert await operator.banned() >= acknowledged
                enough = asyncio.Event()

                async def ban(life: int = life, operator: Operator = operator, enough: asyncio.Event = enough) -> None:
                    for number in range(10_000):
                        identity = f"{life}-{number}"
                        assert (await operator.ban(identity))[0] == 201
                        acknowledged.add(identity)
                        if number == 20 * (life + 1):
                            enough.set()

                banning = asyncio.create_task(ban())
                await asyncio.wait(
                    {banning, waiting := asyncio.create_task(enough.wait())}, return_when=asyncio.FIRST_COMPLETED
                )
                waiting.cancel()
                assert enough.is_set()
                os.kill(node.process.pid, signal.SIGKILL)  # in the middle of the next one
                with contextlib.suppress(Exception):
                    await banning
    with serving_process(tmp_path, ADMIN_SETTINGS) as node:
        async with operator_of(node) as operator:
            assert await operator.banned() >= acknowledged


def ruling(number: int) -> BanRecord:
    return BanRecord(
        id=f"b_{number}", kind="ban", identity=f"somebody-{number}", made_at=1.0, by="operator", until=4e9 + number
    )


@pytest.mark.parametrize("stride", [7, *for_soak(1)])
def test_flipped_bit_in_the_ban_database_is_detected_or_harmless(tmp_path: Path, stride: int) -> None:
    """One bit in every byte that matters: the file is refused, or says what it said. No ban is altered or lost."""
    path = tmp_path / "rulings.sqlite"
    written = [ruling(number) for number in range(5)]
    ledger = SqliteBanStorage(path)
    ledger.record(written)
    ledger.close()
    whole = path.read_bytes()
    assert not path.with_name("rulings.sqlite-wal").exists(), "a ledger that was closed is one file"
    used = [at for at in range(len(whole)) if whole[at]][::stride]
    refused = 0
    for at in used:
        path.write_bytes(whole[:at] + bytes((whole[at] ^ (1 << at % 8),)) + whole[at + 1 :])
        try:
            again = SqliteBanStorage(path)
            try:
                assert sorted(again.load(), key=lambda each: each.id) == written, f"byte {at}"
            finally:
                again.close()
        except StartError as error:
            refused += 1
            assert str(path) in str(error)
        for name in ("rulings.sqlite-wal", "rulings.sqlite-shm"):
            path.with_name(name).unlink(missing_ok=True)
    assert refused > len(used) / 2


def test_ban_database_of_an_earlier_version_is_migrated(tmp_path: Path) -> None:
    import msgspec

    path = tmp_path / "rulings.sqlite"
    with contextlib.closing(sqlite3.connect(path)) as old, old:
        old.execute("CREATE TABLE rulings (id TEXT PRIMARY KEY, until REAL, body BLOB NOT NULL) STRICT")
        one = ruling(1)
        old.execute("INSERT INTO rulings VALUES (?, ?, ?)", (one.id, one.until, msgspec.json.encode(one)))
    ledger = SqliteBanStorage(path)
    assert list(ledger.load()) == [one]
    ledger.record([ruling(2)])
    ledger.close()
    again = SqliteBanStorage(path)
    assert {each.id for each in again.load()} == {"b_1", "b_2"}
    again.close()


async def test_corrupt_ban_database_is_reported_in_one_sentence_at_startup(tmp_path: Path) -> None:
    state = tmp_path / "state"
    state.mkdir()
    (state / "rulings.sqlite").write_bytes(b"this is no database" * 100)
    with (
        pytest.raises(ChildProcessError, match=r"are damaged: .*restore the file") as caught,
        serving_process(tmp_path),
    ):
        pass
    assert "Traceback" not in str(caught.value)


@pytest.mark.parametrize(
    ("store", "damage"),
    [
        (SqliteBanStorage, "PRAGMA user_version = 99"),
        (SqliteBanStorage, "CREATE TABLE t (a); PRAGMA writable_schema = ON; DELETE FROM sqlite_master"),
        (SqliteBanStorage, UNDECODABLE_SCHEMA),
        (open_journal, "CREATE TABLE pending (a)"),
        (open_journal, UNDECODABLE_SCHEMA),
    ],
    ids=["bans: version", "bans: orphaned page", "bans: schema", "events: columns", "events: schema"],
)
def test_refused_database_is_closed(tmp_path: Path, store: Callable[[Path], object], damage: str) -> None:
    path = tmp_path / "damaged.sqlite"
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.executescript(damage)
    with pytest.raises(StartError) as refusal:
        store(path)
    assert str(path) in str(refusal.value)
    assert path.resolve() not in {link.resolve() for link in Path("/proc/self/fd").iterdir()}
