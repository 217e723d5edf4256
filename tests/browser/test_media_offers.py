"""SDP offers of custom pages: unusable sections, simulcast, SVC, codecs and ICE restarts."""

import asyncio
from pathlib import Path

import av
import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.browsers.browser import BrowserClient
from harness.browsers.meeting_page import ROOM, Meeting
from harness.programs.manual import code_blocks
from harness.rtc.media import LOOPBACK, Reports
from harness.rtc.mp4 import Mp4
from harness.rtc.whip import WHIP_ENABLED, endpoint_url
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.mixes import Mp4Options
from palaver.recording.media_file import video_decoder
from palaver.recording.mixing.mixer import mix_recording
from palaver.recording.recording_folder import read_index
from palaver.recording.room_recorder import RoomRecorder
from palaver.signaling.administration import OPERATOR

# `client.negotiate` offers what `client.pc` has, and returns which sections the node accepts.
CONNECTION = """{
    const pc = client.pc = new RTCPeerConnection();
    let generation = 0;
    client.negotiate = async (direction) => {
        await pc.setLocalDescription();
        const offer = { transport: direction, direction, sdp: pc.localDescription.sdp, generation: ++generation };
        const { sdp } = await client.call("sdpOffer", offer);
        await pc.setRemoteDescription({ type: "answer", sdp });
        return [...sdp.matchAll(/^m=\\w+ (\\d+)/gm)].map(([, port]) => port !== "0");
    };
    client.draw = (width = 300, height = 150) => {
        const canvas = Object.assign(document.createElement("canvas"), { width, height });
        const context = canvas.getContext("2d");
        let n = 0;
        setInterval(() => { context.fillStyle = `hsl(${n += 9} 90% 50%)`; context.fillRect(0, 0, width, height); }, 60);
        return canvas.captureStream().getVideoTracks()[0];
    };
    client.only = (transceiver, type) => transceiver.setCodecPreferences(
        RTCRtpReceiver.getCapabilities("video").codecs.filter(({ mimeType }) => mimeType === type));
}"""
WATCH = """(async () => {
    await client.call("createConsumer", { id: "PRODUCER", producer: "PRODUCER", transport: "recv" });
    client.pc.createDataChannel("chat");
    const { receiver } = client.pc.addTransceiver("video", { direction: "recvonly" });
    const accepted = await client.negotiate("recv");
    await client.call("resumeConsumer", { id: "PRODUCER" });
    client.video = document.createElement("video");
    Object.assign(client.video, { muted: true, srcObject: new MediaStream([receiver.track]) });
    await client.video.play();
    return accepted;
})()"""
# Resolves once ten more frames of the last producer watched have come and were decoded.
MOVES = """(async () => {
    for (let n = 0; n < 10; n++) await new Promise((done) => client.video.requestVideoFrameCallback(done));
})()"""

THREE_SIZES = """const encodings = [4, 2, 1].map((scaleResolutionDownBy, n) => ({ rid: `${n}`, scaleResolutionDownBy }));
    client.pc.addTransceiver(client.draw(), { direction: "sendonly", sendEncodings: encodings });"""
# Resolves once a picture of each size has been sent.
ALL_ARE_SENT = """(async () => {
    for (let sent = []; sent.length < 3; ) {
        await new Promise((done) => setTimeout(done, 50));
        const stats = [...(await client.pc.getStats()).values()];
        sent = stats.filter(({ type, rid, framesSent }) => type === "outbound-rtp" && rid && framesSent > 0);
    }
})()"""

# Resolves once copies of sound have come that was there already.
COPIES_COME = """(async () => {
    const sound = new Audio();
    sound.srcObject = new MediaStream([client.pc.getReceivers()[0].track]);
    await sound.play();
    for (let copies = 0; copies < 10; ) {
        await new Promise((done) => setTimeout(done, 50));
        const received = [...(await client.pc.getStats()).values()].find(({ type }) => type === "inbound-rtp");
        copies = received?.totalAudioEnergy > 0 ? received.packetsDiscarded : 0;
    }
})()"""


async def moves(client: BrowserClient) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await client.evaluate(MOVES)


async def two_connections(meeting: Meeting, engine: str) -> list[BrowserClient]:
    await meeting.node(media={"engine": engine})
    clients = [await meeting.client(name) for name in ("anna", "ben")]
    for each in clients:
        await each.evaluate(CONNECTION)
    return clients


