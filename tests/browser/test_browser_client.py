"""The client module on its own, in a page of a real node."""

import time
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.browsers.browser import CLOCKS, BrowserClient, WebSocketProxy
from harness.browsers.meeting_page import ROOM, Meeting
from harness.inputs.candidates import ENDS, FORMS, LINES
from harness.inputs.ice_urls import RIGHT, WRONG
from harness.networks.unreachable_addresses import refusing_address, silent_address
from harness.processes.node import running_node
from harness.programs.manual import GATEWAY, code_blocks
from harness.services.coturn import coturn, needs_coturn, relay_settings
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client.credentials import Credentials
from palaver.node.room_directory import SingleNodeRoomDirectory


async def test_js_client_raises_a_typed_error_with_the_reason_for_a_rejected_request(meeting: Meeting) -> None:
    client = await meeting.client("anna")
    error = await client.call("closeProducer", {"id": "nothing"})
    assert (error["name"], error["reason"], error["retry"]) == ("RequestRefused", "not_found", "never")
    assert error["method"] == "closeProducer"
    error = await client.call("noSuchVerb", {})
    assert (error["name"], error["code"]) == ("RequestRefused", -32601)


TALK = """(async () => {
    const { MediaNodeCall } = await import("/palaver-media.js");
    const create = RTCPeerConnection.prototype.createDataChannel;
    const isOpen = new Promise((resolve) => {
        RTCPeerConnection.prototype.createDataChannel = function (...given) {
            const channel = create.apply(this, given);
            channel.addEventListener("open", resolve);
            return channel;
        };
    });
    const [microphone] = (await navigator.mediaDevices.getUserMedia({ audio: true })).getTracks();
    client.talk = new MediaNodeCall(client);
    client.talk.start();
    await client.talk.publish({ microphone });
    await isOpen;
})()"""
"""Sends audio to the media node, and waits for the data channel."""


async def test_js_client_message_is_rejected_if_none_of_its_recipients_exists(meeting: Meeting) -> None:
    await meeting.node(media={"engine": "native"})
    ben = await meeting.bot("ben")
    anna = await meeting.client("anna")
    lossy = {"lossy": True, "to": ["p_nobody"]}
    assert (await anna.call_method("say", "x", lossy))["reason"] == "not_found"
    await anna.evaluate(TALK)
    assert (await anna.call_method("say", "x", lossy))["reason"] == "not_found"
    heard: list[Any] = []
    ben.on("message", lambda message: heard.append(message["data"]))
    await anna.call_method("say", "hello", {"lossy": True, "to": ["p_nobody", ben.room.you.id]})
    await wait_until(lambda: heard == ["hello"], "ben has it")


async def test_js_client_closes_after_a_rejected_join(meeting: Meeting) -> None:
    node = await meeting.node()
    page = await meeting.page()
    client = await BrowserClient.load(page, node.url)
    error = await client.call_method("join", {"room": ROOM, "token": "no token"})
    assert (error["name"], error["reason"]) == ("RequestRefused", "token_invalid")
    assert await client.evaluate("client.state") == "closed"
    assert (await client.call("roomInfo", {}))["reason"] == "wrong_state"


async def test_js_client_raises_connection_lost_for_an_unreachable_server(meeting: Meeting) -> None:
    node = await meeting.node()
    page = await meeting.page()
    client = await BrowserClient.load(page, node.url.replace("/v1", "/v2"))
    error = await client.call_method("join", {"room": ROOM, "token": node.token("anna", room=ROOM)})
    assert (error["name"], error["reason"], error["status"]) == ("ConnectionLost", "unreachable", 404)


async def test_js_client_join_error_explains_that_the_url_is_not_a_signaling_server(meeting: Meeting) -> None:
    """Browsers let no page read the answer of a proxy on another site."""

    async def index(request: web.Request) -> web.Response:
        return web.Response(text="<!doctype html>", content_type="text/html")

    modules = web.static("/", str(files("palaver.http") / "static"))
    site = await meeting.enter_context(serve_application(web.get("/", index), modules))
    proxy = (await meeting.enter_context(serve_application())).replace("http", "ws")
    page = (await meeting.open(site)).page
    for url, message in (
        (f"{proxy}/wrong", f"{proxy}/wrong opens no WebSocket: a server answers that is no gateway"),
        (refusing := refusing_address(), f"nobody answers at {refusing}"),
    ):
        error = await (await BrowserClient.load(page, url)).call_method("join", {"room": ROOM, "token": "token"})
        assert (error["name"], error["reason"]) == ("ConnectionLost", "unreachable")
        assert error["message"].startswith(message)


