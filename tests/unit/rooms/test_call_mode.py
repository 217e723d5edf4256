"""A room has one call mode, `node` or `p2p`, which every join reply reports."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Stage
from harness.simulation.slow_media import SlowMedia
from palaver.auth.token_verifier import TokenVerifier
from palaver.base.token_issuing import issue_token
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.types import Role
from palaver.signaling.administration import OPERATOR


def stage(media: bool = True, **rooms: Any) -> Stage:
    made = Stage(node_settings(rooms=rooms))
    if media:
        made.plane.streams.nodes = {"media": SlowMedia()}
    return made


def join(
    stage: Stage, identity: str = "alice", claim: str | None = None, wish: str | None = None
) -> tuple[Client, str]:
    """Somebody new in the room, and the kind of call that they are told."""
    client = stage.connect()
    token = stage.token(identity) if claim is None else claimed(stage, identity, claim)
    told: str = client.join(token=token, **({"call": wish} if wish else {}))["room"]["call"]
    assert client.call("roomInfo")["room"]["call"] == told
    return client, told


def claimed(stage: Stage, identity: str, claim: str) -> str:
    """A token with a claim `call`, as an issuer writes it."""
    options = {"call": claim, "iat": 0, "exp": stage.now + 1_700_003_600}
    return issue_token(KEY_ID, SECRET, identity, "room", 3600, options)


@pytest.mark.parametrize(
    ("setting", "claim", "wish", "found"),
    [
        ("node", None, None, "node"),
        ("p2p", None, None, "p2p"),
        ("node", None, "p2p", "p2p"),
        ("p2p", None, "node", "node"),
        ("node", "p2p", "node", "p2p"),
        ("p2p", "node", "p2p", "node"),
    ],
)
def test_call_mode_precedence_is_token_then_join_parameter_then_setting(
    setting: str, claim: str | None, wish: str | None, found: str
) -> None:
    assert join(stage(call=setting), "alice", claim, wish)[1] == found


@pytest.mark.parametrize(("role", "found"), [("participant", "node"), ("moderator", "p2p")])
def test_guest_of_an_invitation_chooses_the_call_mode_only_as_a_moderator(role: Role, found: str) -> None:
    made = stage()
    code = made.plane.administration.invite("room", CreateInvitation(role=role), OPERATOR).code
    assert made.connect().join(token=f"{code}~abcdefgh", call="p2p")["room"]["call"] == found


def test_only_a_moderator_or_a_token_chooses_p2p_at_a_node_that_records() -> None:
    made = Stage(node_settings(recording={"folder": "recordings"}))
    made.plane.streams.nodes = {"media": SlowMedia()}
    tokens = {"room": claimed(made, "alice", "p2p"), "a": made.token("bob", "moderator"), "b": made.token("carol")}
    found = [made.connect().join(room, token=token, call="p2p")["room"]["call"] for room, token in tokens.items()]
    assert found == ["p2p", "p2p", "node"]


def test_call_mode_is_p2p_without_a_media_node() -> None:
    assert join(stage(media=False), wish="node")[1] == "p2p"


def test_reissued_token_keeps_its_call_mode_claim() -> None:
    made = stage()
    verifier = TokenVerifier(made.settings.auth, lambda: made.now + 1_700_000_000)
    first = verifier.verify(claimed(made, "alice", "p2p"))
    assert verifier.verify(verifier.reissue(first) or "").call == "p2p"


def test_p2p_call_mode_of_a_room_survives_the_failure_of_its_owner_node() -> None:
    cluster = Cluster("a", "b", "c")
    for node in cluster.nodes.values():
        node.plane.streams.nodes = {"media": object()}
    alice = cluster.connect_at("a")
    alice.join(token=cluster.token("alice"), call="p2p")
    cluster.advance(1.0)
    cluster.kill(cluster.owner())
    cluster.advance(3.0)
    bob = cluster.connect_at(cluster.others()[0])
    assert bob.join(token=cluster.token("bob"))["room"]["call"] == "p2p"


wishes = st.sampled_from([None, "node", "p2p"])


@given(st.lists(st.tuples(st.sampled_from("abc"), wishes, wishes, st.booleans()), min_size=1, max_size=12))
def test_all_participants_get_the_call_mode_of_the_first_join(steps: list[Any]) -> None:
    """Each step: somebody comes, with a claim and a wish, or goes."""
    made = stage()
    inside: dict[str, Any] = {}
    found = ""
    for identity, claim, wish, leaves in steps:
        if leaves and identity in inside:
            inside.pop(identity).call("leave")
            continue
        first = not inside
        inside[identity], told = join(made, identity, claim, wish)
        found = (claim or wish or "node") if first else found
        assert told == found
