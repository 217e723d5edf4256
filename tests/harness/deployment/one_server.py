"""Server: the node of docs/one-server.md, installed by that page's unchanged commands on a Machine, with pebble as authority.

PALAVER_WHEEL may name a wheel, as in harness.deployment.installation. Otherwise the service runs this source tree.
"""

import json
import re
import shlex
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.deployment.installation import INSTALL_SECONDS, prepare_packages
from harness.deployment.machine import Machine, needs_machines, running_machine
from harness.networks.host_network import needs_hosts
from harness.programs.manual import code_blocks
from harness.services.pebble import Pebble, needs_pebble, pebble
from harness.suite.waiting import wait_until
from palaver.server import read_token

PAGE = "docs/one-server.md"
DOMAIN = "call.example.org"
KEY_ID = "main"
UNIT = f"palaver@{DOMAIN}"
SECRETS = "/var/lib/palaver/secrets"
READY = f"{DOMAIN} is ready"
"""Text that the node logs after each start, as soon as it has its certificate."""


def needs_one_server() -> list[pytest.MarkDecorator]:
    return [needs_hosts(), needs_machines(), needs_pebble]


class Server:
    """Running service with a certificate."""

    def __init__(self, machine: Machine, authority: Pebble, link: str, secret: str) -> None:
        self.machine, self.pebble = machine, authority
        self.link = link
        """Invitation to the room `demo`, which the last command of the page has printed."""
        self.secret = secret
        """Secret of the key KEY_ID."""
        self.root_certificate = authority.root_file

    async def palaver(self, arguments: str) -> str:
        """Run a command as root, and return its output."""
        return await self.machine.run(f"/opt/palaver/bin/palaver {arguments}")

    async def configure(self, settings: str) -> None:
        """Replace the settings file, and restart the service."""
        await self.machine.run(f"echo {shlex.quote(settings)} > /etc/palaver/palaver.toml; systemctl restart {UNIT}")

    async def ask(self, path: str, method: str = "GET", body: object = None) -> Any:
        """Call the admin API on the machine, and return the JSON of its answer, which may be an error."""
        authorization = f'"Authorization: Bearer $(cat {SECRETS}/http.admin_token)"'
        data = "" if body is None else f"--json {shlex.quote(json.dumps(body))}"
        url = shlex.quote(f"http://127.0.0.1:7881{path}")
        return json.loads(await self.machine.run(f"curl -sS -H {authorization} -X {method} {data} {url}"))

    async def metrics(self) -> str:
        return await self.machine.run("curl -sSf http://127.0.0.1:7881/metrics")

    async def public_status(self, path: str, options: str = "") -> int:
        """Return the HTTP status of a request to the gateway, whose certificate must be valid. `options` are for curl."""
        route = f"--resolve {DOMAIN}:443:127.0.0.1 https://{DOMAIN}{path}"
        return int(await self.machine.run(f"curl -sS -o /dev/null -w '%{{http_code}}\\n' {options} {route}"))


