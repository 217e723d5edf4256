"""Connections share one read buffer without affecting each other."""

import pytest

from harness.suite.waiting import wait_until
from unit.gateway.raw_websocket import BINARY, CLOSE, PING, TEXT, RawWebSocket, Recorder, close_frame, frame, serving

pytestmark = pytest.mark.uvloop


async def test_shared_gateway_read_buffer_does_not_mix_up_interleaved_messages_of_two_clients() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as one, RawWebSocket.open(gateway) as other:
        for number in range(3):
            for client, opcode in ((one, TEXT), (other, BINARY)):
                client.send(frame(opcode, b"%d" % number))
                assert await client.next_frame() == (opcode, b"%d" % number)


async def test_partial_websocket_frame_does_not_block_other_connections() -> None:
    whole = frame(TEXT, b"begun early, ended late")
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as slow, RawWebSocket.open(gateway) as quick:
        slow.send(frame(TEXT, b"first"))
        assert await slow.message() == b"first"
        for at in range(1, len(whole)):
            slow.send(whole[at - 1 : at])
            quick.send(frame(BINARY, b"%d" % at))
            assert await quick.next_frame() == (BINARY, b"%d" % at)
        slow.send(whole[-1:])
        assert await slow.next_frame() == (TEXT, b"begun early, ended late")


@pytest.mark.parametrize(
    "left",
    [
        frame(TEXT, b"half of it")[:-3],
        frame(0x3, b"no such opcode"),
        close_frame(1000),
        frame(PING) + close_frame(1000),
    ],
    ids=["half a frame", "a broken rule", "a goodbye", "a ping and a goodbye"],
)
async def test_bytes_left_in_the_shared_read_buffer_by_a_closed_websocket_do_not_affect_another(left: bytes) -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as other:
        for number in range(3):
            async with RawWebSocket.open(gateway) as client:
                client.send(frame(TEXT, b"hello"))
                assert await client.message() == b"hello"
                client.send(left)
            other.send(frame(TEXT, b"%d" % number))
            assert await other.message() == b"%d" % number
        other.send(close_frame(1000))
        assert await other.next_frame() == (CLOSE, b"\x03\xe8")


@pytest.mark.parametrize("before", [b"", frame(PING, b"?")], ids=["alone", "behind a ping"])
async def test_gateway_answers_a_websocket_close_frame_sent_alone_or_right_behind_a_ping(before: bytes) -> None:
    async with serving(Recorder()) as gateway:
        for _ in range(3):
            async with RawWebSocket.open(gateway) as client:
                client.send(frame(TEXT, b"hello"))
                assert await client.message() == b"hello"
                client.send(before + close_frame(1000))
                assert await client.close_code() == 1000


async def test_gateway_discards_the_unfinished_fragmented_message_of_a_closed_connection() -> None:
    async with serving(Recorder()) as gateway:
        async with RawWebSocket.open(gateway) as client:
            client.send(frame(TEXT, b"begun", final=False), close_frame(1000))
            assert await client.close_code() == 1000
        async with RawWebSocket.open(gateway) as client:
            client.send(frame(TEXT, b"whole"))
            assert await client.message() == b"whole"


async def test_gateway_reads_a_small_message_intact_after_a_large_one() -> None:
    handler = Recorder(echo=False)
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"x" * 200_000))
        await wait_until(lambda: len(handler.messages) == 1)
        client.send(frame(TEXT, b"next"))
        await wait_until(lambda: len(handler.messages) == 2)
        assert handler.messages[1] == b"next"


async def test_gateway_delivers_all_of_20000_small_messages_sent_in_one_burst() -> None:
    handler = Recorder(echo=False)
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"x" * 100) * 20_000)
        await wait_until(lambda: len(handler.messages) == 20_000)
