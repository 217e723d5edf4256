"""No sequence of two requests gives a participant more power over another than a single request."""

from collections.abc import Callable
from typing import Any, Final

import pytest

from harness.inputs.permission_tables import MODERATION_METHODS, ROLES, may_apply_to
from harness.processes.settings import node_settings
from harness.simulation.plane import Refusal, Stage
from palaver.protocol.types import Role
from palaver.rooms.rights import RANK

pytestmark = pytest.mark.untimed

LIMITS: Final = {"requests_per_second": 1e6, "request_burst": 1e6, "errors_per_window": 1_000_000}
TRACK: Final = {"transport": "t", "kind": "audio", "source": "microphone"}


class Scene:
    """Ann, who acts; tim, whom it is about; a third, and an owner whom nobody sees."""

    def __init__(self, role: Role, other: Role, by_token: Role | None = None, is_hidden: bool = False) -> None:
        """`role` is ann's in the room, whatever her token says."""
        self.stage = stage = Stage(node_settings(limits=LIMITS))
        owner = stage.enter_with("olivia", "owner", hidden=True)
        self.ann = stage.enter("ann", role=by_token or role)
        self.tim = stage.enter_with("tim", other, hidden=is_hidden)
        (self.ann if by_token == "owner" else owner).call("setRole", peer=self.ann.peer, role=role)
        self.third = stage.enter("third")
        if other != "observer" and not is_hidden:
            self.tim.call("createProducer", id="mic", **TRACK)
        stage.advance(2)  # tokens are older than what revokes them

    def may(self, step: str) -> bool:
        try:
            self.ann.call(step.partition(":")[0], **STEPS[step](self))
        except Refusal as refusal:
            assert refusal.reason in ("forbidden", "not_found", "conflict"), refusal
            return False
        return True


def to_tim(**params: Any) -> Callable[[Scene], dict[str, Any]]:
    return lambda scene: {"peer": scene.tim.peer, **params}


def plainly(**params: Any) -> Callable[[Scene], dict[str, Any]]:
    return lambda scene: params


STEPS: Final[dict[str, Callable[[Scene], dict[str, Any]]]] = {
    **{
        f"setRole: {who} to {role}": lambda scene, who=who, role=role: {"peer": getattr(scene, who).peer, "role": role}
        for who in ("tim", "ann", "third")
        for role in ROLES
    },
    "kickUser": to_tim(),
    "kickUser: by identity": plainly(identity="tim"),
    "kickUser: and ban": to_tim(ban={"scope": "room"}),
    "kickUser: and ban from all": to_tim(ban={"scope": "all"}),
    "kickUser: and revoke": lambda scene: {"peer": scene.tim.peer, "revokeBefore": scene.stage.now + 1_700_000_000},
    "kickUser: a third": lambda scene: {"peer": scene.third.peer},
    "updatePeer": to_tim(name="another"),
    "updateRoom": plainly(attributes={"topic": "news"}, maxPeers=1),
    "mute": lambda scene: {"target": {"peer": scene.tim.peer}},
    "mute: everybody": plainly(target={"allExcept": []}),
    "unmute": lambda scene: {"target": {"peer": scene.tim.peer}},
    "closeProducer": plainly(id="mic"),
    "pauseProducer": plainly(id="mic"),
    "lockRoom": plainly(mode="closed"),
    "unlockRoom": plainly(),
    "refreshToken": plainly(),
    "join": plainly(room="room"),
}


@pytest.mark.slow
@pytest.mark.parametrize("other", ROLES)
@pytest.mark.parametrize(
    ("role", "how"),
    [
        ("owner", {}),
        ("owner", {"by_token": "participant"}),
        ("owner", {"by_token": "moderator"}),
        ("moderator", {}),
        ("moderator", {"by_token": "owner"}),
        ("moderator", {"is_hidden": True}),
    ],
)
def test_forbidden_moderation_action_cannot_be_unlocked_by_any_allowed_action(
    role: Role, other: Role, how: dict[str, Any]
) -> None:
    refused, after, scene = [], {}, Scene(role, other, **how)
    for step in STEPS:
        if scene.may(step):
            after[step], scene = scene, Scene(role, other, **how)
        else:
            refused.append(step)
    for first, scene in after.items():
        assert [step for step in refused if scene.may(step)] == [], first


@pytest.mark.parametrize("other", ROLES)
@pytest.mark.parametrize("role", MODERATION_METHODS)
def test_moderation_actions_follow_the_documented_rank_rules(role: Role, other: Role) -> None:
    above = RANK[other] - RANK[role]
    for step in ("kickUser", "updatePeer", "mute", "unmute", "setRole: tim to participant"):
        assert Scene(role, other).may(step) == may_apply_to(step.partition(":")[0], above), step