async def produce(client: BrowserClient, id: str, source: str, kind: str = "video", mid: str = "0") -> None:
    """Tells the node of a track in that section of the offer."""
    producer = {"id": id, "transport": "send", "kind": kind, "source": source, "mid": mid}
    assert (await client.call("createProducer", producer))["id"] == id


async def send_three_sizes(sender: BrowserClient, receiver: BrowserClient) -> None:
    await sender.evaluate(f"{{ {THREE_SIZES} }}")
    await sender.evaluate("client.negotiate('send')")
    await produce(sender, "camera", "camera")
    await receiver.evaluate(WATCH.replace("PRODUCER", "camera"))


async def test_sfu_rejects_only_the_unsupported_sections_of_an_sdp_offer_and_lets_a_later_track_reuse_one(
    meeting: Meeting,
) -> None:
    anna, ben = await two_connections(meeting, "aiortc")
    # One codec and no retransmission: Chromium then pads the stream itself.
    await anna.evaluate("""{
        client.pc.createDataChannel("chat");
        client.only(client.camera = client.pc.addTransceiver(client.draw()), "video/VP8");
        client.only(client.screen = client.pc.addTransceiver(client.draw()), "video/VP9");
    }""")
    assert await anna.evaluate("client.negotiate('send')") == [True, False, False]
    await produce(anna, "camera", "camera")
    assert await ben.evaluate(WATCH.replace("PRODUCER", "camera")) == [True, False]
    await moves(ben)

    await anna.evaluate("{ client.screen = client.pc.addTransceiver(client.draw()); }")
    assert await anna.evaluate("client.negotiate('send')") == [True, True, False]
    await produce(anna, "screen", "screen", mid=await anna.evaluate("client.screen.mid"))
    assert await ben.evaluate(WATCH.replace("PRODUCER", "screen")) == [True, False, True]
    await moves(ben)

    await anna.evaluate("client.camera.stop()")  # the others of its bundle connect anew
    assert await anna.evaluate("client.negotiate('send')") == [False, True, False]
    await moves(ben)


@pytest.mark.soak  # other tests here send simulcast to the native engine
async def test_aiortc_media_engine_forwards_the_largest_simulcast_encoding_across_renegotiation(
    meeting: Meeting,
) -> None:
    anna, ben = await two_connections(meeting, "aiortc")
    await send_three_sizes(anna, ben)
    for _ in range(2):
        await moves(ben)
        assert await ben.evaluate("client.video.videoWidth") == 300
        await anna.evaluate("client.negotiate('send')")


async def test_a_camera_added_by_renegotiation_sends_all_simulcast_layers(meeting: Meeting) -> None:
    anna, _ = await two_connections(meeting, "native")
    await anna.evaluate("{ client.pc.addTransceiver('audio', { direction: 'sendonly' }); }")
    assert await anna.evaluate("client.negotiate('send')") == [True]
    await anna.evaluate(f"{{ {THREE_SIZES.replace('draw()', 'draw(1280, 720)')} }}")  # of small ones Chromium sends one
    assert await anna.evaluate("client.negotiate('send')") == [True, True]
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await anna.evaluate(ALL_ARE_SENT)


async def test_video_continues_across_an_ice_restart(meeting: Meeting) -> None:
    anna, ben = await two_connections(meeting, "native")
    await send_three_sizes(anna, ben)
    for one, direction in (anna, "send"), (ben, "recv"):
        await moves(ben)
        name = "client.pc.remoteDescription.sdp.match(/a=ice-ufrag:(.*)/)[1]"
        before = await one.evaluate(name)
        await one.evaluate("client.pc.restartIce()")
        await one.evaluate(f"client.negotiate('{direction}')")
        assert await one.evaluate(name) != before
        await moves(ben)


