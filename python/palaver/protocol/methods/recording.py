"""Params of RecordingHandler: start and end of a recording on the server."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.types import Params, Text

WANTS_REPLACEMENT: Final = "wantsReplacement"
"""Attribute with which a recorder that a node has started asks the room's owner for another recorder."""


class StartRecording(Params):
    pass


class StopRecording(Params):
    reason: Annotated[Text, Meta(description="Reason for an unexpected end, shown to all participants.")] = ""
