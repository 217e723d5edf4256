"""Generator of clients/js/src/protocol.ts, the protocol as TypeScript types, from the OpenRPC document."""

import json
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from palaver.protocol.methods.table import METHODS
from palaver.protocol.schema import openrpc_with_class_names, to_ecma_pattern
from palaver.protocol.schema_names import REFERENCE

Schema = dict[str, Any]

_HEAD = """\
/**
 * TypeScript types of the client protocol. `make client` generates them from the Structs with which a node decodes messages.
 *
 * `palaver schema` also has the limits of sizes and the patterns of texts.
 */
"""
_EVENT_HEAD = """\
/** Further fields of every room event: the epoch of the room, the event's sequence number, and that of your previous event. */
export interface EventHead {
  epoch?: number;
  seq?: number;
  prev?: number;
}
"""


def declarations(*others: type[msgspec.Struct]) -> str:
    """Return TypeScript source that declares the protocol: its Structs, methods (`Verbs`), events, error reasons and limits.

    `others` are further Structs to declare, such as the bodies of webhooks.
    """
    document = openrpc_with_class_names("")
    _, other_schemas = msgspec.json.schema_components(others, ref_template=REFERENCE)
    structs = document["components"]["schemas"] | to_ecma_pattern(other_schemas)
    return "\n".join(
        [
            _HEAD,
            *(_interface(name, struct) for name, struct in sorted(structs.items())),
            _EVENT_HEAD,
            _table("Verbs", "Params and result of each method.", _verbs(document["methods"])),
            _table("Events", "Fields of each event.", _events(document["x-events"])),
            _union("ErrorReason", "Reasons for which a node refuses a request.", document["x-errors"]),
            _union("LimitName", "Values of `ExceededLimit.name`. Later releases may add names.", document["x-limits"]),
        ]
    )


def _interface(name: str, struct: Schema) -> str:
    required = struct.get("required", ())
    fields = "".join(
        f"{_comment(field, '  ')}  {key}{f': {_type(field)}' if key in required else f'?: {_type(field)} | undefined'};\n"
        for key, field in struct["properties"].items()
    )
    if not fields:
        return f"{_comment(struct)}export type {name} = Record<string, never>;\n"
    return f"{_comment(struct)}export interface {name} {{\n{fields}}}\n"


def _verbs(methods: list[Schema]) -> Iterator[str]:
    for method in methods:
        name, result = method["name"], _type(method["result"]["schema"])
        yield f"  /** {method['summary']} */\n"
        yield f"  {name}: {{ params: {METHODS[name].params.__name__}; result: {result} }};\n"


def _events(events: dict[str, Schema]) -> Iterator[str]:
    for name, event in events.items():
        yield f"  {name}: {_type(event['params'])} & EventHead;\n"


def _table(name: str, comment: str, rows: Iterator[str]) -> str:
    return f"/** {comment} */\nexport interface {name} {{\n{''.join(rows)}}}\n"


def _union(name: str, comment: str, values: Iterable[str]) -> str:
    alternatives = "".join(f"\n  | {json.dumps(value)}" for value in values)
    return f"/** {comment} */\nexport type {name} ={alternatives};\n"


def _comment(schema: Schema, indent: str = "") -> str:
    return f"{indent}/** {schema['description']} */\n" if "description" in schema else ""


def _type(schema: Schema) -> str:
    """Return the TypeScript type for a JSON schema."""
    match schema:
        case {"$ref": reference}:
            return str(reference).rpartition("/")[2]
        case {"anyOf": alternatives} | {"oneOf": alternatives}:
            return " | ".join(dict.fromkeys(map(_type, alternatives)))
        case {"enum": values}:
            return " | ".join(map(json.dumps, values))
        case {"type": "array"}:
            item = _type(schema.get("items", {}))
            return f"({item})[]" if " | " in item else f"{item}[]"
        case {"type": "object"}:
            return f"Record<string, {_type(schema.get('additionalProperties', {}))}>"
        case {"type": "integer"}:
            return "number"
        case {"type": "string" | "number" | "boolean" | "null" as name}:
            return str(name)
    return "unknown"
