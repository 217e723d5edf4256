"""Requests that lock a room, remove participants and assign roles."""

from collections.abc import Callable, Mapping
from functools import partial

from palaver.base.construction import part_of_node
from palaver.protocol.methods.room_admin import (
    KickUser,
    KickUserResult,
    LockRoom,
    RoomVersionResult,
    SetRole,
    SetRoleResult,
    UnlockRoom,
)
from palaver.records.write_queue import Change, Deferred
from palaver.rooms.participant import Participant, request_key
from palaver.rooms.room import Room
from palaver.rooms.rule_values import RoomLock, new_lock
from palaver.signaling.administration import ModerationService, Principal, caller_as_moderator
from palaver.signaling.message import HandlerMethod, Message, apply_idempotently


@part_of_node("node.router.route(message)")
class RoomAdminHandler:
    def __init__(self, administration: ModerationService) -> None:
        self._administration = administration

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "lockRoom": self.lock_room,
            "unlockRoom": self.unlock_room,
            "kickUser": self.kick_user,
            "setRole": self.set_role,
        }

    def lock_room(self, message: Message, params: LockRoom) -> RoomVersionResult:
        message.work = len(params.admit)
        return self._set_lock(message, params, lambda room: new_lock(params, room.lock))

    def unlock_room(self, message: Message, params: UnlockRoom) -> RoomVersionResult:
        return self._set_lock(message, params, lambda room: None)

    def kick_user(self, message: Message, params: KickUser) -> Deferred[KickUserResult]:
        room, actor = caller_as_moderator(message)
        return self._administration.writes.run(partial(self._kick, room, room.participants[actor.peer], actor, params))

    def _kick(self, room: Room, moderator: Participant, actor: Principal, params: KickUser) -> Change[KickUserResult]:
        cache = moderator.reply_cache
        key, cached = request_key(params), cache.replies(KickUserResult)
        target = params.peer or room.peer_of.get(params.identity or "")
        if key in cached and target not in room.participants:
            ban_id = cached[key].ban_id
            if not ban_id or self._administration.find_ban(ban_id):  # after its end, the request is a new ban
                return cached[key]
        result = yield from self._administration.kick_as_change(room, params, actor)
        cache.add(key, result)
        return result

    def set_role(self, message: Message, params: SetRole) -> SetRoleResult:
        room, actor = caller_as_moderator(message)
        return self._administration.set_role(room, params, actor)

    def _set_lock(
        self, message: Message, params: LockRoom | UnlockRoom, lock: Callable[[Room], RoomLock | None]
    ) -> RoomVersionResult:
        room, actor = caller_as_moderator(message)
        set_lock = self._administration.set_lock
        return apply_idempotently(message, params, lambda: set_lock(room, lock(room), actor, params.if_version))
