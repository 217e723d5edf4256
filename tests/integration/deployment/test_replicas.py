"""Replicas with the one environment of docs/deploying.md form a cluster by a shared secret and a DNS name."""

import re
import secrets
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_TOKEN, parse_metrics
from harness.deployment.containers import DEPLOY, Container, Platform, container_platform, poll_until_cluster, stop
from harness.networks.host_network import needs_hosts
from harness.processes.settings import SECRET
from harness.services.nats import needs_nats
from harness.suite.waiting import poll_until

pytestmark = needs_hosts()

SECRET_VARIABLE = "PALAVER_CLUSTER__SECRET"
REFUSAL = "its ticket is not signed by a known authority"
CONFLICT = "the tickets of running members are not signed by a key that this node trusts"
EMBEDDING_PROGRAM = """
import asyncio, os
from palaver.app import App, embed

async def main():
    names = [name for name in os.environ if name.startswith("PALAVER_") and "__" in name]
    settings = {name.removeprefix("PALAVER_").lower().replace("__", "."): os.environ[name] for name in names}
    async with embed(App(), settings=settings | {"http.port": 7881, "media.embedded": False}):
        await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.fixture
def platform(tmp_path: Path) -> Iterator[Platform]:
    with container_platform(tmp_path) as platform:
        yield platform


@pytest.fixture
def replicas(platform: Platform) -> list[Container]:
    """Three containers with a second network. All have the same dict of variables."""
    section = (DEPLOY.parent / "docs/deploying.md").read_text().split("### Replicas with one environment")[1]
    variables = dict(re.findall(r"(?m)^    (PALAVER_\w+)=(\S+)", section.partition("\n#")[0]))
    variables |= {"PALAVER_AUTH__KEYS__prod": SECRET, "PALAVER_HTTP__ADMIN_TOKEN": ADMIN_TOKEN}
    variables[SECRET_VARIABLE] = secrets.token_hex(32)
    replicas = [platform.add(name) for name in "abc"]
    for replica in replicas:
        replica.variables = variables
        platform.add_second_network(replica)
    platform.publish({"palaver.internal": [replica.address for replica in replicas]})
    return replicas


def use_nats(platform: Platform, variables: dict[str, str]) -> None:
    server = platform.add("nats")
    server.start(["nats-server", "--addr", server.address])
    poll_until(lambda: "Server is ready" in server.log.read_text())
    del variables["PALAVER_CLUSTER__SEEDS"], variables["PALAVER_CLUSTER__HOST"]
    variables["PALAVER_CLUSTER__NATS"] = f"nats://{server.address}:4222"


@pytest.mark.parametrize("medium", ["gossip", pytest.param("nats", marks=[needs_nats, pytest.mark.soak])])
def test_changed_secret_separates_a_replica_until_all_have_it(
    platform: Platform, replicas: list[Container], medium: str
) -> None:
    first, *others = replicas
    if medium == "nats":
        use_nats(platform, first.variables)
    for replica in replicas:
        replica.start()
    poll_until_cluster(replicas)
    first.ask("/v1/bans", "POST", {"identity": "mallory"})
    node_id = first.ask("/v1/cluster").json["nodeId"]

    secret = first.variables[SECRET_VARIABLE] = secrets.token_hex(32)
    stop(first)
    first.start()
    poll_until(lambda: REFUSAL in first.log.read_text(), first.log.read_text)
    if medium == "nats":  # the others see the greetings of the refused replica, and report it
        poll_until(lambda: all(replica.ask("/readyz").text.startswith(f"ok: {CONFLICT}") for replica in others))
        assert [parse_metrics(replica.ask("/metrics").text)["palaver_links_open"] for replica in others] == [1, 1]
    else:
        poll_until_cluster(others)

    stop(*others)
    for replica in others:
        replica.start()
    poll_until_cluster(replicas)
    assert first.ask("/v1/cluster").json["nodeId"] == node_id
    assert all("mallory" in replica.ask("/v1/bans").text for replica in replicas)
    assert "expected_machines" in (report := first.ask("/v1/node").text)
    assert secret not in report + first.log.read_text()


@pytest.mark.soak
@pytest.mark.parametrize("medium", ["gossip", pytest.param("nats", marks=needs_nats)])
def test_replica_with_workers_and_an_empty_disk_joins_only_with_the_right_secret(
    platform: Platform, replicas: list[Container], medium: str
) -> None:
    first, *others = replicas
    shared = first.variables
    shared["PALAVER_GATEWAY__WORKERS"] = "2"
    if medium == "nats":
        use_nats(platform, shared)
    for replica in replicas:
        replica.start()
    poll_until_cluster(replicas, 6)
    stop(first)
    shutil.rmtree(first.state)
    first.create_state()
    platform.publish({"palaver.internal": [replica.address for replica in others]})

    first.variables = shared | {SECRET_VARIABLE: secrets.token_hex(32)}
    first.start()
    poll_until(lambda: REFUSAL in first.ask("/readyz").text, lambda: first.ask("/readyz").text)
    assert first.ask("/readyz").status == 503
    stop(first)
    first.variables = shared
    first.start()
    poll_until_cluster(replicas, 6)
    poll_until(lambda: not first.ask("/v1/cluster").json.get("missingVoters"))


@pytest.mark.soak
def test_embedded_replicas_without_state_meet_in_a_named_network_when_dns_has_them(
    platform: Platform, replicas: list[Container]
) -> None:
    addresses = [platform.add_ipv6(replica) for replica in replicas]
    replicas[0].variables["PALAVER_CLUSTER__HOST"] = "fd77::/16"
    platform.publish({})
    for replica in replicas:
        replica.start([sys.executable, "-c", EMBEDDING_PROGRAM])
    poll_until(lambda: all(replica.ask("/readyz").status == 503 for replica in replicas))
    platform.publish({"palaver.internal": addresses})
    poll_until_cluster(replicas)
    assert not any(file for replica in replicas for file in replica.state.iterdir())
