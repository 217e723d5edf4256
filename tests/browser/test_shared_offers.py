"""Our clients send few and small offers. Where a test is about gathering changes, time stands still until it ends that."""

import asyncio
import re
from typing import Any

import pytest

from harness.browsers.large_meeting import StillCamera, Voice, announce_tracks
from harness.browsers.meeting_page import Meeting
from harness.suite.waiting import wait_until
from palaver.client import media

# `client.requests` logs the start and the end of each offer, each announcement of a track, and each batch of candidates.
START_CALL = """(async () => {
    const { callOf } = await import("/palaver-media.js");
    const send = client.call.bind(client);
    Object.assign(client, { requests: [], tracks: 0, media: callOf(client) });
    client.call = async (method, ...rest) => {
        const log = (entry) => ["sdpOffer", "createProducer", "iceCandidate"].includes(method) && client.requests.push(entry);
        log(method);
        return send(method, ...rest).finally(() => log("reply"));
    };
    client.media.on("track", () => client.tracks++);
    const [microphone, camera] = (await navigator.mediaDevices.getUserMedia({ audio: true, video: true })).getTracks()
        .sort((one, other) => one.kind.localeCompare(other.kind));
    await client.media.publish({ microphone, camera });
})()"""
# `client.playing` counts the received videos that have shown a frame.
PLAY_VIDEOS = """(() => {
    client.playing = 0;
    client.media.on("track", ({ track }) => {
        if (track.kind !== "video") return;
        const video = Object.assign(document.createElement("video"), { autoplay: true, muted: true });
        document.body.append(Object.assign(video, { srcObject: new MediaStream([track]) }));
        video.requestVideoFrameCallback(() => client.playing++);
    });
    client.media.start();
})()"""
# The offer and the answer of the call's receiving connection, and of a connection with the browser's default codecs.
SHORT_AND_FULL_NEGOTIATION = """(async () => {
    const { localDescription, remoteDescription } = client.media.connections[1];
    const pc = new RTCPeerConnection();
    pc.addTransceiver("video", { direction: "recvonly" });
    const { sdp: offer } = await pc.createOffer();
    const { sdp: answer } = await client.call("sdpOffer", { transport: "full", direction: "recv", sdp: offer, generation: 1 });
    return [{ offer: localDescription.sdp, answer: remoteDescription.sdp }, { offer, answer }];
})()"""


def last_video(sdp: str) -> str:
    return sdp.rpartition("m=video")[2].partition("\nm=")[0]


def formats_of(section: str) -> set[str]:
    """Return the codecs, format parameters and kinds of feedback of a media section, without their payload types."""
    return set(re.findall(r"a=(?:rtpmap|fmtp|rtcp-fb):\d+ (?!apt=)(.*)", section))


async def test_js_client_announces_its_tracks_together_and_offers_once_for_two_newcomers(meeting: Meeting) -> None:
    await meeting.node(media={"engine": "native"})
    await announce_tracks(await meeting.bot("first"))
    page = await meeting.page()
    await page.clock.install(time=0)
    await page.clock.pause_at(1000)
    anna = await meeting.client("anna", page)

    async def requests() -> list[str]:
        return list(await anna.evaluate("client.requests.splice(0)"))

    await anna.evaluate(START_CALL)
    assert await requests() == ["sdpOffer", "reply", "createProducer", "createProducer", "reply", "reply"]
    await anna.evaluate("client.media.start()")
    await wait_until(lambda: anna.evaluate("client.tracks === 2"), "the first connection waits for no timer")
    assert await requests() == ["sdpOffer", "reply"]

    for count, identity in (4, "ben"), (6, "cleo"):
        await announce_tracks(await meeting.bot(identity))
        await wait_until(lambda count=count: anna.evaluate(f"client.producers.size === {count}"))
        await page.clock.run_for(25)
    await wait_until(lambda: anna.evaluate("client.tracks === 6"), "a later newcomer does not prolong the wait")
    assert await requests() == ["sdpOffer", "reply"]


async def test_js_client_plays_a_fourth_participant_without_an_offer_and_gets_all_codecs(meeting: Meeting) -> None:
    await meeting.node(media={"engine": "native"})
    anna = await meeting.client("anna", await meeting.page())
    await anna.evaluate(START_CALL)
    await anna.evaluate(PLAY_VIDEOS)
    for count, identity in enumerate(("ben", "cleo", "dana"), 1):
        await anna.evaluate("client.requests.length = 0")
        bot = await meeting.bot(identity)
        await asyncio.gather(bot.publish(Voice()), bot.publish(StillCamera(0)))
        await wait_until(
            lambda count=count: anna.evaluate(f"client.playing === {count} && client.tracks === {2 * count}")
        )
        requests = set(await anna.evaluate("client.requests"))
        assert requests == (set() if identity == "dana" else {"sdpOffer", "reply"})  # and no candidates
        sections = await anna.evaluate("client.media.connections[1].getTransceivers().length")
        assert sections == (2 if identity == "ben" else 6)

    short, full = await anna.evaluate(SHORT_AND_FULL_NEGOTIATION)
    assert len(last_video(short["offer"])) < 0.7 * len(last_video(full["offer"]))
    assert formats_of(last_video(short["answer"])) >= formats_of(last_video(full["answer"]))


async def test_python_client_offers_once_for_its_tracks_for_those_present_and_for_two_newcomers(
    meeting: Meeting, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(media, "GATHER_SECONDS", 3600)
    await meeting.node(media={"engine": "native"})
    for identity in "first", "second":
        await announce_tracks(await meeting.bot(identity))
    anna = await meeting.bot("anna")
    methods: list[str] = []
    send = anna.call

    async def call(method: str, **params: Any) -> dict[str, Any]:
        reply = await send(method, **params)
        methods.append(method)
        return reply

    monkeypatch.setattr(anna, "call", call)
    await asyncio.gather(anna.publish(Voice()), anna.publish(StillCamera(0)))
    assert methods.count("sdpOffer") == 1
    await asyncio.gather(*map(anna.subscribe, anna.room.producers))
    assert methods.count("sdpOffer") == 2

    subscribing: list[asyncio.Task[Any]] = []
    anna.on("producerAdded", lambda event: subscribing.append(asyncio.create_task(anna.subscribe(event["id"]))))
    for identity in "ben", "cleo":
        await announce_tracks(await meeting.bot(identity))
    await wait_until(lambda: methods.count("createConsumer") == 8)
    assert anna.media._gathering is not None
    anna.media._gathering.cancel()
    await asyncio.gather(*subscribing)
    assert methods.count("sdpOffer") == 3
