"""Conversion between JSON data and the types that an application declares for the params and results of its methods.

msgspec converts the types of the standard library and its own. Pydantic converts its own, without Palaver depending on it.
"""

import dataclasses
from collections.abc import Iterator
from typing import Any, Final, get_args, get_type_hints, is_typeddict

import msgspec
from msgspec import Struct
from msgspec.inspect import AnyType, DataclassType, DictType, Metadata, StructType, TypedDictType, type_info

from palaver.protocol.codec import floats_to_integers, split_path
from palaver.protocol.errors import ProtocolError

_PYDANTIC_PACKAGES: Final = ("pydantic", "annotated_types")
"""Packages with constraints that only Pydantic applies."""


def check_params_type(method: str, kind: Any) -> None:
    """Raise TypeError unless a type describes an object, and `to_params` applies all its constraints."""
    if _is_pydantic(kind):
        return
    info = type_info(kind)
    while isinstance(info, Metadata):
        info = info.type
    if not isinstance(info, StructType | DataclassType | TypedDictType | DictType | AnyType):
        rule = "params must be a dataclass, TypedDict, msgspec.Struct, Pydantic model or dict"
        raise TypeError(f"{method}: {rule}, not {kind!r}")
    for part in _parts(kind, set()):
        is_constraint = type(part).__module__.startswith(_PYDANTIC_PACKAGES) and not isinstance(part, type)
        if is_constraint or (_is_pydantic(part) and dataclasses.is_dataclass(part)):
            raise TypeError(f"{method}: {part!r} is only validated inside a Pydantic model; make the params one")


def _parts(kind: Any, seen: set[type]) -> Iterator[Any]:
    """Yield a type, and the types, annotations and dataclass defaults that it contains outside of Pydantic's types."""
    yield kind
    inner = [*get_args(kind)]
    if isinstance(kind, type) and kind not in seen and not _is_pydantic(kind):
        seen.add(kind)
        if dataclasses.is_dataclass(kind) or is_typeddict(kind) or issubclass(kind, Struct):
            inner += get_type_hints(kind, include_extras=True).values()
        if dataclasses.is_dataclass(kind):
            inner += [field.default for field in dataclasses.fields(kind)]
    for part in inner:
        yield from _parts(part, seen)


def to_params(data: dict[str, Any], kind: Any) -> Any:
    """Return decoded JSON as an instance of `kind`. Raise ProtocolError invalid_params with the path of the invalid field."""
    if _is_pydantic(kind):
        return _to_pydantic(kind, data)
    try:
        try:
            params = msgspec.convert(data, kind, dec_hook=_to_pydantic, str_keys=True)
        except msgspec.ValidationError as error:
            if "got `float`" not in str(error):
                raise
            floats_to_integers(data)
            params = msgspec.convert(data, kind, dec_hook=_to_pydantic, str_keys=True)
    except msgspec.ValidationError as error:
        rule, path = split_path(str(error))
        raise ProtocolError("invalid_params", rule, path=path) from None
    _store_defaults(params)
    return params


def _store_defaults(value: Any) -> None:
    """Copy the defaults of dataclasses into their instances. msgspec leaves them in the class, and omits them when it encodes."""
    if hasattr(type(value), "__dataclass_fields__"):
        for field in dataclasses.fields(value):
            if hasattr(value, field.name):
                object.__setattr__(value, field.name, item := getattr(value, field.name))
                _store_defaults(item)
    elif isinstance(value, Struct):
        _store_defaults(msgspec.structs.astuple(value))
    elif isinstance(value, (dict, list, tuple, set, frozenset)):
        for item in value.values() if isinstance(value, dict) else value:
            _store_defaults(item)


def encode_result(result: object) -> bytes:
    """Return a handler's result as JSON. Raise TypeError for a value that JSON cannot represent."""
    return msgspec.json.encode(result, enc_hook=_from_pydantic)


def _is_pydantic(kind: object) -> bool:
    """Return whether a type is a model or a dataclass of Pydantic."""
    return isinstance(kind, type) and hasattr(kind, "__pydantic_validator__")


def _to_pydantic(kind: Any, data: object) -> object:
    if not _is_pydantic(kind):
        # msgspec's convention for a hook. A TypeError would blame the client's params for the application's mistake.
        raise NotImplementedError(f"params cannot contain the type {kind!r}")
    try:
        return kind.__pydantic_validator__.validate_json(msgspec.json.encode(data))
    except ValueError as error:
        first = error.errors()[0]  # type: ignore[attr-defined]
        path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in first["loc"])
        raise ProtocolError("invalid_params", first["msg"], path=f"${path}") from None


def _from_pydantic(value: Any) -> object:
    if not _is_pydantic(type(value)):
        raise TypeError(f"a result cannot contain {type(value).__name__}")
    return value.model_dump(mode="json", by_alias=True)
