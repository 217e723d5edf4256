"""The service of docs/one-server.md under real systemd, without a browser. CI follows that page in a test of tests/browser."""

import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from harness.deployment.one_server import DOMAIN, UNIT, check_operation, needs_one_server, running_server
from harness.networks.host_network import HostNetwork
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.node.address_watcher import REFRESH_SECONDS

pytestmark = [*needs_one_server(), pytest.mark.soak]


@pytest.fixture
def network() -> Iterator[HostNetwork]:
    with closing(HostNetwork()) as network:
        network.add(1)
        yield network


@pytest.mark.release
async def test_commands_of_the_page_operate_the_service(network: HostNetwork, tmp_path: Path) -> None:
    address = network.add_secondary_address(1, is_public=True)
    async with running_server(network.command(1), tmp_path, address) as server:
        await check_operation(server)


async def test_service_starts_where_no_ipv6_socket_can_be_created(network: HostNetwork, tmp_path: Path) -> None:
    address = network.add_secondary_address(1, is_public=True)
    async with running_server(network.command(1), tmp_path, address) as server:
        drop_in = "/etc/systemd/system/palaver@.service.d/ipv4.conf"
        await server.machine.run(
            f"printf '[Service]\\nRestrictAddressFamilies=~AF_INET6\\n' | install -D /dev/stdin {drop_in}\n"
            f"systemctl daemon-reload; systemctl restart {UNIT}"
        )
        assert await server.public_status("/config.json") == 200
        listeners = await server.machine.run("ss -4 --no-header --listening --tcp --udp --numeric")
        found = {(line.split()[0], line.split()[4].rpartition(":")[2]) for line in listeners.splitlines()}
        assert found >= {("tcp", "443"), ("udp", "443"), ("tcp", "7883"), ("udp", "7883")}


async def test_workers_behind_nat_announce_the_address_of_the_name_and_follow_its_change(
    network: HostNetwork, tmp_path: Path
) -> None:
    async with running_server(network.command(1), tmp_path, "203.0.113.7", settings="gateway.workers = 2") as server:
        assert (await server.ask("/v1/node"))["discoveredAddresses"] == ["203.0.113.7"]
        assert (await server.palaver("token --room demo --identity alice")).count(".") == 2
        findings = re.findall(r"^mind .*hairpinning", await server.palaver("doctor --timeout 1"), re.MULTILINE)
        assert len(findings) == 3, "gateway.url and both URLs of the TURN server, which only this machine cannot reach"
        await server.machine.run("sed -i s/203.0.113.7/203.0.113.8/ /etc/hosts")
        changed = '"the announced media addresses have changed", "addresses": "203.0.113.8"'
        await wait_until(lambda: changed in server.machine.log, seconds=REFRESH_SECONDS + TIMEOUT_SECONDS)
        assert server.pebble.count_orders() == 1


async def test_mistakes_of_the_operator_get_their_cure(network: HostNetwork, tmp_path: Path) -> None:
    address = network.add_secondary_address(1, is_public=True)
    async with running_server(network.command(1), tmp_path, address) as server:
        machine, program = server.machine, "/opt/palaver/bin/palaver"
        nobody = "cd /; setpriv --reuid 65534 --clear-groups env HOME=/tmp/nobody"
        serve = f"{program} serve --domain {DOMAIN} --set acme.directory={server.pebble.directory_url}"
        assert "run this command as root" in await machine.run(f"{nobody} {program} invite demo || true")
        assert "run the node behind that web server" in await machine.run(f"{serve} --http-port 0 || true")
        await machine.run(f"systemctl stop {UNIT}")
        assert "the service of docs/one-server.md" in await machine.run(f"{nobody} {serve} || true")
        assert "systemctl status" in await server.palaver("token --room demo --identity alice || true")

        await machine.run("systemctl start palaver@other.example.org")
        await wait_until(lambda: "other.example.org has no A or AAAA record" in machine.log)
        assert re.search("the link does not work yet.* create one", await server.palaver("invite demo"))
        assert "other.example.org is ready" not in machine.log
