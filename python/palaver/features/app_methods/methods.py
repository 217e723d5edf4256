"""Methods that an application adds to the protocol under `app.`: their callers, params, results and errors."""

import logging
import math
import re
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import msgspec

from palaver.features.app_methods.types import check_params_type, encode_result, to_params
from palaver.protocol.codec import MSGPACK
from palaver.protocol.errors import AppMethodError, ExceededLimit, ProtocolError
from palaver.protocol.methods.conversation import MAX_DATA
from palaver.protocol.types import Role
from palaver.rooms.rights import RANK
from palaver.signaling.message import Message

log = logging.getLogger(__name__)

APP_PREFIX: Final = "app."
_NAME: Final = re.compile(r"app\.[A-Za-z_][A-Za-z0-9_.]{0,59}")
"""Name of an application's method. Requests have method names of at most 64 characters."""
MAX_PARAMS_BYTES: Final = MAX_DATA
"""Maximum size of the params of one call, in bytes. The same as for a chat message, because params are checked in Python."""
MAX_RESULT_BYTES: Final = 64 << 10
"""Maximum size of a result or an error as JSON, in bytes. Larger replies could fill the caller's send queue."""
MAX_CALLS_PER_CLIENT: Final = 32
"""Maximum number of waiting requests with which a client may start another call, which is the size of a batch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """Participant who has called a method of the application, as of the arrival of the request."""

    room: str
    identity: str
    """Identity from the participant's token."""
    peer: str
    """Id of the participant in the room, which admin operations take as `peer`."""
    role: Role
    name: str
    attributes: Mapping[str, str]
    private: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Private data from the application's `authenticate`. Empty for a participant with a token."""


AppHandler = Callable[[Caller, Any], Awaitable[object]]
AppCallRunner = Callable[[Callable[[], Awaitable[object]], float], Awaitable[object]]
"""Function that runs a handler for at most a number of seconds. Raises AppCallTimeout, or NodeBusyError if too many run."""


class AppCallTimeout(Exception):
    """Error for a handler that has not returned within its time limit, and has been cancelled."""


async def run_without_limits(handler: Callable[[], Awaitable[object]], seconds: float) -> object:
    return await handler()


CallKey = tuple[str, str, str, str, int]
"""Room, peer id, method, request id and hash of the params of a call."""
AppCall = Callable[[], Coroutine[Any, Any, dict[str, Any]]]
OnceRunner = Callable[[CallKey, AppCall], Coroutine[Any, Any, dict[str, Any]]]
"""Function that runs a call, or gives the outcome of an earlier call with the same key."""


async def run_always(key: CallKey, call: AppCall) -> dict[str, Any]:
    return await call()


class AppMethod:
    """One method of an application. Checks role and params, runs the application's handler, and checks the result."""

    def __init__(self, name: str, handler: AppHandler, *, params: Any, role: Role, seconds: float) -> None:
        check_method(name, params, role, seconds)
        self.name = name
        self._handler = handler
        self._params = params
        self._role = role
        self._seconds = seconds

    def handle(self, run: AppCallRunner, run_once: OnceRunner, message: Message, _: object) -> Coroutine[Any, Any, Any]:
        """Check a request and return the coroutine that handles it. Raise ProtocolError without calling the application."""
        room, participant = message.room_and_participant
        if participant.rank < RANK[self._role]:
            rule = f"{self.name} needs the role {self._role} or a higher one"
            raise ProtocolError("forbidden", rule, need="role", role=self._role)
        try:
            params = self._decode_params(message)
        except ProtocolError as error:
            raise self._to_refusal(error) from None
        if len(message.caller.pending) >= MAX_CALLS_PER_CLIENT:
            rule = f"at most {MAX_CALLS_PER_CLIENT} requests of a client can wait for their replies"
            raise ProtocolError(
                "unavailable", rule, after_ms=200, limit=ExceededLimit("pendingRequests", MAX_CALLS_PER_CLIENT)
            )
        caller = Caller(
            room=room.id,
            identity=participant.identity,
            peer=participant.peer,
            role=participant.role,
            name=participant.name,
            attributes=dict(participant.attributes),
            private=dict((message.session.claims and message.session.claims.private) or {}),
        )
        call = partial(self._call, run, partial(self._handler, caller, params))
        if (unique_id := message.unique_id) is None:
            return call()
        return run_once((room.id, participant.peer, self.name, unique_id, hash(bytes(message.raw))), call)

    def _decode_params(self, message: Message) -> Any:
        if len(memoryview(message.raw)) > MAX_PARAMS_BYTES:
            raise ProtocolError(
                "too_large",
                f"params can have at most {MAX_PARAMS_BYTES} bytes",
                path="$",
                limit=ExceededLimit("paramsBytes", MAX_PARAMS_BYTES),
            )
        data = message.codec.decode_data(message.raw)
        return None if self._params is None else to_params(data, self._params)

    async def _call(self, run: AppCallRunner, handler: Callable[[], Awaitable[object]]) -> dict[str, Any]:
        try:
            result = await run(handler, self._seconds)
        except AppCallTimeout:
            log.warning("a method of the application took too long", extra={"method": self.name})
            raise ProtocolError(
                "timeout",
                f"{self.name} has not finished within {self._seconds:g} s",
                limit=ExceededLimit("timeoutMs", round(self._seconds * 1000)),
            ) from None
        except ProtocolError as error:
            raise self._to_refusal(error) from None
        return {} if result is None else self._to_json(result)

    def _to_refusal(self, error: ProtocolError) -> AppMethodError:
        refusal = AppMethodError(error.reason, str(error), after_ms=error.after_ms)
        refusal.extra = self._to_json(error.body())["data"]
        return refusal

    def _to_json(self, value: object) -> dict[str, Any]:
        """Return a result or an error as data that both codecs can encode. Raise an exception if there is no such data."""
        encoded = encode_result(value)
        if len(encoded) > MAX_RESULT_BYTES:
            raise ValueError(f"the reply of {self.name} has {len(encoded)} bytes, more than {MAX_RESULT_BYTES}")
        data = msgspec.json.decode(encoded)
        if not isinstance(data, dict):
            raise TypeError(f"{self.name} must return an object, such as a dict, or None, not {type(value).__name__}")
        MSGPACK.reply(0, data)  # raises OverflowError for integers above 64 bits
        return data


def check_method(name: str, params: Any, role: Role, seconds: float) -> None:
    """Raise ValueError for an invalid name, role or time limit, and TypeError unless `params` is None or an object type."""
    if not _NAME.fullmatch(name):
        rule = f"after {APP_PREFIX!r}, use up to 60 ASCII letters, digits, dots and underscores"
        raise ValueError(f"{name!r} is no method name: {rule}")
    if role not in RANK:
        raise ValueError(f"{name}: {role!r} is no role; the roles are {', '.join(RANK)}")
    if not 0 < seconds < math.inf:
        raise ValueError(f"{name}: the time limit must be a positive number of seconds, not {seconds!r}")
    if params is not None:
        check_params_type(name, params)
