"""A call in Chromium while the viewer's link changes: more delay, then loss, then low bandwidth, then recovery.

`make bench-networks` measures the video and audio quality, and rust/sfu/tests/integration/lines.rs covers many more link
conditions.
"""

from pathlib import Path

import pytest

from harness.browsers.restored_audio import wait_for_restored_audio
from harness.browsers.shaped_call import (
    CAMERA_LINES,
    missing_requirement,
    shaped_call,
    video,
    wait_until_higher,
    wait_until_lower,
)

pytestmark = [
    pytest.mark.skipif(missing_requirement() is not None, reason=str(missing_requirement())),
    pytest.mark.hosts,
    pytest.mark.shaped_link,
    pytest.mark.measured_gaps,
]


@pytest.mark.soak
async def test_a_call_adapts_to_changing_delay_loss_and_bandwidth(tmp_path: Path) -> None:
    async with shaped_call(tmp_path) as call:
        _, viewer = await call.begin()
        camera = video("ada")

        call.link.shape(round_trip_ms=200)
        await viewer.wait_for_audio("ada")
        await wait_until_higher(viewer, camera, CAMERA_LINES)

        call.link.shape(round_trip_ms=40, loss=5)
        await wait_for_restored_audio(viewer.page, losses=20)
        await viewer.wait_for_video("ada")

        call.link.shape(round_trip_ms=40, kbit=500)
        await wait_until_lower(viewer, camera, CAMERA_LINES // 2)
        await viewer.wait_for_video("ada")

        call.link.shape()
        await wait_until_higher(viewer, camera, CAMERA_LINES)
