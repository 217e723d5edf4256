"""A log and a store on disks that are full or fail: an error each time, and never an acknowledgement that is not true.

The disks are real or next to it: a tmpfs of 64 KiB in a mount namespace of its own, and a library that is loaded before libc
and fails the calls that it is told to (``tests/harness/processes/failing_disk.c``).
"""

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from harness.processes.failing_disk import FailingDisk
from palaver.core import WriteAheadLog

Run = Callable[[str], list[str]]

PRELUDE = """
import sys, threading, time
from pathlib import Path
from palaver.core import MembershipTable, StateStore, WriteAheadLog
here, disk = map(Path, sys.argv[1:])

def tried(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return "acknowledged"

def fails(what):
    (disk / what).touch()

def works(what):
    (disk / what).unlink()

def changes(log):
    return [change.decode() for _, _, change in log.replay()]

def log_that_is_being_synced():
    log = WriteAheadLog(here / "log", interval=60)
    log.append(b"one")
    fails("busy")
    sync = threading.Thread(target=log.sync)
    sync.start()
    while not (disk / "syncing").exists():
        time.sleep(0.001)
    return log, sync
"""


@pytest.fixture
def run(disk: FailingDisk) -> Run:
    """Runs a script in a process whose disk fails when told to; what it printed, line by line."""
    return lambda script: disk.run(PRELUDE + script)


def test_wal_acknowledges_nothing_after_a_failed_fsync(run: Run) -> None:
    said = run("""
log = WriteAheadLog(here / "log", policy="always")
log.append(b"durable")
fails("fdatasync")
print(tried(log.append, b"lost"))
works("fdatasync")
print(tried(log.append, b"later"), tried(log.sync), tried(log.reset), tried(log.replay))
""")
    assert said == ["5", "9 9 9 9"]  # EIO, then EBADF: open it again


def test_wal_entries_replayed_after_a_failed_fsync_are_durable(disk: FailingDisk, run: Run) -> None:
    run("""
log = WriteAheadLog(here / "log", policy="always")
log.append(b"durable")
fails("fdatasync")
tried(log.append, b"clean in the cache, and not on the disk")
""")
    log = disk.files / "log"
    held = disk.switches / "held" / str(log.stat().st_ino)
    assert held.read_bytes() != log.read_bytes()  # the library fails as it should
    disk.stop_failing("fdatasync")
    (replayed,) = run("""
with WriteAheadLog(here / "log") as log:
    print(changes(log))
""")
    assert replayed == "['durable', 'clean in the cache, and not on the disk']"
    held = disk.switches / "held" / str(log.stat().st_ino)
    assert held.read_bytes() == log.read_bytes()


def test_failed_background_fsync_of_the_wal_is_raised_by_the_next_append(run: Run) -> None:
    said = run("""
log = WriteAheadLog(here / "log", policy="interval", interval=0.0)
fails("fdatasync")
print(tried(log.append, b"lost"), tried(log.close))
with WriteAheadLog(here / "quiet", policy="interval", interval=1000.0) as quiet:
    print(tried(quiet.append, b"not forced yet"), tried(quiet.sync), tried(quiet.append, b"x"))
""")
    assert said == ["5 acknowledged", "acknowledged 5 9"]


def test_wal_appends_continue_during_a_slow_fsync(run: Run) -> None:
    said = run("""
log, sync = log_that_is_being_synced()
print(log.append(b"two"), log.is_synced)
works("busy")
sync.join()
print(log.is_synced)
log.sync()
print(log.is_synced, changes(log))
""")
    assert said == ["2 False", "False", "True ['one', 'two']"]


def test_child_forked_during_a_slow_fsync_can_close_the_wal(run: Run) -> None:
    said = run("""
import os, signal
log, sync = log_that_is_being_synced()
child = os.fork()
(disk / "busy").unlink(missing_ok=True)
if child == 0:
    signal.alarm(20)
    log.close()
    os._exit(7)
sync.join()
print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
""")
    assert said == ["7"]


