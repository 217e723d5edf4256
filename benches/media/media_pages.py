"""Two pages in Chromium: one sends a video with two simulcast layers, the other receives it several times and changes layers."""

from contextlib import AsyncExitStack
from typing import Final

from benches.common.loaded_node import LoadedNode
from harness.browsers.browser import BrowserClient, chromium

ROOM: Final = "meeting"

_AGREE: Final = """const agree = async (pc, transport, direction) => {
    await pc.setLocalDescription();
    const offer = { transport, direction, sdp: pc.localDescription.sdp, generation: 1 };
    const { sdp } = await client.call("sdpOffer", offer);
    await pc.setRemoteDescription({ type: "answer", sdp });
};"""

_SEND: Final = f"""(async () => {{
    {_AGREE}
    const canvas = Object.assign(document.createElement("canvas"), {{ width: 640, height: 360 }});
    const context = canvas.getContext("2d");
    let n = 0;
    setInterval(() => {{
        context.fillStyle = `hsl(${{n += 9}} 90% 50%)`;
        context.fillRect((n * 7) % 560, (n * 3) % 280, 80, 80);
    }}, 50);
    const sendEncodings = [2, 1].map((by, layer) => ({{ rid: `${{layer}}`, scaleResolutionDownBy: by }}));
    const pc = client.pc = new RTCPeerConnection();
    const [track] = canvas.captureStream().getVideoTracks();
    pc.addTransceiver(track, {{ direction: "sendonly", sendEncodings }});
    await agree(pc, "send", "send");
    await client.call("createProducer",
        {{ id: "camera", transport: "send", kind: "video", source: "camera", mid: pc.getTransceivers()[0].mid }});
}})()"""

# Requests the next change as soon as the previous one is visible. Chromium itself counts the freezes.
_CHANGE: Final = f"""(async () => {{
    {_AGREE}
    const pc = client.pc = new RTCPeerConnection();
    const ids = Array.from({{ length: RECEIVERS }}, (_, n) => `r${{n}}`);
    await client.call("createConsumer",
        {{ transport: "receive", items: ids.map((id) => ({{ id, producer: "camera" }})) }});
    const videos = ids.map(() => {{
        const {{ receiver }} = pc.addTransceiver("video", {{ direction: "recvonly" }});
        const srcObject = new MediaStream([receiver.track]);
        return Object.assign(document.createElement("video"), {{ muted: true, autoplay: true, srcObject }});
    }});
    await agree(pc, "receive", "recv");
    await client.call("resumeConsumer", {{ ids }});
    const becomes = (video, width) => new Promise((done) => {{
        const look = () => video.videoWidth === width && (video.removeEventListener("resize", look), done());
        video.addEventListener("resize", look);
        look();
    }});
    const frozen = async () => [...(await pc.getStats()).values()]
        .filter(({{ type }}) => type === "inbound-rtp").reduce((sum, each) => sum + each.freezeCount, 0);
    await Promise.all(videos.map((video) => becomes(video, 640)));
    const before = await frozen();
    await Promise.all(videos.map(async (video, place) => {{
        for (let n = 0; n < TIMES; n++) {{
            await client.call("preferredLayers", {{ id: ids[place], spatial: n % 2 }});
            await becomes(video, n % 2 ? 640 : 320);
        }}
    }}));
    return await frozen() - before;
}})()"""


async def change_layers(node: LoadedNode, stack: AsyncExitStack, receivers: int, times: int) -> int:
    """Let each receiver of a video change `times` times between two layers, and return the number of freezes."""
    browser = await stack.enter_async_context(chromium())
    clients = []
    for name in ("sender", "receiver"):
        page = await browser.new_page()
        await page.goto(node.where["http"])
        token = node.token(name, ROOM, "participant")
        clients.append(await BrowserClient.join(page, node.url, token, ROOM))
    sender, receiver = clients
    await sender.evaluate(_SEND)
    script = _CHANGE.replace("RECEIVERS", str(receivers)).replace("TIMES", str(times))
    return int(await receiver.evaluate(script))
