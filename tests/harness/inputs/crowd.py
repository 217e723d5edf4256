"""A room with many objects of every kind, and the most expensive request of each method, to check the cost of requests."""

import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import Any

import palaver
from harness.inputs.random_requests import FINGERPRINT
from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Stage
from harness.simulation.slow_media import QuietMedia
from palaver.signaling.ports import SdpWithConsumerMids

PRODUCT_SOURCE = str(Path(palaver.__file__).parent)
UNREACHED_LIMIT = 10**9
"""Limit that no test reaches, but small enough for exact arithmetic with the meters."""
LIMITS = {"producers_per_peer": 32} | dict.fromkeys(
    (
        "requests_per_second",
        "request_burst",
        "stats_per_second",
        "candidates_per_second",
        "candidate_burst",
        "told_bytes_per_second",
        "told_burst_bytes",
    ),
    UNREACHED_LIMIT,
)
CAMERA = {"transport": "t", "kind": "video", "source": "camera"}
MICROPHONE = {"transport": "t", "kind": "audio", "source": "microphone"}

NEW_CONNECTION_REQUESTS = ("auth", "join", "join with a ticket")
"""Requests that a new connection sends. The owner of the room sends all others."""


MEDIA_NODE_REQUESTS = ("requestOffer",)


class OfferingMedia(QuietMedia):
    """Media node that makes offers at once."""

    async def make_offer(self, *_: Any) -> SdpWithConsumerMids:
        return SdpWithConsumerMids(SDP, {})


def count_instructions(work: Callable[[], object]) -> int:
    """Return the number of Python instructions executed in palaver, which is the same on every machine."""
    steps = 0

    def count(frame: FrameType, event: str, _: object) -> Any:
        nonlocal steps
        steps += event == "opcode"
        return count

    def enter(frame: FrameType, event: str, _: object) -> Any:
        if not frame.f_code.co_filename.startswith(PRODUCT_SOURCE):
            return None
        frame.f_trace = count  # without a trace function, newer Pythons ignore the next line in a function's first call
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        return count

    before = sys.gettrace()
    sys.settrace(enter)
    try:
        work()
    finally:
        sys.settrace(before)
    return steps


class EventIgnoringClient(Client):
    """Client that ignores events, because decoding them would take most of the time. Python handles all its requests."""

    fast_path = property(lambda client: None, lambda client, path: None)

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool:
        return self.is_open


