"""RelayReplicationQueue: a replica that gets relays immediately and other events later matches the owner's log."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.core import DecodeError
from palaver.native import ClientTrafficLink, EventLogTail, RelayReplicationQueue


class Copy:
    def __init__(self, owner: str, seq: int = 0) -> None:
        self.owner = owner
        self.log = EventLogTail(0, 8, 200, seq)
        self.progress: dict[str, bytes] = {}


class Copied:
    """A log with a copy at another node."""

    def __init__(self, name: str, relays: RelayReplicationQueue) -> None:
        self.name = name
        self.relays = relays
        self.log = EventLogTail(1, 8, 200)
        self.changed: list[str] = []
        self.log.report(self.changed, name)
        self.copy = Copy("a")
        self.look()

    def look(self) -> None:
        self.changed.clear()
        self.log.settle()
        missing = self.log.seq - (self.log.copied or 0)
        if missing > len(self.log):
            self.copy.log.leap(self.log.seq - len(self.log))
        for kept in self.log.newest(missing):
            if type(kept) is tuple:
                self.copy.log.keep_frame(kept[1], kept[0])
            else:
                self.copy.log.keep(kept, 9)
        self.log.follow(self.relays, self.name)


steps = st.tuples(st.sampled_from(["frame", "frame", "frame", "entry", "turn"]), st.booleans())


@given(st.lists(steps, max_size=50))
def test_event_log_of_a_room_replica_matches_that_of_the_room_owner(script: list[tuple[str, bool]]) -> None:
    pieces: list[bytes] = []
    copies: dict[str, Copy] = {}
    link = ClientTrafficLink("a", pieces.append, None, copies)
    relays = RelayReplicationQueue(link)
    rooms = [Copied(name, relays) for name in ("one", "other")]
    copies.update({each.name: each.copy for each in rooms})
    for number, (step, which) in enumerate([*script, ("turn", False)]):
        room = rooms[which]
        if step == "frame":
            room.log.keep_frame(bytes([number]) * number, f"peer-{number % 3}")
        elif step == "entry":
            room.log.keep(number, 9)
        else:
            assert relays.leave() == bool(pieces)
            while pieces:
                assert link.take(pieces.pop(0))
            for each in rooms:
                if each.changed:
                    each.look()
                assert each.copy.log.seq == each.log.seq == each.log.copied
                assert each.copy.log.newest(99) == each.log.newest(99)


def test_a_relayed_signaling_message_marks_the_room_dirty_only_if_it_is_not_replicated_immediately() -> None:
    room = Copied("room", RelayReplicationQueue(ClientTrafficLink("a", print, None, {})))
    room.log.keep_frame(b"relay", "bob")
    assert room.changed == []
    room.log.keep("entry", 5)
    room.log.keep_frame(b"behind it", "bob")
    assert (room.changed, room.log.copied, room.log.seq) == (["room"], 1, 3)
    room.log.follow(None, "room")
    assert room.log.copied is None


def test_room_replica_accepts_relayed_messages_only_from_the_room_owner_and_restarts_its_log_at_a_gap() -> None:
    pieces: list[bytes] = []
    relays = RelayReplicationQueue(ClientTrafficLink("b", pieces.append, None, {}))
    room = Copied("room", relays)
    room.log.keep_frame(b"relay", "bob")
    assert (relays.leave(), relays.leave()) == (True, False)
    (piece,) = pieces
    copies: dict[str, Any] = {"room": Copy("somebody else")}
    link = ClientTrafficLink("a", print, None, copies)
    assert link.take(piece)
    assert ClientTrafficLink("a", print, None, {}).take(piece)
    assert copies["room"].log.seq == 0
    copies["room"] = Copy("a", seq=7)
    assert link.take(piece)
    assert (copies["room"].log.seq, copies["room"].log.newest(9)) == (1, [("bob", b"relay")])
    with pytest.raises(DecodeError, match="a replicated relay message"):
        link.take(piece[:-1])
