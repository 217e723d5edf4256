"""Valid and invalid WebSocket frames over real sockets."""

import struct
from typing import Any

import pytest

from harness.simulation.clock import Clock
from harness.suite.waiting import wait_until
from unit.gateway.raw_websocket import (
    BINARY,
    CLOSE,
    CONTINUATION,
    PING,
    PONG,
    TEXT,
    RawWebSocket,
    Recorder,
    close_frame,
    frame,
    serving,
)

pytestmark = pytest.mark.uvloop


@pytest.mark.parametrize(
    ("sent", "code"),
    [
        pytest.param(frame(TEXT, b"x", masked=False), 1002, id="unmasked"),
        pytest.param(frame(TEXT, b"x", reserved=1), 1002, id="RSV3"),
        pytest.param(frame(TEXT, b"x", reserved=2), 1002, id="RSV2"),
        pytest.param(frame(TEXT, b"x", reserved=4), 1002, id="RSV1"),
        pytest.param(frame(PING, b"x", reserved=4), 1002, id="RSV1 on a ping"),
        pytest.param(frame(TEXT, b"x", final=False) + frame(0, b"y", reserved=4), 1002, id="RSV1 later"),
        *(pytest.param(frame(op, b"x"), 1002, id=f"opcode {op}") for op in (3, 4, 5, 6, 7, 11, 12, 13, 14, 15)),
        pytest.param(frame(TEXT, b"x", length_code=126), 1002, id="length in 2 bytes that fits in 7 bits"),
        pytest.param(frame(TEXT, b"x" * 200, length_code=127), 1002, id="length in 8 bytes that fits in 2"),
        pytest.param(bytes.fromhex("81ffffffffffffffffff00000000"), 1002, id="length above 2^63"),
        pytest.param(frame(PING, b"x" * 126), 1002, id="ping of 126 bytes"),
        pytest.param(frame(CLOSE, b"\x03\xe8" + b"x" * 124), 1002, id="close of 126 bytes"),
        pytest.param(frame(PING, b"x", final=False), 1002, id="fragmented ping"),
        pytest.param(frame(CONTINUATION, b"x"), 1002, id="continuation of nothing"),
        pytest.param(frame(TEXT, b"x", final=False) + frame(TEXT, b"y"), 1002, id="a new message inside another"),
        pytest.param(
            frame(TEXT, b"x", final=False) + frame(CONTINUATION, b"y") + frame(CONTINUATION, b"z"),
            1002,
            id="continuation after the end",
        ),
        pytest.param(frame(TEXT, b"a") + frame(BINARY, b"b"), 1003, id="binary after text"),
        pytest.param(frame(BINARY, b"a") + frame(TEXT, b"b"), 1003, id="text after binary"),
        pytest.param(frame(BINARY, b"a") + frame(TEXT, b"b", final=False), 1003, id="split text after binary"),
        pytest.param(frame(TEXT, b"\xff"), 1007, id="invalid UTF-8"),
        pytest.param(frame(TEXT, b"\xed\xa0\x80"), 1007, id="a surrogate"),
        pytest.param(frame(TEXT, b"ok\xe2\x82"), 1007, id="UTF-8 cut short"),
        pytest.param(frame(TEXT, b"ok", final=False) + frame(0, b"\xff", final=False), 1007, id="bad fragment"),
        pytest.param(
            frame(TEXT, b"\xe2", final=False) + frame(0, b"\x28", final=False), 1007, id="bad split character"
        ),
        pytest.param(frame(TEXT, b"x" * 1001), 1009, id="frame over the limit"),
        pytest.param(
            frame(TEXT, b"x" * 600, final=False) + frame(0, b"x" * 401, final=False),
            1009,
            id="fragments over the message limit",
        ),
        pytest.param(frame(TEXT, b"", final=False) + frame(0, b"", final=False) * 8, 1009, id="too many fragments"),
        pytest.param(bytes.fromhex("81ff7fffffffffffffff00000000"), 1009, id="a frame of exabytes"),
        pytest.param(frame(CLOSE, b"x"), 1002, id="half a close code"),
        *(pytest.param(close_frame(code), 1002, id=f"close {code}") for code in (0, 999, 1004, 1005, 1006)),
        *(pytest.param(close_frame(code), 1002, id=f"close {code}") for code in (1015, 1016, 2999, 5000, 65535)),
        pytest.param(close_frame(1000, b"\xff"), 1007, id="close reason is not UTF-8"),
    ],
)
@pytest.mark.parametrize("trusting", [True, False], ids=["after the token", "before the token"])
async def test_websocket_protocol_violation_closes_the_connection_with_the_matching_close_code(
    sent: bytes, code: int, trusting: bool
) -> None:
    handler = Recorder(trusting)
    limits: dict[str, Any] = {"max_message_bytes": 1000, "max_message_bytes_before_auth": 1000, "max_fragments": 8}
    async with serving(handler, **limits) as gateway:
        async with RawWebSocket.open(gateway) as client:
            client.send(sent, frame(TEXT, b"never seen"))
            assert await client.close_code() == code
            await client.ended()
        await wait_until(lambda: bool(handler.ended))
        assert handler.ended == [code]
        assert b"never seen" not in handler.messages
        assert gateway.counters.closes == {code: 1}


