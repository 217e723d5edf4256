"""The README's call in a web page, with the nodes that the README's commands start."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from harness.browsers.browser import join_link
from harness.browsers.meeting_page import Meeting, join_as_two_people, wait_for_mutual_video
from harness.programs.manual import GATEWAY, code_blocks
from harness.programs.readme import WITHOUT_BUILDS, commands, terminal

MAKE_RUN = f"{commands()[0]} {WITHOUT_BUILDS}"


async def test_two_guests_see_each_other_on_the_html_example_of_the_readme(meeting: Meeting, tmp_path: Path) -> None:
    (html,) = code_blocks("README.md", "html")
    with terminal(tmp_path / "state") as node_terminal, terminal(tmp_path / "state", tmp_path) as server_terminal:
        node = node_terminal.start_dev_node(MAKE_RUN)
        for shown, actual in {GATEWAY: "gateway", "http://127.0.0.1:7881": "http", "CODE": "code"}.items():
            html = html.replace(shown, node[actual])
        (tmp_path / "index.html").write_text(html)
        server_terminal.enter(f"{sys.executable} -u -m http.server --bind 127.0.0.1 0")
        (port,) = re.findall(r"port (\d+)", server_terminal.read_until("Serving"))
        await join_as_two_people(meeting, f"http://localhost:{port}/")


@pytest.mark.release
async def test_the_meeting_pages_keep_their_call_when_the_second_node_is_killed(
    meeting: Meeting, tmp_path: Path
) -> None:
    join, _, kill = commands("Kill a node during a call")
    with terminal(tmp_path) as first_terminal, terminal(tmp_path) as second_terminal:
        first = first_terminal.start_dev_node(MAKE_RUN)
        second = second_terminal.start_dev_node(join.replace("127.0.0.1:7882", first["gossip"]))
        people = [
            await meeting.open(join_link(node["http"], node[name], "demo", "node", True), name)
            for name, node in (("alice", second), ("bob", first))
        ]
        await wait_for_mutual_video(*people)
        second_terminal.run(f"{kill}; wait $! || true")
        await wait_for_mutual_video(*people)
