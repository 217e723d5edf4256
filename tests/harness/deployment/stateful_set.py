"""StatefulSet: the pods of the Helm chart as processes in network namespaces, without Kubernetes.

Commands, variables, volumes, the hook before a stop and the grace period come from the rendered chart. Each start of a pod has
a new address and boot id. A volume is a folder whose path replaces the mount path, and DNS is each pod's own /etc/hosts.
"""

import asyncio
import os
import re
import shutil
import signal
import sqlite3
import ssl
import subprocess
import sys
import time
import uuid
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple

import aiohttp
import trustme

from harness.clients.operator import ADMIN_TOKEN, OPERATOR, Answer, parse_metrics
from harness.deployment import chart
from harness.deployment.pod_proxies import Ingress, Sidecar
from harness.deployment.pod_volume import DiskFault, PodVolume
from harness.histories.history import Partition
from harness.networks.host_network import HostNetwork
from harness.processes.clock_ahead import clock_environment
from harness.processes.formation import FORMED
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tls import trusting
from harness.suite.uses import require
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.cluster.membership.authority import Authority

OUTSIDE_HOST: Final = 250
"""Host of the clients, the ingress and the NATS server."""
GATEWAY_PORT, HTTP_PORT = 7880, 7881
RELEASE: Final = chart.RELEASE["Name"]
SERVICE: Final = f"{RELEASE}-nodes.{chart.RELEASE['Namespace']}.svc"
PROGRAMS: Final = Path(sys.executable).parent
IMAGE_VARIABLES: Final = {"PALAVER_STATE_DIR": "/var/lib/palaver"}
"""Variables of deploy/Containerfile that the chart relies on."""
ENTER_POD: Final = """
hostname "$HOSTNAME"
mount --bind "$0/hosts" /etc/hosts
mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf
mount --bind "$0/boot_id" /proc/sys/kernel/random/boot_id
exec "$@"
"""
"""Script that runs a command with a pod's name and files, in mount and UTS namespaces of its own."""
HOSTS_BYTES: Final = 2048
"""Fixed size of a pod's /etc/hosts. One write replaces the content, so that no lookup finds an empty file."""
PROBE_SECONDS: Final = 0.5


class Layout(NamedTuple):
    """Values with which the chart is installed."""

    machines: int
    partition: Partition = "serve"
    workers: int = 1
    over_nats: bool = False

    def __str__(self) -> str:
        return f"{self.machines}-{self.partition}{'-workers' * (self.workers > 1)}{'-nats' * self.over_nats}"


@dataclass(eq=False)
class Pod:
    """One start of a pod."""

    name: str
    host: int
    address: str
    directory: Path
    dns_answer: Collection[str] | None = None
    """Addresses that the pod gets for the headless service in place of the current ones. Empty if lookups fail."""
    process: subprocess.Popen[bytes] | None = None
    sidecar: Sidecar | None = None
    port_opened: asyncio.Event = field(default_factory=asyncio.Event)
    is_ready: bool = False
    is_terminating: bool = False

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def url(self) -> str:
        return f"ws://{self.address}:{GATEWAY_PORT}/v1"

    def has_member(self, member: str) -> bool:
        """Return whether a member's name is that of the pod or of one of its workers."""
        return member == self.name or member.startswith(f"{self.name}-")


@asynccontextmanager
async def stateful_set(directory: Path, layout: Layout, *, has_sidecars: bool = False) -> AsyncIterator[StatefulSet]:
    """Install the chart without starting a pod. The calling thread is on `OUTSIDE_HOST` during the block."""
    require("default_timeouts")
    async with AsyncExitStack() as stack:
        network = HostNetwork()
        stack.callback(network.close)
        network.add(OUTSIDE_HOST)
        cluster = StatefulSet(directory, layout, network, stack, has_sidecars)
        stack.enter_context(network.inside(OUTSIDE_HOST))
        await cluster.open()
        yield cluster