async def test_js_client_state_mirrors_peers_and_producers_of_the_room(meeting: Meeting) -> None:
    anna, ben = await meeting.client("anna"), await meeting.client("ben", name="Ben")
    await anna.call("roomInfo", {})  # two sockets: only what came before its reply has been seen for sure
    assert await anna.evaluate("[...client.peers.values()].map((peer) => peer.name)") == ["Ben"]
    await ben.call("createProducer", {"id": "mic", "transport": "t", "kind": "audio", "source": "microphone"})
    await anna.call("roomInfo", {})
    assert await anna.evaluate("client.producers.get('mic').paused") is False
    assert await ben.evaluate("client.producers.size") == 0
    await ben.call("pauseProducer", {"id": "mic"})
    await anna.call("roomInfo", {})
    assert await anna.evaluate("client.producers.get('mic').paused") is True
    await ben.call_method("leave")
    await anna.call("roomInfo", {})
    assert await anna.evaluate("[client.peers.size, client.producers.size]") == [0, 0]


async def test_js_client_closes_without_reconnecting_after_leaving_the_room(meeting: Meeting) -> None:
    client = await meeting.client("anna")
    await client.call_method("leave")
    assert await client.evaluate("client.log") == ["connecting", "joined", "closed closed"]


async def test_js_client_request_made_while_disconnected_is_answered_after_the_session_resumes(
    meeting: Meeting,
) -> None:
    wire = WebSocketProxy()
    client = await meeting.client("anna", wire=wire)
    peer = await client.evaluate("client.you.peer")
    await wire.cut()
    await client.wait_for_state("reconnecting")
    info = await client.call("roomInfo", {})
    assert [each["peer"] for each in info["peers"]] == [peer]
    assert await client.evaluate("client.you.peer") == peer


async def test_js_client_request_that_is_never_answered_times_out(meeting: Meeting) -> None:
    wire = WebSocketProxy()
    client = await meeting.client("anna", wire=wire)
    wire.silent = True
    error = await client.call("roomInfo", {}, timeout_ms=50)
    assert (error["name"], error["reason"]) == ("PalaverError", "timeout")


async def test_js_client_resuming_from_a_room_snapshot_reports_producers_closed_by_a_moderator(
    meeting: Meeting,
) -> None:
    wire = WebSocketProxy()
    node = await meeting.node(limits={"log_events": 1})
    ben = await meeting.bot("ben", role="moderator")
    anna = await BrowserClient.load(await meeting.page(wire=wire), node.url)
    await anna.evaluate("{ client.closed = []; client.on('producerClosed', (one) => client.closed.push(one)); }")
    await anna.call_method("join", {"room": ROOM, "token": node.token("anna", room=ROOM)})
    for id, kind in (("microphone", "audio"), ("camera", "video")):
        await anna.call("createProducer", {"id": id, "kind": kind, "source": id, "transport": "p2p"})
    wire.gate.clear()
    await wire.cut()
    await ben.call("closeProducer", id="microphone")
    await ben.call("lockRoom", mode="closed")  # what came before it is forgotten
    wire.gate.set()
    await anna.wait_for_state("reconnecting")
    await anna.call("roomInfo", {})
    closed = await anna.evaluate("client.closed")
    assert [(one["id"], one["reason"]) for one in closed] == [("microphone", "missed")]


async def test_a_tab_with_throttled_timers_keeps_its_session(meeting: Meeting) -> None:
    """As those of hidden tabs do."""
    page = await meeting.page()
    await page.clock.install()
    client = await meeting.client("anna", page=page)
    for _ in range(4):
        await page.clock.fast_forward(60_000)
        await client.call("roomInfo", {})
    assert await client.evaluate("client.log") == ["connecting", "joined"]


async def test_js_client_timeout_gets_a_grace_period_if_its_timer_fires_late(meeting: Meeting) -> None:
    page = await meeting.page()
    await page.clock.install()
    started = """async () => {
        const { deadline } = await import("/palaver-deadline.js");
        globalThis.missed = [];
        globalThis.met = ["slept", "punctual"].map((name, n) => deadline(1000 + n, () => missed.push(name)));
    }"""
    await page.evaluate(started)
    await page.clock.fast_forward(60_000)
    assert await page.evaluate("missed") == []
    await page.evaluate("met[0]()")
    await page.clock.run_for(1001)
    assert await page.evaluate("missed") == ["punctual"]


TAKEN = """async (candidates) => {
    const { Transport } = await import("/palaver-call.js");
    const transport = new Transport({ iceServers: [], call: async () => {} }, "one");
    const other = new RTCPeerConnection();
    other.addTransceiver("audio");
    await other.setLocalDescription();
    const refused = [];
    const add = transport.pc.addIceCandidate.bind(transport.pc);
    transport.pc.addIceCandidate = (one) => add(one).catch((error) => refused.push([one, String(error)]));
    await transport.addCandidates(candidates.slice(0, 3)); // before their description
    await transport.accept(other.localDescription);
    await transport.addCandidates(candidates.slice(3));
    const { sdp } = transport.pc.remoteDescription;
    for (const pc of [transport.pc, other]) pc.close();
    return [sdp, refused];
}"""


async def test_chromium_accepts_ice_candidates_of_every_form(meeting: Meeting) -> None:
    page = await meeting.page()
    description, refused = await page.evaluate(TAKEN, [*FORMS, *ENDS])
    assert refused == []
    assert [line for line in LINES if line not in description] == []


