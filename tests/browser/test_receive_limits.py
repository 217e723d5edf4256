"""What our clients receive in a meeting of 100, and beyond the limits of a node."""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Protocol

import av
import pytest
from playwright.async_api import Page, expect

from harness.browsers.browser import KEPT, BrowserClient
from harness.browsers.large_meeting import (
    IS_HEARD,
    PLAYS,
    SCROLL_TO,
    VISIBLE,
    Speakers,
    StillCamera,
    announce_tracks,
    wait_for,
)
from harness.browsers.meeting_page import ROOM, Meeting
from harness.processes.node import RunningNode
from harness.rtc.media import LOOPBACK, Reports, Sink
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.client.bot import Bot
from palaver.client.events import Event
from palaver.client.subscription import Subscription
from palaver.recording.recording_folder import read_index
from palaver.recording.room_recorder import RoomRecorder

NATIVE = {"engine": "native"}
# Starts a call with a tile for each participant. `client.missing` has the tracks of the last event `missing`.
START_CALL = """(async () => {
    const [{ callOf }] = await Promise.all([import("/palaver-media.js"), import("/palaver-tile.js")]);
    const [call, tiles] = [client.media = callOf(client), new Map()];
    Object.assign(client, { missing: [], problems: [] });
    document.body.replaceChildren();
    document.body.style.cssText = "display: grid; grid-template-columns: repeat(4, 1fr); height: auto; overflow: auto";
    call.on("missing", ({ tracks }) => (client.missing = tracks));
    call.on("problem", ({ error }) => client.problems.push(String(error)));
    call.on("state", ({ participants }) => {
        for (const who of participants) {
            if (!tiles.has(who.id)) tiles.set(who.id, document.body.appendChild(document.createElement("palaver-tile")));
            if (tiles.get(who.id).who !== who) tiles.get(who.id).who = who;
        }
    });
    call.start({ videos: "POLICY" });
})()"""
# Makes the browser offer all its video codecs, so that its offers are as large as the client plans and the node refuses one.
ALL_CODECS = "delete RTCRtpTransceiver.prototype.setCodecPreferences"
PUBLISH = """navigator.mediaDevices.getUserMedia({ video: true })
    .then((stream) => client.media.publish({ camera: stream.getTracks()[0] }))"""
MISSING = """client.missing.map(({ peer, source, reason }) => [client.peers.get(peer)?.identity, source, reason])"""
# Resolves when a participant's tile has a video track that decodes further frames, whether or not the tile is visible.
DECODES = """async (wanted) => {
    const decoded = async () => {
        const tile = [...document.querySelectorAll("palaver-tile")].find(({ who }) => who.identity === wanted);
        const track = tile?.who.tracks.camera;
        const report = await kept.flatMap((pc) => pc.getReceivers()).find((receiver) => receiver.track === track)?.getStats();
        return [...report?.values() ?? []].find(({ type }) => type === "inbound-rtp")?.framesDecoded ?? 0;
    };
    for (let last = await decoded(), now; (now = await decoded()) <= last; last = now)
        await new Promise((done) => setTimeout(done, 200));
}"""


class Receiver(Protocol):
    """Client under test, which receives all tracks of the room."""

    async def publish(self) -> None: ...
    async def missing(self) -> list[list[str]]:
        """Return identity, source and reason of each track that the client has reported as missing."""

    async def hears(self, number: int) -> None: ...
    async def sees(self, number: int) -> None: ...
    async def replace_connections(self) -> None: ...
    async def problems(self) -> list[str]: ...


