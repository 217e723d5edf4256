"""Applications with LiveKit's Python SDK, which is also that of its agents, join rooms unchanged."""

import sys

import pytest
from livekit.protocol.rtc import SignalResponse

from harness.livekit.client import process_client, python_client
from harness.livekit.raw_client import joined, receive
from harness.livekit.scenarios import FEATURES, ROOM, join, livekit_url
from harness.processes.node import running_node
from harness.rtc.uplinks import assert_no_publisher_starves
from harness.suite.suites import soak_for

IN_BROWSERS = ("tracks that come and go", "data, RPC, text streams and files")
"""Scenarios that CI runs with the JavaScript SDK."""


@pytest.mark.parametrize("feature", soak_for(IN_BROWSERS, FEATURES))
async def test_livekit_python_sdk_application_works_unchanged(feature: str) -> None:
    async with running_node(doors={"livekit": True}) as node:
        await FEATURES[feature](node, python_client)


async def test_livekit_active_speaker_updates_carry_the_audio_levels_of_a_loud_and_a_quiet_speaker() -> None:
    async with running_node(doors={"livekit": True}) as node, python_client() as lena, python_client() as mike:
        for client, identity, peak in ((lena, "lena", 2_000), (mike, "mike", 20_000)):
            await join(client, node, identity)
            await client.run("speak", peak)
        state = await lena.until(lambda state: {*state["speakers"]} == {"lena", "mike"}, "sees both speakers")
        # The level of a sine wave is its root mean square, as a fraction of full scale.
        expected = {state["participants"][name]["sid"]: level for name, level in (("lena", 0.043), ("mike", 0.43))}

        def has_levels(message: SignalResponse) -> bool:
            levels = {speaker.sid: speaker.level for speaker in message.speakers_changed.speakers}
            return levels == pytest.approx(expected, rel=0.4)

        # The Python SDK does not show levels to its application.
        async with joined(node, node.token("ann", ROOM)) as ann:
            await mike.run("mute", "microphone", True)
            await receive(ann, "speakers_changed")
            await mike.run("mute", "microphone", False)
            await receive(ann, "speakers_changed", has_levels)


@pytest.mark.soak  # test_publisher_bitrate.py has the same offers from Chromium
async def test_no_video_publisher_with_livekits_python_sdk_starves() -> None:
    """The SDK offers an SSRC for FlexFEC. Feedback to an arbitrary SSRC of the offer would starve every second publisher."""
    count = 16
    program = [sys.executable, "-m", "harness.livekit.publishers"]
    async with running_node(doors={"livekit": True}) as node, process_client(program, False) as publishers:
        tokens = [node.token("lena", f"room-{number}") for number in range(count)]
        await publishers.run("add_publishers", livekit_url(node), tokens)
        await assert_no_publisher_starves(lambda: publishers.run("uplinks"), count)
