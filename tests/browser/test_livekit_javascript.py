"""Pages with LiveKit's JavaScript SDK join rooms unchanged."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.async_api import Browser

from harness.livekit.client import javascript_client
from harness.livekit.scenarios import BROWSER_FEATURES, FEATURES, survive_the_loss_of_a_node
from harness.node import running_node
from harness.suites import for_release

SCENARIOS = FEATURES | BROWSER_FEATURES

NEGOTIATING = (
    "audio and video",
    "tracks that come and go",
    "data, RPC, text streams and files",
    "resume after a lost connection",
)
"""Scenarios that differ most with two peer connections, with which the SDK behaves like those for phones."""


@pytest.mark.parametrize(
    ("feature", "has_two_connections"),
    [
        *(pytest.param(name, False, id=f"{name}, one connection") for name in SCENARIOS),
        *(
            pytest.param(
                name, True, id=f"{name}, two connections", marks=() if name in NEGOTIATING else pytest.mark.release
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


@pytest.mark.parametrize("has_two_connections", [False, *for_release(True)], ids=["one connection", "two connections"])
async def test_a_call_with_the_livekit_js_sdk_continues_when_a_node_is_killed(
    browser: Browser, tmp_path: Path, has_two_connections: bool
) -> None:
    await survive_the_loss_of_a_node(tmp_path, lambda: javascript_client(browser, has_two_connections))
