import asyncio
import time
from contextlib import suppress
from itertools import count
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.settings import WebhookSettings
from palaver.webhooks import delivery
from palaver.webhooks.http_delivery import MAX_RETRY_AFTER_SECONDS, HttpEventSender

NOW = 1_800_000_000.0


@pytest.mark.parametrize(
    ("retry_after", "seconds"),
    [("120", 120), ("999999999", MAX_RETRY_AFTER_SECONDS), ("Fri, 31 Dec 9999 23:59:59 GMT", MAX_RETRY_AFTER_SECONDS)],
)
async def test_webhook_sender_pauses_for_retry_after_up_to_a_limit(retry_after: str, seconds: float) -> None:
    async def refuse(request: web.Request) -> web.Response:
        return web.Response(status=503, headers={"Retry-After": retry_after})

    async def body(number: int) -> bytes:
        return b"{}"

    async with RawTestServer(refuse) as receiver:
        url = str(receiver.make_url("/"))
        sender = HttpEventSender(
            url=url, name="a", settings=WebhookSettings(), read_event=body, settle=lambda _: None, sign=lambda _: ["a"]
        )
        await sender._post(url, b"{}", "a")
        assert sender._paused_until - time.monotonic() == pytest.approx(seconds, abs=TIMEOUT_SECONDS)
        await sender._client.close()


@pytest.mark.parametrize(
    ("answers", "posted"),
    [
        ([200, 200], ["bare", "bare"]),
        ([401, 200, 200], ["bare", "written", "written"]),
        ([500, 200, 500], ["bare", "written", "written"]),
        ([200, 500, 200], ["bare", "bare", "bare"]),
        ([503, 200], ["bare", "bare"]),
        ([0, 200], ["bare", "bare"]),
        ([401, 401, 200], ["bare", "written", "bare"]),
        ([200, 403, 200, 200], ["bare", "bare", "written", "written"]),
    ],
)
async def test_webhook_sender_picks_the_signature_variant_from_the_receivers_response_status(
    answers: list[int], posted: list[str]
) -> None:
    async def body(number: int) -> bytes:
        return b"{}"

    deliverer = HttpEventSender(
        url="http://a",
        name="a",
        settings=WebhookSettings(),
        read_event=body,
        settle=lambda _: None,
        sign=lambda _: ["bare", "written"],
    )
    seen, left = [], list(answers)

    async def post(url: str, body: bytes, signature: str) -> tuple[int, str]:
        seen.append(signature)
        status = left.pop(0)
        return status, "" if status == 200 else f"status {status}"

    deliverer._post = post  # type: ignore[method-assign]
    while left:
        with suppress(delivery.EventRefused):
            await deliverer._send(b"{}")
    assert seen == posted


async def test_webhook_delivery_resumes_when_a_pause_expires_between_two_clock_reads(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The clock moves on each time that somebody looks at it."""
    ticks, arrived = count(), asyncio.Event()
    monkeypatch.setattr(delivery, "time", SimpleNamespace(monotonic=lambda: next(ticks) / 100))

    async def body(number: int) -> bytes:
        return b"{}"

    async def post(url: str, body: bytes, signature: str) -> tuple[int, str]:
        arrived.set()
        return 200, ""

    deliverer = HttpEventSender(
        url="http://a",
        name="a",
        settings=WebhookSettings(),
        read_event=body,
        settle=lambda _: None,
        sign=lambda _: ["bare"],
    )
    deliverer._post = post  # type: ignore[method-assign]
    deliverer.add(1, "a room", NOW)
    deliverer._pause_until(0.005)
    delivering = asyncio.create_task(deliverer._deliver_all())
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await arrived.wait()
    delivering.cancel()
