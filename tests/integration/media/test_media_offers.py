"""SDP offers with unsupported parts: the media node accepts the supported ones."""

import re

import pytest
from aiortc import RTCRtpSender, RTCRtpTransceiver

from harness.inputs.offers import TRANSPORT, data_channel, media, offer, section_summaries
from harness.processes.counters import assert_counters
from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK, Peer, RecordedMediaEvents, connected_peers, media_node, wait_until_connected
from harness.suite.waiting import wait_until
from palaver.client import RequestRefused, connect
from palaver.rtc.patterns import TestPicture, TestTone
from palaver.signaling.ports import CodecUnsupported, Direction, SfuTransportId


@pytest.mark.parametrize(
    ("sdp", "expected"),
    [
        (offer(media("VP9"), media("opus"), data_channel(), media("H264")), [False, True, False, True]),
        (offer(media("opus"), media("VP8"), bundle=None), [True, False]),
        (offer(media("opus", protocol="RTP/SAVPF"), session=["a=ice-lite"]), [True]),
        (offer(*[media("opus", "a=recvonly")] * 64), [True] * 64),
    ],
    ids=["mixed", "no BUNDLE", "ice-lite", "64 sections"],
)
async def test_media_node_sdp_answer_accepts_or_rejects_each_section_in_offer_order(
    sdp: str, expected: list[bool]
) -> None:
    async with media_node() as node:
        answer = (await node.accept_offer(SfuTransportId("n1", "r", "p", "t"), "send", sdp)).sdp
        assert [accepted for _, accepted, _, _ in section_summaries(answer)] == expected
        assert [(kind, word, mid) for kind, _, word, mid in section_summaries(answer)] == [
            (kind, word, mid) for kind, _, word, mid in section_summaries(sdp)
        ]


