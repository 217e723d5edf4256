"""Relayed peer-to-peer SDP is narrowed to the grants and roles of both peers."""

from typing import Any, Final

from hypothesis import example, given
from hypothesis import strategies as st

from harness.inputs.offers import data_channel, media, offer
from harness.simulation.plane import Client, Refusal, Stage
from harness.simulation.replication_check import ReplicationCheckStage
from palaver.protocol.sdp.text import ParsedSdp

Flow = tuple[str, str, str]
"""(from, to, kind): what one sends another."""

SOURCES: Final = {"audio": {"microphone", "screenAudio"}, "video": {"camera", "screen"}}
PEERS: Final = ("alice", "bob")
DIRECTIONS: Final = ("sendrecv", "sendonly", "recvonly", "inactive")

claims = st.fixed_dictionaries(
    {"role": st.sampled_from(["moderator", "participant", "participant", "observer"])},
    optional={
        "canPublish": st.booleans(),
        "canSubscribe": st.booleans(),
        "canPublishData": st.booleans(),
        "canPublishSources": st.lists(
            st.sampled_from(["camera", "microphone", "screen", "screenAudio"]), unique=True, min_size=1
        ),
    },
)
directions = st.sampled_from([*DIRECTIONS, None])
wishes = st.tuples(directions, st.lists(st.tuples(st.sampled_from(["audio", "video"]), directions), max_size=3))
"""A direction for the whole session, and those of its sections."""


def may_send(claims: dict[str, Any], kind: str) -> bool:
    """As docs/tokens.md has it, in the plainest way."""
    if claims["role"] == "observer":
        return False
    can_publish = claims.get("canPublish", True)
    if kind == "data":
        return bool(claims.get("canPublishData", can_publish))
    sources = set(claims.get("canPublishSources", [])) or SOURCES[kind]
    return can_publish and bool(sources & SOURCES[kind])


def allowed(claims: dict[str, dict[str, Any]]) -> set[Flow]:
    flows = {
        (one, other, kind)
        for one, other in (PEERS, PEERS[::-1])
        for kind in ("audio", "video", "data")
        if may_send(claims[one], kind) and claims[other].get("canSubscribe", True)
    }
    return {flow for flow in flows if flow[2] != "data" or {(*PEERS, "data"), (*PEERS[::-1], "data")} <= flows}


def receiver_of(maker: str) -> str:
    return PEERS[PEERS[0] == maker]


def flows(sdp: str, maker: str) -> set[Flow]:
    """What is sent if all goes by this description of one of the two."""
    other = receiver_of(maker)
    text = ParsedSdp.parse(sdp) if "m=" in sdp else None
    found = set[Flow]()
    for section in () if text is None else text.media:
        assert text is not None
        kind = {"application": "data"}.get(section.kind, section.kind)
        direction = "sendrecv" if kind == "data" else section.direction(text.attributes)
        if section.is_stopped:
            continue
        found |= {(maker, other, kind)} if direction in ("sendrecv", "sendonly") else set()
        found |= {(other, maker, kind)} if direction in ("sendrecv", "recvonly") else set()
    return found


def description(wish: tuple[str | None, list[tuple[str, str | None]]], data: bool) -> str:
    session, sections = wish
    codecs = {"audio": "opus", "video": "VP8"}
    written = [media(codecs[kind], *([f"a={way}"] if way else [])) for kind, way in sections]
    return offer(*written, *([data_channel()] if data else []), session=[f"a={session}"] if session else [])


@given(claims, claims, wishes, wishes, st.tuples(st.booleans(), st.booleans()), st.tuples(*[st.booleans()] * 2))
@example(
    {"role": "observer", "canPublish": False, "canSubscribe": False},
    {"role": "participant"},
    ("sendrecv", [("audio", None), ("video", None)]),
    (None, [("audio", None), ("video", None)]),
    (True, True),
    (False, False),
)
def test_relayed_sdp_never_exceeds_the_media_permissions_of_either_peer(
    hers: dict[str, Any], his: dict[str, Any], wished: Any, answered: Any, data: Any, binary: Any
) -> None:
    stage, given = Stage(), {"alice": hers, "bob": his}
    clients = {
        each: stage.enter_with(each, binary=is_binary, **given[each])
        for each, is_binary in zip(PEERS, binary, strict=True)
    }
    limit = allowed(given)
    for generation in (1, 2):  # the second by the fast path, where there is one
        for maker, method, wish, data_too in (
            ("alice", "sdpOffer", wished, data[0]),
            ("bob", "sdpAnswer", answered, data[1]),
        ):
            other = receiver_of(maker)
            sdp = description(wish, data_too)
            params = {"transport": "p", "to": clients[other].peer, "sdp": sdp, "generation": generation}
            clients[other].take()
            try:
                clients[maker].call(method, **params, **({"direction": "p2p"} if method == "sdpOffer" else {}))
            except Refusal as refused:
                assert refused.reason == "forbidden"
                assert refused.data["need"] in ("canPublish", "canSubscribe", "canPublishData")
                assert flows(sdp, maker)
                assert not flows(sdp, maker) & allowed({maker: given[maker], other: {"role": "owner"}})
                return
            (told,) = clients[other].take("transportOffer", "transportAnswer")
            wanted = flows(sdp, maker)
            left = wanted & limit
            assert flows(told["sdp"], maker) == left
            if left == wanted and limit == allowed({each: {"role": "owner"} for each in PEERS}):
                assert told["sdp"] == sdp


