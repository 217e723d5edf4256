"""Handle of a room for the application: its private state, and messages to its participants."""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import msgspec

from palaver.features.app_methods.types import encode_result, to_params
from palaver.protocol.errors import ProtocolError

WAIT_SECONDS: Final = 10.0
"""Time for which a block waits for its turn, and for a new owner of the room, in seconds."""
_open_blocks: Final[set[tuple[object, str]]] = set()
"""Task and room of each running block, by which a nested block is recognized."""


class RoomHandle:
    """Room at whichever node of the cluster owns it. `RunningNode.room` returns one."""

    def __init__(self, name: str, call: Callable[[str, str, object], Awaitable[Any]]) -> None:
        self.name = name
        self._call = call

    async def send(self, topic: str, data: object, *, identities: list[str] | set[str] | None = None) -> int:
        """Send a message to all participants, or to those with `identities`. Return the number of recipients."""
        if identities is not None and not identities:
            return 0
        try:
            sent = await self._call("sendMessage", self.name, {"topic": topic, "data": data, "identities": identities})
        except ProtocolError as error:
            if error.reason == "not_found":
                return 0
            raise
        return int(sent.get("recipients", 0))

    @asynccontextmanager
    async def state[S](self, kind: type[S]) -> AsyncIterator[S]:
        """Yield the room's private state, and store its changes when the block ends without an exception.

        `kind` is a dataclass, msgspec.Struct or Pydantic model whose fields have defaults. The blocks of a room run one after
        the other. Raise ProtocolError not_found, too_large or unavailable, and TypeError if the state does not fit `kind`.
        """
        if (key := (asyncio.current_task(), self.name)) in _open_blocks:
            raise RuntimeError(f"the state of the room {self.name!r} is already open in an enclosing block")
        _open_blocks.add(key)
        end: dict[str, object] = {"token": secrets.token_hex(8)}
        try:
            stored = await self._begin(end)
            before = _encode_fields(state := _decode_fields(stored["data"], kind))
            yield state
            # A value of the wrong type would make every later block fail, so decode what will be stored.
            decoded = _decode_fields(after := _encode_fields(state), kind)
            if hasattr(state, "model_dump") and decoded != state:
                raise TypeError(f"the JSON of {kind.__name__} loses a value, as with SecretStr, exclude or an alias")
        except BaseException:
            with suppress(ProtocolError, RuntimeError):  # the turn also ends by itself
                await self._call("endState", self.name, end)
            raise
        finally:
            _open_blocks.remove(key)
        changes = {name: after.get(name, "") for name in before | after if before.get(name) != after.get(name)}
        defaults = {name: before[name] for name in before if name not in stored["data"] and name not in changes}
        end |= {"version": stored["version"], "data": defaults | changes, "defaults": [*defaults]}
        await self._call("endState", self.name, end)

    async def _begin(self, body: object) -> Any:
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            try:
                return await self._call("beginState", self.name, body)
            except ProtocolError as error:
                if error.reason != "unavailable" or time.monotonic() > deadline:
                    raise
            await asyncio.sleep(0.05)


def _encode_fields(state: object) -> dict[str, str]:
    fields = msgspec.json.decode(encode_result(state), type=dict[str, msgspec.Raw])
    return {name: bytes(value).decode() for name, value in fields.items()}


def _decode_fields[S](fields: dict[str, str], kind: type[S]) -> S:
    try:
        state: S = to_params({name: msgspec.json.decode(value) for name, value in fields.items()}, kind)
    except ProtocolError as error:  # whose message may quote the state, which must not reach the log
        rule = "every field needs a default, and a value of its type"
        raise TypeError(f"the state does not fit {kind.__name__} at {error.extra['path']}: {rule}") from None
    if isinstance(state, dict):  # the room would remember every removed key
        raise TypeError("the state must be a dataclass, msgspec.Struct or Pydantic model, not a dict")
    return state
