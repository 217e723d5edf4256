"""The fields of what the native fast path takes are the same for it and for the Structs of the protocol.

They are taken from the Structs, so that a new one is tried here by itself.
"""

from collections.abc import Iterator
from typing import Any, Final

import msgspec
import msgspec.inspect
import pytest

from harness.simulation.plane import SDP, Client, Stage
from harness.simulation.relay_scenario import NullTracer, without_nulls
from palaver.protocol.methods.table import METHODS
from palaver.protocol.request import Request

Pairs = list[tuple[str, Any]]


def fields_of(kind: type[msgspec.Struct]) -> tuple[msgspec.inspect.Field, ...]:
    info = msgspec.inspect.type_info(kind)
    assert isinstance(info, msgspec.inspect.StructType)
    return info.fields


def values_of(kind: msgspec.inspect.Type) -> Iterator[Any]:
    """Yield values for a type: first a normal one, then values at and beyond its limits."""
    match kind:
        case msgspec.inspect.Metadata():
            yield from values_of(kind.type)
        case msgspec.inspect.UnionType():
            for each in kind.types:
                yield from values_of(each)
        case msgspec.inspect.StrType():
            yield from ("0", "", "ü", "u\u0308", "a\nb", "a\n", "\x7f", '"\\')
            if kind.max_length is not None:
                yield from ("x" * kind.max_length, "x" * (kind.max_length + 1))
        case msgspec.inspect.IntType():
            yield 1
            yield from (kind.ge, kind.ge - 1) if kind.ge is not None else ()
            yield from (kind.le, kind.le + 1) if kind.le is not None else ()
        case msgspec.inspect.LiteralType():
            yield from kind.values
        case msgspec.inspect.BoolType():
            yield from (True, False)
        case msgspec.inspect.ListType():
            yield from ([each] for each in values_of(kind.item_type))
            one = next(values_of(kind.item_type))
            yield from ([], [one] * (kind.max_length or 1), [one] * ((kind.max_length or 1) + 1))
        case msgspec.inspect.StructType():
            plain = {each.encode_name: next(values_of(each.type)) for each in kind.fields}
            yield plain
            first = kind.fields[0].encode_name  # objects without it would all be invalid
            for each in kind.fields:
                yield from ({first: plain[first], each.encode_name: value} for value in values_of(each.type))
        case _:
            yield None


def encoded(pairs: Pairs, binary: bool) -> msgspec.Raw:
    """Encode an object that may have duplicate keys."""
    if binary:
        body = b"".join(msgspec.msgpack.encode(part) for pair in pairs for part in pair)
        return msgspec.Raw(bytes([0x80 | len(pairs)]) + body)
    body = b",".join(msgspec.json.encode(name) + b":" + msgspec.json.encode(value) for name, value in pairs)
    return msgspec.Raw(b"{" + body + b"}")


READER: Final = "rust/signaling/src/relay.rs, or heartbeat.rs beside it,"
WRITER: Final = "rust/signaling/src/relay_frames.rs"
GOOD: Final[dict[str, dict[str, Any]]] = {
    "sdpOffer": {"transport": "p", "sdp": SDP, "direction": "p2p"},
    "sdpAnswer": {"transport": "p", "sdp": SDP},
    "iceCandidate": {"transport": "p", "candidates": ["c"]},
    "heartbeat": {"t": 7},
}
"""What the fast path takes; `to` and `generation` are added to what is relayed."""
NUMBERS: Final = (0, 1, -1, 1.5, 2**53 - 1, 2**53, 2**53 + 1, 10**9, 10**9 + 1)
"""Those at which JSON, or a bound of the protocol, may end."""


