"""Validation of room names and identities from the command line (docs/protocol.md § 1)."""

from __future__ import annotations

from contextlib import suppress

import msgspec
import typer

from palaver.protocol.text import broken_rule, in_nfc
from palaver.protocol.types import Name


def protocol_name(option: str, text: str) -> str:
    """Return a room name or identity in Unicode NFC, as a terminal may send NFD. Raises BadParameter if it is invalid."""
    text = in_nfc(text)
    if broken_rule(text) is None:
        with suppress(msgspec.ValidationError):
            return msgspec.convert(text, Name)
    raise typer.BadParameter("must be 1 to 128 characters, without control characters", param_hint=option)
