"""Export of one span per request to an OpenTelemetry collector. Requires the extra `palaver-rtc[otel]`.

OpenTelemetry is only imported when a BackgroundSpanExporter is created.
"""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from palaver.base.version import VERSION
from palaver.errors import StartError
from palaver.observe.metric import Metric, counters
from palaver.settings import TracingSettings

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import ReadableSpan
    from opentelemetry.sdk.trace.export import SpanExporter
    from opentelemetry.trace import Span

    from palaver.observe.otlp_adapter import OtlpAdapter

log = logging.getLogger(__name__)

SPAN_ATTRIBUTES: Final = {
    "rpc.system.name": "jsonrpc",
    "jsonrpc.protocol.version": "2.0",
    "rpc.system": "jsonrpc",
    "rpc.jsonrpc.version": "2.0",
}
"""Attributes of all spans, with the current names of the OpenTelemetry conventions and the previous ones."""
BATCH_SPANS: Final = 512
"""Maximum number of spans in one export. Equal to the default of the library."""
BATCH_MILLIS: Final = 1000
"""Maximum time that a finished span is queued before its batch is exported, in ms."""
EXPORT_SECONDS: Final = 5.0
"""Timeout for an export including retries, in seconds. Then the batch is lost."""
CLOSE_SECONDS: Final = 2.0
"""Time that a stopping node waits for the last export, in seconds."""
SHUTDOWN_THREAD: Final = "last spans"
"""Name of the thread that exports the remaining spans when the node stops."""


def require_library() -> None:
    """Raise StartError if the OpenTelemetry packages (the extra `otel`) are not installed."""
    try:
        import opentelemetry.exporter.otlp.proto.http.trace_exporter
        import opentelemetry.sdk.trace  # noqa: F401
    except ImportError as error:
        raise StartError(
            "tracing.endpoint is set, but OpenTelemetry is not installed:"
            " pip install 'palaver-rtc[otel]', or leave tracing.endpoint empty"
            f" ({error})"
        ) from error


class BackgroundSpanExporter:
    """Exporter that creates spans and sends them in its own thread, without blocking the event loop. Call `close` at the end.

    At most `settings.queue_spans` spans are queued; further ones are lost. Raises StartError if the extra is not installed.
    """

    def __init__(self, settings: TracingSettings, node: str, exporter: SpanExporter | None = None) -> None:
        """Start the export thread. `exporter` replaces the OTLP exporter for `settings.endpoint`."""
        require_library()
        from opentelemetry.sdk.resources import Resource
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import BatchSpanProcessor
        from opentelemetry.sdk.trace.sampling import ParentBased, TraceIdRatioBased
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        from palaver.observe.otlp_adapter import OtlpAdapter

        self._adapter = OtlpAdapter()
        exporter = exporter or _otlp_exporter(settings.endpoint, self._adapter)
        self._exporter = _counting_exporter(exporter, lambda: self.failure_note)
        resource = {"service.name": "palaver", "service.version": VERSION, "service.instance.id": node}
        by_ratio = TraceIdRatioBased(settings.ratio)
        sampler = ParentBased(root=by_ratio, remote_parent_sampled=by_ratio)  # respects a parent that is not sampled
        self._provider = TracerProvider(sampler=sampler, resource=Resource.create(resource), shutdown_on_exit=False)
        self._provider.add_span_processor(
            BatchSpanProcessor(
                self._exporter,
                max_queue_size=settings.queue_spans,
                schedule_delay_millis=BATCH_MILLIS,
                max_export_batch_size=min(BATCH_SPANS, settings.queue_spans),
            )
        )
        self._tracer = self._provider.get_tracer("palaver", VERSION)
        self._extract = TraceContextTextMapPropagator().extract
        self._started_spans = 0

    def begin(self, method: str, traceparent: str | None, room: str | None) -> RequestSpan:
        """Start the span of a request. Its parent is `traceparent` (W3C Trace Context) if that is valid."""
        from opentelemetry.context import Context
        from opentelemetry.trace import SpanKind

        self._started_spans += 1
        # Without a parent, pass an empty context. Otherwise, the span would inherit the context of the current task.
        parent = self._extract({"traceparent": traceparent}) if traceparent is not None else Context()
        attributes = {**SPAN_ATTRIBUTES, "rpc.method": method}
        if room is not None:
            attributes["palaver.room"] = room
        return RequestSpan(self._tracer.start_span(method, parent, SpanKind.SERVER, attributes))

    def flush(self) -> None:
        """Send all queued spans. Blocks until done."""
        self._provider.force_flush()

    async def close(self) -> None:
        """Send the queued spans, but wait at most CLOSE_SECONDS. Further calls have no effect."""
        loop, done = asyncio.get_running_loop(), asyncio.Event()

        def shut_down() -> None:
            self._provider.shutdown()
            with contextlib.suppress(RuntimeError):  # the loop is already closed if it has not waited
                loop.call_soon_threadsafe(done.set)

        # A separate daemon thread, because the process waits for the threads of asyncio's pool before it exits.
        threading.Thread(target=shut_down, name=SHUTDOWN_THREAD, daemon=True).start()
        try:
            async with asyncio.timeout(CLOSE_SECONDS):
                await done.wait()
        except TimeoutError:
            self._exporter.shutdown()  # otherwise, the library would retry until EXPORT_SECONDS have passed

    @property
    def is_failing(self) -> bool:
        """Whether the last export failed."""
        return bool(self._exporter.failing)

    @property
    def failure_note(self) -> str:
        """Reason why the last request to the collector failed, in parentheses for the end of a message; empty if unknown."""
        return f" ({self._adapter.failure})" if self._adapter.failure else ""

    def metrics(self) -> list[Metric]:
        """Return the numbers of started, exported and failed spans. The others are queued, were lost, or were not sampled."""
        values = {
            "spans": (self._started_spans, "Spans begun."),
            "spans_exported": (self._exporter.exported, "Spans accepted by the collector."),
            "spans_failed": (self._exporter.failed, "Spans lost or refused by the collector."),
        }
        return counters("tracing", values)


