"""Repair of lost audio between Chromium and the Python client, which has no RED, in both directions."""

import asyncio
from pathlib import Path

import pytest

from harness.browsers.browser import KEPT
from harness.browsers.meeting_page import ROOM, SILENT, Meeting
from harness.livekit.client import HERE
from harness.livekit.scenarios import livekit_url
from harness.networks.limited_udp_proxy import limited_udp_proxy
from harness.programs.npm import installed
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.rtc.patterns import TestTone

FRAME_SAMPLES = 960

_EDITED_ANSWERS = """{
    const take = RTCPeerConnection.prototype.setRemoteDescription;
    RTCPeerConnection.prototype.setRemoteDescription = function ({ type, sdp }) {
        return take.call(this, { type, sdp: sdp.replace(EDIT) });
    };
}"""
ONLY = {
    "RED": _EDITED_ANSWERS.replace("EDIT", r'/a=rtcp-fb:111 nack\r\n/g, ""'),
    "NACK": _EDITED_ANSWERS.replace("EDIT", '/SAVPF 63 111/g, "SAVPF 111 63"'),
}
"""Scripts that leave a speaker one means of repair."""

_LISTEN_WITH_LIVEKIT = """async ([url, token]) => {
    const room = new LivekitClient.Room();
    room.on("trackSubscribed", (track) => document.body.append(track.attach()));
    await room.connect(url, token);
}"""
# Returns the share of concealed samples in the next two seconds that are played, and the number of NACKs in that time.
_MEASURE_PLAYBACK = """async () => {
    for (let first; ; await new Promise((done) => setTimeout(done, 100))) {
        const reports = await Promise.all(kept.map((pc) => pc.getStats()));
        const all = reports.flatMap((report) => [...report.values()]);
        const audio = all.find(({ type, totalAudioEnergy }) => type === "inbound-rtp" && totalAudioEnergy > 0);
        first ??= audio;
        const added = (name) => (audio[name] ?? 0) - (first[name] ?? 0);
        if (audio && added("totalSamplesReceived") >= 96000)
            return [added("concealedSamples") / added("totalSamplesReceived"), added("nackCount")];
    }
}"""


@pytest.mark.parametrize("repair", ["RED", *for_soak("NACK")])
async def test_a_listener_without_red_decodes_every_frame_of_a_speaker_with_a_lossy_uplink(
    meeting: Meeting, repair: str
) -> None:
    node = await meeting.node(media={"engine": "native"})
    line = await meeting.enter_context(limited_udp_proxy(node.node.media.port))
    bot = await meeting.bot("bot")
    anna = await meeting.join("anna", scripts=[line.script, ONLY[repair]])
    await anna.wait_until_connected(2)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        async for _ in bot.events():
            if microphones := [producer for producer in bot.room.producers.values() if producer.kind == "audio"]:
                break
        track = (await bot.subscribe(microphones[0].id)).track
        previous = (await track.recv()).pts
        line.lost_every = 7
        # Without repair, 100 frames in a row have a chance of less than one in a million.
        in_a_row = 0
        while in_a_row < 100:
            time = (await track.recv()).pts
            in_a_row = in_a_row + 1 if time == previous + FRAME_SAMPLES else 0
            previous = time


@pytest.mark.soak
@pytest.mark.parametrize("client", ["palaver", "livekit-client"])
async def test_chromium_plays_retransmitted_audio_on_a_lossy_downlink(meeting: Meeting, client: str) -> None:
    node = await meeting.node(media={"engine": "native"}, doors={"livekit": True})
    line = await meeting.enter_context(limited_udp_proxy(node.node.media.port))
    await (await meeting.bot("bot")).publish(TestTone())
    if client == "palaver":
        page = (await meeting.join("anna", scripts=[SILENT, KEPT, line.script])).page
    else:
        page = await meeting.page(scripts=[KEPT, line.script])
        library = Path(installed("livekit-client/dist/livekit-client.umd.js", HERE)).read_text()
        await page.evaluate(f"() => {{ {library}\n}}")
        await page.evaluate(_LISTEN_WITH_LIVEKIT, [livekit_url(node), node.token("anna", ROOM)])
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await page.evaluate(_MEASURE_PLAYBACK)
        line.lost_every = 7
        # Without repair, about a tenth is concealed. The jitter buffer may have to grow before retransmissions come in time.
        concealed, requests = 1, 0
        while concealed > 0.02 or requests < 8:
            concealed, requests = await page.evaluate(_MEASURE_PLAYBACK)
