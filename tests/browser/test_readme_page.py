"""The README's call in a web page, with the nodes that the README's commands start."""

import re
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.async_api import Page, expect

from harness.browsers.browser import join_link
from harness.browsers.meeting_page import Meeting, join_as_two_people, wait_for_mutual_video
from harness.programs.manual import GATEWAY, code_blocks
from harness.programs.readme import WITHOUT_BUILDS, commands, terminal

MAKE_RUN = f"{commands()[0]} {WITHOUT_BUILDS}"


def write_html_example(path: Path, node: dict[str, str]) -> None:
    (html,) = code_blocks("README.md", "html")
    for shown, actual in {GATEWAY: "gateway", "http://127.0.0.1:7881": "http", "CODE": "code"}.items():
        html = html.replace(shown, node[actual])
    path.write_text(html)


async def test_two_guests_see_each_other_on_the_html_example_of_the_readme(meeting: Meeting, tmp_path: Path) -> None:
    with terminal(tmp_path / "state") as node_terminal, terminal(tmp_path / "state", tmp_path) as server_terminal:
        write_html_example(tmp_path / "index.html", node_terminal.start_dev_node(MAKE_RUN))
        server_terminal.enter(f"{sys.executable} -u -m http.server --bind 127.0.0.1 0")
        (port,) = re.findall(r"port (\d+)", server_terminal.read_until("Serving"))
        await join_as_two_people(meeting, f"http://localhost:{port}/")


@pytest.mark.soak
async def test_html_example_of_the_readme_names_the_remedy_for_a_local_file(meeting: Meeting, tmp_path: Path) -> None:
    with terminal(tmp_path / "state") as node_terminal:
        write_html_example(tmp_path / "index.html", node_terminal.start_dev_node(MAKE_RUN))
        guest = await meeting.open((tmp_path / "index.html").as_uri())
        await guest.page.get_by_label("Your name").fill("anna")
        await guest.page.get_by_role("button", name="Join").click()
        await expect(guest.page.get_by_text("serve it from localhost")).to_be_visible()


@pytest.mark.soak
async def test_meeting_page_and_console_show_that_the_call_survives_the_killed_node(
    meeting: Meeting, tmp_path: Path
) -> None:
    join, _, kill, _ = commands("Kill a node during a call")
    with terminal(tmp_path) as first_terminal, terminal(tmp_path) as second_terminal:
        first = first_terminal.start_dev_node(MAKE_RUN)
        second = second_terminal.start_dev_node(join.replace("127.0.0.1:7882", first["gossip"]))
        alice = await meeting.open(join_link(second["http"], second["alice"], "demo", "node", True), "alice")
        await expect(alice.page.locator("#server")).to_have_text(f"Server {urlsplit(second['gateway']).netloc}")
        bob = await meeting.open(join_link(first["http"], first["bob"], "demo", "node", True), "bob")
        await wait_for_mutual_video(alice, bob)
        console = (await meeting.open(f"{first['http']}/console")).page
        await console.get_by_label("Admin token").fill(first["admin_token"])
        await console.keyboard.press("Enter")
        await expect(console.locator("#room-list")).to_contain_text("dev-2")

        second_terminal.run(f"{kill}; wait $! || true")
        survivor = urlsplit(first["gateway"]).netloc
        await expect(alice.page.locator("#notice")).to_contain_text(re.compile(rf"moved .*{survivor}.* took .*second"))
        await expect(alice.page.locator("#server")).to_have_text(f"Server {survivor}")
        assert "moved" not in await bob.page.inner_text("#notice")
        await wait_for_mutual_video(alice, bob)
        await expect(console.locator("#rooms-empty")).to_contain_text("No answer from dev-2")
        await expect(console.locator("#node-rows")).to_contain_text("unreachable")
        second_terminal.run(".venv/bin/palaver force-leave dev-2")  # saves the wait until gossip declares the death
        await expect_dead_node_and_surviving_room(console)


async def expect_dead_node_and_surviving_room(console: Page) -> None:
    row = console.locator("#node-rows tr", has_text="dev-2")
    await expect(row.locator("td:not(.unknown)")).to_have_text(["dead", "local"])
    await expect(console.locator("#troubles li", has_text="dead")).to_contain_text("dev-2")
    await expect(console.locator("#rooms-empty")).to_be_hidden()
    await console.click("#room-list a")
    await expect(console.locator("#events-note")).to_contain_text("as after a takeover")
    await expect(console.locator("#moment")).to_be_hidden()
