"""GStreamer's bindings, which only the system's Python has."""

import subprocess

import pytest

SYSTEM_PYTHON = "/usr/bin/python3"


def require_gstreamer() -> None:
    """Skip the test unless `webrtcbin` can be used."""
    if subprocess.run([SYSTEM_PYTHON, "-c", "import gi; gi.require_version('GstWebRTC', '1.0')"]).returncode:
        pytest.skip("GStreamer is not installed (Debian: see docs/streaming.md)")
