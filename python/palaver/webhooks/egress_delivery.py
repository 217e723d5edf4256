"""Delivery of the events of each egress to the webhooks that its request names.

The URLs come with the events, but the receivers in the journal are fixed: one for each allowed origin and each position in an
egress's list of webhooks. Within a receiver, each egress has its own order, so a URL that refuses its events delays no other.
"""

import logging
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import msgspec

from palaver.protocol.egress_webhooks import MAX_EGRESS_WEBHOOKS, NO_SECRET, NOT_ALLOWED, is_allowed, origin_of
from palaver.protocol.mixes import Mix
from palaver.settings import WebhookSettings
from palaver.webhooks.delivery import MarkDone, ReadEvent
from palaver.webhooks.http_delivery import EventConverter, HttpEventSender, sign_with_variants

log = logging.getLogger(__name__)


class EgressFormat(NamedTuple):
    """Functions that make a signed webhook in LiveKit's format."""

    convert: EventConverter
    secret_of: Callable[[str], str]
    """Function that returns the current secret with an id, or an empty string."""


class EgressReceiver(NamedTuple):
    origin: str
    position: int

    @property
    def queue(self) -> str:
        """Name of the receiver's queue in the journal."""
        return f"egress {self.position} {self.origin}"


class _MixEvent(msgspec.Struct):
    mix: Mix


def mix_of(event: bytes) -> Mix:
    return msgspec.json.decode(event, type=_MixEvent).mix


def egress_receivers(settings: WebhookSettings) -> list[EgressReceiver]:
    origins = dict.fromkeys(map(origin_of, settings.egress_allowed_urls))
    return [EgressReceiver(origin, position) for origin in origins for position in range(MAX_EGRESS_WEBHOOKS)]


def queues_for(mix: Mix, settings: WebhookSettings) -> Iterator[str]:
    """Yield the queue of each webhook that wants a recording's current status."""
    for position, webhook in enumerate(mix.webhooks):
        if not is_allowed(webhook.url, settings.egress_allowed_urls):  # the egress has begun with other settings
            log.error("a webhook was discarded", extra={"recording": mix.id, "reason": NOT_ALLOWED})
        elif mix.state not in webhook.skipped_states:
            yield EgressReceiver(origin_of(webhook.url), position).queue


class EgressEventSender(HttpEventSender):
    """Webhook delivery that takes the URL and the signing key from each event."""

    def __init__(
        self,
        receiver: EgressReceiver,
        format: EgressFormat,
        settings: WebhookSettings,
        read_event: ReadEvent,
        settle: MarkDone,
    ) -> None:
        super().__init__(
            url=receiver.origin,
            name=f"{receiver.origin.partition('//')[2]} (egress)",
            settings=settings,
            read_event=read_event,
            settle=settle,
            sign=lambda body: (),
            convert=format.convert,
        )
        self.receiver = receiver.queue
        self._position, self._secret_of, self._settings = receiver.position, format.secret_of, settings

    async def _send(self, body: bytes) -> str | None:
        webhook = mix_of(body).webhooks[self._position]
        key = webhook.signing_key or self._settings.key
        if not is_allowed(webhook.url, self._settings.egress_allowed_urls):  # the event may predate a restart
            return NOT_ALLOWED
        if not (secret := self._secret_of(key)):
            return NO_SECRET
        return await self._send_to(webhook.url, partial(sign_with_variants, key, secret), body)
