"""Invitations admit each guest under a separate identity, and give a reason for every refusal."""

from typing import Any, get_args

import pytest

from harness.inputs.crowd import count_instructions
from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.types import Role
from palaver.records.invitations import ALPHABET, ENCODER_SUFFIX, MAX_PER_ROOM, REJOIN_SECONDS
from palaver.records.ledger import MemoryBanStorage
from palaver.records.record_kinds import DAY
from palaver.rooms.rights import RANK
from palaver.signaling.administration import OPERATOR


def guest(stage: Stage, invitation: dict[str, Any], own: str, **params: Any) -> Client:
    client = stage.connect()
    client.join(token=f"{invitation['code']}~{own:x<8}", **params)
    return client


def why_not(stage: Stage, invitation: dict[str, Any], own: str) -> tuple[str, Any]:
    """How a guest is refused; the same by `auth`, which a page asks first, as by the join."""
    token, said = f"{invitation['code']}~{own:x<8}", []
    for method, params in (("auth", {}), ("join", {"room": "room"})):
        with pytest.raises(Refusal) as refused:
            stage.connect().call(method, token=token, **params)
        said.append((refused.value.reason, refused.value.data.get("why")))
    assert said[0] == said[1]
    return said[0]


def test_each_guest_of_an_invitation_gets_a_distinct_stable_identity(stage: Stage) -> None:
    invitation = stage.enter("olga", role="owner").call("createInvitation", name="A friend")
    anna, ben = guest(stage, invitation, "anna", name="Anna"), guest(stage, invitation, "ben")
    seen = {each.peer: each for each in (anna, ben)}
    assert len(seen) == 2
    shown = {each["identity"]: each["name"] for each in anna.call("roomInfo")["peers"] if "name" in each}
    assert sorted(shown.values()) == ["A friend", "Anna"]
    ben.lose()
    back = stage.connect()
    back.call("auth", token=f"{invitation['code']}~benxxxxx")
    assert back.resume(ben)["resumed"] is True
    anna.call("leave")
    assert guest(stage, invitation, "anna", name="Anna").call("roomInfo")["peers"][-1]["identity"] in shown


def test_invitation_works_without_auth_keys() -> None:
    stage = Stage(node_settings(auth={"keys": {}}))
    made = stage.plane.administration.invite("room", CreateInvitation(), OPERATOR)
    client = stage.connect(bearer=f"{made.code}~abcdefgh")
    client.join()
    stage.advance(3 * 86_400)
    assert client.call("refreshToken")["expiresAt"] > stage.now + 1_700_000_000
    assert client.closed is None


@pytest.mark.parametrize("role", [role for role in get_args(Role) if RANK[role] >= RANK["moderator"]])
def test_invitations_above_the_callers_role_cannot_be_created_read_or_revoked(stage: Stage, role: Role) -> None:
    stage.enter("olga", role="owner").call("createInvitation", role="owner")
    host = stage.enter("host", role=role)
    for wanted in get_args(Role):
        if RANK[wanted] <= RANK[role]:
            made = host.call("createInvitation", role=wanted)
            assert guest(stage, made, wanted).call("validateToken")["claims"]["role"] == wanted
        else:
            with pytest.raises(Refusal, match="above your own"):
                host.call("createInvitation", role=wanted)
    for each in host.call("listInvitations")["invitations"]:
        may = RANK[each["role"]] <= RANK[role]
        assert ("code" in each) == may
        if not may:
            with pytest.raises(Refusal, match="above your own"):
                host.call("revokeInvitation", id=each["id"])


def test_used_expired_or_revoked_invitation_is_refused_with_the_reason(stage: Stage, owner: Client) -> None:
    single, short, wrong = (owner.call("createInvitation", **how) for how in ({"uses": 1}, {"ttlS": 60}, {}))
    anna = guest(stage, single, "anna")
    assert why_not(stage, single, "ben") == ("invitation_over", "used")
    anna.call("leave")
    guest(stage, single, "anna")  # a reload of the page is no second use
    stage.advance(61)
    assert why_not(stage, short, "ben") == ("invitation_over", "ended")
    assert owner.call("revokeInvitation", id=wrong["id"]) == {"changed": True}
    assert owner.call("revokeInvitation", id=wrong["id"]) == {"changed": False}
    assert why_not(stage, wrong, "ben") == ("invitation_over", "revoked")
    assert [each["id"] for each in owner.call("listInvitations")["invitations"]] == [single["id"]]
    stage.advance(DAY + 120)
    stage.plane.register.sweep()
    assert why_not(stage, short, "ben") == ("token_invalid", None)


