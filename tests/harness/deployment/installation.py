"""Installation: one node as users have it, on a Machine with the unchanged files of deploy/systemd and default timers.

PALAVER_WHEEL may name a wheel, as `make release-check` does. The manual's commands then install conda-forge's Python, and
that wheel with the newest dependencies that it allows. Otherwise scripts stand for `micromamba` and `pip`, and the service
runs this source tree.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from harness.deployment.machine import SOURCE_TREE_INSTALLER, Machine, running_machine
from harness.networks.host_network import HostNetwork
from harness.networks.namespaces import machine_network
from harness.programs.manual import ROOT, code_blocks
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore
from harness.suite.waiting import TIMEOUT_SECONDS

NODE, OUTSIDE = 1, 2
"""Hosts of the node, and of its clients and its store."""
EXTRAS = "s3"
RECORDINGS = "/var/lib/palaver/recordings"
PALAVER = "CREDENTIALS_DIRECTORY=/etc/palaver/secrets PALAVER_STATE_DIR=/var/lib/palaver /opt/palaver/bin/palaver"
"""Command with the variables that the manual names for the service."""
INSTALL_SECONDS = 5 * TIMEOUT_SECONDS
OFFLINE_INSTALLERS = {
    "/usr/local/bin/micromamba": '#!/bin/sh\nexec /packages/micromamba "$@"\n',
    "/etc/conda/.condarc": "offline: true\npkgs_dirs: [/packages/conda]\n",
    "/etc/pip.conf": "[global]\nno-index = true\nfind-links = /packages\n",
}
"""Files with which the real micromamba and pip on a machine install what `download_packages` has downloaded."""


class Installation:
    """Running service, with a store for its recordings. Clients of the test connect to `url`."""

    def __init__(self, machine: Machine, store: ObjectStore, network: HostNetwork) -> None:
        self.machine, self.store = machine, store
        self.url = f"ws://{network.address(NODE)}:7880/v1"
        self._settings: Mapping[str, object] | None = None

    async def configure(self, settings: Mapping[str, object]) -> None:
        """Add settings by their dotted names to those for recordings, in place of earlier ones. A change restarts the service."""
        if settings == self._settings:
            return
        self._settings = settings
        recording = {
            "folder": RECORDINGS,
            "s3_bucket": BUCKET,
            "s3_endpoint": self.store.url,
            "s3_access_key": ACCESS_KEY,
        }
        values = {f"recording.{name}": value for name, value in recording.items()} | dict(settings)
        text = "\n".join(f"{name} = {json.dumps(value)}" for name, value in values.items())
        await self.machine.run(f"echo {shlex.quote(text)} > /etc/palaver/palaver.toml; systemctl restart palaver")

    async def token(self, identity: str, room: str) -> str:
        command = f"{PALAVER} token --room {room} --identity {identity} --config /etc/palaver/palaver.toml"
        return (await self.machine.run(command)).strip()

    async def ask(self, path: str, method: str = "GET", body: object = None) -> Any:
        """Call the admin API on the machine, and return the JSON of its answer, which may be an error."""
        authorization = '"Authorization: Bearer $(cat /etc/palaver/secrets/http.admin_token)"'
        data = "" if body is None else f"--json {shlex.quote(json.dumps(body))}"
        url = shlex.quote(f"http://127.0.0.1:7881{path}")
        return json.loads(await self.machine.run(f"curl -sS -H {authorization} -X {method} {data} {url}"))


def drop_ins() -> list[str]:
    """Return the manual's commands that open the service's port to other machines, and that share the certificate's files."""
    return re.findall(r"(?:^ {6}\S.*\n)+", (ROOT / "docs/deploying.md").read_text(), re.MULTILINE)[:2]


def download_packages(wheel: Path, folder: Path) -> None:
    """Put micromamba, the manual's Python, a wheel and its newest dependencies into a folder. A machine has no internet."""
    micromamba = shutil.which("micromamba")
    assert micromamba, "the installation of a wheel needs micromamba"
    shutil.copy(micromamba, folder)
    (install,) = code_blocks("docs/deploying.md", "sh", "As a service")
    (create,) = re.findall(r"^micromamba create .*", install, re.MULTILINE)
    variables = os.environ | {"CONDA_PKGS_DIRS": str(folder / "conda")}
    with machine_network(), TemporaryDirectory() as scratch:
        prefix = f"{scratch}/python"
        subprocess.run([*create.replace("/opt/palaver", prefix).split(), "--quiet"], env=variables, check=True)
        subprocess.run([f"{prefix}/bin/pip", "download", "--quiet", "--dest", folder, f"{wheel}[{EXTRAS}]"], check=True)


def prepare_packages(folder: Path) -> dict[str, str]:
    """Create the folder that a machine mounts at /packages, with a wheel. Return the files with which the machine installs it."""
    folder.mkdir(parents=True)
    if wheel := os.environ.get("PALAVER_WHEEL"):
        download_packages(Path(wheel), folder)
        return dict(OFFLINE_INSTALLERS)
    (folder / "palaver_rtc-source.whl").touch()
    return dict(SOURCE_TREE_INSTALLER)


@asynccontextmanager
async def running_installation(directory: Path) -> AsyncIterator[Installation]:
    """Install and start the service as the manual says. During the block, this thread's sockets are on the host OUTSIDE."""
    packages = directory / "packages"
    files = prepare_packages(packages)
    async with AsyncExitStack() as stack:
        network = stack.enter_context(closing(HostNetwork()))
        network.add(NODE)
        network.add(OUTSIDE)
        machine = await stack.enter_async_context(
            running_machine(network.command(NODE), directory / "machine", files, f"{packages}:/packages:rw")
        )
        (install,) = code_blocks("docs/deploying.md", "sh", "As a service")
        await machine.run(f"cd /clone; cp /packages/palaver_rtc-*.whl .\n{install}", seconds=INSTALL_SECONDS)
        await machine.run(f"/opt/palaver/bin/pip install 'palaver-rtc[{EXTRAS}]'", seconds=INSTALL_SECONDS)
        await machine.run(drop_ins()[0])
        await machine.run(f"echo {SECRET_KEY} > /etc/palaver/secrets/recording.s3_secret")
        stack.enter_context(network.inside(OUTSIDE))
        store = stack.enter_context(ObjectStore(directory / "store", network.address(OUTSIDE)).running())
        yield Installation(machine, store, network)
