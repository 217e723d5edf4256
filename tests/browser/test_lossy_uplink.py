"""Video of real senders whose link to the node loses packets. `make bench-senders` measures the freezes."""

from contextlib import AsyncExitStack
from itertools import pairwise

import pytest

from benches.networks.impaired_legs import LegTestbed, RunningCall
from benches.networks.impaired_senders import SENDERS
from harness.browsers.shaped_call import missing_requirement
from harness.programs.npm import needs_npm

pytestmark = [
    pytest.mark.skipif(missing_requirement() is not None, reason=str(missing_requirement())),
    needs_npm,
    pytest.mark.hosts,
    pytest.mark.shaped_link,
    pytest.mark.measured_gaps,
]

LOSS_PERCENT = 1
FLUENT_FRAMES = 150
"""Number of frames that must be decoded in a row. The browser sends about 1,000 packets for them, and an encoder 3,000."""
MAX_GAP_SECONDS = 0.7
"""Longest gap within such a row. A repair takes a few round trips, whereas the next key frame takes seconds."""


async def wait_for_fluent_video(call: RunningCall, sender: str) -> None:
    """Wait until the viewer has decoded `FLUENT_FRAMES` further frames in a row. A stall of the machine only delays that."""
    since = (await call.sample()).time
    longest_row = 0
    async for sample in call.poll():
        row = 0
        for before, after in pairwise(at for at, _ in sample.videos[0] if at > since):
            row = row + 1 if after - before < MAX_GAP_SECONDS else 0
            longest_row = max(longest_row, row)
        if longest_row >= FLUENT_FRAMES:
            return
    pytest.fail(f"{sender}: at most {longest_row} frames were decoded between two freezes")


@pytest.mark.soak  # uplink.rs of palaver-sfu simulates these senders, and test_client_poor_uplink.py has a real one
async def test_video_of_a_browser_and_of_encoders_stays_fluent_on_a_lossy_uplink() -> None:
    """The browser names its RTX stream in a source group, FFmpeg's key frames have 150 packets, and libdatachannel has no RTX."""
    async with AsyncExitStack() as stack:
        testbed = LegTestbed(stack)
        await testbed.start(pairs=1)
        (hosts,) = testbed.pairs
        for name in ("single", "ffmpeg", "libdatachannel"):
            async with testbed.call(hosts, SENDERS[name], "uplink") as call:
                hosts.impair("uplink", {"loss": LOSS_PERCENT})
                await wait_for_fluent_video(call, SENDERS[name].title)
