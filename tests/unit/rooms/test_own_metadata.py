"""Without `canUpdateOwnMetadata`, a participant's name and attributes always come from the token."""

from __future__ import annotations

from typing import Any, Final

import jwt
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Client, Refusal, Stage

CHOSEN: Final[dict[str, Any]] = {"name": "The Teacher", "attributes": {"class": "teacher", "more": "x"}}
SHOWN: Final = ("Kid", {"class": "pupil"})


def pupil(stage: Stage, role: str = "participant") -> str:
    now = int(stage.now + 1_700_000_000)
    says = {"sub": "kid", "role": role, "name": SHOWN[0], "attributes": SHOWN[1]}
    video = {"roomJoin": True, "canUpdateOwnMetadata": False}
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