class RequestSpan:
    """Span of a request in progress. Call `end` exactly once."""

    __slots__ = ("_span",)

    def __init__(self, span: Span) -> None:
        self._span = span

    @property
    def traceparent(self) -> str:
        """Trace context for outgoing requests (W3C Trace Context § 3.2)."""
        own = self._span.get_span_context()
        return f"00-{own.trace_id:032x}-{own.span_id:016x}-{own.trace_flags:02x}"

    def end(self, session: str, room: str | None, code: int = 0, reason: str = "") -> None:
        """End the span. `code` and `reason` are those of an error reply; only internal errors mark the span as failed."""
        from opentelemetry.trace import Status, StatusCode

        span = self._span
        if span.is_recording():
            span.set_attribute("palaver.session", session)
            if room is not None:
                span.set_attribute("palaver.room", room)
            if reason:
                span.set_attribute("rpc.status_code", str(code))
                span.set_attribute("rpc.jsonrpc.error_code", code)
                span.set_attribute("error.type", reason)
                if reason == "internal":
                    span.set_status(Status(StatusCode.ERROR))
        span.end()


def _otlp_exporter(endpoint: str, adapter: OtlpAdapter) -> SpanExporter:
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter

    return OTLPSpanExporter(endpoint=endpoint, session=adapter.new_session(), timeout=EXPORT_SECONDS)  # type: ignore[arg-type,unused-ignore] # int in older SDKs


def _counting_exporter(target: SpanExporter, failure_note: Callable[[], str]) -> Any:
    """Return an exporter that counts the spans which `target` accepts, and logs when exports fail and recover.

    The class is defined here because its base class requires the extra.
    """
    from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult

    class CountingSpanExporter(SpanExporter):
        exported = failed = 0
        failing = ended = False

        def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
            result = target.export(spans)
            if result is SpanExportResult.SUCCESS:
                self.exported += len(spans)
                if self.failing:
                    self.failing = False
                    log.info("the collector accepts spans again")
            else:
                self.failed += len(spans)
                if not self.failing:
                    self.failing = True
                    log.warning("spans cannot be exported: the collector does not accept them%s", failure_note())
            return result

        def shutdown(self) -> None:
            if not self.ended:
                self.ended = True
                target.shutdown()

        def force_flush(self, timeout_millis: int = 30000) -> bool:
            return target.force_flush(timeout_millis)

    return CountingSpanExporter()
