"""The operator's console: its stream of events over real HTTP, and its page in Chromium."""

import asyncio
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from playwright.async_api import Browser, Page, Route, expect

from harness.browsers.console import console, node_of_an_operator
from harness.clients.agent_worker import agent_worker
from harness.clients.event_reader import event_stream
from harness.clients.operator import ADMIN_TOKEN, OPERATOR
from harness.clients.raw_client import CALL_EVENTS, join_publish_and_leave, joined_client
from harness.processes.command import palaver
from harness.processes.node import running_node
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from integration.cluster.test_cluster_admin_api import three_nodes
from integration.monitoring.test_refusal_log import tries
from palaver.admin import event_feed, web
from palaver.http.pages import CONSOLE_FILES
from palaver.protocol.methods.prepared import PrepareRoom
from palaver.protocol.methods.session import PeerInfo
from palaver.rooms.observer import RoomChangeEvent

# --- the stream


async def test_admin_event_stream_delivers_events_and_replays_missed_ones_after_reconnect() -> None:
    async with node_of_an_operator() as node:
        async with event_stream(node) as reader:
            await reader.wait_until_started()
            await join_publish_and_leave(node)
            told = await reader.read_events(6)
        assert [each.event for each in told] == CALL_EVENTS
        assert [each.data["seq"] for each in told] == [1, 2, 3, 4, 5, 6]
        assert told[1].data["participant"]["identity"] == "alice"
        await join_publish_and_leave(node, "attic", "bob")
        async with event_stream(node, last=told[3].id) as again:
            assert [each.event for each in await again.read_events(8)] == CALL_EVENTS[4:] + CALL_EVENTS
        async with event_stream(node, "room=attic", last=told[0].id) as choosy:
            assert {each.data["room"]["name"] for each in await choosy.read_events(6)} == {"attic"}


async def test_command_and_console_show_the_calls_of_earlier_meetings_after_a_restart(
    browser: Browser, tmp_path: Path
) -> None:
    markup = "<img src=x>[red]"
    for room, identity, report in (
        ("garden", "alice", {"lossDown": 0.5}),
        ("attic", "eve", {"lossUp": 0.5}),
        ("garden", "bob", {}),
    ):
        async with node_of_an_operator(state_dir=str(tmp_path)) as node, joined_client(node, identity, room) as client:
            await client.call("networkQuality", rttMs=30, browser=markup, **report)
    async with node_of_an_operator(state_dir=str(tmp_path)) as node, console(browser, node) as page:
        arguments = "rooms", "garden", "--history", "--url", node.http, "--admin-token", ADMIN_TOKEN
        _, *rows = (await asyncio.to_thread(palaver, *arguments)).splitlines()
        assert [row.split()[2:] for row in rows] == [
            f"alice 0 ▂ poor 50% receiving 30 ms - {markup}".split(),
            f"bob 0 █ good none 30 ms - {markup}".split(),
        ]
        assert (await node.ask("/v1/rooms/garden/log?quality=true&before=3")).status == 400
        await expect(page.locator("#rooms-empty")).to_contain_text("For earlier meetings")
        async with joined_client(node, "dora", "garden-party"):
            await page.fill("#search", "garden")
            await expect(page.locator("#room-list")).to_contain_text("garden-party")
            await page.get_by_role("link", name="What happened in").click()
        await expect(page.locator("#meetings table")).to_contain_text(["bob", "50% receiving"])
        await expect(page.locator("#meetings tbody th small")).to_contain_text([markup, markup])
        async with joined_client(node, "cleo", "garden") as client:
            await client.call("networkQuality", lossUp=0.2)
            await client.call("leave")
        await expect(page.locator("#meetings table")).to_contain_text(["20% sending", "bob", "alice"])


async def test_admin_event_stream_reports_missed_events_that_are_no_longer_buffered() -> None:
    async with node_of_an_operator(webhooks={"queue_events": 10}) as node:
        async with event_stream(node) as reader:
            await reader.wait_until_started()
        assert node.node.webhooks is not None
        for written in (6, 12):
            await join_publish_and_leave(node)
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await node.node.webhooks.wait_beyond(written - 1)
        async with event_stream(node, last=reader.last) as late:
            (told,) = await late.read_events()
            assert told.event == "missed"
            await join_publish_and_leave(node, identity="bob")
            assert [each.event for each in await late.read_events(6)] == CALL_EVENTS
        async with event_stream(node, last="0.3.abcdef") as other:  # of a life of the node that it has forgotten
            assert (await other.read_events())[0].event == "missed"


