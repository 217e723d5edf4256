"""Descriptions of all settings, for the manual and for the commands that print a configuration or environment variables."""

import functools
import itertools
import json
import re
from collections.abc import Iterator
from typing import Any

import msgspec
from msgspec import Struct, inspect

from palaver.settings.groups import SECRET, Settings

ENV_PREFIX = "PALAVER_"
WORKERS_PATH = "gateway.workers"
"""Path of the only setting that accepts "auto" in place of a number."""


class Setting(Struct, frozen=True):
    """Description of one setting: its place, type, default and documentation."""

    group: str
    name: str
    rule: str
    """Valid values as a phrase for messages, such as "an integer from 0 to 65535"."""
    default: Any
    description: str
    secret: bool
    """Whether the value must never be printed."""
    kind: inspect.Type
    owner: type[Struct]
    """Struct class of the setting's group. Converting `{name: value}` to this class validates a value."""

    @property
    def path(self) -> str:
        return f"{self.group}.{self.name}"

    @property
    def env(self) -> str:
        return f"{ENV_PREFIX}{self.group.upper()}__{self.name.upper()}"

    @property
    def is_table(self) -> bool:
        return isinstance(self.kind, inspect.DictType)

    @property
    def is_list(self) -> bool:
        return isinstance(self.kind, inspect.VarTupleType)

    @property
    def is_text(self) -> bool:
        return isinstance(self.kind, inspect.StrType | inspect.LiteralType)

    @property
    def is_choice(self) -> bool:
        return isinstance(self.kind, inspect.LiteralType)

    @property
    def is_switch(self) -> bool:
        return isinstance(self.kind, inspect.BoolType)

    @property
    def may_be_empty(self) -> bool:
        """Whether an empty string is a valid value. For a number, Boolean or enumeration, an empty string means unset."""
        return self.is_list or self.is_table or isinstance(self.kind, inspect.StrType)


@functools.cache
def all_settings() -> tuple[Setting, ...]:
    defaults = msgspec.json.decode(msgspec.json.encode(Settings()))  # with lists, as in TOML
    settings = []
    for group in _struct(inspect.type_info(Settings)).fields:
        owner = _struct(group.type)
        for field in owner.fields:
            kind = _without_metadata(field.type)
            settings.append(
                Setting(
                    group=group.name,
                    name=field.name,
                    rule=_rule(kind) + (' or "auto"' if f"{group.name}.{field.name}" == WORKERS_PATH else ""),
                    default=defaults[group.name][field.name],
                    description=_description(owner.cls, field.name),
                    secret=isinstance(field.type, inspect.Metadata) and field.type.extra == SECRET.extra,
                    kind=kind,
                    owner=owner.cls,
                )
            )
    return tuple(settings)


def all_secrets(settings: Settings) -> Iterator[tuple[str, str]]:
    """Yield the path and the value of each secret setting, and of each entry in a table of secrets."""
    for setting in all_settings():
        value = getattr(getattr(settings, setting.group), setting.name)
        if setting.secret and setting.is_table:
            yield from ((f"{setting.path}.{entry}", secret) for entry, secret in value.items())
        elif setting.secret:
            yield setting.path, value


def _description(group: type[Struct], name: str) -> str:
    """Return the text in the annotation of a setting."""
    return next(item for item in group.__annotations__[name].__metadata__ if isinstance(item, str))


def _struct(kind: inspect.Type) -> inspect.StructType:
    bare = _without_metadata(kind)
    assert isinstance(bare, inspect.StructType), "the tree has two levels: groups, and fields in them"
    return bare


def _without_metadata(kind: inspect.Type) -> inspect.Type:
    while isinstance(kind, inspect.Metadata):
        kind = kind.type
    return kind


