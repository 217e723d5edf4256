"""Which failures of a receiver let a room's later events pass. The backoff is skipped, so that no time passes."""

import time
from itertools import count

import pytest

from palaver.features.app_methods.methods import AppCallTimeout
from palaver.settings import WebhookSettings
from palaver.settings.load import read
from palaver.settings.sources import Override
from palaver.webhooks.callbacks import CallbackEventSender
from palaver.webhooks.http_delivery import HttpEventSender

FAILING, FOLLOWING = 1, 2


async def read_event(number: int) -> bytes:
    return b"%d" % number


def http_sender(status: int, arrived: list[int]) -> HttpEventSender:
    async def post(url: str, body: bytes, signature: str) -> tuple[int, str]:
        if int(body) == FAILING:
            return status, f"status {status}"
        arrived.append(int(body))
        return 200, ""

    sender = HttpEventSender(
        url="http://a", name="a", settings=WebhookSettings(), read_event=read_event, settle=bool, sign=lambda _: [""]
    )
    sender._post = post
    return sender


def callback_sender(error: Exception, arrived: list[int]) -> CallbackEventSender:
    async def on_event(number: int, seconds: float) -> None:
        if number == FAILING:
            raise error
        arrived.append(number)

    return CallbackEventSender(on_event, WebhookSettings(), read_event, bool)


@pytest.mark.parametrize(
    ("failure", "has_other_rooms", "passes"),
    [
        (404, False, True),
        (500, False, True),
        (KeyError(), False, True),
        *((failure, others, others) for failure in (0, 502, 504, AppCallTimeout()) for others in (False, True)),
        (429, True, False),
        (503, True, False),
    ],
)
async def test_event_steps_aside_only_if_the_receiver_refuses_just_that_event(failure, has_other_rooms, passes) -> None:
    arrived: list[int] = []
    sender = http_sender(failure, arrived) if isinstance(failure, int) else callback_sender(failure, arrived)
    sender.add(FAILING, "room", time.time())
    sender.add(FOLLOWING, "room", time.time())
    for round_number, other in zip(range(15), count(3)):
        if has_other_rooms:
            sender.add(other, "other", time.time())
        for _ in range(5):
            if (number := sender.queue.take_next(time.monotonic() + 60 * (round_number + 1))) is not None:
                await sender._deliver(number)
    assert arrived.count(FOLLOWING) == passes
    assert (sender.discarded, sender.queue.aside_count) == (0, passes)


def test_former_setting_for_refused_webhooks_is_an_error_with_advice(tmp_path) -> None:
    (file := tmp_path / "palaver.toml").write_text('[webhooks]\nrefused = "wait"\n')
    environ, flag = {"PALAVER_WEBHOOKS__REFUSED": "skip"}, Override("--set", "webhooks.refused", "auto")
    _, problems = read(file, environ=environ, overrides=[flag])
    assert ["no longer exists, so delete it" in problem.message for problem in problems] == [True] * 3
