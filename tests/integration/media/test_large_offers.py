"""Offers with hundreds of sections: their limits, their answers, and their effect on other rooms."""

import asyncio
import random
import re
from contextlib import closing, suppress

import pytest

from harness.clients.silent_publishers import silent_publishers
from harness.inputs.offers import media, offer, section_summaries
from harness.livekit.raw_client import joined, receive, send
from harness.processes.node import running_node
from harness.rtc.media import media_node
from harness.rtc.scripted_connection import ScriptedConnection
from harness.suite.suites import seeds
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ExceededLimit
from palaver.signaling.ports import BadSdp, SfuTransportId

RANDOM_LINES = re.compile(
    r"^(o=|a=(?:ice-ufrag|ice-pwd|msid-semantic|msid|ssrc|ssrc-group|candidate):).*", re.MULTILINE
)


@pytest.fixture(autouse=True)
def native_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("harness.rtc.media.ENGINE", "native")


def handle(peer: str, room: str = "meeting") -> SfuTransportId:
    return SfuTransportId("n1", room, peer, "t")


def receiving_offer(sections: int) -> str:
    with closing(ScriptedConnection()) as connection:
        for index in range(sections):
            connection.add_receiver(("audio", "video")[index % 2])
        return connection.offer()


@pytest.mark.parametrize("seed", seeds(20, quick=3))
async def test_answer_to_a_renegotiation_equals_the_uncached_answer_of_a_new_connection(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    chance = random.Random(seed)
    async with media_node() as node:
        with closing(ScriptedConnection()) as connection:
            for step in range(12):
                for _ in range(chance.randint(1, 3)):
                    add = chance.choice([connection.add_receiver, connection.add_receiver, connection.add_track])
                    add(chance.choice(["audio", "video"]))
                if step == seed % 12:
                    connection.add_data_channel()
                sdp = connection.offer()
                if step > 6:
                    sdp = sdp.replace("a=ice-ufrag:", "a=ice-ufrag:restarted")
                incremental = (await node.accept_offer(handle("old"), "send", sdp)).sdp
                with monkeypatch.context() as patch:
                    patch.setattr("palaver.protocol.sdp.text.MAX_CACHED_CHARACTERS", 0)
                    whole = (await node.accept_offer(handle(f"new{step}"), "send", sdp)).sdp
                assert RANDOM_LINES.sub(r"\1", incremental) == RANDOM_LINES.sub(r"\1", whole)
                assert len(set(re.findall(r"a=ice-ufrag:\S+", incremental))) == 1
                connection.accept_answer(incremental)


async def test_native_engine_answers_as_many_sections_as_it_announces_and_no_more() -> None:
    async with media_node() as node:
        limit = (await node.accept_offer(handle("first"), "recv", receiving_offer(1))).max_sections
        answer = await node.accept_offer(handle("full"), "recv", receiving_offer(limit))
        assert [is_accepted for _, is_accepted, _, _ in section_summaries(answer.sdp)] == [True] * limit
        with pytest.raises(BadSdp, match=f"more than {limit} media sections") as refused:
            await node.accept_offer(handle("over"), "recv", receiving_offer(limit + 1))
        assert refused.value.limit == ExceededLimit("sdpSections", limit)
        different = offer(*(media("opus", f"a=fmtp:111 maxplaybackrate={8000 + number}") for number in range(65)))
        with pytest.raises(BadSdp, match="different or very long lists of codecs"):
            await node.accept_offer(handle("varied"), "recv", different)


async def test_offer_of_the_node_prefers_audio_if_not_all_consumers_fit() -> None:
    async with media_node() as node:
        for kind, count in ("video", node.max_sections), ("audio", 10):
            for number in range(count):
                node.consume(handle("viewer"), f"{kind}{number}", f"source-{kind}{number}", kind, False)
        offered = await node.make_offer(handle("viewer"))
        assert len(offered.consumers) == len(section_summaries(offered.sdp)) == node.max_sections
        assert {f"audio{number}" for number in range(10)} <= offered.consumers.keys()


async def test_offer_of_another_room_does_not_wait_for_all_large_offers_of_a_meeting() -> None:
    answered: list[str] = []
    async with media_node() as node:

        async def negotiate(transport: SfuTransportId, sdp: str) -> None:
            await node.accept_offer(transport, "recv", sdp)
            answered.append(transport.room)

        large = receiving_offer(20)
        meeting = [negotiate(handle(f"p{number}"), large) for number in range(20)]
        await asyncio.gather(*meeting, negotiate(handle("p", "other"), receiving_offer(2)))
    assert answered.index("other") <= 4


async def test_livekit_client_may_exceed_the_message_size_only_with_an_sdp_and_is_told_of_a_refused_one(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        silent_publishers(node.url, "meeting", 1),
        joined(node, node.token("lena", "meeting")) as socket,
    ):
        await receive(socket, "offer")
        limit = node.node.settings.gateway.max_message_bytes
        await send(socket, offer={"sdp": receiving_offer(1) + "a=x\r\n" * (limit // 4)})
        assert (
            "the offer was refused: more than" in (await receive(socket, "request_response")).request_response.message
        )
        assert "the SDP of a LiveKit client was refused" in caplog.text
        await send(socket, update_metadata={"metadata": "x" * limit})
        async for _ in socket:
            pass
        assert socket.close_code == CloseCode.TOO_BIG
        assert "exceeds a limit: a message without an SDP" in caplog.text


async def test_livekit_client_that_only_sends_may_exceed_the_message_size_eightfold(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with running_node(doors={"livekit": True}) as node, joined(node, node.token("lena", "meeting")) as socket:
        limit = node.node.settings.gateway.max_message_bytes
        with closing(ScriptedConnection()) as connection:
            for shares in (1, 149):
                for kind in ("video", "audio") * shares:
                    connection.add_track(kind)
                await send(socket, offer={"sdp": (sdp := connection.offer())})
                answer = (await receive(socket, "answer")).answer.sdp
        assert len(sdp) > limit and answer.count("\nm=") == 300
        with suppress(ConnectionError):
            await send(socket, offer={"sdp": "x" * 8 * limit})
        async for _ in socket:
            pass
        assert f"more than {8 * limit} bytes (8 times gateway.max_message_bytes)" in caplog.text
