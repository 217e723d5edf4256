"""Delivery of events to one URL by HTTP POST, respecting its Retry-After header."""

import re
import time
from collections import deque
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Final

from palaver.base.net.http_client import HttpClient
from palaver.base.net.outgoing import RequestFailed
from palaver.base.net.retry_after import parse_retry_after
from palaver.base.text.shared_secrets import secret_variants
from palaver.server.signature import sign, signature_headers
from palaver.settings import WebhookSettings
from palaver.webhooks.delivery import (
    ERROR_ATTEMPTS,
    MAX_CONCURRENT_REQUESTS,
    TIMEOUT_ATTEMPTS,
    EventRefused,
    EventSender,
    MarkDone,
    ReadEvent,
)

EventConverter = Callable[[bytes], Sequence[bytes]]
"""Function that converts an encoded event to the webhooks that a receiver expects for it: none, one or several."""
Signer = Callable[[bytes], Sequence[str]]
CONTENT_TYPE: Final = "application/webhook+json"
SIGNATURE_REJECTED: Final = frozenset({400, 401, 403})
"""Status codes with which receivers reject a signature that they cannot verify."""
INTERNAL_ERROR: Final = 500
"""HTTP status of receivers that crash on a signature they cannot verify.

Until a webhook has been accepted, this status makes the node try the signature with the next variant of the secret.
"""

BUSY: Final = frozenset({HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE})
MAX_RETRY_AFTER_SECONDS: Final = 3_600.0
"""Upper limit for Retry-After, in seconds. A longer value is probably a mistake, and events have a deadline."""
REFUSAL_ATTEMPTS: Final = {
    **dict.fromkeys({*range(400, 500), HTTPStatus.NOT_IMPLEMENTED} - {HTTPStatus.REQUEST_TIMEOUT, *BUSY}, 1),
    INTERNAL_ERROR: ERROR_ATTEMPTS,
}
"""Attempts before later events may overtake a refused one, by status, as at LiveKit's server. Others suggest an outage."""
MAX_ACCEPTED_PARTS: Final = 1_000
"""Number of accepted webhooks that are remembered because another webhook of their event has failed. Older ones are repeated."""


class HttpEventSender(EventSender):
    """Webhook delivery. A status of 2xx means success. Redirects are not followed."""

    event_description = "a webhook"

    def __init__(
        self,
        *,
        url: str,
        name: str,
        settings: WebhookSettings,
        read_event: ReadEvent,
        settle: MarkDone,
        sign: Signer,
        convert: EventConverter | None = None,
    ) -> None:
        """Create the delivery of webhooks to `url`. `name` identifies the receiver in logs and metrics.

        `sign` returns a signature for each variant of the secret (with and without quotes or white space). Without `convert`,
        the receiver gets events in the format of the journal.
        """
        super().__init__(queue_name(url), name, settings, read_event, settle)
        self._url = url
        self._sign = sign
        self._convert = convert
        self._accepted_parts: deque[int] = deque(maxlen=MAX_ACCEPTED_PARTS)
        """Hashes of accepted webhooks that a retry of their event omits."""
        self._accepted_variant: int | None = None
        """Index of the variant of the signing secret (with or without quotes and white space) that the receiver accepted last."""
        self._client = HttpClient(MAX_CONCURRENT_REQUESTS)

    async def run(self) -> None:
        try:
            await self._deliver_all()
        finally:
            await self._client.close()

    async def _send(self, body: bytes) -> str | None:
        return await self._send_to(self._url, self._sign, body)

    async def _send_to(self, url: str, signer: Signer, body: bytes) -> str | None:
        webhooks = [body] if self._convert is None else self._convert(body)
        if len(webhooks) > 1:
            webhooks = [webhook for webhook in webhooks if hash(webhook) not in self._accepted_parts]
        accepted, refusal = [], None
        for webhook in webhooks:
            status, failure = await self._send_signed(url, webhook, signer(webhook))
            if not failure:
                accepted.append(webhook)
            elif status in REFUSAL_ATTEMPTS:
                refusal = EventRefused(failure, REFUSAL_ATTEMPTS[status])
            elif status in BUSY:
                return failure
            else:
                refusal = EventRefused(failure, TIMEOUT_ATTEMPTS, suggests_outage=True)
                break
        if refusal is not None:
            self._accepted_parts.extend(map(hash, accepted))
            raise refusal
        return "" if webhooks else None

    async def _send_signed(self, url: str, body: bytes, signatures: Sequence[str]) -> tuple[int, str]:
        status, failure = 0, ""
        for attempt in range(len(signatures)):
            variant = ((self._accepted_variant or 0) + attempt) % len(signatures)
            status, failure = await self._post(url, body, signatures[variant])
            if not failure:
                self._accepted_variant = variant
            if status not in SIGNATURE_REJECTED and (status != INTERNAL_ERROR or self._accepted_variant is not None):
                break
        return status, failure

    async def _post(self, url: str, body: bytes, signature: str) -> tuple[int, str]:
        """Return the status (0: no reply) and the reason of a failure, which is empty after a success."""
        headers = signature_headers(signature) | {"Content-Type": CONTENT_TYPE}
        try:
            response = await self._client.request(url, headers, body, seconds=self._timeout)
        except RequestFailed as error:
            return 0, str(error)
        retry_after = response.headers.get("Retry-After", "")
        if response.status in BUSY and (delay := parse_retry_after(retry_after, time.time())):
            self._pause_until(max(self._paused_until, time.monotonic() + min(delay, MAX_RETRY_AFTER_SECONDS)))
        return response.status, "" if 200 <= response.status < 300 else response.status_text


def sign_with_variants(key: str, secret: str, body: bytes) -> list[str]:
    return [sign(body, key, variant, time.time()) for variant in secret_variants(secret)]


def queue_name(url: str) -> str:
    """Return the name of a receiver's queue in the journal. The password is omitted, so that a new one keeps the queue."""
    return re.sub(r"^(\w+://[^:/?#]*):[^/?#]*@", r"\1@", url)
