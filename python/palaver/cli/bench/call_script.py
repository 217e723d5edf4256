"""Model of the requests that a meeting page sends during a call, as a script for the load generator.

tests/browser/test_call_traffic.py compares the model with pages in Chromium.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from palaver.cli.bench.message_template import NUMBER, SEEN_NUMBER, peer_id, template
from palaver.cli.bench.plan import Client, JoinStep, Message, Request, Routine, Script
from palaver.cli.bench.sample_sdp import browser_description, candidate
from palaver.cli.bench.scenario import CallsStage

SUBPROTOCOLS: Final = "Sec-WebSocket-Protocol: palaver.v1, palaver.reset\r\n"
TURN_SECONDS: Final = 10
"""Time for which one person speaks before the next one does."""
HEARTBEAT_SECONDS: Final = 10.0
"""Longest interval of heartbeats, as with the default of `gateway.ping_ms`."""
SILENCE_SECONDS: Final = 2.5
"""Time without a received message after which a page sends a heartbeat."""
QUALITY_SECONDS: Final = 60.0
"""Interval at which a page repeats an unchanged `networkQuality`."""
HOLD_MS: Final = 7000
"""Time for which a page asks the node to show its user as a speaker."""
REFRESH_SECONDS: Final = 5
"""Interval of audio levels at a node that has confirmed HOLD_MS. Other nodes get a level every second."""
SPEECH_END_SECONDS: Final = 1.5
"""Pause after which a page reports the end of speech."""
RECONNECT_SECONDS: Final = 20.0
"""Time limit of a page's attempt to reconnect."""
LIVEKIT_PING_SECONDS: Final = 5.0

_HOLD_MARKER: Final = b'"result":{"holdMs":%d' % HOLD_MS
_HAS_HOLD: Final = 1
"""Bit of _HOLD_MARKER among the markers of a script."""
_REPLY: Final = Message((b'{"jsonrpc":"2.0","id":', ..., b","))
_TIMESTAMP_MS: Final = 1_800_000_000_000
_SPEECH_LEVEL: Final = 0.14142135623730953
_SOURCES: Final = {"audio": "microphone", "video": "camera"}


def call_script(options: CallsStage, stage: int, calls: Sequence[int]) -> Script:
    """Return the script of the stage with the index `stage`. `calls` has the index of each call's first client."""
    setup: list[Request] = []
    routines: list[Routine] = []
    for seat in range(options.room_size):
        if options.client == "livekit":
            routines += _livekit_pings(seat)
            continue
        setup.append(_request(seat, "updatePeer", attributes={"call": options.call}))
        setup += _peer_to_peer_setup(seat) if options.call == "p2p" else _sfu_setup(seat)
        setup.append(_quality_report(seat))  # only the first report causes an event
        routines += (*_reports(seat), *_speech(seat, options))
    return Script(
        stage=stage,
        calls=tuple(calls),
        seats=options.room_size,
        setup=tuple(setup),
        routines=tuple(routines),
        markers=(_HOLD_MARKER,),
        reconnect_timeout=RECONNECT_SECONDS,
    )


def _request(seat: int, method: str, **params: Any) -> Request:
    return Request(seat, template(method, params, id=NUMBER), _REPLY)


def _peer_to_peer_setup(newcomer: int) -> Iterator[Request]:
    """Yield the requests with which a newcomer and all earlier seats connect to each other."""
    for kind, source in _SOURCES.items():
        track = {"id": _producer_id(newcomer, kind), "kind": kind, "source": source, "paused": False}
        yield _request(newcomer, "createProducer", **track, transport="p2p", label="p2p")
    offer, answer = browser_description("sendrecv"), browser_description("sendrecv", setup="active")
    line = {"candidate": candidate(110), "sdpMid": "0", "sdpMLineIndex": 0, "usernameFragment": "Wn4k"}
    transport = {"transport": "p2p", "generation": 1}
    for other in range(newcomer):
        yield _request(newcomer, "sdpOffer", **transport, to=peer_id(other), direction="p2p", sdp=offer)
        yield _request(other, "sdpAnswer", **transport, to=peer_id(newcomer), sdp=answer)
        for sender, receiver in (newcomer, other), (other, newcomer):
            yield _request(sender, "iceCandidate", **transport, to=peer_id(receiver), candidates=[line])
            yield _request(sender, "iceCandidate", **transport, to=peer_id(receiver), candidates=[], end=True)
            yield _request(sender, "networkQuality", peer=peer_id(receiver), connection="connected")


