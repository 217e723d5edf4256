"""ContainerEngine: Debian's podman in namespaces and cgroups of its own, on a host of a HostNetwork.

The engine reads the images of `harness.deployment.container_images`, and keeps everything else in the folder of the test.
No route leads out of its network. The end of its first process ends all containers, and with them their mounts and networks.
"""

import json
import os
import re
import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from harness.clients.operator import Answer, ask, parse_metrics
from harness.deployment.container_images import IMAGE_STORE
from harness.networks.host_network import HostNetwork
from harness.processes.formation import FORMED
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until

ENGINE, OUTSIDE = 1, 2
"""Hosts of the engine and of its clients."""
SITE = "call.local"
"""Host name of the engine. For the domain .local, Caddy signs a certificate itself instead of asking a public authority."""
COMMAND_SECONDS = 3 * TIMEOUT_SECONDS
MAX_PROCESSES = 32_768
"""Process limit of a container. Podman's default exceeds what root may set without CAP_SYS_RESOURCE."""
STRICT_ROOT = """
import json, sys
spec = json.load(sys.stdin)
if spec["root"].get("readonly"):
    added = [("tmpfs", folder) for folder in ("/run", "/tmp", "/var/tmp")]
    spec["mounts"] = [mount for mount in spec["mounts"] if (mount.get("type"), mount["destination"]) not in added]
json.dump(spec, sys.stdout)
"""
"""OCI hook that removes the writable folders that podman adds to a read-only root. Docker and Kubernetes add none."""


class ContainerEngine:
    """Running engine. Its containers are named as in `podman ps`."""

    def __init__(self, directory: Path, network: HostNetwork) -> None:
        self.directory, self._network = directory, network
        self.address = network.address(ENGINE)
        self.url = f"unix://{directory}/podman.sock"

    def podman(self, *arguments: str | Path, code: int = 0) -> str:
        return run_command(["podman", "--url", self.url, *arguments], code)

    def inspect(self, container: str) -> dict[str, Any]:
        return json.loads(self.podman("container", "inspect", container))[0]

    def address_of(self, container: str) -> str:
        (network,) = self.inspect(container)["NetworkSettings"]["Networks"].values()
        return network["IPAddress"]

    def log(self, container: str) -> str:
        command = ["podman", "--url", self.url, "logs", container]
        return subprocess.check_output(command, stderr=subprocess.STDOUT, text=True, timeout=COMMAND_SECONDS)

    def beside_containers(self) -> AbstractContextManager[None]:
        """Create this thread's sockets on the engine's host during the block, from where they reach unpublished ports."""
        return self._network.inside(ENGINE)

    def outside(self) -> AbstractContextManager[None]:
        """Create this thread's sockets on another host during the block, from where they reach only published ports."""
        return self._network.inside(OUTSIDE)

    def ask(self, address: str, path: str, method: str = "GET", body: object = None, token: str = "") -> Answer:
        """Send a request to the side port of the node with this address. The status is 0 until that port is open."""
        try:
            with self.beside_containers():
                return ask(f"http://{address}:7881", path, method, body, {"Authorization": f"Bearer {token}"})
        except OSError:
            return Answer(0, "")

    def poll_until_cluster(self, containers: Sequence[str], workers: int = 1) -> None:
        """Wait until the nodes in these containers are ready, and form one cluster."""
        addresses = [*map(self.address_of, containers)]

        def has_formed(address: str) -> bool:
            figures = parse_metrics(self.ask(address, "/metrics").text)
            has_links = figures.get("palaver_links_open") == len(addresses) * workers - 1
            return has_links and figures.get(FORMED) == 1 and self.ask(address, "/readyz").status == 200

        poll_until(lambda: all(map(has_formed, addresses)), lambda: "\n".join(map(self.log, containers)))


def run_command(command: Sequence[str | Path], code: int = 0, **options: Any) -> str:
    """Run a command and check its exit code. Return its stdout, and also its stderr if `code` is not 0."""
    result = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS, **options
    )
    assert result.returncode == code, f"{command}\n{result.stdout}{result.stderr}"
    return result.stdout + (result.stderr if code else "")


