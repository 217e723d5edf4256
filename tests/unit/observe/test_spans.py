"""Spans of requests, made with the real SDK and kept in its memory."""

import logging
import subprocess
import sys
import threading
from collections.abc import Sequence
from typing import Any

import msgspec
import pytest
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Stage
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.observe import BackgroundSpanExporter
from palaver.settings import TracingSettings

pytestmark = pytest.mark.usefixtures("own_logging")

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


class Traced:
    """A plane whose requests have spans."""

    def __init__(self, exporter: SpanExporter | None = None, **settings: Any) -> None:
        self.kept = InMemorySpanExporter()
        self.export = BackgroundSpanExporter(TracingSettings(**settings), "node-a", exporter or self.kept)
        self.stage = Stage(tracer=self.export)

    def spans(self) -> list[ReadableSpan]:
        self.export.flush()
        return list(self.kept.get_finished_spans())

    def numbers(self) -> dict[str, Any]:
        return {each.name: each.samples[()] for each in self.export.metrics()}


@pytest.fixture
async def traced() -> Any:
    one = Traced()
    yield one
    await one.export.close()


def send(client: Client, method: str, **envelope: Any) -> None:
    request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": {}, **envelope}
    client.receive(msgspec.json.encode(request))


async def test_each_request_has_a_tracing_span_with_its_session_and_room(traced: Traced) -> None:
    alice = traced.stage.enter("alice", room="garden")
    alice.call("heartbeat", t=1)
    alice.call("leave")
    spans = traced.spans()
    assert [span.name for span in spans] == ["join", "heartbeat", "leave"]
    (session,) = {span.attributes["palaver.session"] for span in spans if span.attributes}
    assert str(session).startswith("s_")
    for span in spans:
        assert span.attributes is not None
        assert (span.attributes["palaver.room"], span.kind) == ("garden", SpanKind.SERVER)
        assert span.attributes["rpc.method"] == span.name
        assert span.attributes["rpc.system.name"] == span.attributes["rpc.system"] == "jsonrpc"
        assert span.status.status_code is StatusCode.UNSET
        assert span.parent is None
        assert span.start_time is not None and span.end_time is not None and span.start_time <= span.end_time
    assert spans[0].resource.attributes["service.instance.id"] == "node-a"
    assert traced.numbers() == {"tracing_spans": 3, "tracing_spans_exported": 3, "tracing_spans_failed": 0}


async def test_traceparent_of_a_json_rpc_request_becomes_the_parent_of_its_span(traced: Traced) -> None:
    client = traced.stage.enter("alice")
    send(client, "roomInfo", traceparent=PARENT)
    span = traced.spans()[-1]
    assert span.parent is not None and span.context is not None
    assert f"{span.context.trace_id:032x}" == PARENT.split("-")[1]
    assert f"{span.parent.span_id:016x}" == PARENT.split("-")[2]
    assert span.parent.is_remote


class TracedCluster(Cluster):
    """Two nodes with a collector each."""

    def __init__(self) -> None:
        self.kept = {name: InMemorySpanExporter() for name in "ab"}
        self.exports = {name: BackgroundSpanExporter(TracingSettings(), name, self.kept[name]) for name in "ab"}
        super().__init__("a", "b")

    def tracer_at(self, name: str) -> BackgroundSpanExporter:
        return self.exports[name]

    async def last_of(self, name: str) -> Any:
        """The last span of a node, which ends with that."""
        await self.exports[name].close()
        return self.kept[name].get_finished_spans()[-1]


@pytest.mark.parametrize("binary", [False, True])
async def test_opentelemetry_trace_propagates_between_nodes(binary: bool) -> None:
    cluster = TracedCluster()
    cluster.enter("alice")
    owner = cluster.owner()
    home = "b" if owner == "a" else "a"
    codec = msgspec.msgpack if binary else msgspec.json
    join = {"room": "room", "token": cluster.token("bob")}
    request = {"jsonrpc": "2.0", "id": 1, "method": "join", "params": join, "traceparent": PARENT}
    cluster.connect_at(home, binary=binary).receive(codec.encode(request))
    first, second = await cluster.last_of(home), await cluster.last_of(owner)
    assert f"{first.context.trace_id:032x}-{first.parent.span_id:016x}" == PARENT[3:52]
    assert (second.context.trace_id, second.parent.span_id) == (first.context.trace_id, first.context.span_id)
    assert (first.name, second.name) == ("join", "join")
    assert first.attributes["palaver.room"] == second.attributes["palaver.room"] == "room"