class StatefulSet:
    """Pods by name, with their volumes, DNS, network and ingress. Nothing restarts by itself."""

    def __init__(
        self, directory: Path, layout: Layout, network: HostNetwork, stack: AsyncExitStack, has_sidecars: bool
    ) -> None:
        self.directory = directory
        self.layout = layout
        self.pods: dict[str, Pod] = {}
        self.variables: dict[str, str] = {}
        """Environment variables that override those of the chart in pods that start from now on."""
        self.ticket_seconds: dict[str, int] = {}
        """Lifetime of the ticket for the next start of a pod, by name, in place of the chart's hundred years."""
        self.clock_shift_seconds = 0
        self.steps: list[tuple[float, str]] = []
        self._network = network
        self._stack = stack
        self._has_sidecars = has_sidecars
        self._volumes: dict[str, PodVolume] = {}
        self._hosts = count(1)
        self._began = time.monotonic()
        self._outside = network.address(OUTSIDE_HOST)
        self._certificates = trustme.CA()
        self.url = f"wss://{self._outside}/v1"
        self.trust = trusting(self._certificates)
        self._certificates.cert_pem.write_to_path(directory / "ca.pem")
        self.variables["SSL_CERT_FILE"] = str(directory / "ca.pem")
        Authority.create(directory / "authority", "palaver")
        _write_files(directory / "credentials", {f"auth.keys.{KEY_ID}": SECRET, "http.admin_token": ADMIN_TOKEN})
        self.render(layout.machines)

    def render(self, replicas: int) -> None:
        """Render the chart for the pods that start from now on."""
        layout = self.layout = self.layout._replace(machines=replicas)
        settings = [f'rooms.partition = "{layout.partition}"']
        if layout.workers > 1:
            settings.append(f"gateway.workers = {layout.workers}")
        if layout.over_nats:
            settings.append(f'cluster.nats = "nats://{self._outside}:4222"')
        values = {"host": self._outside, "replicas": replicas, "expectedMachines": replicas, "nats": layout.over_nats}
        objects = chart.render(values | {"settings": "\n".join(settings), "trustedProxies": [self._outside]})
        self._spec = objects["StatefulSet", RELEASE]["spec"]["template"]["spec"]
        (self._container,) = self._spec["containers"]
        _write_files(self.directory / "settings", objects["ConfigMap", RELEASE]["data"])

    async def open(self) -> None:
        self._http = await self._stack.enter_async_context(aiohttp.ClientSession(headers=OPERATOR))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._certificates.issue_cert(self._outside).configure_cert(tls)
        ingress = Ingress(
            lambda: [
                (pod.address, GATEWAY_PORT) for pod in self.pods.values() if pod.is_ready and not pod.is_terminating
            ]
        )
        await ingress.listen(self._outside, tls)
        self._stack.push_async_callback(ingress.close)
        if self.layout.over_nats:
            command = ("nats-server", "--addr", self._outside, "--log", self.directory / "nats.log")
            self._stack.callback(self._stack.enter_context(subprocess.Popen(command)).kill)

    def now(self) -> float:
        return time.monotonic() - self._began

    def log(self, text: str) -> None:
        """Record a step, with the time of day by which to find the step in the logs of the nodes."""
        self.steps.append((self.now(), f"{time.strftime('%H:%M:%S', time.gmtime())} {text}"))

    # --- pods ---

    async def create(self, name: str, dns_answer: Collection[str] | None = None) -> Pod:
        """Run the init containers of a pod, and start its node without waiting for the node."""
        assert name not in self.pods
        host = next(self._hosts)
        pod = Pod(name, host, self._network.address(host), self.directory / f"pods/{name}.{host}", dns_answer)
        _write_files(pod.directory, {"hosts": "", "nsswitch.conf": "hosts: files\n", "boot_id": f"{uuid.uuid4()}\n"})
        await asyncio.to_thread(self._network.add, host)
        if self._has_sidecars:
            pod.sidecar = Sidecar(self._network, host)
            self._stack.push_async_callback(pod.sidecar.close)
            await pod.sidecar.listen()
        self.pods[name] = pod
        self._publish_addresses()
        await self._invite(pod)
        with (pod.directory / "log").open("wb") as log:
            process = subprocess.Popen(
                **self._invocation(pod, self._container, _command_of(self._container)), stdout=log
            )
        pod.process = self._stack.enter_context(process)
        self._stack.callback(self._signal, pod, signal.SIGKILL)
        self._stack.callback(process.kill)
        self._stack.callback(asyncio.create_task(self._probe_readiness(pod)).cancel)
        self.log(f"{name} starts at {pod.address}" + ("" if dns_answer is None else f", DNS answers {[*dns_answer]}"))
        return pod

    async def _invite(self, pod: Pod) -> None:
        """Run the init containers, which save a new invitation in the state directory."""
        for container in self._spec["initContainers"]:
            command = _command_of(container)
            if seconds := self.ticket_seconds.pop(pod.name, None):
                command = [re.sub(r"--ttl \w+", f"--ttl {seconds}s", part) for part in command]
            result = await self._run(pod, container, command)
            assert result.returncode == 0, result.stdout

    async def renew_ticket(self, name: str) -> None:
        await self._invite(pod := self.pods[name])
        pod.process.send_signal(signal.SIGHUP)
        self.log(f"{name} gets a new invitation and SIGHUP")

    async def wait_until_live(self, pod: Pod) -> None:
        async def is_live() -> bool:
            assert pod.is_running, f"{pod.name} has ended: {(pod.directory / 'log').read_text()[-2000:]}"
            return (await self.ask(pod, self._container["startupProbe"]["httpGet"]["path"])).status == 200

        await wait_until(is_live, f"{pod.name} passes its startup probe")
        self.log(f"{pod.name} is live")

    async def stop(self, name: str) -> None:
        """Delete a pod as Kubernetes does. Raise AssertionError unless the node ends cleanly within its grace period."""
        pod, deadline = self.pods[name], self.now() + self._spec["terminationGracePeriodSeconds"]
        pod.is_terminating = True
        await self.exec(pod, *self._container["lifecycle"]["preStop"]["exec"]["command"])
        self.log(f"{name} gets SIGTERM")
        pod.process.terminate()
        await wait_until(lambda: not pod.is_running, f"{name} stops", deadline - self.now(), pause=0.05)
        assert pod.process.returncode == 0, f"{name} has exited with {pod.process.returncode}"
        self.log(f"{name} has stopped")
        await self._unplug(pod)
        self._remove(pod)

    async def kill(self, name: str, *, is_power_loss: bool = False) -> None:
        pod = self.pods[name]
        if is_power_loss:
            await self._unplug(pod)
        await asyncio.to_thread(self._signal, pod, signal.SIGKILL)
        self.log(f"{name} {'loses its power' if is_power_loss else 'is killed'}")
        await wait_until(lambda: not pod.is_running)
        self._remove(pod)

    async def exec(self, pod: Pod, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command like `kubectl exec`. The result's `stdout` includes the errors."""
        return await self._run(pod, self._container, command)

    async def _run(
        self, pod: Pod, container: dict[str, Any], command: Sequence[str]
    ) -> subprocess.CompletedProcess[str]:
        options = self._invocation(pod, container, command)
        return await asyncio.to_thread(
            subprocess.run, **options, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_SECONDS
        )

    def _invocation(self, pod: Pod, container: dict[str, Any], command: Sequence[str]) -> dict[str, Any]:
        """Return the arguments of `Popen` for a command in a container."""
        folders = {mount["mountPath"]: self._folder_of(pod, mount["name"]) for mount in container["volumeMounts"]}
        mount_path = re.compile(rf"(?<![\w/])({'|'.join(folders)})\b")

        def relocate(text: str) -> str:
            return mount_path.sub(lambda match: str(folders[match[0]]), text)

        fields = {"status.podIP": pod.address, "metadata.name": pod.name}
        variables = IMAGE_VARIABLES | {
            entry["name"]: entry["value"]
            if "value" in entry
            else fields.get(entry["valueFrom"]["fieldRef"]["fieldPath"], "")
            for entry in container.get("env", ())
        }
        environ = {name: relocate(value) for name, value in variables.items()} | self.variables
        environ |= {"PATH": f"{PROGRAMS}:{os.environ['PATH']}", "HOSTNAME": pod.name}
        if volume := self._volumes.get(pod.name):
            libraries = f"{volume.library} {environ.get('LD_PRELOAD', '')}"
            environ |= {"LD_PRELOAD": libraries, "POD_VOLUME": str(volume.folder)}
        enter = (*self._network.command(pod.host), "unshare", "--uts", "--mount", "sh", "-ec", ENTER_POD, pod.directory)
        return {
            "args": [*enter, *map(relocate, command)],
            "env": environ,
            "cwd": pod.directory,
            "stderr": subprocess.STDOUT,
        }

    def _folder_of(self, pod: Pod, volume: str) -> Path:
        folders = {
            entry["name"]: pod.directory if "emptyDir" in entry else self.directory for entry in self._spec["volumes"]
        }
        folder = folders[volume] / volume if volume in folders else self.disk(pod.name)
        folder.mkdir(0o700, parents=True, exist_ok=True)
        return folder

    def _signal(self, pod: Pod, number: signal.Signals) -> list[int]:
        pids = sorted(self._network.pids(pod.host) - {os.getpid()})
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids

    async def _unplug(self, pod: Pod) -> None:
        await asyncio.to_thread(self._network.run, pod.host, "ip -batch -", "link set eth0 down")

    def _remove(self, pod: Pod) -> None:
        del self.pods[pod.name]
        self._publish_addresses()

    async def _probe_readiness(self, pod: Pod) -> None:
        while pod.is_running and not pod.port_opened.is_set():
            await asyncio.sleep(0.05)
            with suppress(OSError):
                _, writer = await asyncio.open_connection(pod.address, GATEWAY_PORT)
                writer.close()
                pod.port_opened.set()
        previous = Answer(0, "")
        while pod.is_running:
            answer = await self.ask(pod, self._container["readinessProbe"]["httpGet"]["path"])
            pod.is_ready = answer.status == 200
            if answer.status and answer != previous:
                self.log(f"{pod.name} answers {answer.status} {answer.text.strip()}")
            previous = answer
            await asyncio.sleep(PROBE_SECONDS)

    # --- disks and clocks ---

    def disk(self, name: str) -> Path:
        return self._volumes[name].folder / "state" if name in self._volumes else self.directory / "disks" / name

    def mount_volumes(self, *names: str) -> None:
        """Give pods disks that can fail, before their first start."""
        for name in names:
            self._volumes[name] = self._stack.enter_context(closing(PodVolume(self.disk(name))))

    @contextmanager
    def failing_disks(self, fault: DiskFault, *names: str) -> Iterator[None]:
        with ExitStack() as faults:
            for name in names:
                faults.enter_context(self._volumes[name].failing(fault))
                self.log(f"the disk {name} is {fault}")
            yield
        self.log("the disks are repaired")

    def erase_disk(self, name: str) -> None:
        assert name not in self.pods
        with suppress(FileNotFoundError):
            shutil.rmtree(self.disk(name))

    async def copy_disk(self, source: str, target: str) -> None:
        """Replace a disk by a snapshot of another one. A running node pauses meanwhile, so that the snapshot is atomic."""
        self.erase_disk(target)
        self.log(f"the disk {source} is copied to {target}")

        def copy() -> None:
            if pod := self.pods.get(source):
                pids = self._signal(pod, signal.SIGSTOP)
                poll_until(lambda: all(map(_is_paused, pids)), f"{source} pauses", pause=0.002)
            subprocess.run(["cp", "-a", self.disk(source), self.disk(target)], check=True)
            if pod:
                self._signal(pod, signal.SIGCONT)

        await asyncio.to_thread(copy)

    async def read_votes(self, name: str) -> dict[int, bytes]:
        """Return the rows of a machine's consensus log from a snapshot of its disk. Only the first worker votes."""
        await self.copy_disk(name, "snapshot")
        with closing(sqlite3.connect(min(self.disk("snapshot").rglob("consensus.sqlite")))) as database:
            return dict(database.execute("SELECT key, CAST(value AS BLOB) FROM votes"))

    def advance_clocks(self, seconds: int) -> None:
        """Let time pass while no pod runs."""
        assert not self.pods
        self.clock_shift_seconds += seconds
        self.variables |= clock_environment(self.directory, self.clock_shift_seconds)
        self.log(f"{seconds} s pass")

    # --- network ---

    async def partition(self, side: Collection[str]) -> None:
        """Drop the packets between these pods and the others. Over NATS, the server is on the other side."""
        inside = {self.pods[name].host for name in side}
        outside = {pod.host for pod in self.pods.values()} - inside
        shares = {way: 1.0 for one in inside for other in outside for way in ((one, other), (other, one))}
        await asyncio.to_thread(self._network.drop_between, shares)
        rules = [f"ip saddr {self.pods[name].address} tcp dport 4222 drop" for name in side]
        chain = ("table ip nats { chain c { type filter hook input priority 0;", *rules, "}\n}")
        await asyncio.to_thread(self._network.run, OUTSIDE_HOST, "nft -f -", "flush ruleset", *chain)
        if side:
            self.log(f"the network cuts off {' '.join(side)}")

    def close_links(self, side: Collection[str]) -> None:
        """Let the sidecars close the connections between these pods and the others, or the NATS server."""
        inside = {self.pods[name].address for name in side}
        outside = {self._outside, *(pod.address for pod in self.pods.values())} - inside
        closed = sum(pod.sidecar.block(outside if name in side else inside) for name, pod in self.pods.items())
        assert closed, "no link has passed a sidecar"
        self.log(f"sidecars close {closed} connections of {' '.join(side)}")

    async def repair_network(self) -> None:
        """End the faults of the network, the sidecars and DNS."""
        await self.partition(())
        for pod in self.pods.values():
            pod.dns_answer = None
            if pod.sidecar:
                pod.sidecar.block(())
        self._publish_addresses()
        self.log("the network is repaired")

    def _publish_addresses(self) -> None:
        pods = self.pods.values()
        for pod in pods:
            addresses = [other.address for other in pods] if pod.dns_answer is None else pod.dns_answer
            lines = ["127.0.0.1 localhost", *(f"{address} {SERVICE}" for address in addresses)]
            lines += [f"{other.address} {other.name}" for other in pods]
            with (pod.directory / "hosts").open("r+") as file:
                file.write("\n".join(lines).ljust(HOSTS_BYTES, "\n"))

    # --- admin API ---

    async def ask(self, pod: Pod, path: str) -> Answer:
        """Send a GET request to a pod's side port. The status is 0 without an answer."""
        try:
            async with asyncio.timeout(5), self._http.get(f"http://{pod.address}:{HTTP_PORT}{path}") as response:
                return Answer(response.status, await response.text())
        except (aiohttp.ClientError, TimeoutError) as error:
            return Answer(0, repr(error))

    async def get(self, pod: Pod, path: str) -> Any:
        answer = await self.ask(pod, path)
        assert answer.status == 200, f"{pod.name} answers {path} with {answer}"
        return answer.json

    async def leader(self) -> str:
        return (await self.get(next(iter(self.pods.values())), "/v1/cluster"))["leader"]

    async def issues(self, name: str) -> dict[str, str]:
        """Return the messages of a pod's health issues by kind, with a line for each issue of that kind."""
        messages: dict[str, list[str]] = {}
        for issue in (await self.get(self.pods[name], "/v1/node")).get("attention", ()):
            messages.setdefault(issue["kind"], []).append(issue["message"])
        return {kind: "\n".join(lines) for kind, lines in messages.items()}

    async def why_unhealthy(self, *, needs_formed: bool = True) -> str | None:
        """Return None if all pods are ready, have all links, and agree on the cluster's id, leader and voters.

        With `needs_formed`, they must also report the cluster as formed, for which gossip has to show all members as alive.
        """
        for pod in self.pods.values():
            if (answer := await self.ask(pod, "/readyz")).status != 200:
                return f"{pod.name} is not ready: {answer.text}"
            if not pod.is_ready:
                return f"the ingress has not noticed that {pod.name} is ready"
            if (answer := await self.ask(pod, "/metrics")).status != 200:
                return f"{pod.name} has no metrics: {answer.text}"
            figures = parse_metrics(answer.text)
            links = figures.get("palaver_links_open", 0)
            if links != len(self.pods) * self.layout.workers - 1 or (needs_formed and figures.get(FORMED) == 0):
                return f"{pod.name} has {links:.0f} links, and {FORMED} is {figures.get(FORMED)}"
        return await self._why_voters_differ()

    async def _why_voters_differ(self) -> str | None:
        number = max(size for size in (1, 3, 5) if size <= len(self.pods))
        agreed = set()
        for pod in self.pods.values():
            view = await self.get(pod, "/v1/cluster")
            voters, leader, missing = view.get("voters", ()), view.get("leader"), view.get("missingVoters")
            if missing or leader not in voters or not len(voters) == len(self.pods.keys() & voters) == number:
                return f"{pod.name} has the voters {voters} and the leader {leader}, and misses {missing}"
            agreed.add((view["clusterId"], leader, *sorted(voters)))
        return None if len(agreed) == 1 else f"the pods disagree: {agreed}"


def _is_paused(pid: int) -> bool:
    """Return whether all threads of a process have stopped. A thread first finishes its write to the disk."""
    try:
        return all(stat.read_text().rpartition(") ")[2][0] in "TZ" for stat in Path(f"/proc/{pid}/task").glob("*/stat"))
    except OSError:  # a thread has just ended
        return False


def _command_of(container: dict[str, Any]) -> list[str]:
    return [*container.get("command", ["palaver"]), *container.get("args", ())]


def _write_files(folder: Path, files: dict[str, str]) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (folder / name).touch(0o600)
        (folder / name).write_text(text)
