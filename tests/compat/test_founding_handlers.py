"""Each method in the diagram of the handlers is the one that the router calls, and has its effect."""

import inspect
import logging
import re
import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Refusal, Stage
from palaver import signaling

DRAWN = {
    method: getattr(signaling, name)
    for row in runpy.run_path(str(Path(__file__).parents[2] / "docs/diagrams.py"))["ROUTING"].rows
    for name, members in row.items()
    if name != "SignalingRouter"
    for method in re.findall(r"\w+", members)
}
"""Handler class of each drawn method."""
LINK = {"transport": "p2p", "generation": 1}
CANDIDATE = "candidate:1 1 udp 2130706431 192.0.2.1 54321 typ host"


class CoreStage(Stage):
    """Signaling plane without any feature, which must suffice for all drawn methods."""

    has_features = False


class Call:
    """Room in which its owner ada publishes a camera and a microphone, and ben receives the camera."""

    def __init__(self, method: str, caplog: pytest.LogCaptureFixture) -> None:
        self.caplog = caplog
        self.stage = CoreStage(node_settings(chaos=True))
        self.ada, self.ben = self.stage.enter_with("ada", "owner", diag=True, chaos=True), self.stage.enter("ben")
        layers = [{"rid": "low"}, {"rid": "high"}]
        self.ada.call("createProducer", id="cam", transport="up", kind="video", source="camera", encodings=layers)
        self.ada.call("createProducer", id="mic", transport="up", kind="audio", source="microphone")
        self.ben.call("createConsumer", id="view", transport="down", producer="cam", paused=False)
        self.room = self.stage.plane.sessions.rooms["room"]
        self.producers = self.room.participants[self.ada.peer].producers
        self.consumers = self.room.participants[self.ben.peer].consumers
        self.ada.take(), self.ben.take()
        self._request = re.sub(r"_(\w)", lambda match: match[1].upper(), method)

    def route(self, sender: Client, **params: Any) -> Any:
        """Route a request for the method under test, and return its result as a client would see it."""
        request = {"sender": sender, "method": self._request, "params": params}
        return msgspec.to_builtins(self.stage.plane.router.route(request))

    def states(self) -> dict[str | None, str]:
        return {session.client_id: session.state for session in self.stage.plane.sessions.get_active_sessions()}


EFFECTS: dict[str, Callable[[Call], None]] = {}
"""Check of each drawn method, by its name."""


def effect(check: Callable[[Call], None]) -> None:
    EFFECTS[check.__name__] = check


def test_every_drawn_method_has_a_check_of_its_effect():
    assert EFFECTS.keys() == DRAWN.keys()
    assert len(DRAWN) == 37


@pytest.mark.parametrize("name", DRAWN)
def test_router_calls_the_drawn_method_which_has_its_effect(name, monkeypatch, caplog):
    handler, calls = DRAWN[name], []
    method = inspect.getattr_static(handler, name)
    assert [other for other, value in vars(handler).items() if value is method] == [name], "no aliases"

    def spy(self, message, params):
        calls.append(message.finish is not None)  # only a program's request has `finish`
        return method.__get__(self)(message, params)

    monkeypatch.setattr(handler, name, spy)
    EFFECTS[name](Call(name, caplog))
    assert any(calls)


# --- SessionHandler ---


@effect
def join(call):
    call.route(call.stage.connect(), room="room", token=call.stage.token("cy"))
    assert call.states()["cy"] == "joined"
    assert call.ben.take("peerJoined")


@effect
def leave(call):
    call.route(call.ben)
    assert call.states() == {"ada": "joined"}
    assert call.ben.closed == (1000, "left")


@effect
def disconnect(call):
    call.route(call.ben, keep=True)
    assert call.states() == {"ada": "joined", "ben": "suspended"}


@effect
def heartbeat(call):
    session = call.room.participants[call.ada.peer].session
    call.ben.call("sendMessage", topic="chat", data="hello")
    assert session.seq_seen < call.ada.seq
    call.route(call.ada, t=1, seqSeen=call.ada.seq)
    assert session.seq_seen == call.ada.seq


@effect
def room_info(call):
    assert [peer["identity"] for peer in call.route(call.ben)["peers"]] == ["ada", "ben"]


# --- ProducerHandler ---


@effect
def create_producer(call):
    call.route(call.ada, id="slides", transport="up", kind="video", source="screen")
    assert "slides" in str(call.ben.take("producerAdded"))


@effect
def close_producer(call):
    call.route(call.ada, id="cam")
    assert (list(call.producers), list(call.consumers)) == (["mic"], [])


@effect
def pause_producer(call):
    call.route(call.ada, id="cam")
    assert call.producers["cam"].paused


@effect
def resume_producer(call):
    call.ada.call("pauseProducer", id="cam")
    call.route(call.ada, id="cam")
    assert not call.producers["cam"].paused


@effect
def replace_track(call):
    call.route(call.ada, id="cam", generation=5, label="rear")
    assert (call.consumers["view"].source.generation, call.consumers["view"].source.label) == (5, "rear")


@effect
def change_encoding(call):
    call.route(call.ada, id="cam", encodings=[{"rid": "high", "maxBitrate": 300_000}])
    assert call.producers["cam"].encodings[-1].max_bitrate == 300_000


# --- ConsumerHandler ---


