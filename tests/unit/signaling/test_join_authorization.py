"""Join authorization by the application: allow, deny or change grants, once per join and before any change to the room."""

import asyncio
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from harness.simulation.plane import Client, Refusal, Stage, make_plane
from palaver.features.recording.state import RecordingState
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse, JoinGrants
from palaver.signaling.ports import JoinPolicy


class Application(JoinPolicy):
    is_configured = True

    def __init__(self) -> None:
        self.reply: JoinAuthorizationResponse | ProtocolError = JoinAuthorizationResponse(True)
        self.questions: list[JoinAuthorizationRequest] = []
        self.meanwhile: Callable[[], object] = lambda: None
        """What happens while it thinks."""

    async def ask(self, question: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
        self.questions.append(question)
        self.meanwhile()
        if isinstance(self.reply, ProtocolError):
            raise self.reply
        return self.reply


@pytest.fixture
def application() -> Application:
    return Application()


@pytest.fixture
def stage(application: Application) -> Stage:
    stage = Stage()
    stage.plane = make_plane(stage, join_policy=application)
    return stage


def answer(stage: Stage) -> None:
    """Lets what waits for the application go on."""
    while stage.spawned:
        asyncio.run(stage.spawned.pop(0))


def join(stage: Stage, token: str = "", **params: Any) -> Client:
    """Somebody who has joined, alice unless the token says another one."""
    client = stage.connect()
    request = client.request("join", room="room", token=token or stage.token("alice"), **params)
    answer(stage)
    client._note(client.result(request))
    return client


def test_join_authorization_request_has_identity_room_grants_and_address(
    stage: Stage, application: Application
) -> None:
    alice = join(stage, name="Alice", attributes={"team": "red"})
    (question,) = application.questions
    told = msgspec.to_builtins(question)
    assert told.pop("id").startswith("q_")
    assert told.pop("grants")["canPublish"] is True
    assert told == {
        "node": "stage",
        "room": "room",
        "identity": "alice",
        "address": "127.0.0.1",
        "role": "participant",
        "name": "Alice",
        "attributes": {"team": "red"},
    }
    assert alice.call("roomInfo")["counts"]["peers"] == 1


def test_join_authorization_is_also_requested_for_invited_guests(stage: Stage, application: Application) -> None:
    invitation = join(stage, stage.token("olivia", role="owner")).call("createInvitation")
    guest = join(stage, f"{invitation['code']}~abcdefgh", name="Gustav")
    identity = guest.call("join", room="room")["you"]["identity"]
    question = application.questions[-1]
    assert (question.identity, question.name) == (identity, "Gustav")
    assert question.invitation == invitation["id"]


@pytest.mark.parametrize(
    ("reply", "reason", "message"),
    [
        (JoinAuthorizationResponse(False, "Your ticket is for tomorrow."), "forbidden", "Your ticket is for tomorrow."),
        (JoinAuthorizationResponse(False), "forbidden", "has refused your join"),
        (ProtocolError("unavailable", "it is away", after_ms=1000), "unavailable", "it is away"),
    ],
)
def test_join_denied_by_the_application_opens_no_room_and_is_listed_as_refused(
    stage: Stage, application: Application, reply: JoinAuthorizationResponse | ProtocolError, reason: str, message: str
) -> None:
    application.reply = reply
    with pytest.raises(Refusal, match=message) as refused:
        join(stage)
    assert refused.value.reason == reason
    assert stage.plane.sessions.rooms == {}
    (refusal,) = stage.plane.refused_joins.recent()
    assert (refusal.identity, refusal.room, refusal.reason) == ("alice", "room", reason)


def test_role_and_grants_from_join_authorization_survive_resume_and_token_renewal(
    stage: Stage, application: Application
) -> None:
    application.reply = JoinAuthorizationResponse(
        True,
        role="moderator",
        grants=JoinGrants(can_publish=False, can_subscribe=False),
        name="Dr Alice",
        attributes={"seat": "1"},
    )
    alice = join(stage, name="Alice", attributes={"team": "red"})
    for _ in range(2):
        you = alice.call("join", room="room")["you"]
        assert (you["role"], you["name"]) == ("moderator", "Dr Alice")
        assert you["attributes"] == {"team": "red", "seat": "1"}
        assert you["grants"]["canPublish"] is False
        with pytest.raises(Refusal, match="canSubscribe"):
            alice.call("createConsumer", producer="x", transport="r")
        fresh = alice.call("refreshToken")["token"]
        alice.lose()
        back = stage.connect(bearer=fresh)
        back.resume(alice)
        alice = back
    assert len(application.questions) == 1
    claims = stage.plane.verifier.verify(fresh)
    assert (claims.role, claims.grants.can_publish) == ("participant", True), "its token is what it was"


def test_newer_token_overrides_the_grants_from_join_authorization(stage: Stage, application: Application) -> None:
    application.reply = JoinAuthorizationResponse(True, grants=JoinGrants(can_publish=False))
    alice = join(stage)
    stage.advance(10.0)
    alice.call("refreshToken", token=stage.token("alice"))
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")


def test_usual_answer_of_the_application_undoes_no_moderation_at_a_reload(
    stage: Stage, application: Application
) -> None:
    olivia = join(stage, stage.token("olivia", role="owner"))
    application.reply = JoinAuthorizationResponse(True, role="moderator", grants=JoinGrants(can_publish=True))
    alice, room = join(stage), stage.plane.sessions.rooms["room"]
    olivia.call("setRole", peer=alice.peer, role="participant")
    stage.plane.administration.set_grants(room, room.participants[alice.peer], JoinGrants(can_publish=False))
    stage.advance(10.0)
    you = join(stage).call("join", room="room")["you"]
    assert (you["role"], you["grants"]["canPublish"]) == ("participant", False)


def test_room_lock_set_while_join_authorization_is_pending_refuses_the_join(
    stage: Stage, application: Application
) -> None:
    olivia = join(stage, stage.token("olivia", role="owner"))
    application.meanwhile = lambda: olivia.call("lockRoom")
    for _ in range(2):
        with pytest.raises(Refusal, match="room_locked"):
            join(stage)
    assert len(application.questions) == 2, "who is kept out anyway is not asked about"


def test_client_that_disconnects_during_authorization_does_not_join(stage: Stage, application: Application) -> None:
    alice = stage.connect()
    application.meanwhile = alice.lose
    alice.request("join", room="room", token=stage.token("alice"))
    answer(stage)
    assert stage.plane.sessions.rooms == {}


def test_join_authorization_can_grant_publishing_beyond_the_token(stage: Stage, application: Application) -> None:
    application.reply = JoinAuthorizationResponse(True, grants=JoinGrants(can_publish=True))
    producer = {"id": "cam", "transport": "t", "kind": "video", "source": "camera"}
    alice = join(stage, stage.token("alice", canPublish=False), producers=[producer])
    assert [each["id"] for each in alice.call("join", room="room")["you"]["producers"]] == ["cam"]


def test_recorder_started_by_the_node_skips_join_authorization(stage: Stage, application: Application) -> None:
    join(stage)
    stage.plane.sessions.rooms["room"].part(RecordingState).request("monday")
    for identity, questions in ("monday", 1), ("tuesday", 2):
        client = stage.connect(bearer=stage.token(identity, hidden=True, recorder=True))
        client.request("join", room="room")
        answer(stage)
        assert len(application.questions) == questions
