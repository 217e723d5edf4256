"""Remote procedure calls for the interfaces MediaNode and MediaEventListener.

The type annotations of the interfaces define the encoding, so new methods need no code here. Nodes of earlier releases
ignore methods that they do not know.
"""

import inspect
from typing import Any, Final, Protocol, get_type_hints

import msgspec
from msgspec import Struct

from palaver.protocol.sdp import Description
from palaver.protocol.sdp.translation import TranslatedOffer
from palaver.signaling.ports import Direction, MediaEventListener, MediaNode, SdpWithConsumerMids, SfuTransportId


class TranslatedNegotiation(Protocol):
    """Commands of a media node that announces `wire.TRANSLATED_SDP`, for SDP that the room's owner has parsed and checked."""

    async def apply_offer(
        self, handle: SfuTransportId, direction: Direction, offer: TranslatedOffer
    ) -> SdpWithConsumerMids:
        """Apply an offer like `accept_offer`. Return the engine's answer, without rejected sections and MediaStream ids."""

    async def apply_answer(self, handle: SfuTransportId, answer: Description) -> None: ...


class MethodSignature(Struct, frozen=True):
    """Argument and result types of a method, by which a remote call is encoded and decoded."""

    arguments: type[Struct]
    result: Any
    has_result: bool

    def decode(self, arguments: bytes) -> Struct | None:
        """Decode the arguments of a call. Return None if a newer release has encoded them differently."""
        try:
            return msgspec.msgpack.decode(arguments, type=self.arguments)
        except msgspec.ValidationError:
            return None


def method_signatures(interface: type) -> dict[str, MethodSignature]:
    """Return the methods of an interface by name. The first argument of each must be a room or a transport handle."""
    methods = {}
    for name, function in inspect.getmembers(interface, inspect.isfunction):
        parameters = [*inspect.signature(function).parameters.values()][1:]
        if name.startswith("_") or not parameters:
            continue
        hints = get_type_hints(function)
        fields: list[Any] = []
        for parameter in parameters:
            default = msgspec.NODEFAULT if parameter.default is parameter.empty else parameter.default
            fields.append((parameter.name, hints[parameter.name], default))
        arguments = msgspec.defstruct(name, fields, frozen=True, array_like=True)
        methods[name] = MethodSignature(arguments, hints["return"], inspect.iscoroutinefunction(function))
    return methods


COMMANDS: Final = method_signatures(MediaNode) | method_signatures(TranslatedNegotiation)
EVENTS: Final = method_signatures(MediaEventListener)


def room_of(call: Struct) -> str:
    first: str | SfuTransportId = getattr(call, call.__struct_fields__[0])
    return first if isinstance(first, str) else first.room
