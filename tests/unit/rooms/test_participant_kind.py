"""The attribute `lk.kind` comes from the token: no participant can set, change or remove it."""

from typing import Any

import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Client, Refusal, Stage
from palaver.features.agents.feature import Agents
from palaver.protocol.methods.conversation import UpdatePeer
from palaver.server import make_token
from palaver.signaling.administration import OPERATOR


def token_with(stage: Stage, **claims: Any) -> str:
    now = int(stage.plane.wall())
    return make_token(KEY_ID, SECRET, "phone", "room", iat=now, nbf=now, exp=now + 600, **claims)


def test_join_with_a_participant_kind_that_differs_from_the_token_is_refused(stage: Stage, owner: Client) -> None:
    guest = owner.call("createInvitation")["code"] + "~abcdefgh"
    for token in stage.token("bob"), stage.token("mo", "owner"), token_with(stage, kind="sip"), guest:
        with pytest.raises(Refusal, match=r"forbidden.*lk\.kind") as refused:
            stage.connect().join(token=token, attributes={"lk.kind": "agent"})
        assert refused.value.data["path"] == "$.attributes"
    assert owner.take("peerJoined") == []


@pytest.mark.parametrize("kind", ["agent", "", None])
def test_update_peer_cannot_change_the_participant_kind_even_with_the_owner_role(
    stage: Stage, owner: Client, kind: str | None
) -> None:
    phone = stage.connect()
    phone.join(token=token_with(stage, kind="sip"))
    for client in phone, owner:
        with pytest.raises(Refusal, match="forbidden"):
            client.call("updatePeer", peer=phone.peer, name="Changed", attributes={"lk.kind": kind})
    assert owner.take("peerUpdated") == phone.take("peerUpdated") == []


@pytest.mark.parametrize("claims", [{"kind": "sip"}, {"attributes": {"lk.kind": "sip"}}])
def test_client_may_set_the_participant_kind_attribute_to_the_value_that_its_token_has(
    stage: Stage, claims: dict[str, Any]
) -> None:
    token, attributes = token_with(stage, **claims), {"lk.kind": "sip", "hand": "up"}
    for _ in range(2):
        phone = stage.connect()
        assert phone.join(token=token, attributes=attributes)["you"]["attributes"] == attributes
        assert phone.call("updatePeer", attributes=attributes)["attributes"] == attributes
        token = phone.call("refreshToken")["token"]


def test_agent_cannot_join_with_another_participant_kind(stage: Stage, alice: Client) -> None:
    job = stage.plane.sessions.features.get(Agents).request(stage.plane.sessions.rooms["room"], "helper")
    with pytest.raises(Refusal, match="forbidden"):
        stage.connect().join(token=stage.token(job.id, agent=True, job=1), attributes={"lk.kind": "standard"})


def test_operator_can_change_the_participant_kind_attribute(stage: Stage, alice: Client) -> None:
    room, change = stage.plane.sessions.rooms["room"], UpdatePeer(attributes={"lk.kind": "sip"})
    result = stage.plane.administration.update_peer(room, room.participants[alice.peer], change, OPERATOR)
    assert result.attributes == {"lk.kind": "sip"}
