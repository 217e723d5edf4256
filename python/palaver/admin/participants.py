"""Admin operations that direct the client of one participant: to another room, and to the tracks that it receives."""

from collections.abc import Awaitable, Callable
from typing import Annotated

import msgspec
from msgspec import Meta

from palaver.admin.callers import is_person, moderator_of
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, AdminResponse
from palaver.admin.schemas import ErrorReply
from palaver.protocol import events
from palaver.protocol.errors import ProtocolError, optional_data
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.protocol.types import CallKind, Name, Params, Result, Source, Token, WideName
from palaver.rooms.participant import Participant
from palaver.rooms.rights import Claims
from palaver.rooms.room import Room
from palaver.signaling.moves import ParticipantMoves

ProducerIds = Annotated[list[Name], Meta(max_length=1000)]


class MoveBody(Params, forbid_unknown_fields=True):
    room: Annotated[WideName, Meta(description="Name of the destination, which opens if necessary.")]
    token: Annotated[
        Token | None, Meta(description="Participant's token for the destination. Omitted: the node signs one.")
    ] = None


class MoveResult(Result):
    room: str
    epoch: Annotated[int, Meta(description="Epoch of the destination.")]


class ArrivalBody(Params):
    """Participant whom the owner of another room is about to move."""

    claims: Claims
    call: CallKind
    muted: list[Source] = []
    """Track sources that a moderator has muted for this participant alone. A mute of everybody belongs to its room."""
    moved_by: str = ""


class SubscriptionsBody(Params, forbid_unknown_fields=True):
    subscribe: Annotated[ProducerIds, Meta(description="Ids of producers that the participant will receive.")] = []
    unsubscribe: Annotated[ProducerIds, Meta(description="Ids of producers that it will no longer receive.")] = []


class ParticipantsApi:
    def __init__(self, moves: ParticipantMoves, administer: Callable[[AdminRequest], Awaitable[AdminResponse]]) -> None:
        """Create the operations. `administer` executes one of `internal_operations` at the node that owns its room."""
        self._moves = moves
        self._administer = administer
        self.operations = (
            Operation("POST", "/v1/rooms/{room}/participants/{peer}/move", "moveParticipant",
                      "Move a participant to another room.", self.move, MoveResult, body=MoveBody, body_required=True,
                      accepts_caller=True, awaits_change=True),
            Operation("POST", "/v1/rooms/{room}/participants/{peer}/subscriptions", "updateSubscriptions",
                      "Tell the client of a participant to start or stop receiving tracks.", self.update_subscriptions, Empty,
                      body=SubscriptionsBody, body_required=True, accepts_caller=True),
        )  # fmt: skip
        self.internal_operations = (
            Operation("POST", "/v1/rooms/{room}/arrivals", "expectParticipant",
                      "Check that a moved participant may join, and open the room.", self._expect, MoveResult,
                      body=ArrivalBody, body_required=True, opens_room=True),
        )  # fmt: skip

    async def move(self, call: OperationCall) -> MoveResult:
        body: MoveBody = call.body
        room, target = self._find(call)
        actor = moderator_of(call.caller, room)
        token, claims = self._moves.authorize(room, target, body.room, body.token, actor)
        await self._moves.check_approval(target.session, claims, body.room)
        muted = sorted(room.mutes.single.get(target.identity, ()))
        arrival = msgspec.json.encode(ArrivalBody(claims, room.call, muted, actor.identity))
        response = await self._administer(AdminRequest("expectParticipant", {"room": body.room}, {}, arrival))
        if response.status >= 400:
            error = msgspec.json.decode(response.body, type=ErrorReply).error
            message = f"the participant cannot join {body.room!r}: {error.message}"
            raise ProtocolError(error.data.reason, message, **optional_data(limit=error.data.limit))  # type: ignore[arg-type]
        result = msgspec.json.decode(response.body, type=MoveResult)
        room, target = self._find(call)  # the participant may have left in the meantime
        by = room.dispatcher.visible_actor(moderator_of(call.caller, room).peer)
        self._moves.begin(room, target, events.YouMoved(by, result.room, result.epoch, token))
        return result

    def _expect(self, call: OperationCall) -> MoveResult:
        body: ArrivalBody = call.body
        room = self._moves.expect(call.new_room, body.claims, body.call)
        self._moves.carry_mutes(room, body.claims.identity, body.muted, body.moved_by)
        return MoveResult(room.id, room.log.epoch)

    def update_subscriptions(self, call: OperationCall) -> Empty:
        body: SubscriptionsBody = call.body
        room, target = self._find(call)
        actor = moderator_of(call.caller, room)
        if is_person(call.caller) and target.identity != actor.identity and target.rank >= actor.rank:
            rule = "you can only change the subscriptions of participants below your own role"
            raise ProtocolError("forbidden", rule, need="role")
        _check_subscriptions(room, target, body)
        by = room.dispatcher.visible_actor(actor.peer)
        room.notify(events.YouSubscriptions(by, body.subscribe, body.unsubscribe), to=target.peer)
        return EMPTY

    def _find(self, call: OperationCall) -> tuple[Room, Participant]:
        room = self._moves.administration.find_room(call.path["room"])
        target = room.participants.get(call.path["peer"])
        if target is None:
            raise ProtocolError("not_found", "there is no such participant")
        return room, target


def _check_subscriptions(room: Room, target: Participant, body: SubscriptionsBody) -> None:
    """Raise ProtocolError if a client could not make these changes. An unsubscribed producer may have ended already."""
    if room.call == "p2p":
        raise ProtocolError("wrong_state", "a peer-to-peer call has no subscriptions")
    if not set(body.subscribe).isdisjoint(body.unsubscribe):
        raise ProtocolError("invalid_params", "a producer is in both lists", path="$.unsubscribe")
    if body.subscribe and not (target.grants.can_subscribe and target.subscribe == "auto"):
        raise ProtocolError("wrong_state", "the participant lacks canSubscribe, or has joined only to publish")
    for id in body.subscribe:
        producer = room.media.producers.find(target.identity, id)
        if producer is None or producer.peer == target.peer or producer.kind == "data":
            raise ProtocolError("not_found", f"the participant can receive no track {id!r}", path="$.subscribe")
