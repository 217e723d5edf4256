"""The meeting page at the gateway's port, without the side port and without a proxy."""

from pathlib import Path

import trustme

from harness.browsers.browser import join_link
from harness.browsers.meeting_page import ROOM, Meeting
from harness.processes.node import running_node
from harness.services.tls import certificate


async def test_page_from_the_gateway_joins_a_room_and_also_renders_with_status_503(
    meeting: Meeting, tmp_path: Path
) -> None:
    gateway = {"origins": (), **certificate(tmp_path, trustme.CA())}
    node = await meeting.enter_context(running_node(demo=True, gateway=gateway, media={"embedded": False}))
    site = f"https://127.0.0.1:{node.node.gateway.address[1]}"
    anna = await meeting.open(join_link(site, node.token("anna"), ROOM, "p2p"), "anna", ignore_https_errors=True)
    await anna.wait_until_connected(1)
    assert await anna.page.evaluate("import('/palaver-element.js').then(() => !!customElements.get('palaver-call'))")
    assert anna.problems == []

    node.node.gateway.table.is_ready = lambda: False
    response = await anna.page.goto(f"{site}/?again")
    assert response.status == 503
    await anna.page.locator("#join").wait_for()