@pytest.mark.parametrize("direction", ["send", "recv"])
@pytest.mark.parametrize(
    ("profiles", "expected"),
    [
        (["640c34", "42e034"], ["42e034"]),
        (["640c1f", "42e01f"], ["42e01f"]),
        (["42001f"], ["42001f"]),
        (["42001f", "42e01f", "4d001f", "f4001f"], ["42001f", "42e01f"]),
    ],
    ids=["iPhone", "Android", "only Baseline", "Chromium"],
)
async def test_h264_is_negotiated_in_a_profile_that_every_decoder_has(
    profiles: list[str], expected: list[str], direction: Direction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("harness.rtc.media.ENGINE", "native")
    types = {str(102 + number): profile for number, profile in enumerate(profiles)}
    video = media("H264", f"a={direction}only", *(f"a=rtpmap:{type} H264/90000" for type in [*types][1:]))
    video[0] = video[0].removesuffix("102") + " ".join(types)
    video += (f"a=fmtp:{type} packetization-mode=1;profile-level-id={profile}" for type, profile in types.items())
    async with media_node() as node:
        answer = (await node.accept_offer(SfuTransportId("n1", "r", "p", "t"), direction, offer(video))).sdp
    answered = re.findall(r"a=fmtp:(\d+) packetization-mode=1;profile-level-id=(\w+)", answer)
    assert answered and all(types[type] == profile and profile in expected for type, profile in answered)
    listed = re.findall(r"^m=video \S+ \S+ ([\d ]+)", answer, re.M)[0].split()
    assert re.findall(r"a=rtpmap:(\d+) (\w+)", answer) == [(type, "H264") for type in listed]
    assert {*re.findall(r"a=(?:fmtp|rtcp-fb):(\d+)", answer)} == {*listed} <= types.keys()


@pytest.mark.parametrize("direction", ["send", "recv"])
async def test_sections_with_different_h264_profiles_are_answered_with_their_own_payload_types(
    direction: Direction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("harness.rtc.media.ENGINE", "native")
    profiles = {"108": "42001f", "102": "42e01f", "127": "4d0032", "97": "640c1f"}
    sections = [
        [
            line.replace("102", type)
            for line in media(
                "H264", f"a={direction}only", f"a=fmtp:102 packetization-mode=1;profile-level-id={profile}"
            )
        ]
        for type, profile in profiles.items()
    ]
    async with media_node() as node:
        answer = (await node.accept_offer(SfuTransportId("n1", "r", "p", "t"), direction, offer(*sections))).sdp
    assert re.findall(r"^m=video \S+ \S+ ([\d ]+)", answer, re.M) == [*profiles]
    assert re.findall(r"a=rtpmap:(\d+) (\w+)", answer) == [(type, "H264") for type in profiles]
    assert re.findall(r"a=fmtp:(\d+) .*profile-level-id=(\w+)", answer) == [*profiles.items()]


async def test_h264_is_forwarded_between_sections_with_different_profiles(monkeypatch: pytest.MonkeyPatch) -> None:
    def prefer(transceiver: RTCRtpTransceiver, profile: str) -> RTCRtpTransceiver:
        codecs = RTCRtpSender.getCapabilities("video").codecs
        transceiver.setCodecPreferences([each for each in codecs if each.parameters.get("profile-level-id") == profile])
        return transceiver

    monkeypatch.setattr("harness.rtc.media.ENGINE", "native")
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        cameras = {}
        for sent, received in ("42001f", "42e01f"), ("42e01f", "42001f"):
            cameras[sent] = prefer(alice.sending.addTransceiver(TestPicture(), "sendonly"), sent)
            prefer(bob.receiving.addTransceiver("video", "recvonly"), received)
        await alice.offer(alice.send)
        for name, camera in cameras.items():
            node.produce(alice.send, name, "video", camera.mid, False, False)
            node.consume(bob.recv, name, name, "video", False)
        mids = (await bob.offer(bob.recv)).consumers
        for sink in [bob.sink(mids[name]) for name in cameras]:
            await sink.wait_for_frames(3)


async def test_media_node_sdp_answer_uses_the_payload_types_of_the_offer() -> None:
    phone = "\r\n".join(["m=audio 9 RTP/SAVPF 0 50", *TRANSPORT, "a=rtcp-mux", "a=rtpmap:50 opus/48000/2"])
    sdp = offer([phone], [line.replace("96", "45") for line in media("VP8")])
    async with media_node() as node:
        answer = (await node.accept_offer(SfuTransportId("n1", "r", "p", "t"), "send", sdp)).sdp
        assert [line.split()[3:] for line in answer.splitlines() if line.startswith("m=")] == [["0", "50"], ["45"]]


async def test_media_flow_beside_a_data_channel_and_continue_when_another_sdp_section_is_stopped() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        alice.sending.createDataChannel("chat")
        await alice.publish(microphone=TestTone(), camera=TestPicture())
        sound = await bob.subscribe("audio", "microphone", "c1")
        await (await bob.subscribe("video", "camera", "c2")).wait_for_frames()
        forwarded = node.stats()["framesForwarded"]
        await alice.sending.getTransceivers()[1].stop()
        await alice.offer(alice.send)
        await sound.wait_for_frames()
        await wait_until(lambda: node.stats()["framesForwarded"] > forwarded)
        await alice.publish(screen=TestPicture(width=160, height=120))
        node.close_producer("r", "camera")
        await (await bob.subscribe("video", "screen", "c3")).wait_for_frames()


async def test_transport_can_be_used_again_after_all_its_sdp_sections_were_stopped() -> None:
    states = RecordedMediaEvents()
    async with connected_peers("alice", "bob", states=states) as (node, (alice, bob)):
        await alice.publish(camera=TestPicture())
        await wait_until_connected(alice.sending)
        ended = offer(media("VP8", port=0), bundle=None)
        assert section_summaries((await node.accept_offer(alice.send, "send", ended)).sdp) == section_summaries(ended)
        await assert_counters(node.stats, {"transports": 0})
        await wait_until(lambda: states.states_of(alice.send)[-1] == "new", "the transport is new again")
        await alice.sending.close()
        again = Peer(node, "alice")
        await again.publish(camera=TestPicture())
        await (await bob.subscribe("video", "camera", "c1")).wait_for_frames()
        await again.close()


async def test_sdp_offer_without_a_supported_codec_gets_an_error_that_lists_the_supported_codecs() -> None:
    async with media_node() as node:
        with pytest.raises(CodecUnsupported, match=r"opus.* for audio and VP8, H264.* for video"):
            await node.accept_offer(SfuTransportId("n1", "r", "p", "t"), "send", offer(media("speex")))
    async with (
        running_node() as running,
        connect(running.url, running.token("alice", "r"), addresses=LOOPBACK) as client,
    ):
        await client.join("r")
        with pytest.raises(RequestRefused) as caught:
            await client.call("sdpOffer", transport="t", direction="send", sdp=offer(media("speex")), generation=1)
        assert caught.value.reason == "codec_unsupported"