class Exchange:
    """Two who have a connection, and messages that one sends the other. Where requests are traced there is no fast path."""

    def __init__(self, method: str, binary: bool, fast: bool = True) -> None:
        self.method = method
        self.binary = binary
        self.stage = Stage(tracer=None if fast else NullTracer())
        alice, bob = (self.stage.enter(each, binary=binary) for each in ("alice", "bob"))
        self.sender, self.receiver = (bob, alice) if method == "sdpAnswer" else (alice, bob)
        self.generation = 0
        self._offer(alice, bob)
        bob.call("iceCandidate", to=alice.peer, generation=1, **GOOD["iceCandidate"])

    def next_params(self) -> dict[str, Any]:
        """Those of a message that can be delivered now."""
        self.stage.advance(2.0)  # no limit is reached by what is refused
        if self.method == "sdpAnswer":
            self._offer(self.receiver, self.sender)
        self.receiver.take()
        if self.method == "heartbeat":
            return dict(GOOD["heartbeat"])
        ahead = self.method == "sdpOffer"
        self.generation += ahead
        return GOOD[self.method] | {"to": self.receiver.peer, "generation": self.generation}

    def send(self, params: Pairs, envelope: Pairs | None = None) -> bool:
        """Whether the fast path took it."""
        head: Pairs = [("jsonrpc", "2.0"), ("id", "x"), ("method", self.method)]
        whole = [*head, ("params", encoded(params, self.binary)), *(envelope or [])]
        message, path = bytes(encoded(whole, self.binary)), self.sender.fast_path
        if path is not None and path.pass_on(message):
            return True
        self.sender.receive(message)
        return False

    def outcome(self, changed: dict[str, Any]) -> tuple[Any, Any]:
        """What the sender is answered, and what the receiver is told."""
        self.send(list((self.next_params() | changed).items()))
        return self.sender.replies.pop("x"), without_nulls(self.receiver.take())

    def _offer(self, sender: Client, receiver: Client) -> None:
        self.generation += 1
        sender.call("sdpOffer", to=receiver.peer, generation=self.generation, **GOOD["sdpOffer"])


each_encoding = pytest.mark.parametrize("binary", [False, True], ids=["JSON", "MessagePack"])
each_method = pytest.mark.parametrize("method", GOOD)


@each_encoding
@each_method
def test_native_fast_path_parser_knows_every_params_field_of_the_methods_it_handles(method: str, binary: bool) -> None:
    """It steps over what it does not know, but leaves a message to the long way in which a field that it knows stands twice."""
    kind = METHODS[method].params
    exchange = Exchange(method, binary)
    for field in fields_of(kind):
        params = exchange.next_params()
        twice = [(field.encode_name, params.pop(field.encode_name, next(values_of(field.type))))] * 2
        taken = exchange.send([*params.items(), *twice])
        assert not taken, f"{READER} does not know `{field.encode_name}` of {kind.__module__}.{kind.__name__}"
    assert exchange.send(list(exchange.next_params().items())), "where each stands once, the fast path takes it"


@each_encoding
@each_method
def test_native_fast_path_parser_knows_every_field_of_the_json_rpc_envelope(method: str, binary: bool) -> None:
    exchange = Exchange(method, binary)
    for field in fields_of(Request):
        params = list(exchange.next_params().items())
        value = encoded(params, binary) if field.name == "params" else next(values_of(field.type))
        taken = exchange.send(params, envelope=[(field.encode_name, value)] * 2)
        assert not taken, f"{READER} does not know `{field.encode_name}` of {Request.__module__}.Request"


@each_encoding
@each_method
def test_native_fast_path_and_python_path_treat_every_params_value_identically(method: str, binary: bool) -> None:
    kind = METHODS[method].params
    for field in fields_of(kind):
        short, long = (Exchange(method, binary, fast) for fast in (True, False))
        for value in (*values_of(field.type), *NUMBERS):
            given = {field.encode_name: value}
            place = f"`{field.encode_name}` of {kind.__module__}.{kind.__name__}: {value!r:.80}"
            assert short.outcome(given) == long.outcome(given), f"{READER} or {WRITER} makes something else of {place}"