@effect
def create_consumer(call):
    call.route(call.ben, id="ear", transport="down", producer="mic")
    assert call.consumers["ear"].source is call.producers["mic"]


@effect
def close_consumer(call):
    call.route(call.ben, id="view")
    assert not call.consumers


@effect
def pause_consumer(call):
    call.route(call.ben, id="view")
    assert call.consumers["view"].paused


@effect
def resume_consumer(call):
    call.ben.call("pauseConsumer", id="view")
    call.route(call.ben, id="view")
    assert not call.consumers["view"].paused


@effect
def preferred_layers(call):
    call.route(call.ben, id="view", spatial=0, temporal=1)
    assert (call.consumers["view"].spatial, call.consumers["view"].temporal) == (0, 1)


# --- TransportHandler ---


@effect
def sdp_offer(call):
    call.route(call.ada, **LINK, to=call.ben.peer, direction="p2p", sdp=SDP)
    assert call.ben.take("transportOffer")[0]["sdp"] == SDP


@effect
def sdp_answer(call):
    call.ada.call("sdpOffer", **LINK, to=call.ben.peer, direction="p2p", sdp=SDP)
    call.route(call.ben, **LINK, to=call.ada.peer, sdp=SDP)
    assert call.ada.take("transportAnswer")[0]["sdp"] == SDP


@effect
def ice_candidate(call):
    call.ada.call("sdpOffer", **LINK, to=call.ben.peer, direction="p2p", sdp=SDP)
    call.route(call.ada, **LINK, to=call.ben.peer, candidates=[CANDIDATE])
    assert call.ben.take("transportIce")[0]["candidates"] == [CANDIDATE]


@effect
def ice_restart(call):
    call.ada.call("sdpOffer", **LINK, to=call.ben.peer, direction="p2p", sdp=SDP)
    call.route(call.ada, transport="p2p", to=call.ben.peer)
    assert call.ben.take("transportRestart")[0]["generation"] == 2


@effect
def connect_transport(call):
    first, second = ({"role": "client", "fingerprints": [":".join([byte] * 32)]} for byte in ("AA", "BB"))
    call.route(call.ada, transport="up", dtls=first)
    with pytest.raises(Refusal, match="different fingerprint"):
        call.ada.call("connectTransport", transport="up", dtls=second)


# --- MediaControlHandler ---


@effect
def mute(call):
    call.route(call.ada, target={"producer": "mic"})
    assert call.producers["mic"].paused


@effect
def unmute(call):
    call.ada.call("pauseProducer", id="mic")
    call.route(call.ada, target="self")
    assert not call.producers["mic"].paused


@effect
def network_quality(call):
    assert call.ada.call("networkQuality", peer=call.ben.peer).get("score") is None
    call.route(call.ben, rttMs=20, lossUp=0)
    assert call.ada.call("networkQuality", peer=call.ben.peer)["score"] > 4


@effect
def video_stats(call):
    call.route(call.ada, producer="cam", samples=[{"framesSent": 30}])
    assert "framesSent" in str(call.ada.call("videoStats", producer="cam")["stats"])


@effect
def audio_stats(call):
    call.route(call.ada, producer="mic", samples=[{"packetsSent": 50}])
    assert "packetsSent" in str(call.ada.call("audioStats", producer="mic")["stats"])


@effect
def media_error(call):
    with call.caplog.at_level(logging.INFO, "palaver"):
        result = call.route(call.ben, where="ice", name="Failed")
    assert (result["ref"], result["advice"]) == (call.caplog.records[-1].ref, "ice_restart")


# --- RoomAdminHandler ---


@effect
def lock_room(call):
    call.route(call.ada)
    with pytest.raises(Refusal, match="room_locked"):
        call.stage.enter("cy")


@effect
def unlock_room(call):
    call.ada.call("lockRoom")
    call.route(call.ada)
    assert call.stage.enter("cy").peer


@effect
def kick_user(call):
    call.route(call.ada, peer=call.ben.peer)
    assert call.states() == {"ada": "joined"}
    assert not call.ben.is_open


@effect
def set_role(call):
    call.route(call.ada, peer=call.ben.peer, role="moderator")
    assert call.ben.call("lockRoom")["changed"]


# --- DiagnosticsHandler ---


@effect
def debug_ping(call):
    assert call.route(call.ben)["load"] == {"rooms": 1, "sessions": 2}


@effect
def trace_event(call):
    call.ada.call("traceEvent", subscribe=["*"])
    call.route(call.ben, name="first-frame")
    assert [event["name"] for event in call.ada.take()] == ["first-frame"]


@effect
def chaos_inject(call):
    call.route(call.ada, fault="killSession", scope="room")
    assert call.ben.closed[1] == "chaos: killSession"


# --- AuthHandler ---


@effect
def auth(call):
    cy = call.stage.connect()
    call.route(cy, token=call.stage.token("cy"))
    assert cy.join()["you"]["identity"] == "cy"


@effect
def validate_token(call):
    assert call.route(call.ada, token=call.stage.token("cy"))["valid"]
    assert not call.route(call.ada, token="forged")["valid"]


@effect
def refresh_token(call):
    session = call.room.participants[call.ben.peer].session
    expires_at = session.claims.expires_at
    call.route(call.ben, token=call.stage.token("ben", ttl_seconds=7200))
    assert session.claims.expires_at == expires_at + 3600
