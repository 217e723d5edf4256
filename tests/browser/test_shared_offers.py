"""Our clients gather changes into one offer. Time stands still in these tests, until they end the gathering."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from harness.large_meeting import StillCamera, Voice, announce_tracks
from harness.meeting_page import Meeting
from harness.waiting import wait_until
from palaver.client import media

# `client.requests` logs the start and the end of each offer and each announcement of a track.
START_CALL = """(async () => {
    const { callOf } = await import("/palaver-media.js");
    const send = client.call.bind(client);
    Object.assign(client, { requests: [], tracks: 0, media: callOf(client) });
    client.call = async (method, ...rest) => {
        const log = (entry) => ["sdpOffer", "createProducer"].includes(method) && client.requests.push(entry);
        log(method);
        return send(method, ...rest).finally(() => log("reply"));
    };
    client.media.on("track", () => client.tracks++);
    const [microphone, camera] = (await navigator.mediaDevices.getUserMedia({ audio: true, video: true })).getTracks()
        .sort((one, other) => one.kind.localeCompare(other.kind));
    await client.media.publish({ microphone, camera });
})()"""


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
