"""Libraries in the processes of a node that only signals."""

import asyncio
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_SETTINGS, ask
from harness.processes.command import clean_environ
from harness.processes.formation import poll_until_formed
from harness.processes.process import TOLERATES_STALLS, NodeProcess, write_settings
from harness.rtc.media import LOOPBACK
from palaver.client import TestTone, connect

CODECS = {"aiortc", "aioice", "av", "pylibsrtp", "numpy", "PIL"}
ENGINE = "palaver.media._engine"
TURN = ("turn.enabled=true", "turn.port=0")
MEMBER = ("cluster.enabled=true", "cluster.port=0")
PAGES = (
    *("/metrics?workers=all", "/livez", "/readyz", "/console", "/v1/openapi.json", "/v1/node", "/v1/nodes"),
    *("/v1/rooms", "/v1/rooms/call/participants", "/v1/rooms/call/log", "/v1/sessions", "/v1/mixes"),
    "/v1/relay-clients",
)


@contextmanager
def traced_node(directory: Path, *settings: str) -> Iterator[NodeProcess]:
    """Run a node whose processes write each import to the file `log` in the directory."""
    directory.mkdir(exist_ok=True)
    command = [
        *(
            sys.executable,
            "-m",
            "palaver.cli",
            "serve",
            "--json",
            "--config",
            write_settings(directory, ADMIN_SETTINGS),
        ),
        *("--port", "0", "--http-port", "0", "--state-dir", directory / "state"),
        *(flag for setting in settings for flag in ("--set", setting)),
    ]
    environment = clean_environ(PYTHONPROFILEIMPORTTIME="1", **TOLERATES_STALLS)
    with NodeProcess(command, environment=environment, log=directory / "log", stop_seconds=5) as node:
        yield node


def media_libraries(directory: Path) -> set[str]:
    imported = set(re.findall(r"^import time:.*\| +(\S+)$", (directory / "log").read_text(), re.MULTILINE))
    assert "palaver.node.wiring" in imported, "the log has the imports of the processes that serve"
    return imported & {*CODECS, ENGINE}


async def call_and_administer(nodes: Sequence[NodeProcess]) -> None:
    """Connect two peers at the first and the last node, and request the operator's pages of each process meanwhile."""
    async with (
        connect(nodes[0].url, nodes[0].token("anna"), addresses=LOOPBACK) as anna,
        connect(nodes[-1].url, nodes[-1].token("ben"), addresses=LOOPBACK) as ben,
    ):
        for client in (anna, ben):
            await client.join("call")
        ben.answer_calls(lambda call: [])
        await catch_up(anna)
        await (await anna.call_peer(ben.room.you.id, [TestTone()])).connected()
        for side_port in (port for node in nodes for port in node.side_ports):
            for path in PAGES:
                assert (await asyncio.to_thread(ask, side_port, path)).status == 200, path


async def test_node_without_media_loads_no_media_library(tmp_path: Path) -> None:
    with traced_node(tmp_path, *TURN) as node:
        await call_and_administer([node])
    assert media_libraries(tmp_path) == set()


@pytest.mark.soak  # another test here has a single node
async def test_workers_and_members_without_media_load_no_media_library(tmp_path: Path) -> None:
    with ExitStack() as stack:
        first = stack.enter_context(traced_node(tmp_path / "first", "node.name=first", *MEMBER))
        seeds = f'cluster.seeds=["{first.where["gossip"]}"]'
        second = stack.enter_context(traced_node(tmp_path / "second", "gateway.workers=2", seeds, *MEMBER, *TURN))
        poll_until_formed(lambda: [first, second])
        await call_and_administer([first, second])
    assert media_libraries(tmp_path / "first") == media_libraries(tmp_path / "second") == set()


async def test_node_with_the_native_engine_loads_neither_aiortc_nor_ffmpeg(tmp_path: Path) -> None:
    with traced_node(tmp_path, "media.embedded=true", "media.port=0", 'media.addresses=["127.0.0.1"]') as node:
        await call_and_administer([node])
        async with connect(node.url, node.token("carl"), addresses=LOOPBACK) as carl:
            await carl.join("meeting")
            await carl.publish(TestTone())
    assert media_libraries(tmp_path) == {ENGINE}
