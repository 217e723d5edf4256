"""A node that sends its spans to a collector: a real OTLP/HTTP receiver on loopback."""

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span

from harness.apps.web_app import serve_application
from harness.clients.raw_client import joined_client
from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.counters import Above, assert_metrics
from harness.processes.node import running_node
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client
from palaver.observe.opentelemetry import SHUTDOWN_THREAD

pytestmark = pytest.mark.usefixtures("own_logging")

NO_MEDIA = {"embedded": False}


class Collector:
    def __init__(self, status: int = 200) -> None:
        self.url = ""
        self.status = status
        self.asked = 0
        self.spans: list[Span] = []
        self.services: set[str] = set()
        self.changed = asyncio.Event()

    async def take(self, request: web.Request) -> web.Response:
        assert request.content_type == "application/x-protobuf"
        self.asked += 1
        for resource in ExportTraceServiceRequest.FromString(await request.read()).resource_spans:
            names = {each.key: each.value.string_value for each in resource.resource.attributes}
            self.services.add(names["service.name"])
            for scope in resource.scope_spans:
                self.spans.extend(scope.spans)
        self.changed.set()
        return web.Response(status=self.status, content_type="application/x-protobuf")


@asynccontextmanager
async def collector(status: int = 200) -> AsyncIterator[Collector]:
    one = Collector(status)
    async with serve_application(web.post("/v1/traces", one.take)) as server:
        one.url = f"{server}/v1/traces"
        yield one


async def test_tracing_spans_are_exported_while_the_node_runs_and_flushed_at_shutdown() -> None:
    async with collector() as one:
        async with (
            running_node(media=NO_MEDIA, tracing={"endpoint": one.url}) as node,
            joined_client(node, "alice") as alice,
        ):
            await alice.call("heartbeat", t=1)
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await one.changed.wait()
            await assert_metrics(node.http, {"palaver_tracing_spans_exported_total": Above(0)})
            await alice.call("roomInfo")
        assert [span.name for span in one.spans] == ["join", "heartbeat", "roomInfo"]
        assert one.services == {"palaver"}


async def test_trace_of_the_python_client_continues_at_the_node() -> None:
    trace, spans = "4bf92f3577b34da6a3ce929d0e0e4736", iter(range(1, 100))
    async with collector() as one:
        async with running_node(media=NO_MEDIA, tracing={"endpoint": one.url}) as node:
            token = node.token("alice")
            async with Client(node.url, token, traceparent=lambda: f"00-{trace}-{next(spans):016x}-01") as alice:
                await alice.join("garden")
                await alice.call("roomInfo")
        assert {span.trace_id.hex() for span in one.spans} == {trace}
        said = {span.name: int.from_bytes(span.parent_span_id, "big") for span in one.spans}
        assert said["join"] < said["roomInfo"] < said["leave"]


async def test_unreachable_tracing_collector_delays_neither_calls_nor_shutdown() -> None:
    endpoint = f"http://{UNUSED_ADDRESS}/v1/traces"
    async with running_node(media=NO_MEDIA, tracing={"endpoint": endpoint}) as node, joined_client(node, "a") as one:
        for _ in range(20):
            await one.call("heartbeat", t=1)
    assert node.node.spans is not None


async def test_failing_tracing_collector_gets_no_more_requests_after_node_shutdown() -> None:
    async with collector(status=503) as one:
        async with running_node(media=NO_MEDIA, tracing={"endpoint": one.url}) as node, joined_client(node, "a"):
            pass
        asked = one.asked
        assert asked
        for thread in threading.enumerate():
            if thread.name == SHUTDOWN_THREAD:
                await asyncio.to_thread(thread.join)
        assert one.asked == asked