class CrowdedRoom(Stage):
    """Room with `size` participants. Each one sends and receives a track and is in a second room, too. Half of them do not
    subscribe to producers. The owner has a consumer for each participant."""

    client = EventIgnoringClient

    def __init__(self, size: int) -> None:
        super().__init__(node_settings(limits=LIMITS, chaos=True, recording={"folder": "recordings"}))
        self.size = size
        self.owner = owner = self.enter_with("owner", role="owner", chaos=True, diag=True, agent=True)
        owner.call("createProducer", id="camera", **CAMERA)
        self.people = [self._add_member(number) for number in range(size)]
        for number in range(size):
            owner.call("createConsumer", id=f"c{number}", producer="m0", transport="r", paused=False)
            owner.call("sendMessage", topic="chat", data="x", keep=True)
            self.invitation = owner.call("createInvitation", uses=1)["id"]
        owner.call("createProducer", id="private", allow=self.names, **MICROPHONE)
        self.plane.sessions.rooms["room"].call = "node"  # peer-to-peer calls cannot be recorded
        self.advance(1.0)

    def _add_member(self, number: int) -> Client:
        person = self.enter(f"guest{number}", subscribe="none" if number % 2 else "auto")
        person.call("createProducer", id=f"m{number}", **MICROPHONE)
        person.call("createConsumer", id="c", producer="camera", transport="r", paused=False)
        person.call("audioLevel", level=0.5)
        person.call("claim", name=f"l{number}", ttlMs=100_000 + number)
        self.enter(f"guest{number}", room=f"room{number}")
        link = {"transport": "p2p", "generation": 0, "to": self.owner.peer}
        person.call("sdpOffer", direction="p2p", sdp=SDP, **link)
        return person

    @property
    def names(self) -> list[str]:
        return [f"guest{number}" for number in range(self.size)]

    def measure_request(self, request: str) -> tuple[int, float]:
        """Send one of `requests`. Return the number of instructions, and the number of requests charged by the rate limiter."""
        method, params = request.split()[0], self.requests()[request]
        asking = self.owner
        if request in NEW_CONNECTION_REQUESTS:
            if "resume" in params:
                self.owner.lose()
                self.people[0].call("sendMessage", topic="chat", data="x", keep=True)
            asking = self.connect()
        elif request == "reportRecording":
            asking = self.enter_with("recorder", hidden=True, recorder=True)
        asking.fast_path = None  # the instructions of the Python path are counted
        admission, caller = self.plane.admission, self.plane.messages.caller(asking)
        limit, place = admission.rate_of(method)
        caller.meter.times[place] = self.now
        if request in MEDIA_NODE_REQUESTS:
            self.media["media"] = OfferingMedia()

        def answer() -> None:
            asking.request(method, **params)
            while self.spawned:
                with suppress(StopIteration):
                    self.spawned.pop().send(None)

        steps = count_instructions(answer)
        reply = asking.replies.popitem()[1]
        assert "result" in reply, f"{request} is refused: {reply}"
        return steps, round((caller.meter.times[place] - self.now) / limit.intervals[0])

    def requests(self) -> dict[str, dict[str, Any]]:
        """Return the params by method, with a suffix for variants. Lists are as long as the crowd and the protocol allow."""
        first, some = self.people[0].peer, range(self.size)
        link = {"transport": "p2p", "to": first}
        ids = {"ids": [f"c{number}" for number in some]}
        everybody = {"target": {"allExcept": [f"nobody{number}" for number in some]}}
        samples = [{"bytes": 1}] * min(64, self.size)
        private = {**MICROPHONE, "allow": self.names, "encodings": [{}] * min(8, self.size)}
        tracks = [private, *[MICROPHONE] * min(31, self.size - 1)]
        ticket = {"ticket": self.owner.ticket, "lastSeq": self.owner.seq}
        return {
            "auth": {"token": self.token("owner")},
            "validateToken": {},
            "refreshToken": {"token": self.token("owner", role="owner", canSubscribe=False)},
            "join": {"room": "room", "token": self.token("late"), "producers": tracks},
            "join again": {"room": "room"},
            "join with a ticket": {"room": "room", "token": self.token("owner", role="owner"), "resume": ticket},
            "leave": {},
            "disconnect": {"keep": False},
            "heartbeat": {"t": 1, "seqSeen": self.owner.seq},
            "roomInfo": {"fields": ["counts", "peers", "producers"]},
            "createProducer": private,
            "closeProducer": {"id": "camera"},
            "pauseProducer": {"id": "private"},
            "resumeProducer": {"id": "private"},
            "replaceTrack": {"id": "private", "generation": 1},
            "updateProducer": {"id": "camera", "metadata": "x" * min(1024, self.size)},
            "changeEncoding": {"id": "camera", "encodings": [{}] * min(8, self.size)},
            "createConsumer": {"transport": "r", "items": [{"producer": "m0"} for _ in some]},
            "closeConsumer": ids,
            "pauseConsumer": ids,
            "resumeConsumer": ids,
            "preferredLayers": {"id": "c0", "spatial": 0},
            "sdpOffer": {"direction": "p2p", "sdp": SDP, "generation": 2, **link},
            "requestOffer": {"transport": "r"},
            "sdpAnswer": {"sdp": SDP, "generation": 0, **link},
            "sdpReject": {"generation": 0, "message": "no codec", **link},
            "iceCandidate": {"generation": 0, "candidates": ["candidate:1"] * min(32, self.size), **link},
            "iceRestart": link,
            "connectTransport": {
                "transport": "t",
                "dtls": {"role": "auto", "fingerprints": [FINGERPRINT] * min(8, self.size)},
            },
            "mute": everybody,
            "unmute": everybody,
            "networkQuality": {"rttMs": 5},
            "audioLevel": {"level": 0.5},
            "videoStats": {"producer": "camera", "samples": samples},
            "audioStats": {"producer": "private", "samples": samples},
            "mediaError": {"where": "here", "name": "Error"},
            "sendMessage": {"topic": "chat", "data": "x", "to": [each.peer for each in self.people]},
            "sendMessage to moderators": {"topic": "chat", "data": "x", "to": "moderators"},
            "deleteMessages": {"identity": "owner"},
            "claim": {"name": "another", "ttlMs": 1000},
            "release": {"name": "l0"},
            "updatePeer": {"peer": first, "name": "somebody"},
            "updateRoom": {"attributes": {"topic": "costs"}},
            "reportAgent": {"offers": [{"job": name, "number": 1, "state": "starting"} for name in self.names[:100]]},
            "lockRoom": {"admit": self.names},
            "unlockRoom": {},
            "keepPeers": {
                "peers": [{"peer": f"p{n}", "identity": f"lost{n}", "joinedAt": 1} for n in range(min(100, self.size))]
            },
            "kickUser": {"identity": "guest0", "ban": {"scope": "all"}},
            "setRole": {"peer": first, "role": "observer"},
            "startRecording": {},
            "reportRecording": {},
            "stopRecording": {},
            "createInvitation": {"name": "somebody"},
            "listInvitations": {},
            "revokeInvitation": {"id": self.invitation},
            "admit": {"identity": "somebody"},
            "debugPing": {},
            "traceEvent": {"name": "mark"},
            "traceEvent to hear them": {"subscribe": [f"mark{n}" for n in range(min(32, self.size))]},
            "chaosInject": {"fault": "delay"},
        }
