"""Validation of strings in requests (protocol.md § 1): no control characters, and Unicode NFC, so that look-alikes are equal.

Free text is normalized before this check (`normalize_fields`). The check walks through decoded values, because patterns on each
field would cost 0.5 to 0.9 µs per string.

With `doors.livekit`, room names and identities may be *wide*: up to 256 bytes, in any Unicode form. Only LiveKit's clients and
the server APIs can introduce a wide name, but every client can refer to one. A wide name is never normalized.
"""

import math
import re
import unicodedata
from collections.abc import Callable, Iterator
from functools import cache
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct, UnsetType, inspect
from msgspec.inspect import DictType, ListType, Metadata, StructType, Type, UnionType, type_info
from msgspec.structs import force_setattr

from palaver.protocol.errors import ProtocolError
from palaver.protocol.types import FREE_TEXT, LIVEKIT_PREFIX, MAX_NAME, MAX_WIDE_NAME

Normalizer = Callable[[Any], Any]
"""Function that converts the free-text strings in a value to Unicode NFC. Values of an unexpected type are returned unchanged."""


def in_nfc(text: str) -> str:
    return unicodedata.normalize("NFC", text)


def normalize_fields(params: Struct) -> None:
    """Convert the free-text fields of decoded params to Unicode NFC, in place."""
    for name, normalizer in _free_text_fields(type(params)):
        force_setattr(params, name, normalizer(getattr(params, name)))


@cache
def _free_text_fields(kind: type[Struct]) -> list[tuple[str, Normalizer]]:
    """Return the fields that can contain free text, with their normalizing functions."""
    info = type_info(kind)
    assert isinstance(info, StructType)
    normalizers = [(field.name, _normalizer_for(field.type)) for field in info.fields]
    return [(name, normalizer) for name, normalizer in normalizers if normalizer is not _unchanged]


def _normalizer_for(kind: Type) -> Normalizer:
    """Return the normalizing function for a type, or `_unchanged` if its values cannot contain free text."""
    match kind:
        case Metadata(extra=extra) if extra == FREE_TEXT:
            return lambda value: in_nfc(value) if isinstance(value, str) else value
        case Metadata(type=inner):
            return _normalizer_for(inner)
        case StructType(cls=struct) if _free_text_fields(struct):
            return lambda value: _normalized_struct(value) if isinstance(value, struct) else value
        case ListType(item_type=item) if (normalize_item := _normalizer_for(item)) is not _unchanged:
            return lambda value: [*map(normalize_item, value)] if isinstance(value, list) else value
        case DictType(key_type=key, value_type=item):
            normalize_key, normalize_item = _normalizer_for(key), _normalizer_for(item)
            if (normalize_key, normalize_item) != (_unchanged, _unchanged):
                return lambda value: (
                    normalized_dict(value, normalize_key, normalize_item) if isinstance(value, dict) else value
                )
        case UnionType(types=types):
            parts = [part for part in map(_normalizer_for, types) if part is not _unchanged]
            if parts:
                return lambda value: _apply_all(parts, value)
    return _unchanged


def normalized_dict(
    entries: dict[str, Any], normalize_key: Normalizer = in_nfc, normalize_item: Normalizer = in_nfc
) -> dict[str, Any]:
    """Return a dictionary with its keys and values in NFC, except for the values of LiveKit's own attributes."""
    return {
        normalize_key(key): item if key.startswith(LIVEKIT_PREFIX) else normalize_item(item)
        for key, item in entries.items()
    }


def _unchanged(value: Any) -> Any:
    return value


def _normalized_struct(value: Struct) -> Struct:
    normalize_fields(value)
    return value


def _apply_all(parts: list[Normalizer], value: Any) -> Any:
    for part in parts:
        value = part(value)
    return value


# C0, DEL, C1, and line and paragraph separators.
_CONTROL: Final = re.compile("[\\x00-\\x1f\\x7f-\\x9f\\u2028\\u2029]")
UNCHECKED_FIELDS: Final = frozenset({"sdp", "token", "pad", "data"})
"""Fields that are exempt from the checks for control characters and Unicode NFC, and are passed on unchanged."""
_NOT_NFC: Final = "text must be in Unicode NFC"
NAME_PATHS: Final = re.compile(r"\$(\.lock|\.producers\[\d+\])?\.(room|identity|admit|allow)(\[\d+\])?")
"""JSON paths at which the requests of clients have room names and identities."""
ALL_PATHS: Final = re.compile(".*")
"""Pattern for admin requests, in which wide names are also part of cursors, file paths and the metadata of jobs."""
_NO_TEXT: Final = frozenset({int, float, bool, type(None), UnsetType})
_TYPES_WITHOUT_TEXT: Final = (
    inspect.IntType,
    inspect.FloatType,
    inspect.BoolType,
    inspect.NoneType,
    inspect.LiteralType,
    inspect.RawType,
)
_TEXT_FIELD_GETTERS: Final[dict[type[Struct], Callable[[Struct], tuple[Any, ...]]]] = {}


def as_single_line(text: str) -> str:
    """Return the text with a space in place of each control character."""
    return _CONTROL.sub(" ", text)


def broken_rule(text: str) -> str | None:
    """Return an error message if a string contains control characters or is not in Unicode NFC; otherwise None."""
    if text.isascii() and text.isprintable():
        return None
    if _CONTROL.search(text) is not None:
        return "text must have no control characters"
    return _nfc_violation(text)


