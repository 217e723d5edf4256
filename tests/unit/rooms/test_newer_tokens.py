"""Only a new token with a date and a changed role or grant ends a demotion or a withdrawal. Others only take rights away."""

from dataclasses import dataclass
from typing import Any

import jwt
import msgspec
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Refusal, Stage
from palaver.cluster.rooms.replica.continuation import continue_room
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot
from palaver.protocol.joins import JoinGrants


@dataclass
class Meeting:
    """Room in which Ada loses the right to publish, by a change of her grants or of her role."""

    stage: Stage
    is_dated: bool
    changes_role: bool

    def __post_init__(self) -> None:
        self.owner = self.stage.enter("olivia", role="owner")

    def issue(self, lifetime: int = 600, role: str = "participant", **grants: Any) -> str:
        now = int(self.stage.plane.sessions.wall())
        claims = {"iss": KEY_ID, "sub": "ada", "role": role, "video": {"room": "room", "roomJoin": True, **grants}}
        return jwt.encode(claims | {"nbf": now if self.is_dated else 0, "exp": now + lifetime}, SECRET, "HS256")

    def join(self, token: str) -> dict[str, Any]:
        self.ada = self.stage.connect()
        return self.ada.join(token=token)["you"]

    def joins_as_publisher(self, token: str) -> bool:
        you = self.join(token)
        return you["grants"]["canPublish"] and you["role"] != "observer"

    def renew(self) -> str:
        return self.ada.call("refreshToken")["token"]

    def restrict(self) -> None:
        if self.changes_role:
            self.owner.call("setRole", peer=self.ada.peer, role="observer")
        else:
            self.change_grants(can_publish=False)

    def change_grants(self, **grants: Any) -> None:
        plane = self.stage.plane
        room = plane.sessions.rooms["room"]
        plane.administration.set_grants(room, room.participants[self.ada.peer], JoinGrants(**grants))

    def change_owner(self) -> None:
        before, self.stage = self.stage, Stage()
        self.stage.now = before.now
        snapshot = msgspec.msgpack.encode(take_snapshot(before.plane.sessions.rooms["room"]))
        continue_room(self.stage.plane, msgspec.msgpack.decode(snapshot, type=Snapshot), 0.0)


@pytest.fixture(params=["dated grants", "dated role", "undated grants", "undated role"])
def meeting(stage: Stage, request: pytest.FixtureRequest) -> Meeting:
    return Meeting(stage, request.param.startswith("dated"), request.param.endswith("role"))


@pytest.fixture
def undated(stage: Stage) -> Meeting:
    return Meeting(stage, is_dated=False, changes_role=True)


@pytest.mark.parametrize("changes_owner", [False, True])
@pytest.mark.parametrize("delay", [0.0, 30.0])
def test_only_dated_tokens_with_another_role_from_the_second_of_a_restriction_onwards_end_it(
    meeting: Meeting, delay: float, changes_owner: bool
) -> None:
    old = [meeting.issue(), meeting.issue(role="presenter")]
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
    assert meeting.joins_as_publisher(meeting.issue(role="presenter")) == meeting.is_dated
    assert meeting.joins_as_publisher(meeting.renew()) == meeting.is_dated
    assert not any(map(meeting.joins_as_publisher, old))


@pytest.mark.parametrize("changes_owner", [False, True])
def test_next_ordinary_token_of_the_site_ends_no_restriction(meeting: Meeting, changes_owner: bool) -> None:
    assert meeting.joins_as_publisher(meeting.issue())
    meeting.restrict()
    if changes_owner:
        meeting.change_owner()
    for _ in range(2):
        meeting.stage.advance(5)
        assert not meeting.joins_as_publisher(meeting.issue())  # a reload
        assert not meeting.joins_as_publisher(meeting.renew())
        meeting.stage.advance(5)
        meeting.ada.call("refreshToken", token=meeting.issue())
        with pytest.raises(Refusal, match="forbidden"):
            meeting.ada.call("createProducer", transport="t", kind="audio", source="microphone")


@pytest.mark.parametrize("meeting", ["dated grants"], indirect=True)
def test_repeated_withdrawal_from_a_renewed_token_outlasts_a_reload(meeting: Meeting) -> None:
    meeting.join(meeting.issue())
    for _ in range(2):
        meeting.restrict()
        meeting.stage.advance(5)
        meeting.join(meeting.renew())  # this token has the withdrawal
        meeting.restrict()
        meeting.stage.advance(5)
        assert not meeting.joins_as_publisher(meeting.issue())
    meeting.change_grants(can_publish=True)
    meeting.stage.advance(5)
    assert meeting.joins_as_publisher(meeting.issue())


@pytest.mark.parametrize("meeting", ["dated grants", "dated role"], indirect=True)
@pytest.mark.parametrize("is_sent_in_session", [False, True])
def test_application_that_has_changed_its_tokens_can_return_to_the_earlier_ones(
    meeting: Meeting, is_sent_in_session: bool
) -> None:
    meeting.join(held := meeting.issue())
    meeting.restrict()
    meeting.stage.advance(5)
    changed = meeting.issue(role="observer") if meeting.changes_role else meeting.issue(canPublish=False)
    if is_sent_in_session:
        meeting.ada.call("refreshToken", token=changed)
    else:
        meeting.join(changed)
    meeting.stage.advance(5)
    assert meeting.joins_as_publisher(meeting.issue())
    assert not meeting.joins_as_publisher(held)


