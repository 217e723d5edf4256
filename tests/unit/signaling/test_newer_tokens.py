"""A new token ends a demotion or a change of grants, even without a date or within the same second. An old one does not."""

from __future__ import annotations

from dataclasses import dataclass

import jwt
import msgspec
import pytest

from harness.plane import Stage
from harness.settings import KEY_ID, SECRET
from palaver.protocol.joins import JoinGrants
from palaver.rooms.replica import Snapshot, take_snapshot


@dataclass
class Meeting:
    """Room in which Ada loses the right to publish, by a change of her grants or of her role."""

    stage: Stage
    is_dated: bool
    changes_role: bool

    def __post_init__(self) -> None:
        self.owner = self.stage.enter("olivia", role="owner")

    def issue(self, lifetime: int = 600) -> str:
        now = int(self.stage.plane.sessions.wall())
        claims = {"iss": KEY_ID, "sub": "ada", "video": {"room": "room", "roomJoin": True}}
        return jwt.encode(claims | {"nbf": now if self.is_dated else 0, "exp": now + lifetime}, SECRET, "HS256")

    def joins_as_publisher(self, token: str) -> bool:
        self.ada = self.stage.connect()
        you = self.ada.join(token=token)["you"]
        return you["grants"]["canPublish"] and you["role"] != "observer"

    def renew(self) -> str:
        return self.ada.call("refreshToken")["token"]

    def restrict(self) -> None:
        if self.changes_role:
            self.owner.call("setRole", peer=self.ada.peer, role="observer")
            return
        plane = self.stage.plane
        room = plane.sessions.rooms["room"]
        plane.administration.set_grants(room, room.participants[self.ada.peer], JoinGrants(can_publish=False))

    def change_owner(self) -> None:
        before, self.stage = self.stage, Stage()
        self.stage.now = before.now
        snapshot = msgspec.msgpack.encode(take_snapshot(before.plane.sessions.rooms["room"]))
        self.stage.plane.continue_room(msgspec.msgpack.decode(snapshot, type=Snapshot), 0.0)


@pytest.fixture(params=["dated grants", "dated role", "undated grants", "undated role"])
def meeting(stage: Stage, request: pytest.FixtureRequest) -> Meeting:
    return Meeting(stage, request.param.startswith("dated"), request.param.endswith("role"))


@pytest.mark.parametrize("changes_owner", [False, True])
@pytest.mark.parametrize("delay", [0.0, 30.0])
def test_only_tokens_from_the_second_of_a_change_onwards_end_it(
    meeting: Meeting, delay: float, changes_owner: bool
) -> None:
    old = [meeting.issue()]
    meeting.stage.advance(5.5)
    assert meeting.joins_as_publisher(meeting.issue())
    for _ in range(3):
        old += [meeting.issue(), meeting.renew()]
        meeting.stage.advance(1)
    meeting.restrict()
    meeting.stage.advance(delay)
    old.append(meeting.renew())
    if changes_owner:
        meeting.change_owner()
    assert not any(map(meeting.joins_as_publisher, old))
    assert meeting.joins_as_publisher(meeting.issue())
    assert meeting.joins_as_publisher(meeting.renew())
    assert not any(map(meeting.joins_as_publisher, old))


def test_held_token_undoes_no_change_of_its_own_second(meeting: Meeting) -> None:
    assert meeting.joins_as_publisher(held := meeting.issue())
    meeting.restrict()
    meeting.stage.advance(5)
    assert not meeting.joins_as_publisher(held)
    assert not meeting.joins_as_publisher(meeting.renew())


def test_token_with_a_longer_life_that_was_used_before_undoes_nothing(meeting: Meeting) -> None:
    assert meeting.joins_as_publisher(lasting := meeting.issue(lifetime=6000))
    assert meeting.joins_as_publisher(meeting.issue())
    meeting.stage.advance(5)
    meeting.restrict()
    assert not meeting.joins_as_publisher(lasting)


def test_token_that_ended_one_change_does_not_end_the_next(meeting: Meeting) -> None:
    for _ in range(2):
        assert meeting.joins_as_publisher(token := meeting.issue())
        meeting.stage.advance(5)
        meeting.restrict()
        assert not meeting.joins_as_publisher(token)


def test_undated_token_during_a_session_ends_no_demotion_at_the_next_join(stage: Stage) -> None:
    meeting = Meeting(stage, is_dated=False, changes_role=True)
    assert meeting.joins_as_publisher(meeting.issue())
    meeting.restrict()
    stage.advance(5)
    meeting.ada.call("refreshToken", token=meeting.issue())
    assert not meeting.joins_as_publisher(meeting.issue())
