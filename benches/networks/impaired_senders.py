"""Table of the senders of impaired_legs.py, and the commands of those that do not run in a page."""

import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, Literal, NamedTuple

from benches.common.page import ROOT
from benches.networks.sender_clips import ENCODED_FRAME_RATE
from harness.programs.npm import installed

SYSTEM_PYTHON: Final = "/usr/bin/python3"
"""The Python that Debian installs GStreamer's bindings for."""
PROGRAMS: Final = (sys.executable, "-m", "benches.networks.sender_programs")

Access = Mapping[str, str]
"""URL of a sender's server, and its token and room unless the URL includes them."""
Command = Sequence[str | Path]


class Capture(NamedTuple):
    """Tracks that a sender in Chromium publishes."""

    sources: Sequence[str]
    height: int = 0
    allows_red: bool = True


class Sender(NamedTuple):
    title: str
    protocol: Literal["palaver", "livekit", "whip"]
    source: Capture | Callable[[Access, Path], Command]
    """Tracks of a page, or a function that returns a program's command, given the encoded clip."""
    cores: float
    """Rough CPU use of a call, including its viewer, which decides how many calls run at once."""
    stand_in: str | None = None
    """Sender of the same video whose direct call is the baseline, if this sender needs a server."""

    @property
    def has_video(self) -> bool:
        return not isinstance(self.source, Capture) or self.source.height > 0


def ffmpeg_command(access: Access, clip: Path) -> Command:
    return (*PROGRAMS, "ffmpeg", access["url"], clip)


def libdatachannel_command(access: Access, clip: Path) -> Command:
    project = ROOT / "tests/harness/libdatachannel"
    installed("node-datachannel", project)
    return ("node", project / "publish.mjs", access["url"], clip, str(ENCODED_FRAME_RATE))


def gstreamer_command(access: Access, _clip: Path) -> Command:
    example = (ROOT / "examples/streaming/gstreamer.py").read_text()
    return (SYSTEM_PYTHON, "-c", example.replace("https://call.example.org/whip/CODE", access["url"]))


def python_command(access: Access, _clip: Path) -> Command:
    return (*PROGRAMS, "python", access["url"], access["token"], access["room"])


_CAMERA: Final = Capture(("microphone", "camera"), 540)
SENDERS: Final = {
    "simulcast": Sender("Chromium with simulcast", "palaver", _CAMERA, 0.7),
    "single": Sender("Chromium without simulcast", "whip", Capture(("camera",), 360), 0.4),
    "screen": Sender("shared screen", "palaver", Capture(("screen",), 720), 0.6),
    "livekit": Sender("livekit-client", "livekit", _CAMERA, 0.7, stand_in="simulcast"),
    "ffmpeg": Sender("FFmpeg", "whip", ffmpeg_command, 0.3, stand_in="libdatachannel"),
    "libdatachannel": Sender("libdatachannel", "whip", libdatachannel_command, 0.3),
    "gstreamer": Sender("GStreamer", "whip", gstreamer_command, 0.2),
    "python": Sender("Python client", "palaver", python_command, 0.4),
    "speech": Sender("speech without RED", "palaver", Capture(("microphone",), allows_red=False), 0.1),
}
