"""Messages between participants, and changes to the names and attributes of participants and rooms."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from msgspec import UNSET
from msgspec.structs import replace

from palaver.protocol import events
from palaver.protocol.codec import MSGPACK
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.conversation import (
    DeleteMessages,
    SendMessage,
    SendMessageResult,
    UpdatePeer,
    UpdatePeerResult,
    UpdateRoom,
)
from palaver.protocol.methods.room_admin import RoomVersionResult
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.protocol.webhooks import WebhookMessage
from palaver.rooms.chat_rules import MESSAGES_PER_SECOND
from palaver.rooms.participant import Participant
from palaver.rooms.rights import OWN_NAME, check_kind_unchanged, check_may_choose
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.signaling.administration import ModerationService, caller_as_moderator, participant_as_principal
from palaver.signaling.admission import (
    check_data,
    check_retention,
    may_update_itself,
    require_moderator,
    require_publishing,
)
from palaver.signaling.message import HandlerMethod, Message, apply_idempotently
from palaver.signaling.router import AcceptedMessage


@dataclass(eq=False, repr=False)
class ConversationHandler:
    """Handler of `sendMessage`, `deleteMessages`, `updatePeer` and `updateRoom`."""

    sessions: SessionManager
    administration: ModerationService
    wall: Callable[[], float]
    settings: LiveSettings

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "sendMessage": self.send,
            "deleteMessages": self.delete,
            "updatePeer": self.update_peer,
            "updateRoom": self.update_room,
        }

    def send(self, message: Message, params: SendMessage) -> SendMessageResult:
        room, sender = message.room_and_participant
        may_address_all = _check_sender(room, sender)
        if params.id is not None and (cached := sender.reply_cache.replies(SendMessageResult).get(params.id)):
            return cached
        check_retention(params, is_for_all=params.to is None)
        size = check_data(params.data, message.codec is MSGPACK)
        to = None if params.to is None else _recipients(room, params.to)
        if not may_address_all and (
            to is None or not all(room.participants[peer].is_exempt_from_closed_chat for peer in to)
        ):
            raise ProtocolError("forbidden", "the chat is closed: you can only write to moderators", need="roomAdmin")
        if to is None:
            _charge_audience_budget(room, sender, size)
        message.work = room.dispatcher.count_outside_audience if params.to == "moderators" else len(params.to or ())
        kind = events.LossyMessage if params.lossy else events.Message
        id = params.id or self.sessions.new_id("m")
        name = (sender.name or "") if params.keep or sender.is_viewer else ""
        event = kind(sender.peer, sender.identity, params.topic, params.data, id, int(self.wall() * 1000), name)
        if params.repeats is not None:
            event.first_at = min(params.repeats.at, event.at)
            if room.chat_rules.is_deleted(replace(event, at=event.first_at)):
                raise ProtocolError("forbidden", "a moderator has deleted this message")
        # A notification gets no reply, so a client never has to repeat it to get one.
        is_fire_and_forget = params.lossy and message.id is UNSET
        result = SendMessageResult(id, event.at)
        if params.id is not None and not is_fire_and_forget:
            room.cache_reply(sender, result)
        seq = room.messages.send(event, to)
        if params.keep:
            room.messages.retain(event, seq, self.sessions.settings.limits)
        if not params.lossy:
            self._observe(room, sender, event, size, to)
        return result

    def accept_ordinary(self, session: SignalingSession, topic: str, id: str | None) -> AcceptedMessage | None:
        """Accept a reliable message to everybody for the fast path, which has checked its data and the rate limits.

        Return None, with nothing changed, if `send` or the path to it would do more than reply, log the event and deliver it.
        """
        room, sender, turns = session.room, session.participant, self.sessions.turns
        if room is None or sender is None:
            return None
        must_wait = turns.is_budget_spent or room.id in turns.queues
        if must_wait and (room.id != turns.served_room or room.id in turns.operations):
            return None
        try:
            if not _check_sender(room, sender) or sender.role == "observer" or sender.is_listed_for_chat:
                return None  # the chat is closed, or the event needs a viewer's name
        except ProtocolError:  # `send` reports the refusal
            return None
        if self.settings.events.messages and self._is_reported(topic):
            return None
        if session.previous_ticket or session.has_foreign_seq:  # `confirm_ticket` is due
            return None
        if id is not None and id in sender.reply_cache.replies(SendMessageResult):
            return None
        if (recipients := room.dispatcher.begin_native_broadcast()) is None:
            return None
        at = int(self.wall() * 1000)
        if id is None:
            id = self.sessions.new_id("m")
        elif room.log.takes_chat:
            sender.reply_cache.add(id, SendMessageResult(id, at))
        else:
            room.cache_reply(sender, SendMessageResult(id, at))
        return sender.peer, sender.identity, id, at, recipients

    def delete(self, message: Message, params: DeleteMessages) -> Empty:
        room, actor = caller_as_moderator(message)
        self.administration.delete_messages(room, params, actor)
        return EMPTY

    def _is_reported(self, topic: str) -> bool:
        return topic in self.settings.events.messages or "*" in self.settings.events.messages

    def _observe(
        self, room: Room, sender: Participant, event: events.Message, size: int, to: frozenset[str] | None
    ) -> None:
        if self._is_reported(event.topic):
            data = event.data if size <= self.settings.events.message_bytes else None
            details = WebhookMessage(event.id, event.topic, data, size, sorted(to or ()))
            room.observe("message_sent", sender, by=sender.peer, details=details)

    def update_peer(self, message: Message, params: UpdatePeer) -> UpdatePeerResult:
        room, actor = message.room_and_participant
        target = room.participants.get(params.peer or actor.peer)
        if target is None or (target.hidden and target is not actor and not actor.is_moderator):
            raise ProtocolError("not_found", "there is no such participant", path="$.peer")
        key = message.queued_id
        if key in actor.reply_cache.replies(RoomVersionResult):
            return UpdatePeerResult(room.version, target.name, target.attributes)
        if target is not actor:
            require_moderator(actor.role)
        elif not may_update_itself(actor.grants, actor.role):
            rule = "the token does not allow you to change your name or attributes"
            raise ProtocolError("forbidden", rule, need="canUpdateOwnMetadata")
        elif not actor.is_moderator and (claims := actor.session.claims) is not None:
            check_kind_unchanged(actor.attributes, params.attributes)  # no grant would allow that change
            changed = [key for key, value in params.attributes.items() if value != actor.attributes.get(key)]
            check_may_choose(claims, changed if params.name in (None, actor.name) else [OWN_NAME, *changed])
        result = self.administration.update_peer(room, target, params, participant_as_principal(actor))
        if key is not None:
            actor.reply_cache.add(key, RoomVersionResult(result.version, True))
        return result

    def update_room(self, message: Message, params: UpdateRoom) -> RoomVersionResult:
        room, actor = caller_as_moderator(message)
        return apply_idempotently(message, params, lambda: self.administration.update_room(room, params, actor))


def _check_sender(room: Room, sender: Participant) -> bool:
    """Apply the rules about who may send, for both paths. Return False if only moderators may receive, or raise ProtocolError."""
    # The conditions save the usual sender four calls, which would slow down the fast path. A test compares them with the calls.
    if sender.role == "observer" or sender.grants.hidden or not sender.grants.can_publish_data:
        require_publishing(sender.grants, room.role_in_chat(sender), "data")
    return room.chat_rules.mode != "moderators" or not room.is_chat_closed_to(sender)


def _charge_audience_budget(room: Room, sender: Participant, size: int) -> None:
    """Count a message to everybody against the budget of a room with an audience. Raise ProtocolError rate_limited."""
    audience = room.dispatcher.audience
    if audience is None:
        return
    if delay := audience.message_delay(sender, size):
        rule = f"a room with an audience carries {MESSAGES_PER_SECOND} messages a second, shared among its senders"
        raise ProtocolError(
            "rate_limited",
            rule,
            after_ms=math.ceil(delay * 1000),
            limit=ExceededLimit("messagesPerSecond", MESSAGES_PER_SECOND),
        )
    audience.charge_message(sender, size)


def _recipients(room: Room, to: list[str] | str) -> frozenset[str]:
    """Return the peer ids of a message's recipients. Raise ProtocolError not_found if none of them is in the room."""
    if isinstance(to, str):
        return room.dispatcher.moderators()
    present = frozenset(peer for peer in to if peer in room.participants and not room.participants[peer].hidden)
    if not present:
        raise ProtocolError(
            "not_found",
            "none of the recipients is in the room: `to` must contain peer ids, not identities",
            path="$.to",
        )
    return present