@pytest.mark.parametrize("options", [{}, {"uses": 1}, {"knock": True}], ids=str)
@pytest.mark.parametrize("end", ["ended", "revoked"])
def test_guest_can_rejoin_with_an_expired_invitation_until_the_rejoin_deadline_or_revocation(
    stage: Stage, owner: Client, options: dict[str, Any], end: str
) -> None:
    invitation = owner.call("createInvitation", ttlS=60, **options)
    token = f"{invitation['code']}~annaxxxx"
    if "knock" in options:
        owner.call("admit", identity=stage.connect().call("auth", token=token)["identity"])
    anna = guest(stage, invitation, "anna")
    stage.advance(61)
    anna.call("leave")
    stage.connect().call("auth", token=token)
    guest(stage, invitation, "anna").call("leave")
    assert why_not(stage, invitation, "ben") == ("invitation_over", "ended")
    if end == "revoked":
        assert owner.call("revokeInvitation", id=invitation["id"]) == {"changed": True}
    else:
        stage.advance(REJOIN_SECONDS)
    assert why_not(stage, invitation, "anna") == ("invitation_over", end)


def test_invitation_used_as_an_encoders_stream_key_is_refused_once_it_expires(stage: Stage, owner: Client) -> None:
    invitation = owner.call("createInvitation", ttlS=60)
    guest(stage, invitation, ENCODER_SUFFIX).call("leave")
    stage.advance(61)
    assert why_not(stage, invitation, ENCODER_SUFFIX) == ("invitation_over", "ended")


def test_authenticated_guest_cannot_join_after_the_expired_invitation_is_deleted(stage: Stage) -> None:
    invitation = stage.enter("olga", role="owner").call("createInvitation", ttlS=60)
    anna = stage.connect(bearer=f"{invitation['code']}~abcdefgh")
    stage.advance(DAY + 120)
    stage.plane.register.sweep()
    assert stage.plane.register.get("invitation", invitation["id"]) is None
    with pytest.raises(Refusal, match="invitation_over"):
        anna.join()


def test_revoked_invitations_are_no_longer_listed_in_the_replicated_store(stage: Stage, owner: Client) -> None:
    made = [owner.call("createInvitation", ttlS=None, uses=3) for _ in range(3)]
    for invitation in made:
        guest(stage, invitation, "anna")
        owner.call("revokeInvitation", id=invitation["id"])
    stage.advance(1)
    assert [*stage.plane.register.after("invitation")] == []


def test_revoking_an_invitation_lets_joined_guests_stay_and_resume(stage: Stage, owner: Client) -> None:
    invitation = owner.call("createInvitation")
    anna = guest(stage, invitation, "anna")
    owner.call("revokeInvitation", id=invitation["id"])
    assert anna.call("roomInfo")["peers"]
    anna.lose()
    back = stage.connect(bearer=f"{invitation['code']}~annaxxxx")
    assert back.resume(anna)["resumed"] is True


def test_guest_whose_invitation_requires_knocking_needs_a_moderators_admission_only_once(
    stage: Stage, owner: Client
) -> None:
    invitation = owner.call("createInvitation", knock=True)
    with pytest.raises(Refusal, match="room_locked") as refused:
        guest(stage, invitation, "anna", name="Anna")
    assert refused.value.data["mode"] == "knock"
    (knock,) = owner.take("peerKnocking")
    assert knock["name"] == "Anna"
    assert owner.call("admit", identity=knock["identity"]) == {"changed": True}
    assert owner.call("admit", identity=knock["identity"]) == {"changed": False}
    guest(stage, invitation, "anna").call("leave")
    guest(stage, invitation, "anna")
    stage.enter("ben")  # the room is open to others
    with pytest.raises(Refusal, match="room_locked"):
        guest(stage, invitation, "carl")


