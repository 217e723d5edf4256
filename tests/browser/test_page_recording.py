"""Recording from the meeting page, with an indicator for all participants including late joiners, and the download."""

from pathlib import Path

import av
import pytest
from playwright.async_api import Browser, expect

from browser.test_media_offers import CONNECTION, THREE_SIZES
from harness.browsers.browser import participant
from harness.browsers.meeting_page import ROOM, Meeting, join_url, wait_for_mutual_video
from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK
from palaver.client import connect
from palaver.recording.room_recorder import RoomRecorder

SET_COOKIE_ENABLED = "(value) => Object.defineProperty(navigator, 'cookieEnabled', { value, configurable: true })"


async def played(browser: Browser, file: Path) -> list[int]:
    """Opens a file as people do, and returns the size of its pictures once some of them have been shown."""
    page = await browser.new_page()
    await page.goto(file.as_uri())
    size: list[int] = await page.evaluate("""() => new Promise((done) => {
        const video = document.querySelector("video");
        video.ontimeupdate = video.onended = () =>
            video.currentTime > 0 && video.videoWidth > 0 && done([video.videoWidth, video.videoHeight]);
    })""")
    await page.close()
    return size


@pytest.mark.soak  # test_console.py and test_room_recording.py start recordings
async def test_a_meeting_host_records_the_call_and_all_participants_see_the_recording_indicator(
    browser: Browser, tmp_path: Path
) -> None:
    media = {"engine": "native", "port": 0}
    async with (
        running_node(demo=True, recording={"folder": str(tmp_path)}, media=media) as node,
        participant(browser, join_url(node, "olga", role="owner"), "olga") as olga,
        participant(browser, join_url(node, "ben"), "ben") as ben,
    ):
        await wait_for_mutual_video(olga, ben)
        await expect(ben.page.locator("#recorded")).to_be_hidden()
        await olga.click("people-button")
        await olga.page.get_by_role("button", name="Record the call").click()
        for one in olga, ben:
            await expect(one.page.locator("#recorded")).to_be_visible()
            await expect(one.page.locator("#notice")).to_contain_text("This call is recorded.")
        async with connect(node.url, node.token("eve")) as eve:
            await eve.join(next(iter(node.node.plane.sessions.rooms)))
            await eve.call("createProducer", transport="t", kind="audio", source="microphone", encrypted=True)
            await expect(olga.page.locator("#notice")).to_contain_text("eve's microphone is end-to-end encrypted")
        await expect(olga.page.locator("#notice")).not_to_contain_text("The recording is missing")
        async with participant(browser, join_url(node, "cleo"), "cleo") as cleo:
            await cleo.wait_until_connected(3)
            await expect(cleo.page.locator("#recorded")).to_have_text("Recording")
        await olga.page.get_by_role("button", name="Stop recording").click()
        for one in olga, ben:
            await expect(one.page.locator("#recorded")).to_be_hidden()
            await expect(one.page.locator("#notice")).to_contain_text("The recording has ended.")
        await expect(ben.page.locator("#recordings-button")).to_be_hidden()
        await olga.click("recordings-button")
        urls: list[str] = []
        olga.page.on("request", lambda request: urls.append(request.url))
        for name, has_cookies in (("olga.webm", True), ("ben.webm", False)):
            await olga.page.evaluate(SET_COOKIE_ENABLED, has_cookies)
            async with olga.page.expect_download() as started:
                await olga.page.get_by_role("button", name=f"Download {name}").click()
            download = await started.value
            assert (download.suggested_filename, download.url.startswith("blob:")) == (name, not has_cookies)
            assert Path(await download.path()).read_bytes() == next(tmp_path.glob(f"*/{name}")).read_bytes()
        assert urls and not any("eyJ" in url for url in urls), "no URL contains a token"
        assert (olga.problems, ben.problems) == ([], [])
    files = {each.name: each for each in tmp_path.glob("*/*.webm")}
    assert files.keys() >= {"olga.webm", "ben.webm"}
    for name in "olga.webm", "ben.webm":
        width, height = await played(browser, files[name])  # one of those that a camera is sent in
        assert width / height == pytest.approx(16 / 9, rel=0.02)


async def test_the_record_button_is_hidden_if_recording_is_unavailable(meeting: Meeting) -> None:
    await meeting.node(media={"embedded": False})
    olga = await meeting.join("olga", "p2p", role="owner")
    await olga.wait_until_connected(1)
    await olga.click("people-button")
    await expect(olga.page.locator("#mute-all")).to_be_visible()
    await expect(olga.page.locator("#record")).to_be_hidden()


@pytest.mark.soak
async def test_the_largest_simulcast_layer_is_recorded(meeting: Meeting, tmp_path: Path) -> None:
    node = await meeting.node(media={"engine": "native"})
    anna = await meeting.client("anna")
    await anna.evaluate(CONNECTION)
    await anna.evaluate(f"{{ {THREE_SIZES.replace('draw()', 'draw(1280, 720)')} }}")
    await anna.evaluate("client.negotiate('send')")
    camera = {"id": "camera", "transport": "send", "kind": "video", "source": "camera", "mid": "0"}
    await anna.call("createProducer", camera)
    token = node.token("recorder", room=ROOM, recorder=True)
    async with connect(node.url, token, decode=False, addresses=LOOPBACK) as client:
        await RoomRecorder(client, tmp_path).run(ROOM, seconds=8)
    with av.open(str(tmp_path / "anna.webm")) as file:
        assert [frame.width for frame in file.decode(video=0)][-1] == 1280
