"""Video for so many subscribers that the media engine sends each frame as one message, with padded packets."""

import subprocess
import sys
from pathlib import Path

import pytest

from harness.browsers.browser import chromium_path

pytestmark = pytest.mark.measured_gaps

ROOT = Path(__file__).parents[2]


@pytest.mark.soak
@pytest.mark.skipif(chromium_path() is None, reason="Chromium is not installed")
def test_ten_chromium_subscribers_decode_both_video_layers_of_one_publisher() -> None:
    """The benchmark prints its row only after each receiver has shown a frame of the requested layer five times."""
    command = (sys.executable, "-m", "benches.media.compare_media", "--only", "switches", "--quick", "--alone")
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "| 50 changes of layer in Chromium: freezes |" in done.stdout