def test_guest_who_knocks_at_a_room_that_is_not_open_does_not_create_the_room(stage: Stage) -> None:
    made = stage.plane.administration.invite("room", CreateInvitation(knock=True), OPERATOR)
    with pytest.raises(Refusal, match="room_locked"):
        stage.connect().join(token=f"{made.code}~abcdefgh")
    assert not stage.plane.sessions.rooms


def test_admit_request_lets_only_the_named_identity_join_a_locked_room(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom", mode="knock", message="one moment")
    with pytest.raises(Refusal, match="one moment"):
        stage.enter("anna")
    assert owner.call("admit", identity="anna") == {"changed": True}
    stage.enter("anna")
    with pytest.raises(Refusal, match="one moment"):
        stage.enter("ben")


def test_banned_guest_cannot_rejoin(stage: Stage, owner: Client) -> None:
    invitation = owner.call("createInvitation")
    anna = guest(stage, invitation, "anna")
    owner.call("kickUser", peer=anna.peer, ban={})
    with pytest.raises(Refusal, match="banned"):
        guest(stage, invitation, "anna")


@pytest.mark.parametrize("cause", ["ban from all rooms", "revocation"])
def test_cpu_cost_of_ending_a_guests_role_does_not_grow_with_the_rooms_without_guests(cause: str) -> None:
    def cost(rooms: int) -> int:
        stage = Stage()
        for number in range(rooms):
            stage.enter(f"person{number}", room=f"room{number}")
        invitation = stage.enter("olga", role="owner").call("createInvitation", role="moderator")
        anna = guest(stage, invitation, "anna")
        stage.advance(0.1)
        if cause == "revocation":
            stage.plane.administration.revoke_invitation("room", invitation["id"], OPERATOR)
        else:
            stage.plane.administration.ban("olga", "", None, "", OPERATOR)
        instructions = count_instructions(lambda: stage.advance(0.1))
        assert stage.plane.sessions.rooms["room"].participants[anna.peer].role == "participant"
        return instructions

    assert cost(100) < 1.1 * cost(10)


def test_create_invitation_repeated_with_the_same_key_returns_the_first_invitation(stage: Stage) -> None:
    olga, mona = stage.enter("olga", role="owner"), stage.enter("mona", role="moderator")
    first = olga.call("createInvitation", key="k", uses=2)
    assert olga.call("createInvitation", key="k", uses=2) == first
    assert olga.call("createInvitation", uses=2) != first
    assert mona.call("createInvitation", key="k", uses=2)["id"] != first["id"]


def test_malformed_invitation_codes_are_refused_with_specific_messages(stage: Stage) -> None:
    code = stage.enter("olga", role="owner").call("createInvitation")["code"]
    assert set(code) <= set(ALPHABET)
    other = code[:-1] + ("a" if code[-1] == "b" else "b")
    for token, told in (
        (f"{other}~abcdefgh", "no such invitation"),
        (code, "may have several guests"),
        (code[:-1], "JWT"),
    ):
        with pytest.raises(Refusal, match=told):
            stage.connect().join(token=token)


def test_guest_is_refused_if_the_invitation_use_cannot_be_stored(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    invitation = stage.enter("olga", role="owner").call("createInvitation", uses=1)

    def fails(*arguments: object) -> None:
        raise OSError(28, "No space left on device")

    assert isinstance(stage.ledger, MemoryBanStorage)
    with monkeypatch.context() as patch:
        patch.setattr(stage.ledger.entries, "record", fails)
        with pytest.raises(Refusal, match=r"unavailable: .*No space left"):
            guest(stage, invitation, "anna")
        assert len(stage.plane.sessions.rooms["room"].participants) == 1
    guest(stage, invitation, "anna")


def test_a_room_has_a_bounded_number_of_invitations(stage: Stage) -> None:
    administration = stage.plane.administration
    for _ in range(MAX_PER_ROOM):
        administration.invite("room", CreateInvitation(), OPERATOR)
    with pytest.raises(ProtocolError, match="at most 1000 invitations"):
        administration.invite("room", CreateInvitation(), OPERATOR)
    administration.invite("another", CreateInvitation(), OPERATOR)