def _sfu_setup(newcomer: int) -> Iterator[Request]:
    """Yield the requests with which a newcomer publishes, and exchanges subscriptions with all earlier seats."""
    offer = browser_description("sendonly")
    yield _request(newcomer, "sdpOffer", transport="send", direction="send", sdp=offer, generation=1)
    for mid, (kind, source) in enumerate(_SOURCES.items()):
        track = {"id": _producer_id(newcomer, kind), "kind": kind, "source": source, "paused": False}
        yield _request(newcomer, "createProducer", **track, transport="send", mid=str(mid), encodings=[])
    if newcomer:
        yield from _subscription(newcomer, range(newcomer), received=newcomer)
    for other in range(newcomer):
        yield from _subscription(other, [newcomer], received=newcomer)


def _subscription(seat: int, publishers: Sequence[int], received: int) -> Iterator[Request]:
    """Yield the requests with which a seat subscribes to more publishers, and then receives `received` people."""
    producers = [_producer_id(publisher, kind) for publisher in publishers for kind in _SOURCES]
    offer, generation = browser_description("recvonly", received), received - max(0, seat - 1)
    is_renegotiation = generation > 1
    items = [
        {"id": f"{id}-{seat}", "producer": id, "transport": "recv", "paused": is_renegotiation} for id in producers
    ]
    yield _request(seat, "createConsumer", items=items)
    yield _request(seat, "sdpOffer", transport="recv", direction="recv", sdp=offer, generation=generation)
    if is_renegotiation:
        yield _request(seat, "resumeConsumer", ids=[item["id"] for item in items])
    for publisher in publishers:
        yield _request(seat, "preferredLayers", id=f"{_producer_id(publisher, 'video')}-{seat}", width=640, height=360)


def _producer_id(seat: int, kind: str) -> str:
    return f"{peer_id(seat)}-{kind}"


def _reports(seat: int) -> Iterator[Routine]:
    """Yield heartbeats and quality reports. The seats of a call send at different times."""
    offset = seat * 0.382 % 1
    heartbeat = _request(seat, "heartbeat", t=_TIMESTAMP_MS, rttMs=20, seqSeen=SEEN_NUMBER, mayWait=True)
    yield Routine(heartbeat, HEARTBEAT_SECONDS, (offset * HEARTBEAT_SECONDS,), silence=SILENCE_SECONDS)
    yield Routine(_quality_report(seat), QUALITY_SECONDS, (offset * QUALITY_SECONDS,))


def _quality_report(seat: int) -> Request:
    return _request(seat, "networkQuality", rttMs=20, lossUp=0, lossDown=0, browser="Chrome/156")


def _speech(seat: int, options: CallsStage) -> Iterator[Routine]:
    """Yield the audio levels of a seat's turn."""
    period, start = options.room_size * TURN_SECONDS, seat * TURN_SECONDS
    every_second = tuple(range(start, start + TURN_SECONDS))
    if options.client == "0.6":
        yield Routine(_request(seat, "audioLevel", level=_SPEECH_LEVEL), period, every_second)
        return
    level = _request(seat, "audioLevel", level=_SPEECH_LEVEL, holdMs=HOLD_MS)
    yield Routine(level, period, every_second, excludes=_HAS_HOLD)
    yield Routine(level, period, every_second[::REFRESH_SECONDS], requires=_HAS_HOLD)
    end = (start + TURN_SECONDS + SPEECH_END_SECONDS) % period
    yield Routine(_request(seat, "audioLevel", level=0, holdMs=0), period, (end,), requires=_HAS_HOLD)


def livekit_client(token: str, source: str | None) -> Client:
    """Return a client of LiveKit's protocol. It makes no offer, because a node closes its socket if the media do not connect."""
    from livekit.protocol import rtc

    leave = Message((rtc.SignalRequest(leave=rtc.LeaveRequest()).SerializeToString(),), binary=True)
    participant_id = JoinStep(expect=b"PA_")
    return Client(f"/rtc/v1?access_token={token}", opening=(participant_id,), goodbye=leave, source=source)


def _livekit_pings(seat: int) -> Iterator[Routine]:
    """Yield both kinds of ping that LiveKit's JavaScript SDK sends."""
    from livekit.protocol import rtc

    for ping, pong in (
        (rtc.SignalRequest(ping=_TIMESTAMP_MS), rtc.SignalResponse(pong=0)),
        (
            rtc.SignalRequest(ping_req=rtc.Ping(timestamp=_TIMESTAMP_MS, rtt=20)),
            rtc.SignalResponse(pong_resp=rtc.Pong()),
        ),
    ):
        field_tag = Message((pong.SerializeToString()[:-1],))
        request = Request(seat, Message((ping.SerializeToString(),), binary=True), field_tag)
        yield Routine(request, LIVEKIT_PING_SECONDS, (seat % LIVEKIT_PING_SECONDS,))
