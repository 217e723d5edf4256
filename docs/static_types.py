"""Generator of palaver/static_types.pyi (make docs), with which a type checker finds mistakes in an application."""

from itertools import groupby
from typing import Final

from msgspec import inspect as schema

from palaver.protocol.errors import REASONS
from palaver.settings.describe import Setting, all_settings
from palaver.settings.embedded import UNUSABLE

_HEAD: Final = '''\
"""Types that exist only for type checkers. Do not edit: `make docs` writes this file with docs/static_types.py."""

from collections.abc import Mapping, Sequence
from os import PathLike
from typing import Any, ClassVar, Literal, Protocol, TypedDict

from _typeshed import SupportsKeysAndGetItem
from msgspec import Struct

class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]

class _AttrsClass(Protocol):
    __attrs_attrs__: ClassVar[Any]

class _PydanticModel(Protocol):
    def model_dump(self) -> object: ...

type MethodResult = Mapping[Any, object] | Struct | _Dataclass | _AttrsClass | _PydanticModel | None

class _AnyMapping(Protocol):
    def items(self) -> object: ...

type _Value = float | PathLike[str] | Sequence[str] | Mapping[str, str]

# mypy checks a dict display against the TypedDict. If that fails, mypy infers the display from the second type, and reports the
# entry that does not fit. A dict that the program has built elsewhere passes as the third type, from which mypy infers nothing.
type SettingsDict = _Settings | SupportsKeysAndGetItem[_SettingName, _Value] | _AnyMapping
'''

_VALUE_TYPES: Final = {
    schema.IntType: "int | str",
    schema.FloatType: "float | str",
    schema.BoolType: "bool | str",
    schema.StrType: "str | PathLike[str]",
    schema.LiteralType: "str",
    schema.VarTupleType: "Sequence[str]",
    schema.DictType: "Mapping[str, str] | str",
}
"""Type of a setting's value, by its kind. The loader parses a string to any type, as for a variable of the environment."""


def _value_type(setting: Setting) -> str:
    return _VALUE_TYPES[type(setting.kind)]


def source() -> str:
    """Return the stub, which ruff has yet to format."""
    settings = [setting for setting in all_settings() if setting.path not in UNUSABLE]
    groups = {group: [*members] for group, members in groupby(settings, lambda setting: setting.group)}
    nested = "".join(f'"{group}": _{group.title()},' for group in groups)
    paths = "".join(f'"{setting.path}": {_value_type(setting)},' for setting in settings)
    lines = [_HEAD, f"type Reason = Literal{[*REASONS]}"]
    for group, members in groups.items():
        lines.append(f"class _{group.title()}(TypedDict, total=False):")
        lines += [f"    {setting.name}: {_value_type(setting)}" for setting in members]
    lines.append(f'_Settings = TypedDict("_Settings", {{{nested}{paths}}}, total=False)')
    lines.append(f"type _SettingName = Literal{[setting.path for setting in settings]}")
    return "\n".join(lines) + "\n"
