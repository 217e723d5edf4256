"""The commands of docs/production.md, run unchanged on three machines and an operator's computer."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from playwright.async_api import Browser

from harness.browsers.browser import Participant, chromium_path, participant
from harness.deployment.machine import needs_machines
from harness.deployment.production_call import lose_machine
from harness.deployment.production_site import NODES, PAGE, Site, prepared_site
from harness.networks.host_network import needs_hosts
from harness.programs.manual import code_blocks
from harness.suite.waiting import wait_until

pytestmark = [
    needs_hosts(),
    needs_machines(),
    pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium"),
    pytest.mark.default_timeouts,
]


@pytest_asyncio.fixture(loop_scope="package")
async def site(ffmpeg: Path, tmp_path: Path) -> AsyncIterator[Site]:
    async with prepared_site(tmp_path, f"{ffmpeg.parents[1]}:/opt/ffmpeg:ro") as site:
        await site.computer.run(f"ln -s /opt/ffmpeg/{ffmpeg.parent.name}/ffmpeg /usr/local/bin")
        yield site


async def see_and_hear(person: Participant, identity: str) -> None:
    await person.wait_for_video(identity)
    await person.wait_for_audio(identity)


async def test_production_page_leads_to_a_cluster_whose_calls_survive_the_loss_of_a_machine(site: Site) -> None:
    link = await site.install()
    async with site.browser() as browser:
        await check_renewal(site)
        await check_call_stream_and_webhooks(site, browser, link)
        await check_restart(site)
        await lose_machine(site, browser, "failover", has_proxy=True)
    assert not any("Traceback" in machine.log for machine in site.machines.values())


async def check_call_stream_and_webhooks(site: Site, browser: Browser, link: str) -> None:
    stream = code_blocks(PAGE, "sh")[-1]

    def joined() -> list[dict[str, Any]]:
        return [event["participant"] for event in site.webhooks if event["event"] == "participant_joined"]

    async with AsyncExitStack() as stack:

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
        await site.computer.run(stream, until="Output #0, whip, to 'https://call.example.org/whip'")
        await see_and_hear(anna, "stage")
        await wait_until(lambda: "stage" in {peer["identity"] for peer in joined()})


async def check_restart(site: Site) -> None:
    """Restart a node without its invitation. Meanwhile, its machine must serve the meeting page of the other nodes."""
    first = site.machines["a"]
    await first.run("systemctl kill --signal KILL palaver; systemctl stop palaver.socket palaver")
    for _ in NODES:
        page = await first.run(
            "curl -sSf -H Accept:text/html --resolve call.example.org:443:203.0.113.11 https://call.example.org/ | grep script"
        )
        assert "demo-bundle.js" in page
    await first.run(
        "test ! -e /etc/palaver/secrets/cluster.invitation; systemctl start palaver; systemctl reload palaver"
    )
    await site.wait_for_members()


async def check_renewal(site: Site) -> None:
    """Renew a node's invitation. The node must store the new ticket, and return under its name."""
    machine, checksum = site.machines["c"], "cksum /var/lib/palaver/cluster/credentials"
    before = await machine.run(checksum)
    await site.renew_invitation("c")
    assert await machine.run(checksum) != before
    await site.wait_for_members()
