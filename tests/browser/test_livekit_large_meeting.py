"""livekit-client in Chromium receives all tracks of a meeting of 100 on one connection."""

import pytest
from playwright.async_api import Browser

from harness.clients.silent_publishers import silent_publishers
from harness.livekit.balancer import balancer
from harness.livekit.client import javascript_client
from harness.livekit.scenarios import ROOM, join, ours
from harness.processes.node import running_node
from harness.suite.waiting import wait_until
from palaver.rtc.patterns import TestPicture, TestTone

PEOPLE = 100


@pytest.mark.soak
@pytest.mark.parametrize("has_two_connections", [False, True], ids=["one connection", "two connections"])
async def test_livekit_client_plays_the_last_of_many_publishers_also_after_a_resume(
    browser: Browser, has_two_connections: bool
) -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        silent_publishers(node.url, ROOM, PEOPLE - 2),
        javascript_client(browser, has_two_connections) as lena,
        ours(node, "otto") as otto,
        balancer(node.url) as proxy,
    ):
        await join(lena, node, "lena", url=proxy.url)
        await lena.until(lambda state: state["subscribed"] == 2 * (PEOPLE - 2), "has all tracks")
        await lena.run("publish")
        await wait_until(lambda: len(otto.room.producers) == 2 * (PEOPLE - 1), "Lena's tracks are announced")
        await otto.publish(TestTone(), source="microphone")
        await otto.publish(TestPicture(160, 90, fps=5), source="camera")
        await lena.receives("otto", "audio", "video")

        proxy.cut()
        await lena.until(lambda state: state["log"][-1:] == ["reconnected"], "is back")
        await lena.receives("otto", "audio", "video")
        state = await lena.run("state")
        assert (state["subscribed"], set(state["log"])) == (2 * (PEOPLE - 1), {"reconnecting", "reconnected"})
        assert state["participants"]["lena"]["tracks"] == {"camera": True, "microphone": True}
