"""Payloads that are bytes or a dict come back as the type that was given."""

import pickle

import pytest

from palaver.core import ArgumentError, BroadcastBuffer, GossipEnvelope, KeyManager, WriteAheadLog
from palaver.core.payloads import MARKER, decode_payload, encode_payload

KEYS = KeyManager()
PAYLOADS = [{}, {"é\ud800": [1.5, None, {"a": True}]}, b"{}", MARKER, MARKER + b"j{}", MARKER + b"t\x01ab"]


@pytest.mark.parametrize("payload", PAYLOADS)
@pytest.mark.parametrize("kind", [0, 255, "", "pïng", "x" * 255])
def test_envelope_returns_its_type_and_payload(kind, payload):
    envelope = pickle.loads(pickle.dumps(GossipEnvelope(kind, payload, KEYS)))
    assert (envelope.type, envelope.payload) == (kind, payload)


def test_log_and_buffer_return_their_payloads(tmp_path):
    buffer = BroadcastBuffer()
    with WriteAheadLog(tmp_path / "log") as log:
        log.append_many(PAYLOADS)
        assert [change for _, _, change in log.replay()] == PAYLOADS
    for payload in PAYLOADS:
        buffer.add_change(payload)
    assert sorted(buffer.next_batch(), key=ascii) == sorted(PAYLOADS, key=ascii)


def test_ordinary_bytes_are_sent_unchanged():
    assert encode_payload(b"\xffdata") == b"\xffdata"
    assert GossipEnvelope(2, b"\xffdata", KEYS).encode()[80:-64] == b"\xffdata"


@pytest.mark.parametrize("body", [b"", b"j", b"j[]", b"j\xff", b"?{}", pytest.param(b"j" + b"[" * 100_000, id="deep")])
def test_malformed_encoding_is_returned_as_bytes(body):
    assert decode_payload(MARKER + body) == MARKER + body


def test_dict_that_json_cannot_hold_is_refused():
    circular = {}
    circular["self"] = circular
    for payload, error in (({"a": b"bytes"}, TypeError), (circular, ArgumentError)):
        with pytest.raises(error, match=r"a dict is sent as JSON: .*; nothing was changed"):
            GossipEnvelope("ping", payload, KEYS)


@pytest.mark.parametrize(("kind", "rule"), [(-1, "from 0 to 255"), (256, "from 0 to 255"), ("é" * 128, "255 bytes")])
def test_envelope_type_out_of_range_is_refused(kind, rule):
    with pytest.raises(ArgumentError, match=rule):
        GossipEnvelope(kind, b"", KEYS)