async def test_gateway_answers_a_valid_websocket_frame_before_it_closes_on_the_invalid_one_behind_it() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"good") + frame(3))
        assert await client.message() == b"good"
        assert await client.close_code() == 1002


@pytest.mark.parametrize("size", [0, 1, 125, 126, 127, 65535, 65536, 262_144])
@pytest.mark.parametrize("opcode", [TEXT, BINARY])
async def test_gateway_echoes_websocket_messages_of_every_payload_length_encoding(size: int, opcode: int) -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(opcode, b"x" * size))
        assert await client.next_frame() == (opcode, b"x" * size)


async def test_fragmented_websocket_message_with_an_interleaved_ping_is_reassembled() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, "grü".encode()[:3], final=False), frame(PING, b"p"))
        client.send(frame(CONTINUATION, "grü".encode()[3:], final=False), frame(CONTINUATION, b"n"))
        assert await client.next_frame() == (PONG, b"p")
        assert await client.next_frame() == (TEXT, "grün".encode())


async def test_websocket_message_with_too_many_fragments_closes_the_connection_with_1009() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"a", final=False), frame(CONTINUATION, b"a", final=False) * 65_000)
        assert await client.close_code() == 1009


async def test_gateway_refuses_invalid_utf8_in_a_websocket_fragment_before_the_message_ends() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"good", final=False))
        client.send(frame(CONTINUATION, b"\xff", final=False))  # and no more follows
        assert await client.close_code() == 1007


# --- limits before and after the token ---


async def test_websocket_message_size_limit_is_lower_before_authentication() -> None:
    handler = Recorder(trusting=False)
    handler.on_message = lambda connection, message: setattr(connection, "authenticated", message == b"token")
    limits: dict[str, Any] = {"max_message_bytes_before_auth": 100, "max_message_bytes": 50_000}
    async with serving(handler, **limits) as gateway:
        async with RawWebSocket.open(gateway) as client:
            client.send(frame(TEXT, b"x" * 101))
            assert await client.close_code() == 1009
        async with RawWebSocket.open(gateway) as client:
            client.send(frame(TEXT, b"token") + frame(TEXT, b"x" * 50_000) + frame(TEXT, b"x" * 50_001))
            assert await client.close_code() == 1009
    assert [len(message) for message in handler.messages] == [5, 50_000]


@pytest.mark.parametrize(
    "sent",
    [frame(TEXT, b"x" * 101), frame(TEXT, b"x" * 60, final=False) + frame(CONTINUATION, b"x" * 60)],
    ids=["whole", "in fragments"],
)
async def test_gateway_names_the_size_limit_setting_when_it_refuses_an_oversized_token_message(sent: bytes) -> None:
    setting = "gateway.max_message_bytes_before_auth"
    async with serving(Recorder(trusting=False), max_message_bytes_before_auth=100) as gateway:
        async with RawWebSocket.open(gateway) as client:
            client.send(sent)
            opcode, payload = await client.next_frame()
            assert opcode == CLOSE
            assert payload[2:].decode() == f"message of more than 100 bytes before authentication ({setting})"
        (cause,) = gateway.table.refusal_log.recent_warnings()
        assert f"the message contains the token and has more than 100 bytes ({setting})" in cause


async def test_unauthenticated_client_cannot_make_the_node_buffer_a_large_frame() -> None:
    async with serving(Recorder(trusting=False)) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"x" * 200_000)[:14])  # the header alone
        assert await client.close_code() == 1009