class JavaScriptReceiver:
    def __init__(self, page: Page, client: BrowserClient) -> None:
        self.page, self._client = page, client

    @classmethod
    async def join(cls, meeting: Meeting, policy: str = "all", *, knows_limits: bool = True) -> JavaScriptReceiver:
        page = await meeting.page(scripts=[KEPT] if knows_limits else [KEPT, ALL_CODECS])
        client = await meeting.client(f"js-{policy}", page)
        if not knows_limits:
            await client.evaluate("client.limits = {}")
        await client.evaluate(START_CALL.replace("POLICY", policy))
        return cls(page, client)

    async def publish(self) -> None:
        await self._client.evaluate(PUBLISH)

    async def missing(self) -> list[list[str]]:
        return list(await self._client.evaluate(MISSING))

    async def hears(self, number: int) -> None:
        await wait_for(self.page, IS_HEARD, number)

    async def sees(self, number: int) -> None:
        await wait_for(self.page, SCROLL_TO, number)
        await wait_for(self.page, DECODES, number)

    async def replace_connections(self) -> None:
        count = await self.page.evaluate("kept.length")
        await self._client.evaluate("client.emit('transportState', { transport: 'recv', state: 'failed' })")
        await wait_until(lambda: self.page.evaluate(f"kept.length > {count}"))

    async def problems(self) -> list[str]:
        return list(await self._client.evaluate("[...client.problems, ...client.log.slice(2)]"))


class PythonReceiver:
    def __init__(self, client: Client) -> None:
        self._client = client
        self._missing: dict[str, str] = {}
        self._sinks: dict[tuple[str, str], Sink] = {}
        self._events: list[str] = []
        self._tasks = [asyncio.create_task(self._receive(id)) for id in client.room.producers]
        client.on("producerAdded", lambda event: self._tasks.append(asyncio.create_task(self._receive(event["id"]))))
        client.on("tracksMissing", self._on_missing)
        client.on("reconnecting", lambda event: self._events.append(str(event)))

    @classmethod
    async def join(cls, meeting: Meeting, *, knows_limits: bool = True) -> PythonReceiver:
        client = await meeting.bot("python")
        if not knows_limits:
            client.room.limits = {}
        return cls(client)

    def _on_missing(self, event: Event) -> None:
        self._missing = event["tracks"]

    def _name_of(self, id: str) -> tuple[str, str]:
        producer = self._client.room.producers[id]
        return self._client.room.peers[producer.peer].identity, producer.source

    async def _receive(self, id: str) -> None:
        name = self._name_of(id)
        subscription: Subscription = await self._client.subscribe(id)
        self._sinks[name] = Sink(subscription.track)

    async def publish(self) -> None:
        await self._client.publish(StillCamera(0))

    async def missing(self) -> list[list[str]]:
        known = self._client.room.producers
        return [[*(self._name_of(id) if id in known else "??"), reason] for id, reason in self._missing.items()]

    async def hears(self, number: int) -> None:
        sink = await wait_until(lambda: self._sinks.get((f"p{number}", "microphone")))
        await sink.wait_for_frames()
        await wait_until(lambda: abs(sink.last.to_ndarray()).max() > 1000, f"p{number} is audible")

    async def sees(self, number: int) -> None:
        sink = await wait_until(lambda: self._sinks.get((f"p{number}", "camera")))
        await sink.wait_for_frames(1)

    async def replace_connections(self) -> None:
        self._client.media._restart(fresh=False)

    async def problems(self) -> list[str]:
        return [*self._events, *(str(task.exception()) for task in self._tasks if task.done() and task.exception())]


def limits_for_two_speakers(limit: str, client: type) -> tuple[dict[str, int], int]:
    """Return settings with which a client has room for exactly two speakers, and the number of others that fill the rest."""
    sdp_bytes = 17_000 if client is JavaScriptReceiver else 9300
    return {
        "consumers": ({"consumers_per_peer": 4}, 0),
        "sdpBytes": ({"media_transports_per_peer": 2, "sdp_bytes": sdp_bytes}, 0),
        "mediaTransports": ({"media_transports_per_peer": 2}, 14),
    }[limit]


IN_CI = {
    (JavaScriptReceiver, "sdpBytes", True),
    (PythonReceiver, "mediaTransports", False),
}


