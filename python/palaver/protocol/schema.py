"""Descriptions of the protocol, generated from the Structs that the node decodes with: OpenRPC, and the tables of the manual."""

from typing import Any, Final, get_args

import msgspec
from msgspec import inspect

from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import LIMITS, REASONS, ExceededLimit
from palaver.protocol.events import Event
from palaver.protocol.methods.table import METHODS
from palaver.protocol.schema_names import REFERENCE, with_published_names

OPENRPC: Final = "1.3.2"


def events() -> dict[str, type[Event]]:
    return {event.method: event for event in Event.__subclasses__()}


def openrpc(version: str) -> dict[str, Any]:
    """Return the OpenRPC document, with the extensions `x-events`, `x-errors`, `x-limits` and `x-closeCodes`."""
    return dict(with_published_names(openrpc_with_class_names(version)))


def openrpc_with_class_names(version: str) -> dict[str, Any]:
    event_types = events()
    structs = {struct for method in METHODS.values() for struct in (method.params, *_alternatives(method.result))}
    ordered = sorted(structs, key=lambda struct: struct.__name__)
    _, components = msgspec.json.schema_components(
        [*ordered, *event_types.values(), ExceededLimit], ref_template=REFERENCE
    )
    components = to_ecma_pattern(components)
    return {
        "openrpc": OPENRPC,
        "info": {"title": "Palaver client protocol", "version": version, "license": {"name": "Apache-2.0"}},
        "methods": [
            {
                "name": name,
                "summary": method.summary,
                "tags": [{"name": method.handler}],
                "paramStructure": "by-name",
                "params": _descriptors(components[method.params.__name__]),
                "result": {"name": "result", "schema": _result(method.result)},
            }
            for name, method in METHODS.items()
        ],
        "components": {"schemas": components},
        "x-events": {
            name: {"params": _reference(event), "head": ["epoch", "seq", "prev"]} for name, event in event_types.items()
        },
        "x-errors": {
            reason: {"code": code, "retry": retry, "message": message}
            for reason, (code, retry, message) in REASONS.items()
        },
        "x-limits": {name: {"description": text} for name, text in LIMITS.items()},
        "x-closeCodes": {code.name.lower(): code.value for code in CloseCode},
    }


def _alternatives(result: Any) -> tuple[Any, ...]:
    return get_args(result) or (result,)


def _reference(struct: Any) -> dict[str, Any]:
    return {"$ref": REFERENCE.format(name=struct.__name__)}


def _result(result: Any) -> dict[str, Any]:
    references = [_reference(struct) for struct in _alternatives(result)]
    return references[0] if len(references) == 1 else {"oneOf": references}


def _descriptors(struct: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the fields of a params Struct as OpenRPC content descriptors, required fields first."""
    required = set(struct.get("required", ()))
    fields = [
        {"name": name, "required": name in required, "schema": field} for name, field in struct["properties"].items()
    ]
    return sorted(fields, key=lambda field: not field["required"])


def to_ecma_pattern(value: Any) -> Any:
    r"""Convert regular expressions from Python to ECMA-262, which JSON Schema uses: \Z becomes $."""
    if isinstance(value, dict):
        return {key: to_ecma_pattern(item) for key, item in value.items()}
    if isinstance(value, list):
        return [to_ecma_pattern(item) for item in value]
    return value.replace("\\Z", "$") if isinstance(value, str) else value


def tables() -> str:
    """Return the Markdown reference of methods by handler, events, errors and limits."""
    methods_by_handler: dict[str, list[str]] = {}
    for name, method in METHODS.items():
        row = f"- **{name}** {_field_list(method.params)} → {_result_fields(method.result)}: {method.summary}"
        methods_by_handler.setdefault(method.handler, []).append(row)
    event_rows = [
        "Every event also has `epoch`, `seq` and `prev`.",
        "",
        *(f"- **{name}** {_field_list(event)}" for name, event in events().items()),
    ]
    errors_by_retry: dict[str, list[str]] = {}
    for reason, (code, retry, text) in REASONS.items():
        errors_by_retry.setdefault(retry, []).append(f"- **{reason}** ({code}): {text}")
    lines = ["### Methods"]
    for handler, methods in methods_by_handler.items():
        lines += ["", f"#### {handler}", "", *methods]
    lines += ["", "### Events", "", *event_rows, "", "### Errors"]
    for advice, errors in errors_by_retry.items():
        lines += ["", f'These errors have `retry: "{advice}"` by default:', "", *errors]
    lines += ["", "### Limits in errors", "", "| `limit.name` | `limit.max` bounds the |", "|---|---|"]
    lines += [f"| `{name}` | {text} |" for name, text in LIMITS.items()]
    return "\n".join(lines)


def _result_fields(result: Any) -> str:
    return " or ".join(_field_list(struct) for struct in _alternatives(result))


def _field_list(struct: Any) -> str:
    """Return the JSON field names of a Struct as Markdown. A question mark follows optional fields."""
    info = inspect.type_info(struct)
    assert isinstance(info, inspect.StructType), "params, results and events are Structs"
    may_be_left_out = issubclass(struct, msgspec.Struct) and struct.__struct_config__.omit_defaults
    unset = {field.name for field in msgspec.structs.fields(struct) if field.default is msgspec.UNSET}
    optional = {field.name for field in info.fields if may_be_left_out and not field.required} | unset
    names = [field.encode_name + ("?" if field.name in optional else "") for field in info.fields]
    return f"`{{{', '.join(names)}}}`"