@pytest.mark.parametrize("malformed", ["", "00-1-2-01", PARENT.replace("4bf9", "xxxx"), "00-" + "0" * 32 + "-1-01"])
async def test_malformed_traceparent_is_ignored(traced: Traced, malformed: str) -> None:
    send(traced.stage.enter("alice"), "roomInfo", traceparent=malformed)
    assert traced.spans()[-1].parent is None


async def test_span_of_a_refused_request_has_the_reason_and_no_error_status(traced: Traced) -> None:
    send(traced.stage.connect(), "roomInfo")
    (span,) = traced.spans()
    assert span.attributes is not None
    assert (span.attributes["error.type"], span.attributes["rpc.jsonrpc.error_code"]) == ("unauthenticated", -32001)
    assert span.attributes["rpc.status_code"] == "-32001"
    assert span.status.status_code is StatusCode.UNSET


async def test_internal_error_sets_the_span_status_to_error(
    traced: Traced, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    alice = traced.stage.enter("alice")

    def broken(message: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(traced.stage.plane.router, "route", broken)
    send(alice, "roomInfo")
    span = traced.spans()[-1]
    assert span.status.status_code is StatusCode.ERROR
    assert span.attributes is not None and span.attributes["error.type"] == "internal"


async def test_span_of_an_unknown_method_is_named_unknown(traced: Traced) -> None:
    send(traced.stage.enter("alice"), "x" * 60)
    assert traced.spans()[-1].name == "unknown"


async def test_tracing_spans_do_not_contain_the_access_token(traced: Traced) -> None:
    client = traced.stage.connect()
    client.join("garden", token=(token := traced.stage.token("alice")))
    assert token not in "".join(span.to_json() for span in traced.spans())


async def test_trace_sampling_ratio_overrides_a_sampled_parent_but_honors_an_unsampled_one() -> None:
    silent, loud = Traced(ratio=0.0), Traced(ratio=1.0)
    for each in (silent, loud):
        client = each.stage.enter("alice")
        send(client, "roomInfo", traceparent=PARENT)
        send(client, "heartbeat", traceparent=PARENT[:-2] + "00", params={"t": 1})
    assert silent.spans() == []
    assert [span.name for span in loud.spans()] == ["join", "roomInfo"]
    for each in (silent, loud):
        await each.export.close()


class Refusing(SpanExporter):
    """A collector that takes nothing until it is told to."""

    def __init__(self) -> None:
        self.result = SpanExportResult.FAILURE

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        return self.result


async def test_unavailable_trace_collector_is_logged_once_and_fails_no_request(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO)
    collector = Refusing()
    traced = Traced(collector)
    alice = traced.stage.enter("alice")
    for _ in range(3):
        assert alice.call("heartbeat", t=1)["t"] == 1
        traced.export.flush()
    collector.result = SpanExportResult.SUCCESS
    alice.call("heartbeat", t=1)
    traced.export.flush()
    said = [each.message for each in caplog.records if "spans" in each.message]
    assert said == ["spans cannot be exported: the collector does not accept them", "the collector accepts spans again"]
    assert traced.numbers() == {"tracing_spans": 5, "tracing_spans_exported": 1, "tracing_spans_failed": 4}
    await traced.export.close()


class Stuck(SpanExporter):
    """A collector that does not answer until the test is over."""

    def __init__(self) -> None:
        self.over = threading.Event()
        self.taken = 0

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        self.over.wait(TIMEOUT_SECONDS)
        self.taken += len(spans)
        return SpanExportResult.SUCCESS


async def test_span_queue_for_a_slow_trace_collector_is_bounded() -> None:
    collector = Stuck()
    traced = Traced(collector, queue_spans=10)
    alice = traced.stage.enter("alice")
    for _ in range(50):
        alice.call("heartbeat", t=1)
    collector.over.set()
    traced.export.flush()
    assert collector.taken <= 20, "what was on its way, and what waited"
    assert traced.numbers()["tracing_spans"] == 51
    await traced.export.close()


def test_missing_otel_extra_fails_the_start_only_if_tracing_is_configured() -> None:
    code = (
        "import sys; sys.modules['opentelemetry'] = None\n"
        "from palaver.observe import BackgroundSpanExporter\n"
        "from palaver.settings import TracingSettings\n"
        "from palaver.errors import StartError\n"
        "import palaver.node\n"
        "try: BackgroundSpanExporter(TracingSettings(endpoint='http://127.0.0.1:4318/v1/traces'), 'a')\n"
        "except StartError as error: print(error)\n"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "tracing.endpoint is set, but OpenTelemetry is not installed: pip install 'palaver-rtc[otel]'" in done.stdout
    assert done.stderr == ""
