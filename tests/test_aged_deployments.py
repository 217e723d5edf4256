"""The deployments of docs/one-server.md and docs/production.md, installed today and restarted with their clocks ahead.

PALAVER_WHEEL may name a wheel for the single server, as in harness.deployment.installation.
"""

import asyncio
import json
import re
import shutil
import time
from collections.abc import AsyncIterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness.deployment.machine import SYSTEM_AUTHORITIES, Machine, needs_machines
from harness.deployment.one_server import DOMAIN, READY, UNIT, Server, running_server
from harness.deployment.production_site import NODES, PAGE, Site, prepared_site
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.clock_ahead import DAY, TWO_YEARS, assert_is_ahead
from harness.programs.manual import ROOT
from harness.releases.wheel_user import TONE_HERTZ
from harness.services.pebble import needs_pebble
from harness.suite.waiting import wait_until

pytestmark = [needs_hosts(), needs_machines(), pytest.mark.release, pytest.mark.timeout(900)]
MONTH = 30 * DAY
CERTIFICATE_SECONDS = 90 * DAY
"""Lifetime of a certificate from Let's Encrypt."""
TICKET_SECONDS = 365 * DAY
"""Lifetime of the node tickets that release 0.8 issued by default."""
WARNING_METRIC = re.compile(r'palaver_node_attention\{.*kind="certificate".*\} 1')


async def try_call(machine: Machine, *tokens: str, python: str = "/opt/palaver/bin/python") -> dict[str, Any]:
    """Let two users with these tokens call each other from a machine, and return the result of harness/releases/aged_user.py."""
    for program in ("aged_user.py", "wheel_user.py"):
        shutil.copy(ROOT / "tests/harness/releases" / program, machine.home)
    output = await machine.run(f"{SYSTEM_AUTHORITIES} {python} /root/aged_user.py wss://{DOMAIN}/v1 {' '.join(tokens)}")
    result: dict[str, Any] = json.loads(output.splitlines()[-1])
    return result


def assert_call_worked(result: dict[str, Any], seconds_ahead: int) -> None:
    assert result.get("hertz") == pytest.approx(TONE_HERTZ, abs=25), result
    assert result["lease"] > 0
    assert_is_ahead(result["nodeTime"], seconds_ahead)


async def token(machine: Machine, identity: str) -> str:
    return (await machine.run(f"/opt/palaver/bin/palaver token --room demo --identity {identity}")).strip()


def invitation_code(link: str) -> str:
    (code,) = re.findall(r"https://\S+/#(\S+)", link)
    return str(code)


# --- one server ---


@pytest.fixture(params=[1, 2], ids="{} workers".format)
async def server(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Server]:
    with closing(HostNetwork()) as network:
        network.add(1)
        address = network.add_secondary_address(1, is_public=True)
        options = {"settings": f"gateway.workers = {request.param}", "validity_seconds": CERTIFICATE_SECONDS}
        async with running_server(network.command(1), tmp_path, address, failing="", **options) as running:
            yield running


@needs_pebble
async def test_server_warns_of_a_failed_renewal_and_serves_calls_after_a_stop_of_two_years(server: Server) -> None:
    machine = server.machine
    await server.ask("/v1/bans", "POST", {"identity": "mallory"})
    host_link = await server.palaver("invite demo --role moderator --ttl never")
    old_token = await token(machine, "alice")
    await check_failed_renewal_is_reported(server)

    await machine.run(f"systemctl stop {UNIT}")
    await machine.put_clock_ahead(TWO_YEARS)
    # Pebble's clock cannot be shifted, so its next certificate has to reach from today far beyond the two years.
    server.pebble.restart(3 * TWO_YEARS)
    server.pebble.recover()
    await machine.run(f"echo '{server.pebble.trust_file.read_text()}' >> /etc/ssl/certs/ca-certificates.crt")
    starts = machine.log.count(READY)
    await machine.run(f"systemctl start {UNIT}")
    await wait_until(lambda: machine.log.count(READY) > starts)

    async def is_renewed() -> bool:
        return not WARNING_METRIC.search(await server.metrics())

    await wait_until(is_renewed)
    alice = await token(machine, "alice")
    assert_call_worked(await try_call(machine, alice, invitation_code(host_link)), TWO_YEARS)
    refused = (old_token, invitation_code(server.link), await token(machine, "mallory"))
    reasons = [(await try_call(machine, alice, credential)).get("refused") for credential in refused]
    assert reasons == ["token_expired", "token_invalid", "banned"]
    assert "certificate" not in "".join(re.findall(r"^mind .*", await server.palaver("doctor"), re.MULTILINE))
    assert "Traceback" not in machine.log


async def check_failed_renewal_is_reported(server: Server) -> None:
    """Restart the server a month before its certificate expires, during an outage of the authority."""
    server.pebble.fail("/")
    await server.machine.put_clock_ahead(CERTIFICATE_SECONDS - MONTH)
    await server.machine.run(f"systemctl restart {UNIT}")
    warning = f"the certificate for {DOMAIN} expires on"
    await wait_until(lambda: f"needs attention: {warning}" in server.machine.log)
    assert warning in await server.palaver("doctor || true")
    assert WARNING_METRIC.search(await server.metrics())


