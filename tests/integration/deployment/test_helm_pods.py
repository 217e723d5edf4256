"""Pods of the Helm chart without Kubernetes: the rendered commands, users, volumes, probes and policy, with real nodes.

tests/test_containers.py runs the chart's containers from the real image.
"""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from harness.deployment.chart import needs_go
from harness.deployment.containers import (
    Container,
    Platform,
    advised_force_leave,
    container_platform,
    poll_until_cluster,
    stop,
)
from harness.deployment.pod_template import SERVICE, PodTemplate, Spec, variables_of
from harness.networks.host_network import needs_hosts
from harness.suite.waiting import poll_until
from palaver.cluster.membership.invitation import read_invitation
from palaver.settings.workers import auto_workers

pytestmark = [needs_hosts(), needs_go]
YEAR = 365 * 86_400


class Release:
    """Three pods and their volumes. `upgrade` changes the values with which pods start from then on."""

    def __init__(self, platform: Platform) -> None:
        self._platform, self._template = platform, PodTemplate(platform.directory)
        self.pods = [platform.add(f"calls-{number}") for number in range(3)]
        self._enforce_policy()

    def upgrade(self, **values: Any) -> None:
        self._template.upgrade(**values)
        self._enforce_policy()

    def _enforce_policy(self) -> None:
        numbers = {port["name"]: port["containerPort"] for port in self._template.container["ports"]}
        rules = [
            f"{port.get('protocol', 'TCP').lower()} dport {numbers.get(port['port'], port['port'])} accept"
            for rule in self._template.objects["NetworkPolicy", "calls"]["spec"]["ingress"]
            for port in rule["ports"]
        ]
        chain = "table inet pod { chain ingress { type filter hook input priority 0; policy drop;"
        for pod in self.pods:
            lines = ("flush ruleset", chain, "iif lo accept", "ct state established,related accept", *rules, "}", "}")
            self._platform.network.run(pod.host, "nft -f -", *lines)

    def start(self, pods: Sequence[Container]) -> None:
        """Start pods in parallel. The headless service then has the addresses of all running pods."""
        running = [pod for pod in self.pods if pod in pods or (pod.process and pod.process.poll() is None)]
        self._platform.publish({SERVICE: [pod.address for pod in running]})
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._start_pod, pods))

    def _start_pod(self, pod: Container) -> None:
        self._template.prepare_volumes(pod.name)
        for container in self._template.pod["initContainers"]:
            self._configure(pod, container)
            pod.run(*container["command"])
        self._configure(pod, self._template.container)
        pod.start(["palaver", *self._template.container["args"]])
        poll_until(lambda: self.probe(pod, "startup") == 200)

    def _configure(self, pod: Container, container: Spec) -> None:
        """Give the next commands of a pod the user, the root, the volumes and the variables of one of its containers."""
        mounts = self._template.mounts_of(pod.name, container)
        pod.mounts = {mount.target: mount.folder for mount in mounts if not mount.is_read_only}
        pod.read_only_mounts = {mount.target: mount.folder for mount in mounts if mount.is_read_only}
        pod.user, pod.variables = self._template.user_of(container), variables_of(container, pod.address)
        pod.has_read_only_root = container["securityContext"]["readOnlyRootFilesystem"]

    def probe(self, pod: Container, kind: str) -> int:
        return pod.ask(self._template.container[f"{kind}Probe"]["httpGet"]["path"]).status


@pytest.fixture
def release(tmp_path: Path) -> Iterator[Release]:
    with container_platform(tmp_path) as platform:
        yield Release(platform)


def test_single_pod_is_admitted_and_ready_with_the_user_and_the_read_only_root_of_the_chart(release: Release) -> None:
    release.upgrade(replicas=1)
    pod = release.pods[0]
    release.start([pod])
    poll_until(lambda: release.probe(pod, "readiness") == 200)
    assert release.probe(pod, "liveness") == 200
    assert pod.run("id", "-u") == "10001\n"
    assert "Read-only file system" in pod.run("touch", "/tmp/file", code=1)
    assert read_invitation(pod.run("cat", "/var/lib/palaver/invitation").strip()).not_after > time.time() + 10 * YEAR


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_rolling_change_of_workers_keeps_the_cluster_and_its_bans(release: Release) -> None:
    pods = release.pods
    release.start(pods)
    poll_until_cluster(pods)
    pods[0].ask("/v1/bans", "POST", {"identity": "mallory"})
    cluster_id, processes = pods[0].ask("/v1/cluster").json["clusterId"], dict.fromkeys(pods, 1)
    for workers, count in (('"auto"', auto_workers()), ("1", 1)):
        release.upgrade(settings=f"gateway.workers = {workers}")
        for pod in reversed(pods):
            stop(pod)
            release.start([pod])
            processes[pod] = count
            poll_until_cluster(pods, sum(processes.values()))
        for pod in pods:
            cluster = pod.ask("/v1/cluster").json
            assert (cluster["clusterId"], sorted(cluster["voters"])) == (cluster_id, [pod.name for pod in pods])
            assert "mallory" in pod.ask("/v1/bans").text


@pytest.mark.soak
@pytest.mark.parametrize("replicas", [3, 1], ids=["kubectl scale", "helm upgrade"])
def test_after_zero_replicas_two_pods_have_a_majority_and_one_needs_force_leave(
    release: Release, replicas: int
) -> None:
    first, *others = release.pods
    for pods in (release.pods, release.pods[:2]):
        release.start(pods)
        poll_until_cluster(pods)
        stop(*pods)
    release.upgrade(replicas=replicas)
    release.start([first])
    command = advised_force_leave(first, *others)
    assert release.probe(first, "liveness") == 200
    first.run(*command)
    poll_until_cluster([first])
    release.upgrade()
    release.start(others)
    poll_until_cluster(release.pods)
    poll_until(lambda: all(len(pod.ask("/v1/cluster").json["voters"]) == 3 for pod in release.pods))
