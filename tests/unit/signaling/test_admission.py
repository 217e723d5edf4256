"""AdmissionController: buckets per connection, identity and address, the pre-auth limit, and what is shed under load."""

from typing import Any

import msgspec
import pytest

from harness.inputs.crowd import EventIgnoringClient
from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage
from harness.suite.suites import for_soak
from palaver.settings import LimitSettings
from palaver.signaling.admission import CALM_UPDATES, RATE_CLASSES, SHED_AFTER_MS, SHEDDING
from palaver.signaling.message import RateLimitTable
from palaver.signaling.plane import NodePressure

pytestmark = pytest.mark.untimed


def tight(**limits: int) -> Stage:
    """Two requests at once and one a second; everything else is generous unless said."""
    rates = {"requests_per_second": 1, "request_burst": 2, **limits}
    return Stage(node_settings(limits=rates))


def beats_until_refused(client: Client) -> tuple[int, int]:
    """How many heartbeats are admitted, and the wait that the next is told."""
    for count in range(1000):
        try:
            client.call("heartbeat", t=1)
        except Refusal as refusal:
            assert (refusal.reason, refusal.data["retry"]) == ("rate_limited", "same")
            return count, refusal.data["afterMs"]
    raise AssertionError("all requests are accepted")


def connected(stage: Stage, identity: str, address: str) -> Client:
    client = stage.connect()
    stage.plane.messages.disconnected(client, 1000)
    client.address = address
    stage.plane.messages.connected(client)
    client.call("auth", token=stage.token(identity))
    return client


def test_connection_can_send_a_burst_of_requests_and_is_then_rate_limited() -> None:
    stage = tight(identity_factor=100, address_factor=100)
    client = connected(stage, "alice", "192.0.2.1")
    assert beats_until_refused(client) == (1, 1000)  # auth was the first
    stage.advance(1.0)
    assert beats_until_refused(client) == (1, 1000)


def test_connections_of_one_identity_share_a_rate_limit_whatever_their_address() -> None:
    stage = tight(identity_factor=2, address_factor=100)
    clients = [connected(stage, "alice", f"192.0.2.{n}") for n in range(5)]
    admitted = [beats_until_refused(client)[0] for client in clients]
    assert sum(admitted) == 4
    assert stage.plane.admission.refused["request", "identity"] == 1
    assert beats_until_refused(connected(stage, "bob", "192.0.2.1")) == (1, 1000)


def test_connections_from_one_address_share_a_rate_limit_whatever_their_identity() -> None:
    stage = tight(identity_factor=100, address_factor=3)
    clients = [connected(stage, name, "192.0.2.1") for name in ("alice", "bob", "carol")]
    assert sum(beats_until_refused(client)[0] for client in clients) == 3
    with pytest.raises(Refusal, match="rate_limited"):
        connected(stage, "dave", "192.0.2.1")
    assert stage.plane.admission.refused["request", "address"] == 1


def test_addresses_of_one_ipv6_prefix_share_a_rate_limit() -> None:
    stage = tight(address_factor=1)
    beats_until_refused(connected(stage, "alice", "2001:db8::1"))
    with pytest.raises(Refusal, match="rate_limited"):
        connected(stage, "bob", "2001:db8::2")
    assert beats_until_refused(connected(stage, "carol", "2001:db8:0:1::1")) == (1, 1000)


def test_reconnecting_does_not_reset_the_rate_limit() -> None:
    stage = tight(address_factor=1)
    client = connected(stage, "alice", "192.0.2.1")
    beats_until_refused(client)
    client.lose()
    with pytest.raises(Refusal, match="rate_limited"):
        connected(stage, "alice", "192.0.2.1")


def test_rate_limited_request_is_not_charged_to_other_buckets() -> None:
    stage = tight(identity_factor=1, address_factor=2)
    alice = connected(stage, "alice", "192.0.2.1")
    beats_until_refused(alice)
    for _ in range(5):
        with pytest.raises(Refusal):
            alice.call("heartbeat", t=1)
    assert beats_until_refused(connected(stage, "bob", "192.0.2.1"))[0] == 1


