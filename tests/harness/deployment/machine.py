"""Machine: a container with a real systemd on a host of a HostNetwork, for commands that the manual runs as root.

A machine sees this computer's /etc and /usr through an overlay in memory, and has a cgroup below that of the test. The Python of
the tests and this source tree are mounted below /opt/tests, because the sandbox of a service hides /root, /home and /tmp.
The shipped files are in /clone/deploy.
"""

import asyncio
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.deployment.service import ONE_SERVER_UNIT
from harness.processes.clock_ahead import build_clock_library
from harness.programs.manual import ROOT
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

PYTHON = (
    "env LD_LIBRARY_PATH=/opt/tests/python/lib PYTHONPATH=/opt/tests/source:/opt/tests/packages "
    f"/opt/tests/python/bin/python{sysconfig.get_python_version()}"
)
"""Command that runs the Python of the tests on a machine."""
SYSTEM_AUTHORITIES = "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt"
"""Variable that programs other than `palaver` need in order to trust the authorities of a machine."""
SOURCE_TREE_INSTALLER = {
    "/usr/local/bin/micromamba": '#!/bin/sh\n[ "$1" = update ] || cp -r /opt/tests/venv "$4"\n',
    "/opt/tests/venv/bin/pip": '#!/bin/sh\n[ "${2%.whl}" = "$2" ] || [ -f "$2" ]\n',
    "/opt/tests/venv/share/palaver/palaver@.service": ONE_SERVER_UNIT.read_text(),
    "/opt/tests/venv/bin/python": f'#!/bin/sh\nexec {PYTHON} "$@"\n',
    "/opt/tests/venv/bin/palaver": f'#!/bin/sh\nexec {PYTHON} -P -m palaver "$@"\n',
}
"""Files with which `micromamba create` and `pip install` on a machine give the Python of the tests and this source tree."""
MOUNTS = (
    f"{sys.base_prefix}:/opt/tests/python:ro",
    f"{sysconfig.get_path('purelib')}:/opt/tests/packages:ro",
    f"{ROOT}/python:/opt/tests/source:ro",
    f"{ROOT}/deploy:/clone/deploy:ro",
)
SEARCH_PATH = "/usr/local/bin:/usr/sbin:/usr/bin"


def _own_cgroup() -> Path | None:
    """Return the folder of this process in the cgroup v2 hierarchy, if the process may create cgroups there."""
    mount = re.search(r"^\S+ (\S+) cgroup2 rw", Path("/proc/mounts").read_text(), re.MULTILINE)
    own = re.search(r"^0::/(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    return Path(mount[1], own[1]) if mount and own and os.access(Path(mount[1], own[1]), os.W_OK) else None


def missing_for_machines() -> str:
    """Return why this computer cannot run machines, or "" if it can."""
    is_possible = shutil.which("systemctl") and shutil.which("nginx") and _own_cgroup()
    return "" if is_possible else "needs Debian's systemd and nginx, and a writable cgroup v2"


def needs_machines() -> pytest.MarkDecorator:
    reason = missing_for_machines()
    return pytest.mark.skipif(bool(reason), reason=reason)


class Machine:
    """One shell of root on a machine. Variables and the working directory persist between scripts."""

    def __init__(self, shell: asyncio.subprocess.Process, home: Path) -> None:
        self._shell = shell
        self.home = home
        """Folder of this computer that is the machine's /root."""

    async def run(self, script: str, until: str = "end of the script", seconds: float = TIMEOUT_SECONDS) -> str:
        """Run a script until it ends or prints `until`, and return its output. Raise AssertionError if a command fails."""
        assert self._shell.stdin and self._shell.stdout
        self._shell.stdin.write(f"{{ {script}\n}} </dev/null\n[ $? = 0 ]; echo end of the script\n".encode())
        output = ""
        async with asyncio.timeout(seconds):
            while line := (await self._shell.stdout.readline()).decode():
                print(f"{self.home.name}: {line}", end="")
                if until in line:
                    return output + line.partition(until)[0]
                output += line
        raise AssertionError(f"a command failed on {self.home.name}:\n{script}\n{output}")

    async def put_clock_ahead(self, seconds: int) -> None:
        """Put the wall clock ahead for all programs that start on this machine from now on."""
        name = build_clock_library(self.home, seconds).name
        await self.run(f"install -D -t /usr/local/lib /root/{name}; echo /usr/local/lib/{name} > /etc/ld.so.preload")

    @property
    def log(self) -> str:
        """Output of all services."""
        return (self.home / "services.log").read_text()


@asynccontextmanager
async def running_machine(
    on_host: Iterable[str], home: Path, files: Mapping[str, str], *mounts: str
) -> AsyncIterator[Machine]:
    """Run a machine during the block, and then kill its processes.

    `on_host` comes from `HostNetwork.command`. `files` has the contents of additional files by absolute path, and `mounts`
    the form that machine_boot.sh describes.
    """
    for name, text in files.items():
        path = home / f".files{name}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755 if text.startswith("#!") else 0o644)
    (home / ".root").mkdir()
    (home / "services.log").touch()
    cgroup = Path(tempfile.mkdtemp(prefix="palaver-", dir=_own_cgroup()))
    cgroup.chmod(0o755)
    namespaces = ("--mount", "--pid", "--uts", "--ipc", "--cgroup")
    boot = await asyncio.create_subprocess_exec(
        *("sh", "-ec", f'echo $$ > {cgroup}/cgroup.procs; exec "$@"', "-", *on_host),
        *("setpriv", "--pdeathsig", "KILL", "unshare", *namespaces, "--kill-child"),
        *("bash", Path(__file__).with_name("machine_boot.sh"), home / ".root", home / ".files"),
        *(f"{home}:/root:rw", *MOUNTS, *mounts),
        stdin=subprocess.DEVNULL,
    )
    processes = [boot]

    def booted_systemd() -> str | None:
        assert boot.returncode is None, "the machine did not boot"
        scope = cgroup / "init.scope/cgroup.procs"
        pids = set(scope.read_text().split() if scope.exists() else ()) - {str(boot.pid)}
        return next((pid for pid in pids if Path(f"/proc/{pid}/root/run/systemd/private").exists()), None)

    try:
        shell = await asyncio.create_subprocess_exec(
            *("nsenter", "--target", await wait_until(booted_systemd), "--net", *namespaces, "bash", "-e"),
            env={"PATH": SEARCH_PATH, "HOME": "/root", "LANG": "C.UTF-8"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        processes.append(shell)
        machine = Machine(shell, home)
        await machine.run("cd")
        yield machine
    finally:
        (cgroup / "cgroup.kill").write_text("1")
        for process in processes:
            await process.communicate()
        await wait_until(lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
        for folder, _, _ in os.walk(cgroup, topdown=False):
            Path(folder).rmdir()
        print(f"services of {home.name}:\n{(home / 'services.log').read_text()}")
