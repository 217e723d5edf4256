"""aiortc and av take a second to import and tens of megabytes: only media and bots pay for them, only NATS for its client,
and only LiveKit's clients for protobuf."""

import subprocess
import sys
from pathlib import Path

import pytest

from harness.processes.process import write_settings

SERVE = """
import os, signal
from palaver.cli.node_process import run_node
from palaver.settings import load

run_node(load({path!r}, overrides=()), lambda node: os.kill(os.getpid(), signal.SIGTERM))
"""


@pytest.mark.parametrize("what", ["core", "help", "serve"])
def test_heavy_dependencies_are_not_imported_unless_needed(what: str, tmp_path: Path) -> None:
    more = f"[node]\nstate_dir = '{tmp_path}'\n[gateway]\nport = 0\n[http]\nport = 0\n"
    code = {
        "core": "import palaver, palaver.core",
        "help": "from palaver.cli.app import build_app\nbuild_app()(['--help'], standalone_mode=False)",
        "serve": SERVE.format(path=str(write_settings(tmp_path, more))),
    }[what]
    watch = (
        "\nimport sys\nprint({'aiortc', 'aioice', 'av', 'nats', 'google.protobuf'} & set(sys.modules), file=sys.stderr)"
    )
    run = subprocess.run([sys.executable, "-c", code + watch], capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stderr
    assert run.stderr.splitlines()[-1] == "set()"