@pytest.mark.parametrize(
    ("client", "limit", "knows_limits"),
    [
        pytest.param(
            *case,
            id=f"{case[0].__name__}, {case[1]}, {'announced' if case[2] else 'learned from refusals'}",
            marks=() if case in IN_CI else pytest.mark.soak,
        )
        for client in (JavaScriptReceiver, PythonReceiver)
        for limit in ("consumers", "sdpBytes", "mediaTransports")
        for case in ((client, limit, True), (client, limit, False))
    ],
)
async def test_beyond_a_limit_a_microphone_displaces_a_camera_until_there_is_room_again(
    meeting: Meeting, client: Any, limit: str, knows_limits: bool
) -> None:
    """Without `knows_limits`, the client acts as with a node that has lowered its limits since the join."""
    limits, others = limits_for_two_speakers(limit, client)
    await meeting.node(media=NATIVE, limits=limits)
    speakers = Speakers(meeting)
    for number in range(others):
        await announce_tracks(await meeting.bot(f"other{number}"))
    for number in 0, 1, 2:
        await speakers.join(number)
    receiver: Receiver = await client.join(meeting, knows_limits=knows_limits)

    async def check(numbers: Iterable[int], missing_cameras: int) -> None:
        reported: list[list[str]] = []

        async def has_settled() -> bool:
            reported[:] = await receiver.missing()
            return [track[1:] for track in reported] == [["camera", limit]] * missing_cameras

        await wait_until(has_settled, lambda: f"{missing_cameras} cameras are reported as missing, not {reported}")
        unseen = {identity for identity, _, _ in await receiver.missing()}
        with speakers.speaking(numbers):
            await asyncio.gather(*map(receiver.hears, numbers))
        for number in numbers:
            if f"p{number}" not in unseen:
                await receiver.sees(number)

    with speakers.speaking([2]):
        await receiver.hears(2)
    await receiver.publish()
    await check([0, 1, 2], 2)
    await speakers.clients[2].leave()
    await check([0, 1], 0)
    await speakers.join(3)
    await check([0, 1, 3], 2)
    await receiver.replace_connections()
    await check([0, 1, 3], 2)

    watcher = speakers.clients[1]
    (own,) = (
        id
        for id, track in watcher.room.producers.items()
        if watcher.room.peers[track.peer].identity[:2] in ("js", "py")
    )
    await Sink((await watcher.subscribe(own)).track).wait_for_frames(1)
    assert await receiver.problems() == []


@asynccontextmanager
async def recording(meeting: Meeting, folder: Path) -> AsyncIterator[Reports]:
    """Record the room during the block, and yield the recorder's reports."""
    node, reports = await meeting.node(), Reports()
    token = node.token("recorder", room=ROOM, recorder=True, hidden=True)
    async with connect(node.url, token, decode=False, addresses=LOOPBACK) as client:
        recorder = RoomRecorder(client, folder, report=reports)
        task = asyncio.create_task(recorder.run(ROOM))
        try:
            yield reports
        finally:
            recorder.stop()
            await task


async def test_the_meeting_page_the_bot_and_a_recording_name_the_tracks_that_they_lack(
    meeting: Meeting, tmp_path: Path
) -> None:
    node = await meeting.node(media=NATIVE, limits={"consumers_per_peer": 1})
    for number in 0, 1:
        await announce_tracks(await meeting.bot(f"p{number}"))
    anna = await meeting.join("anna", canPublish=False)
    await expect(anna.tile("p0").locator(".line")).to_have_text("no picture: the call is too large")
    await expect(anna.tile("p1").locator(".line")).to_have_text("no sound: the call is too large")
    async with recording(meeting, tmp_path) as reports:
        await wait_until(lambda: reports.count("problem") == 3)
    lacking = "p0's camera", "p1's camera", "p1's microphone"
    assert sorted(read_index(tmp_path).missing) == [
        f"{track} is missing in whole or in part because of the limit consumers" for track in lacking
    ]

    problems: list[str] = []
    client = await meeting.enter_context(connect(node.url, node.token("bot", room=ROOM), addresses=LOOPBACK))
    bot = Bot(
        client,
        room=ROOM,
        report=lambda name, details: problems.extend([details["message"]] if name == "problem" else []),
    )
    running = asyncio.create_task(bot.run())
    await wait_until(lambda: len(problems) == 3)
    bot.stop()
    await running
    assert "p1/microphone is not received because of the limit consumers" in problems
    assert anna.problems == []


PEOPLE = 100
GROUPS = [range(first, first + 10) for first in range(0, PEOPLE, 10)]
"""Participants who speak at the same time."""


