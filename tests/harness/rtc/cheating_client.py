"""Participant with a modified client, who sends and receives more media than they announce to the node."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from playwright.async_api import Browser

from harness.browsers.browser import BrowserClient
from harness.browsers.meeting_page import ROOM
from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS

# The first participant gets an offer from the second. The real connection has other directions than the SDP for the node.
_GRASP = """{
    const context = Object.assign(document.createElement("canvas"), { width: 160, height: 90 }).getContext("2d");
    let n = 0;
    setInterval(() => { context.fillStyle = `hsl(${n += 40} 90% 50%)`; context.fillRect(0, 0, 160, 90); }, 200);
    const audio = new AudioContext();
    const [tone, out] = [audio.createOscillator(), audio.createMediaStreamDestination()];
    tone.connect(out);
    tone.start();
    const tracks = [...out.stream.getTracks(), ...context.canvas.captureStream(5).getTracks()];

    const pc = client.pc = new RTCPeerConnection();
    const WAYS = /^a=(sendrecv|sendonly|recvonly|inactive)/gm;
    const early = [];
    let generation = 1;
    const isPeer = (id) => client.peers.get(id)?.identity === "WHOM";
    const say = (method, to, more) => client.call(method, { transport: "p2p", to, generation, ...more });
    const describe = (method, to, more) =>
        say(method, to, { sdp: pc.localDescription.sdp.replace(WAYS, "a=SAYS"), ...more });
    const hear = async (type, sdp) => {
        await pc.setRemoteDescription({ type, sdp: sdp.replace(WAYS, "a=sendrecv") });
        for (const candidate of early.splice(0)) await pc.addIceCandidate(candidate);
    };
    const trickleTo = (to) => pc.onicecandidate = ({ candidate }) =>
        candidate?.candidate && say("iceCandidate", to, { candidates: [candidate.toJSON()] }).catch(() => {});

    client.on("transportOffer", async (offer) => {
        if (!isPeer(offer.from)) return;
        generation = offer.generation;
        trickleTo(offer.from);
        await hear("offer", offer.sdp);
        for (const [at, transceiver] of pc.getTransceivers().entries()) {
            transceiver.direction = "sendrecv";
            await transceiver.sender.replaceTrack(tracks[at]);
        }
        await pc.setLocalDescription();
        await describe("sdpAnswer", offer.from);
    });
    client.on("transportAnswer", (answer) => hear("answer", answer.sdp));
    client.on("transportIce", ({ from, candidates }) => isPeer(from) && candidates.forEach((candidate) =>
        pc.remoteDescription ? pc.addIceCandidate(candidate).catch(() => {}) : early.push(candidate)));
    client.offer = async () => {
        const to = [...client.peers.keys()].find(isPeer);
        await pc.setLocalDescription();
        await describe("sdpOffer", to, { direction: "p2p" });
    };
    client.offerAgain = async () => {
        const answered = new Promise((done) => client.on("transportAnswer", done));
        generation++;
        await client.offer();
        await answered;
    };
    const there = [...client.peers.keys()].find(isPeer);
    if (there) {
        trickleTo(there);
        for (const track of tracks) pc.addTransceiver(track);
        void client.offer();
    }
}"""
_COUNT = """(async () => {
    let [received, sent] = [0, 0];
    for (const one of (await client.pc.getStats()).values()) {
        if (one.type === "inbound-rtp") received += one.packetsReceived;
        if (one.type === "outbound-rtp") sent += one.packetsSent;
    }
    return [received, sent];
})()"""
_SENT = f"""(async () => {{
    while ((await {_COUNT})[1] < PACKETS) await new Promise((done) => setTimeout(done, 50));
}})()"""


class CheatingClient:
    def __init__(self, client: BrowserClient) -> None:
        self._client = client

    async def wait_until_sent(self, packets: int) -> None:
        """Wait until this number of media packets has been sent."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self._client.evaluate(_SENT.replace("PACKETS", str(packets)))

    async def renegotiate(self) -> None:
        """Send a new offer and wait for its answer."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self._client.evaluate("client.offerAgain()")

    async def received(self) -> int:
        """Return the number of received media packets."""
        received, _ = await self._client.evaluate(_COUNT)
        return int(received)


@contextlib.asynccontextmanager
async def cheating_client(
    browser: Browser, node: RunningNode, token: str, says: str, whom: str
) -> AsyncIterator[CheatingClient]:
    """Join with such a client. `says` is the direction in the SDP for the node, `whom` the identity of the other peer."""
    page = await browser.new_page()
    try:
        await page.goto(node.http, timeout=TIMEOUT_SECONDS * 1000)
        client = await BrowserClient.join(page, node.url, token, ROOM)
        await client.evaluate(_GRASP.replace("SAYS", says).replace("WHOM", whom))
        yield CheatingClient(client)
    finally:
        await page.close()
