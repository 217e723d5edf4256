"""A level meter that a page draws from `activeSpeakers` moves in a peer-to-peer call, without more reports to the node."""

import pytest

from harness.browsers.meeting_page import Meeting
from harness.suite.waiting import TIMEOUT_SECONDS

# The client reports one level and has the node hold it, as during speech. The tone then changes its volume by 12 dB.
SPEAK = """(async () => {
    const { callOf } = await import("/palaver-media.js");
    const context = new AudioContext();
    const [tone, volume, output] = [context.createOscillator(), context.createGain(), context.createMediaStreamDestination()];
    tone.connect(volume).connect(output);
    tone.start();
    let step = 0;
    setInterval(() => (volume.gain.value = step++ % 2 ? 0.1 : 0.4), 700);
    const call = callOf(client);
    call.start();
    await call.publish({ microphone: output.stream.getAudioTracks()[0] });
    const report = () => client.call("audioLevel", { level: 0.2, holdMs: 10_000 });
    setInterval(report, 5000);
    await report();
})()"""
DRAW_METER = """(async () => {
    const { callOf } = await import("/palaver-media.js");
    globalThis.meter = [];
    client.on("activeSpeakers", ({ levels }) => meter.push(...(levels ?? [])));
    const call = callOf(client);
    call.on("track", ({ track }) => Object.assign(new Audio(), { srcObject: new MediaStream([track]) }).play());
    call.start();
})()"""


@pytest.mark.slow
async def test_levels_of_active_speakers_follow_the_received_audio_in_a_peer_to_peer_call(meeting: Meeting) -> None:
    await meeting.node(rooms={"call": "p2p"})
    page = await meeting.page()
    await (await meeting.client("ben", page)).evaluate(DRAW_METER)
    await (await meeting.client("anna")).evaluate(SPEAK)
    has_moved = "() => meter.some((level) => level > 0.02 && level < 0.14) && meter.some((level) => level > 0.22)"
    await page.wait_for_function(has_moved, timeout=TIMEOUT_SECONDS * 1000)
