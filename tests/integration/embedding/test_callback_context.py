"""Callbacks see the same context variables, whichever worker has the client's socket."""

import asyncio
import sys
from itertools import count
from pathlib import Path

import pytest

from harness.apps.web_workers import web_server
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import connect

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

TRACEPARENT = f"00-{'1' * 32}-{'2' * 16}-01"
CALLBACKS = {"authenticate", "on_join", "on_event", "app.report"}


@pytest.mark.parametrize("workers", [pytest.param(1, marks=pytest.mark.soak), 2])
async def test_middleware_reaches_callbacks_by_the_scope_and_keeps_the_lifespans_context(workers, tmp_path):
    options = {"workers": workers, "PYTHONPATH": str(Path(__file__).parents[2])}
    async with web_server(
        "uvicorn-worker", "harness.apps.tenant_site:site", tmp_path, "--preload", **options
    ) as server:
        await server.wait_for_workers(workers)
        url, numbers = f"ws{server.url.removeprefix('http')}/rtc/v1", count()
        callbacks, ways = set(), set()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while callbacks != CALLBACKS or len(ways) < workers:
                tenant = f"tenant-{next(numbers)}"
                async with connect(url, headers={"X-Tenant": tenant}, traceparent=lambda: TRACEPARENT) as client:
                    await client.join(tenant)
                    report = await client.call("app.report")
                assert {value for _, value in report["seen"]} == {"lifespan"}
                assert (report["tenant"], report["log"]) == (tenant, {"traceparent": TRACEPARENT})
                callbacks.update(name for name, _ in report["seen"])
                ways.add(report["isForwarded"])
