"""Repair of lost audio between Chromium and the Python client, which has no RED."""

from __future__ import annotations

import asyncio

import pytest

from harness.limited_udp_proxy import limited_udp_proxy
from harness.meeting_page import Meeting
from harness.suites import for_release
from harness.waiting import TIMEOUT_SECONDS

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


@pytest.mark.parametrize("repair", ["RED", *for_release("NACK")])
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
