import os
import subprocess
import sys
from pathlib import Path

import pytest

from palaver.core import ArgumentError, WriteAheadLog

CHANGES = [b"one", b"", b"three" * 9]
HEAD = 28


def written(path: Path) -> bytes:
    with WriteAheadLog(path) as log:
        for change in CHANGES:
            log.append(change, kind=7)
    return path.read_bytes()


def found(log: WriteAheadLog) -> list[bytes]:
    return [change for _, _, change in log.replay()]


def test_truncated_wal_loses_only_the_torn_entry(tmp_path: Path) -> None:
    path = tmp_path / "log"
    whole = written(path)
    for length in range(HEAD, len(whole)):
        path.write_bytes(whole[:length])
        with WriteAheadLog(path) as log:
            kept = found(log)
            assert kept == CHANGES[: len(kept)]
            assert log.torn_bytes == length - path.stat().st_size
            log.append(b"next")
            assert found(log) == [*kept, b"next"]
            assert log.quarantined is None


def test_corrupt_frame_in_the_middle_of_a_wal_is_quarantined_and_earlier_entries_are_kept(tmp_path: Path) -> None:
    path = tmp_path / "log"
    bad = bytearray(written(path))
    bad[HEAD + 17 + 3 + 4] ^= 1  # the checksum of the second frame
    path.write_bytes(bad)
    with WriteAheadLog(path) as log:
        assert found(log) == [b"one"]
        assert log.quarantined == f"{path}.corrupt-1"
        assert Path(log.quarantined).read_bytes() == bad
        assert log.append(b"next") == 2
    with WriteAheadLog(path) as log:
        assert found(log) == [b"one", b"next"]
        assert log.quarantined is None


