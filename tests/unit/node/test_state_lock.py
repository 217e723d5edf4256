"""One node to a state directory. A second StateLock for it stands for that of another process: the kernel sees no difference."""

import asyncio
import errno
import os
from pathlib import Path

import pytest

from harness.processes.node import running_node
from harness.processes.settings import node_settings
from palaver.cli.dev import claim_state_dir
from palaver.errors import StartError
from palaver.node import SignalingNode
from palaver.node.state_lock import StateDirectoryInUse, StateLock, explain_unusable
from palaver.signaling.administration import OPERATOR


def test_second_state_directory_lock_is_refused_and_names_the_holding_process(tmp_path: Path) -> None:
    first, second = StateLock(tmp_path / "state"), StateLock(tmp_path / "state")
    first.acquire()
    first.acquire()
    with pytest.raises(StateDirectoryInUse, match=rf"/state: another node \(process {os.getpid()} on .*stop that node"):
        second.acquire()
    first.release(self_ := object())
    second.acquire()
    second.release(self_)


async def test_state_directory_lock_waits_for_a_stopping_node_but_not_for_a_running_one(tmp_path: Path) -> None:
    old, new = StateLock(tmp_path), StateLock(tmp_path)
    old.acquire()
    with pytest.raises(StateDirectoryInUse):
        await new.wait_and_acquire()
    old.mark_stopping(None)
    waiting = asyncio.create_task(new.wait_and_acquire())
    await asyncio.sleep(0)
    assert not waiting.done()
    old.release(None)
    await waiting
    with pytest.raises(StateDirectoryInUse):
        old.acquire()
    new.release(None)


def test_unusable_state_directory_raises_start_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for name in ("file/state", "nul\0"):
        with pytest.raises(StartError, match="the state directory cannot be used"):
            StateLock(tmp_path / name).acquire()


def test_permission_error_names_the_directory_owner_only_if_ownership_is_the_cause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: 10001)
    denied = PermissionError(errno.EACCES, "Permission denied")
    whose = f"(it belongs to user {owner}, and this process is user 10001: chown -R 10001 {tmp_path})"
    assert whose in explain_unusable(tmp_path, denied)
    for directory, error in ((tmp_path / "none", denied), (tmp_path, OSError(errno.EROFS, "Read-only"))):
        assert "chown" not in explain_unusable(directory, error)


def test_each_development_node_gets_a_state_directory_of_its_own(tmp_path: Path) -> None:
    other = StateLock(tmp_path)
    other.acquire()
    assert [claim_state_dir(tmp_path) for _ in range(2)] == [tmp_path / "node-2", tmp_path / "node-3"]
    other.release(None)


async def test_nodes_in_one_process_use_a_state_directory_one_after_another(tmp_path: Path) -> None:
    """The second may be made before the first ends, and knows what that one has ruled until then."""
    settings = node_settings(state_dir=str(tmp_path), media={"embedded": False})
    elsewhere = StateLock(tmp_path)
    async with running_node(settings) as first:
        with pytest.raises(StateDirectoryInUse):
            elsewhere.acquire()
        with pytest.raises(StateDirectoryInUse):
            async with running_node(settings):
                pass
        second = SignalingNode(settings)
        await first.node.plane.administration.ban("bob", "", None, "", OPERATOR)
    await second.start()
    assert [each.identity for each in second.plane.administration.bans_after("")] == ["bob"]
    await second.close()
    elsewhere.acquire()
    with pytest.raises(StateDirectoryInUse):
        SignalingNode(settings)
    elsewhere.release(None)
