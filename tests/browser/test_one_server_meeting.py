"""The first meeting at a server of docs/one-server.md: an outage of the authority, a guest with a bad line, and the recording.

CI has a cheaper test of each part, such as integration/recording/test_recording_downloads.py.
"""

import hashlib
import re
from pathlib import Path
from urllib.parse import urlencode

import av
import pytest
from playwright.async_api import expect

from harness.browsers.guests import Guest, needs_guests, wait_for_mutual_media
from harness.deployment.one_server import DOMAIN, PAGE, SECRETS, Server, needs_one_server
from harness.deployment.public_server import public_server
from harness.networks.guest_networks import HOME
from harness.programs.manual import code_blocks
from harness.services.pebble import FINALIZATION
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.rooms.quality_history import FIRST_INTERVAL_SECONDS

pytestmark = [*needs_one_server(), needs_guests(), pytest.mark.shaped_link, pytest.mark.soak]

RECORDINGS = "/var/lib/palaver/recordings"
GUEST_PASS = "(code) => `${code}~${sessionStorage.getItem(`palaver.guest.${code}`)}`"
SECONDS_HEARD = """async () => {
    const reports = await Promise.all(kept.filter((pc) => pc.connectionState === "connected").map((pc) => pc.getStats()));
    const incoming = reports.flatMap((report) => [...report.values()]).filter(({ type }) => type === "inbound-rtp");
    return Math.max(0, ...incoming.map(({ totalSamplesDuration }) => totalSamplesDuration ?? 0));
}"""


async def status_for(server: Server, token: str, **query: str) -> int:
    return await server.public_status(f"/recordings?'{urlencode(query)}'", f"-H 'Authorization: Bearer {token}'")


async def token_of(guest: Guest, link: str) -> str:
    token: str = await guest.call(GUEST_PASS, link.partition("#")[2])
    return token


@pytest.mark.timeout(10 * TIMEOUT_SECONDS)  # the installation, a call and its mix take minutes on a busy machine
@pytest.mark.parametrize("workers", [1, 2])
async def test_a_host_downloads_the_recording_and_the_operator_finds_the_guest_with_the_bad_line(
    tmp_path: Path, workers: int
) -> None:
    async with public_server(tmp_path, failing=FINALIZATION) as public:
        server, guests = public.server, public.guests
        if workers > 1:
            await server.configure(f"[gateway]\nworkers = {workers}")
        (commands,) = code_blocks(PAGE, "sh", "Host a meeting")
        (hosts_link,) = re.findall(rf"https://{DOMAIN}/#\S+", await server.machine.run(commands))

        async with guests.with_chromium("Hanna", HOME) as hanna, guests.with_chromium("Ben", HOME) as ben:
            page = hanna.tab
            assert page is not None and ben.tab is not None
            await hanna.follow_invitation(hosts_link)
            await ben.follow_invitation(server.link)
            await wait_for_mutual_media(hanna, ben)
            assert page.url == f"https://{DOMAIN}/#room=demo"
            await page.click("#people-button")
            await page.get_by_role("button", name="Record the call").click()
            await expect(ben.tab.locator("#recorded")).to_be_visible()

            guests.internet.drop_half_of_incoming_datagrams(ben.device)
            await expect(ben.tab.locator("#tiles li", has_text="Ben").locator(".line")).to_have_text("bad line")
            enough = await ben.call(SECONDS_HEARD) + FIRST_INTERVAL_SECONDS + 2

            async def has_heard_enough() -> bool:
                return bool(await ben.call(SECONDS_HEARD) > enough)

            await wait_until(has_heard_enough, "the loss covers the start of an interval", pause=0.5)
            await page.get_by_role("button", name="Stop recording").click()
            await expect(page.locator("#recorded")).to_be_hidden()
            for tab in (ben.tab, page):
                await tab.evaluate("document.querySelector('#leave').click()")
            await wait_until(lambda: "a mix has ended" in server.machine.log, seconds=3 * TIMEOUT_SECONDS)

            # Both come back to a new meeting in the room, the host by a reload.
            for tab in (page, ben.tab):
                await tab.reload()
                await tab.click("#join")
                await expect(tab.locator("#state")).to_have_attribute("data-state", "joined")
            await page.click("#people-button")
            await page.get_by_role("button", name="Recordings").click()
            async with page.expect_download() as started:
                await page.get_by_role("button", name="Download room.mp4").click()
            await (await started.value).save_as(file := tmp_path / "room.mp4")

            (recording,) = (await server.ask("/v1/rooms/demo/recordings"))["recordings"]
            id, digest = recording["id"], hashlib.sha256(file.read_bytes()).hexdigest()
            assert digest in await server.machine.run(f"sha256sum {RECORDINGS}/{id}/room.mp4")
            admin = f'curl -sSf -H "Authorization: Bearer $(cat {SECRETS}/http.admin_token)" http://127.0.0.1:7881/v1'
            assert digest in await server.machine.run(f"{admin}/recordings/{id}/files/room.mp4 | sha256sum")
            with av.open(str(file)) as media:
                kinds = [type(frame) for frame in media.decode()]
            assert kinds.count(av.VideoFrame) > 100 and kinds.count(av.AudioFrame) > 100

            hosts_token, wanted = await token_of(hanna, hosts_link), {"room": "demo", "id": id, "file": "room.mp4"}
            for _ in range(4 * workers):  # the kernel chooses a worker for each connection
                assert await status_for(server, hosts_token, **wanted) == 200
            assert await status_for(server, "", **wanted) == 401
            assert await status_for(server, await token_of(ben, server.link), **wanted) == 403
            for name in ("mix.json", "../../secrets/http.admin_token", f"{SECRETS}/http.admin_token"):
                assert await status_for(server, hosts_token, **wanted | {"file": name}) == 404
            other_link = (await server.palaver("invite other --role moderator")).strip()
            await ben.tab.goto("about:blank")
            await ben.follow_invitation(other_link)
            await expect(ben.tab.locator("#state")).to_have_attribute("data-state", "joined")
            stranger = await token_of(ben, other_link)
            assert await status_for(server, stranger, room="other") == 200
            assert await status_for(server, stranger, **wanted) == 403
            assert await status_for(server, stranger, **wanted | {"room": "other"}) == 404

        table = await server.machine.run("COLUMNS=200 /opt/palaver/bin/palaver rooms demo --history")
        losses = re.findall(r"(Ben|Hanna) .* poor .*?(\d+)% receiving", table)
        name, percent = max(losses, key=lambda row: int(row[1]))
        assert name == "Ben" and int(percent) >= 15, table
        assert "Traceback" not in server.machine.log
