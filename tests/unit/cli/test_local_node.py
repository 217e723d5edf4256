"""Errors of commands that find no local node."""

from pathlib import Path

import pytest

from palaver.cli.local_node import NodeError, find_node
from palaver.node.state_lock import StateLock


def test_cli_distinguishes_a_missing_admin_api_from_no_running_node(tmp_path: Path) -> None:
    with pytest.raises(NodeError, match="no node runs with"):
        find_node(None, None, tmp_path)
    lock = StateLock.of(tmp_path)
    lock.acquire()
    try:
        with pytest.raises(
            NodeError, match=r"process \d+ .* is still starting or has no admin API: set http.admin_token"
        ):
            find_node(None, None, tmp_path)
    finally:
        lock.release(None)
