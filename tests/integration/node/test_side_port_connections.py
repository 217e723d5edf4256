"""Idle connections to the side port time out and do not block other clients."""

import asyncio
import contextlib
import os
import resource
import signal
import socket
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from harness.clients.event_reader import event_stream
from harness.clients.operator import ADMIN_TOKEN, ask
from harness.processes.node import running_node
from harness.processes.process import NodeProcess, serving_process
from harness.suite.delays import without_delays
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.net.acceptor import RESERVED_DESCRIPTORS
from palaver.client import connect
from palaver.http import connections

DEMO = "[http]\ndemo = true\n"


def limit_files(node: NodeProcess, files: int) -> None:
    _, most = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (files, most))


class Silent(NamedTuple):
    """A connection that says no more than its first words."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    @classmethod
    async def come(cls, address: tuple[str, int], words: bytes = b"") -> Silent:
        made = cls(*await asyncio.open_connection(*address))
        made.writer.write(words)
        return made

    async def ended(self) -> None:
        """Waits until the other side ends it, without a word."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            with contextlib.suppress(ConnectionResetError):
                assert await self.reader.read() == b""
        self.writer.close()


async def test_idle_sockets_on_the_admin_http_port_block_neither_clients_nor_health_probes(tmp_path: Path) -> None:
    with serving_process(tmp_path, "[gateway]\nhandshake_seconds = 2.0\n") as node:
        limit_files(node, 512)
        host, port = node.http.split("/")[2].rsplit(":", 1)
        crowd = [await Silent.come((host, int(port))) for _ in range(600)]
        async with asyncio.timeout(TIMEOUT_SECONDS):
            for probe in ("/livez", "/readyz"):
                assert await asyncio.to_thread(ask, node.http, probe) == (200, "ok\n")
            async with connect(node.url, node.token("alice")) as alice:
                await alice.join("room")
            await asyncio.gather(*map(Silent.ended, crowd))
        assert [each["event"] for each in node.logs if each["level"] != "info"] == []


@pytest.mark.parametrize("words", [b"", b"GET /livez HTTP/1.1\r\n"])
async def test_admin_http_port_closes_a_socket_without_a_first_request_after_the_handshake_timeout(
    words: bytes,
) -> None:
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}, demo=True) as node,
        event_stream(node) as events,
        connect(node.http.replace("http", "ws") + "/v1", node.token("alice")) as alice,
    ):
        gateway = node.node.gateway
        gateway.prepare(replace(gateway.settings, handshake_seconds=0.3))()
        reader, writer = await asyncio.open_connection(*node.node.http_address)

        async def ask() -> None:
            writer.write(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
            async with asyncio.timeout(TIMEOUT_SECONDS):
                assert await reader.readuntil(b"ok\n")

        await ask()
        await (await Silent.come(node.node.http_address, words)).ended()
        # All others are older than that, and still here.
        await ask()
        await alice.join("room")
        assert (await events.read_events())[0].event == "room_started"
        writer.close()


async def test_health_probe_is_answered_during_a_flood_of_idle_sockets(tmp_path: Path) -> None:
    with serving_process(tmp_path) as node:
        limit_files(node, 512)
        host, port = node.http.split("/")[2].rsplit(":", 1)
        address = host, int(port)
        node.process.send_signal(signal.SIGSTOP)  # so that all of them wait together
        crowd = [await Silent.come(address) for _ in range(300)]
        probe = await Silent.come(address, b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
        crowd += [await Silent.come(address) for _ in range(300)]
        node.process.send_signal(signal.SIGCONT)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert await probe.reader.readuntil(b"ok\n")
        for each in (*crowd, probe):
            each.writer.close()


async def test_websocket_on_the_admin_http_port_gets_503_if_only_reserved_file_descriptors_remain(
    tmp_path: Path,
) -> None:
    with serving_process(tmp_path, DEMO) as node:
        taken = len(os.listdir(f"/proc/{node.process.pid}/fd"))
        limit_files(node, taken + RESERVED_DESCRIPTORS)
        told = await asyncio.to_thread(ask, node.http, "/v1?origin=https://a.example")
        assert told == (503, "this node is out of file descriptors\n")
        assert ask(node.http, "/readyz").status == 200


async def test_admin_http_port_disconnects_a_client_that_reads_no_responses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "WRITE_TIMEOUT_SECONDS", 0.3)
    async with running_node(demo=True) as node:
        _, writer = await asyncio.open_connection(*node.node.http_address, limit=1024)
        transport = writer.transport
        transport.pause_reading()
        writer.write(b"GET /palaver.js HTTP/1.1\r\nHost: a\r\n\r\n" * 1000)
        here = node.node.side_port._acceptor
        assert here is not None
        await wait_until(lambda: len(here._idle) + len(here._busy) == 1, "it is here")
        await wait_until(lambda: not here._idle and not here._busy, "it is cut off")
        transport.abort()


@pytest.mark.parametrize(("is_draining", "status"), [(False, b"200 OK"), (True, b"503 Service Unavailable")])
async def test_waiting_health_probes_are_answered_in_the_turn_that_accepts_them(
    is_draining: bool, status: bytes
) -> None:
    async with running_node() as node:
        if is_draining:
            node.node.begin_drain(0)
        with without_delays(), ExitStack() as stack:
            probes = [stack.enter_context(socket.create_connection(node.node.http_address)) for _ in range(20)]
            for probe in probes:
                probe.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
            for _ in range(2):
                await asyncio.sleep(0)
            responses = [probe.recv(4096, socket.MSG_DONTWAIT) for probe in probes]
        assert {response.partition(b"\r\n")[0] for response in responses} == {b"HTTP/1.1 " + status}
        assert responses[0].endswith(b"\r\n\r\n" + (await node.ask("/readyz")).text.encode())
