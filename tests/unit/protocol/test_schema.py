"""Consistency of the protocol schema, docs/protocol.md and the TypeScript types with the node."""

import re
from pathlib import Path
from typing import Any

import pytest

from palaver.cli.schema import types
from palaver.protocol.methods.table import METHODS
from palaver.protocol.schema import events, openrpc, tables

DOCUMENT = openrpc("0")
REPOSITORY = Path(__file__).parents[3]
PAGE = REPOSITORY / "docs/protocol.md"

# Handler → verbs, of the first release.
FOUNDING = {
    "SessionHandler": "join leave disconnect heartbeat roomInfo",
    "ProducerHandler": "createProducer closeProducer pauseProducer resumeProducer replaceTrack changeEncoding",
    "ConsumerHandler": "createConsumer closeConsumer pauseConsumer resumeConsumer preferredLayers",
    "TransportHandler": "sdpOffer sdpAnswer iceCandidate iceRestart connectTransport",
    "MediaControlHandler": "mute unmute networkQuality videoStats audioStats mediaError",
    "RoomAdminHandler": "lockRoom unlockRoom kickUser setRole",
    "DiagnosticsHandler": "debugPing traceEvent chaosInject",
    "AuthHandler": "auth validateToken refreshToken",
}


def test_method_table_maps_the_37_core_signaling_methods_to_their_handlers() -> None:
    table = {name: method.handler for name, method in METHODS.items()}
    founding = {verb: handler for handler, verbs in FOUNDING.items() for verb in verbs.split()}
    assert founding.items() <= table.items()
    assert len(founding) == 37


def texts(value: Any, key: str) -> list[str]:
    """What a key says, wherever it stands."""
    if isinstance(value, dict):
        own = [value[key]] if isinstance(value.get(key), str) else []
        return own + [found for each in value.values() for found in texts(each, key)]
    return [found for each in value for found in texts(each, key)] if isinstance(value, list) else []


def test_every_ref_in_the_protocol_json_schema_resolves() -> None:
    schemas = DOCUMENT["components"]["schemas"]
    found = texts(DOCUMENT, "$ref")
    assert len(found) > 100
    assert all(each.removeprefix("#/components/schemas/") in schemas for each in found)


def test_regex_patterns_in_the_protocol_schema_use_ecmascript_syntax() -> None:
    found = texts(DOCUMENT, "pattern")
    assert found
    assert not any("\\Z" in pattern for pattern in found)


@pytest.mark.parametrize("name", sorted(events()))
def test_event_names_are_camel_case(name: str) -> None:
    assert re.fullmatch(r"[a-z]+([A-Z][a-z]+)*", name)


def test_generated_tables_in_the_protocol_documentation_are_up_to_date() -> None:
    """To mend: `make docs`."""
    page = PAGE.read_text()
    shown = page.split("<!-- tables -->\n")[1].split("\n<!-- /tables -->")[0]
    assert shown == tables()


def test_typescript_protocol_types_are_up_to_date() -> None:
    """To mend: `make client`."""
    assert (REPOSITORY / "clients/js/src/protocol.ts").read_text() == types()
