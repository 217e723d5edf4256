"""Pages whose media node falls silent get another one. `make bench-networks` measures the pause."""

from pathlib import Path

import pytest

from harness.browsers.silent_media_node import call_on_hosts
from harness.browsers.steady_tone import listen, wait_for_sound
from harness.networks.host_network import needs_hosts

pytestmark = [pytest.mark.timeout(180), needs_hosts(), pytest.mark.default_timeouts]


@pytest.mark.parametrize("is_ben_muted", [False, pytest.param(True, marks=pytest.mark.soak)])
async def test_sound_returns_when_the_media_node_loses_its_public_network(tmp_path: Path, is_ben_muted: bool) -> None:
    async with call_on_hosts(tmp_path) as call:
        if is_ben_muted:  # so Ada only sends
            await call.ben.click("microphone")
        await listen(call.ben, "ada")
        call.cut_public_network()
        await call.wait_until_moved()
        await wait_for_sound(call.ben)
        assert await call.moves() >= 2
