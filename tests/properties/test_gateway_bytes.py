"""Laws of the gateway: any bytes are accepted or refused with a documented code, however they are cut."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator
from typing import Any

from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from harness.suite.waiting import wait_until
from palaver.gateway import ClientGateway
from palaver.gateway.frames import CloseFrame, close_payload, is_sendable, parse_close
from palaver.gateway.handshake import (
    AcceptedUpgrade,
    HealthProbe,
    HttpRefusal,
    answer_request,
    answer_request_slow_path,
)
from palaver.gateway.policy import HandshakePolicy
from palaver.protocol.codec import BINARY, TEXT
from unit.gateway.raw_websocket import (
    CONTINUATION,
    KEY,
    PING,
    Answer,
    RawWebSocket,
    Recorder,
    frame,
    on_uvloop,
    request,
    serving,
)

DOCUMENTED = {1002, 1003, 1005, 1006, 1007, 1009, 4013}
"""What a client's bytes lead to: the frame errors of RFC 6455 and a ping flood. Any other code is its own CLOSE."""

LIMITS = {"max_message_bytes": 2000, "max_message_bytes_before_auth": 500, "max_fragments": 16}

frames = st.builds(
    frame,
    st.sampled_from([0, 1, 2, 8, 9, 10] * 4 + [3, 11, 15]),
    st.one_of(st.binary(max_size=300), st.text(max_size=80).map(str.encode), st.just(b"x" * 2001)),
    final=st.sampled_from([True, True, False]),
    masked=st.sampled_from([True] * 15 + [False]),
    reserved=st.sampled_from([0] * 15 + [4]),
)
streams = st.one_of(
    st.binary(max_size=2000), st.lists(frames, max_size=12).map(b"".join), st.binary(max_size=4).map(lambda b: b * 500)
)
TALK = [
    frame(TEXT, b"plain"),
    frame(TEXT, b""),
    frame(TEXT, b"x" * 126),
    frame(TEXT, "\u00fc".encode()),
    frame(PING, b"ping"),
    frame(TEXT, b"in ", final=False) + frame(CONTINUATION, b"parts"),
    frame(TEXT, b"in ", final=False) + frame(PING, b"") + frame(CONTINUATION, b"parts"),
    frame(TEXT, b"in ", final=False) + frame(TEXT, b"another"),
    frame(TEXT, b"close"),
    frame(TEXT, b"x" * 2001),
    frame(TEXT, b"\xff"),
    frame(BINARY, b"plain"),
]
talk = st.lists(st.one_of(st.sampled_from(TALK[:7]), st.sampled_from(TALK), frames), min_size=2, max_size=14).map(
    b"".join
)
"""What a client says that mostly keeps to the rules."""
cuts = st.lists(st.integers(0, 2000), max_size=4)


class Together(Recorder):
    """A recorder that is given at once what came in one piece."""

    def received_together(self, connection: Any, messages: list[bytes]) -> None:
        assert connection.is_open, "nothing comes behind the end"
        for message in messages:
            if connection.is_open:
                self.received(connection, message)