def test_child_forked_during_a_wal_append_gets_an_error_instead_of_hanging(run: Run) -> None:
    said = run("""
import os, signal
log = WriteAheadLog(here / "log", policy="always")
fails("busy")
append = threading.Thread(target=log.append, args=[b"one"])
append.start()
while not (disk / "syncing").exists():
    time.sleep(0.001)
if os.fork() == 0:
    signal.alarm(20)
    print(tried(log.append, b"two"), tried(log.sync), tried(log.replay), tried(log.close), flush=True)
    del log
    os._exit(0)
os.wait()
works("busy")
append.join()
print(changes(log))
""")
    assert said == ["11 11 11 acknowledged", "['one']"]  # EWOULDBLOCK


@pytest.mark.parametrize(
    ("call", "attempt", "file"),
    [("write", 'log.append(b"half of this is written")', "log"), ("fsync", "log.reset()", "log.new")],
    ids=["half a write", "a reset before anything is renamed"],
)
def test_failed_disk_operation_leaves_the_wal_unchanged(
    run: Run, tmp_path: Path, call: str, attempt: str, file: str
) -> None:
    said = run(f"""
log = WriteAheadLog(here / "log", policy="always")
log.append(b"before")
fails("{call}")
try:
    {attempt}
except OSError as error:
    print(error.errno, Path(error.filename).relative_to(here))
works("{call}")
log.append(b"after")
print(changes(log))
""")
    assert said == [f"5 {file}", "['before', 'after']"]
    with WriteAheadLog(tmp_path / "files" / "log") as log:
        assert log.torn_bytes == 0


def test_failed_wal_reset_does_not_lose_later_appends(run: Run, tmp_path: Path) -> None:
    said = run("""
log = WriteAheadLog(here / "log", policy="always")
log.append(b"old")
fails("directories")
print(tried(log.reset))
works("directories")
print(tried(log.append, b"into a file without a name"))
""")
    assert said == ["5", "9"]
    with WriteAheadLog(tmp_path / "files" / "log") as log:
        assert [change for _, _, change in log.replay()] in ([], [b"old"])


def test_failed_save_of_the_membership_view_keeps_the_earlier_saved_views(run: Run) -> None:
    said = run("""
table, store = MembershipTable("self"), StateStore(here / "state")
for seq in (1, 2):
    store.save_membership(table, seq=seq)
for what in ("fsync", "write"):
    fails(what)
    print(tried(lambda: store.save_membership(table, seq=3)))
    works(what)
state = store.load_state()
print(state.seq, state.is_previous)
""")
    assert said == ["5", "5", "2 False"]


def test_state_store_returns_no_incarnation_number_that_it_failed_to_reserve_on_disk(run: Run) -> None:
    said = run("""
store = StateStore(here / "state")
first = store.first_incarnation(unix_time=1.0)
fails("fsync")
print(tried(lambda: store.cover_incarnation(first + 5_000)), tried(lambda: store.first_incarnation(unix_time=1.0)))
works("fsync")
store.close()
print(StateStore(here / "state").first_incarnation(unix_time=1.0) - first)
""")
    assert said == ["5 5", "1025"]


FULL = """
log, store, table = WriteAheadLog(here / "log", policy="always"), StateStore(here / "state"), MembershipTable("self")
store.save_membership(table, seq=1)
kept = 0
while tried(log.append, b"%06d" % kept + bytes(1000)) == "acknowledged":
    kept += 1
print(tried(log.append, bytes(60_000)))
for n in range(2_000):
    table.update("node-%d" % n, 1, now=1.0)
print(tried(lambda: store.save_membership(table, seq=2)), store.load_state().seq)
print(len(log.replay()) == kept > 10)
log.close()
again = WriteAheadLog(here / "log")
print(len(again.replay()) == kept, again.torn_bytes)
"""


def test_wal_and_state_store_raise_on_a_full_disk_and_lose_no_data(tmp_path: Path) -> None:
    inside = 'mount -t tmpfs -o size=64k none "$1" && exec "$0" -c "$2" "$1" "$1"'
    namespace = ["unshare", "--mount", "sh", "-c"]
    if (
        shutil.which("unshare") is None
        or subprocess.run([*namespace, "mount -t tmpfs none /mnt"], check=False).returncode
    ):
        pytest.skip("mounting a small disk takes root")
    command = [*namespace, inside, sys.executable, str(tmp_path), PRELUDE + FULL]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == ["28", "28 1", "True", "True 0"]
