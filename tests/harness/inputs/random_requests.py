"""Generator of random, valid requests for all methods. Most of them refer to existing objects."""

import random
from collections.abc import Callable
from typing import Any

from harness.simulation.plane import SDP, Stage
from palaver.protocol.methods.table import METHODS

ROLES: dict[str, Any] = {
    "alice": "owner",
    "bob": "moderator",
    "carol": "participant",
    "dave": "participant",
    "eve": "observer",
}
TRACKS = (
    {"kind": "audio", "source": "microphone"},
    {"kind": "video", "source": "camera"},
    {"kind": "data", "source": "data"},
)
FINGERPRINT = {"algorithm": "sha-256", "value": ":".join(["AB"] * 32)}
METHOD_WEIGHTS = {"join": 2, "unlockRoom": 3, "createProducer": 3, "createConsumer": 3, "sdpOffer": 4, "sdpAnswer": 3}
"""Weights of methods that should be chosen more often. The default is 1."""


class RandomRequests:
    """Callable that returns a random request of an identity."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        self.peers = ["p_nobody"]
        """Peer ids that requests may contain."""
        self._stage = stage
        self._chance = chance
        self._number = 0
        self._params = self._table()
        assert self._params.keys() == METHODS.keys()

    def __call__(self, identity: str, method: str = "") -> dict[str, Any]:
        weights = [METHOD_WEIGHTS.get(each, 1) for each in METHODS]
        method = method or self._chance.choices([*METHODS], weights)[0]
        self._number += 1
        return {"jsonrpc": "2.0", "id": self._number, "method": method, "params": self._params[method](identity)}

    def token(self, identity: str) -> str:
        return self._stage.token(identity, role=ROLES[identity])

    def _some(self, **fields: Any) -> dict[str, Any]:
        """Return a random subset of these fields."""
        return {name: value for name, value in fields.items() if self._chance.random() < 0.4}

    def _table(self) -> dict[str, Callable[[str], dict[str, Any]]]:
        chance, some = self._chance, self._some
        pick = chance.choice

        def peer() -> str:
            return pick(self.peers)

        def room() -> str:
            return pick(["room", "room", "other"])

        def track(**more: Any) -> dict[str, Any]:
            return {**pick(TRACKS), "transport": pick("tu"), **more}

        def link(**more: Any) -> dict[str, Any]:
            return {"transport": pick("tu"), "generation": chance.randrange(2), **more}

        def producer(who: str) -> dict[str, Any]:
            return {"id": pick("xyz")}

        def consumers(who: str) -> dict[str, Any]:
            return pick([{"id": pick("cd")}, {"ids": ["c", "d"]}])

        def mute(who: str) -> dict[str, Any]:
            return {"target": pick(["self", {"peer": peer()}, {"producer": pick("xyz")}, {"allExcept": [peer()]}])}

        def stats(who: str) -> dict[str, Any]:
            return {"producer": pick("xyz"), **some(samples=[{"bytesSent": 1}])}

        def join(who: str) -> dict[str, Any]:
            offer = {"transport": "t", "sdp": SDP, "generation": 1}
            more = some(subscribe="none", producers=[track(id=pick("xyz"))], name="N") | (
                {"offer": offer} if chance.random() < 0.2 else {}
            )
            return {"room": room(), "token": self.token(who), **more}

        return {
            "auth": lambda who: {"token": self.token(who)},
            "validateToken": lambda who: some(token=self.token(pick([*ROLES])), room=room(), action="join"),
            "refreshToken": lambda who: some(token=self.token(who)),
            "join": join,
            "leave": lambda who: {},
            "disconnect": lambda who: some(keep=False),
            "heartbeat": lambda who: {"t": 1, **some(seqSeen=chance.randrange(40))},
            "roomInfo": lambda who: some(room=room()),
            "createProducer": lambda who: track(**some(id=pick("xyz"), allow=[*ROLES][:2], paused=True)),
            "closeProducer": producer,
            "pauseProducer": producer,
            "resumeProducer": producer,
            "replaceTrack": lambda who: {"id": pick("xyz"), "generation": chance.randrange(4)},
            "updateProducer": lambda who: {"id": pick("xyz"), "metadata": pick("ab")},
            "changeEncoding": lambda who: {"id": pick("xyz"), "encodings": [{"rid": "a"}] * chance.randint(1, 2)},
            "createConsumer": lambda who: {"producer": pick("xyz"), "transport": "r", "id": pick("cd")},
            "closeConsumer": consumers,
            "pauseConsumer": consumers,
            "resumeConsumer": consumers,
            "preferredLayers": lambda who: {"id": pick("cd"), "spatial": chance.randrange(3)},
            "sdpOffer": lambda who: link(sdp=SDP, **pick([{"direction": "p2p", "to": peer()}, {"direction": "send"}])),
            "requestOffer": lambda who: {"transport": pick("tu"), **some(restart=pick(["ice", "connection"]))},
            "sdpAnswer": lambda who: link(sdp=SDP, **some(to=peer())),
            "sdpReject": lambda who: link(to=peer(), message="no codec"),
            "iceCandidate": lambda who: link(candidates=["candidate:1"], **some(to=peer())),
            "iceRestart": lambda who: {"transport": pick("tu"), **some(to=peer())},
            "connectTransport": lambda who: {"transport": "t", "dtls": {"role": "auto", "fingerprints": [FINGERPRINT]}},
            "mute": mute,
            "unmute": mute,
            "networkQuality": lambda who: some(rttMs=pick([1, 900]), peer=peer()),
            "audioLevel": lambda who: {"level": pick([0, 0.5])},
            "videoStats": stats,
            "audioStats": stats,
            "mediaError": lambda who: {"where": "here", "name": "Error"},
            "sendMessage": lambda who: {
                "topic": "chat",
                "data": pick(["text", {"more": [1, None]}]),
                **pick([{}, {"keep": True}, {"to": [peer()]}, {"to": "moderators"}, {"lossy": True}]),
                **some(id=pick("mn")),
            },
            "claim": lambda who: {"name": pick("vw"), **some(ttlMs=500)},
            "release": lambda who: {"name": pick("vw")},
            "updatePeer": lambda who: some(peer=peer(), name=pick("NM"), attributes={"hand": pick(["up", None])}),
            "updateRoom": lambda who: some(
                chat=pick(["everybody", "participants", "moderators"]),
                maxPeers=pick([0, 2, 4]),
                attributes={"topic": pick(["a", None])},
            ),
            "deleteMessages": lambda who: {"identity": pick([*ROLES])},
            "reportAgent": lambda who: some(jobs=1, free=1),
            "lockRoom": lambda who: some(mode="knock", admit=[pick([*ROLES])]),
            "unlockRoom": lambda who: {},
            "keepPeers": lambda who: {"peers": [{"peer": peer(), "identity": pick([*ROLES]), "joinedAt": 1}]},
            "kickUser": lambda who: pick([{"peer": peer()}, {"identity": pick([*ROLES])}]) | some(ban={"ttlS": 1}),
            "setRole": lambda who: {"peer": peer(), "role": pick(["observer", "participant", "moderator"])},
            "startRecording": lambda who: {},
            "reportRecording": lambda who: some(problem="why"),
            "stopRecording": lambda who: some(reason="why"),
            "createInvitation": lambda who: some(key="k", uses=1, knock=True, ttlS=1),
            "listInvitations": lambda who: {},
            "revokeInvitation": lambda who: {"id": "i_nobody"},
            "admit": lambda who: {"identity": pick([*ROLES])},
            "debugPing": lambda who: {},
            "traceEvent": lambda who: pick([{"name": "mark"}, {"subscribe": ["*"]}]),
            "chaosInject": lambda who: {"fault": "drop"},
        }
