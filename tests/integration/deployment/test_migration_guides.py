"""The programs of the migration guides for LiveKit and mediasoup run as printed."""

import asyncio
import re
from pathlib import Path

import aiohttp
import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.livekit.server_sdks import http_url
from harness.networks.ports import free_port
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.manual import code_blocks, run_example, wait_for_line
from harness.programs.npm import link_client, needs_websocket
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import connect
from palaver.settings.describe import all_settings

pytestmark = pytest.mark.quick


async def test_livekit_migration_example_opens_a_room(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (program,) = code_blocks("docs/coming-from-livekit.md", "python")
    async with running_node(doors={"livekit": True}) as node:
        monkeypatch.setenv("LIVEKIT_URL", http_url(node).replace("http", "ws"))
        monkeypatch.setenv("LIVEKIT_API_KEY", KEY_ID)
        monkeypatch.setenv("LIVEKIT_API_SECRET", SECRET)
        async with run_example(program, folder=tmp_path) as process:
            token = (await wait_for_line(".", process)).strip()
            await wait_for_line("garden Roses", process)
        async with connect(node.url, token) as ada:
            assert (await ada.join("garden")).you.identity == "ada"


@needs_websocket
async def test_mediasoup_migration_example_issues_tokens(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (program,) = code_blocks("docs/coming-from-mediasoup.md", "js")
    link_client(tmp_path)
    monkeypatch.setenv("SECRET", SECRET)
    monkeypatch.setenv("ADMIN_TOKEN", ADMIN_TOKEN)
    port = str(free_port())
    settings = {"auth": {"keys": {"app": SECRET}}, "http": {"admin_token": ADMIN_TOKEN}}
    async with running_node(**settings) as node, aiohttp.ClientSession(f"http://127.0.0.1:{port}") as http:
        places = {"8000": port, "http://127.0.0.1:7881": node.http}
        async with (
            run_example(program, folder=tmp_path, language="js", places=places),
            asyncio.timeout(TIMEOUT_SECONDS),
        ):
            while True:
                try:
                    token = await (await http.get("/ada")).text()
                    break
                except aiohttp.ClientConnectorError:
                    await asyncio.sleep(0.05)
            async with connect(node.url, token) as ada:
                await ada.join("garden")
                (room,) = await (await http.get("/rooms")).json(content_type=None)
                assert (room["id"], room["participants"]) == ("garden", 1)


def test_table_of_livekits_settings_names_only_settings_that_exist() -> None:
    guide = (Path(__file__).parents[3] / "docs/coming-from-livekit.md").read_text("utf-8")
    section = guide.partition("\n## From livekit.yaml\n")[2].partition("\n## ")[0]
    cells = [row.split("|")[3] for row in section.splitlines() if row.startswith("|")]
    named = {name for cell in cells for name in re.findall(r"`(\w+\.\w+)", cell)}
    assert "rooms.auto_create" in named
    assert named <= {setting.path for setting in all_settings()}
