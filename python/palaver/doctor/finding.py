"""Result type of the checks of `palaver doctor`."""

from __future__ import annotations

from msgspec import Struct

from palaver.settings.remarks import NO_STUN_SERVER


class Finding(Struct, frozen=True):
    """Error or warning that `palaver doctor` prints."""

    message: str
    """Cause and solution in one sentence, without secrets."""
    is_wrong: bool = True
    """True for an error, which affects clients now or later. False for a warning."""


def warning(message: str) -> Finding:
    """Return a finding that does not make `palaver doctor` fail, because the condition may be intended."""
    return Finding(message, is_wrong=False)


def judge_remark(remark: str) -> Finding:
    """Return a remark about the settings as an error, or as a warning if it may not concern this node's clients."""
    return Finding(remark, is_wrong=remark != NO_STUN_SERVER)
