"""A participant changes a name or an attribute that the application has set only with the grant `canUpdateOwnMetadata`."""

from contextlib import nullcontext
from typing import Any, Final

import jwt
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Client, Refusal, Stage
from palaver.signaling.administration import OPERATOR

CHOSEN: Final[dict[str, Any]] = {"name": "The Teacher", "attributes": {"class": "teacher", "more": "x"}}
SHOWN: Final = ("Kid", {"class": "pupil"})


def pupil(stage: Stage, role: str = "participant", has_grant: bool | None = False) -> str:
    now = int(stage.now + 1_700_000_000)
    says = {"sub": "kid", "role": role, "name": SHOWN[0], "attributes": SHOWN[1]}
    video = {"roomJoin": True, "canUpdateOwnMetadata": has_grant}
    return jwt.encode({"iss": KEY_ID, "iat": now, "exp": now + 600, "video": video, **says}, SECRET, "HS256")


def shown(found: dict[str, Any]) -> tuple[str, dict[str, str]]:
    return found["name"], found["attributes"]


def test_join_without_can_update_own_metadata_uses_the_name_and_attributes_of_the_token(
    stage: Stage, alice: Client
) -> None:
    for _ in range(2):  # the second takes the seat over
        kid = stage.connect()
        assert shown(kid.join(token=pupil(stage), **CHOSEN)["you"]) == SHOWN
        assert shown(alice.take("peerJoined")[0]) == SHOWN
        assert [shown(each) for each in alice.call("roomInfo")["peers"] if each["identity"] == "kid"] == [SHOWN]


def test_client_without_can_update_own_metadata_cannot_rename_itself_by_rejoin_update_or_resume(stage: Stage) -> None:
    kid = stage.connect()
    kid.join(token=pupil(stage))
    assert shown(kid.join(**CHOSEN)["you"]) == SHOWN
    with pytest.raises(Refusal, match="forbidden"):
        kid.call("updatePeer", **CHOSEN)
    kid.lose()
    again = stage.connect(bearer=pupil(stage))
    resume = {"ticket": kid.ticket, "lastSeq": kid.seq}
    assert shown(again.call("join", room="room", resume=resume, **CHOSEN)["you"]) == SHOWN


def test_knock_without_can_update_own_metadata_is_announced_with_the_name_from_the_token(
    stage: Stage, owner: Client
) -> None:
    owner.call("lockRoom", mode="knock")
    with pytest.raises(Refusal, match="room_locked"):
        stage.connect().join(token=pupil(stage), **CHOSEN)
    assert owner.take("peerKnocking") == [{"event": "peerKnocking", "identity": "kid", "name": "Kid"}]


def test_moderator_can_choose_own_metadata_at_join_until_demoted(stage: Stage) -> None:
    def join(token: str) -> dict[str, Any]:
        client: Client = stage.connect()
        you: dict[str, Any] = client.join(token=token, **CHOSEN)["you"]
        return you

    first = join(pupil(stage, "moderator"))
    assert shown(first) == (CHOSEN["name"], CHOSEN["attributes"])
    stage.enter("olivia", role="owner").call("setRole", peer=first["peer"], role="participant")
    assert shown(join(pupil(stage, "moderator"))) == SHOWN


def test_signed_values_are_fixed_by_default_and_others_are_free(stage: Stage) -> None:
    kid = stage.connect()
    you = kid.join(token=pupil(stage, has_grant=None), **CHOSEN)["you"]
    assert shown(you) == ("Kid", {"class": "pupil", "more": "x"})
    for _ in range(2):  # before and after a renewal
        for change in {"name": "The Teacher"}, {"attributes": {"class": "teacher"}}, {"attributes": {"class": None}}:
            with pytest.raises(Refusal, match="the application has set") as refused:
                kid.call("updatePeer", **change)
            assert refused.value.data["need"] == "canUpdateOwnMetadata"
        assert shown(kid.call("updatePeer", name="Kid", attributes={"class": "pupil", "more": None})) == SHOWN
        stage.advance(301)


def test_explicit_grant_allows_changing_signed_values(stage: Stage) -> None:
    kid = stage.connect()
    assert kid.join(token=pupil(stage, has_grant=True), **CHOSEN)["you"]["name"] == "The Teacher"
    assert kid.call("updatePeer", attributes={"class": None})["attributes"] == {"more": "x"}


@pytest.mark.parametrize("is_guest", [False, True])
def test_moved_participant_can_still_change_what_it_has_chosen(stage: Stage, owner: Client, is_guest: bool) -> None:
    code = owner.call("createInvitation", name="Guest")["code"]
    client, room = stage.connect(), stage.plane.sessions.rooms["room"]
    client.join(token=f"{code}~first-guest" if is_guest else pupil(stage, has_grant=None), name="Anna")
    client.call("updatePeer", attributes={"hand": "raised"})
    token, _ = stage.plane.moves.authorize(room, room.participants[client.peer], "other", None, OPERATOR)
    moved = stage.connect()
    assert moved.join("other", token=token)["you"]["name"] == ("Anna" if is_guest else "Kid")
    moved.call("refreshToken")
    assert "hand" not in moved.call("updatePeer", attributes={"hand": None}).get("attributes", {})
    with nullcontext() if is_guest else pytest.raises(Refusal, match="the application has set your name"):
        moved.call("updatePeer", name="Ann")


def test_livekit_client_gains_the_grant_by_no_renewal_or_resume(stage: Stage) -> None:
    eve = stage.connect()
    eve.join(token=stage.token("eve"), dataPackets=True)
    stage.advance(1801)
    eve.lose()
    again = stage.connect(bearer=stage.token("eve"))
    again.resume(eve)
    with pytest.raises(Refusal, match="forbidden"):
        again.call("updatePeer", attributes={"admin": "true"})