RELAYED = """async (client) => {
    const { Transport } = await import("/palaver-call.js");
    const { pc } = new Transport(client, "late");
    const relayed = new Promise((done) => {
        pc.addEventListener("icecandidate", ({ candidate }) =>
            (!candidate || candidate.type === "relay") && done(candidate?.type));
    });
    pc.addTransceiver("audio");
    await pc.setLocalDescription();
    return relayed.finally(() => pc.close());
}"""


@needs_coturn
async def test_turn_relaying_works_after_the_initial_credentials_expire(meeting: Meeting, tmp_path: Path) -> None:
    address = await meeting.enter_context(coturn(tmp_path))
    await meeting.node(gateway={"ping_ms": 200}, media=relay_settings(address, 2.0))
    client = await meeting.client("anna")
    end = int((await client.evaluate("client.iceServers[0].username")).partition(":")[0])
    await wait_until(lambda: time.time() > end + 1, "the credentials of the join have ended")
    assert await client.evaluate(f"({RELAYED})(client)") == "relay"


async def test_javascript_and_python_clients_renew_turn_credentials_at_the_same_times(meeting: Meeting) -> None:
    lasting: dict[str, Any] = {"urls": ["stun:a.example"]}
    sets = [[lasting], [lasting, {"urls": ["turn:a.example"], "username": "160:anna"}], [], [{"username": "190:7:b"}]]
    seen = [(now // 50, float(now)) for now in range(0, 200, 3)]
    credentials = Credentials("token")
    answers = [credentials.needs_ice_servers(sets[which], now) for which, now in seen]
    assert 5 < sum(answers) < len(answers) / 2
    script = """async ([sets, seen]) => {
        const { Credentials } = await import("/palaver-credentials.js");
        const credentials = new Credentials("token");
        return seen.map(([which, now]) => credentials.needsIceServers(sets[which], now));
    }"""
    page = await meeting.page()
    assert await page.evaluate(script, [sets, seen]) == answers


async def test_js_client_fails_over_to_another_node_and_skips_an_unresponsive_one(
    meeting: Meeting, monkeypatch: pytest.MonkeyPatch
) -> None:
    others: list[str] = []
    monkeypatch.setattr(SingleNodeRoomDirectory, "nodes", lambda self, host: others)
    there = await meeting.enter_context(running_node())
    with silent_address() as silent:
        others += [silent, there.url]
        here = await meeting.node()
        client = await meeting.client("anna")
        await client.evaluate(
            """{ client.tried = []; client.back = new Promise((done) => client.on("state", ({ state, url }) => {
                if (state === "reconnecting") client.tried.push(url);
                if (state === "joined") done();
            })); }"""
        )
        await here.node.close()
        await client.evaluate("client.back")
        assert await client.evaluate("client.tried") == [here.url, *others]
        assert await client.evaluate("client.url") == there.url
        assert (await client.call("roomInfo", {}))["counts"]["peers"] == 1


@pytest.mark.parametrize("shown", ["browser-client.md", "coming-from-peerjs.md"])
async def test_js_client_example_in_the_docs_runs_unchanged(meeting: Meeting, shown: str) -> None:
    example = code_blocks(f"docs/{shown}", "html")[0]
    node = await meeting.node()
    example = example.replace(GATEWAY, node.url)
    example = example.replace('token: "…"', f'token: "{node.token("anna", room=ROOM)}"')

    async def index(request: web.Request) -> web.Response:
        return web.Response(text=f"<!doctype html><title>Example</title><body>{example}", content_type="text/html")

    modules = web.static("/", str(files("palaver.http") / "static"))
    server = await meeting.enter_context(serve_application(web.get("/", index), modules))
    page = (await meeting.open(server)).page
    ben = await meeting.join("ben", "p2p" if 'call: "p2p"' in example else "node")  # either may open the room
    await page.get_by_role("button").click()
    await ben.wait_until_connected(2)
    await ben.wait_for_video("anna")
    showing = "[...document.querySelectorAll('video')].filter((one) => one.videoWidth > 0).length === 1"
    await page.wait_for_function(showing, timeout=TIMEOUT_SECONDS * 1000)
    await page.evaluate(CLOCKS + "skip(40_000, 40_000)")
    await ben.wait_for_tile("anna", microphone="off", camera="off")
    await page.get_by_role("button", name="Turn microphone and camera on again").click()
    await ben.wait_for_tile("anna", microphone="on", camera="on")
    await ben.wait_for_video("anna")


async def test_chromium_rejects_the_same_ice_server_urls_as_the_server_configuration(meeting: Meeting) -> None:
    page = (await meeting.open("about:blank")).page
    refused = await page.evaluate(
        """(urls) => urls.filter((url) => {
          try {
            new RTCPeerConnection({ iceServers: [{ urls: [url], username: "a", credential: "b" }] }).close();
          } catch {
            return true;
          }
        })""",
        [*RIGHT, *WRONG],
    )
    assert refused == list(WRONG)
