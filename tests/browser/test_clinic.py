"""The manual's clinic under `palaver serve --app`: a consent from a page survives the loss of the room's owner."""

import asyncio
from pathlib import Path

from harness.browsers.browser import BrowserClient
from harness.browsers.meeting_page import Meeting
from harness.processes.cluster import process_cluster
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until

CLINIC = Path(__file__).parents[2] / "examples" / "clinic"
FLAGS = ("--app", "clinic:clinic", "--set", "http.demo=true", "--set", "gateway.origins=http://127.0.0.1:*")
ROOM = "visit-1"


async def test_a_consent_survives_the_kill_of_the_owner(meeting: Meeting, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(CLINIC)
    with process_cluster(tmp_path, "abc", *FLAGS) as cluster:
        cluster.nodes["a"].post(f"/v1/rooms/{ROOM}/open", {"waitS": 600})
        (owner,) = await asyncio.to_thread(poll_until, lambda: cluster.owners(ROOM))
        await asyncio.to_thread(poll_until, lambda: owner.get(f"/v1/rooms/{ROOM}").get("successor"))
        home, other = (node.running for node in cluster.nodes.values() if node is not owner)
        page = (await meeting.open(home.http)).page
        patient = await BrowserClient.join(page, home.url, home.token("ada"), ROOM)
        stranger = await BrowserClient.load(page, other.url)
        refusal = await stranger.call_method("join", {"room": ROOM, "token": other.token("mallory")})
        assert refusal["reason"] == "forbidden" and "no appointment" in refusal["message"]

        assert await patient.call("app.consent", {"purpose": "recording"}) == {"ada.recording": True}
        owner.running.kill()
        second = await patient.call("app.consent", {"purpose": "treatment", "given": False}, TIMEOUT_SECONDS * 1000)
        assert second == {"ada.recording": True, "ada.treatment": False}

        doctor = await BrowserClient.join(page, other.url, other.token("dr-lee"), ROOM)
        assert await doctor.evaluate("client.you.role") == "moderator"
