"""Params of RecordingHandler: start and end of a recording on the server."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.types import Params, Text

WANTS_REPLACEMENT: Final = "wantsReplacement"
"""Participant attribute that a server-side recorder sets before it stops, so that the room's owner starts a replacement."""


class StartRecording(Params):
    pass


class StopRecording(Params):
    reason: Annotated[Text, Meta(description="Reason for an unexpected end, shown to all participants.")] = ""