class Node:
    """A gateway, and what clients do to it."""

    def __init__(self, gateway: ClientGateway, handler: Together) -> None:
        self.gateway = gateway
        self.handler = handler

    @classmethod
    @contextlib.asynccontextmanager
    async def serving(cls, trusting: bool = True) -> AsyncIterator[Node]:
        handler = Together(trusting)
        async with serving(handler, close_seconds=0.05, **LIMITS) as gateway:
            yield cls(gateway, handler)

    async def swallow(self, stream: bytes, positions: list[int], first: bytes = b"") -> None:
        """Upgrades, sends the stream in pieces, and goes; then the end must have been reported with a good code."""
        async with RawWebSocket.open(self.gateway) as client:
            if first:
                client.send(first)
                await wait_until(lambda: bool(self.handler.messages))
            edges = [0, *sorted(position % (len(stream) + 1) for position in positions), len(stream)]
            for start, end in itertools.pairwise(edges):
                client.send(stream[start:end])
                await asyncio.sleep(0)
            client.writer.write_eof()
            with contextlib.suppress(ConnectionResetError):
                await client.reader.read()
        await wait_until(lambda: bool(self.handler.ended))
        (code,) = self.handler.ended
        assert code in DOCUMENTED or is_sendable(code), code

    async def serve_beside(self, messages: list[bytes], sizes: list[int], strange: list[bytes]) -> None:
        """Echoes messages that come in pieces, while others say strange things between the pieces."""
        stream = b"".join(frame(BINARY, message) for message in messages)
        async with RawWebSocket.open(self.gateway) as client, contextlib.AsyncExitStack() as stack:
            pieces, position = itertools.cycle(sizes), 0
            for said in itertools.cycle(strange):
                stranger = await stack.enter_async_context(RawWebSocket.open(self.gateway))
                stranger.send(said)
                size = next(pieces)
                client.send(stream[position : position + size])
                position += size
                await asyncio.sleep(0)
                if position >= len(stream):
                    break
            for message in messages:
                while (got := await client.next_frame())[0] == PING:
                    pass
                assert got == (BINARY, message)

    async def heard(self, stream: bytes, positions: list[int]) -> dict[str, Any]:
        """What has come of a stream: messages, end, counters."""

        def answer(connection: Any, message: bytes) -> None:
            if message == b"close":
                connection.close(1000)

        self.handler.on_message = answer
        await self.swallow(stream, positions, first=frame(TEXT, b"text it is"))
        counters = self.gateway.counters
        said = ["pings_in", "closes", "handler_errors"]
        if b"close" not in self.handler.messages:  # what is dropped behind it in one piece has been counted
            said += ["messages_in", "bytes_in"]
        return {"messages": self.handler.messages, "ended": self.handler.ended} | {
            name: getattr(counters, name) for name in said
        }

    async def still_serves(self) -> None:
        async with RawWebSocket.open(self.gateway) as client:
            client.send(frame(TEXT, b"still here"))
            assert await client.message() == b"still here"


@settings(max_examples=150, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
@on_uvloop
async def test_arbitrary_bytes_close_a_websocket_with_a_documented_code_and_the_node_keeps_serving(
    data: st.DataObject,
) -> None:
    trusting = data.draw(st.booleans())
    stream, positions = data.draw(streams), data.draw(cuts)
    async with Node.serving(trusting) as node:
        await node.swallow(stream, positions)
        await node.still_serves()
        assert node.gateway.counters.handler_errors == 0


@settings(max_examples=150, deadline=None, suppress_health_check=list(HealthCheck))
@given(stream=talk, positions=cuts)
@example(stream=frame(TEXT, b"close") + frame(TEXT, b"behind"), positions=[len(frame(TEXT, b"close"))])
@on_uvloop
async def test_a_websocket_byte_stream_yields_the_same_messages_in_any_chunking(
    stream: bytes, positions: list[int]
) -> None:
    async with Node.serving() as node:
        in_pieces = await node.heard(stream, positions)
    async with Node.serving() as node:
        assert await node.heard(stream, []) == in_pieces


@settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))
@given(
    messages=st.lists(st.binary(min_size=1, max_size=400), min_size=1, max_size=6),
    sizes=st.lists(st.integers(20, 500), min_size=1, max_size=5),
    strange=st.lists(streams, min_size=1, max_size=4),
)
@on_uvloop
async def test_traffic_on_other_sockets_does_not_affect_a_partially_received_message(
    messages: list[bytes], sizes: list[int], strange: list[bytes]
) -> None:
    async with Node.serving() as node:
        await node.serve_beside(messages, sizes, strange)
        assert node.gateway.counters.handler_errors == 0


