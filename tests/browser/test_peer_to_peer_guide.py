"""The programs of docs/peer-to-peer.md and docs/coming-from-peerjs.md, as static pages of another origin at `palaver dev`."""

import asyncio
import random
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from playwright.async_api import Page, expect
from yarl import URL

from harness.apps.web_app import serve_application
from harness.browsers.browser import KEPT, Participant
from harness.browsers.meeting_page import Meeting
from harness.processes.node import running_node
from harness.processes.process import dev_node
from harness.programs.manual import GATEWAY, ROOT, code_blocks, run_example, wait_for_line
from harness.programs.npm import CLIENT, installed, needs_npm, run
from harness.suite.waiting import TIMEOUT_SECONDS

EXAMPLES = ROOT / "examples/peer-to-peer"
LIBRARIES = ROOT / "tests/harness/peer_libraries"
FILE = random.Random(1).randbytes(3_000_001)
"""Content that exceeds a channel's window, and ends in a partial slice."""
HOLD_TRANSFER = """
    const { promise, resolve: release } = Promise.withResolvers(), { arrayBuffer } = Blob.prototype;
    let reads = 0;
    Blob.prototype.arrayBuffer = async function () { return ++reads > 4 && await promise, arrayBuffer.call(this); };
    Object.assign(globalThis, { client, files, release });"""
"""Addition to the script of files.html that stalls the reading of a file after its first slices, until `release()`."""

Node = dict[str, Any]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with dev_node(tmp_path_factory.mktemp("dev"), "--set", "media.port=0") as information:
        yield information


async def serve(meeting: Meeting, node: Node, html: str, script: str = "") -> str:
    """Serve a page and its script with the node's port in place of the default one, and return the page's URL."""

    async def respond(request: web.Request) -> web.Response:
        text, kind = (script, "text/javascript") if request.path == "/page.js" else (html, "text/html")
        return web.Response(text=re.sub(r"\b7880\b", str(URL(node["gateway"]).port), text), content_type=kind)

    return await meeting.enter_context(serve_application(web.get("/{name:.*}", respond)))


async def open_example(meeting: Meeting, node: Node, name: str) -> Participant:
    """Open an example page, and wait until the page has put a room code into its address."""
    visitor = await meeting.open(await serve(meeting, node, (EXAMPLES / name).read_text("utf-8")))
    await expect(visitor.page.locator("output")).to_have_text("(joined)")
    return visitor


async def serve_bundled(meeting: Meeting, node: Node, module: str, folder: Path) -> str:
    """Serve a page that runs a module with its npm packages, and return the page's URL."""
    (folder / "node_modules").symlink_to(installed("", LIBRARIES))
    (folder / "page.js").write_text(module, "utf-8")
    flags = "--bundle", "--format=esm", f"--alias:palaver-rtc={CLIENT / 'dist/index.js'}"
    script = await asyncio.to_thread(run, installed(".bin/esbuild"), "page.js", *flags, cwd=folder)
    return await serve(meeting, node, '<!doctype html><body><script type="module" src="page.js"></script>', script)


async def take_coin(page: Page, score: int) -> None:
    await page.locator("#coin").hover(force=True)
    await expect(page.locator("#me")).to_have_text(str(score))


async def choose_file(page: Page, path: Path, content: bytes) -> None:
    await asyncio.to_thread(path.write_bytes, content)
    await expect(page.get_by_label("File to send")).to_be_enabled()
    await page.get_by_label("File to send").set_input_files(path)


async def test_static_page_of_ten_lines_exchanges_messages_on_a_data_channel(meeting: Meeting, node: Node) -> None:
    html = (EXAMPLES / "hello.html").read_text("utf-8")
    assert len(html.splitlines()) <= 10
    url = await serve(meeting, node, html)
    pages = [(await meeting.open(url)).page for _ in range(2)]
    for page in pages:
        await expect(page.locator("body")).to_have_text(re.compile(r"^Hello from \S+! $"))
    assert await pages[0].inner_text("body") != await pages[1].inner_text("body")


async def test_players_of_the_game_see_the_same_positions_scores_and_coin(meeting: Meeting, node: Node) -> None:
    anna = await open_example(meeting, node, "game.html")
    await expect(anna.page.locator("#coin")).to_have_attribute("transform", "translate(10 10)")
    await take_coin(anna.page, 1)

    ben = await meeting.open(anna.page.url)
    anna_at_ben, ben_at_anna = (player.page.locator("g:not(#me)") for player in (ben, anna))
    await expect(anna_at_ben).to_have_text("1")
    await expect(ben.page.locator("#coin")).to_have_attribute("transform", "translate(47 33)")
    await take_coin(ben.page, 1)
    await expect(ben_at_anna).to_have_text("1")
    await expect(ben_at_anna).to_have_attribute("transform", await ben.page.get_attribute("#me", "transform") or "")
    await expect(anna.page.locator("#coin")).to_have_attribute("transform", "translate(84 16)")
    assert anna.problems == ben.problems == []

    await ben.page.goto("about:blank")
    await expect(ben_at_anna).to_have_count(0)


