"""A call between pages at different nodes continues when nodes are killed, and each page shows its connection state."""

import asyncio
import signal
from pathlib import Path

import pytest

from harness.browsers.browser import BrowserClient, Participant, join_link
from harness.browsers.meeting_page import ROOM, Meeting, wait_for_mutual_video
from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.processes.process import serving_process
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.client import connect

FLAGS = (
    *("--set", "http.demo=true", "--set", "gateway.origins=http://127.0.0.1:*"),
    *("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1"),
)
LISTENING = """{
    globalThis.words = [];
    addEventListener("DOMContentLoaded", () => new MutationObserver(() => {
        for (const { textContent } of document.querySelectorAll("#state, .tile .note"))
            if (textContent && !words.includes(textContent)) words.push(textContent);
    }).observe(document.body, { subtree: true, childList: true, characterData: true }));
}"""
"""Keeps what the page says of its connections, however short."""
RECORD_DURATIONS = """{
    const connections = [];
    globalThis.RTCPeerConnection = class extends RTCPeerConnection {
        constructor(...options) {
            super(...options);
            connections.push(this);
        }
    };
    globalThis.durations = [];
    addEventListener("DOMContentLoaded", () => new MutationObserver((changes) => {
        const states = new Set(connections.map((pc) => pc.connectionState).filter((state) => state !== "closed"));
        for (const { textContent } of changes.flatMap(({ addedNodes }) => [...addedNodes]))
            if (textContent.includes("took")) durations.push([...states]);
    }).observe(document.querySelector("#notice"), { childList: true }));
}"""
"""Records the states of the open peer connections whenever a notice shows the duration of a move, however briefly."""
RECORD_MESSAGES = """{
    globalThis.messages = [];
    globalThis.WebSocket = class extends WebSocket {
        constructor(...options) {
            super(...options);
            this.addEventListener("message", ({ data }) => messages.push(String(data)));
        }
    };
}"""
WAIT_FOR_MESSAGE = """async (text) => {
    while (!messages.some((message) => message.includes(text))) await new Promise((resolve) => setTimeout(resolve, 50));
}"""


def link(node: ClusterNode, identity: str, mode: str = "node") -> str:
    return join_link(node.http, node.running.token(identity), ROOM, mode)


async def says(person: Participant, *lines: str) -> set[str]:
    """Waits until the page has said all of that since the last time. Returns what it has said."""
    said: set[str] = set()
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while not said.issuperset(lines):
            said.update(await person.page.evaluate("words.splice(0)"))
    return said


