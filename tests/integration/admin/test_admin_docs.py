"""The examples of docs/admin.md and docs/events.md run as printed."""

import asyncio
import json
import os
import re
import shutil
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Literal

import pytest
from aiohttp import ClientConnectorError, ClientSession

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.networks.ports import free_port
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.manual import code_blocks, run_example, wait_for_line
from harness.programs.npm import link_client, needs_websocket
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import ConnectionLost, RequestRefused, connect

pytestmark = pytest.mark.quick

DOCS = Path(__file__).parents[3] / "docs"


async def fetch(url: str) -> str:
    """Return what a server answers, once it has started."""
    async with asyncio.timeout(TIMEOUT_SECONDS), ClientSession() as session:
        while True:
            with suppress(ClientConnectorError):
                async with session.get(url) as answer:
                    return await answer.text()


def examples() -> list[str]:
    block = (DOCS / "admin.md").read_text("utf-8").split("<!-- examples -->")[1].split("<!-- /examples -->")[0]
    return [line.strip() for line in block.splitlines() if line.strip()]


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
async def test_documented_admin_api_examples_succeed() -> None:
    commands = examples()
    assert len(commands) > 10
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node, AsyncExitStack() as people:
        for identity in ("alice", "bob", "mallory"):
            await people.enter_async_context(joined_client(node, identity, "demo"))
        variables = {
            **os.environ,
            "API": f"{node.http}/v1",
            "AUTH": f"Authorization: Bearer {ADMIN_TOKEN}",
            "no_proxy": "*",
        }
        for command in commands:
            # curl before 7.82 has no --json.
            command = re.sub(r"--json ('[^']*')", r"-H 'Content-Type: application/json' -d \1", command)
            run = await asyncio.create_subprocess_shell(command, stdout=asyncio.subprocess.PIPE, env=variables)
            output, _ = await asyncio.wait_for(run.communicate(), TIMEOUT_SECONDS)
            assert run.returncode == 0, command
            assert "error" not in json.loads(output), (command, output)


@pytest.mark.parametrize(
    ("page", "section", "language"),
    [
        ("docs/admin.md", "From your server", "python"),
        pytest.param("docs/browser-client.md", "On your server", "js", marks=needs_websocket),
    ],
)
async def test_example_backend_issues_tokens_and_closes_the_room_when_its_moderator_leaves(
    page: str, section: str, language: Literal["python", "js"], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (program,) = code_blocks(page, language, section)
    link_client(tmp_path)
    url = f"http://127.0.0.1:{free_port()}"
    monkeypatch.setenv("SECRET", SECRET)
    monkeypatch.setenv("ADMIN_TOKEN", ADMIN_TOKEN)
    settings = {
        "auth": {"keys": {"app": SECRET}},
        "http": {"admin_token": ADMIN_TOKEN},
        "webhooks": {"key": "app", "urls": (url,)},
    }
    async with running_node(**settings) as node:
        places = {"8000": url.rpartition(":")[2], "http://127.0.0.1:7881": node.http}
        async with (
            run_example(program, folder=tmp_path, language=language, places=places) as backend,
            AsyncExitStack() as people,
        ):
            anna, ben = [
                await people.enter_async_context(connect(node.url, await fetch(f"{url}/token/{user}")))
                for user in ("u1", "u2")
            ]
            await anna.join("lesson")
            await ben.join("lesson")
            await wait_for_line("participant_joined Ben", backend)
            await anna.leave()
            with pytest.raises(ConnectionLost, match="closed"):
                async for _ in ben.events():
                    pass
            await wait_for_line("room_finished", backend)


async def test_example_join_hook_sets_the_role_of_a_participant(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (program,) = code_blocks("docs/events.md", "python", "Deciding on each join")
    monkeypatch.setenv("SECRET", SECRET)
    port = str(free_port())
    keys = {KEY_ID: SECRET, "prod": SECRET}
    asking = {"keys": keys, "ask": f"http://127.0.0.1:{port}", "ask_key": "prod"}
    async with run_example(program, folder=tmp_path, places={"8000": port}), running_node(auth=asking) as node:
        await fetch(f"http://127.0.0.1:{port}")
        async with connect(node.url, node.token("mallory")) as mallory:
            with pytest.raises(RequestRefused, match="You are not on the list"):
                await mallory.join("lecture")
        async with connect(node.url, node.token("alice")) as alice:
            await alice.join("lecture")
            assert alice.room.you.role == "observer"


async def test_every_admin_api_operation_is_documented() -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        admin = node.node.side_port._admin
        assert admin is not None
        page = (DOCS / "admin.md").read_text("utf-8")
        for each in admin._api.operations:
            assert each.path.replace("/v1/rooms/{room}/unlock", "…/unlock") in page, each.path