@contextmanager
def running_engine(directory: Path) -> Iterator[ContainerEngine]:
    """Run an engine during the block. `directory` needs a short path, because it holds a socket."""
    with ExitStack() as stack:
        network = stack.enter_context(closing(HostNetwork()))
        network.add(ENGINE)
        network.add(OUTSIDE)
        engine = ContainerEngine(directory, network)
        hierarchies = _find_hierarchies()
        cgroups = [stack.enter_context(_new_cgroup(parent)) for parent in hierarchies.values()]
        join = "".join(f"echo $$ > {cgroup}/cgroup.procs; " for cgroup in cgroups)
        namespaces = ("--mount", "--pid", "--uts", "--ipc", "--cgroup", "--mount-proc")
        process = subprocess.Popen(
            [
                *("sh", "-ec", f'{join}exec "$@"', "-", *network.command(ENGINE)),
                *("setpriv", "--pdeathsig", "KILL", "unshare", *namespaces, "--kill-child"),
                *("bash", Path(__file__).with_name("container_engine_boot.sh"), directory, *hierarchies),
            ],
            env={"PATH": os.environ["PATH"], "HOME": str(directory)} | _write_settings(directory, engine.address),
            stdin=subprocess.DEVNULL,
        )
        stack.enter_context(process)
        stack.callback(process.kill)
        poll_until(lambda: (directory / "podman.sock").exists() or process.poll() is not None)
        assert process.returncode is None, "the engine did not start"
        yield engine


def _write_settings(directory: Path, address: str) -> Mapping[str, str]:
    """Write the files of an engine, and return the variables that select them."""
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    hook = {"path": sys.executable, "args": [sys.executable, "-ISc", STRICT_ROOT]}
    files = {
        "hosts": f"127.0.0.1 localhost\n{address} {SITE}\n",
        "resolv.conf": "nameserver 127.0.0.1\n",  # refuses at once what podman's name server does not know
        "hooks/strict-root.json": json.dumps(
            {"version": "1.0.0", "hook": hook, "when": {"always": True}, "stages": ["precreate"]}
        ),
        "storage.conf": f"""
            [storage]
            driver = "overlay"
            graphroot = "{directory}/storage"
            runroot = "/run/containers"
            options.additionalimagestores = ["{IMAGE_STORE}"]
        """,
        "containers.conf": f"""
            [containers]
            default_ulimits = ["nofile={max_files}:{max_files}", "nproc={MAX_PROCESSES}:{MAX_PROCESSES}"]
            log_driver = "k8s-file"
            [engine]
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            hooks_dir = ["{directory}/hooks"]
            runtime = "crun"
            [network]
            network_backend = "netavark"
            network_config_dir = "{directory}/networks"
        """,
    }
    (directory / "hooks").mkdir()
    for name, text in files.items():
        (directory / name).write_text(text)
    return {"CONTAINERS_CONF": f"{directory}/containers.conf", "CONTAINERS_STORAGE_CONF": f"{directory}/storage.conf"}


def _find_hierarchies() -> dict[str, Path]:
    """Return the cgroup of this process in each hierarchy, by the hierarchy's mount as TYPE:TARGET:OPTIONS."""
    own = dict(re.findall(r"(?m)^\d+:([^:]*):/(.*)", Path("/proc/self/cgroup").read_text()))
    hierarchies = {}
    for target, kind, options in re.findall(r"(?m)^\S+ (\S+) (cgroup2?) (\S+)", Path("/proc/mounts").read_text()):
        controllers = "" if kind == "cgroup2" else next(names for names in own if f",{names}," in f",{options},")
        hierarchies[f"{kind}:{target}:{options}"] = Path(target, own[controllers])
    return hierarchies


@contextmanager
def _new_cgroup(parent: Path) -> Iterator[Path]:
    """Create a cgroup below that of the test, whose limits then still apply. Remove it when its processes have ended."""
    cgroup = Path(tempfile.mkdtemp(prefix="palaver-", dir=parent))

    def remove() -> bool:
        with suppress(OSError):
            for folder, _, _ in os.walk(cgroup, topdown=False):
                Path(folder).rmdir()
        return not cgroup.exists()

    try:
        for name in ("cpuset.cpus", "cpuset.mems"):  # in cgroup v1, a new cpuset is empty and accepts no process
            if (parent / name).exists() and (cgroup / name).exists():
                (cgroup / name).write_text((parent / name).read_text())
        yield cgroup
    finally:
        poll_until(remove, f"the processes in {cgroup} end")
