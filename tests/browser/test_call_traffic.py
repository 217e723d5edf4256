"""The scenario `calls` of `palaver bench` has the traffic of real pages. After a failure, update `cli/bench/call_script.py`."""

import asyncio
import json
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from statistics import mean
from typing import Any, Literal

import pytest
from aiohttp import ClientSession, web
from aiohttp.test_utils import RawTestServer
from livekit.protocol.rtc import SignalRequest
from playwright.async_api import Page, WebSocket
from yarl import URL

from harness.browsers.browser import SMALL_CAMERA, Participant
from harness.browsers.meeting_page import MODES, NODE_MODE_IN_CI, Meeting, join_url
from harness.livekit.client import javascript_client
from harness.livekit.scenarios import join
from harness.processes.node import RunningNode
from harness.suite.waiting import wait_until
from palaver.cli.bench.call_script import QUALITY_SECONDS, TURN_SECONDS
from palaver.cli.bench.plan_builder import build_plan
from palaver.cli.bench.scenario import CallsStage, Scenario
from palaver.cli.bench.target import parse_target
from palaver.native import LoadRun

Mode = Literal["p2p", "node"]
PERIODIC = {"heartbeat", "audioLevel", "networkQuality"}
BATCHED = {"iceCandidate", "createConsumer", "sdpOffer recv", "preferredLayers"}
"""Requests whose number depends on what a page learns at the same time."""
OCCASIONAL = {"resumeConsumer", "resume", "networkQuality failed"}
"""Requests that a call of two has only if its tracks are announced apart, or if the machine stalls."""
CAMERA = SMALL_CAMERA.replace("width: 320, height: 180, frameRate: 10", "width: 160, height: 90, frameRate: 2")
# Microphone with a tone during the turns of one of two seats. The level meter hears a tone for up to 0.3 s longer.
SPEAKER = """((seat, turnMs) => {
    const ask = navigator.mediaDevices?.getUserMedia.bind(navigator.mediaDevices);
    if (ask) navigator.mediaDevices.getUserMedia = async ({ audio, video }) => {
        const stream = video ? await ask({ video }) : new MediaStream();
        if (!audio) return stream;
        const context = new AudioContext();
        const [tone, volume, output] = [context.createOscillator(), context.createGain(), context.createMediaStreamDestination()];
        tone.connect(volume).connect(output);
        tone.start();
        setInterval(() => (volume.gain.value = (Date.now() + seat * turnMs) % (2 * turnMs) < turnMs - 400 ? 0.2 : 0), 50);
        stream.addTrack(output.stream.getAudioTracks()[0]);
        return stream;
    };
})"""


class Traffic:
    """Requests and events of all clients in a call."""

    def __init__(self) -> None:
        self.requests: dict[str, list[dict[str, Any]]] = defaultdict(list)
        """Parameters of the requests, by their kind."""
        self.events: Counter[str] = Counter()

    def watch(self, page: Page) -> None:
        def on_socket(socket: WebSocket) -> None:
            socket.on("framesent", self.add_sent)
            socket.on("framereceived", self.add_received)

        page.on("websocket", on_socket)

    def add_sent(self, data: str | bytes) -> None:
        if isinstance(data, bytes):
            self.requests[str(SignalRequest.FromString(data).WhichOneof("message"))].append({})
            return
        request = json.loads(data)
        params = request.get("params", {})
        variant = params.get("direction") or params.get("connection")
        kind = " ".join(filter(None, (request["method"], variant, "id" not in request and "notification")))
        self.requests["resume" if "resume" in params else kind].append(params)

    def add_received(self, data: str | bytes) -> None:
        if isinstance(data, str) and (method := json.loads(data).get("method")):
            self.events[method] += 1

    def counts(self) -> Counter[str]:
        return Counter({kind: len(requests) for kind, requests in self.requests.items()}) + self.events

    def fields(self, kind: str) -> set[str]:
        return {field for params in self.requests[kind] for field in params}


@asynccontextmanager
async def generated_call(node: RunningNode, **options: Any) -> AsyncIterator[Traffic]:
    """Run a negotiated call of two on the load generator, through a proxy that records its traffic."""
    traffic = Traffic()

    async def forward(source: Any, destination: Any, record: Any) -> None:
        with suppress(ConnectionError):
            async for message in source:
                record(message.data)
                await (destination.send_str if isinstance(message.data, str) else destination.send_bytes)(message.data)
        await destination.close()

    async def proxy(request: web.BaseRequest) -> web.WebSocketResponse:
        protocols = request.headers.get("Sec-WebSocket-Protocol", "").replace(",", " ").split()
        client = web.WebSocketResponse(protocols=protocols)
        await client.prepare(request)
        async with http.ws_connect(URL(node.url).join(request.rel_url), protocols=protocols) as server:
            await asyncio.gather(
                forward(client, server, traffic.add_sent), forward(server, client, traffic.add_received)
            )
        return client

    async with ClientSession() as http, RawTestServer(proxy) as front:
        scenario = Scenario([CallsStage(sessions=2, room_size=2, **options)], warm_up=0, seconds=3600)
        run = LoadRun(build_plan(scenario, parse_target(f"ws://127.0.0.1:{front.port}/v1"), node.token, "generated"))
        try:
            await wait_until(lambda: run.progress()["phase"] != "connecting")
            yield traffic
        finally:
            run.stop()
            report = await asyncio.to_thread(run.finish)
        assert (report["errors"], report["closes"]) == ([], [])


