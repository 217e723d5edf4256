"""The commands of docs/production.md, run unchanged on three machines and an operator's computer.

systemd with the sandbox of the service, nginx, FFmpeg and Chromium are real. `SUBSTITUTES` and `SOURCE_TREE_INSTALLER` have
the programs that are not, and `prepared_site` takes the place of step 1.
"""

from __future__ import annotations

import asyncio
import re
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import pytest_asyncio
import trustme
from aiohttp import web

from harness.browser import Participant, chromium, chromium_path, participant
from harness.host_network import HostNetwork, needs_hosts
from harness.machine import SOURCE_TREE_INSTALLER, Machine, needs_machines, running_machine
from harness.manual import code_blocks
from harness.waiting import wait_until
from palaver.server import read_webhook

pytestmark = [
    needs_hosts(),
    needs_machines(),
    pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium"),
    pytest.mark.default_timeouts,
]

PAGE = "docs/production.md"
NODES = {"a": 11, "b": 12, "c": 13}
"""Last number of each machine's addresses."""
COMPUTER, APPLICATION = 1, 2

SUBSTITUTES = {
    "/usr/local/bin/make": "mkdir dist && touch dist/palaver_rtc-source.whl dist/palaver_core-source.whl",
    "/usr/local/bin/scp": 'cp -r "$2" "/remote/${3%:}"',
    "/usr/local/bin/apt-get": '[ "$3" != nginx ] || systemctl start nginx',  # as Debian's package does
    "/clone/.venv/bin/activate": "PATH=/opt/tests/venv/bin:$PATH",
}
"""Shell scripts in place of the programs that build, download or need an SSH server, by path."""


class Site(NamedTuple):
    computer: Machine
    machines: dict[str, Machine]
    chromium: Path
    """Script that starts Chromium in the network of the operator's computer."""
    webhooks: list[dict[str, Any]]
    """Events with a valid signature that the application has received."""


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


@pytest_asyncio.fixture(loop_scope="package")
async def prepared_site(ffmpeg: Path, tmp_path: Path) -> AsyncIterator[Site]:
    """Empty machines with the addresses, firewall, DNS records and certificate of step 1."""
    async with AsyncExitStack() as stack:
        network = stack.enter_context(closing(HostNetwork()))
        for host in (COMPUTER, APPLICATION, *NODES.values()):
            network.add(host)
        public = {name: network.add_secondary_address(host, is_public=True) for name, host in NODES.items()}
        network.allow_only(COMPUTER, *public.values(), tcp=(443, 7883), udp=(3478, 7883))
        authority = trustme.CA()
        records = "".join(f"{address} call.example.org\n" for address in public.values())
        files = {path: f"#!/bin/sh\n{script}\n" for path, script in SUBSTITUTES.items()} | {
            **SOURCE_TREE_INSTALLER,
            "/etc/hosts": f"127.0.0.1 localhost\n{network.address(APPLICATION)} www.example.org\n{records}",
            "/etc/resolv.conf": "",
            "/etc/ssl/certs/ca-certificates.crt": authority.cert_pem.bytes().decode(),
        }

        async def boot(name: str, host: int, *mounts: str) -> Machine:
            return await stack.enter_async_context(
                running_machine(network.command(host), tmp_path / name, files, *mounts)
            )

        with network.inside(APPLICATION):
            listener = socket.create_server((network.address(APPLICATION), 443))
        webhooks = await start_application(
            stack, listener, authority, tmp_path / "computer/prod/setup/secrets/auth.keys.prod"
        )
        machines = {name: await boot(name, host) for name, host in NODES.items()}
        for name, machine in machines.items():
            await machine.run(f"ip address add 10.0.0.{NODES[name]}/24 dev eth0")
        homes = (f"{machine.home}:/remote/root@{public[name]}:rw" for name, machine in machines.items())
        computer = await boot("computer", COMPUTER, f"{ffmpeg.parents[1]}:/opt/ffmpeg:ro", *homes)
        await computer.run(f"ln -s /opt/ffmpeg/{ffmpeg.parent.name}/ffmpeg /usr/local/bin; cd /clone")
        certificate = authority.issue_cert("call.example.org")
        certificate.cert_chain_pems[0].write_to_path(computer.home / "fullchain.pem")
        certificate.private_key_pem.write_to_path(computer.home / "privkey.pem")
        script = tmp_path / "chromium"
        flags = f"--ignore-certificate-errors '--host-resolver-rules=MAP call.example.org {public['a']}'"
        script.write_text(f'#!/bin/sh\nexec {" ".join(network.command(COMPUTER))} {chromium_path()} {flags} "$@"\n')
        script.chmod(0o755)
        yield Site(computer, machines, script, webhooks)


