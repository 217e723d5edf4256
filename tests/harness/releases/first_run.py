"""Source tree as the first `make run` leaves it: without the native media engine, which appears when a test says so.

The nodes and tools/install.py are the real ones. A script replaces cargo, whose build takes minutes, and delivers the engine of
this source tree.
"""

import os
import shutil
import subprocess
import sysconfig
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.clients.operator import ask
from harness.processes.command import clean_environ
from harness.processes.process import TOLERATES_STALLS, NodeProcess, dev_command
from palaver.cli.native_build import ENGINE
from palaver.server import make_token

ROOT = Path(__file__).parents[3]
CARGO = """#!/bin/sh
[ "$1" = --version ] && exec echo cargo {version}
while read -r line; do
    case "$line" in
        finish) mkdir -p "$5/$3/examples" && exec ln -s "{engine}" "$5/$3/examples/lib_engine.so";;
        fail) echo "error: linker cc not found"; exit 101;;
        *) echo "$line";;
    esac
done < "$0.commands"
"""


class DevNode(NodeProcess):
    """Running `palaver dev` with the addresses and keys of its welcome text."""

    @property
    def livekit_url(self) -> str:
        return str(self.where["livekit"]["LIVEKIT_URL"])

    def demo_token(self, identity: str) -> str:
        keys = self.where["livekit"]
        return make_token(keys["LIVEKIT_API_KEY"], keys["LIVEKIT_API_SECRET"], identity, "demo")

    def get(self, path: str) -> Any:
        return ask(self.http, path, headers={"Authorization": f"Bearer {self.where['adminToken']}"}).json

    @property
    def cluster_nodes(self) -> list[dict[str, Any]]:
        """Rows of the admin API for all nodes that this node reaches."""
        return list(self.get("/v1/nodes?cluster=true")["about"])

    @property
    def has_switched(self) -> bool:
        return bool(self.logged("the native media engine is built, and this node now uses it"))


class FreshClone:
    """Links to the package except its engine, with an installer and a virtual environment of their own."""

    def __init__(self, root: Path, cargo_version: str = "1.999") -> None:
        self.root = root
        self.python = root / ".venv/bin/python"
        for name in ("tools/install.py", "Cargo.toml", "rust/media/Cargo.toml"):
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, root / name)
        for folder in ("python/palaver", "python/palaver/media"):
            (root / folder).mkdir(parents=True)
            for entry in (ROOT / folder).iterdir():
                if entry not in (ENGINE, ENGINE.parent):
                    (root / folder / entry.name).symlink_to(entry)
        venv.create(root / ".venv", symlinks=True)
        (packages,) = root.glob(".venv/lib/python*/site-packages")
        (packages / "palaver.pth").write_text(f"{root / 'python'}\n{sysconfig.get_path('purelib')}\n")
        cargo = root / "bin/cargo"
        cargo.parent.mkdir()
        cargo.write_text(CARGO.format(version=cargo_version, engine=ENGINE))
        cargo.chmod(0o755)
        self._commands = root / "bin/cargo.commands"
        os.mkfifo(self._commands)
        self._environment = clean_environ(
            PATH=f"{cargo.parent}:{os.environ['PATH']}", PYTHONPATH="", **TOLERATES_STALLS
        )

    def tell_cargo(self, line: str) -> None:
        """Make the running build print a line, or end with "finish" or "fail". Only works while a node runs."""
        with self._commands.open("w") as commands:
            commands.write(f"{line}\n")

    def show_progress(self, done: int, total: int) -> None:
        self.tell_cargo(f"    Building [=====>     ] {done}/{total}: str0m")

    @contextmanager
    def make_engine(self) -> Iterator[None]:
        """Run the command of `make engine`. The block must let the build finish."""
        command = [self.python, self.root / "tools/install.py", self.root / ".venv", "--core", "engine"]
        with subprocess.Popen(command, env=self._environment) as build:
            try:
                yield
            except BaseException:
                build.kill()
                raise
        assert build.returncode == 0

    @contextmanager
    def node(self, *flags: str) -> Iterator[DevNode]:
        """Run `palaver dev` on free ports during the block."""
        settings = ("--set", "media.port=0", "--set", "log.format=json")
        command = dev_command(self.root / "state", *settings, *flags, python=self.python)
        with (
            self._commands.open("r+b", buffering=0),  # keeps the commands until cargo reads them
            DevNode(command, environment=self._environment) as node,
        ):
            yield node