async def start_real_call(meeting: Meeting, mode: Mode) -> tuple[Traffic, list[Participant]]:
    traffic, people = Traffic(), []
    for seat, name in enumerate(("anna", "ben")):
        person = await meeting.open("about:blank", name, camera=f"{CAMERA}{SPEAKER}({seat}, {TURN_SECONDS * 1000})")
        traffic.watch(person.page)
        await person.page.goto(join_url(await meeting.node(), name, mode))
        await wait_until(lambda: traffic.counts()["createProducer"] >= 2 * (len(people) + 1))
        people.append(person)
    last_request = "preferredLayers" if mode == "node" else "networkQuality connected"
    await wait_until(lambda: traffic.counts()[last_request] >= len(people))
    return traffic, people


async def count_during(seconds: float, *sides: Traffic) -> list[Counter[str]]:
    """Return the messages of each side during a period that begins after the setup's aftermath."""
    await asyncio.sleep(TURN_SECONDS)
    before = [side.counts() for side in sides]
    await asyncio.sleep(seconds)  # the rates of the pages' own timers are under test
    return [side.counts() - start for side, start in zip(sides, before, strict=True)]


@NODE_MODE_IN_CI
async def test_generated_calls_join_negotiate_and_leave_as_pages_do(meeting: Meeting, mode: Mode) -> None:
    node = await meeting.node(media={"engine": "native"})
    async with generated_call(node, call=mode) as generated:
        pass
    real, people = await start_real_call(meeting, mode)
    kinds = generated.requests.keys() - PERIODIC
    await wait_until(lambda: kinds - {"leave"} <= real.requests.keys(), "the pages send every generated request")
    for person in people:
        await person.click("leave")
    await wait_until(lambda: real.counts()["leave"] == len(people))

    assert real.requests.keys() - PERIODIC - OCCASIONAL == kinds
    for kind in kinds:
        ours, theirs = generated.requests[kind], real.requests[kind]
        assert generated.fields(kind) - {"end"} == real.fields(kind) - {"end"}, kind  # gathering may outlast the call
        factor = 3 if kind in BATCHED else 1
        assert len(ours) / factor <= len(theirs) <= len(ours) * factor, kind
        if "sdp" in ours[0]:
            largest = max(len(params["sdp"]) for params in theirs)
            assert mean(len(params["sdp"]) for params in ours) == pytest.approx(largest, rel=0.35), kind


@pytest.mark.soak
@pytest.mark.timeout(240)
@MODES
async def test_generated_people_stay_in_a_call_with_the_traffic_of_pages(meeting: Meeting, mode: Mode) -> None:
    node = await meeting.node(media={"engine": "native"})
    real, _ = await start_real_call(meeting, mode)
    async with generated_call(node, call=mode) as generated:
        ours, theirs = await count_during(QUALITY_SECONDS, generated, real)
    print(ours, theirs)

    assert theirs.keys() - real.events.keys() <= PERIODIC | OCCASIONAL
    for kind in PERIODIC:
        assert generated.fields(kind) == real.fields(kind), kind
    # The reply to a level takes the place of a keepalive.
    for kinds in ["heartbeat"], ["socketKeepalive", "audioLevel"]:
        assert sum(ours[kind] for kind in kinds) == pytest.approx(sum(theirs[kind] for kind in kinds), rel=0.3), kinds
    # Pages also report changes of quality, and their levels vary at the edges of a turn.
    for kind in "networkQuality", "activeSpeakers":
        assert ours[kind] / 2 <= theirs[kind] <= ours[kind] * 3, kind
    if mode == "p2p":
        assert ours["audioLevel"] == pytest.approx(theirs["audioLevel"], rel=0.2)
    else:  # the SFU detects no speaker without media, so the generator keeps reporting levels
        assert ours["audioLevel"] >= theirs["audioLevel"]


@pytest.mark.soak
@pytest.mark.timeout(120)
async def test_generated_livekit_clients_stay_with_the_requests_of_the_javascript_sdk(meeting: Meeting) -> None:
    node, real = await meeting.node(doors={"livekit": True}, media={"engine": "native"}), Traffic()
    for name in "lena", "mike":
        client = await meeting.enter_context(javascript_client(meeting.browser))
        real.watch(client.page)
        await join(client, node, name)
        await client.run("speak")
    async with generated_call(node, client="livekit") as generated:
        ours, theirs = await count_during(30, generated, real)

    assert ours and dict(ours) == pytest.approx(dict(theirs), abs=2)
