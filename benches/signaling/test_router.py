"""Benchmarks of the admission of a decoded request and of the search for its handler (pytest-benchmark)."""

from msgspec import Raw
from pytest_benchmark.fixture import BenchmarkFixture

from benches.signaling.bench_room import BenchRoom
from palaver.protocol.codec import JSON
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.session import Empty, Heartbeat
from palaver.signaling.message import Message
from palaver.signaling.router import SignalingRouter


def request(room: BenchRoom, method: str, params: bytes) -> Message:
    caller = room.messages._callers[room.sinks[0].id]
    return Message(caller, JSON, method, 7, room.stage.now, len(params), raw=Raw(params))


def test_pass_a_heartbeat_through_request_admission_control(benchmark: BenchmarkFixture) -> None:
    room = BenchRoom(1)
    message = request(room, "heartbeat", b'{"t":1}')
    benchmark(lambda: room.stage.plane.admission.validate(message))


def test_pass_a_relayed_message_through_request_admission_control(benchmark: BenchmarkFixture) -> None:
    """Measure the admission of a relayed message, with the rate limit for its bytes."""
    room = BenchRoom(1)
    message = request(room, "iceCandidate", b'{"transport":"p","generation":1}')
    benchmark(lambda: room.stage.plane.admission.validate(message))


def test_route_a_request_to_an_empty_handler(benchmark: BenchmarkFixture) -> None:
    """Measure a request from its envelope to a handler that does nothing: admission, decoding of params, and search."""
    room = BenchRoom(1)
    plane = room.stage.plane
    router = SignalingRouter([_Idle(plane.router)], plane.admission)

    def route() -> object:
        return router.route(request(room, "heartbeat", b'{"t":1}'))

    assert benchmark(route) is _Idle.NOTHING


def test_reject_an_unknown_json_rpc_method(benchmark: BenchmarkFixture) -> None:
    room = BenchRoom(1)
    message = request(room, "selfDestruct", b"{}")

    def refuse() -> str:
        try:
            room.stage.plane.router.route(message)
        except ProtocolError as error:
            return error.reason
        return ""

    assert benchmark(refuse) == "method_not_found"


class _Idle:
    """Handlers of all methods, which do nothing."""

    NOTHING = Empty()

    def __init__(self, router: SignalingRouter) -> None:
        self.routes = dict.fromkeys(router.calls, self.decide)

    def decide(self, message: Message, params: Heartbeat) -> Empty:
        return self.NOTHING