def name_violation(name: str, *, is_wide: bool = False) -> str | None:
    """Return an error message if a room name or identity is invalid, or else None. `is_wide` also allows a wide name."""
    if not (0 < len(name) <= MAX_NAME or (is_wide and 0 < len(name.encode(errors="replace")) <= MAX_WIDE_NAME)):
        return f"a name must have 1 to {MAX_NAME} characters" + (f", or up to {MAX_WIDE_NAME} bytes" if is_wide else "")
    rule = broken_rule(name)
    return None if is_wide and rule == _NOT_NFC else rule


def check_name(name: str, path: str, *, is_wide: bool = False) -> None:
    """Raise ProtocolError invalid_params for the `name_violation` of the field at a JSON path."""
    if rule := name_violation(name, is_wide=is_wide):
        raise ProtocolError("invalid_params", rule, path=path)


def is_clean(value: Any) -> bool:
    """Return whether all strings in a decoded value are in NFC and, except for dictionary values, have no control characters."""
    fields = _TEXT_FIELD_GETTERS.get(type(value))
    if fields is not None:
        for field in fields(value):
            if field.__class__ is str:
                if not (field.isascii() and field.isprintable()) and broken_rule(field) is not None:
                    return False
            elif field.__class__ not in _NO_TEXT and not is_clean(field):
                return False
        return True
    if isinstance(value, str):
        return broken_rule(value) is None
    if isinstance(value, list):
        return all(map(is_clean, value))
    if isinstance(value, dict):
        return all(map(is_clean, value)) and all(map(_is_valid_dict_value, value.values()))
    if isinstance(value, Struct):
        _TEXT_FIELD_GETTERS[type(value)] = _text_field_getter(type(value))
        return is_clean(value)
    return True


def _text_field_getter(kind: type[Struct]) -> Callable[[Struct], tuple[Any, ...]]:
    """Return a function that extracts from a Struct the values of the fields whose text must be validated."""
    info = type_info(kind)
    assert isinstance(info, StructType)
    names = [field.name for field in info.fields if _is_checked(kind, field.name) and _may_be_text(field.type)]
    if len(names) < 2:  # attrgetter only returns a tuple for two or more names
        return lambda value: tuple(getattr(value, field) for field in names)
    return attrgetter(*names)


def _is_checked(kind: type[Struct], field: str) -> bool:
    """Return whether the text of a field is validated. A class can exempt fields in its class variable `opaque_fields`."""
    return field not in UNCHECKED_FIELDS and field not in getattr(kind, "opaque_fields", ())


def _may_be_text(kind: Type) -> bool:
    """Return whether a field of this type can contain arbitrary text."""
    if isinstance(kind, UnionType):
        return any(map(_may_be_text, kind.types))
    return not isinstance(kind, _TYPES_WITHOUT_TEXT)


def find_invalid_text(value: Any, any_form: re.Pattern[str] | None = None) -> tuple[str, str] | None:
    """Return the JSON path of the first invalid text in a value and the rule that it breaks, or None.

    Text whose path matches `any_form` need not be in NFC.
    """
    for path, rule in _violations(value, "$"):
        if rule is not None and not (rule == _NOT_NFC and any_form is not None and any_form.fullmatch(path)):
            return path, rule
    return None


def _nfc_violation(text: str) -> str | None:
    return None if unicodedata.is_normalized("NFC", text) else _NOT_NFC


def _is_valid_dict_value(value: Any) -> bool:
    if type(value) is str:
        return value.isascii() or _nfc_violation(value) is None
    return is_clean(value)


def _violations(value: Any, path: str) -> Iterator[tuple[str, str | None]]:
    if isinstance(value, str):
        yield path, broken_rule(value)
    elif isinstance(value, Struct):
        names = zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True)
        for attribute, name in names:
            if _is_checked(type(value), attribute):
                yield from _violations(getattr(value, attribute), f"{path}.{name}")
    elif isinstance(value, dict):
        for key, item in value.items():
            yield path, broken_rule(key)
            if isinstance(item, str):
                yield f"{path}.{key}", None if key.startswith(LIVEKIT_PREFIX) else _nfc_violation(item)
            else:
                yield from _violations(item, f"{path}.{key}")
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _violations(item, f"{path}[{index}]")


_CONTROL_IN_PROSE: Final = re.compile("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f\\x7f-\\x9f]")
"""Control characters except tab, line feed and carriage return."""


def normalized_data(value: Any, path: str = "$") -> Any:
    """Return a decoded value with all strings in Unicode NFC, for params whose fields only the application knows.

    Raise ProtocolError invalid_params for control characters except tabs and line breaks, and for values that JSON does not have.
    """
    if isinstance(value, str):
        if _CONTROL_IN_PROSE.search(value):
            raise ProtocolError("invalid_params", "text must have no control characters", path=path)
        return in_nfc(value)
    if isinstance(value, list):
        return [normalized_data(item, f"{path}[{index}]") for index, item in enumerate(value)]
    if isinstance(value, dict) and all(isinstance(key, str) for key in value):
        return {normalized_data(key, path): normalized_data(item, f"{path}.{key[:64]}") for key, item in value.items()}
    if value is None or isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)):
        return value
    raise ProtocolError(
        "invalid_params", "the value is not valid JSON: encode bytes as text, such as base64", path=path
    )
