"""deploy/compose.yaml without an engine: its commands, with their users and read-only roots, make three nodes a cluster.

tests/test_containers.py runs the file under Docker's Compose.
"""

import os
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from harness.deployment.containers import (
    DEPLOY,
    IMAGE_USER,
    Container,
    Platform,
    advised_force_leave,
    container_platform,
    poll_until_cluster,
    stop,
)
from harness.networks.host_network import needs_hosts
from harness.processes.settings import SECRET
from harness.suite.suites import for_soak
from palaver.cluster.membership.invitation import read_invitation

SERVICES: dict[str, Any] = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]
NODES = {name: service for name, service in SERVICES.items() if name.startswith("node-")}
MACHINE_LIFE_SECONDS = 20 * 365 * 86_400


def interpolate(text: str, **variables: str) -> str:
    """Replace ${NAME:-default} and $$, as Compose does."""
    return re.sub(
        r"\$\$|\$\{(\w+):-(\w*)\}", lambda match: variables.get(match[1], match[2]) if match[1] else "$", text
    )


@pytest.fixture
def platform(tmp_path: Path) -> Iterator[Platform]:
    with container_platform(tmp_path) as platform:
        (platform.secrets / "auth.keys.prod").write_text(SECRET)
        for container in map(platform.add, (*NODES, "invitations")):
            service = SERVICES[container.name]
            container.user, container.has_read_only_root = service.get("user", IMAGE_USER), service["read_only"]
            volumes = (entry.split(":") for entry in service["volumes"])
            container.mounts = {
                target: tmp_path / name if name in NODES else container.state for name, target in volumes
            }
            os.chown(container.state, 0, 0)  # an engine creates the volumes of the nodes for paths that the image lacks
        yield platform


def invite(platform: Platform) -> str:
    """Run the service `invitations`, and return the admin token."""
    *nodes, invitations = platform.containers
    invitations.run(*SERVICES["invitations"]["entrypoint"], *map(interpolate, SERVICES["invitations"]["command"]))
    files = [node.state / "admin-token" for node in nodes]
    assert {(file.stat().st_uid, file.stat().st_mode & 0o777) for file in files} == {(10001, 0o600)}
    (token,) = {file.read_text().strip() for file in files}
    return token


def bring_up(platform: Platform, networks: str, **variables: str) -> list[Container]:
    nodes, token = platform.containers[:-1], invite(platform)
    records: dict[str, list[str]] = {}
    for node in nodes:
        addresses = [platform.add_ipv6(node)] if "IPv6" in networks else []
        addresses += [node.address] if "IPv4" in networks else []
        for name in (node.name, *NODES[node.name]["networks"]["default"]["aliases"]):
            records.setdefault(name, []).extend(addresses)
        if "second" in networks:
            records[node.name].insert(0, platform.add_second_network(node))
    platform.publish(records)
    for node in nodes:
        service = NODES[node.name]
        node.variables = {name: interpolate(value, **variables) for name, value in service["environment"].items()}
        node.headers = {"Authorization": f"Bearer {token}"}
        node.start([*map(interpolate, service["entrypoint"])])
    poll_until_cluster(nodes)
    return nodes


def test_each_node_publishes_its_media_and_turn_ports() -> None:
    for service in NODES.values():
        media, turn = (service["environment"][f"PALAVER_{group}__PORT"] for group in ("MEDIA", "TURN"))
        assert service["ports"] == [f"{media}:{media}", f"{media}:{media}/udp", f"{turn}:{turn}/udp"]


@needs_hosts()
@pytest.mark.parametrize("networks", ["IPv4+IPv6+second", *for_soak("IPv6+second")])
def test_services_form_a_cluster_of_three(platform: Platform, networks: str) -> None:
    nodes = bring_up(platform, networks, ADDRESS="127.0.0.1")
    for node in nodes:
        assert read_invitation(f"file:{node.state}/invitation").not_after > time.time() + MACHINE_LIFE_SECONDS
        metrics = node.ask("/metrics").text
        assert "palaver_media_transports" in metrics and "palaver_turn_allocations" in metrics
    prefix, members = "10.77.0." if "IPv4" in networks else "[fd77::", nodes[0].ask("/v1/cluster/members").json
    assert [member["address"].startswith(prefix) for member in members["members"]] == [True] * len(nodes)


@needs_hosts()
@pytest.mark.soak
def test_doctor_advises_a_force_leave_that_works_in_a_container(platform: Platform) -> None:
    first, *others = bring_up(platform, "IPv4")
    stop(*others)
    command = advised_force_leave(first, *others)
    assert " ".join(command) in first.run("palaver", "doctor", code=1)
    first.run(*command)
    poll_until_cluster([first])


@needs_hosts()
@pytest.mark.soak
def test_volumes_without_an_admin_token_get_a_random_one_and_keep_their_invitations(platform: Platform) -> None:
    token, invitation = invite(platform), (platform.containers[0].state / "invitation").read_text()
    for container in platform.containers:
        (container.state / "admin-token").unlink()
    assert invite(platform) != token
    assert (platform.containers[0].state / "invitation").read_text() == invitation