async def plays_everybody(page: Page, speakers: Speakers) -> None:
    """Wait until a page has played each microphone, and each camera while its tile was visible."""
    for group in GROUPS:
        with speakers.speaking(group):
            await asyncio.gather(*(wait_for(page, IS_HEARD, number) for number in group))
    unseen = set(range(PEOPLE))
    while unseen:
        await wait_for(page, SCROLL_TO, first := min(unseen))
        visible = {first} | {int(name[1:]) for name in await page.evaluate(VISIBLE) if name[1:].isdigit()}
        await asyncio.gather(*(wait_for(page, PLAYS, number) for number in visible))
        unseen -= visible
    assert await page.get_by_text("the call is too large").count() == 0
    await page.close()


@pytest.mark.measured_gaps
@pytest.mark.soak
@pytest.mark.timeout(1200)
async def test_every_client_hears_and_sees_a_meeting_of_100_with_default_settings(
    meeting: Meeting, tmp_path: Path
) -> None:
    """The first client is there while the meeting fills. The others come later, one at a time."""
    node = await meeting.node(media=NATIVE)
    speakers = Speakers(meeting)
    browser = await JavaScriptReceiver.join(meeting)
    await browser.publish()
    for number in range(PEOPLE):
        await speakers.join(number)
    for policy in "all", "auto", "shown":
        browser = browser if policy == "all" else await JavaScriptReceiver.join(meeting, policy)
        await browser.sees(PEOPLE - 1)
        assert (await browser.missing(), await browser.problems()) == ([], [])
        await plays_everybody(browser.page, speakers)

    anna = await meeting.join("anna", scripts=[KEPT])
    await expect(anna.tile(f"p{PEOPLE - 1}")).to_be_attached()
    await plays_everybody(anna.page, speakers)
    assert anna.problems == []
    page = await meeting.page_with_element([KEPT], token=node.token("ben", room=ROOM), auto="")
    await expect(page.locator("palaver-tile", has_text=f"p{PEOPLE - 1}")).to_be_attached()
    await plays_everybody(page, speakers)

    python = await PythonReceiver.join(meeting)
    await python.publish()
    await python.sees(PEOPLE - 1)
    await python.replace_connections()
    for group in GROUPS:
        with speakers.speaking(group):
            await asyncio.gather(*map(python.hears, group), *map(python.sees, group))
    assert (await python.missing(), await python.problems()) == ([], [])
    await python._client.leave()

    client = await meeting.enter_context(connect(node.url, node.token("bot", room=ROOM), addresses=LOOPBACK))
    bot = Bot(client, room=ROOM)
    running = asyncio.create_task(bot.run())
    for group in GROUPS:
        names = {f"p{number}/{source}" for number in group for source in ("microphone", "camera")}
        with speakers.speaking(group):
            await wait_until(lambda names=names: names <= bot.received.keys(), f"the bot receives {names}")
    bot.stop()
    await running

    await record_everybody(node, speakers, tmp_path)
    assert read_index(tmp_path).missing == []
    for number in range(PEOPLE):
        with av.open(str(tmp_path / f"p{number}.webm")) as file:
            frames = list(file.decode(audio=0, video=0))
        assert any(isinstance(frame, av.VideoFrame) for frame in frames), number
        assert any(abs(frame.to_ndarray()).max() > 0.03 for frame in frames if isinstance(frame, av.AudioFrame)), number


async def record_everybody(node: RunningNode, speakers: Speakers, folder: Path) -> None:
    """Run `palaver record` while each group speaks in turn. On the event loop of all the publishers, a recorder loses packets."""
    command = "record", "--room", ROOM, "--to", str(folder), "--url", node.url, "--address", *LOOPBACK, "--json"
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "palaver", *command),
        env=os.environ | {"PALAVER_TOKEN": node.token("recorder", room=ROOM, recorder=True, hidden=True)},
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        files = 0
        with speakers.speaking([0]):  # a recorder reports all microphones as missing if none of them sends
            async with asyncio.timeout(TIMEOUT_SECONDS):
                while files < PEOPLE:
                    files += json.loads(await process.stdout.readline())["event"] == "file"
        for group in GROUPS:
            await speakers.speak(group, packets=50)
    finally:
        process.terminate()
        await process.communicate()
    assert process.returncode == 0
