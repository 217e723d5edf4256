"""`palaver dev --lan`: participants on the local network join by the printed links."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.browsers.browser import Participant
from harness.browsers.meeting_page import Meeting
from harness.processes.process import dev_node

NETWORK = "127.0.0.2"
"""Stands for the machine's address on its network: nothing of the node but what is for the network listens there."""


@pytest.fixture
def welcome(tmp_path: Path) -> Iterator[dict[str, Any]]:
    with dev_node(tmp_path, "--lan", "--set", f"http.host={NETWORK}") as said:
        yield said


async def test_dev_server_participants_on_the_lan_join_by_the_full_and_the_short_url(
    meeting: Meeting, welcome: dict[str, Any]
) -> None:
    alice, bob = welcome["participants"]
    page = welcome["http"]
    assert page.startswith(f"https://{NETWORK}:")
    assert welcome["gateway"] == page.replace("https", "wss") + "/v1"
    assert len(bob["short"]) < 53, "as much as a code of 29 by 29 holds"

    async def join(person: Participant) -> None:
        await person.page.click("#join")
        await person.page.wait_for_selector("body[data-view=call]")

    one = await meeting.open(alice["link"], "alice", ignore_https_errors=True)
    other = await meeting.open(bob["short"], "bob", ignore_https_errors=True)
    await join(one)
    await join(other)
    for each in (one, other):
        await each.wait_until_connected(2)
    await one.wait_for_video("bob")
    assert one.problems == other.problems == []
