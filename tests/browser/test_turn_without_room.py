"""A page of another origin that joins no room, and relays a data channel with the servers of /ice-servers."""

from aiohttp import web
from aiohttp.test_utils import RawTestServer
from playwright.async_api import Browser

from harness.processes.node import running_node
from harness.rtc.turn_allocation import TURN
from harness.suite.waiting import wait_until

CONNECT = """async ([url, token]) => {
    const [anonymous, holder] = await Promise.all([{}, { Authorization: `Bearer ${token}` }].map(
        async (headers) => (await fetch(url, { headers })).json()));
    window.relayOnly = { ...anonymous, iceTransportPolicy: "relay" };
    const peers = [new RTCPeerConnection(relayOnly), new RTCPeerConnection(holder)];
    const channels = peers.map((peer) => peer.createDataChannel("chat", { negotiated: true, id: 0 }));
    for (const [peer, other] of [peers, peers.toReversed()]) {
        peer.onicecandidate = ({ candidate }) => other.addIceCandidate(candidate);
        await peer.setLocalDescription();
        await other.setRemoteDescription(peer.localDescription);
    }
    channels[0].onopen = () => channels[0].send("hello");
    channels[1].onmessage = ({ data }) => channels[1].send(data);
    Object.assign(window, { peers, channels });
    return new Promise((resolve) => channels[0].onmessage = ({ data }) => resolve(data));
}"""
FIRST_ERROR = """() => new Promise((resolve) => {
    const peer = window.refused = new RTCPeerConnection(relayOnly);
    peer.onicecandidateerror = ({ errorCode }) => resolve(errorCode);
    peer.createDataChannel("chat");
    peer.setLocalDescription();
})"""


async def serve_empty_page(request: web.BaseRequest) -> web.Response:
    return web.Response(text="<!doctype html>", content_type="text/html")


async def test_peer_that_must_relay_reaches_an_ordinary_peer_and_learns_of_its_limit(browser: Browser) -> None:
    anonymous = {"origins": ("*",), "relayed_bytes_per_hour": 200_000}
    async with (
        running_node(turn=TURN, media={"embedded": False}, anonymous=anonymous) as node,
        RawTestServer(serve_empty_page) as site,
        await browser.new_context() as context,
    ):
        page, url = await context.new_page(), "http://{}:{}/ice-servers".format(*node.node.gateway_address)
        await page.goto(str(site.make_url("/")))
        assert await page.evaluate(CONNECT, [url, node.token("ann")]) == "hello"
        await page.evaluate("() => channels[0].send(new Uint8Array(150_000))")

        async def is_refused() -> bool:
            return await page.evaluate("async (url) => (await fetch(url)).status", url) == 429

        await wait_until(is_refused, pause=0.1)
        assert await page.evaluate(FIRST_ERROR) == 486
