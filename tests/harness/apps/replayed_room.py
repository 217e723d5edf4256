"""State of a room as the receiver of webhooks can reconstruct it from events in the order of `seq`."""

from collections.abc import Iterable
from typing import Any

from palaver.protocol.types import Source
from palaver.protocol.webhooks import SOURCES
from palaver.rooms.rights import SOURCES as ALL
from palaver.rooms.rights import ModeratorMutes
from palaver.rooms.room import Room

Event = dict[str, Any]
SOURCES_BY_WORD: dict[str, Source] = {word: source for source, word in SOURCES.items()}


class ReplayedRoom:
    def __init__(self, events: Iterable[Event]) -> None:
        self.people: dict[str, Event] = {}
        """Latest description of each participant by peer id."""
        self.attributes: dict[str, str] = {}
        self.max_peers: int | None = None
        self.lock: Event | None = None
        self.mutes = ModeratorMutes()
        self.is_open = False
        for event in events:
            self._apply(event)

    def _apply(self, event: Event) -> None:
        participant = event.get("participant")
        match event["event"]:
            case "room_started":
                self.is_open = True
            case "room_finished":
                self.is_open = False
            case "participant_left":
                del self.people[participant["sid"]]
                return
            case "participant_joined":
                assert participant["sid"] not in self.people
                self.people[participant["sid"]] = participant
            case "room_updated":
                self.attributes, self.max_peers = event["room"]["attributes"], event["room"]["maxPeers"]
            case "room_locked":
                self.lock = event["lock"]
            case "room_unlocked":
                self.lock = None
            case "room_muted" | "room_unmuted" | "participant_muted" | "participant_unmuted" as kind:
                self._mute(kind, event["mute"])
        if participant is not None:
            assert participant["sid"] in self.people, "nothing is told of somebody who is not in"
            self.people[participant["sid"]] = participant

    def _mute(self, kind: str, mute: Event) -> None:
        for source in (SOURCES_BY_WORD[each] for each in mute["sources"]):
            match kind:
                case "room_muted":
                    self.mutes.for_all[source] = frozenset(mute.get("allExcept", []))
                case "room_unmuted":
                    self.mutes.for_all.pop(source)
                case "participant_muted":
                    for identity in mute["identities"]:
                        self.mutes.assign(identity, source, True)
                case "participant_unmuted":
                    for identity in mute["identities"]:
                        self.mutes.assign(identity, source, False)
                        if source in self.mutes.for_all:
                            self.mutes.for_all[source] |= {identity}

    def check(self, room: Room, *identities: str) -> None:
        """Assert that the state equals the room, including which identities are muted."""
        there = {each.peer: each for each in room.participants.values()}
        shown = {
            peer: (each["identity"], each["role"], each.get("name", ""), each.get("attributes", {}))
            for peer, each in self.people.items()
        }
        assert shown == {peer: (each.identity, each.role, each.name, each.attributes) for peer, each in there.items()}
        assert (self.attributes, self.max_peers) == (room.attributes, room.max_peers)
        lock = self.lock and (self.lock["mode"], self.lock.get("message", ""), {*self.lock.get("admit", ())})
        assert lock == (room.lock and (room.lock.mode, room.lock.message, room.lock.admit))
        for source in ALL:
            muted = [each for each in identities if room.mutes.covers(each, source)]
            assert [each for each in identities if self.mutes.covers(each, source)] == muted
