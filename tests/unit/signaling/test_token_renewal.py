"""Tokens during a call: validation, refresh, renewal at half-life and expiry; TURN credentials (protocol § 4)."""

import base64
import hashlib
import hmac
from typing import Any

import jwt
import pytest
from msgspec.structs import replace

from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.simulation.plane import Client, Refusal, Stage
from palaver.auth.token_verifier import KEY_WITHDRAWN
from palaver.auth.tokens import NO_RENEWAL_LIMIT, mint, mint_for_room
from palaver.cluster.rooms.replica.snapshot import restore_room, take_snapshot
from palaver.features.agents.feature import Agents
from palaver.features.recording.state import RecordingState
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.records.bans import BanRecord
from palaver.signaling.administration import OPERATOR

pytestmark = pytest.mark.untimed

EPOCH = 1_700_000_000


@pytest.fixture
def stage() -> Stage:
    return Stage(node_settings(auth={"leeway_seconds": 0.0}))


def test_validate_token_tells_a_room_admin_why_the_token_of_another_user_would_be_refused(
    stage: Stage, owner: Client
) -> None:
    other = stage.token("bob", room="room", canPublish=False)
    assert owner.call("validateToken", token=other, action="publish")["why"] == "canPublish"
    assert owner.call("validateToken", token=other, room="elsewhere")["why"] == "room"
    rubbish = owner.call("validateToken", token="rubbish")
    assert (rubbish["valid"], rubbish["claims"], rubbish["why"]) == (False, None, "token_invalid")
    assert stage.plane.sessions.rooms["room"].peer_of.keys() == {"olivia"}


def test_refresh_accepts_a_newer_token_only_for_the_same_identity(stage: Stage, alice: Client) -> None:
    newer = stage.token("alice", ttl_seconds=7200)
    assert alice.call("refreshToken", token=newer)["expiresAt"] == int(stage.now + EPOCH + 7200)
    with pytest.raises(Refusal, match="forbidden"):
        alice.call("refreshToken", token=stage.token("mallory"))


def test_refresh_token_request_without_a_token_makes_the_node_issue_a_new_one(stage: Stage, alice: Client) -> None:
    stage.advance(600)
    reply = alice.call("refreshToken")
    assert reply["expiresAt"] == int(stage.now + EPOCH + 3600)
    again = stage.connect(bearer=reply["token"])
    assert again.join("other")["you"]["identity"] == "alice"


def without_iat(stage: Stage) -> str:
    """A token as LiveKit's servers mint them: `nbf` says when."""
    now = int(stage.now + EPOCH)
    claims = {"iss": KEY_ID, "sub": "bob", "nbf": now, "exp": now + 600, "video": {"roomJoin": True}}
    return jwt.encode(claims, SECRET, "HS256")


def test_token_without_iat_is_renewed_for_its_observed_lifetime(stage: Stage) -> None:
    bob = stage.connect(bearer=without_iat(stage))
    bob.join()
    stage.advance(290)
    assert bob.call("refreshToken")["expiresAt"] == int(stage.now + EPOCH + 600)


def test_revocation_refuses_older_tokens_without_iat_and_accepts_newer_ones(stage: Stage) -> None:
    owner, older = stage.enter("olivia", role="owner"), without_iat(stage)
    stage.advance(5)
    owner.call("kickUser", identity="bob", revokeBefore=stage.now + EPOCH)
    with pytest.raises(Refusal, match="token_revoked"):
        stage.connect().join(token=older)
    stage.advance(5)
    assert stage.connect().join(token=without_iat(stage))["you"]["identity"] == "bob"


