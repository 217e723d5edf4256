"""Exchange of the rules of rooms around a planned stop, which may be the beginning of a restart of the whole cluster.

A stopping node may be the first to start again, so it needs the rules of all rooms on its disk. No other node needs them:

1. The node records its stop at all members, and asks the owners for snapshots of their rules.
2. The node stores the snapshots as *held* entries, which are neither in force nor replicated.
3. While the stop is recorded, an owner replicates each change that must outrank a snapshot, such as a withdrawn right.
4. After its start, the node discards the snapshots if it finds a *witness*, a process that was a member at the stop. The cluster
   has then kept running. Otherwise, the node releases the snapshots as ordinary records, before it owns a room.

Releasing is always safe, and is what release 0.7 does with held entries on its disk.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

import msgspec

from palaver.links.port import NodeIncarnation
from palaver.records.record_index import digest_of
from palaver.records.record_kinds import STOP_KIND
from palaver.records.replicated_store import VersionedEntry
from palaver.records.write_queue import Change
from palaver.rooms.room import Room
from palaver.rooms.turns import Steps
from palaver.sharing import wire
from palaver.sharing.records import IsSibling, RoomSetupReplication
from palaver.sharing.roster import NodeRoster
from palaver.signaling.plane import SignalingPlane

SAVED_AT_ONCE: Final = 100
"""Number of rooms whose rules are sent together. Encoding them takes about 10 ms."""


@dataclass(eq=False, repr=False)
class PlannedStop:
    """Both sides of the exchange. Call `members_changed` before a new member gets checksums, and before this node owns rooms."""

    plane: SignalingPlane
    roster: NodeRoster
    replication: RoomSetupReplication
    is_sibling: IsSibling

    def __post_init__(self) -> None:
        self._links, self._store, self._rules = self.roster.links, self.plane.register, self.plane.rule_store
        self.awaited_saves: set[NodeIncarnation] = set()
        """Members, including this node, that have not answered `request_saves` yet."""
        stop = self._store.get(STOP_KIND, self._links.me.node)
        self._witnesses = msgspec.msgpack.decode(stop.body, type=set[int]) if stop and stop.body else set()
        """Digests of the members at this node's previous stop."""
        self._is_returning = True
        """Whether the snapshots of the previous stop have yet to be released or discarded."""
        self._is_stopping = False
        self._is_mixed = False
        """Whether a member ignores recorded stops. That member may take a room over, so rules must be saved at all nodes."""

    # --- the node that stops and returns ---

    def request_saves(self) -> None:
        """Ask for the rules of all rooms, so that this stopping node has them on its disk. Siblings share that disk."""
        self._is_stopping = True
        if self._is_returning:
            self._release()
        if members := sorted(self.roster.members):
            self.awaited_saves.add(self._links.me)
            self._for_all_rooms(self._save, partial(self.awaited_saves.discard, self._links.me))
        if owners := [member for member in members if self.roster.has_status(member) and not self.is_sibling(member)]:
            self._rules.record_stop(self._links.me.node, msgspec.msgpack.encode([*map(_digest, members)]))
        for owner in owners:
            self.awaited_saves.add(owner)
            wire.send(self._links, owner, wire.SaveRoomsRequest())

    def members_changed(self) -> None:
        if self._is_returning:
            self._look_for_witness()
        was_mixed, self._is_mixed = self._is_mixed, self.roster.has_member_without(wire.HELD_RULES)
        if self._is_mixed and not was_mixed and any(self._store.after(STOP_KIND)):
            self._for_all_rooms(self._save, lambda: None)

    def _look_for_witness(self) -> None:
        roster = self.roster
        witnesses = [member for member in roster.members if _digest(member) in self._witnesses]
        if roster.is_settled and any(witness.node in roster.eligible for witness in witnesses):
            self._is_returning = False
            self._store.writes.run_in_background(self._discard)
        elif roster.is_settled or not (witnesses or all(map(self.is_sibling, roster.members))):
            self._release()

    def _release(self) -> None:
        self._is_returning = False
        self._store.release_held()

    def _discard(self) -> Change[None]:
        """End the recorded stop, but only once the disk has no snapshot that could become outdated."""
        if (yield from self._store.discard_held()) and not self._is_stopping:
            self._store.write_behind([VersionedEntry(STOP_KIND, self._links.me.node, 0, self.plane.wall(), gone=True)])

    # --- owners ---

    def handle_save_request(self, member: NodeIncarnation, request: wire.SaveRoomsRequest) -> None:
        self._for_all_rooms(partial(self._save_for, member), partial(wire.send, self._links, member, wire.RoomsSaved()))

    def _save_for(self, member: NodeIncarnation, rooms: list[Room]) -> None:
        if self._is_mixed or not self.roster.has_status(member):
            self._save(rooms)
        elif snapshots := [*self._rules.take_snapshots(rooms, member.node)]:
            self.replication.send(snapshots, [member])

    def _save(self, rooms: list[Room]) -> None:
        for room in rooms:
            self._rules.save(room)

    def _for_all_rooms(self, handle: Callable[[list[Room]], None], on_done: Callable[[], object]) -> None:
        sessions = self.plane.sessions

        def steps() -> Steps:
            names = [*(sessions.rooms | sessions.turns.operations)]
            for start in range(0, len(names), SAVED_AT_ONCE):
                with self._store.batch():
                    handle([*filter(None, map(sessions.find_room, names[start : start + SAVED_AT_ONCE]))])
                yield
            on_done()

        sessions.turns.run("", steps())  # in a queue that delays neither a room nor the timers


def _digest(member: NodeIncarnation) -> int:
    return digest_of((member.node, member.life))
