"""The cluster of docs/production.md on three machines, with an operator's computer that also runs the browsers.

systemd with the sandbox of the service, nginx and Chromium are real. `SUBSTITUTES` and `SOURCE_TREE_INSTALLER` have the programs
that are not, and `prepared_site` takes the place of step 1.
"""

import asyncio
import re
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, closing
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import dns.message
import dns.rdatatype
import dns.rrset
import trustme
from aiohttp import web
from playwright.async_api import Browser

from harness.browsers.browser import chromium, chromium_path
from harness.deployment.machine import SOURCE_TREE_INSTALLER, SYSTEM_AUTHORITIES, Machine, running_machine
from harness.networks.host_network import HostNetwork
from harness.programs.manual import ROOT, code_blocks
from harness.suite.waiting import wait_until
from palaver.server import read_webhook

PAGE = "docs/production.md"
DOMAIN = "call.example.org"
NODES = {"a": 11, "b": 12, "c": 13}
"""Last number of each machine's addresses."""
COMPUTER, APPLICATION = 1, 2

SUBSTITUTES = {
    "/usr/local/bin/make": "mkdir dist && touch dist/palaver_rtc-source.whl dist/palaver_core-source.whl",
    "/usr/local/bin/scp": 'cp -r "$2" "/remote/${3%:}"',
    "/usr/local/bin/apt-get": '[ "$3" != nginx ] || systemctl start nginx',  # as Debian's package does
    "/clone/.venv/bin/activate": f"export PATH=/opt/tests/venv/bin:$PATH {SYSTEM_AUTHORITIES}",
}
"""Shell scripts in place of the programs that build, download or need an SSH server, by path."""


class NameServer(asyncio.DatagramProtocol):
    """DNS server without health checks. Chromium takes only one address for each name from /etc/hosts."""

    def __init__(self, records: dict[str, list[str]]) -> None:
        self._records = records

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        response = dns.message.make_response(dns.message.from_wire(data), recursion_available=True)
        (question,) = response.question
        addresses = self._records.get(question.name.to_text(omit_final_dot=True))
        if addresses and question.rdtype == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text(question.name, 300, "IN", "A", *addresses))
        self._transport.sendto(response.to_wire(want_shuffle=False), sender)


class Site(NamedTuple):
    network: HostNetwork
    computer: Machine
    machines: dict[str, Machine]
    records: dict[str, list[str]]
    """Addresses by host name, in the order in which browsers get them."""
    webhooks: list[dict[str, Any]]
    """Events with a valid signature that the application has received."""

    async def install(self, invite_options: str = "") -> str:
        """Run the commands of the page up to its first call, and return the link for guests."""
        collect, invite, start_node, start_nginx, check, _ = code_blocks(PAGE, "sh")
        await self.computer.run(collect)
        await self.computer.run(invite.replace("cluster invite", f"cluster invite {invite_options}"))
        first, *others = machines = self.machines.values()
        await first.run(start_node)  # returns although the node waits for the other machines
        await first.run("curl -si http://10.0.0.11:7881/readyz | grep 503")
        await asyncio.gather(*(machine.run(start_node) for machine in others))
        await asyncio.gather(*(machine.run(start_nginx) for machine in machines))
        await self.wait_for_members()
        (link,) = re.findall(rf"https://{DOMAIN}/#\S+", await first.run(check))
        return link

    async def wait_for_members(self) -> None:
        """Wait until each node sees all nodes alive, with the names of their invitations and their zones."""
        for machine in self.machines.values():
            await wait_until(partial(_has_all_members, machine))

    async def renew_invitation(self, name: str, *, is_running: bool = False, invite_options: str = "") -> None:
        """Run the page's steps that renew the invitation of one node."""
        steps = (ROOT / PAGE).read_text().partition("## Renewing the invitations")[2]
        print_key, invite, reload, restart = re.findall(r"`([^`]+)`$", steps, re.MULTILINE)
        key = await self.machines[name].run(print_key)
        invitation = await self.computer.run(f"{invite.replace('KEY', key.strip())} {invite_options} 2>/dev/null")
        file = "/var/lib/palaver/invitation" if is_running else "/etc/palaver/secrets/cluster.invitation"
        await self.machines[name].run(f"echo '{invitation}' > {file}; {reload if is_running else restart}")

    def secret(self, setting: str) -> str:
        return (self.computer.home / "prod/setup/secrets" / setting).read_text().strip()

    def browser(self) -> AbstractAsyncContextManager[Browser]:
        """Run Chromium in the network of the operator's computer during the block."""
        resolver, script = self.computer.home / "resolv.conf", self.computer.home / "chromium"
        resolver.write_text("nameserver 127.0.0.1\n")
        # `ip netns exec` also creates a mount namespace, so only Chromium sees this file.
        start = f'mount --bind {resolver} /etc/resolv.conf && exec {chromium_path()} "$@"'
        script.write_text(f"#!/bin/sh\nexec {' '.join(self.network.command(COMPUTER))} sh -c '{start}' - \"$@\"\n")
        script.chmod(0o755)
        return chromium(str(script), "--ignore-certificate-errors")

    def prefer_proxy(self, name: str) -> None:
        """Put a machine's address first in the answers of the DNS, so that new pages connect to its nginx."""
        self.records[DOMAIN].sort(key=lambda address: not address.endswith(f".{NODES[name]}"))

    def silence(self, name: str) -> None:
        """Drop all IP packets from and to a machine. ARP still works, so senders get no error, as on the internet."""
        lost = NODES[name]
        others = {COMPUTER, APPLICATION, *NODES.values()} - {lost}
        self.network.drop_between({way: 1 for other in others for way in ((lost, other), (other, lost))})