@pytest.mark.parametrize("late", [-86_400, 86_400])
def test_clock_skew_that_refuses_tokens_is_logged_once(
    stage: Stage, late: float, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    stage.now += 86_400
    now, stage.now = stage.now, stage.now - late
    token = stage.token("alice")
    stage.now = now
    for _ in range(3):
        with pytest.raises(Refusal, match=r"by this node's clock"):
            stage.connect().join(token=token)
    (told,) = (each.getMessage() for each in caplog.records if "because of its time limits" in each.getMessage())
    assert "by this node's clock (2023-11-15" in told


def renewed(stage: Stage, token: str, room: str = "") -> str:
    """The token that a client gets for its own, with or without a seat in a room."""
    client = stage.connect()
    client.call("auth", token=token)
    if room:
        client.join(room)
    fresh: str = client.call("refreshToken")["token"]
    client.lose()
    return fresh


def test_token_renewal_before_a_join_does_not_extend_the_expiry(stage: Stage) -> None:
    token = stage.token("guest", ttl_seconds=3)
    for _ in range(3):
        token = renewed(stage, token)
        stage.advance(0.9)
    stage.advance(0.5)
    with pytest.raises(Refusal, match="token_expired"):
        stage.connect().join(token=token)


def test_token_renewal_before_a_join_does_not_shorten_later_renewals(stage: Stage) -> None:
    token = stage.token("alice")
    stage.advance(3000)
    alice = stage.connect(bearer=renewed(stage, token))
    alice.join()
    assert alice.call("refreshToken")["expiresAt"] == int(stage.now + EPOCH + 3600)


def test_refresh_does_not_keep_an_unjoined_socket_open_past_token_expiry() -> None:
    stage = Stage()
    guest = stage.connect(bearer=stage.token("guest", ttl_seconds=3))
    for _ in range(5):
        stage.advance(12)
        guest.call("refreshToken")
    stage.advance(3)
    assert guest.closed == (4005, "the token has expired")


def test_node_renews_a_sessions_token_until_renewal_seconds_after_the_original_expiry() -> None:
    stage = Stage(node_settings(auth={"leeway_seconds": 0.0, "renewal_seconds": 7200.0}))
    first = stage.token("alice")
    alice = stage.connect(bearer=first)
    alice.join()
    ends = int(stage.now + EPOCH + 3600 + 7200)
    pushed = []
    while alice.closed is None:
        stage.advance(100)
        pushed += alice.take("youToken")
    assert [each["expiresAt"] for each in pushed[-2:]] == [ends, ends]
    assert ["token" in each for each in pushed] == [True] * (len(pushed) - 1) + [False]
    assert (alice.closed[0], 0 <= stage.now + EPOCH - ends <= 100) == (4005, True)


def test_time_limit_on_token_renewal_persists_across_rejoins() -> None:
    stage = Stage(node_settings(auth={"leeway_seconds": 0.0, "renewal_seconds": 7200.0}))
    token = stage.token("alice")
    for number in range(18):
        token = renewed(stage, token, f"room {number}")
        stage.advance(600)
    assert stage.connect().join(token=token)["you"]["identity"] == "alice"
    stage.advance(1)
    with pytest.raises(Refusal, match="token_expired"):
        stage.connect().join(token=token)


def test_newer_token_from_the_issuer_resets_the_renewal_limit() -> None:
    stage = Stage(node_settings(auth={"leeway_seconds": 0.0, "renewal_seconds": 3600.0}))
    alice = stage.enter("alice")
    for _ in range(5):
        stage.advance(6000)
        alice.call("refreshToken", token=stage.token("alice"))
    assert alice.closed is None


@pytest.mark.parametrize("holder", ["recorder", "guest", "moved guest"])
def test_session_that_the_node_has_authorized_outlasts_renewal_seconds_and_a_takeover_but_not_a_ban(
    holder: str,
) -> None:
    settings = node_settings(auth={"leeway_seconds": 0.0, "renewal_seconds": 3600.0, "max_ttl_seconds": 3600.0})
    stage, successor = Stage(settings), Stage(settings)
    if holder == "recorder":
        token = mint_for_room(settings.auth, "recorder", "room", stage.now + EPOCH, hidden=True, recorder=True)
    else:
        invitation = stage.plane.administration.invite("room", CreateInvitation(), OPERATOR)
        token = f"{invitation.code}~first-guest"
    if holder == "moved guest":
        token = stage.plane.moves._sign(stage.plane.invitations.claims_of(token))
    client = stage.connect()
    identity = client.join(token=token)["you"]["identity"]
    stage.advance(20_000)
    assert client.closed is None
    successor.now = stage.now
    attached = take_over(stage, successor)
    room = successor.plane.sessions.rooms["room"]
    successor.advance(20_000)
    assert attached.closed is None
    successor.plane.administration.ban(identity, "", None, "", OPERATOR)
    assert attached.closed is not None and not room.participants


def replace_keys(stage: Stage, keys: dict[str, str], leeway: float = 0.0) -> None:
    stage.plane.prepare(node_settings(auth={"leeway_seconds": leeway, "keys": keys}))()
    stage.advance(0.1)


def rotate_keys(stage: Stage, keys: dict[str, str], leeway: float = 0.0) -> None:
    """Add the new keys, and remove the old one with a second reload."""
    replace_keys(stage, {KEY_ID: SECRET, **keys}, leeway)
    replace_keys(stage, keys, leeway)


def dispatch(stage: Stage, holder: str) -> tuple[str, dict[str, object]]:
    """Request a recording or an agent's job, and return the identity and grants of the holder's token."""
    room = stage.plane.sessions.rooms["room"]
    if holder == "agent":
        return stage.plane.sessions.features.get(Agents).request(room, "helper").id, {"agent": True, "job": 1 << 50}
    room.part(RecordingState).request("recorder")
    return "recorder", {"hidden": True, "recorder": True}


@pytest.mark.parametrize("holder", ["recorder", "agent"])
def test_dispatched_recorder_or_agent_can_resume_and_stays_after_its_key_is_rotated(
    stage: Stage, alice: Client, holder: str
) -> None:
    identity, grants = dispatch(stage, holder)
    client = stage.enter_with(identity, room="room", **grants)
    rotate_keys(stage, {"next": SECRET[::-1]})
    (pushed,) = client.take("youToken")
    client.lose()
    again = stage.connect(bearer=pushed["token"])
    assert again.resume(client)["resumed"] is True
    stage.advance(3601)
    assert again.closed is None


@pytest.mark.parametrize("holder", ["recorder", "agent"])
def test_token_for_a_removed_key_is_replaced_only_for_the_recording_or_job(
    stage: Stage, alice: Client, holder: str
) -> None:
    identity, grants = dispatch(stage, holder)
    expected = stage.plane.verifier.verify(stage.token(identity, room="room", **grants))
    client = stage.enter_with(identity, "owner", roomCreate=True, roomList=True, chaos=True, diag=True, **grants)
    rotate_keys(stage, {"next": SECRET[::-1]})
    (pushed,) = client.take("youToken")
    claims = stage.plane.verifier.verify(pushed["token"])
    assert (claims.role, claims.grants) == (expected.role, expected.grants)


@pytest.mark.parametrize("key_id", ["next", KEY_ID])
@pytest.mark.parametrize("holder", ["recorder", "agent"])
def test_dispatched_recorder_or_agent_of_a_replaced_secret_gets_no_token_of_the_new_one(
    stage: Stage, alice: Client, holder: str, key_id: str
) -> None:
    identity, grants = dispatch(stage, holder)
    impostor = stage.enter_with(identity, room="room", **grants)
    replace_keys(stage, {key_id: SECRET[::-1]})
    stage.advance(10)
    assert [event.get("token") for event in impostor.take("youToken")] == [None]
    assert impostor.closed == (4005, KEY_WITHDRAWN)


@pytest.mark.parametrize("change", ["replaced", "renamed", "removed"])
@pytest.mark.parametrize("grants", [{}, {"recorder": True}, {"orig_exp": NO_RENEWAL_LIMIT}, {"orig_exp": 1}])
def test_holder_of_a_leaked_secret_leaves_the_call_whatever_the_claims_say(change: str, grants: dict[str, Any]) -> None:
    stage = Stage()
    alice, key_id = stage.enter("alice"), KEY_ID if change == "replaced" else "next"
    mallory = stage.enter_with("mallory", "owner", **grants)
    (rotate_keys if change == "removed" else replace_keys)(stage, {key_id: SECRET[::-1]}, leeway=60.0)
    assert [event.get("token") for event in alice.take("youToken")] == [None]
    alice.call("refreshToken", token=mint(key_id, SECRET[::-1], identity="alice", now=stage.now + EPOCH))
    stage.advance(70)
    assert mallory.closed == (4005, KEY_WITHDRAWN)
    mallory.lose()
    stage.advance(7200)
    assert alice.closed is None and [*stage.plane.sessions.rooms["room"].peer_of] == ["alice"]


@pytest.mark.parametrize("change", ["replaced", "removed"])
def test_long_call_outlasts_the_rotation_of_its_key_until_its_token_expires_but_not_a_replacement(
    stage: Stage, alice: Client, change: str
) -> None:
    stage.advance(3700)  # the application's last token has expired
    expiry = alice.take("youToken")[-1]["expiresAt"]
    (rotate_keys if change == "removed" else replace_keys)(stage, {"next": SECRET[::-1]})
    stage.advance(expiry - 1 - stage.now - EPOCH)
    assert (alice.closed is None) == (change == "removed")
    stage.advance(2)
    assert alice.closed is not None


def test_open_socket_of_a_withdrawn_key_closes_outside_a_room(stage: Stage) -> None:
    mallory = stage.connect(bearer=stage.token("mallory", roomList=True))
    replace_keys(stage, {KEY_ID: SECRET[::-1]})
    stage.advance(10)
    assert mallory.closed == (4005, KEY_WITHDRAWN)


def test_replaced_secret_gives_the_holder_of_an_old_token_no_new_one(stage: Stage) -> None:
    mallory = stage.enter("mallory", role="owner")
    replace_keys(stage, {KEY_ID: SECRET[::-1]})
    with pytest.raises(Refusal, match="send a new token"):
        mallory.call("refreshToken")
    room = stage.plane.sessions.rooms["room"]
    seat = room.participants[mallory.peer]
    stage.plane.administration.set_grants(room, seat, JoinGrants(can_publish=False), OPERATOR)
    with pytest.raises(ProtocolError, match="cannot sign"):
        stage.plane.moves.authorize(room, seat, "other", None, OPERATOR)
    stage.advance(3601)
    assert [event.get("token") for event in mallory.take("youToken")] == [None]
    assert mallory.closed == (4005, KEY_WITHDRAWN)


@pytest.mark.parametrize("key_id", ["next", KEY_ID])
def test_open_socket_of_a_withdrawn_key_joins_no_further_room(stage: Stage, key_id: str) -> None:
    mallory = stage.connect(bearer=stage.token("mallory", "owner"))
    replace_keys(stage, {key_id: SECRET[::-1]})
    with pytest.raises(Refusal, match="removed or replaced"):
        mallory.join("other")


def test_token_of_the_new_secret_is_renewed_again(stage: Stage, alice: Client) -> None:
    replace_keys(stage, {KEY_ID: SECRET[::-1]})
    alice.call("refreshToken", token=mint(KEY_ID, SECRET[::-1], identity="alice", now=stage.now + EPOCH))
    stage.advance(7200)
    assert alice.closed is None


def take_over(stage: Stage, successor: Stage) -> Client:
    """Move the room with its only participant to another node, and return that participant's connection there."""
    room = restore_room(take_snapshot(stage.plane.sessions.rooms["room"]), successor.plane.sessions, 0.0)
    (session,) = successor.plane.sessions.sessions.values()
    successor.plane.auth.token_expiry.take_over(session)
    attached = successor.client(successor, 1, None, False)
    successor.plane.messages.connected(attached, session.session_id, session.last_seq, room.id)
    return attached


@pytest.mark.parametrize("secret", [SECRET, SECRET[::-1]])
def test_node_that_takes_over_renews_only_with_the_same_secret(stage: Stage, alice: Client, secret: str) -> None:
    successor = Stage(node_settings(auth={"keys": {KEY_ID: secret}}))
    attached = take_over(stage, successor)
    successor.advance(71)
    assert (attached.closed is None) == (secret == SECRET)
    successor.advance(3700)
    assert (attached.closed is None) == (secret == SECRET)


def test_session_from_a_node_without_key_digests_is_renewed_until_the_secret_is_replaced(
    stage: Stage, alice: Client
) -> None:
    (session,) = stage.plane.sessions.sessions.values()
    session.claims = replace(session.claims, key_digest="")
    successor = Stage(stage.settings)
    attached = take_over(stage, successor)
    successor.advance(3700)
    assert attached.closed is None
    replace_keys(successor, {KEY_ID: SECRET[::-1]})
    successor.advance(3700)
    assert attached.closed == (4005, KEY_WITHDRAWN)


def test_invited_guest_stays_after_all_keys_are_replaced(stage: Stage) -> None:
    invitation = stage.plane.administration.invite("room", CreateInvitation(), OPERATOR)
    guest = stage.connect()
    guest.join(token=f"{invitation.code}~first-guest")
    replace_keys(stage, {"next": SECRET[::-1]})
    stage.advance(90_000)
    assert guest.closed is None


@pytest.mark.slow
def test_renewal_seconds_zero_allows_unlimited_token_renewals() -> None:
    stage = Stage(node_settings(auth={"renewal_seconds": 0.0}))
    alice = stage.connect()
    alice.join(token=stage.token("alice", ttl_seconds=86_400))
    stage.advance(100 * 86_400)
    assert alice.closed is None


def test_token_renewed_by_an_earlier_release_without_orig_exp_is_renewable(stage: Stage, alice: Client) -> None:
    """Theirs do not say when the first one ended, and they pass over what ours say of it."""
    ours = jwt.decode(alice.call("refreshToken")["token"], SECRET, ["HS256"], options={"verify_exp": False})
    theirs = {name: value for name, value in ours.items() if name != "orig_exp"}
    again = stage.connect()
    again.join(token=jwt.encode(theirs, SECRET, "HS256"))
    stage.advance(3000)
    assert again.call("refreshToken")["expiresAt"] == int(stage.now + EPOCH + 3600)


@pytest.mark.parametrize(
    "claims",
    [{"exp": -10}, {"iat": -10, "exp": -10}, {"iat": 0, "exp": 0}, {"iat": 0, "exp": 0.5}, {"iat": 0, "exp": 1}],
)
def test_nearly_expired_token_is_renewed_at_most_once_per_second(claims: dict[str, float]) -> None:
    """It is good for as long as clocks may differ."""
    stage = Stage()
    times = {name: stage.now + EPOCH + seconds for name, seconds in claims.items()}
    known = {"iss": KEY_ID, "sub": "late", "video": {"roomJoin": True}, **times}
    late = stage.connect()
    late.join(token=jwt.encode(known, SECRET, "HS256"))
    stage.advance(10)
    assert len(late.take("youToken")) <= 10


def test_new_token_is_pushed_at_half_life_and_keeps_the_session_open(stage: Stage, alice: Client) -> None:
    stage.advance(1799)
    assert alice.take() == []
    stage.advance(2)
    (pushed,) = alice.take()
    assert pushed["event"] == "youToken"
    assert pushed["expiresAt"] == int(1000.0 + 1800 + EPOCH + 3600)
    stage.advance(3 * 3600)
    assert alice.closed is None


def test_banned_session_is_closed_instead_of_renewed(stage: Stage, alice: Client) -> None:
    stage.plane.writes.run(lambda: stage.plane.rulings.add([BanRecord("b", "ban", "alice", 0.0, "operator")]))
    stage.advance(1801)
    assert alice.closed == (4503, "you are banned from this room")
    assert stage.plane.sessions.sessions == {}


def test_unrenewable_token_closes_with_4005_and_the_session_stays_resumable(stage: Stage) -> None:
    alice = stage.enter("alice")
    stage.plane.verifier.reissue = lambda claims: None  # type: ignore[method-assign]  # as for a public key
    stage.advance(1801)
    assert alice.take() == [{"event": "youToken", "expiresAt": int(1000.0 + 3600 + EPOCH)}]
    stage.advance(1800)
    assert alice.closed == (4005, "the token has expired")
    alice.lose()
    again = stage.connect(bearer=stage.token("alice"))
    assert again.resume(alice)["resumed"] is True


def test_turn_credentials_follow_the_coturn_rest_format() -> None:
    media = {"turn_servers": ("turn:turn.test:3478",), "turn_secret": "s3cret", "ice_servers": ("stun:stun.test",)}
    stage = Stage(node_settings(media=media))
    stun, turn = stage.connect(bearer=stage.token("alice")).join()["iceServers"]
    assert stun == {"urls": ["stun:stun.test"]}
    assert turn["urls"] == ["turn:turn.test:3478"]
    assert turn["username"] == f"{int(stage.now + EPOCH + 43_200)}:alice"
    digest = hmac.new(b"s3cret", turn["username"].encode(), hashlib.sha1).digest()
    assert base64.b64decode(turn["credential"]) == digest


def test_ice_restart_is_rate_limited_and_announced_to_the_peer(stage: Stage, alice: Client, bob: Client) -> None:
    with pytest.raises(Refusal, match="not_found"):
        alice.call("iceRestart", transport="t")
    sdp = "v=0\r\n"
    alice.call("sdpOffer", transport="t", direction="p2p", to=bob.peer, sdp=sdp, generation=4)
    bob.take()
    assert alice.call("iceRestart", transport="t", to=bob.peer, reason="moved")["generation"] == 5
    assert bob.take() == [
        {"event": "transportRestart", "from": alice.peer, "transport": "t", "generation": 5, "reason": "moved"}
    ]
    for _ in range(4):
        with pytest.raises(Refusal, match="rate_limited") as refused:
            alice.call("iceRestart", transport="t", to=bob.peer)
        assert refused.value.data["afterMs"] == 5000
        stage.advance(5)
        alice.call("iceRestart", transport="t", to=bob.peer)
    stage.advance(5)
    with pytest.raises(Refusal, match="rate_limited") as refused:
        alice.call("iceRestart", transport="t", to=bob.peer)
    assert refused.value.data["afterMs"] == 35_000
