"""A call in Chromium whose participants use media nodes in different regions.

`make bench-regions` measures the delay, and the traffic between the nodes.
"""

import asyncio
from pathlib import Path

import pytest

from harness.browsers.browser import KEPT, Participant, join_link
from harness.browsers.meeting_page import ROOM, Meeting, wait_for_mutual_video
from harness.browsers.shaped_call import CAMERA_LINES, video, wait_until_higher, wait_until_lower
from harness.processes.cluster import ClusterNode, process_cluster
from harness.rtc.video_measurements import NATIVE, joined_client
from harness.suite.waiting import poll_until

pytestmark = pytest.mark.measured_gaps

REGIONS = {"paris": "europe", "dublin": "europe", "ohio": "america"}
FLAGS = (*NATIVE, "--set", "http.demo=true", "--set", "gateway.origins=http://127.0.0.1:*")

# Video at the size that the page asks for. Audio is unprocessed, because echo cancellation starves a busy machine.
LARGE_CAMERA = """const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    const plain = { echoCancellation: false, noiseSuppression: false, autoGainControl: false };
    navigator.mediaDevices.getUserMedia = ({ video, audio }) => ask({ video, audio: audio && plain });"""
# Returns the ICE user name of each connection that is up. A failure, an ICE restart or a new connection changes the result.
_ICE_USERS = """() => kept.filter((pc) => pc.connectionState === "connected")
    .map((pc) => pc.localDescription.sdp.match(/ice-ufrag:(\\S+)/)[1])"""


async def join(meeting: Meeting, node: ClusterNode, identity: str, **options: str) -> Participant:
    return await meeting.open(join_link(node.http, node.running.token(identity), ROOM), identity, [KEPT], **options)


def media_nodes(node: ClusterNode) -> dict[str, str | None]:
    """Return the name of each participant's media node, by identity."""
    participants = node.get(f"/v1/rooms/{ROOM}/participants")["participants"]
    return {participant["identity"]: participant.get("mediaNode") for participant in participants}


@pytest.mark.soak  # test_media_across_nodes.py kills nodes of a call that spans them
async def test_simulcast_crosses_regions_and_a_killed_node_leaves_the_other_regions_connections_intact(
    meeting: Meeting, tmp_path: Path
) -> None:
    with process_cluster(tmp_path, "", *FLAGS) as cluster:

        def start(name: str) -> ClusterNode:
            return cluster.start(name, "--set", f"node.region={REGIONS[name]}")

        ohio = await asyncio.to_thread(start, "ohio")
        await asyncio.gather(asyncio.to_thread(start, "paris"), asyncio.to_thread(start, "dublin"))
        async with joined_client(ohio, "visitor"):  # places the room's owner in the region that stays up
            # Only a large camera has three layers. Chromium's pages share the camera at the size that the first page requests.
            anna = await join(meeting, cluster.nodes["paris"], "anna", camera=LARGE_CAMERA)
            await anna.wait_for_video("anna")
            ben = await join(meeting, ohio, "ben")
        await wait_for_mutual_video(anna, ben)
        await asyncio.gather(anna.wait_for_audio("ben"), ben.wait_for_audio("anna"))
        used = await asyncio.to_thread(media_nodes, ohio)
        assert {identity: REGIONS[name] for identity, name in used.items()} == {"anna": "europe", "ben": "america"}

        await ben.page.set_viewport_size({"width": 1280, "height": 900})
        await wait_until_higher(ben, video("anna"), CAMERA_LINES)
        await ben.page.set_viewport_size({"width": 400, "height": 320})
        await wait_until_lower(ben, video("anna"), CAMERA_LINES // 4)

        connections = await ben.page.evaluate(_ICE_USERS)
        assert connections
        cluster.nodes[used["anna"]].running.kill()
        await asyncio.to_thread(poll_until, lambda: media_nodes(ohio)["anna"] not in (None, used["anna"]))
        await wait_for_mutual_video(anna, ben)
        await asyncio.gather(anna.wait_for_audio("ben"), ben.wait_for_audio("anna"))
        assert await ben.page.evaluate(_ICE_USERS) == connections
        assert ben.problems == []
