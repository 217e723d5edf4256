"""A program that sorts messages by `(epoch, seq)` gets the room's order, also for those that arrive with a snapshot."""

import asyncio
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from harness.clients.client_scenarios import Server
from harness.processes.process import serving_process
from harness.suite.waiting import wait_until
from palaver.client import Event, connect

pytestmark = pytest.mark.slow


class Gate(Server):
    """TCP proxy that holds new connections back while it is closed."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self._port = port
        self.is_open = asyncio.Event()
        self.is_open.set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def forward(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
            try:
                while data := await source.read(65536):
                    target.write(data)
            finally:
                target.close()

        await self.is_open.wait()
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", self._port)
        await asyncio.gather(forward(reader, node_writer), forward(node_reader, writer))


async def test_transcript_sorted_by_epoch_and_seq_is_in_order_after_a_snapshot(tmp_path: Path) -> None:
    missed: list[Event] = []
    live: list[Event] = []
    with serving_process(tmp_path, "[limits]\nlog_events = 2") as node:
        async with (
            Gate(urlsplit(node.url).port) as gate,
            connect(f"ws://127.0.0.1:{gate.port}/v1", node.token("bot")) as bot,
            connect(node.url, node.token("witness")) as witness,
            connect(node.url, node.token("ada")) as ada,
        ):

            async def say(*numbers: int) -> None:
                for number in numbers:
                    await ada.call("sendMessage", topic="chat", data=number, keep=number != 5)

            bot.on("message", missed.append)
            witness.on("message", live.append)
            for client in (bot, witness, ada):
                await client.join("room")
            await say(0)
            await wait_until(lambda: missed, "the first message arrives")
            gate.is_open.clear()
            await gate.cut()
            await say(1, 2, 3, 4, 5)  # the last message is only in the event log
            gate.is_open.set()
            await wait_until(lambda: len(missed) == 6, "the snapshot arrives")
            await say(6)
            await wait_until(lambda: len(missed) == len(live) == 7, "the last message arrives")

    by_id = {(event.epoch, event.seq): event["data"] for event in missed}
    assert [by_id[id] for id in sorted(by_id)] == [*range(7)]
    assert missed == live
