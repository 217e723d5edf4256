"""Conversion of the text of a variable or flag to a setting's value, and of an invalid value to text for an error."""

import json
import re
from collections.abc import Iterable
from typing import Final

import msgspec

from palaver.settings.addresses import without_userinfo
from palaver.settings.describe import WORKERS_PATH, Setting
from palaver.settings.keys import normalize_secret
from palaver.settings.remarks import TURN_SECRET
from palaver.settings.toml_lines import KeyPath
from palaver.settings.workers import is_auto

_LIST_SEPARATOR: Final = re.compile(r"[,\n]")
"""Separators of list entries in a text value. YAML's `|` results in line breaks."""
_BRACKETED: Final = re.compile(r"\[[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*\]")
"""IPv6 address in brackets, to distinguish a list that begins with one from a JSON array."""
_SWITCH: Final = {"yes": "true", "on": "true", "no": "false", "off": "false"}


def parse_text(setting: Setting, text: str) -> object:
    """Parse the text of an environment variable or flag as a value for this setting.

    Ignores surrounding spaces, line breaks and quotes. Lists are separated by commas or line breaks, or JSON; tables are JSON.
    Raises ValueError with the violated rule.
    """
    text = strip_value(setting, text)
    if setting.is_text or (setting.path == WORKERS_PATH and is_auto(text)):
        return text
    if setting.is_list and (not text.startswith("[") or _BRACKETED.match(text)):
        return [part for part in map(normalize_secret, _LIST_SEPARATOR.split(text)) if part]
    if setting.is_list or setting.is_table:
        try:
            return json.loads(text)
        except ValueError, RecursionError:
            form = "separated by commas, or a JSON array" if setting.is_list else "as a JSON object"
            raise ValueError(f"must be {setting.rule} {form}") from None
    if setting.is_switch:
        text = _SWITCH.get(text.lower(), text)
    try:
        return getattr(msgspec.convert({setting.name: text}, setting.owner, strict=False), setting.name)
    except msgspec.ValidationError:
        raise ValueError(f"must be {setting.rule}, not {format_value(text)}") from None


def strip_value(setting: Setting, text: str) -> str:
    if setting.is_list and (quoted := text.strip()).startswith('"["') and quoted.endswith('"]"'):
        return quoted[1:-1]  # a JSON array has quotes of its own
    return text.strip() if setting.path == TURN_SECRET else normalize_secret(text)


def first_invalid_part(value: object) -> tuple[KeyPath, str]:
    """Return the key and the text of the first invalid value in a list or table of strings."""
    for key, part in parts_of(value):
        if not isinstance(part, str):
            return (key,), format_value(part)
    return (), format_value(value)


def parts_of(value: object) -> Iterable[tuple[str | int, object]]:
    if isinstance(value, list):
        return enumerate(value)
    return value.items() if isinstance(value, dict) else ()


def format_value(value: object) -> str:
    try:
        text = json.dumps(value, ensure_ascii=False, default=str)
    except ValueError, RecursionError:  # an integer with thousands of digits
        return f"this {type(value).__name__}"
    text = without_userinfo(text)
    return text if len(text) <= 60 else text[:57] + "…"
