"""A Python client whose host changes networks, like a robot that leaves Wi-Fi: its address is gone without notice to the node.

The client has to notice the change itself, because a dead connection only times out after 15 s or more.
`make bench-networks` measures how soon the video is back.
"""

from pathlib import Path

import pytest

from harness.clients.moving_client import ROBOT, VIEWER, Move, call_over_node, peer_to_peer_call
from harness.networks.host_network import needs_hosts
from harness.rtc.video_measurements import without_ice_timeout
from palaver.client import Client, Event
from palaver.client.media import MediaController

pytestmark = needs_hosts()


async def assert_move_is_noticed(client: Client, move: Move) -> None:
    attempts: list[Event] = []
    client.on("reconnecting", attempts.append)
    await move()
    assert "this host has changed networks" in attempts[0]["reason"]


@pytest.mark.parametrize("moving_host", [ROBOT, VIEWER], ids=["sender", "receiver"])
async def test_python_client_recovers_sfu_media_after_a_network_change_without_waiting_for_a_timeout(
    moving_host: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The client ignores connections that time out, so only its check after the resume can restore the media.
    monkeypatch.setattr(MediaController, "_restart_soon", lambda self, **reason: None)
    async with call_over_node(tmp_path, moving_host) as (client, move):
        await assert_move_is_noticed(client, move)


@without_ice_timeout
async def test_peer_to_peer_call_recovers_from_a_network_change_without_a_timeout(tmp_path: Path) -> None:
    async with peer_to_peer_call(tmp_path) as (client, move):
        await assert_move_is_noticed(client, move)
