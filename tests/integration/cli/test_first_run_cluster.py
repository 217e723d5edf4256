"""After the first `make run`, a node of a cluster beyond loopback builds the full core, and then starts.

The commands and tools/install.py are the real ones. A script replaces cargo, and delivers the libraries of this source tree.
"""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from harness.clients.operator import ask
from harness.networks.ports import free_port
from harness.processes.command import clean_environ
from harness.processes.process import TOLERATES_STALLS, NodeProcess, dev_command, write_settings
from harness.releases.first_run import FreshClone
from harness.suite.suites import for_soak
from harness.suite.waiting import poll_until
from palaver.cli.native_build import ENGINE
from palaver.core import _native

CARGO = f"""#!/bin/sh
[ "$1" = --version ] && exec echo cargo 1.999
echo "$3" >> cargo.log
mkdir -p "$5/$3/examples"
ln -s "{_native.__file__}" "$5/$3/lib_native.so"
ln -s "{ENGINE}" "$5/$3/examples/lib_engine.so"
"""
ENDLESS_CARGO = """#!/bin/sh
[ "$1" = --version ] && exec echo cargo 1.999
sleep 600 &
echo $! > compiler.pid
wait
"""
WITHOUT_CONSENSUS = """
import os, palaver.core._native as core
core.HAS_CONSENSUS = not os.path.islink(core.__file__)
"""
"""Start-up module that makes the core lack consensus, until the installer has replaced the link to the core by a copy."""


def prepare_node(tmp_path: Path, cargo: str, command: str = "dev"):
    """Create a clone whose core lacks consensus, and return the command line and environment of a node that needs it."""
    clone = FreshClone(tmp_path)
    (tmp_path / "bin/cargo").write_text(cargo)
    (tmp_path / "python/first_core.py").write_text(WITHOUT_CONSENSUS)
    (paths,) = tmp_path.glob(".venv/lib/python*/site-packages/palaver.pth")
    paths.write_text(f"{paths.read_text()}import first_core\n")
    # The installer must replace a link in the clone, and not the core of this source tree.
    core = tmp_path / "python/palaver/core"
    entries = [*core.resolve().iterdir()]
    core.unlink()
    core.mkdir()
    for entry in entries:
        (core / entry.name).symlink_to(entry)

    # A wildcard address counts as beyond loopback.
    settings = ("enabled=true", "host=0.0.0.0", "advertise=127.0.0.1", f"secret={'a secret of the cluster ' * 2}")
    flags = [part for setting in settings for part in ("--set", f"cluster.{setting}")]
    flags += ("--gossip-port", str(port := free_port()), "--join", f"127.0.0.1:{port}")
    line = dev_command(tmp_path / "state", *flags, "--set", "media.embedded=false", python=clone.python)
    if command == "serve":
        line[line.index("dev") : line.index("dev") + 1] = "serve", "--config", write_settings(tmp_path)
    return line, clean_environ(PATH=f"{tmp_path / 'bin'}:{os.environ['PATH']}", PYTHONPATH="", **TOLERATES_STALLS)


@pytest.mark.parametrize("command", ["dev", *for_soak("serve")])
def test_node_of_a_cluster_beyond_loopback_builds_the_full_core_once_and_starts(tmp_path: Path, command: str) -> None:
    line, environment = prepare_node(tmp_path, CARGO, command)
    with NodeProcess(line, environment=environment) as node:
        assert ask(node.http, "/readyz") == (200, "ok\n")
        node.stop()
        assert "needs the full native core" in node.ended()[1]
    assert (tmp_path / "cargo.log").read_text() == "release\n"


def has_ended(pid: str) -> bool:
    try:
        return not Path("/proc", pid, "cmdline").read_text()
    except OSError:
        return True


@pytest.mark.parametrize("signal_name", ["SIGTERM", *for_soak("SIGINT", "SIGKILL")])
def test_build_of_the_full_core_stops_with_its_node(tmp_path: Path, signal_name: str) -> None:
    line, environment = prepare_node(tmp_path, ENDLESS_CARGO)
    compiler = tmp_path / "compiler.pid"
    with subprocess.Popen(line, env=environment) as node:
        try:
            poll_until(lambda: compiler.exists() and compiler.read_text())
        finally:
            node.send_signal(signal.Signals[signal_name])
    poll_until(lambda: has_ended(compiler.read_text().strip()))