def test_exceeding_the_byte_rate_of_an_identity_closes_with_4013() -> None:
    stage = Stage(node_settings(limits={"request_burst": 10_000, "identity_factor": 1}))
    pad = {"jsonrpc": "2.0", "id": 1, "method": "heartbeat", "params": {"t": 1, "pad": "x" * 250_000}}
    message = msgspec.json.encode(pad)

    def messages_until_closed(client: Client) -> int:
        for count in range(10_000):
            client.receive(message)
            if client.closed is not None:
                assert client.closed[0] == 4013
                return count
        raise AssertionError("it is never closed")

    assert messages_until_closed(stage.enter("mallory")) == 4 * 1024 * 1024 // len(message)
    assert messages_until_closed(stage.enter("mallory", room="elsewhere")) == 0, "a new socket is no help"
    honest = stage.enter("alice")
    for _ in range(60):
        honest.receive(message)
        stage.advance(0.3)
    assert honest.closed is None
    stage.advance(4)
    assert messages_until_closed(stage.enter("mallory")) > 10


@pytest.mark.parametrize("large", ["createConsumer", "closeConsumer", "pauseConsumer", "join", "roomInfo", "mute"])
def test_rate_limiter_charges_a_request_with_many_items_as_several_requests(large: str) -> None:
    stage = tight(request_burst=50, identity_factor=100, address_factor=100)
    for number in range(60):
        stage.enter(f"guest{number}")
    publisher = stage.enter("publisher")
    publisher.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    client = stage.enter("alice", role="owner")
    items = [{"id": f"c{n}", "producer": "cam"} for n in range(60)]
    ids = [each["id"] for each in items]
    client.call("createConsumer", transport="r", items=items)
    stage.advance(100)
    params: dict[str, dict[str, Any]] = {
        "createConsumer": {"transport": "r", "items": items},
        "closeConsumer": {"ids": ids},
        "pauseConsumer": {"ids": ids},
        "join": {"room": "room"},
        "roomInfo": {},
        "mute": {"target": {"allExcept": [publisher.peer]}},
    }
    client.call(large, **params[large])
    assert beats_until_refused(client)[0] == 46, "three more for sixty and some things"


@pytest.mark.slow
@pytest.mark.parametrize("method", ["sendMessage", *for_soak("updatePeer", "pauseProducer")])
def test_rate_limiter_charges_a_broadcast_one_extra_request_per_400_recipients(method: str) -> None:
    stage = tight(request_burst=50, identity_factor=100, address_factor=100)
    client = stage.enter("alice")
    client.call("createProducer", id="cam", transport="t", kind="video", source="camera")
    stage.client = EventIgnoringClient
    for number in range(900):
        stage.enter(f"guest{number}")
        stage.advance(1)
    stage.advance(100)
    asked = {"sendMessage": {"topic": "a", "data": "b"}, "updatePeer": {"name": "A"}, "pauseProducer": {"id": "cam"}}
    client.call(method, **asked[method])
    assert beats_until_refused(client)[0] == 47


def test_exhausted_request_rate_limit_does_not_block_network_quality_reports() -> None:
    stage = tight(stats_per_second=1)
    client = stage.enter("alice")
    beats_until_refused(client)
    client.call("networkQuality", rttMs=10)


def test_rate_limit_table_stays_bounded_under_many_addresses_and_keeps_buckets_in_use() -> None:
    meters = RateLimitTable(len(RATE_CLASSES), idle=100)
    kept = meters.of("kept")
    for number in range(100_000):
        meters.of(f"address {number}")
    assert len(meters) == 101
    assert meters.of("kept") is kept, "who is connected has the same bucket as before"


def test_reloaded_rate_limits_apply_to_open_connections() -> None:
    stage = tight()
    client = stage.enter("alice")
    beats_until_refused(client)
    stage.plane.prepare(node_settings(limits={"requests_per_second": 1, "request_burst": 10}))()
    assert beats_until_refused(client)[0] == 8


# --- before authentication ---


def test_too_many_requests_before_authentication_close_with_4505() -> None:
    stage = Stage(node_settings(limits={"requests_before_auth": 3, "errors_per_window": 100}))
    client = stage.connect()
    for _ in range(3):
        with pytest.raises(Refusal, match="unauthenticated"):
            client.call("heartbeat", t=1)
    assert client.closed is None
    with pytest.raises(Refusal, match="rate_limited"):
        client.call("auth", token=stage.token("alice"))
    assert client.closed == (4505, "too many requests before authentication")


