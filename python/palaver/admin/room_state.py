"""Private state of an application in a room, whose fields are keys in the room's table of decisions.

A block of the application, at any node, waits for its turn at the room's owner and reads the state (`beginState`), and later
stores its changes (`endState`). Turns only avoid conflicts: the version keeps a late block from overwriting newer state.
"""

import asyncio
from typing import Final
from weakref import WeakKeyDictionary

import msgspec

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation, OperationCall
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.types import Params
from palaver.rooms.decisions import resolve
from palaver.rooms.room import Room
from palaver.signaling.administration import OPERATOR, ModerationService

MAX_STATE_BYTES: Final = 64 << 10
"""Maximum size of the names and JSON values of a room's state, in bytes. Every block reads the whole state."""
TURN_SECONDS: Final = 2.0
"""Time after which the next block starts although the current one has not ended, in seconds. Its node may have died."""


class StateBlock(Params, omit_defaults=False):
    """State that a block has read, or the changes that it stores. Without a `version`, the block only gives up its turn."""

    token: str
    version: str = ""
    data: dict[str, str] = {}
    """Value of each field as JSON. An empty value removes the field."""
    defaults: list[str] = []
    """Fields in `data` that only have their initial value, which yields to any change in a merge."""


def read_state(room: Room) -> dict[str, str]:
    registers = ((name, register) for (kind, _, name), register in room.rules.table.items() if kind == "state")
    return {name: value for name, register in registers if (value := resolve(register, msgspec.msgpack.decode, None))}


def write_state(room: Room, block: StateBlock) -> None:
    """Change fields of a room's state. Raise ProtocolError too_large. A state that a merge has made too large may shrink."""
    states = (stored := read_state(room)), stored | block.data
    before, after = (sum(len(f"{name}{value}".encode()) for name, value in state.items()) for state in states)
    if after > max(MAX_STATE_BYTES, before):
        rule = f"the state of a room can have at most {MAX_STATE_BYTES} bytes as JSON, not {after}"
        raise ProtocolError("too_large", rule, limit=ExceededLimit("stateBytes", MAX_STATE_BYTES))
    for name, value in block.data.items():
        author = "" if name in block.defaults else OPERATOR.identity
        room.decide({("state", "", name): value}, author, OPERATOR.peer)


def _version(room: Room) -> str:
    """Return a text that differs after every change or merge of the state, and for every ownership of the room."""
    times = [entry.stamp.at for key, register in room.rules.table.items() if key[0] == "state" for entry in register]
    return f"{room.rules.term}/{times}"


class RoomStateApi:
    """Internal operations on the state of this node's rooms."""

    def __init__(self, administration: ModerationService, nodes: ClusterAdminClient | None) -> None:
        self._find_room, self._nodes = administration.find_room, nodes
        self._queues: WeakKeyDictionary[Room, dict[str, asyncio.Future[None]]] = WeakKeyDictionary()
        """Unfinished blocks of each room by token, in the order of their turns. A future is done once its turn has begun."""
        self.operations = (
            Operation("POST", "", "beginState", "Wait and read.", self._begin, StateBlock, body=StateBlock),
            Operation("POST", "", "endState", "Store changes.", self._end, None, body=StateBlock),
        )

    async def _begin(self, call: OperationCall) -> StateBlock:
        if self._nodes is not None and await self._nodes.ask_owner(call.path["room"], b"") is not None:
            raise ProtocolError("unavailable", "the room has moved since the request arrived")
        room, token = self._find_room(call.path["room"]), call.body.token
        queue = self._queues.setdefault(room, {})
        turn = queue[token] = asyncio.Future()
        _advance(queue)
        if not turn.done():
            await asyncio.wait([turn], timeout=1.0)  # another node waits 2 s for the reply, and asks again
        if not turn.done() or room.has_moved:
            _advance(queue, token)
            raise ProtocolError("unavailable", "too many blocks wait for the state of the room")
        return StateBlock(token, _version(room), read_state(room))

    async def _end(self, call: OperationCall) -> None:
        room, block = self._find_room(call.path["room"]), call.body
        queue = self._queues.get(room, {})
        has_turn = next(iter(queue), block.token) == block.token
        _advance(queue, block.token)
        if not block.version:
            return
        if not has_turn or block.version != _version(room):
            cause = f"the room has moved or merged, or the block has kept others waiting for {TURN_SECONDS:g} s"
            raise ProtocolError("unavailable", f"the block has not changed the state: {cause}")
        write_state(room, block)
        if self._nodes is not None:  # also without changes, because the block may have read an unconfirmed one
            is_kept: asyncio.Future[bool] = asyncio.Future()
            # A node that loses the room calls back, too. An orderly handover does so before the room has moved.
            self._nodes.confirm(room.id, lambda: is_kept.set_result(not room.has_moved))
            await asyncio.wait([is_kept], timeout=10.0)
            if not (is_kept.done() and is_kept.result()):
                raise ProtocolError("unavailable", "no replica has confirmed the state; it may have been changed")


def _advance(queue: dict[str, asyncio.Future[None]], ended: str = "") -> None:
    """Remove the block with the token `ended` from a queue, and begin the turn of the first block."""
    queue.pop(ended, None)
    if queue and not queue[first := next(iter(queue))].done():
        queue[first].set_result(None)
        asyncio.get_running_loop().call_later(TURN_SECONDS, _advance, queue, first)
