"""Service that gets, renews and loads the gateway's certificate."""

import asyncio
import logging
import math
import os
import ssl
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from palaver.base.net.http_client import HttpClient, HttpResponse
from palaver.base.net.outgoing import RequestFailed
from palaver.base.storage.disk_access import accesses_disk
from palaver.base.storage.disk_threads import RECENT_SECONDS, PolledFile, on_disk
from palaver.base.storage.private_file import write_private
from palaver.base.tasks import cancel_and_wait, run_in_daemon_thread
from palaver.errors import SettingsError
from palaver.gateway import ClientGateway
from palaver.gateway.certificates.causes import (
    NO_RECORD,
    AuthorityError,
    explain_error,
    find_route_problems,
    resolve_records,
)
from palaver.gateway.certificates.schedule import DAY, HOUR, ORDER_SECONDS, OrderHistory, renewal_time
from palaver.gateway.certificates.store import CertificateStore, StoredCertificate
from palaver.gateway.client_hello import ACME_PROTOCOL
from palaver.settings import Settings, Worker
from palaver.settings.tls import format_time

if TYPE_CHECKING:
    from palaver.gateway.certificates.authority import AuthoritySession, Send

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 1.0
"""Interval at which the files and the wall clock are checked, in seconds. A long timer would be late after a suspend."""
REQUEST_SECONDS: Final = 30.0
MAX_RESPONSE_BYTES: Final = 256 * 1024
"""Maximum size of a response of the authority, in bytes. A chain takes about 4 KiB."""
RETRY_SECONDS: Final = (5.0, 300.0)
"""First and longest delay after a failure that no limit of the authority counts, such as a network outage, in seconds."""
RECORD_SECONDS: Final = 10.0
"""Interval at which a name without a record is resolved again, in seconds."""
RECORD_PATIENCE_SECONDS: Final = 1_800.0
"""Time after which a name without a record is ordered anyway, in seconds. The authority may see another zone than this host."""
ADVICE_SECONDS: Final = (60.0, 6 * HOUR, DAY)
"""Shortest, default and longest interval of requests for renewal information, in seconds (RFC 9773 § 4.3.2)."""
RECOVERY_SECONDS: Final = 6 * HOUR
"""Time for which the node asks for the result of a failed finalization before it risks a second certificate, in seconds."""

FileVersion = tuple[int, int, int] | None