async def has_all_members(machine: Machine) -> bool:
    """Return whether the machine's node sees all nodes alive, with the names of their invitations and their zones."""
    rows = [
        set(re.split(r"[\s/]+", line))
        for line in (await machine.run("/opt/palaver/bin/palaver members --state-dir /var/lib/palaver")).splitlines()
    ]
    return all(any({name, f"zone-{name}", "alive"} <= row for row in rows) for name in NODES)


async def see_and_hear(person: Participant, identity: str) -> None:
    await person.wait_for_video(identity)
    await person.wait_for_audio(identity)


async def test_production_page_leads_from_empty_machines_to_a_call_a_stream_and_webhooks(prepared_site: Site) -> None:
    computer, machines, script, webhooks = prepared_site
    collect, invite, start_node, start_nginx, check, stream = code_blocks(PAGE, "sh")
    await computer.run(collect)
    await computer.run(invite)
    first, *others = machines.values()
    await first.run(start_node)  # returns although the node waits for the other machines
    await first.run("curl -si http://10.0.0.11:7881/readyz | grep 503")
    await asyncio.gather(*(machine.run(start_node) for machine in others))
    await asyncio.gather(*(machine.run(start_nginx) for machine in machines.values()))
    await wait_until(lambda: has_all_members(machines["a"]))
    (link,) = re.findall(r"https://call.example.org/#\S+", await machines["a"].run(check))

    def joined() -> list[dict[str, Any]]:
        return [event["participant"] for event in webhooks if event["event"] == "participant_joined"]

    async with chromium(str(script)) as browser, AsyncExitStack() as stack:

        async def join(name: str) -> Participant:
            guest = await stack.enter_async_context(participant(browser, link, name))
            await guest.page.get_by_label("Your name").fill(name)
            await guest.click("join")
            guest.identity, *_ = await wait_until(
                lambda: [peer["identity"] for peer in joined() if peer.get("name") == name]
            )
            return guest

        anna, ben = await join("Anna"), await join("Ben")
        await asyncio.gather(see_and_hear(anna, ben.identity), see_and_hear(ben, anna.identity))
        await ben.page.close()
        await computer.run(stream, until="Output #0, whip, to 'https://call.example.org/whip'")
        await see_and_hear(anna, "stage")
        await wait_until(lambda: "stage" in {peer["identity"] for peer in joined()})

    # The node restarts without its invitation. Meanwhile, its machine serves the meeting page of the other nodes.
    await first.run("systemctl kill --signal KILL palaver; systemctl stop palaver.socket palaver")
    for _ in NODES:
        page = await first.run(
            "curl -sSf -H Accept:text/html --resolve call.example.org:443:203.0.113.11 https://call.example.org/ | grep script"
        )
        assert "demo-bundle.js" in page
    await first.run(
        "test ! -e /etc/palaver/secrets/cluster.invitation; systemctl start palaver; systemctl reload palaver"
    )
    await wait_until(lambda: has_all_members(first))
    assert not any("Traceback" in machine.log for machine in machines.values())