@asynccontextmanager
async def running_server(
    on_host: Sequence[str], directory: Path, *addresses: str, settings: str = "", **pebble_options: Any
) -> AsyncIterator[Server]:
    """Run the commands of the page in the network namespace of the prefix `on_host`, and wait for the certificate.

    `addresses` are the records of DOMAIN in the machine's hosts file. `settings` are in the settings file before the first start.
    With the option `failing`, the authority fails the first order, and the operator reloads the service after its recovery.
    """
    packages = directory / "packages"
    files = prepare_packages(packages)
    with pebble(directory, challenge_port=443, before=tuple(on_host), **pebble_options) as authority:
        files |= {
            "/etc/hosts": "127.0.0.1 localhost\n" + "".join(f"{address} {DOMAIN}\n" for address in addresses),
            "/etc/resolv.conf": "",
            "/etc/nsswitch.conf": "passwd: files systemd\ngroup: files systemd\nhosts: files\n",
            "/etc/ssl/certs/ca-certificates.crt": authority.trust_file.read_text(),
            "/usr/lib/systemd/system/service.d/pebble.conf": (
                f"[Service]\nEnvironment=PALAVER_ACME__DIRECTORY={authority.directory_url}\n"
            ),
            **({"/etc/palaver/palaver.toml": settings} if settings else {}),
        }
        async with running_machine(on_host, directory / "server", files, f"{packages}:/packages:rw") as machine:
            (install,) = code_blocks(PAGE, "sh", "Install")
            output = await machine.run(f"cp /packages/palaver_rtc-*.whl .\n{install}", seconds=INSTALL_SECONDS)
            (link,) = re.findall(rf"https://{DOMAIN}/#\S+", output)
            if pebble_options.get("failing"):
                await _recover_from_outage(machine, authority)
            await wait_until(lambda: READY in machine.log)
            secret = await machine.run(f"cat {SECRETS}/auth.keys.{KEY_ID}")
            yield Server(machine, authority, link, secret.strip())


async def _recover_from_outage(machine: Machine, authority: Pebble) -> None:
    async def is_reported() -> bool:
        return "outage" in await machine.run("/opt/palaver/bin/palaver invite demo")

    await wait_until(authority.count_failed_requests)
    await wait_until(is_reported, "`palaver invite` says why its link does not work yet")
    assert READY not in machine.log
    authority.recover()
    await machine.run(f"systemctl reload {UNIT}")


async def check_operation(server: Server) -> None:
    """Run the other commands of the page, which end with a restart, and check what the page promises about them."""
    machine = server.machine
    (check,), (connect,), (upgrade,) = (
        code_blocks(PAGE, "sh", section) for section in ("Check it", "Connect your application", "Upgrade and back up")
    )
    findings = re.findall(r"^mind .*", await machine.run(check), re.MULTILINE)
    assert all(re.search(r"ulimit|sysctl", finding) for finding in findings), (
        "only this computer's limits may be too low"
    )
    for command in ("doctor --config", "check-config"):
        assert "auth.keys" not in await server.palaver(f"{command} /etc/palaver/palaver.toml 2>&1")
    secret, token = (await machine.run(connect)).split()
    assert read_token(token, {KEY_ID: secret})
    assert await server.public_status("/config.json") == 200
    for path in ("/metrics", "/console", "/v1/node"):
        assert await server.public_status(path) == 404
    assert "127.0.0.1:7881" in await machine.run("ss --no-header --listening --tcp --numeric sport = 7881")
    assert not await machine.run("find /var/lib/private/palaver -user root -o -path '*/secrets/*' ! -perm 600")
    assert await machine.run("stat --format '%U %a' /etc/palaver/secrets") == "root 700\n"

    (settings,) = code_blocks(PAGE, "toml")
    await machine.run(f"echo '[gatway]' > /etc/palaver/palaver.toml; ! systemctl reload {UNIT}")
    assert "did you mean gateway" in machine.log
    await machine.run(f"echo {shlex.quote(settings)} > /etc/palaver/palaver.toml; systemctl reload {UNIT}")
    await wait_until(lambda: '"changed": ["gateway.origins"]' in machine.log)

    stored = f"cat {SECRETS}/*; sha256sum /var/lib/palaver/acme/certificate.pem"
    before, starts, orders = await machine.run(stored), machine.log.count(READY), server.pebble.count_orders()
    await machine.run(upgrade, seconds=INSTALL_SECONDS)
    await wait_until(lambda: machine.log.count(READY) > starts)
    assert (await machine.run(stored), server.pebble.count_orders()) == (before, orders)
    code = server.link.partition("#")[2]
    assert code in str(await server.ask("/v1/rooms/demo/invitations"))
    assert await server.public_status("/rtc/validate") == 401
    assert await server.public_status("/whip", "-H 'Content-Type: application/sdp' --data v=0") == 401
    assert not any(text in machine.log for text in (code, *before.split()[:2], "Traceback"))
