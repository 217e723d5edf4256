import asyncio
from contextlib import suppress
from email.utils import formatdate
from itertools import count
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.settings import WebhookSettings
from palaver.webhooks import delivery
from palaver.webhooks.http_delivery import MAX_RETRY_AFTER_SECONDS, HttpEventSender, parse_retry_after

NOW = 1_800_000_000.0


@pytest.mark.parametrize(
    ("retry_after", "seconds"),
    [
        ("120", 120),
        (formatdate(NOW + 90, usegmt=True), 90),
        (formatdate(NOW - 90, usegmt=True), 0),
        ("999999999", MAX_RETRY_AFTER_SECONDS),
        ("Fri, 31 Dec 9999 23:59:59 GMT", MAX_RETRY_AFTER_SECONDS),
        ("", 0),
        ("-5", 0),
        ("soon", 0),
    ],
)
def test_webhook_sender_parses_the_retry_after_header(retry_after: str, seconds: float) -> None:
    assert parse_retry_after(retry_after, NOW) == seconds


@given(st.text())
def test_any_retry_after_value_gives_a_bounded_webhook_delay(retry_after: str) -> None:
    assert 0 <= parse_retry_after(retry_after, NOW) <= MAX_RETRY_AFTER_SECONDS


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