async def test_idle_admin_event_stream_sends_heartbeats_and_ends_cleanly_on_shutdown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(event_feed, "HEARTBEAT_SECONDS", 0.0)
    monkeypatch.setattr(event_feed, "POLL_SECONDS", 0.01)
    async with node_of_an_operator() as node, event_stream(node) as reader:
        await reader.wait_until_started()
        assert await reader.read_block() == {"id": reader.last}
        closing = asyncio.create_task(node.node.close())
        async with asyncio.timeout(TIMEOUT_SECONDS):
            rest = await reader.answer.content.read()  # raises for a body that was cut off
        assert (b"\n\n" + rest).endswith(b"\n\n"), "the last event is whole"
        await closing


async def test_admin_event_stream_rejects_unauthorized_malformed_and_excess_requests(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(web, "MAX_READERS", 1)
    async with node_of_an_operator() as node, event_stream(node) as reader:
        await reader.wait_until_started()
        for query, headers, status in (
            ("", {}, 401),
            ("?after=nonsense", OPERATOR, 400),
            ("", OPERATOR | {"Last-Event-ID": "1.2"}, 400),
            ("", OPERATOR, 429),
        ):
            assert (await node.ask(f"/v1/events/stream{query}", headers=headers)).status == status


async def test_a_stalled_reader_of_the_admin_event_stream_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web, "WRITE_TIMEOUT_SECONDS", 0.2)
    async with node_of_an_operator() as node:
        reader, writer = await asyncio.open_connection(*node.node.http_address, limit=1024)
        request = f"GET /v1/events/stream HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {ADMIN_TOKEN}\r\n\r\n"
        writer.write(request.encode())
        await reader.readuntil(b"id: ")
        admin = node.node.side_port._admin
        assert admin is not None
        assert node.node.webhooks is not None
        alice = PeerInfo("p_1", "alice", "participant", attributes={"": "x" * 500_000})
        for _ in range(50):  # the kernel takes ten megabytes
            node.node.webhooks.observe(RoomChangeEvent("participant_joined", "garden", 1, alice))
        await wait_until(lambda: not admin.streams._timeouts)
        writer.transport.abort()


async def test_admin_api_paginates_the_event_log_of_a_room() -> None:
    async with node_of_an_operator() as node, joined_client(node, "alice", "a/b") as alice:
        await alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")

        async def log(query: str = "") -> Any:
            return (await node.ask(f"/v1/rooms/a%2Fb/log?{query}")).json

        assert [each["event"] for each in (await log())["events"]] == CALL_EVENTS[:3]
        newest = await log("limit=1")
        assert newest["more"]
        assert [each["event"] for each in newest["events"]] == CALL_EVENTS[2:3]
        older = await log(f"before={newest['events'][0]['seq']}")
        assert [each["event"] for each in older["events"]] == CALL_EVENTS[:2]
        assert "more" not in older


# --- the page


async def choose(page: Page, action: str, answer: str) -> None:
    """Asks for something, and says yes to the question."""
    await page.get_by_role("button", name=action, exact=True).click()
    await page.get_by_role("dialog").get_by_role("button", name=answer, exact=True).click()
    await expect(page.get_by_role("dialog")).to_be_hidden()


async def test_admin_console_is_served_only_with_the_admin_api_and_has_a_strict_csp() -> None:
    async with (
        node_of_an_operator() as node,
        running_node(demo=True, media={"embedded": False}) as without,
        aiohttp.ClientSession() as session,
    ):
        for path, (_, kind) in CONSOLE_FILES.items():
            async with session.get(node.http + path) as answer:
                assert (answer.status, answer.headers["Content-Type"]) == (200, kind)
        async with session.get(f"{node.http}/console") as answer:
            assert "connect-src 'self';" in answer.headers["Content-Security-Policy"]
            assert "camera=()" in answer.headers["Permissions-Policy"]
        async with session.get(f"{without.http}/console") as answer:
            assert answer.status == 404