async def test_websocket_fragmentation_does_not_bypass_the_size_limit_before_authentication() -> None:
    async with serving(Recorder(trusting=False)) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"x" * 3000, final=False), frame(CONTINUATION, b"x" * 3000))
        assert await client.close_code() == 1009


# --- control frames ---


async def test_websocket_pings_are_answered_in_order_with_their_payload() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        payloads = [b"", b"a", b"\xff" * 125]
        client.send(*(frame(PING, payload) for payload in payloads))
        assert [await client.next_frame() for _ in payloads] == [(PONG, payload) for payload in payloads]


@pytest.mark.parametrize("opcode", [PING, PONG])
async def test_flood_of_websocket_control_frames_is_rate_limited(opcode: int) -> None:
    async with (
        serving(Recorder(), Clock(), control_frames_per_second=20) as gateway,
        RawWebSocket.open(gateway) as client,
    ):
        client.send(frame(opcode, b"x") * 21)
        assert await client.close_code() == 4013


async def test_websocket_control_frames_within_the_rate_limit_are_always_accepted() -> None:
    clock = Clock()
    async with (
        serving(Recorder(), clock, control_frames_per_second=20) as gateway,
        RawWebSocket.open(gateway) as client,
    ):
        for _ in range(10):
            client.send(frame(PING, b"x") * 20)
            for _ in range(20):
                assert await client.next_frame() == (PONG, b"x")
            clock.now += 1.0


async def test_unsolicited_websocket_pongs_are_ignored_and_counted() -> None:
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(PONG, b"who asked?"), frame(TEXT, b"hello"))
        assert await client.next_frame() == (TEXT, b"hello")
        assert gateway.counters.pongs_unsolicited == 1


# --- closing ---


@pytest.mark.parametrize("code", [1000, 1001, 1003, 1005, 1011, 3000, 3999, 4000, 4999])
async def test_gateway_echoes_a_websocket_close_frame_and_reports_its_code_to_the_handler(code: int) -> None:
    """1005 stands for a close without a code, which is answered without one."""
    sent = b"" if code == 1005 else struct.pack("!H", code)
    handler = Recorder()
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(CLOSE, sent and sent + b"bye"))
        assert await client.next_frame() == (CLOSE, sent)
        await client.ended()
        assert handler.ended == [code]


async def test_gateway_ignores_data_after_a_websocket_close_frame() -> None:
    handler = Recorder()
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        client.send(close_frame(1000), frame(TEXT, b"late"), frame(3), frame(PING, b"late") * 1000)
        assert await client.next_frame() == (CLOSE, b"\x03\xe8")
        await client.ended()
        assert handler.messages == []
        assert handler.ended == [1000]


async def test_websocket_disconnect_without_a_close_frame_is_reported_as_1006() -> None:
    handler = Recorder()
    async with serving(handler) as gateway:
        async with RawWebSocket.open(gateway) as client:
            client.send(frame(TEXT, b"hello"))
            await client.message()
        await wait_until(lambda: bool(handler.ended))
        assert handler.ended == [1006]
        assert gateway.counters.connections_open == 0


async def test_closing_a_websocket_flushes_queued_messages_and_drops_later_ones() -> None:
    handler = Recorder()

    def leave(connection: Any, message: bytes) -> None:
        connection.send(b"first")
        connection.send(b"second")
        connection.close(4502, "kicked")
        connection.send(b"third")
        connection.close(4001, "too late")

    handler.on_message = leave
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"go"), frame(TEXT, b"not read any more"))
        assert [await client.message(), await client.message()] == [b"first", b"second"]
        assert await client.close_code() == 4502
        assert client.reason == "kicked"
        client.send(close_frame(4502))
        await client.ended()
        assert handler.messages == [b"go"]
        assert handler.ended == [4502]


async def test_gateway_disconnects_a_client_that_does_not_answer_its_close_frame_in_time() -> None:
    handler, clock = Recorder(), Clock()
    async with serving(handler, clock, close_seconds=3.0) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        handler.connections[0].close(4001)
        assert await client.close_code() == 4001
        clock.now += 3.5
        gateway.table.tick()
        await client.ended()


async def test_gateway_sends_1011_instead_of_a_reserved_websocket_close_code() -> None:
    handler = Recorder()
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        handler.connections[0].close(1006, "never on the wire")
        assert await client.close_code() == 1011