@pytest.mark.parametrize("content", [b"something else entirely, of some length", b""], ids=["text", "empty"])
def test_file_that_is_not_a_valid_wal_is_quarantined(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "log"
    path.write_bytes(content)
    with WriteAheadLog(path, first_seq=12) as log:
        assert log.quarantined == f"{path}.corrupt-1"
        assert log.append(b"x") == 12
    with WriteAheadLog(path) as log:
        assert (log.quarantined, found(log)) == (None, [b"x"])


def test_wal_readable_by_others_is_made_private(tmp_path: Path) -> None:
    written(tmp_path / "log")
    (tmp_path / "log").chmod(0o644)
    WriteAheadLog(tmp_path / "log").close()
    assert (tmp_path / "log").stat().st_mode & 0o777 == 0o600


def test_memory_of_a_large_wal_append_is_released(tmp_path: Path) -> None:
    program = """if True:
        import sys
        from palaver.core import WriteAheadLog
        def resident():
            return int(open("/proc/self/statm").read().split()[1]) * 4096
        log = WriteAheadLog(sys.argv[1], policy="never")
        changes = [bytes(2**20)] * 60
        before = resident()
        log.append_many(changes)
        print(resident() - before < 30 * 2**20)
    """
    command = [sys.executable, "-c", program, str(tmp_path / "log")]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "True\n"


def test_wal_is_reset_if_a_saved_snapshot_already_covers_its_entries(tmp_path: Path) -> None:
    written(tmp_path / "log")
    with WriteAheadLog(tmp_path / "log", first_seq=3) as log:
        assert found(log) == CHANGES
    with WriteAheadLog(tmp_path / "log", first_seq=10) as log:
        assert log.replay() == []
        assert log.append(b"x") == 10


def test_wal_has_one_writer_and_private_permissions(tmp_path: Path) -> None:
    with WriteAheadLog(tmp_path / "log"):
        with pytest.raises(BlockingIOError, match="the file is already open elsewhere"):
            WriteAheadLog(tmp_path / "log")
        assert (tmp_path / "log").stat().st_mode & 0o777 == 0o600
    WriteAheadLog(tmp_path / "log").close()


def test_closed_wal_raises_on_append_sync_and_reset(tmp_path: Path) -> None:
    log = WriteAheadLog(tmp_path / "log")
    log.close()
    for call in (lambda: log.append(b"x"), log.sync, log.reset):
        with pytest.raises(OSError, match="nothing was acknowledged"):
            call()


def test_wal_refuses_invalid_arguments(tmp_path: Path) -> None:
    with pytest.raises(ArgumentError, match="a policy must be one of always, interval, never"):
        WriteAheadLog(tmp_path / "log", policy="often")  # type: ignore[arg-type]
    with pytest.raises(ArgumentError, match="first_seq must be a whole number"):
        WriteAheadLog(tmp_path / "log", first_seq=-1)
    assert not (tmp_path / "log").exists()
    with WriteAheadLog(tmp_path / "log") as log:
        with pytest.raises(ArgumentError, match="a change must have at most 1048576 bytes"):
            log.append_many([b"small", bytes(2**20 + 1)])
        with pytest.raises(ArgumentError, match="the changes of one append must have at most 67108864 bytes together"):
            log.append_many([bytes(2**20)] * 64)
        assert log.replay() == []
    with pytest.raises(FileNotFoundError):
        WriteAheadLog(tmp_path / "no" / "log")


def test_wal_refuses_a_path_without_a_file_name_and_creates_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for path in ("", ".."):
        with pytest.raises(ArgumentError, match="a path must end in a file"):
            WriteAheadLog(path)
    assert list(tmp_path.iterdir()) == []


KILLED = """
import os, signal, sys
from palaver.core import WriteAheadLog
log = WriteAheadLog(sys.argv[1])
for n in range(100):
    log.append(b"%d" % n)
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_wal_of_a_killed_process_keeps_all_entries_and_is_not_left_locked(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-c", KILLED, str(tmp_path / "log")], check=False)
    with WriteAheadLog(tmp_path / "log") as log:
        assert found(log) == [b"%d" % n for n in range(100)]


FORKED = """
import os, sys
from palaver.core import WriteAheadLog
log = WriteAheadLog(sys.argv[1], policy=sys.argv[2])
log.append(b"before")
if os.fork() == 0:
    log.append(b"by the child")
    os._exit(0)
os.wait()
try:
    log.append(b"by the parent")
    log.sync()
except OSError as error:
    print(error)
"""


@pytest.mark.parametrize("policy", ["always", "interval", "never"])
def test_second_process_writing_to_one_wal_gets_an_error(tmp_path: Path, policy: str) -> None:
    command = [sys.executable, "-c", FORKED, str(tmp_path / "log"), policy]
    said = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert "another writer has changed the file" in said
    with WriteAheadLog(tmp_path / "log") as log:
        assert found(log) == [b"before", b"by the child"]


def test_forked_child_can_close_the_wal_without_error_after_the_parent_changed_it(tmp_path: Path) -> None:
    log = WriteAheadLog(tmp_path / "log", policy="never")
    log.append(b"before")
    read, write = os.pipe()
    child = os.fork()
    if child == 0:
        os.read(read, 1)
        log.close()
        os._exit(7)
    log.append(b"after")
    os.write(write, b"x")
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
    log.sync()
    assert found(log) == [b"before", b"after"]


def test_deleted_wal_acknowledges_nothing(tmp_path: Path) -> None:
    log = WriteAheadLog(tmp_path / "log", policy="always")
    log.append(b"x")
    (tmp_path / "log").unlink()
    with pytest.raises(OSError, match="the file was removed; nothing was acknowledged"):
        log.append(b"y")


@pytest.mark.parametrize("left", [0, 8, -1], ids=["nothing", "a part of its head", "all but a byte"])
def test_externally_truncated_wal_acknowledges_nothing(tmp_path: Path, left: int) -> None:
    log = WriteAheadLog(tmp_path / "log", policy="always")
    log.append(b"x")
    size = (tmp_path / "log").stat().st_size
    os.truncate(tmp_path / "log", left % size)
    with pytest.raises(OSError, match="the file was truncated; nothing was acknowledged"):
        log.append(b"y")


def test_wal_path_is_unaffected_by_chdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with WriteAheadLog("log") as log:
        log.append(b"x")
        (tmp_path / "elsewhere").mkdir()
        monkeypatch.chdir("elsewhere")
        assert found(log) == [b"x"]
        log.reset()
        log.append(b"y")
        assert log.path == "log"
    with WriteAheadLog(tmp_path / "log") as log:
        assert found(log) == [b"y"]
