"""Pages with LiveKit's JavaScript SDK join rooms unchanged."""

from pathlib import Path

import pytest
from playwright.async_api import Browser

from harness.browsers.browser import KEPT
from harness.browsers.restored_audio import wait_for_restored_audio
from harness.livekit.client import javascript_client
from harness.livekit.scenarios import BROWSER_FEATURES, FEATURES, join, survive_the_loss_of_a_node
from harness.networks.limited_udp_proxy import limited_udp_proxy
from harness.processes.node import running_node
from harness.suite.suites import for_soak

SCENARIOS = FEATURES | BROWSER_FEATURES
SENT_CODECS = """() => kept.flatMap((pc) => pc.getSenders())
    .filter(({ track }) => track).map((sender) => sender.getParameters().codecs[0].mimeType)"""

NEGOTIATING = (
    "audio and video",
    "tracks that come and go",
    "data, RPC, text streams and files",
    "resume after a lost connection",
)
"""Scenarios that differ most with two peer connections, with which the SDK behaves like those for phones."""

REPEATED = (
    "mute and removal by a moderator",
    "permission to receive tracks",
    "active speakers",
    "tracks that come and go",
    "data, RPC, text streams and files",
    "`MoveParticipant`",
    "`UpdateSubscriptions`",
)
"""Scenarios that CI runs with the Python SDK or with two peer connections, and therefore not with one."""


@pytest.mark.parametrize(
    ("feature", "has_two_connections"),
    [
        *(
            pytest.param(name, False, id=f"{name}, one connection", marks=pytest.mark.soak if name in REPEATED else ())
            for name in SCENARIOS
        ),
        *(
            pytest.param(
                name, True, id=f"{name}, two connections", marks=() if name in NEGOTIATING else pytest.mark.soak
            )
            for name in SCENARIOS
        ),
    ],
)
async def test_each_feature_scenario_works_with_the_livekit_javascript_sdk(
    browser: Browser, feature: str, has_two_connections: bool
) -> None:
    async with running_node(doors={"livekit": True}) as node:
        await SCENARIOS[feature](node, lambda: javascript_client(browser, has_two_connections))


@pytest.mark.parametrize("has_two_connections", [False, *for_soak(True)], ids=["one connection", "two connections"])
async def test_livekit_js_sdk_restores_lost_audio_from_redundant_copies(
    browser: Browser, has_two_connections: bool
) -> None:
    async with (
        running_node(doors={"livekit": True}, media={"engine": "native"}) as node,
        limited_udp_proxy(node.node.media.port) as line,
        javascript_client(browser, has_two_connections, [KEPT]) as lena,
        javascript_client(browser, has_two_connections, [KEPT, line.script]) as mike,
    ):
        await join(lena, node, "lena")
        await lena.run("speak")
        await join(mike, node, "mike")
        await mike.receives("lena", "audio")
        assert await lena.page.evaluate(SENT_CODECS) == ["audio/red"]
        line.lost_every = 7
        await wait_for_restored_audio(mike.page, losses=12)


@pytest.mark.soak  # this SDK resumes above, and test_failure_table.py takes a LiveKit client's owner
@pytest.mark.parametrize("has_two_connections", [False, True], ids=["one connection", "two connections"])
async def test_a_call_with_the_livekit_js_sdk_continues_when_a_node_is_killed(
    browser: Browser, tmp_path: Path, has_two_connections: bool
) -> None:
    await survive_the_loss_of_a_node(tmp_path, lambda: javascript_client(browser, has_two_connections))
