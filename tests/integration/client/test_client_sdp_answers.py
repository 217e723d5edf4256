"""SDP answers of the Python client to offers of browsers and other peers, including unsupported sections."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from harness.inputs.offers import TRANSPORT, data_channel, media, offer, section_summaries
from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK, no_tasks_left
from palaver.client import connect
from palaver.client.peer_call import PeerCall
from palaver.rtc.patterns import TestPicture, TestTone

AUDIO, VIDEO = media("opus"), media("VP8")
STOPPED = media("VP8", port=0)
PROTOCOL = "UDP/TLS/RTP/SAVPF"


@contextlib.asynccontextmanager
async def called() -> AsyncIterator[PeerCall]:
    """A call of somebody in the room, who is sent a picture and a tone."""
    async with no_tasks_left(), running_node() as node, connect(node.url, node.token("bot"), addresses=LOOPBACK) as bot:
        await bot.join("r")
        call = PeerCall(bot.media, "anna", lambda call: call.end())
        call.send(TestPicture(), TestTone())
        yield call
        await call.close()


async def accepted(call: PeerCall, sdp: str, generation: int = 1) -> list[bool]:
    answer = (await call.answer(sdp, generation))["sdp"]
    assert [(kind, word, mid) for kind, _, word, mid in section_summaries(answer)] == [
        (kind, word, mid) for kind, _, word, mid in section_summaries(sdp)
    ]
    return [live for _, live, _, _ in section_summaries(answer)]


@pytest.mark.parametrize(
    ("sdp", "expected"),
    [
        (offer(media("VP9"), AUDIO, data_channel(), VIDEO), [False, True, True, True]),
        (offer(AUDIO, media("VP8", "a=bundle-only", port=0, transport=())), [True, True]),
        (offer(AUDIO, VIDEO, bundle=None), [True, True]),
        (offer(media("H264", "a=fmtp:102 packetization-mode=1;profile-level-id=640c1f")), [True]),
        (offer(media("opus", transport=TRANSPORT[:-1])), [True]),
    ],
    ids=["mixed", "Firefox", "no BUNDLE", "H.264 High", "no DTLS role"],
)
async def test_python_client_sdp_answer_accepts_or_rejects_each_section_in_offer_order(
    sdp: str, expected: list[bool]
) -> None:
    async with called() as call:
        assert await accepted(call, sdp) == expected


async def test_python_client_accepts_a_peer_offer_that_reuses_the_sdp_section_of_a_stopped_camera() -> None:
    async with called() as call:
        assert await accepted(call, offer(AUDIO, VIDEO)) == [True, True]
        assert await accepted(call, offer(AUDIO, STOPPED), 2) == [True, False]
        again = offer(AUDIO, VIDEO).replace("mid:1", "mid:2").replace("0 1", "0 2")
        assert await accepted(call, again, 3) == [True, True]
        sending = {transceiver.mid: transceiver.sender.track for transceiver in call._pc.getTransceivers()}
        assert {sent.outlet for sent in call._sent} == {sending["0"], sending["2"]}


async def test_closing_a_peer_to_peer_call_makes_its_pending_sdp_answer_raise() -> None:
    async with called() as call:
        answering = asyncio.create_task(call.answer(offer(AUDIO, VIDEO), 1))
        while call._pc.signalingState == "stable":
            await asyncio.sleep(0)
        await call.close()
        await asyncio.wait([answering])
        assert answering.exception() is not None


@pytest.mark.parametrize("lines", ["", "a=mid:MID\r\n"], ids=["bare", "with mids"])
async def test_python_client_accepts_a_minimal_valid_sdp_answer(lines: str) -> None:
    async with called() as call:
        kinds = [kind for kind, _, _, _ in section_summaries((await call.offer())["sdp"])]
        sections = [
            [f"m=video 0 {PROTOCOL} 0"] if kind == "video" else media("opus", transport=TRANSPORT[:-1])
            for kind in kinds
        ]
        answer = offer(*sections, bundle=None)
        for mid in range(len(kinds)):
            answer = answer.replace(f"a=mid:{mid}\r\n", lines.replace("MID", str(mid)))
        await call.accept(answer.replace("111", "96"), 1)
        assert not call.offering


async def test_python_client_accepts_new_sdp_sections_after_the_peer_has_stopped_all_earlier_ones() -> None:
    async with called() as call:
        assert await accepted(call, offer(AUDIO, VIDEO)) == [True, True]
        assert await accepted(call, offer(media("opus", port=0), STOPPED), 2) == [False, False]
        assert await accepted(call, offer(VIDEO, AUDIO), 3) == [True, True]