async def test_sfu_forwards_audio_with_red_redundancy(meeting: Meeting) -> None:
    anna, ben = await two_connections(meeting, "native")
    await anna.evaluate("""(async () => {
        const [track] = (await navigator.mediaDevices.getUserMedia({ audio: true })).getTracks();
        const { codecs } = RTCRtpSender.getCapabilities("audio");
        const wanted = ["audio/red", "audio/opus"].map((type) => codecs.find(({ mimeType }) => mimeType === type));
        client.pc.addTransceiver(track, { direction: "sendonly" }).setCodecPreferences(wanted);
        await client.negotiate("send");
    })()""")
    await produce(anna, "voice", "microphone", "audio")
    await ben.evaluate("""(async () => {
        await client.call("createConsumer", { id: "voice", producer: "voice", transport: "recv" });
        client.pc.addTransceiver("audio", { direction: "recvonly" });
        await client.negotiate("recv");
        await client.call("resumeConsumer", { id: "voice" });
    })()""")
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await ben.evaluate(COPIES_COME)


PUBLISH_ALONE = """(async () => {
    const transceiver = client.pc.addTransceiver(client.draw(), { direction: "sendonly" });
    transceiver.setCodecPreferences(
        RTCRtpReceiver.getCapabilities("video").codecs.filter(({ mimeType }) => mimeType === "video/CODEC"));
    return await client.negotiate("send");
})()"""
RECEIVED_CODEC = """(async () => {
    const stats = [...(await client.pc.getStats()).values()];
    const { codecId } = stats.find(({ type, kind }) => type === "inbound-rtp" && kind === "video");
    return stats.find(({ id }) => id === codecId).mimeType;
})()"""

SCALABILITY = """(async () => [...(await client.pc.getStats()).values()].find(
    ({ type, kind }) => type === "outbound-rtp" && kind === "video").scalabilityMode)()"""


@pytest.mark.parametrize("codec", ["VP9", "AV1"])
async def test_video_is_decoded_in_the_codec_that_the_publisher_chose(meeting: Meeting, codec: str) -> None:
    anna, ben = await two_connections(meeting, "native")
    assert await anna.evaluate(PUBLISH_ALONE.replace("CODEC", codec)) == [True]
    await produce(anna, "camera", "camera")
    await ben.evaluate(WATCH.replace("PRODUCER", "camera"))
    await moves(ben)
    assert await ben.evaluate(RECEIVED_CODEC) == f"video/{codec}"


# Resolves after ten consecutive frames of this height, with the bytes that each of them has taken on average.
BYTES_PER_FRAME = """(async () => {
    const received = async () => [...(await client.pc.getStats()).values()].find(({ type }) => type === "inbound-rtp");
    const height = () => new Promise((done) => client.video.requestVideoFrameCallback((_, frame) => done(frame.height)));
    let before = await received();
    for (let frames = 0; frames < 10; frames++) {
        if (await height() !== HEIGHT) [frames, before] = [0, await received()];
    }
    const after = await received();
    const bytes = ({ bytesReceived, retransmittedBytesReceived = 0 }) => bytesReceived - retransmittedBytesReceived;
    return (bytes(after) - bytes(before)) / (after.framesDecoded - before.framesDecoded);
})()"""
FRAMES_DECODED = """client.pc.getStats()
    .then((stats) => [...stats.values()].find(({ type }) => type === "inbound-rtp").framesDecoded)"""
ASK_FOR_DEPENDENCIES = """const [video] = client.pc.getTransceivers();
    video.setHeaderExtensionsToNegotiate(video.getHeaderExtensionsToNegotiate().map((extension) =>
        extension.uri.includes("dependency-descriptor") ? { ...extension, direction: "sendrecv" } : extension));
"""
PUBLISH_SVC = """(async () => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 960, height: 544 });
    const context = canvas.getContext("2d");
    setInterval(() => {
        context.reset();
        Object.assign(context, { fillStyle: `hsl(${360 * Math.random()} 90% 50%)`, font: "60px serif" });
        context.fillText("Palaver", 800 * Math.random(), 544 * Math.random());
    }, 100);
    const track = Object.assign(canvas.captureStream().getVideoTracks()[0], { contentHint: "motion" });
    const sendEncodings = [{ scalabilityMode: "L3T3_KEY" }];
    const transceiver = client.pc.addTransceiver(track, { direction: "sendonly", sendEncodings });
    client.only(transceiver, "video/CODEC");
    // On a busy machine, the browser's bandwidth estimate would fall, and stop the highest layer.
    const apply = client.pc.setRemoteDescription.bind(client.pc);
    client.pc.setRemoteDescription = ({ type, sdp }) =>
        apply({ type, sdp: sdp.replace(/^a=fmtp:.*profile.*/gm, "$&;x-google-start-bitrate=1500;x-google-min-bitrate=1500") });
    await client.negotiate("send");
    const { sender } = transceiver;
    await sender.setParameters({ ...sender.getParameters(), degradationPreference: "maintain-resolution" });
    const encodings = [{ ...sendEncodings[0], scaleResolutionDownTo: { maxWidth: 960, maxHeight: 544 } }];
    const producer = { id: "camera", transport: "send", kind: "video", source: "camera", mid: "0", encodings };
    await client.call("createProducer", producer);
})()"""


