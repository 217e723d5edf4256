"""Pages at the node of a first `make run`, before and after its switch to the native media engine."""

from pathlib import Path

import pytest
from playwright.async_api import Browser, Error

from harness.browsers.browser import join_link, participant
from harness.browsers.meeting_page import wait_for_mutual_video
from harness.livekit.client import javascript_client
from harness.processes.counters import Above, assert_metrics
from harness.releases.first_run import FreshClone
from harness.suite.waiting import wait_until


@pytest.mark.soak
async def test_a_browser_call_continues_when_the_node_switches_to_the_newly_built_native_media_engine(
    browser: Browser, tmp_path: Path
) -> None:
    clone = FreshClone(tmp_path)
    with clone.node() as node:
        links = [join_link(node.http, person["token"], "demo") for person in node.where["participants"]]
        async with participant(browser, links[0], "alice") as alice, participant(browser, links[1], "bob") as bob:
            await wait_for_mutual_video(alice, bob)
            await bob.wait_for_audio("alice")

            clone.tell_cargo("finish")
            await wait_until(lambda: node.has_switched, "the node reports the switch")
            await assert_metrics(node.http, {"palaver_media_frames_forwarded_total": Above(200)})
            await wait_for_mutual_video(alice, bob)
            await bob.wait_for_audio("alice")
            await alice.wait_for_audio("bob")


async def test_livekit_js_sdk_join_error_states_the_remaining_build_time_of_the_media_engine(
    browser: Browser, tmp_path: Path
) -> None:
    with FreshClone(tmp_path).node() as node:
        async with javascript_client(browser) as anna:
            with pytest.raises(Error, match=r"need the native media engine, .* ready in about 5 minutes"):
                await anna.join(node.livekit_url, node.demo_token("anna"))