class CertificateManager:
    """Owner of the certificate for acme.domain. `run` must run in a task once the gateway listens.

    A single node or the first worker orders. Every worker answers the challenge and loads the certificate, from shared files.
    """

    def __init__(self, settings: Settings, worker: Worker | None, gateway: ClientGateway) -> None:
        """Give the gateway the stored certificate, if there is one. Raise SettingsError without a state directory."""
        if not settings.node.state_dir:
            raise SettingsError("acme.domain requires node.state_dir, because authorities limit new certificates")
        state_dir = Path(settings.node.state_dir)
        self.domain = settings.acme.domain
        self.certificate: StoredCertificate | None = None
        """Certificate in the file. The gateway keeps its last one if the file is lost."""
        self.wall_clock: Callable[[], float] = time.time
        self._settings, self._gateway = settings, gateway
        self._store = CertificateStore(state_dir if worker is None else state_dir.parent, settings.acme)
        self._store.check_formats()
        self.is_ordering_process = worker is None or worker.is_first
        self._history = OrderHistory()
        self._local_problem = ""
        """Cause of a failure that could not be stored in the history."""
        self._logged_problem = ""
        self._unsaved: bytes | None = None
        """Content of the certificate's file between the issuance and a successful write."""
        self._skips_back_off = True
        self._versions: dict[Path, FileVersion] = {}
        self._challenge: tuple[FileVersion, ssl.SSLContext | None] = None, None
        self._suggested_renewal: float | None = None
        self._has_certificate = asyncio.Event()
        # The next three are times of the monotonic clock.
        self._retry_at = self._ask_advice_at = -math.inf
        self._no_record_since: float | None = None
        self._retry_seconds = RETRY_SECONDS[0]
        files = self._store.certificate_file, self._store.history_file, self._store.challenge_file
        self._polled = {file: PolledFile(file, partial(_file_version, file), _file_version(file)) for file in files}
        gateway.expect_certificate(self._prepare_handshake)
        with suppress(SettingsError):  # `run` reports the error
            self._load_changed_files()

    async def wait_for_certificate(self) -> None:
        """Return as soon as the gateway serves an unexpired certificate from the authority in the settings."""
        await self._has_certificate.wait()

    def take_over_orders(self) -> None:
        """Order the certificates in place of a first worker that has ended."""
        self.is_ordering_process = True

    def retry_now(self) -> None:
        """Repeat a failed order as soon as the limits of the authority allow, because the operator may have removed the cause."""
        self._skips_back_off, self._retry_at = True, -math.inf

    @property
    def problem(self) -> str:
        """Reason why the certificate is missing or not renewed, with the time of the next order. Empty if nothing has failed."""
        now, history = self.wall_clock(), self._history
        problem = self._local_problem or history.problem
        if problem and (next_order := history.next_order_time()) > now:
            problem += f"; the next attempt is at {format_time(next_order)}"
            if history.without_back_off().next_order_time() <= now:
                problem += ", or at once after a reload (systemctl reload, or SIGHUP) or a restart"
        return problem

    async def run(self) -> None:
        """Keep the certificate current until cancelled."""
        await self._remove_challenge()
        while True:
            try:
                await self._check()
            except Exception as error:  # the node must outlive every failure
                self._delay_retry()
                is_expected = isinstance(error, SettingsError)
                problem = str(error) if is_expected else f"unexpected error: {error!r}"
                if problem != self._local_problem:
                    log.error("cannot get a certificate for %s: %s", self.domain, problem, exc_info=not is_expected)
                self._local_problem = problem
            await asyncio.sleep(CHECK_SECONDS)

    async def _check(self) -> None:
        if self._unsaved is not None:
            await self._save_certificate(self._unsaved)
        self._load_changed_files()
        if not self.is_ordering_process:
            self._local_problem = ""
            return
        if time.monotonic() < self._retry_at:
            return
        if time.monotonic() >= self._ask_advice_at and self.wall_clock() >= self._history.pause.end:
            await self._ask_for_advice()
        now = self.wall_clock()
        if not self._is_due(now):
            self._local_problem = ""
            await self._record(replace(self._history, problem=""))
            return
        history = self._history.without_back_off() if self._skips_back_off else self._history
        self._skips_back_off = False
        await self._record(history.clamp(now))
        current = self._current_certificate()
        if now >= self._history.next_order_time(current.validity.seconds if current else 0.0):
            await self._attempt_order()

    def _current_certificate(self) -> StoredCertificate | None:
        """Return the certificate unless it is from another authority. Such a one is only served until its successor arrives."""
        return self.certificate if self.certificate is not None and self.certificate.is_from_directory else None

    def _is_due(self, now: float) -> bool:
        current = self._current_certificate()
        return current is None or now >= renewal_time(current.validity, self._suggested_renewal)

    # --- files ---

    def _load_changed_files(self) -> None:
        """Load the files that have changed. Raises SettingsError."""
        store = self._store
        for file, load in ((store.certificate_file, self._load_certificate), (store.history_file, self._load_history)):
            if (version := self._polled[file].poll()) != self._versions.get(file):
                load()
                self._versions[file] = version

    def _load_history(self) -> None:
        self._history = self._store.read_history()

    def _load_certificate(self) -> None:
        certificate = self._store.read_certificate()
        if certificate is not None:
            self._gateway.use_certificate(str(self._store.certificate_file))
            if certificate.is_from_directory and certificate.validity.end > self.wall_clock():
                self._has_certificate.set()
        self.certificate, self._suggested_renewal, self._ask_advice_at = certificate, None, -math.inf

    async def _record(self, history: OrderHistory) -> None:
        """Store the history. Raises SettingsError, so that nothing is ordered that a restart would forget."""
        if history != self._history:
            await on_disk(self._store.history_file, self._store.write_history, history)
            self._history = history
            self._versions[self._store.history_file] = self._polled[self._store.history_file].poll()

    async def _save_certificate(self, content: bytes) -> None:
        self._unsaved = content
        await on_disk(self._store.certificate_file, self._store.write_certificate, content)
        self._unsaved = None
        await on_disk(self._store.order_file, self._store.remove_order)
        self._load_changed_files()
        self._history = replace(self._history, problem="")  # the health report must not wait for the disk
        validity = self._store.parse_certificate(content).validity
        log.info("got a certificate for %s, valid until %s", self.domain, format_time(validity.end))
        self._local_problem, self._retry_seconds = "", RETRY_SECONDS[0]
        await self._record(self._history.with_success(self.wall_clock()))

    async def _remove_challenge(self) -> None:
        if self.is_ordering_process:
            with suppress(OSError):
                await on_disk(self._store.challenge_file, self._store.challenge_file.unlink)

    def _prepare_handshake(self) -> ssl.SSLContext | None:
        """Return the TLS context of the pending challenge, or None. Called for each new socket, so that no worker is late."""
        if not self._has_certificate.is_set() and not self.is_ordering_process:
            with suppress(SettingsError):  # `run` reports the error
                self._load_changed_files()
        version = self._polled[self._store.challenge_file].recent()
        if version is None:
            return None
        if version != self._challenge[0]:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.set_alpn_protocols([ACME_PROTOCOL.decode()])
            try:
                context.load_cert_chain(self._store.challenge_file, password="")
            except OSError:  # the challenge has just ended
                return None
            self._challenge = version, context
        return self._challenge[1]

    # --- requests to the authority ---

    async def _ask_for_advice(self) -> None:
        if (current := self._current_certificate()) is None:
            return
        shortest, seconds, longest = ADVICE_SECONDS
        try:
            async with self._open_session() as session:
                self._suggested_renewal, seconds = await run_in_daemon_thread(session.suggest_renewal, current.pem)
        except AuthorityError as error:
            log.info("the certificate authority gives no renewal information: %s", error)
        self._ask_advice_at = time.monotonic() + min(max(seconds, shortest), longest)

    async def _attempt_order(self) -> None:
        records = await resolve_records(self._settings.acme.ascii_domain)
        if self._waits_for_record(records):
            self._retry_at = time.monotonic() + RECORD_SECONDS
            await self._report(self._history, NO_RECORD.format(domain=self.domain))
            return
        route_problems = list(find_route_problems(self._settings, self._gateway.address, records or ()))
        notes = {"notes": route_problems} if route_problems else {}
        self._logged_problem = ""
        log.info("ordering a certificate for %s", self.domain, extra=notes)
        try:
            async with self._open_session() as session:
                content = self._store.encode_certificate(await self._order(session))
        except AuthorityError as error:
            self._delay_retry()
            history = (
                self._history.with_pause(self.wall_clock(), error.retry_after) if error.retry_after else self._history
            )
            await self._report(history, explain_error(error, self.domain, route_problems))
        else:
            await self._save_certificate(content)

    def _waits_for_record(self, records: tuple[str, ...] | None) -> bool:
        if records == ():
            if self._no_record_since is None:
                self._no_record_since = time.monotonic()
            if time.monotonic() - self._no_record_since < RECORD_PATIENCE_SECONDS:
                return True
        self._no_record_since = None
        return False

    def _delay_retry(self) -> None:
        self._retry_at = max(self._retry_at, time.monotonic() + self._retry_seconds)
        self._retry_seconds = min(2 * self._retry_seconds, RETRY_SECONDS[1])

    async def _report(self, history: OrderHistory, problem: str) -> None:
        is_new = problem != self._logged_problem
        history = replace(history, problem=problem)
        try:
            await self._record(history)
        finally:
            self._history = history  # the authority's pause also holds if the disk is full
        self._local_problem, self._logged_problem = "", problem
        if is_new:
            log.warning("cannot get a certificate for %s: %s", self.domain, self.problem)

    async def _order(self, session: AuthoritySession) -> bytes:
        """Return the private key and the chain of a new certificate. Raises AuthorityError and SettingsError."""
        store, current = self._store, self._current_certificate()
        try:
            await run_in_daemon_thread(
                session.register, await on_disk(store.account_file, store.load_or_create_account_key)
            )
        except AuthorityError as error:
            if error.kind != "unauthorized":
                raise
            raise AuthorityError(
                f"the account is refused: delete {store.account_file} for a new one ({error})"
            ) from error
        is_recent = self.wall_clock() < max(self._history.failures, default=0) + RECOVERY_SECONDS
        pending = await on_disk(store.order_file, store.read_order) if is_recent else None
        if pending is not None and (found := await run_in_daemon_thread(session.recover, pending)):
            return found
        store.remove_order()
        await self._record(self._history.with_order(self.wall_clock()))
        challenge = await run_in_daemon_thread(session.create_order, current.pem if current else None)
        if challenge is not None:
            try:
                await on_disk(store.challenge_file, write_private, store.challenge_file, challenge)
                await asyncio.sleep(RECENT_SECONDS)  # until every worker sees the file
                await run_in_daemon_thread(session.validate)
            finally:
                await self._remove_challenge()
        await on_disk(store.order_file, store.write_order, session.pending_order)
        return await run_in_daemon_thread(session.finalize)

    @asynccontextmanager
    async def _open_session(self) -> AsyncIterator[AuthoritySession]:
        """Yield a session whose requests run on this event loop, and fail after the block, so that its threads end."""
        loop, http = asyncio.get_running_loop(), HttpClient()
        requests: set[asyncio.Task[object] | None] = set()
        is_open = True

        async def request(url: str, headers: Mapping[str, str], body: bytes | None) -> HttpResponse:
            if not is_open:
                raise RequestFailed("the order has ended")
            requests.add(asyncio.current_task())
            response = await http.request(url, headers, body, seconds=REQUEST_SECONDS, max_bytes=MAX_RESPONSE_BYTES)
            if len(response.body) > MAX_RESPONSE_BYTES:
                raise RequestFailed(f"the response is larger than {MAX_RESPONSE_BYTES} bytes")
            return response

        def send(url: str, headers: Mapping[str, str], body: bytes | None) -> HttpResponse:
            if not is_open:
                raise RequestFailed("the order has ended")
            return asyncio.run_coroutine_threadsafe(request(url, headers, body), loop).result(2 * REQUEST_SECONDS)

        try:
            async with asyncio.timeout(ORDER_SECONDS):
                yield await run_in_daemon_thread(self._create_session, send)
        except TimeoutError:
            raise AuthorityError(f"no result within {ORDER_SECONDS:g} s") from None
        finally:
            is_open = False
            await cancel_and_wait(*requests)
            await http.close()

    def _create_session(self, send: Send) -> AuthoritySession:
        from palaver.gateway.certificates.authority import AuthoritySession  # the import would stall the event loop

        return AuthoritySession(self._settings.acme, send)


@accesses_disk
def _file_version(file: Path) -> FileVersion:
    """Return a value that changes when a file is replaced or edited, or None if the file is missing."""
    try:
        status = os.stat(file)
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns, status.st_size