@pytest.mark.soak  # test_channels_with_python.py sends files
async def test_files_arrive_intact_at_a_page_and_at_python(meeting: Meeting, node: Node, tmp_path: Path) -> None:
    anna = await open_example(meeting, node, "files.html")
    program, code = (EXAMPLES / "receive_file.py").read_text("utf-8"), URL(anna.page.url).fragment
    async with run_example(program, code, folder=tmp_path, places={GATEWAY: node["gateway"]}) as receiver:
        await choose_file(anna.page, tmp_path / "photo.raw", FILE)
        assert "100%" in await wait_for_line("saved received-photo.raw", receiver)
        assert await asyncio.wait_for(receiver.wait(), TIMEOUT_SECONDS) == 0
    assert (tmp_path / "received-photo.raw").read_bytes() == FILE
    await expect(anna.page.get_by_role("listitem")).to_have_text("photo.raw sent")
    await expect(anna.page.get_by_label("File to send")).to_be_disabled()

    ben = await meeting.open(anna.page.url)
    for name, content in ("<b>.raw", FILE), ("empty", b""):
        await choose_file(anna.page, tmp_path / name, content)
        async with ben.page.expect_download() as download:
            await ben.page.get_by_role("link", name=name).click()
        assert (await (await download.value).path()).read_bytes() == content
    assert await ben.page.locator("progress").first.evaluate("(bar) => bar.position") == 1
    assert anna.problems == ben.problems == []


@pytest.mark.soak
async def test_file_transfer_continues_through_a_restart_of_the_only_node(meeting: Meeting, tmp_path: Path) -> None:
    async with running_node(anonymous={"origins": ("*",)}) as first:
        node, settings = {"gateway": first.url}, first.settings
        html = (EXAMPLES / "files.html").read_text("utf-8").replace("</script>", HOLD_TRANSFER + "</script>")
        anna = await meeting.open(await serve(meeting, node, html) + "#garden")
        program, code = (EXAMPLES / "receive_file.py").read_text("utf-8"), URL(anna.page.url).fragment
        receiver = await meeting.enter_context(run_example(program, code, folder=tmp_path, places={GATEWAY: first.url}))
        ben = await meeting.open(anna.page.url)
        await anna.page.wait_for_function("globalThis.files?.peers.length === 2")
        await choose_file(anna.page, tmp_path / "film.raw", FILE)
        await ben.page.wait_for_function("document.querySelector('progress')?.value > 0")
    await meeting.enter_context(running_node(settings))
    await anna.page.wait_for_function("client.peers.size === 2 && files.peers.every((id) => !client.peers.has(id))")
    await expect(ben.page.locator("output")).to_have_text("(joined)")
    await anna.page.evaluate("release()")

    await expect(anna.page.get_by_role("listitem")).to_have_text("film.raw sent")
    assert await asyncio.wait_for(receiver.wait(), TIMEOUT_SECONDS) == 0
    async with ben.page.expect_download() as download:
        await ben.page.get_by_role("link", name="film.raw").click()
    assert (await (await download.value).path()).read_bytes() == (tmp_path / "received-film.raw").read_bytes() == FILE


@pytest.mark.soak
async def test_python_receiver_reports_a_file_whose_sender_has_left(
    meeting: Meeting, node: Node, tmp_path: Path
) -> None:
    anna = await open_example(meeting, node, "files.html")
    program, code = (EXAMPLES / "receive_file.py").read_text("utf-8"), URL(anna.page.url).fragment
    async with run_example(program, code, folder=tmp_path, places={GATEWAY: node["gateway"]}) as receiver:
        assert receiver.stdout is not None
        await choose_file(anna.page, tmp_path / "film.raw", FILE * 30)
        await asyncio.wait_for(receiver.stdout.readuntil(b"%"), TIMEOUT_SECONDS)
        await anna.page.goto("about:blank")
        _, errors = await asyncio.wait_for(receiver.communicate(), TIMEOUT_SECONDS)
    assert receiver.returncode == 1
    assert b"received-film.raw is incomplete" in errors


@needs_npm
@pytest.mark.soak
@pytest.mark.parametrize("name", ["simple-peer.js", "trystero.js"])
async def test_three_pages_greet_each_other_with_another_library(
    meeting: Meeting, node: Node, tmp_path: Path, name: str
) -> None:
    url = await serve_bundled(meeting, node, (EXAMPLES / name).read_text("utf-8"), tmp_path)
    visitors = [await meeting.open(url, scripts=[KEPT]) for _ in range(3)]
    for visitor in visitors:
        await expect(visitor.page.locator("body")).to_have_text(re.compile(r"^(Hello!){2}$"))
        assert await visitor.page.evaluate("kept.flatMap((one) => one.getConfiguration().iceServers)") == []
        assert visitor.problems == []


@needs_npm
@pytest.mark.soak
async def test_snippets_for_peerjs_and_y_webrtc_connect_and_reconnect(
    meeting: Meeting, node: Node, tmp_path: Path
) -> None:
    reconnecting, opening = code_blocks("docs/coming-from-peerjs.md", "js")
    module = f"""import {{ Peer }} from "peerjs";
        import {{ WebrtcProvider }} from "y-webrtc";
        import {{ Doc }} from "yjs";
        const doc = new Doc();
        {opening}{reconnecting}
        peer.on("connection", (connection) => connection.on("data", (text) => document.body.append(text)));
        Object.assign(window, {{ peer, doc }});"""
    url = await serve_bundled(meeting, node, module, tmp_path)
    anna, ben = [(await meeting.open(url)).page for _ in range(2)]
    for page in anna, ben:
        await page.wait_for_function("window.peer?.open")
    await anna.evaluate("doc.getText().insert(0, 'shared')")
    await ben.wait_for_function("doc.getText().toString() === 'shared'")

    anna_id = await anna.evaluate("peer.id")
    await anna.evaluate("peer.disconnect()")
    await anna.wait_for_function("peer.open")
    await ben.evaluate("(id) => { const to = peer.connect(id); to.on('open', () => to.send('Hello!')); }", anna_id)
    await expect(anna.locator("body")).to_have_text("Hello!")

    token = node["participants"][0]["token"]
    async with anna.expect_websocket(lambda socket: token in socket.url):
        await anna.evaluate("(token) => { peer.options.token = token; peer.disconnect(); }", token)
    await anna.wait_for_function("peer.open")