@pytest.mark.parametrize("meeting", ["dated grants"], indirect=True)
def test_newer_token_ends_added_grants_and_decides_a_grant_that_it_changes(meeting: Meeting) -> None:
    meeting.join(meeting.issue(canPublish=False, canSubscribe=False))
    meeting.change_grants(can_publish=False, can_subscribe=True, can_publish_sources=("camera",))
    meeting.stage.advance(5)
    grants = meeting.join(meeting.issue(canSubscribe=False))["grants"]
    assert (grants["canPublish"], grants["canSubscribe"], grants["canPublishSources"]) == (True, False, ["camera"])


@pytest.mark.parametrize("meeting", ["dated grants"], indirect=True)
def test_withdrawal_does_not_cost_a_promotion_at_a_reload(meeting: Meeting) -> None:
    meeting.join(meeting.issue())
    meeting.owner.call("setRole", peer=meeting.ada.peer, role="moderator")
    meeting.restrict()
    meeting.stage.advance(5)
    you = meeting.join(meeting.issue())
    assert (you["role"], you["grants"]["canPublish"]) == ("moderator", False)
    assert meeting.join(meeting.issue(canSubscribe=False))["role"] == "participant"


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


@pytest.mark.parametrize("meeting", ["dated grants", "dated role"], indirect=True)
def test_token_that_ended_one_change_does_not_end_the_next(meeting: Meeting) -> None:
    for role in "participant", "presenter":
        assert meeting.joins_as_publisher(token := meeting.issue(role=role))
        meeting.stage.advance(5)
        meeting.restrict()
        assert not meeting.joins_as_publisher(token)


def test_token_during_a_session_ends_no_demotion_at_the_next_join(stage: Stage) -> None:
    meeting = Meeting(stage, is_dated=True, changes_role=True)
    assert meeting.joins_as_publisher(meeting.issue())
    meeting.restrict()
    stage.advance(5)
    meeting.ada.call("refreshToken", token=meeting.issue())
    assert not meeting.joins_as_publisher(meeting.issue())


@pytest.mark.parametrize("meeting", ["undated grants", "undated role"], indirect=True)
@pytest.mark.parametrize("is_sent_in_session", [False, True])
def test_spare_token_from_before_a_restriction_does_not_end_it(meeting: Meeting, is_sent_in_session: bool) -> None:
    held = meeting.issue(3600, "moderator")
    meeting.stage.advance(300)
    spare = meeting.issue(3600, "moderator")
    meeting.stage.advance(300)
    meeting.owner = meeting.stage.enter("olivia", role="owner")
    assert meeting.joins_as_publisher(held)
    meeting.restrict()
    if is_sent_in_session:
        meeting.ada.call("refreshToken", token=spare)
        assert not meeting.stage.plane.sessions.rooms["room"].participants[meeting.ada.peer].may_publish_media
    assert not meeting.joins_as_publisher(spare)
    assert not meeting.joins_as_publisher(meeting.renew())


def test_dated_token_with_another_role_ends_the_restriction_of_an_undated_one(meeting: Meeting) -> None:
    assert meeting.joins_as_publisher(meeting.issue())
    meeting.stage.advance(1)
    meeting.restrict()
    meeting.is_dated = True
    assert not meeting.joins_as_publisher(meeting.issue())
    assert meeting.joins_as_publisher(meeting.issue(role="presenter"))


@pytest.mark.parametrize("changes_owner", [False, True])
def test_new_undated_token_takes_granted_rights_away_and_gives_none_back(undated: Meeting, changes_owner: bool) -> None:
    undated.join(held := undated.issue(canPublish=False))
    undated.change_grants(can_publish=True, can_subscribe=False)
    undated.stage.advance(5)
    if changes_owner:
        undated.change_owner()
    assert undated.joins_as_publisher(held)
    grants = undated.join(undated.issue(canPublish=False))["grants"]
    assert (grants["canPublish"], grants["canSubscribe"]) == (False, False)
    undated.change_grants(can_update_own_metadata=False)  # a later change must not bring canPublish back
    grants = undated.join(undated.renew())["grants"]
    assert (grants["canPublish"], grants["canSubscribe"]) == (False, False)
    assert not undated.join(undated.issue(lifetime=900))["grants"]["canSubscribe"]


@pytest.mark.parametrize(
    ("in_token", "allowed"), [(None, ["camera", "microphone"]), (["camera", "screen"], ["camera"]), (["screen"], [])]
)
def test_new_undated_token_gets_only_the_sources_that_the_change_allows_too(
    undated: Meeting, in_token: list[str] | None, allowed: list[str]
) -> None:
    undated.join(undated.issue())
    undated.change_grants(can_publish_sources=("camera", "microphone"))
    undated.stage.advance(5)
    grants = undated.join(undated.issue(canPublishSources=in_token))["grants"]
    assert list(grants["canPublishSources"] if grants["canPublish"] else []) == allowed
    undated.change_grants(can_publish=True)
    assert "screen" not in undated.join(undated.renew())["grants"]["canPublishSources"]


def test_new_undated_token_with_fewer_grants_ends_a_promotion(undated: Meeting) -> None:
    undated.join(undated.issue())
    undated.change_grants(can_update_own_metadata=False)
    undated.owner.call("setRole", peer=undated.ada.peer, role="moderator")
    undated.stage.advance(5)
    assert undated.join(undated.renew())["role"] == "moderator"
    assert undated.join(undated.issue(canPublish=False))["role"] == "participant"