def test_json_rpc_notifications_count_towards_the_request_limit_before_authentication() -> None:
    stage = Stage(node_settings(limits={"requests_before_auth": 3, "errors_per_window": 100}))
    client = stage.connect()
    for _ in range(4):
        client.receive(msgspec.json.encode({"jsonrpc": "2.0", "method": "heartbeat", "params": {"t": 1}}))
    assert client.closed is not None and client.closed[0] == 4505


# --- under load ---

LIMIT = LimitSettings().shed_lag_ms / 1000
FIRST = ("videoStats", "audioStats", "traceEvent")
PARAMS = {"traceEvent": {"name": "mark"}, "networkQuality": {"rttMs": 10}}


def shed(client: Client) -> set[str]:
    refused = set()
    for method in (*FIRST, "networkQuality", "heartbeat", "roomInfo", "createProducer"):
        params = PARAMS.get(method, {"t": 1} if method == "heartbeat" else {})
        try:
            client.call(method, **params)
        except Refusal as refusal:
            if refusal.reason == "rate_limited":
                assert refusal.data["afterMs"] == SHED_AFTER_MS
                refused.add(method)
    return refused


@pytest.mark.parametrize(
    ("lag", "methods"),
    [
        (0.0, set()),
        (LIMIT, set()),
        (LIMIT * 1.01, set(FIRST)),
        (LIMIT * 2, set(FIRST)),
        (LIMIT * 2.01, {*FIRST, "networkQuality"}),
        (LIMIT * 100, {*FIRST, "networkQuality"}),
    ],
)
def test_overload_sheds_statistics_first_then_quality_reports_and_never_signaling(
    lag: float, methods: set[str]
) -> None:
    stage = Stage()
    client = stage.enter("alice")
    stage.plane.admission.update_shedding(lag)
    assert shed(client) == methods


def test_statistics_are_refused_for_lack_of_memory_before_any_join_waits(stage: Stage, alice: Client) -> None:
    stage.plane.update_pressure(NodePressure(memory=0.8))
    assert (shed(alice), stage.plane.admission.overload) == (set(FIRST), ())
    with pytest.raises(Refusal, match="short of memory"):
        alice.call("videoStats", producer="cam", samples=[{}])
    stage.plane.update_pressure(NodePressure(memory=0.7))
    assert shed(alice) == set()


def test_node_without_memory_takes_chat_but_few_bytes_for_the_event_log(stage: Stage, alice: Client) -> None:
    def accepted_bytes(memory: float, size: int) -> int:
        """Return the bytes that the node accepts of ten messages a second, for five seconds."""
        stage.plane.update_pressure(NodePressure(memory=memory))
        accepted = 0
        for _ in range(50):
            try:
                alice.call("sendMessage", topic="t", data="x" * size)
                accepted += size
            except Refusal as refusal:
                assert refusal.reason == "rate_limited" and "short of memory" in str(refusal)
            stage.advance(0.1)
        return accepted

    assert accepted_bytes(0.9, 2000) == 100_000
    assert accepted_bytes(0.96, 5) == 250
    assert accepted_bytes(0.96, 2000) <= 8000
    stage.advance(2)
    assert accepted_bytes(0.9, 2000) == 100_000


def test_load_shedding_that_comes_and_goes_is_logged_once(stage: Stage, caplog: pytest.LogCaptureFixture) -> None:
    for lag in [LIMIT * 1.1, LIMIT * 0.9] * 20 + [0.0] * 2 * CALM_UPDATES:
        stage.plane.admission.update_shedding(lag)
    assert caplog.messages == [SHEDDING[1], SHEDDING[0]]


def test_requests_shed_under_overload_do_not_count_as_client_errors(stage: Stage, alice: Client) -> None:
    stage.plane.admission.update_shedding(LIMIT * 3)
    for _ in range(30):
        with pytest.raises(Refusal, match="rate_limited"):
            alice.call("networkQuality", rttMs=10)
    assert alice.closed is None
    assert stage.plane.admission.refused["stats", "shed"] == 30
    stage.plane.admission.update_shedding(0.0)
    alice.call("networkQuality", rttMs=10)
