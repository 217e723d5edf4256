"""Repeatedly refreshed views on a terminal without cursor control."""

import os
import pty
import subprocess
import sys

WATCH = """
from palaver.cli.columns import TableLayout
from palaver.cli.view import TableView, watch

looks = iter(("first", "second"))

def look():
    try:
        return TableView(None, TableLayout(("look",), frozenset(), ()), [(next(looks),)])
    except StopIteration:
        raise KeyboardInterrupt

watch(look, 0.0, json=False)
"""


def test_cli_watch_mode_prints_each_refresh_below_the_last_on_a_dumb_terminal() -> None:
    ours, terminal = pty.openpty()
    try:
        environ = os.environ | {"TERM": "dumb"}
        subprocess.run([sys.executable, "-c", WATCH], stdout=terminal, env=environ, check=True)
        shown = os.read(ours, 4096).decode()
    finally:
        os.close(terminal)
        os.close(ours)
    assert shown.split() == ["look", "first", "look", "second"]