@pytest.mark.soak  # test_production_page.py kills a node during calls of browsers
@pytest.mark.measured_gaps
async def test_a_call_survives_killed_nodes_and_only_their_own_clients_reconnect(
    meeting: Meeting, tmp_path: Path
) -> None:
    with process_cluster(tmp_path, "abc", *FLAGS) as cluster:
        somewhere = cluster.nodes["a"].running
        async with connect(somewhere.url, somewhere.token("visitor")) as visitor:
            await visitor.join(ROOM)
            (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
            first, second = (each for each in cluster.nodes.values() if each is not owner)
            anna = await meeting.open(link(first, "anna"), "anna", [LISTENING, RECORD_DURATIONS])
            ben = await meeting.open(link(second, "ben"), "ben", [LISTENING])
            people = anna, ben
            await visitor.leave()
            await wait_for_mutual_video(*people)
            for one in people:
                await one.page.evaluate("words.splice(0)")
            owner.running.kill()  # which only decides the room
            await asyncio.to_thread(poll_until, lambda: cluster.owners(ROOM))
            await wait_for_mutual_video(*people)
            for one in people:
                assert {*await one.page.evaluate("words.splice(0)")} <= {"Connected"}, "as all the time"
            await asyncio.to_thread(poll_until, lambda: successor(cluster))
            first.process.kill()  # which carries the pictures, too: anna came first
            await says(anna, "Reconnecting…", "Reconnecting media…", "Connected")
            await anna.page.locator(".notice", has_text="Reconnecting took").wait_for()
            assert "Reconnecting…" not in await says(ben, "Reconnecting media…")
            await wait_for_mutual_video(*people)
            await asyncio.gather(anna.wait_for_audio("ben"), ben.wait_for_audio("anna"))
            assert await anna.page.evaluate("durations") == [["connected"]], "one time, after the media are back"


@pytest.mark.soak
@pytest.mark.parametrize("mode", ["node", "p2p"])
async def test_meeting_page_shows_the_duration_of_a_move_that_interrupts_no_media(
    meeting: Meeting, tmp_path: Path, mode: str
) -> None:
    with process_cluster(tmp_path, "ab", *FLAGS) as cluster:
        anna = await meeting.open(link(cluster.nodes["a"], "anna", mode), "anna")
        await anna.page.locator("#state[data-state=joined]").wait_for(state="attached")
        # Without a media node of its own, ben's node forwards none of his packets.
        signaling_only = await asyncio.to_thread(cluster.start, "c", "--set", "media.embedded=false")
        ben = await meeting.open(link(signaling_only, "ben", mode), "ben", [LISTENING, RECORD_DURATIONS])
        await wait_for_mutual_video(anna, ben)
        await ben.page.evaluate("words.splice(0)")
        signaling_only.process.kill()
        await ben.page.locator(".notice", has_text="Reconnecting took").wait_for()
        await wait_for_mutual_video(anna, ben)
        assert "Reconnecting media…" not in await says(ben, "Reconnecting…", "Connected")
        assert await ben.page.evaluate("durations") == [["connected"]]


@pytest.mark.soak
async def test_meeting_page_reports_a_move_from_a_frozen_node_without_a_duration(
    meeting: Meeting, tmp_path: Path
) -> None:
    with process_cluster(tmp_path, "ab", *FLAGS) as cluster:
        anna = await meeting.open(link(cluster.nodes["a"], "anna"), "anna")
        await anna.wait_until_connected(1)
        ben = await meeting.open(link(cluster.nodes["b"], "ben"), "ben")
        await wait_for_mutual_video(anna, ben)
        cluster.nodes["b"].process.send_signal(signal.SIGSTOP)
        try:
            assert "took" not in await ben.page.locator(".notice", has_text="has moved").inner_text()
        finally:
            cluster.nodes["b"].process.kill()


@pytest.mark.soak  # test_production_page.py moves calls between nodes
async def test_call_moves_to_a_node_that_started_after_the_pages_were_loaded(meeting: Meeting, tmp_path: Path) -> None:
    with process_cluster(tmp_path, "a", *FLAGS) as cluster:
        first = cluster.nodes["a"]
        anna = await meeting.open(link(first, "anna"), "anna", [RECORD_MESSAGES])
        gateway_page = first.running.url.replace("ws:", "http:").removesuffix("/v1")
        ben = await meeting.open(join_link(gateway_page, first.running.token("ben"), ROOM), "ben", [RECORD_MESSAGES])
        await wait_for_mutual_video(anna, ben)
        second = await asyncio.to_thread(cluster.start, "b")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            for person in (anna, ben):
                await person.page.evaluate(WAIT_FOR_MESSAGE, second.running.url)
        await asyncio.to_thread(poll_until, lambda: successor(cluster))

        first.process.kill()
        for person in (anna, ben):
            await person.page.locator(".notice", has_text="has moved").wait_for()
        await wait_for_mutual_video(anna, ben)
        await asyncio.gather(anna.wait_for_audio("ben"), ben.wait_for_audio("anna"))


def successor(cluster: ProcessCluster) -> str | None:
    """The node that has a copy of the room by now."""
    (owner,) = cluster.owners(ROOM)
    return owner.get(f"/v1/rooms/{ROOM}").get("successor")


@pytest.mark.soak  # test_workers.py joins through every worker
async def test_a_browser_joins_rooms_of_every_worker_process_through_their_shared_port(
    meeting: Meeting, tmp_path: Path
) -> None:
    more = ("--workers", "2", "--set", "http.demo=true", "--set", "gateway.origins=*")
    with serving_process(tmp_path, "", *more) as node:
        page = (await meeting.open(node.http)).page
        # Which worker takes a client and which has a room is chance, and nobody notices.
        for room in (f"room-{number}" for number in range(8)):
            pair = [await BrowserClient.join(page, node.url, node.token(f"{room}-{n}"), room) for n in range(2)]
            assert (await pair[1].call("roomInfo", {}))["counts"]["peers"] == 2
            assert {await each.evaluate("client.url") for each in pair} == {node.url}
