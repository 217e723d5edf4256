"""Authorization of joins by an application, and the fallback if it does not respond."""

import asyncio
import logging
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Final

import msgspec

from palaver.base.net.http_client import HttpClient, HttpResponse
from palaver.base.net.outgoing import RequestFailed
from palaver.base.text.shared_secrets import secret_variants
from palaver.errors import SettingsError
from palaver.protocol.codec import JSON
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse
from palaver.server.signature import sign, signature_headers
from palaver.settings import AuthSettings
from palaver.settings.groups import receiver_names
from palaver.webhooks.callbacks import JOIN_CALLBACK, Callback, CallbackFailed, run_callback

log = logging.getLogger(__name__)

MAX_WAITING_JOINS: Final = 1_000
"""Maximum number of joins that wait for the application. Further ones are refused even if `auth.ask_away` is "admit"; otherwise
a flood of joins would bypass the application."""
MAX_CONNECTIONS: Final = 64
MAX_REPLY_BYTES: Final = 64 * 1024
"""Maximum size of the application's reply, in bytes: three times that of a reply with the largest allowed attributes."""
RETRY_SECONDS: Final = 0.1
"""Delay between attempts, in seconds. Without a delay, all attempts would fail while the application restarts."""
RETRY_MS: Final = 2_000
"""Delay after which a client may repeat a join that could not be authorized, in milliseconds."""
FAILURE_REPORT_SECONDS: Final = 600.0
"""Time for which a failed request is reported as a health issue if no later request succeeds, in seconds."""
HTTP_SETTINGS: Final = ("ask", "ask_key", "ask_attempts", "ask_away")
"""Settings of the group `auth` that only apply to an application that is asked over HTTP."""


class JoinAuthorizer:
    """Client that asks the application whether to admit a join: at the URL `auth.ask`, or by calling `callback`.

    `settings()` returns the current settings. Call `close` at the end. Raises SettingsError like `check`.
    """

    def __init__(self, settings: Callable[[], AuthSettings], callback: Callback | None = None) -> None:
        self._settings = settings
        self._callback = callback
        self.check(settings())
        self._client = HttpClient(MAX_CONNECTIONS)
        self._waiting = 0
        self._failure = ""
        self._failed_at = 0.0

    def check(self, settings: AuthSettings) -> None:
        """Raise SettingsError for settings that would have no effect, because a callback decides."""
        defaults = AuthSettings()
        unused = [f"auth.{name}" for name in HTTP_SETTINGS if getattr(settings, name) != getattr(defaults, name)]
        if unused and self._callback is not None:
            raise SettingsError(
                f"the application's on_join decides on joins, so {', '.join(unused)} would have no effect: remove "
                "either the callback or the settings"
            )

    @property
    def is_configured(self) -> bool:
        return self._callback is not None or bool(self._settings().ask)

    @property
    def has_callback(self) -> bool:
        return self._callback is not None

    @property
    def application_name(self) -> str:
        """Name of the application for log messages, instead of its URL, which may contain a secret."""
        url = self._settings().ask
        return receiver_names([url])[url] if url else JOIN_CALLBACK

    @property
    def failure(self) -> str:
        """Reason why the last request to the application failed; empty if the request succeeded or was long ago."""
        is_recent = time.monotonic() - self._failed_at < FAILURE_REPORT_SECONDS
        return self._failure if is_recent and self.is_configured else ""

    async def ask(self, request: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
        """Return the application's decision, or the fallback `auth.ask_away` if no attempt succeeds.

        Raises ProtocolError unavailable if the fallback is to refuse, or too many joins are waiting.
        """
        if self._waiting >= MAX_WAITING_JOINS:
            raise _unavailable("too many joins are waiting for the application that authorizes them")
        self._waiting += 1
        try:
            return await (self._ask(request) if self._callback is None else self._call(self._callback, request))
        finally:
            self._waiting -= 1

    async def _call(self, callback: Callback, request: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
        try:
            reply = await run_callback(
                JOIN_CALLBACK, callback, msgspec.json.encode(request), self._settings().ask_seconds
            )
        except CallbackFailed as error:
            self._record_result(str(error))
            raise _unavailable("the application that authorizes joins has failed") from None
        try:
            if not isinstance(reply, dict):
                raise TypeError(f'expected a dict such as {{"admit": True}}, got {type(reply).__name__}')
            body = msgspec.json.encode(reply)
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise self._invalid_reply(str(error)) from None
        return self._decode_reply(body)

    async def _ask(self, request: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
        settings, body = self._settings(), msgspec.json.encode(msgspec.structs.replace(request, private={}))
        for attempt in range(settings.ask_attempts):
            if attempt:
                await asyncio.sleep(RETRY_SECONDS)
            try:
                response = await self._post(settings, body)
            except RequestFailed as error:
                self._record_result(str(error))
                continue
            if response.status == HTTPStatus.FORBIDDEN:
                # Without a tunnel, a proxy's own refusal looks like the application's.
                if response.proxy is not None and settings.ask.startswith("http:"):
                    log.info("a join is refused: %s", response.status_text, extra={"to": self.application_name})
                self._record_result("")
                return JoinAuthorizationResponse(admit=False)
            if 200 <= response.status < 300:
                return self._decode_reply(response.body)
            self._record_result(response.status_text)
        if settings.ask_away == "admit":
            return JoinAuthorizationResponse(admit=True)
        raise _unavailable("the application that authorizes joins does not answer")

    async def _post(self, settings: AuthSettings, body: bytes) -> HttpResponse:
        """Send one signed request to the application. Raise RequestFailed."""
        signature = sign(body, settings.ask_key, secret_variants(settings.keys[settings.ask_key])[0], time.time())
        headers = signature_headers(signature) | {"Content-Type": "application/json"}
        return await self._client.request(
            settings.ask, headers, body, seconds=settings.ask_seconds, max_bytes=MAX_REPLY_BYTES
        )

    def _decode_reply(self, body: bytes) -> JoinAuthorizationResponse:
        """Decode a reply. Raises ProtocolError unavailable if it is invalid, so that nobody is admitted by mistake."""
        try:
            if len(body) > MAX_REPLY_BYTES:
                raise ProtocolError("too_large", f"the answer has more than {MAX_REPLY_BYTES} bytes")
            reply = JSON.decode_object(body, JoinAuthorizationResponse)
        except ProtocolError as error:
            raise self._invalid_reply(f"{error} ({error.extra.get('path', '$')})") from None
        self._record_result("")
        return reply

    def _invalid_reply(self, problem: str) -> ProtocolError:
        """Record an invalid reply, and return the error for the client."""
        if self._callback is not None:
            log.error("%s has returned an invalid answer: %s", JOIN_CALLBACK, problem)
        self._record_result(f"the answer is invalid: {problem}")
        return _unavailable("the application that authorizes joins has sent an invalid answer")

    def _record_result(self, failure: str) -> None:
        if failure and not self._failure:
            log.warning("the application does not authorize joins: %s", failure, extra={"to": self.application_name})
        elif self._failure and not failure:
            log.info("the application authorizes joins again", extra={"to": self.application_name})
        self._failure, self._failed_at = failure, time.monotonic()

    async def close(self) -> None:
        await self._client.close()


def _unavailable(message: str) -> ProtocolError:
    return ProtocolError("unavailable", message, after_ms=RETRY_MS)