async def test_admin_console_can_monitor_and_moderate_a_room_and_drain_a_node(browser: Browser) -> None:
    async with node_of_an_operator() as node, console(browser, node) as page:
        people = page.locator("#people-rows tr")
        async with joined_client(node, "alice", "garden", name="Alice") as alice:
            await page.get_by_role("link", name="garden").click()
            await expect(people).to_have_count(1)
            async with joined_client(node, "bob", "garden") as bob:
                await bob.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
                await expect(people.nth(1)).to_contain_text("microphone")
                await choose(page, "Mute bob", "Mute")
                await expect(people.nth(1)).to_contain_text("microphone (off)")
                await page.get_by_role("button", name="Remove bob").click()
                await page.get_by_label("May rejoin").select_option("Never again")
                await page.get_by_role("dialog").get_by_role("button", name="Remove").click()
                assert await bob.closed() == 4503
            await expect(people).to_have_count(1)
            await expect(page.locator("#notice")).to_contain_text("bob was removed and banned.")
            await choose(page, "Lift the ban of bob", "Lift the ban")
            await expect(page.locator("#bans")).to_be_hidden()
            await expect(page.locator("#events li").first).to_contain_text("The operator lifted the ban of bob")

            slider = page.get_by_label("Go back in time")
            await slider.focus()
            for _ in range(3):  # before bob left, and stopped sending
                await page.keyboard.press("ArrowLeft")
            await expect(people.nth(1)).to_contain_text("microphone")
            await expect(page.locator("#then")).to_contain_text("The operator banned bob")
            await page.keyboard.press("ArrowLeft")
            await expect(page.locator("#then")).to_contain_text("The operator muted bob")
            await page.keyboard.press("Home")
            await expect(people).to_have_count(0)
            await page.get_by_role("button", name="Back to now").click()
            await expect(people).to_have_count(1)

            await choose(page, "Lock", "Lock")
            await expect(page.locator("#room-facts")).to_contain_text("locked")
            await choose(page, "Close", "Close the room")
            assert await alice.closed() == 4506
        await expect(page.locator("#people-empty")).to_have_text("This room has ended.")
        await page.reload()  # it can still be looked back at
        await expect(page.locator("#events li").first).to_contain_text("The room ended")
        await choose(page, "Drain test-node", "Drain")
        await expect(page.locator("#node-rows")).to_contain_text("draining")
        assert node.node.draining


async def test_admin_console_can_start_and_stop_a_recording(browser: Browser, tmp_path: Path) -> None:
    parts = {"recording": {"folder": str(tmp_path)}, "media": {"engine": "native", "port": 0}}
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}, **parts) as node,
        console(browser, node) as page,
        joined_client(node, "alice", "garden", call="node"),
    ):
        await page.get_by_role("link", name="garden").click()
        await choose(page, "Record", "Record")
        await expect(page.locator("#room-facts")).to_contain_text("recorded to ")
        await expect(page.locator("#room-facts")).to_contain_text("1 person")
        await expect(page.locator("#people-rows b")).to_have_text(["alice"])
        await expect(page.locator("#events")).to_contain_text("The recorder joined")
        await page.reload()
        await expect(page.locator("#room-list")).to_contain_text("1 person")
        await choose(page, "Stop recording", "Stop recording")
        await expect(page.locator("#events")).to_contain_text("The recording ended")
        await expect(page.locator("#room-facts")).not_to_contain_text("recorded")


async def test_admin_console_says_nothing_about_a_room_until_it_has_loaded(browser: Browser) -> None:
    async with node_of_an_operator() as node, joined_client(node, "alice", "garden"), console(browser, node) as page:
        may_answer = asyncio.Event()

        async def delay(route: Route) -> None:
            await may_answer.wait()
            await route.fallback()

        await page.route("**/rooms/garden*", delay)
        await page.get_by_role("link", name="garden").click()
        await expect(page.locator("#people-empty")).to_have_text("Loading…")
        await expect(page.locator("#events-note")).to_be_hidden()
        may_answer.set()
        await expect(page.locator("#people-rows b")).to_have_text(["alice"])
        await expect(page.locator("#events")).to_be_visible()


@pytest.mark.soak  # other tests here show rooms and issues
async def test_admin_console_shows_agents_and_their_worker_processes(browser: Browser) -> None:
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}) as node,
        console(browser, node) as page,
        joined_client(node, "alice", "garden"),
    ):
        await node.ask("/v1/rooms/garden/agents", "POST", {"agent": "counter"})
        await page.get_by_role("link", name="garden").click()
        await expect(page.locator("#room-facts")).to_contain_text("1 agent, 1 waiting for a worker")
        with agent_worker(node.url):
            await expect(page.locator("#room-facts")).not_to_contain_text("waiting")
            await page.get_by_role("link", name="agents:counter").click()
            await expect(page.locator("#people-rows")).to_contain_text("runs 1 agent, 49 more possible")


@pytest.mark.soak  # another test here moderates an open room
async def test_admin_console_can_view_lock_and_close_an_empty_preconfigured_room(browser: Browser) -> None:
    async with node_of_an_operator() as node:
        node.node.plane.administration.prepared.prepare(PrepareRoom("plenum", ends_at=2e9))
        async with console(browser, node) as page:
            row = page.get_by_role("link", name="plenum")
            await expect(row).to_contain_text("prepared")
            await row.click()
            await expect(page.locator("#room-facts")).to_contain_text("ends at ")
            await choose(page, "Lock", "Lock")
            await expect(page.locator("#room-facts")).to_contain_text("locked")
            await choose(page, "Close", "Close the room")
            await expect(row).to_have_count(0)


