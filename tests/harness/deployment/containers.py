"""Containers without an engine: commands in namespaces of their own, with a host name, DNS records and the image's variables.

A container's root has this machine's /usr, the Python of the tests and this source tree in place of the image. Volumes are
folders of the test, and a hosts file replaces the name server. tests/test_containers.py runs the real image.
"""

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from harness.clients.operator import OPERATOR, Answer, ask, parse_metrics
from harness.networks.host_network import HostNetwork
from harness.processes.command import clean_environ
from harness.processes.formation import FORMED
from harness.processes.process import TOLERATES_STALLS
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until

DEPLOY = Path(__file__).parents[3] / "deploy"
STATE = "/var/lib/palaver"
IMAGE_COMMAND = ("palaver", "serve", "--config", "/etc/palaver/palaver.toml")
IMAGE_VARIABLES = {"PALAVER_STATE_DIR": STATE, "CREDENTIALS_DIRECTORY": "/run/secrets"}
IMAGE_USER = "10001:10001"
ENTER_SCRIPT = Path(__file__).with_name("container_enter.sh")
SYSTEM_FOLDERS = sorted({"/usr", "/etc/ssl", sys.base_prefix, sys.prefix, str(DEPLOY.parent / "python")})


class Container:
    def __init__(self, platform: Platform, name: str, host: int) -> None:
        self.name, self.host, self.address = name, host, platform.network.address(host)
        self._platform = platform
        self.state = platform.directory / name
        self.create_state()
        self.user = IMAGE_USER
        """User of the commands, as UID:GID."""
        self.has_read_only_root = False
        self.mounts = {STATE: self.state}
        """Writable folder of the test by path in the container."""
        self.read_only_mounts = {"/etc/palaver": DEPLOY / "container", "/run/secrets": platform.secrets}
        self.variables: dict[str, str] = {}
        self.headers = OPERATOR
        self.log = platform.directory / f"{name}.log"
        self.process: subprocess.Popen[bytes] | None = None

    def create_state(self) -> None:
        """Create an empty volume for the state directory, with the owner and the mode that the image gives it."""
        self.state.mkdir(0o700)
        os.chown(self.state, *map(int, IMAGE_USER.split(":")))

    def _prepare(self, command: Sequence[str]) -> dict[str, Any]:
        directory = self._platform.directory
        read_only = {folder: Path(folder) for folder in SYSTEM_FOLDERS} | self.read_only_mounts
        read_only |= {"/etc/hosts": directory / "hosts", "/opt/bin": directory / "bin"}
        mounts = [f"{source}:{target}:ro" for target, source in read_only.items()]
        mounts += [f"{source}:{target}:rw" for target, source in self.mounts.items()]
        root = (directory / "root", "ro" if self.has_read_only_root else "rw", self.user)
        enter = ("unshare", "--mount", "--uts", "bash", ENTER_SCRIPT, *root, *mounts, "--")
        system = clean_environ(PATH=f"/opt/bin:{os.environ['PATH']}", HOME="/", HOSTNAME=self.name, RESOLV_MULTI="on")
        return {
            "args": [*self._platform.network.command(self.host), *enter, *command],
            "env": system | TOLERATES_STALLS | IMAGE_VARIABLES | self.variables,
        }

    def run(self, *command: str, code: int = 0) -> str:
        """Run a command, check its exit code, and return its output."""
        result = subprocess.run(**self._prepare(command), capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def start(self, command: Sequence[str] = IMAGE_COMMAND) -> None:
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(**self._prepare(command), stdout=log, stderr=log)

    def ask(self, path: str, method: str = "GET", body: Any = None) -> Answer:
        """Send a request to the side port. The status is 0 until that port is open."""
        assert self.process is not None and self.process.poll() is None, self.log.read_text()
        try:
            with self._platform.network.inside(self.host):
                return ask("http://127.0.0.1:7881", path, method, body, self.headers)
        except OSError:
            return Answer(0, "")

    def has_formed(self, processes: int) -> bool:
        """Return whether the node is ready, in a cluster of this number of processes."""
        figures = parse_metrics(self.ask("/metrics").text)
        is_complete = figures.get(FORMED) == 1 and figures.get("palaver_links_open", 0) == processes - 1
        return is_complete and self.ask("/readyz").text == "ok\n"


class Platform:
    """Containers in one network, which share a folder of secrets and their DNS records."""

    def __init__(self, directory: Path, network: HostNetwork) -> None:
        self.directory, self.network = directory, network
        self.containers: list[Container] = []
        self.secrets = directory / "secrets"
        self.secrets.mkdir()
        (directory / "root").mkdir()
        program = directory / "bin/palaver"
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh\nexec {sys.executable} -m palaver.cli "$@"\n')
        program.chmod(0o755)
        self.publish({})

    def add(self, name: str) -> Container:
        self.network.add(host := len(self.containers) + 1)
        self.containers.append(Container(self, name, host))
        return self.containers[-1]

    def publish(self, records: Mapping[str, Sequence[str]]) -> None:
        """Replace all DNS records by these addresses for each name."""
        lines = (f"{address} {name}\n" for name, addresses in records.items() for address in addresses)
        (self.directory / "hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))

    def add_ipv6(self, container: Container) -> str:
        address = f"fd77::{container.host}"
        self.network.run(container.host, "ip -batch -", f"address add {address}/64 dev eth0 nodad")
        return address

    def add_second_network(self, container: Container) -> str:
        """Connect a container to a network that has its default route, but no other container. Return its address there."""
        prefix = f"10.1.{container.host}"
        commands = ("link add eth1 type veth peer name unplugged", "link set unplugged up", "link set eth1 up")
        addressing = (f"address add {prefix}.2/24 dev eth1", f"route add default via {prefix}.1")
        self.network.run(container.host, "ip -batch -", *commands, *addressing)
        return f"{prefix}.2"


def stop(*containers: Container) -> None:
    """Send SIGTERM to all these containers, and wait for their end."""
    processes = [container.process for container in containers if container.process is not None]
    for process in processes:
        process.terminate()
    try:
        for process in processes:
            process.wait(TIMEOUT_SECONDS)
    finally:
        for process in processes:
            process.kill()


def poll_until_cluster(containers: Sequence[Container], processes: int = 0) -> None:
    """Wait until these containers are ready, and form one cluster. With workers, give the total number of `processes`."""
    poll_until(
        lambda: all(container.has_formed(processes or len(containers)) for container in containers),
        lambda: "\n".join(f"{node.name}: {node.ask('/readyz')}\n{node.log.read_text()[-3000:]}" for node in containers),
    )


def advised_force_leave(container: Container, *missing: Container) -> list[str]:
    """Wait until the node's log advises the removal of these voters, and return that command."""
    command = ["palaver", "force-leave", *(other.name for other in missing)]
    poll_until(lambda: f"`{' '.join(command)}`" in container.log.read_text(), container.log.read_text)
    return command


@contextmanager
def container_platform(directory: Path) -> Iterator[Platform]:
    with closing(HostNetwork()) as network:
        platform = Platform(directory, network)
        try:
            yield platform
        finally:
            stop(*platform.containers)