# --- production cluster ---


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with prepared_site(tmp_path) as prepared:
        yield prepared


async def restart_ahead(site: Site, seconds: int) -> None:
    """Stop all machines' services, and start them with the clock ahead. A node may fail to start."""
    machines = site.machines.values()
    await asyncio.gather(*(machine.run("systemctl stop nginx palaver.socket palaver") for machine in machines))
    for machine in (site.computer, *machines):
        await machine.put_clock_ahead(seconds)
    await asyncio.gather(
        *(machine.run("systemctl start nginx; systemctl start palaver || true") for machine in machines)
    )


async def ask(site: Site, name: str, path: str, options: str = "") -> str:
    header = f"Authorization: Bearer {site.secret('http.admin_token')}"
    return await site.machines[name].run(f"curl -sSf -H '{header}' {options} http://10.0.0.{NODES[name]}:7881{path}")


async def check_cluster_serves(site: Site, guest_code: str, seconds_ahead: int) -> None:
    """Check that the cluster forms without a health issue, serves a call with a lease, and has kept its ban."""

    async def is_healthy(name: str) -> bool:
        formed = await ask(site, name, "/metrics | grep ^palaver_cluster_formed")
        return " 0" not in formed and not json.loads(await ask(site, name, "/v1/node")).get("attention")

    await site.wait_for_members()
    for name in NODES:
        await wait_until(partial(is_healthy, name), pause=0.5)
    call = partial(try_call, site.computer, python="/opt/tests/venv/bin/python")
    alice, mallory = [await token(site.machines["a"], identity) for identity in ("alice", "mallory")]
    assert_call_worked(await call(alice, guest_code), seconds_ahead)
    assert await call(mallory, alice) == {"refused": "banned"}


async def check_expiry_is_announced(site: Site, expected: float) -> None:
    """Check that the page's command and every node name the day on which the node's ticket expires."""
    (list_nodes,) = re.findall(r"`(palaver cluster keys list[^`]*)`", (ROOT / PAGE).read_text())
    days = {name: day for day, name in re.findall(r"until (\S+).*  (\w) \(", await site.computer.run(list_nodes))}
    for name, machine in site.machines.items():
        warning = f"cluster.invitation expires on {days[name]}"
        await wait_until(lambda: f"needs attention: {warning}" in machine.log)  # noqa: B023
        metrics = await ask(site, name, "/metrics | grep certificate")
        assert WARNING_METRIC.search(metrics)
        (end,) = set(re.findall(r'certificate_end_timestamp_seconds\{.*"cluster.invitation".*\} (\S+)', metrics))
        assert float(end) == pytest.approx(expected, abs=900)
    assert f"cluster.invitation expires on {days['a']}" in await site.machines["a"].run("palaver doctor || true")


@pytest.mark.default_timeouts
async def test_cluster_serves_calls_after_a_stop_of_two_years(site: Site) -> None:
    await site.install()
    await ask(site, "a", "/v1/bans", """--json '{"identity": "mallory"}'""")
    link = await site.machines["a"].run(f"palaver invite demo --ttl never --page https://{DOMAIN}/")
    await restart_ahead(site, TWO_YEARS)
    await check_cluster_serves(site, invitation_code(link), TWO_YEARS)


@pytest.mark.default_timeouts
async def test_cluster_warns_a_month_before_its_tickets_expire_and_is_renewed_in_time_or_late(site: Site) -> None:
    await site.install(one_year := f"--ttl {TICKET_SECONDS // DAY}d")
    first_expiry = time.time() + TICKET_SECONDS
    first = site.machines["a"]
    await ask(site, "a", "/v1/bans", """--json '{"identity": "mallory"}'""")
    guest_code = invitation_code(await first.run(f"palaver invite demo --ttl never --page https://{DOMAIN}/"))
    await site.machines["c"].run(r"sed -i 's/^\[gateway\]/&\nworkers = 2/' /etc/palaver/palaver.toml")

    await restart_ahead(site, TICKET_SECONDS - MONTH)
    await check_expiry_is_announced(site, first_expiry)
    for name in NODES:
        await site.renew_invitation(name, is_running=True, invite_options=one_year)
    await check_cluster_serves(site, guest_code, TICKET_SECONDS - MONTH)

    await restart_ahead(site, TWO_YEARS)  # a month after the renewed tickets have expired
    for machine in site.machines.values():
        await wait_until(lambda: "the ticket of this node has expired" in machine.log)  # noqa: B023
    assert "has expired" in await first.run("! palaver doctor --config /etc/palaver/palaver.toml")
    for name in NODES:
        await site.renew_invitation(name)
    await check_cluster_serves(site, guest_code, TWO_YEARS)
    assert not any("Traceback" in machine.log for machine in site.machines.values())
