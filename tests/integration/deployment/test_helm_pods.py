"""Pods of the Helm chart without Kubernetes: the rendered commands, variables, probes and policy, with real nodes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from harness.chart import Objects, needs_go, render
from harness.containers import Container, Platform, advised_force_leave, container_platform, poll_until_cluster, stop
from harness.host_network import needs_hosts
from harness.operator import ADMIN_TOKEN
from harness.settings import SECRET
from harness.waiting import poll_until
from palaver.gossip.authority import Authority
from palaver.settings.workers import auto_workers

pytestmark = [needs_hosts(), needs_go]


class Release:
    """Three pods and their volumes. `upgrade` changes the values with which pods start from then on."""

    def __init__(self, platform: Platform) -> None:
        self._platform, directory = platform, platform.directory
        Authority.create(directory / "authority", "palaver")
        (platform.secrets / "auth.keys.prod").write_text(SECRET)
        (platform.secrets / "http.admin_token").write_text(ADMIN_TOKEN)
        self.pods = [platform.add(f"calls-{number}") for number in range(3)]
        for pod in self.pods:
            (scratch := directory / f"scratch-{pod.name}").mkdir()
            pod.mounts |= {"/authority": directory / "authority", "/scratch": scratch}
            pod.mounts |= {"/etc/palaver": directory, "/run/credentials": platform.secrets}
        self.upgrade()

    def upgrade(self, **values: Any) -> None:
        objects = render({"host": "call.example.org", **values})
        self._spec = objects["StatefulSet", "calls"]["spec"]["template"]["spec"]
        (self._container,) = self._spec["containers"]
        (self._platform.directory / "palaver.toml").write_text(objects["ConfigMap", "calls"]["data"]["palaver.toml"])
        self._enforce_policy(objects)

    def _enforce_policy(self, objects: Objects) -> None:
        numbers = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        rules = [
            f"{port.get('protocol', 'TCP').lower()} dport {numbers.get(port['port'], port['port'])} accept"
            for rule in objects["NetworkPolicy", "calls"]["spec"]["ingress"]
            for port in rule["ports"]
        ]
        chain = "table inet pod { chain ingress { type filter hook input priority 0; policy drop;"
        for pod in self.pods:
            lines = ("flush ruleset", chain, "iif lo accept", "ct state established,related accept", *rules, "}", "}")
            self._platform.network.run(pod.host, "nft -f -", *lines)

    def start(self, pods: Sequence[Container]) -> None:
        """Start pods in parallel. The headless service then has the addresses of all running pods."""
        running = [pod for pod in self.pods if pod in pods or (pod.process and pod.process.poll() is None)]
        self._platform.publish({"calls-nodes.talk.svc": [pod.address for pod in running]})
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._start_pod, pods))

    def _start_pod(self, pod: Container) -> None:
        pod.variables = {}
        pod.run(*self._spec["initContainers"][0]["command"])
        for variable in self._container["env"]:
            is_address = variable.get("valueFrom") == {"fieldRef": {"fieldPath": "status.podIP"}}
            pod.variables[variable["name"]] = variable.get("value", pod.address if is_address else "")
        pod.start(["palaver", *self._container["args"]])
        poll_until(lambda: self.probe(pod, "startup") == 200)

    def probe(self, pod: Container, kind: str) -> int:
        return pod.ask(self._container[f"{kind}Probe"]["httpGet"]["path"]).status


@pytest.fixture
def release(tmp_path: Path) -> Iterator[Release]:
    with container_platform(tmp_path) as platform:
        yield Release(platform)


def test_pods_with_workers_are_live_but_unready_until_three_have_met(release: Release) -> None:
    release.upgrade(settings="gateway.workers = 2")
    *early, last = release.pods
    release.start(early)
    for pod in early:
        poll_until(lambda pod=pod: "palaver_links_open 3" in pod.ask("/metrics").text)
        assert (release.probe(pod, "liveness"), release.probe(pod, "readiness")) == (200, 503)
    release.start([last])
    poll_until_cluster(release.pods, 6)


@pytest.mark.release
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


@pytest.mark.release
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
