"""Changes of grants reach the client, and outlast its session until the application changes its tokens."""

from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.auth.tokens import mint_for_room
from palaver.protocol.joins import JoinGrants
from palaver.signaling.plane import SignalingPlane


def set_grants(plane: SignalingPlane, client: Client, **grants: Any) -> None:
    room = plane.sessions.rooms["room"]
    plane.administration.set_grants(room, room.participants[client.peer], JoinGrants(**grants))
    plane.sessions.deliver_all()


def grants_at_join(stage: Stage, token: str, room: str = "room") -> dict[str, Any]:
    return stage.connect().join(room, token=token)["you"]["grants"]


def test_renewed_token_has_the_changed_grants(stage: Stage) -> None:
    alice = stage.enter_with("alice", room="room", canSubscribe=False)
    set_grants(stage.plane, alice, can_publish=False, can_subscribe=True)
    (event,) = alice.take("youToken")
    grants = grants_at_join(Stage(), event["token"])  # a node that has never seen the room
    assert (grants["canPublish"], grants["canSubscribe"]) == (False, True)


def test_token_renewal_keeps_a_withdrawn_grant_withdrawn_if_the_client_presents_its_old_token(stage: Stage) -> None:
    alice = stage.enter("alice")
    old = stage.token("alice")
    set_grants(stage.plane, alice, can_publish=False)
    alice.call("refreshToken", token=old)
    assert not grants_at_join(Stage(), alice.call("refreshToken")["token"])["canPublish"]


def test_grants_added_in_one_room_do_not_apply_to_the_renewed_token_in_other_rooms(stage: Stage) -> None:
    alice = stage.enter_with("alice", canSubscribe=False, canPublishSources=["camera", "microphone"])
    set_grants(stage.plane, alice, can_subscribe=True, can_publish_sources=("camera", "screen"))
    token = alice.take("youToken")[0]["token"]
    here, elsewhere = grants_at_join(stage, token), grants_at_join(stage, token, "other")
    assert (here["canSubscribe"], here["canPublishSources"]) == (True, ["camera", "screen"])
    assert (elsewhere["canSubscribe"], elsewhere["canPublishSources"]) == (False, ["camera"])


def test_withdrawn_grant_stays_withdrawn_for_the_old_token_and_for_a_newer_one(stage: Stage) -> None:
    alice, old = stage.enter("alice"), stage.token("alice")
    set_grants(stage.plane, alice, can_publish=False, can_update_own_metadata=False)
    stage.advance(1)
    assert stage.connect(bearer=old).call("validateToken", room="room", action="publish")["why"] == "canPublish"
    you = stage.connect().join(token=old, name="Chosen")["you"]
    assert (you["grants"]["canPublish"], you.get("name", "")) == (False, "")
    assert not grants_at_join(stage, stage.token("alice"))["canPublish"]


def test_withdrawn_grant_stays_withdrawn_when_an_invited_guest_rejoins(stage: Stage, owner: Client) -> None:
    token, guest = owner.call("createInvitation")["code"] + "~abcdefgh", stage.connect()
    guest.join(token=token)
    set_grants(stage.plane, guest, can_publish=False)
    assert guest.take("youToken") == []  # without a token, the event would make clients fetch a newer one
    assert not grants_at_join(stage, token)["canPublish"]


def test_withdrawn_grant_stays_withdrawn_after_the_rooms_owner_node_fails() -> None:
    cluster = Cluster("a", "b", "c")
    alice, token = cluster.enter_at("a", "alice"), cluster.token("alice")
    owner = cluster.owner()
    set_grants(cluster.nodes[owner].plane, alice, can_publish=False)
    cluster.advance(0.5)
    cluster.kill(owner)
    cluster.advance(1.0)
    assert not cluster.connect_at(cluster.others(owner)[0]).join(token=token)["you"]["grants"]["canPublish"]


def test_token_refresh_reports_changed_grants_in_the_reply_and_as_an_event(stage: Stage, alice: Client) -> None:
    grants = alice.call("refreshToken", token=stage.token("alice", canPublish=False))["grants"]
    assert not grants["canPublish"]
    assert alice.take() == [{"event": "youRole", "role": "participant", "grants": grants, "by": alice.peer}]
    alice.call("refreshToken")
    assert alice.take() == []


STRICT = node_settings(auth={"can_update_own_metadata": False})


def test_reloaded_default_of_can_update_own_metadata_applies_to_tokens_that_omit_the_grant(
    stage: Stage, owner: Client
) -> None:
    tokens = {
        "silent": stage.token("a"),
        "renewed": stage.enter("b").call("refreshToken")["token"],
        "guest": owner.call("createInvitation")["code"] + "~abcdefgh",
        "explicit": stage.token("c", canUpdateOwnMetadata=True),
        "agent": mint_for_room(STRICT.auth, "d", "room", stage.plane.wall(), agent=True),
    }

    def allowed() -> set[str]:
        return {name for name, token in tokens.items() if grants_at_join(stage, token)["canUpdateOwnMetadata"]}

    assert allowed() == tokens.keys()
    stage.plane.prepare(STRICT)()
    assert allowed() == {"explicit", "agent"}


def test_session_gets_a_reloaded_default_grant_at_its_next_token_renewal(stage: Stage, alice: Client) -> None:
    stage.plane.prepare(STRICT)()
    stage.advance(1801)
    assert not alice.take("youRole")[0]["grants"]["canUpdateOwnMetadata"]
    with pytest.raises(Refusal, match="forbidden"):
        alice.call("updatePeer", name="Chosen")
