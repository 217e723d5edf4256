"""Parsing of durations in command-line options, such as 90s or 1h30m."""

from __future__ import annotations

import re

import typer

_NUMBER = r"[0-9]{1,9}"
_DECIMAL = rf"{_NUMBER}(?:\.{_NUMBER})?"
_SPAN = re.compile(rf"(?=.)(?:({_NUMBER})d)?(?:({_NUMBER})h)?(?:({_NUMBER})m)?(?:({_DECIMAL})s)?|({_DECIMAL})")


def seconds(text: str) -> float:
    """Return the seconds of a duration such as "3600", "1h", "1h30m", "2d", "0.5" or "2.5s". Raises ValueError."""
    span = _SPAN.fullmatch(text)
    if span is None:
        raise ValueError(f"{text!r} is not a duration such as 3600, 2.5, 90s, 15m, 1h or 1h30m")
    days, hours, minutes, rest, alone = (float(number or 0) for number in span.groups())
    return ((days * 24 + hours) * 60 + minutes) * 60 + rest + alone


def option_seconds(option: str, text: str) -> float:
    """Parse the duration given for a command-line option, and return seconds. Raises BadParameter that names `option`."""
    try:
        return seconds(text)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=option) from None
