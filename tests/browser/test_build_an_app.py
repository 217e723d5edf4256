"""The tutorial docs/build-an-app.md: its commands, its files, and two participants who use the resulting app."""

import asyncio
import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
from playwright.async_api import expect

from harness.browsers.meeting_page import BOTH_PLAY, Meeting, join_as_two_people
from harness.networks.namespaces import machine_network
from harness.networks.ports import free_port
from harness.programs.manual import GATEWAY, ROOT, code_blocks
from harness.programs.npm import needs_npm, repository, run
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.server import read_token

pytestmark = needs_npm

SIDE_PORT, PORT = "http://127.0.0.1:7881", "8000"
VITE = ROOT / "tests/harness/vite"
ANY_PORTS = "--port 0 --http-port 0 --gossip-port 0 --state-dir state --json"


def shown(section: str, language: str) -> list[str]:
    return code_blocks("docs/build-an-app.md", language, section)


@contextmanager
def running(command: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """A line of the guide, in a terminal of its own."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    process = subprocess.Popen(
        ["bash", "-c", f"exec {command}"],
        cwd=folder,
        env={**os.environ, "PATH": path, "PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        yield process
    finally:
        process.terminate()
        process.communicate(timeout=TIMEOUT_SECONDS)


class Calls(NamedTuple):
    """The folder of the guide, with its node and its server running."""

    folder: Path
    url: str
    places: dict[str, str]
    """Address in the guide → the one that is free here."""

    def write(self, name: str, text: str) -> None:
        for known, free in self.places.items():
            text = text.replace(known, free)
        (self.folder / name).write_text(text, "utf-8")


@pytest.fixture(scope="module")
def calls(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Calls]:
    home = tmp_path_factory.mktemp("home")
    (home / "palaver").symlink_to(ROOT)
    prepare, node, server = shown("The server", "sh")
    run("bash", "-ec", prepare, cwd=home)
    folder, port = home / "calls", str(free_port())
    with running(f"{node.strip()} {ANY_PORTS}", folder) as dev:
        assert dev.stdout is not None
        banner = json.loads(dev.stdout.readline())
        calls = Calls(folder, "", {GATEWAY: banner["gateway"], SIDE_PORT: banner["http"], PORT: port})
        calls.write("server.py", *shown("The server", "python"))
        with running(server.strip(), folder) as app:
            assert app.stdout is not None
            yield calls._replace(url=app.stdout.readline().strip())


def with_locked_versions(commands: str) -> str:
    """Return the guide's commands for npm, changed to install the locked release of each major version that they name."""
    packages = json.loads((VITE / "package-lock.json").read_text())["packages"]
    for name, major in packages[""]["dependencies"].items():
        assert f" {name}@{major} " in commands
        commands = commands.replace(f" {name}@{major} ", f" {name}@{packages[f'node_modules/{name}']['version']} ")
    return commands.replace("npm install", f"cp {shlex.quote(str(VITE))}/package*.json . && npm install")


def build(calls: Calls, code: str) -> None:
    """Build a component of the guide for `/react/`."""
    install, vite = shown("In React", "sh")
    if not (calls.folder / "app").exists():
        with machine_network():
            run("bash", "-ec", with_locked_versions(install), cwd=calls.folder)
    calls.write("app/index.html", *shown("In React", "html"))
    calls.write("app/call.jsx", code)
    run("bash", "-ec", vite, cwd=calls.folder / "app")


async def test_plain_javascript_tutorial_app_carries_video_and_chat(meeting: Meeting, calls: Calls) -> None:
    run("bash", "-ec", *shown("Without a framework", "sh"), cwd=calls.folder)
    calls.write("page/index.html", *shown("Without a framework", "html"))
    calls.write("page/app.js", *shown("Without a framework", "js"))
    anna, ben = await join_as_two_people(meeting, calls.url)
    await anna.get_by_label("Message").fill("Hello, Ben")
    await anna.get_by_role("button", name="Send").click()
    await expect(ben.locator("#talk")).to_contain_text("anna: Hello, Ben")


async def test_two_people_with_the_same_name_stay_in_the_call(meeting: Meeting, calls: Calls) -> None:
    calls.write("page/call.html", *shown("An embedded call", "html"))
    keys = {"app": (calls.folder / "secret").read_text()}
    for page in await join_as_two_people(meeting, f"{calls.url}/call.html", "anna", "anna"):
        call = page.locator("palaver-call")
        own = await call.evaluate("call => call.client.you.identity")
        url = await call.get_attribute("token-url")
        token = await page.request.get(f"{calls.url}{url}&name=anna")  # as for a reconnect
        assert read_token(await token.text(), keys)["sub"] == own


@pytest.mark.soak  # the next example is a call in React, and test_react.py has this component
async def test_the_react_component_provides_a_complete_call(meeting: Meeting, calls: Calls) -> None:
    build(calls, *shown("In React", "jsx"))
    anna, ben = await join_as_two_people(meeting, f"{calls.url}/react/")
    await anna.get_by_role("button", name="Leave").click()
    await expect(ben.locator("palaver-tile", has_text="anna")).to_have_count(0)


@pytest.mark.soak  # test_lobby.py admits a waiting guest
async def test_the_waiting_room_example_admits_a_guest(meeting: Meeting, calls: Calls) -> None:
    build(calls, *shown("A waiting room", "jsx"))
    links = "\n".join(shown("A waiting room", "sh")).replace("http://localhost:8000", calls.url)
    palaver = f"export PATH={Path(sys.executable).parent}:$PATH PALAVER_STATE_DIR=state"
    invitation, own = run("bash", "-ec", f"{palaver}\n{links}", cwd=calls.folder).split()
    guest, host = [(await meeting.open(link)).page for link in (invitation, own)]
    for page, name in ((guest, "Gina"), (host, "Hugo")):
        await page.get_by_label("Your name").fill(name)
        await page.get_by_role("button", name="Enter").click()
    await expect(guest.get_by_role("status")).to_contain_text("Please wait")
    await host.get_by_label("Message").fill("Come in")
    await host.get_by_role("button", name="Send").click()
    await expect(host.get_by_text("Hugo: Come in")).to_be_visible()
    await host.get_by_text("Gina is waiting").get_by_role("button", name="Let in").click()
    for page in (guest, host):
        await page.wait_for_function(BOTH_PLAY, timeout=TIMEOUT_SECONDS * 1000)
    await expect(guest.get_by_text("Hugo: Come in")).to_be_visible()
    await expect(host.get_by_text("is waiting")).to_have_count(0)


@pytest.mark.soak
async def test_the_custom_layout_example_shows_names_and_mute_state(
    meeting: Meeting, calls: Calls, tmp_path: Path
) -> None:
    (code,) = shown("A look of your own", "jsx")
    assert len(code.splitlines()) <= 20
    build(calls, code)
    anna, ben = await join_as_two_people(meeting, f"{calls.url}/react/")
    theirs = ben.locator("palaver-tile", has_text="anna")
    await expect(theirs.get_by_text("muted")).to_be_hidden()
    await anna.get_by_role("button", name="Mute").click()
    await expect(theirs.get_by_text("muted")).to_be_visible()
    await anna.get_by_role("button", name="Unmute").click()
    await expect(theirs.get_by_text("muted")).to_be_hidden()
    first = [each.read_text() for each in (calls.folder / "page/react/assets").iterdir()]
    with machine_network():
        run("npm", "install", "--allow-git=root", f"git+file://{repository(tmp_path)}", cwd=calls.folder / "app")
    build(calls, code)
    assert [each.read_text() for each in (calls.folder / "page/react/assets").iterdir()] == first


RENEWED = """
import { useState } from "react";
import { createRoot } from "react-dom/client";
import { useCall } from "palaver-rtc/react";

function Call() {
  const [token, setToken] = useState("");
  const { state, you } = useCall({ url: "ws://127.0.0.1:7880/v1", room: "garden", token });
  const renew = () => fetch("/token?name=ada").then((answer) => answer.text()).then(setToken);
  return <main>
    <button onClick={renew}>Renew</button> <p role="status">{state}</p> <p id="peer">{you?.peer}</p> <p id="token">{token}</p>
  </main>;
}
createRoot(document.getElementById("root")).render(<Call />);
"""


@pytest.mark.soak  # test_react.py renews a token, too
async def test_a_renewed_token_keeps_the_session_of_the_react_call(meeting: Meeting, calls: Calls) -> None:
    build(calls, RENEWED)
    page = (await meeting.open(f"{calls.url}/react/")).page
    renew, token, peer = (page.get_by_role("button", name="Renew"), page.locator("#token"), page.locator("#peer"))
    await renew.click()
    await expect(peer).not_to_be_empty()
    first, identity = await token.inner_text(), await peer.inner_text()
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while await token.inner_text() == first:  # tokens of one second are the same
            async with page.expect_response("**/token*"):
                await renew.click()
    await expect(page.get_by_role("status")).to_have_text("joined")
    await expect(peer).to_have_text(identity)


async def test_the_embedded_call_element_shows_names_and_working_buttons(meeting: Meeting, calls: Calls) -> None:
    calls.write("page/call.html", *shown("An embedded call", "html"))
    # The people of earlier tests keep their seats in this room for the grace period, so this name is new.
    anna, ben = await join_as_two_people(meeting, f"{calls.url}/call.html", "annika", "ben")
    theirs = ben.locator("palaver-tile", has_text="annika")
    microphone = anna.get_by_role("button", name="Microphone")
    await expect(microphone).to_have_attribute("aria-pressed", "true")
    await microphone.click()
    await expect(theirs.get_by_text("muted")).to_be_visible()
    await anna.get_by_role("button", name="Leave").click()
    await expect(theirs).to_have_count(0)
    await expect(anna.get_by_role("button", name="Join")).to_be_visible()