async def _has_all_members(machine: Machine) -> bool:
    table = await machine.run("/opt/palaver/bin/palaver members --state-dir /var/lib/palaver")
    rows = [set(re.split(r"[\s/]+", line)) for line in table.splitlines()]
    return all(any({f"zone-{name}", "alive"} <= row and {name, f"{name}-1"} & row for row in rows) for name in NODES)


async def start_application(
    stack: AsyncExitStack, listener: socket.socket, authority: trustme.CA, key: Path
) -> list[dict[str, Any]]:
    """Receive webhooks at https://www.example.org/palaver, and return the list to which they are added."""
    events = []

    async def receive(request: web.Request) -> web.Response:
        events.append(read_webhook(await request.read(), request.headers["Authorization"], {"prod": key.read_text()}))
        return web.Response()

    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("www.example.org").configure_cert(tls)
    application = web.Application()
    application.router.add_post("/palaver", receive)
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    stack.push_async_callback(runner.cleanup)
    await web.SockSite(runner, listener, ssl_context=tls).start()
    return events


@asynccontextmanager
async def prepared_site(folder: Path, *computer_mounts: str) -> AsyncIterator[Site]:
    """Run empty machines with the addresses, firewall, DNS records and certificate of step 1."""
    async with AsyncExitStack() as stack:
        network = stack.enter_context(closing(HostNetwork()))
        for host in (COMPUTER, APPLICATION, *NODES.values()):
            network.add(host)
        public = {name: network.add_secondary_address(host, is_public=True) for name, host in NODES.items()}
        network.allow_only(COMPUTER, *public.values(), tcp=(443, 7883), udp=(3478, 7883))
        authority = trustme.CA()
        records = {DOMAIN: [*public.values()]}
        hosts = "".join(f"{address} {DOMAIN}\n" for address in public.values())
        files = {path: f"#!/bin/sh\n{script}\n" for path, script in SUBSTITUTES.items()} | {
            **SOURCE_TREE_INSTALLER,
            "/etc/hosts": f"127.0.0.1 localhost\n{network.address(APPLICATION)} www.example.org\n{hosts}",
            "/etc/resolv.conf": "",
            "/etc/ssl/certs/ca-certificates.crt": authority.cert_pem.bytes().decode(),
        }

        async def boot(name: str, host: int, *mounts: str) -> Machine:
            return await stack.enter_async_context(
                running_machine(network.command(host), folder / name, files, *mounts)
            )

        with network.inside(COMPUTER):
            udp = socket.socket(type=socket.SOCK_DGRAM)
        udp.bind(("127.0.0.1", 53))
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: NameServer(records), sock=udp)
        stack.callback(transport.close)
        with network.inside(APPLICATION):
            listener = socket.create_server((network.address(APPLICATION), 443))
        webhooks = await start_application(
            stack, listener, authority, folder / "computer/prod/setup/secrets/auth.keys.prod"
        )
        machines = {name: await boot(name, host) for name, host in NODES.items()}
        for name, machine in machines.items():
            await machine.run(f"ip address add 10.0.0.{NODES[name]}/24 dev eth0")
        homes = (f"{machine.home}:/remote/root@{public[name]}:rw" for name, machine in machines.items())
        computer = await boot("computer", COMPUTER, *computer_mounts, *homes)
        await computer.run("cd /clone")
        certificate = authority.issue_cert(DOMAIN)
        certificate.cert_chain_pems[0].write_to_path(computer.home / "fullchain.pem")
        certificate.private_key_pem.write_to_path(computer.home / "privkey.pem")
        yield Site(network, computer, machines, records, webhooks)