def _rule(kind: inspect.Type) -> str:
    match kind:
        case inspect.BoolType():
            return "true or false"
        case inspect.IntType():
            return f"an integer{_range(kind)}"
        case inspect.FloatType():
            return f"a number{_range(kind)}"
        case inspect.StrType():
            return "a string"
        case inspect.LiteralType():
            return "one of " + ", ".join(map(str, kind.values))
        case inspect.VarTupleType():
            return "a list of strings"
        case inspect.DictType():
            return "a table of strings"
    raise AssertionError(f"the tree uses a type that cannot be described yet: {kind}")


def _range(kind: inspect.IntType | inspect.FloatType) -> str:
    words = ""
    if kind.ge is not None:
        words += f" from {_format_number(kind.ge)}"
    if kind.gt is not None:
        words += f" above {_format_number(kind.gt)}"
    if kind.le is not None:
        words += f" to {_format_number(kind.le)}" if kind.ge is not None else f", at most {_format_number(kind.le)}"
    return words


def _format_number(number: float) -> str:
    return str(int(number) if number == int(number) else number)


def default_config() -> str:
    """Return a commented palaver.toml with every setting at its default value."""
    out = [
        "# palaver.toml: every setting at its default. Keep the lines that you change.",
        "# Precedence: defaults < this file < environment < flags.",
    ]
    for group, settings in _groups():
        out += ["", f"[{group}]"]
        tables = []  # written last, because [group.name] ends the keys of the group
        for setting in settings:
            from_file = ' "file:PATH" reads a secret from a file.' if setting.secret else ""
            about = [f"# {setting.description}", f"# Must be {setting.rule}.{from_file} Environment: {setting.env}"]
            if setting.is_table:
                tables += ["", *about, f"[{setting.path}]", '# some-id = "…"']
            else:
                out += [*about, f"{setting.name} = {toml_value(setting.default)}"]
        out += tables
    return "\n".join(out) + "\n"


def config_doc() -> str:
    """Return all settings as Markdown, with one table for each group."""
    out = []
    for group, settings in _groups():
        out += [f"## `[{group}]`", "", "| setting | default | values | meaning |", "|---|---|---|---|"]
        for setting in settings:
            meaning = re.sub(r"([|*<])", r"\\\1", setting.description)
            values = "secret or `file:PATH`" if setting.secret else _values(setting.kind)
            values += ", `auto`" if setting.path == WORKERS_PATH else ""
            out.append(f"| `{setting.name}` | `{toml_value(setting.default)}` | {values} | {meaning} |")
        out.append("")
    return "\n".join(out)


def _values(kind: inspect.Type) -> str:
    """Return the range of a number or the choices of an enumeration. For other settings, the default shows the type."""
    if isinstance(kind, inspect.LiteralType):
        return ", ".join(f"`{value}`" for value in kind.values)
    if not isinstance(kind, inspect.IntType | inspect.FloatType):
        return ""
    if kind.ge is not None and kind.le is not None:
        return f"{_format_number(kind.ge)}\N{EN DASH}{_format_number(kind.le)}"
    bounds = (("≥", kind.ge), (">", kind.gt), ("≤", kind.le))
    return ", ".join(f"{sign}{_format_number(bound)}" for sign, bound in bounds if bound is not None)


def env_doc() -> str:
    """Return the environment variables of all settings as a Markdown table."""
    out = ["| variable | setting | default | must be |", "|---|---|---|---|"]
    for setting in all_settings():
        out.append(f"| `{setting.env}` | `{setting.path}` | `{toml_value(setting.default)}` | {setting.rule} |")
    return "\n".join(out) + "\n"


def as_json() -> list[dict[str, Any]]:
    """Return all settings as data for other tools."""
    return [
        {
            "path": setting.path,
            "env": setting.env,
            "rule": setting.rule,
            "default": setting.default,
            "description": setting.description,
        }
        for setting in all_settings()
    ]


def toml_value(value: object) -> str:
    """Return a default value in TOML 1.0. Its strings, numbers, Booleans and arrays have the same syntax in JSON."""
    return json.dumps(value, ensure_ascii=False)


def _groups() -> list[tuple[str, list[Setting]]]:
    return [(name, list(group)) for name, group in itertools.groupby(all_settings(), lambda setting: setting.group)]
