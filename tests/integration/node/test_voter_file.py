"""The file of a voter on real file systems: its syncs, its reserved space, and files that change under it."""

import errno
import random
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from harness.processes.real_disk import real_disk
from palaver.node.voter_file import RESERVE_BYTES, VoterFile, check_wal, create_file, read_rows

WRITE_AND_CRASH = """
import os, pathlib, sys
from palaver.node.voter_file import VoterFile
file = VoterFile(pathlib.Path(sys.argv[1]))
for index in range(300):
    file.write({index: bytes(300)})
os._exit(0)
"""


@pytest.fixture
def path(tmp_path):
    create_file(tmp_path / "votes", {-1: b"vote"})
    return tmp_path / "votes"


@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
def test_write_costs_one_sync_and_survives_a_crash(path):
    trace = ["strace", "-f", "--seccomp-bpf", "-e", "trace=fsync,fdatasync"]
    done = subprocess.run([*trace, sys.executable, "-c", WRITE_AND_CRASH, path], capture_output=True, check=True)
    assert 300 <= done.stderr.count(b"sync(") <= 320
    check_wal(path)
    assert len(read_rows(path)) == 301


def test_votes_and_snapshots_are_stored_on_a_full_disk(tmp_path):
    chance, path, expected = random.Random(1), tmp_path / "votes", {}
    with real_disk(tmp_path) as disk:
        create_file(path, {})
        with closing(VoterFile(path)) as file:
            disk.fill()
            for index in range(5000):
                rows = {index: chance.randbytes(chance.randrange(100, 1000)), -1: chance.randbytes(40)}
                if index % 500 == 0:
                    rows |= {key: None for key in expected if 0 <= key < index - 50} | {-3: chance.randbytes(400_000)}
                file.write(rows)
                expected |= rows
            with pytest.raises(OSError, match=f"disk is full: '{path}'") as failure:
                file.write({-1: None, -3: bytes(2 * RESERVE_BYTES)})
            assert failure.value.errno == errno.ENOSPC
            file.write({0: None})
        assert read_rows(path) == {key: value for key, value in expected.items() if value}
        assert {file.name for file in tmp_path.iterdir()} == {"votes", "filler"}


def test_writes_on_a_full_disk_continue_after_a_reader_has_held_back_the_checkpoint(tmp_path, monkeypatch):
    monkeypatch.setattr("palaver.node.voter_file.LOCKED_SECONDS", 0.0)
    with real_disk(tmp_path) as disk:
        create_file(path := tmp_path / "votes", {})
        with closing(VoterFile(path)) as file:
            disk.fill()
            with closing(sqlite3.connect(path)) as reader:
                reader.executescript("BEGIN; SELECT * FROM votes")
                file.write({1: b"a" * 600_000})
                with pytest.raises(OSError, match="full"):
                    file.write({1: b"b" * 600_000})
            file.write({1: b"b" * 600_000})


@pytest.mark.parametrize("megabytes", [1, 2])
def test_disk_without_room_for_the_reserve_still_stores_votes(tmp_path, megabytes, caplog):
    with real_disk(tmp_path, megabytes):
        create_file(path := tmp_path / "votes", {})
        with closing(VoterFile(path)) as file:
            for index in range(10):
                file.write({index: b"entry"})
    assert "too full to reserve" in caplog.text


@pytest.mark.parametrize("suffix", ["", "-wal"])
def test_deleted_file_fails_the_next_write(path, suffix):
    with closing(VoterFile(path)) as file:
        path.with_name(f"votes{suffix}").unlink()
        with pytest.raises(FileNotFoundError, match=f"{path}{suffix}"):
            file.write({1: b"entry"})


@pytest.mark.parametrize("command", ["cp", "mv"])
def test_replaced_file_is_noticed_by_the_next_write_and_the_next_start(path, command):
    backup = shutil.copy(path, path.with_name("backup"))
    with closing(VoterFile(path)) as file:
        file.write({1: b"entry"})
        subprocess.run([command, backup, path], check=True)
        with pytest.raises(OSError, match="was replaced"):
            file.write({2: b"entry"})
    with pytest.raises(sqlite3.DatabaseError):
        check_wal(path)


def test_wal_of_a_crash_is_applied_neither_to_a_backup_nor_to_a_new_file(path):
    VoterFile(path).close()
    backup = path.read_bytes()
    subprocess.run([sys.executable, "-c", WRITE_AND_CRASH, path], check=True)
    path.write_bytes(backup)
    with pytest.raises(sqlite3.DatabaseError, match="another copy"):
        check_wal(path)
    assert path.read_bytes() == backup
    path.unlink()
    assert read_rows(path) == {}
    create_file(path, {-1: b"new"})
    assert read_rows(path) == {-1: b"new"}