KINDS: Final = ("audio", "video")


class Endpoint:
    """One of two clients that want to send and receive everything, and follow an offer whenever it comes, as browsers do."""

    def __init__(self, client: Client, to: str) -> None:
        self.client = client
        self.to = to
        self.generation = 0
        self.is_offering = False
        self.now: list[tuple[bool, bool]] | None = None
        """Of each section, whether it sends and receives."""

    def offer(self) -> None:
        self.is_offering = True
        self.generation += 1
        sdp = description((None, [(kind, "sendrecv") for kind in KINDS]), data=False)
        try:
            self._call("sdpOffer", sdp, direction="p2p")
        except Refusal as refused:
            self.is_offering = False
            if refused.reason == "stale_generation":
                self.generation = refused.data["generation"]
                self.offer()
            else:
                assert refused.reason in ("conflict", "forbidden")

    def follow(self) -> bool:
        """Takes what it was told; whether there was anything."""
        told = self.client.take("transportOffer", "transportAnswer")
        for each in told:
            text = ParsedSdp.parse(each["sdp"])
            theirs = [section.direction(text.attributes) for section in text.media]
            found = [(way in ("sendrecv", "recvonly"), way in ("sendrecv", "sendonly")) for way in theirs]
            if each["event"] == "transportAnswer":
                if self.is_offering and each["generation"] == self.generation:
                    self.now, self.is_offering = found, False
            elif not (self.is_offering and each["generation"] <= self.generation and self.client.peer > self.to):
                self.now, self.is_offering, self.generation = found, False, each["generation"]
                ways = [DIRECTIONS[2 * (not sends) + (not receives)] for sends, receives in found]
                try:
                    self._call("sdpAnswer", description((None, [*zip(KINDS, ways, strict=True)]), data=False))
                except Refusal as refused:
                    assert refused.reason in ("stale_generation", "wrong_state", "forbidden")  # there is a later one
        return bool(told)

    def _call(self, method: str, sdp: str, **more: str) -> None:
        self.client.call(method, transport="p", to=self.to, generation=self.generation, sdp=sdp, **more)


happenings = st.one_of(
    st.tuples(st.just("role"), st.sampled_from(PEERS), st.sampled_from(["participant", "observer"])),
    st.tuples(st.just("token"), st.sampled_from(PEERS), claims),
    st.tuples(st.just("offer"), st.sampled_from(PEERS), st.none()),
    st.tuples(st.just("follow"), st.sampled_from(PEERS), st.none()),
)


@given(claims, claims, st.lists(happenings, max_size=12))
@example({"role": "observer"}, {"role": "participant"}, [("offer", "alice", None), ("role", "alice", "participant")])
@example({"role": "observer"}, {"role": "participant"}, [("offer", "bob", None), ("role", "alice", "participant")])
def test_newly_permitted_peer_to_peer_media_flow_without_a_new_offer_from_either_peer(
    hers: dict[str, Any], his: dict[str, Any], script: list[tuple[str, str, Any]]
) -> None:
    stage = ReplicationCheckStage()
    boss = stage.enter("boss", role="owner")
    token_roles = {"alice": hers["role"], "bob": his["role"]}
    given = {"alice": dict(hers), "bob": dict(his)}
    clients = {each: stage.enter_with(each, **given[each]) for each in PEERS}
    ends = {each: Endpoint(clients[each], clients[receiver_of(each)].peer) for each in PEERS}
    for what, who, more in script:
        stage.advance(1.0)
        if what == "role":
            boss.call("setRole", peer=clients[who].peer, role=more)
            given[who]["role"] = more
        elif what == "token":
            clients[who].call("refreshToken", token=stage.token(who, **more | {"role": token_roles[who]}))
            given[who] = more | {"role": given[who]["role"]}
        elif what == "offer":
            ends[who].offer()
        else:
            ends[who].follow()
    while any(each.follow() for each in ends.values()):
        stage.advance(1.0)
    alice, bob = ends["alice"].now, ends["bob"].now
    if alice is None or bob is None:
        return
    for kind, hers_now, his_now in zip(KINDS, alice, bob, strict=True):
        assert (hers_now[0] and his_now[1]) or ("alice", "bob", kind) not in allowed(given)
        assert (his_now[0] and hers_now[1]) or ("bob", "alice", kind) not in allowed(given)