async def test_admin_console_shows_health_issues_and_rejected_room_joins(browser: Browser) -> None:
    async with three_nodes() as nodes:
        here, there = nodes.running["a"], nodes.running["c"]
        for _ in range(2):
            await tries(there, there.token("carol", room="attic"), "garden")
        async with console(browser, here) as page:
            await expect(page.locator("#node-rows tr")).to_have_count(3)
            await expect(page.locator("#attention")).to_be_hidden()
            row = page.locator("#refusal-rows tr")
            for told in ("carol", "127.0.0.1 at c", "garden", "the token is for another room", "2 ×"):
                await expect(row).to_contain_text(told)
            there.node.begin_drain(None)
            trouble = page.locator("#troubles li")
            for told in ("the node is draining", "c · since", "end the drain"):
                await expect(trouble).to_contain_text(told)
            there.node.undrain()
            await expect(page.locator("#attention")).to_be_hidden()
            for width in (1280, 390):
                await page.set_viewport_size({"width": width, "height": 900})
                assert await page.locator("#nodes .wide").evaluate("(box) => box.scrollWidth - box.clientWidth") == 0


async def test_admin_console_lists_the_same_health_issue_of_several_nodes_once(browser: Browser) -> None:
    script = """async ([status, name = "c"]) => {
      const { showHealthIssues } = await import("./console-nodes.js");
      const full = { kind: "disk", message: "the disk is full: make room" };
      const gone = { kind: "members", message: "c cannot be reached: look" };
      const node = (name, ...attention) => ({ name, attention, status: "alive", version: "1" });
      showHealthIssues([node("a", gone, full), node("b", full), { name, status }]);
      return [...document.querySelectorAll("#troubles li")].map((line) => line.innerText.split("\\n").filter(Boolean));
    }"""
    async with node_of_an_operator() as node, console(browser, node) as page:
        full = ["the disk is full", "a, b", "Make room"]
        one, other = await page.evaluate(script, ["unreachable"])
        assert [one, other[:2]] == [full, ["unreachable", "c"]]
        one, other = await page.evaluate(script, ["hidden"])
        assert [one, other[:2]] == [full, ["hidden after a failure", "c"]]
        cut, same, silent = await page.evaluate(script, ["alive"])  # from here, but not from a
        assert [cut, same, silent[:2]] == [["c cannot be reached", "a", "Look"], full, ["does not answer", "c"]]
        *_, dead = await page.evaluate(script, ["dead"])
        assert dead[:2] == ["dead", "c"]
        assert await page.evaluate(script, ["dead", "b"]) == [cut, full], "a new node has the dead one's name"


async def test_admin_console_timeline_has_no_duplicate_events_after_a_room_moves_to_another_node(
    browser: Browser,
) -> None:
    """Each node numbers its events by itself."""
    script = """async () => {
      const { Timeline } = await import("./console-timeline.js");
      const timeline = new Timeline(() => {}, () => {});
      const [room, participant] = [{ sid: "RM_1", name: "garden" }, { identity: "alice" }];
      const of = (node, number, seq, event) => ({ id: `EV_${seq}`, node, number, seq, event, room, participant, createdAt: 0 });
      timeline.setEvents([of("a", 7, 1, "room_started"), of("a", 8, 2, "participant_joined")], false);
      timeline.draw();
      timeline.add(of("b", 7, 3, "participant_left"));
      timeline.draw();
      timeline.add(of("b", 8, 4, "room_finished"));
      timeline.draw();
      return [...document.querySelectorAll("#events li span")].map((line) => line.textContent);
    }"""
    async with node_of_an_operator() as node:
        page = await browser.new_page()
        await page.goto(f"{node.http}/console")
        told = ["The room ended", "alice left", "alice joined", "The room started"]
        assert await page.evaluate(script) == told
        await page.close()


async def test_admin_console_rejects_a_wrong_token_and_does_not_store_it(browser: Browser) -> None:
    async with node_of_an_operator() as node:
        page = await browser.new_page()
        await page.goto(f"{node.http}/console")
        await page.get_by_label("Admin token").fill("a guess with a €")
        await page.keyboard.press("Enter")
        await expect(page.get_by_role("alert")).to_have_text("This is not the admin token of this node.")
        assert await page.evaluate("sessionStorage.length") == 0
        await page.close()


async def test_admin_console_shows_html_in_participant_names_as_text(browser: Browser) -> None:
    """On a small screen, where long words must not push anything out."""
    trick = "<img src=x onerror=alert(1)>" + "w" * 100
    async with (
        node_of_an_operator() as node,
        joined_client(node, trick, trick, name=trick),
        console(browser, node, width=360) as page,
    ):
        await page.get_by_role("link", name=trick).click()
        await expect(page.locator("#room-title")).to_have_text(trick)
        await expect(page.locator("#people-rows b")).to_have_text(trick)
        await expect(page.locator("#events")).to_contain_text(f"{trick} joined")
        assert await page.locator("img[src=x]").count() == 0
        assert await page.evaluate("document.documentElement.scrollWidth") == 360