async def bytes_per_frame(client: BrowserClient, height: int) -> float:
    """Wait until a client decodes frames of this height, and return their average size."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return float(await client.evaluate(BYTES_PER_FRAME.replace("HEIGHT", str(height))))


@pytest.mark.parametrize("codec", ["VP9", *for_soak("AV1")])
async def test_each_viewer_of_an_svc_video_receives_the_layers_that_it_needs(meeting: Meeting, codec: str) -> None:
    anna, ben = await two_connections(meeting, "native")
    carl = await meeting.client("carl")
    await carl.evaluate(CONNECTION)
    await anna.evaluate(PUBLISH_SVC.replace("CODEC", codec))
    watch = WATCH.replace("PRODUCER", "camera")
    await ben.evaluate(watch)
    await carl.evaluate(watch.replace("const accepted", ASK_FOR_DEPENDENCIES + "const accepted"))
    if codec == "VP9":  # Ben lacks the dependency descriptor, and so gets the lowest layer of AV1 anyway
        await ben.call("preferredLayers", {"id": "camera", "height": 120})
    await bytes_per_frame(carl, 544)
    small, large = await asyncio.gather(bytes_per_frame(ben, 136), bytes_per_frame(carl, 544))
    assert small < large / 2
    assert await anna.evaluate(SCALABILITY) == "L3T3_KEY"
    await carl.call("preferredLayers", {"id": "camera", "height": 272, "temporal": 0})
    await bytes_per_frame(carl, 272)
    await carl.call("preferredLayers", {"id": "camera", "height": 272, "temporal": 2})
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while True:  # the lower temporal layers have at most half of the frames
            before = await asyncio.gather(ben.evaluate(FRAMES_DECODED), carl.evaluate(FRAMES_DECODED))
            await bytes_per_frame(carl, 272)
            after = await asyncio.gather(ben.evaluate(FRAMES_DECODED), carl.evaluate(FRAMES_DECODED))
            if after[1] - before[1] > 0.8 * (after[0] - before[0]):
                break


@pytest.mark.soak  # another test here forwards spatial layers
async def test_meeting_page_and_documented_player_show_av1_with_spatial_layers_at_full_size(meeting: Meeting) -> None:
    node = await meeting.node(media={"engine": "native"}, doors=WHIP_ENABLED)
    anna = await meeting.client("anna")
    await anna.evaluate(CONNECTION)
    await anna.evaluate(PUBLISH_SVC.replace("CODEC", "AV1"))
    invitation = node.node.plane.administration.invite(ROOM, CreateInvitation(role="observer"), OPERATOR)
    (text,) = code_blocks("docs/streaming.md", "html")
    text = text.replace("https://call.example.org/whep/CODE", endpoint_url(node, f"/whep/{invitation.code}"))

    async def serve_player(request: web.Request) -> web.Response:
        return web.Response(text=text, content_type="text/html")

    player = await meeting.open(await meeting.enter_context(serve_application(web.get("/", serve_player))))
    ben = await meeting.join("ben", role="observer")
    await ben.page.set_viewport_size({"width": 1920, "height": 1200})  # the size of a tile selects its layer
    for page in player.page, ben.page:
        await page.wait_for_function(
            "() => [...document.querySelectorAll('video')].some((video) => video.videoHeight === 544)"
        )


@pytest.mark.soak  # test_room_recording.py records video, and test_livekit_egress.py mixes it
@pytest.mark.parametrize("codec", ["VP9", "AV1"])
async def test_video_with_spatial_layers_is_recorded_at_full_size_and_mixed_into_a_composite(
    meeting: Meeting, tmp_path: Path, codec: str
) -> None:
    anna, ben = await two_connections(meeting, "native")
    await anna.evaluate(PUBLISH_SVC.replace("CODEC", codec))
    await ben.evaluate(
        WATCH.replace("PRODUCER", "camera").replace("const accepted", ASK_FOR_DEPENDENCIES + "const accepted")
    )
    await bytes_per_frame(ben, 544)
    node, reports = await meeting.node(), Reports()
    token = node.token("recorder", room=ROOM, recorder=True)

    def has_top_layer() -> bool:
        return "file" in reports and any(file.height == 544 for file in read_index(tmp_path).files)

    async with connect(node.url, token, decode=False, addresses=LOOPBACK) as client:
        recorder = RoomRecorder(client, tmp_path, report=reports)
        recording = asyncio.create_task(recorder.run(ROOM))
        await wait_until(has_top_layer, "a file with the top layer is begun")
        recorder.stop()
        await recording
    with av.open(str(tmp_path / read_index(tmp_path).files[-1].file)) as file:
        decoder = video_decoder(codec)
        heights = [frame.height for packet in file.demux(video=0) for frame in decoder.decode(packet)]
    assert heights[:3] == [544] * 3
    result = mix_recording(tmp_path, tmp_path / "room.mp4", "grid", Mp4Options(width=320, height=180, fps=5))
    assert result.missing == [], "every frame decodes"
    mp4 = Mp4(Path(result.path))
    assert (mp4.picture(mp4.seconds / 3) != mp4.picture(mp4.seconds)).any()


PUBLISH_THREE = """(async () => {
    const [voice] = (await navigator.mediaDevices.getUserMedia({ audio: true })).getTracks();
    for (const track of [voice, client.draw(), client.draw()]) client.pc.addTransceiver(track, { direction: "sendonly" });
    await client.negotiate("send");
})()"""
# Subscribes to a producer, and returns the id of the stream that its track is in.
STREAM_OF = """(async () => {
    client.streams ??= new Map();
    client.pc.ontrack = ({ transceiver, streams }) => client.streams.set(transceiver, streams[0].id);
    const { mid } = await client.call("createConsumer", { id: "PRODUCER", producer: "PRODUCER", transport: "recv" });
    if (mid) return client.streams.get(client.pc.getTransceivers().find((one) => one.mid === mid));
    const transceiver = client.pc.addTransceiver("KIND", { direction: "recvonly" });
    await client.negotiate("recv");
    return client.streams.get(transceiver);
})()"""


async def test_browsers_play_camera_and_microphone_of_a_participant_in_sync(meeting: Meeting) -> None:
    anna, ben = await two_connections(meeting, "native")
    await anna.evaluate(PUBLISH_THREE)
    await produce(anna, "microphone", "microphone", "audio", "0")
    await produce(anna, "camera", "camera", "video", "1")
    await produce(anna, "screen", "screen", "video", "2")
    sources = {"microphone": "audio", "screen": "video", "camera": "video"}
    streams = {
        name: await ben.evaluate(STREAM_OF.replace("PRODUCER", name).replace("KIND", kind))
        for name, kind in sources.items()
    }
    assert streams["camera"] == streams["microphone"] != streams["screen"]


async def test_camera_that_is_added_to_an_audio_call_gets_transport_feedback_and_sends_all_layers(
    meeting: Meeting,
) -> None:
    await meeting.node(media={"engine": "native"})
    anna = await meeting.client("anna")
    has_feedback = (
        "client.pc.getSenders().map((sender) => /transport-wide-cc/.test(JSON.stringify(sender.getParameters())))"
    )
    await anna.evaluate(CONNECTION)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await anna.evaluate("""(async () => {
            const [microphone] = (await navigator.mediaDevices.getUserMedia({ audio: true })).getTracks();
            client.pc.addTransceiver(microphone, { direction: "sendonly" });
            await client.negotiate("send");
            const { pc } = client;
            while (pc.connectionState !== "connected") await new Promise((done) => pc.onconnectionstatechange = done);
        })()""")
        assert await anna.evaluate(has_feedback) == [False]
        await anna.evaluate(f"{{ {THREE_SIZES.replace('draw()', 'draw(1280, 720)')} }}")
        await anna.evaluate("client.negotiate('send')")
        assert (await anna.evaluate(has_feedback))[1]
        await anna.evaluate(ALL_ARE_SENT)
