"""Params of RecordingHandler: start and end of a recording on the server."""

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.mixes import LayoutOrNone
from palaver.protocol.types import Params, Text

WANTS_REPLACEMENT: Final = "wantsReplacement"
"""Participant attribute that a server-side recorder sets before it stops, so that the room's owner starts a replacement."""
REPORT_SECONDS: Final = 2.0
"""Interval at which a recorder sends `reportRecording`, in seconds."""


class StartRecording(Params):
    mix: Annotated[
        LayoutOrNone | None,
        Meta(description="Layout of one MP4 file that is made after the recording. Default: `recording.mix`."),
    ] = None


class StopRecording(Params):
    reason: Annotated[Text, Meta(description="Reason for an unexpected end, shown to all participants.")] = ""


class ReportRecording(Params):
    problem: Annotated[Text, Meta(description="Reason why published media do not reach the disk. Empty: all do.")] = ""
