"""Quality, statistics, errors, encodings and traces (protocol § 5)."""

import random
import tracemalloc

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.webhooks import WebhookQuality
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.participant import STATS_BYTES, STATS_SECONDS, ParticipantStats, mean_opinion_score
from palaver.rooms.quality_history import MAX_INTERVALS, QualityHistory, QualitySample
from palaver.signaling.ports import SfuTransportId


def publish(client: Client, id: str = "cam", **more: object) -> None:
    client.call("createProducer", id=id, transport="t", kind="video", source="camera", **more)


@given(st.floats(0, 5000), st.floats(0, 1000), st.floats(0, 1), st.floats(0, 1000))
def test_mean_opinion_score_never_rises_with_more_rtt_jitter_or_loss(
    rtt: float, jitter: float, loss: float, worse: float
) -> None:
    best = mean_opinion_score(rtt, jitter, loss)
    assert 0 <= best <= 5
    assert mean_opinion_score(rtt + worse, jitter, loss) <= best
    assert mean_opinion_score(rtt, jitter + worse, loss) <= best
    assert mean_opinion_score(rtt, jitter, min(1.0, loss + worse / 1000)) <= best


def test_connection_quality_follows_the_worst_transport_despite_a_good_report(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    room = next(iter(stage.plane.sessions.rooms.values()))
    for transport in ("up", "down"):
        alice.call("createProducer", transport=transport, kind="audio", source="microphone")

    def measure(transport: str, loss: float) -> list[int]:
        stage.advance(2)
        bob.take(), alice.take()
        stage.plane.media_reports.connection_quality(SfuTransportId("", room.id, alice.peer, transport), loss, 20)
        events = bob.take("peerQuality")
        assert alice.take("peerQuality") == events
        return [round(event["score"]) for event in events]

    assert measure("up", 0.0) == [5]
    assert measure("down", 0.2) == [2]
    assert measure("up", 0.01) == []
    assert round(alice.call("networkQuality", rttMs=20, lossUp=0)["score"]) == 2
    assert measure("down", 0.9) == [0]
    assert measure("down", 0.0) == [5]


class MeasuredCall:
    """Room in which Ben receives Anna's audio, with the summaries of those who have left."""

    def __init__(self, bens_direction: str = "recv") -> None:
        self._events: list[RoomChangeEvent] = []
        self.stage = Stage(observer=self._events.append)
        self.anna, self.ben = self.stage.enter("anna"), self.stage.enter("ben")
        self.anna.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        self.ben.call("createConsumer", producer="mic", transport="t", paused=False)
        self.room = self.stage.plane.sessions.rooms["room"]
        for client, direction in ((self.anna, "send"), (self.ben, bens_direction)):
            self.room.participants[client.peer].transports["t"].direction = direction

    def measure(self, client: Client, loss: float) -> None:
        handle = SfuTransportId("", self.room.id, client.peer, "t")
        self.stage.plane.media_reports.connection_path(handle, "relay")
        self.stage.plane.media_reports.connection_quality(handle, loss, 40)

    def close(self) -> dict[str, WebhookQuality | None]:
        self.stage.plane.sessions.close_room(self.room, "over")
        self.stage.advance(1)
        return {
            event.participant.identity: event.details for event in self._events if event.event == "participant_left"
        }


def test_leave_event_keeps_the_quality_of_a_call_when_the_room_closes() -> None:
    call = MeasuredCall()
    call.stage.enter("reader")
    call.stage.enter_with("recorder", recorder=True).call("networkQuality", rttMs=1, lossUp=0)
    call.measure(call.anna, 0.0)
    call.ben.call("networkQuality", rttMs=20, lossUp=0, relay="tls", browser="Firefox/140")
    for loss in (0.0, 0.5, 0.0):
        call.measure(call.ben, loss)
        call.stage.advance(10)
    summaries = call.close()
    assert summaries["ben"] == WebhookQuality(
        True, [4.8, 0.8, 4.8], 30, 0.5, 0.0, 0.5, 40, "relay", "tls", "Firefox/140"
    )
    assert not summaries["anna"].poor
    assert summaries["reader"] is None and summaries["recorder"] is None
    assert call.stage.plane.sessions.rated_calls == {"good": 1, "poor": 1}


def test_loss_of_a_publisher_is_not_blamed_on_its_subscribers() -> None:
    call = MeasuredCall()
    call.measure(call.anna, 0.3)
    call.measure(call.ben, 0.0)
    call.ben.call("networkQuality", lossDown=0.5, jitterMs=200)  # a pipe has lost further packets
    summaries = call.close()
    assert (summaries["anna"].poor, summaries["anna"].loss_up, summaries["anna"].loss_down) == (True, 0.3, 0)
    assert (summaries["ben"].poor, summaries["ben"].loss) == (False, 0)


def test_loss_of_a_subscriber_counts_although_its_publisher_loses_as_much() -> None:
    call = MeasuredCall()
    call.measure(call.anna, 0.15)
    call.measure(call.ben, 0.15)
    ben = call.close()["ben"]
    assert (ben.poor, ben.loss_down) == (True, 0.15)


def test_reported_downlink_loss_counts_without_a_measurement() -> None:
    call = MeasuredCall()
    call.ben.call("networkQuality", lossDown=0.15)
    assert call.close()["ben"].poor


def test_measured_uplink_loss_counts_despite_a_good_report() -> None:
    call = MeasuredCall()
    call.anna.call("networkQuality", lossUp=0.01)
    call.measure(call.anna, 0.2)
    assert call.close()["anna"].loss_up == 0.2


def test_loss_of_a_transport_that_carries_both_directions_is_given_no_direction() -> None:
    call = MeasuredCall("send")
    call.ben.call("createProducer", transport="t", kind="audio", source="microphone")
    call.measure(call.ben, 0.3)
    ben = call.close()["ben"]
    assert (ben.poor, ben.loss, ben.loss_up, ben.loss_down) == (True, 0.3, 0, 0)


@pytest.mark.parametrize("browser", ["x" * 129, "\x1b[2J"])
def test_long_or_unprintable_browser_name_is_refused(stage: Stage, browser: str) -> None:
    with pytest.raises(Refusal, match="invalid_params"):
        stage.enter("alice").call("networkQuality", rttMs=1, browser=browser)


@given(st.lists(st.floats(0, 1e6), min_size=1, max_size=8))
def test_quality_history_is_bounded_and_covers_the_whole_call(pauses: list[float]) -> None:
    history, now = QualityHistory(), 5.0
    for pause in pauses:
        history.add(QualitySample(2.0, 0.25, 0.25, 0.0, 80.0), now)
        now += pause if pause > 1e-6 else 0
    summary = history.summarize(now)
    assert 1 <= len(summary.scores) <= MAX_INTERVALS
    assert (set(summary.scores), summary.loss_up, summary.seconds) == ({2.0}, 0.25, round(now - 5.0))


def test_connection_quality_is_announced_on_a_level_change_at_most_every_two_seconds(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    good = alice.call("networkQuality", rttMs=20, lossUp=0, lossDown=0, jitterMs=2)
    assert good["score"] > 4.4
    assert [each["event"] for each in bob.take("peerQuality")] == ["peerQuality"]
    alice.call("networkQuality", rttMs=25, lossUp=0, lossDown=0, jitterMs=2)
    assert bob.take("peerQuality") == []
    for _ in range(5):
        bad = alice.call("networkQuality", rttMs=900, lossUp=0.4, lossDown=0.3, jitterMs=80)
    assert bad["score"] < 1
    assert bob.take("peerQuality") == []
    stage.advance(2)  # the last change is told by itself
    (told,) = bob.take("peerQuality")
    stage.advance(60)
    assert bob.take("peerQuality") == []
    assert told["peer"] == alice.peer
    assert bob.call("networkQuality", peer=alice.peer)["score"] == told["score"]
    with pytest.raises(Refusal, match="invalid_params"):
        alice.call("networkQuality", lossUp=1.5)


def test_track_statistics_reported_by_a_client_are_kept_for_five_minutes(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    moderator = stage.enter("mo", role="moderator")
    publish(alice)
    sample = {"framesPerSecond": 30, "packetsLost": 0, "codecId": "vp8", "powerEfficientEncoder": True}
    assert alice.call("videoStats", producer="cam", samples=[sample]) == {}
    stage.advance(200)
    alice.call("videoStats", producer="cam", samples=[{"framesPerSecond": 5}])
    assert alice.call("videoStats", producer="cam")["stats"] == [sample, {"framesPerSecond": 5}]
    stage.advance(101)
    assert moderator.call("videoStats", producer="cam")["stats"] == [{"framesPerSecond": 5}]
    with pytest.raises(Refusal, match="not_found"):
        bob.call("videoStats", producer="cam")
    with pytest.raises(Refusal, match="forbidden"):
        moderator.call("videoStats", producer="cam", samples=[sample])
    with pytest.raises(Refusal, match="invalid_params"):
        alice.call("audioStats", producer="cam")
    for _ in range(40):
        alice.call("videoStats", producer="cam", samples=[sample] * 64)
        stage.advance(0.2)
    kept = alice.call("videoStats", producer="cam")["stats"]
    size = len(msgspec.json.encode(sample))
    assert len(kept) == STATS_BYTES // size


def test_five_minutes_of_typical_track_statistics_fit_in_a_participants_memory_budget(
    stage: Stage, alice: Client, bob: Client
) -> None:
    """Two tracks sent and eight received, a sample of 430 bytes a second of each."""
    for number in range(8):
        bob.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
        alice.call("createConsumer", id=f"c{number}", producer=f"p{number}", transport="r")
    for number in range(2):
        alice.call("createProducer", id=f"own{number}", transport="t", kind="video", source="camera")
    measured = [{"consumer": f"c{n}"} for n in range(8)] + [{"producer": f"own{n}"} for n in range(2)]
    sample = {"filler": "x" * 250, "more": "x" * 150}
    for second in range(300):
        for what in measured:
            alice.call("videoStats", **what, samples=[{**sample, "n": second}])
        stage.advance(1)
    for what in measured:
        assert len(alice.call("videoStats", **what)["stats"]) == 300


def test_five_minutes_of_track_statistics_take_a_third_of_their_size_as_json() -> None:
    chance, stats, subject = random.Random(1), ParticipantStats(), ("producer", "cam")
    counters = [
        "bytesSent",
        "packetsSent",
        "framesEncoded",
        "framesSent",
        "qpSum",
        "headerBytesSent",
        "totalEncodeTime",
        "nackCount",
    ]
    constants = {"id": "OT01V2881", "type": "outbound-rtp", "kind": "video", "codecId": "COT01_96", "active": True}
    constants |= {"frameWidth": 1280, "frameHeight": 720, "qualityLimitationReason": "none", "transportId": "T01"}
    samples = [
        {**constants, "timestamp": 1.8e12 + 1000 * second + chance.random()}
        | {name: 5**size * second + chance.randrange(5**size) for size, name in enumerate(reversed(counters))}
        for second in range(400)
    ]
    tracemalloc.start()
    try:
        for second, sample in enumerate(samples):
            stats.add(subject, [sample], float(second), budget=1 << 20)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    kept = stats.read(subject, 400.0)
    assert kept == samples[-int(STATS_SECONDS) :]
    assert used < len(msgspec.json.encode(kept)) / 3
    assert stats.memory_bytes == pytest.approx(used, rel=0.2)


@pytest.mark.parametrize("sample", [{}, {"a": 1}, {"filler": "x" * 250}, {f"k{n}": "x" * 250 for n in range(100)}])
def test_track_statistics_of_a_participant_stay_within_their_memory_budget(sample: dict[str, str]) -> None:
    budget = 200_000
    stage = Stage(
        node_settings(
            limits={
                "stats_bytes_per_peer": budget,
                "stats_per_second": 100_000,
                "producers_per_peer": 64,
                "received_burst_bytes": 1 << 30,
            }
        )
    )
    alice = stage.enter("alice")
    for number in range(64):
        alice.call("createProducer", id=f"p{number}", transport="t", kind="video", source="camera")
    participant = stage.plane.sessions.rooms["room"].participants[alice.peer]
    for number in range(64):
        for _ in range(4):
            alice.call("videoStats", producer=f"p{number}", samples=[sample] * 8)
            assert participant.stats.memory_bytes <= budget
    assert len(alice.call("videoStats", producer="p63")["stats"]) >= 1


def test_flood_of_statistics_samples_evicts_only_samples_of_the_same_track() -> None:
    stage = Stage(node_settings(limits={"stats_bytes_per_peer": 50_000, "stats_per_second": 100_000}))
    alice = stage.enter("alice")
    for id in ("calm", "flood"):
        alice.call("createProducer", id=id, transport="t", kind="video", source="camera")
    for second in range(10):
        alice.call("videoStats", producer="calm", samples=[{"second": second}])
        for _ in range(50):
            alice.call("videoStats", producer="flood", samples=[{}] * 64)
    assert len(alice.call("videoStats", producer="calm")["stats"]) == 10


def test_repeated_media_errors_escalate_advice_from_ice_restart_to_rejoin(stage: Stage, alice: Client) -> None:
    camera = alice.call("mediaError", where="getUserMedia", name="NotAllowedError", message="denied")
    assert camera["advice"] == "none"
    assert camera["ref"]
    advice = [alice.call("mediaError", where="ice", name="failed", transport="t")["advice"] for _ in range(3)]
    assert advice == ["ice_restart", "rejoin", "rejoin"]
    stage.advance(31)
    assert alice.call("mediaError", where="ice", name="failed")["advice"] == "ice_restart"


def test_media_error_logging_is_rate_limited(stage: Stage, alice: Client, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    replies = [alice.call("mediaError", where="ice", name="failed") for _ in range(500)]
    assert all(each["ref"] for each in replies)
    assert [each.ref for each in caplog.records] == [each["ref"] for each in replies[:10]]  # type: ignore[attr-defined]
    stage.advance(31)
    alice.call("mediaError", where="ice", name="failed")
    assert len(caplog.records) == 11


def test_replace_track_keeps_the_producer_and_its_consumers(alice: Client, bob: Client) -> None:
    publish(alice)
    bob.call("createConsumer", id="c", producer="cam", transport="r")
    bob.take()
    assert alice.call("replaceTrack", id="cam", source="screen", label="slides", generation=1) == {"changed": True}
    assert bob.take() == [
        {
            "event": "producerReplaced",
            "id": "cam",
            "peer": alice.peer,
            "source": "screen",
            "generation": 1,
            "label": "slides",
        }
    ]
    assert alice.call("replaceTrack", id="cam", source="screen", generation=1) == {"changed": False}
    with pytest.raises(Refusal, match="stale_generation"):
        alice.call("replaceTrack", id="cam", generation=0)
    with pytest.raises(Refusal, match="forbidden"):
        bob.call("replaceTrack", id="cam", generation=2)
    assert bob.call("pauseConsumer", id="c")["changed"] is False


def test_replace_track_refuses_a_source_that_can_publish_sources_does_not_allow(stage: Stage) -> None:
    alice = stage.enter_with("alice", canPublishSources=["camera"])
    publish(alice)
    with pytest.raises(Refusal, match="forbidden"):
        alice.call("replaceTrack", id="cam", source="screen", generation=1)


def test_encoding_changes_are_versioned_and_announced_to_subscribers(stage: Stage) -> None:
    alice, bob, carol = (stage.enter(name) for name in ("alice", "bob", "carol"))
    publish(alice, encodings=[{"rid": "l", "scaleResolutionDownBy": 4}, {"rid": "h"}])
    bob.call("createConsumer", id="c", producer="cam", transport="r")
    bob.take()
    carol.take()
    encodings = [{"rid": "l", "scaleResolutionDownBy": 2}]
    assert alice.call("changeEncoding", id="cam", encodings=encodings) == {"applied": encodings, "version": 2}
    assert bob.take() == [{"event": "producerLayers", "id": "cam", "layers": encodings, "version": 2}]
    assert carol.take() == []
    assert alice.call("changeEncoding", id="cam", encodings=encodings)["version"] == 2
    with pytest.raises(Refusal, match="conflict"):
        alice.call("changeEncoding", id="cam", encodings=encodings, ifVersion=1)


def test_producer_wanted_event_lists_the_simulcast_layers_that_subscribers_use(stage: Stage) -> None:
    alice, bob, carol = (stage.enter(name) for name in ("alice", "bob", "carol"))
    rids = [{"rid": rid} for rid in "lmh"]
    publish(alice, encodings=rids)
    for client in (bob, carol):
        client.call("createConsumer", id="c", producer="cam", transport="r")
    assert alice.take("producerWanted") == []
    bob.call("resumeConsumer", id="c")
    reply = bob.call("preferredLayers", id="c", spatial=0, temporal=1)
    assert reply == {"effective": {"spatial": 0, "temporal": 1}}
    carol.call("resumeConsumer", id="c")
    assert carol.call("preferredLayers", id="c", width=480, height=270)["effective"]["spatial"] == 0
    assert carol.call("preferredLayers", id="c", height=540)["effective"]["spatial"] == 1
    carol.call("leave")
    bob.call("pauseConsumer", id="c")
    assert [each["layers"] for each in alice.take("producerWanted")] == [
        [2], [0], [0, 2], [0], [0, 1], [0], []
    ]  # fmt: skip


def test_preferred_video_size_selects_the_simulcast_layer_by_encoding_resolution(alice: Client, bob: Client) -> None:
    sizes = [{"maxWidth": width, "maxHeight": width * 9 // 16} for width in (320, 640)]
    publish(alice, encodings=[{"rid": f"{n}", "scaleResolutionDownTo": size} for n, size in enumerate(sizes)])
    bob.call("createConsumer", id="c", producer="cam", transport="r")
    wanted = {(480, 270): 0, (480, 300): 1, (640, 360): 1, (1920, 1080): 1}
    for (width, height), layer in wanted.items():
        reply = bob.call("preferredLayers", id="c", width=width, height=height)
        assert reply["effective"]["spatial"] == layer


def test_trace_events_reach_subscribers_with_the_diag_grant(stage: Stage, alice: Client) -> None:
    doctor = stage.enter_with("doctor", diag=True)
    doctor.call("traceEvent", subscribe=["firstFrame"], ttlS=10)
    assert alice.call("traceEvent", name="firstFrame", t=12.5, attributes={"ms": 210}) == {}
    alice.call("traceEvent", name="other", t=13)
    assert doctor.take("trace") == [
        {"event": "trace", "peer": alice.peer, "name": "firstFrame", "t": 12.5, "attributes": {"ms": 210}}
    ]
    stage.advance(11)
    alice.call("traceEvent", name="firstFrame", t=14)
    assert doctor.take("trace") == []


def test_video_stats_accept_nested_webrtc_stats_records_only_of_bounded_size_and_depth(alice: Client) -> None:
    alice.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    sample = {
        "type": "outbound-rtp",
        "active": True,
        "framesSent": 3,
        "qualityLimitationDurations": {"none": 1.5, "cpu": 0, "bandwidth": 0, "other": 0},
        "psnrSum": {"y": 40.5, "u": 41, "v": 42},
    }
    alice.call("videoStats", producer="cam", samples=[sample])
    assert alice.call("videoStats", producer="cam")["stats"] == [sample]
    for record in ({"none": "long"}, {str(n): n for n in range(33)}, {"none": {"none": 1}}):
        with pytest.raises(Refusal, match="invalid_params"):
            alice.call("videoStats", producer="cam", samples=[{"qualityLimitationDurations": record}])