POLICY = HandshakePolicy("/v1", ["https://a.example"], ["192.0.2.0/24"])
VALUES = {
    "Host": ["a.example", "a:80", "[::1]:8", "", "a b", "b@c"],
    "Upgrade": ["websocket", "h2c, WebSocket", "websockets", ","],
    "Connection": ["Upgrade", "keep-alive,\tupgrade", "close"],
    "Sec-WebSocket-Version": ["13", " 13\t", "8", "13, 8"],
    "Sec-WebSocket-Key": [KEY, KEY[:-4] + "Q===", "A" * 24, "dG9vIHNob3J0", "!" * 24],
    "Origin": ["https://a.example", "HTTPS://A.example:443", "https://b.example", "null", ""],
    "Sec-WebSocket-Protocol": ["palaver.v1", "palaver.v1, bearer.a.b.c", "bearer.a,bearer.b", "chat", "a b", ","],
    "X-Forwarded-For": ["198.51.100.7", "198.51.100.7, 192.0.2.9", "unknown", ""],
    "Content-Length": ["0", "5"],
    "Transfer-Encoding": ["chunked"],
    "Cookie": ["a=b; c=d", "\x7f", "\u00fc", "a\rb", "a\nb", "\tx"],
    "Bad name": ["x"],
    "": ["x"],
}
WANTED = list(VALUES)[:5]
good = st.fixed_dictionaries({name: st.sampled_from(VALUES[name][:2]) for name in WANTED}).map(dict.items)
more = st.sampled_from(sorted(VALUES)).flatmap(
    lambda name: st.tuples(st.sampled_from([name, name.lower()]), st.sampled_from(VALUES[name]))
)
first_lines = st.sampled_from(
    ["GET /v1 HTTP/1.1"] * 6
    + [
        "GET /v1?token=a&b HTTP/1.1",
        "GET /v2 HTTP/1.1",
        "GET /v1#a HTTP/1.1",
        "GET /v1 HTTP/1.0",
        "POST /v1 HTTP/1.1",
        "GET  HTTP/1.1",
    ]
)
heads = st.builds(
    lambda first, good, more, colon: "\r\n".join(
        [first, *(f"{name}{colon}{value}" for name, value in [*good, *more])]
    ).encode("latin-1"),
    first_lines,
    good,
    st.lists(more, max_size=3),
    st.sampled_from([": ", ":", " : "]),
)


@settings(max_examples=400, deadline=None)
@given(
    st.one_of(
        heads,
        st.binary(max_size=3000),
        st.tuples(st.binary(max_size=40), st.integers(0, 300)).map(
            lambda edit: request()[: edit[1]] + edit[0] + request()[edit[1] + len(edit[0]) :]
        ),
    )
)
def test_fast_and_slow_websocket_handshake_paths_accept_and_reject_the_same_http_requests(raw: bytes) -> None:
    asked = raw.partition(b"\r\n\r\n")[0], "192.0.2.1", POLICY
    outcome = answer_request(*asked)
    assert outcome == answer_request_slow_path(*asked), "what the core reads is what a closer look finds"
    if isinstance(outcome, HttpRefusal):
        assert outcome.status in (400, 403, 404, 405, 426, 431, 505)
        assert Answer(outcome.response()).status == outcome.status
    elif not isinstance(outcome, HealthProbe):
        assert isinstance(outcome, AcceptedUpgrade)
        assert Answer(outcome.response()).status == 101


@on_uvloop
async def test_a_truncated_upgrade_request_is_closed_and_the_node_keeps_serving() -> None:
    async with Node.serving() as node:
        for cut in range(1, len(request()), 7):
            reader, writer = await asyncio.open_connection(*node.gateway.address)
            writer.write(request()[:cut])
            writer.write_eof()
            with contextlib.suppress(ConnectionResetError):
                assert await reader.read() == b""
            writer.close()
        await node.still_serves()


# --- the pure parts against simple models ---


@given(st.integers(0, 0xFFFF), st.text(max_size=200))
def test_valid_websocket_close_frames_round_trip(code: int, reason: str) -> None:
    try:
        payload = close_payload(code, reason)
    except ValueError:
        assert not isinstance(parse_close(code.to_bytes(2, "big")), CloseFrame)
        return
    close = parse_close(payload)
    assert isinstance(close, CloseFrame)
    assert close.code == code
    assert reason.encode("utf-8", "replace").decode().startswith(close.reason)


@given(st.binary(max_size=130))
def test_any_websocket_close_payload_parses_to_a_code_in_the_valid_range(payload: bytes) -> None:
    assert parse_close(payload).code in range(1000, 5000)
