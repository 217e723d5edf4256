"""Calls after invalid input from a client or a crash of the native media engine."""

import asyncio
import logging

import pytest

from harness.processes.node import running_node
from harness.rtc.media_room import room_with_clients, subscribe_and_wait
from harness.suite.waiting import wait_until
from palaver.rtc.patterns import TestTone


async def test_call_reconnects_after_a_crash_of_the_native_media_engine(caplog: pytest.LogCaptureFixture) -> None:
    async with room_with_clients("alice", "bob", media={"engine": "native"}) as (node, (alice, bob)):
        voice = await alice.publish(TestTone())
        sink = await subscribe_and_wait(bob, voice)
        media = node.node.media
        port = media.port
        media._engine.engine.fail(next(iter(media._engine._peers)), "a test of it")
        await wait_until(lambda: media._engine.crashed_at is not None, "the node hears of it")
        assert "a thread of the media engine has crashed and was restarted; its calls reconnect: a test of it" in [
            record.getMessage() for record in caplog.records if record.levelno == logging.ERROR
        ]
        assert (
            "has crashed"
            in {trouble.kind: trouble.summary for trouble, _ in node.node.health.current_issues()}["media"]
        )
        await sink.wait_for_frames()
        assert media.port == port


async def test_media_tcp_port_closes_a_connection_that_sends_http() -> None:
    # The port closes any idle connection after 30 s.
    async with running_node(media={"engine": "native"}) as node, asyncio.timeout(10):
        reader, writer = await asyncio.open_connection("127.0.0.1", node.node.media.port)
        writer.write(b"GET / HTTP/1.1\r\n\r\n")
        assert await reader.read() == b""
        writer.close()
