"""One client's messages or connections do not harm the other clients of a media node."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from typing import NamedTuple

import pytest
from aioice import stun
from aiortc import RTCDataChannel, rtcsctptransport

from harness.rtc import media
from harness.rtc.media import LOOPBACK, Peer, RecordedMediaEvents, connected_peers, framed_ice_check
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.media import native
from palaver.rtc.patterns import TestTone


@pytest.fixture(autouse=True)
def native_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(media, "ENGINE", "native")


class Chat(NamedTuple):
    """Two clients with an open reliable data channel each."""

    node: native.NativeMediaNode
    events: RecordedMediaEvents
    peers: list[Peer]
    channels: list[RTCDataChannel]


@contextlib.asynccontextmanager
async def open_chat() -> AsyncIterator[Chat]:
    events = RecordedMediaEvents()
    async with connected_peers("alice", "bob", states=events) as (node, peers):
        channels = [peer.sending.createDataChannel("chat") for peer in peers]
        for peer in peers:
            peer.sending.addTransceiver("audio", "sendonly")
            await peer.offer(peer.send)
        await wait_until(lambda: [channel.readyState for channel in channels] == ["open"] * 2, "both are open")
        await wait_until(lambda: len(events.channels) == 2, "the node knows both")
        yield Chat(node, events, peers, channels)


async def send_in_one_batch(channel: RTCDataChannel, messages: list[bytes]) -> None:
    """Send messages so that the engine reads them at once, by holding back the first one until the others have left."""
    dtls = channel.transport.transport
    packets: list[bytes] = []

    async def hold(packet: bytes) -> None:
        packets.append(packet)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(dtls, "_send_data", hold)
        for message in messages:
            channel.send(message)
        await wait_until(lambda: len(packets) >= len(messages), "SCTP has made the packets")
    for packet in reversed(packets):
        await dtls._send_data(packet)


async def test_exception_while_handling_one_media_engine_event_drops_no_other_event(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with open_chat() as chat:
        handled = []

        def handle(handle: object, label: str, data: bytes, is_text: bool) -> None:
            if data == b"bad":
                raise RecursionError
            handled.append(data)

        chat.events.data = handle
        await send_in_one_batch(chat.channels[0], [b"1", b"bad", b"2", b"bad", b"3"])
        chat.channels[0].send(b"last")
        await wait_until(lambda: b"last" in handled, "the last message arrives")
        assert handled == [b"1", b"2", b"3", b"last"]
        errors = [record for record in caplog.records if record.levelno == logging.ERROR]
        assert [(record.exc_info[0], record.peer) for record in errors] == [(RecursionError, "alice")] * 2
        caplog.clear()


async def test_media_node_yields_to_the_event_loop_when_engine_events_exceed_their_time_budget(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(native, "TURN_SECONDS", 0.0, raising=False)
    async with open_chat() as chat:
        order: list[bytes | None] = []

        def handle(handle: object, label: str, data: bytes, is_text: bool) -> None:
            order.append(data)
            asyncio.get_running_loop().call_soon(order.append, None)

        chat.events.data = handle
        messages = [bytes([number]) for number in range(100)]
        await send_in_one_batch(chat.channels[0], messages)
        await wait_until(lambda: len(order) == 2 * len(messages), "all messages arrive")
        assert order == [entry for message in messages for entry in (message, None)]


async def test_data_channel_flood_of_one_client_does_not_delay_the_message_of_another() -> None:
    async with open_chat() as chat:
        flood = [bytes([number]) for number in range(200)]
        wrapper, loop = chat.node._engine, asyncio.get_running_loop()
        loop.remove_reader(wrapper.engine.fileno())  # the event loop is busy
        await send_in_one_batch(chat.channels[0], flood)
        chat.channels[1].send(b"hello")
        await wait_until(lambda: not any(each.transport._sent_queue for each in chat.channels), "the engine has all")
        loop.add_reader(wrapper.engine.fileno(), wrapper._on_readable)
        await wait_until(lambda: len(chat.events.said) == len(flood) + 1, "all messages arrive")
        assert [peer for peer, *_ in chat.events.said].index("bob") <= 16
        assert [data for peer, _, data, _ in chat.events.said if peer == "alice"] == flood


async def test_media_node_drops_only_the_data_channel_message_that_exceeds_the_size_limit_of_its_recipient(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rtcsctptransport, "LOCAL_MAX_MESSAGE_SIZE", 65_536)
    async with open_chat() as chat:
        alice, sizes = chat.peers[0], []
        chat.channels[0].on("message", lambda message: sizes.append(len(message)))
        for size in 65_536, 65_537, 1:
            chat.node.send_data("r", [alice.send], "chat", bytes(size), False)
        await wait_until(lambda: len(sizes) == 2 or chat.channels[0].readyState != "open", "the last message arrives")
        assert sizes == [65_536, 1]
        await wait_until(lambda: "dropped a data channel message of 65537 bytes" in caplog.text, "the drop is logged")
        assert chat.events.states_of(alice.send)[-1] == "connected"


async def test_overflow_of_a_reliable_data_channel_fails_only_the_transport_of_that_client() -> None:
    async with open_chat() as chat:
        alice, bob = chat.peers
        for _ in range(200):  # 12.5 MiB, of which Alice reads nothing meanwhile
            chat.node.send_data("r", [alice.send], "chat", bytes(64 << 10), False)
        await wait_until(lambda: "failed" in chat.events.states_of(alice.send), "Alice is told to reconnect")
        assert chat.events.states_of(bob.send)[-1] == "connected"


@pytest.mark.parametrize("engine", ["native", "aiortc"])
async def test_an_exception_for_one_producer_does_not_stop_the_forwarding_of_another(
    engine: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(media, "ENGINE", engine)
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        await alice.publish(broken=TestTone(), sound=TestTone())
        await bob.subscribe("audio", "broken", "c0")
        sink = await bob.subscribe("audio", "sound", "c1", paused=True)
        with monkeypatch.context() as patch:
            patch.setattr(node._producers["r", "broken"].source, "remove_downtrack", lambda _: 1 / 0)
            node.pause_producer("r", "broken", True)
            node.pause_consumer("r", "c1", False)
            await sink.wait_for_frames()
        assert "ZeroDivisionError" in caplog.text
        caplog.clear()


async def test_zero_bytes_close_a_media_tcp_connection_unless_it_has_passed_an_ice_check() -> None:
    async with open_chat() as chat, asyncio.timeout(TIMEOUT_SECONDS):
        framed_check = framed_ice_check(chat.peers[0].sending)

        reader, writer = await asyncio.open_connection(LOOPBACK[0], chat.node.port)
        with contextlib.closing(writer), contextlib.suppress(ConnectionResetError):
            writer.write(bytes(1_000) + framed_check)
            assert await reader.read(1) == b""

        reader, writer = await asyncio.open_connection(LOOPBACK[0], chat.node.port)
        with contextlib.closing(writer):
            writer.write(framed_check + bytes(1_000) + framed_check)
            for _ in range(2):
                response = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
                assert stun.parse_message(response).message_class == stun.Class.RESPONSE
            chat.node.close_transport(chat.peers[0].send)
            await reader.read()  # the connection ends with its peer
