"""Every method × every grant × every role, on a running plane, held to the tables of docs/tokens.md.

A method, grant or role that is new fails here until the page says who may do what with it.
"""

from collections.abc import Callable
from typing import Any, Final, get_args

import msgspec
import pytest

from harness.inputs.permission_tables import DEFAULT_GRANTS, ROLES, rules
from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Refusal, Stage
from palaver.cluster.rooms.replica.snapshot import take_snapshot
from palaver.protocol.methods.table import METHODS
from palaver.protocol.types import Role
from palaver.rooms.rights import Grants

pytestmark = pytest.mark.untimed

MUCH: Final = 1_000_000
LIMITS: Final = dict.fromkeys(
    ("requests_per_second", "request_burst", "stats_per_second", "errors_per_window", "requests_before_auth"), MUCH
)
"""It is not about rates."""
OTHERWISE: Final[dict[str, Any]] = {
    "no": True,
    "yes": False,
    "as `canPublish`": False,
    "any room": "another",
    "all": ["screen"],
}
"""What holds where a grant is left out → what a token may say instead."""
PLAIN: Final = {"roomJoin": True, "roomAdmin": False}
TOKENS: Final[dict[str, dict[str, Any]]] = {
    "plain": PLAIN,
    **{name: {**PLAIN, name: OTHERWISE[default]} for name, default in DEFAULT_GRANTS.items()},
    "roomJoin": {"roomJoin": False},
}
TRACK: Final = {"transport": "t", "kind": "video", "source": "camera"}
P2P: Final = {"transport": "p", "generation": 2}
FINGERPRINT: Final = {"algorithm": "sha-256", "value": ":".join(["AB"] * 32)}


class Scene:
    """A room with sue, who sends a picture, and tim, who has offered a call; and ann, who asks for things."""

    def __init__(self, stage: Stage, role: Any, grants: dict[str, Any], how_far: str) -> None:
        self.stage, self.how_far = stage, how_far
        self.room = f"room {len(stage.plane.sessions.rooms)}"
        self.token = stage.token("ann", role=role, **grants)
        sue = stage.enter("sue", self.room)
        sue.call("createProducer", id="sues", **TRACK)
        sue.call("claim", name="sues")
        self.tim = stage.enter("tim", self.room, role="observer")
        host = stage.enter("host", self.room, role="owner")
        self.invitation = host.call("createInvitation")["id"]
        self.ann = stage.connect()
        if how_far != "new":
            self.ann.call("auth", token=self.token)
        if how_far == "joined":
            self.ann.join(self.room)
            self._try("createProducer", id="own", **TRACK)
            self._try("claim", name="own")
            self._try("createConsumer", id="seen", producer="sues", transport="r")
            if not grants.get("hidden"):
                offer = {**P2P, "generation": 1, "sdp": SDP}
                self.tim.call("sdpOffer", to=self.ann.peer, direction="p2p", **offer)

    def ask(self, what: str) -> Refusal | None:
        return self._try(what.partition(" ")[0], **REQUESTS[what](self))

    def _try(self, method: str, **params: Any) -> Refusal | None:
        try:
            self.ann.call(method, **params)
        except Refusal as refusal:
            return refusal
        return None

    @property
    def state(self) -> bytes:
        """All that a request could have changed."""
        plane = self.stage.plane
        session, rooms = plane.messages.caller(self.ann).session, plane.sessions.rooms
        told = [take_snapshot(rooms[each]) for each in (self.room, "elsewhere")]
        ruled = [*plane.rulings.records(), *plane.register.records()]
        return msgspec.msgpack.encode([told, len(rooms), ruled, session.state, session.claims])


def to_tim(**params: Any) -> Callable[[Scene], dict[str, Any]]:
    return lambda scene: {**P2P, **params, "to": scene.tim.peer}


def plainly(**params: Any) -> Callable[[Scene], dict[str, Any]]:
    return lambda scene: params


