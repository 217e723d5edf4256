"""An application decides on joins: yes, no, or yes with other rights; nothing is done before, and nobody is asked twice."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from harness.plane import Client, Refusal, Stage, make_plane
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


def test_the_application_hears_who_wants_to_join_and_from_where(stage: Stage, application: Application) -> None:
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


def test_the_application_decides_on_guests_with_an_invitation_too(stage: Stage, application: Application) -> None:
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
def test_a_refused_join_has_changed_nothing_and_is_listed(
    stage: Stage, application: Application, reply: JoinAuthorizationResponse | ProtocolError, reason: str, message: str
) -> None:
    application.reply = reply
    with pytest.raises(Refusal, match=message) as refused:
        join(stage)
    assert refused.value.reason == reason
    assert stage.plane.sessions.rooms == {}
    (refusal,) = stage.plane.refused_joins.recent()
    assert (refusal.identity, refusal.room, refusal.reason) == ("alice", "room", reason)


def test_what_the_application_gives_holds_over_a_resume_and_a_renewed_token(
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


def test_a_token_that_was_made_since_decides_anew(stage: Stage, application: Application) -> None:
    application.reply = JoinAuthorizationResponse(True, grants=JoinGrants(can_publish=False))
    alice = join(stage)
    stage.advance(10.0)
    alice.call("refreshToken", token=stage.token("alice"))
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")


def test_a_room_that_was_locked_while_the_application_thought_stays_locked(
    stage: Stage, application: Application
) -> None:
    olivia = join(stage, stage.token("olivia", role="owner"))
    application.meanwhile = lambda: olivia.call("lockRoom")
    for _ in range(2):
        with pytest.raises(Refusal, match="room_locked"):
            join(stage)
    assert len(application.questions) == 2, "who is kept out anyway is not asked about"


def test_a_client_that_has_gone_meanwhile_takes_no_seat(stage: Stage, application: Application) -> None:
    alice = stage.connect()
    application.meanwhile = alice.lose
    alice.request("join", room="room", token=stage.token("alice"))
    answer(stage)
    assert stage.plane.sessions.rooms == {}


def test_the_application_may_let_somebody_publish_whose_token_does_not(stage: Stage, application: Application) -> None:
    application.reply = JoinAuthorizationResponse(True, grants=JoinGrants(can_publish=True))
    producer = {"id": "cam", "transport": "t", "kind": "video", "source": "camera"}
    alice = join(stage, stage.token("alice", canPublish=False), producers=[producer])
    assert [each["id"] for each in alice.call("join", room="room")["you"]["producers"]] == ["cam"]


def test_the_recorder_that_the_node_has_started_is_no_guest(stage: Stage, application: Application) -> None:
    join(stage)
    stage.plane.sessions.rooms["room"].recording.request("monday")
    for identity, questions in ("monday", 1), ("tuesday", 2):
        client = stage.connect(bearer=stage.token(identity, hidden=True, recorder=True))
        client.request("join", room="room")
        answer(stage)
        assert len(application.questions) == questions