REQUESTS: Final[dict[str, Callable[[Scene], dict[str, Any]]]] = {
    "auth": lambda scene: {"token": scene.token},
    "join": lambda scene: {"room": scene.room} | ({"token": scene.token} if scene.how_far == "new" else {}),
    "refreshToken": plainly(),
    "heartbeat": plainly(t=1),
    "debugPing": plainly(),
    "validateToken of one's own": plainly(),
    "validateToken of another's": lambda scene: {"token": scene.stage.token("tim")},
    "roomInfo of another room": plainly(room="elsewhere"),
    "roomInfo": plainly(),
    "keepPeers": plainly(peers=[]),
    "leave": plainly(),
    "disconnect": plainly(),
    "networkQuality": plainly(rttMs=10),
    "mediaError": plainly(where="here", name="Error"),
    "traceEvent": plainly(name="mark"),
    "connectTransport": plainly(transport="t", dtls={"role": "auto", "fingerprints": [FINGERPRINT]}),
    "sdpOffer to the media node": plainly(transport="t", direction="send", sdp=SDP, generation=1),
    "requestOffer": plainly(transport="r"),
    "sdpAnswer to the media node": plainly(transport="unknown", sdp=SDP, generation=1),
    "iceCandidate to the media node": plainly(transport="t", generation=1, candidates=["candidate:1"]),
    "iceRestart to the media node": plainly(transport="t"),
    "sdpOffer to a peer": to_tim(direction="p2p", sdp=SDP),
    "sdpAnswer to a peer": to_tim(generation=1, sdp=SDP),
    "sdpReject to a peer": to_tim(generation=1, message="no codec"),
    "iceCandidate to a peer": to_tim(candidates=["candidate:1"]),
    "iceRestart to a peer": to_tim(),
    "createProducer of sound or pictures": plainly(**TRACK),
    "createProducer of data": plainly(transport="t", kind="data", source="data"),
    "audioLevel": plainly(level=0.5),
    "sendMessage": plainly(topic="chat", data="hello"),
    "replaceTrack": plainly(id="own", generation=1),
    "updateProducer": plainly(id="own", metadata="wide"),
    "changeEncoding": plainly(id="own", encodings=[{"rid": "h"}]),
    "createConsumer": plainly(producer="sues", transport="r"),
    "closeConsumer": plainly(id="seen"),
    "pauseConsumer": plainly(id="seen"),
    "resumeConsumer": plainly(id="seen"),
    "preferredLayers": plainly(id="seen", spatial=0),
    **{
        f"{method} of {whose}": params
        for whose, id in (("one's own", "own"), ("another's", "sues"))
        for method, params in {
            "closeProducer": plainly(id=id),
            "pauseProducer": plainly(id=id),
            "resumeProducer": plainly(id=id),
            "mute": plainly(target={"producer": id}),
            "unmute": plainly(target={"producer": id}),
            "videoStats": plainly(producer=id),
            "audioStats": plainly(producer=id),
        }.items()
    },
    "claim": plainly(name="new"),
    "release of one's own": plainly(name="own"),
    "release of another's": plainly(name="sues"),
    "updatePeer of oneself": plainly(name="another"),
    "updatePeer of another": lambda scene: {"peer": scene.tim.peer, "name": "another"},
    "updateRoom": plainly(attributes={"topic": "news"}),
    "deleteMessages": plainly(identity="tim"),
    "reportAgent": plainly(free=1),
    "lockRoom": plainly(),
    "unlockRoom": plainly(),
    "setRole": lambda scene: {"peer": scene.tim.peer, "role": "participant"},
    "kickUser": lambda scene: {"peer": scene.tim.peer},
    "startRecording": plainly(),
    "reportRecording": plainly(),
    "stopRecording": plainly(),
    "createInvitation": plainly(),
    "listInvitations": plainly(),
    "revokeInvitation": lambda scene: {"id": scene.invitation},
    "admit": plainly(identity="tom"),
    "traceEvent to subscribe": plainly(subscribe=["*"]),
    "chaosInject": plainly(fault="delay", p=0.0),
}


def test_documented_permissions_cover_every_method_grant_and_role() -> None:
    assert rules().keys() == REQUESTS.keys()
    assert {each.partition(" ")[0] for each in REQUESTS} == METHODS.keys()
    assert DEFAULT_GRANTS.keys() == set(Grants.__struct_encode_fields__)
    assert [*get_args(Role)] == ROLES


def is_refused(what: str, refusal: Refusal | None) -> bool:
    """Whether it is not allowed to this one, whatever there is. Who may not measure a producer finds none."""
    if refusal is None:
        return False
    hides = what in ("videoStats of another's", "audioStats of another's")
    return refusal.reason in ("unauthenticated", "wrong_state", "forbidden") or (
        hides and refusal.reason == "not_found"
    )


@pytest.mark.parametrize(
    ("role", "token"),
    [
        # The quick suite has every role and every grant, and the slow suite their other combinations.
        pytest.param(role, token, marks=() if role == "participant" or token == "plain" else pytest.mark.slow)
        for role in ROLES
        for token in TOKENS
    ],
)
def test_each_request_is_allowed_for_exactly_the_documented_roles_and_grants(role: str, token: str) -> None:
    stage, grants = (Stage(node_settings(limits=LIMITS, chaos=True, recording={"folder": "recordings"})), TOKENS[token])
    stage.enter("somebody", "elsewhere")
    may_join = rules()["join"].allows(role, grants, "authed")
    for how_far in ("new", "authed", *(["joined"] if may_join else [])):
        scene = None
        for what, rule in rules().items():
            scene = scene or Scene(stage, role, grants, how_far)
            before, refusal = scene.state, scene.ask(what)
            brings_token = what == "join" and how_far == "new"
            expected = rule.allows(role, grants, "authed" if brings_token else how_far)
            assert is_refused(what, refusal) != expected, (how_far, what, refusal)
            has_changed = scene.ann.closed is not None or scene.state != before
            assert refusal is None or not has_changed, f"{what} was refused and yet changed something"
            if refusal is not None and refusal.reason == "forbidden":
                wanted = " ".join(
                    (*rule.needs, rule.refused_to, "canPublish" if "observers" in rule.refused_to else "")
                )
                assert refusal.data["need"] in wanted
            if has_changed:
                scene = None
