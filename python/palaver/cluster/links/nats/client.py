"""Connection to one of several NATS servers, with reconnects and timeouts.

Connections are not shared. Each has a new client object, because the library would hide that messages were lost in between.
"""

import asyncio
import logging
import random
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from importlib.util import find_spec
from itertools import cycle
from typing import TYPE_CHECKING, Final

from palaver.base.forks import parent_only
from palaver.base.net.outgoing import create_trust, default_trust
from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.disk_threads import read_disk
from palaver.errors import PalaverError, StartError
from palaver.settings.nats import NatsConnectionSettings, NatsServer, is_credentials, parse_servers
from palaver.settings.tls import read_pem

if TYPE_CHECKING:
    from nats.aio.client import Client

log = logging.getLogger("palaver.nats_client")  # operators may filter on this name

CONNECT_SECONDS: Final = 2
"""Timeout for each step of connecting, in seconds."""
PING_SECONDS: Final = 10
"""Interval of pings, in seconds. The connection counts as lost after three unanswered pings."""
CLOSE_SECONDS: Final = 1.0
"""Timeout for closing, in seconds. The client library first sends pending data, which a hanging server does not accept."""
CLOSED_CHECK_SECONDS: Final = 0.5
"""Interval of checks whether the library has closed a connection without notification, in seconds."""
MIN_BACKOFF_SECONDS: Final = 0.05
MAX_BACKOFF_SECONDS: Final = 2.0
"""Maximum delay between connection attempts, in seconds. The delay starts at MIN_BACKOFF_SECONDS and doubles each time."""

CLOSED: Final = "the server has closed the connection"

ConnectionEnd = asyncio.Future[None]
"""Future that fails with NatsConnectionError when a connection to NATS ends. It never has a result."""


class NatsConnectionError(PalaverError):
    """A connection to a NATS server has failed or ended. The message is the reason."""


def require_client(group: str, access: NatsConnectionSettings) -> None:
    """Raise StartError if the client library that these settings need is not installed."""
    for name in ("nats", *(["nkeys"] if access.nats_credentials else [])):
        if find_spec(name) is None:
            raise StartError(
                f"{group}.nats is set, but the client for NATS is not installed: pip install 'palaver-rtc[nats]', "
                f"or leave {group}.nats empty (No module named '{name}')"
            )


async def stay_connected(
    access: NatsConnectionSettings,
    name: str,
    use_connection: Callable[[Client, ConnectionEnd], Awaitable[None]],
    on_failure: Callable[[NatsServer, str], None],
) -> None:
    """Keep a connection to one of the NATS servers until cancelled, reconnecting with backoff. `name` is the client's name.

    `use_connection` must return or raise when the connection ends. `on_failure` gets the reason after each failure.
    """
    from nats import errors
    from nats.aio.client import Client

    servers = parse_servers(access.nats)
    random.shuffle(servers)
    backoff, loop, task = MIN_BACKOFF_SECONDS, asyncio.get_running_loop(), asyncio.current_task()
    for server in cycle(servers):
        started_at = loop.time()
        client, connection_end = Client(), loop.create_future()
        try:
            await _connect(client, access, server, name, connection_end)
            watcher = asyncio.create_task(_detect_silent_close(client, connection_end), name="nats watch")
            try:
                await use_connection(client, connection_end)
            finally:
                watcher.cancel()
        except Exception as error:  # the next attempt may succeed
            if not isinstance(error, (OSError, errors.Error, PalaverError)):
                log.exception("a connection to NATS has failed")
            on_failure(server, str(error) or type(error).__name__)
        finally:
            connection_end.cancel()
            with suppress(asyncio.CancelledError, NatsConnectionError):
                connection_end.result()  # prevents asyncio's warning about an exception that was never retrieved
            await _close(client)
        if task is not None and task.cancelling():  # the client library can suppress a cancellation
            raise asyncio.CancelledError
        if loop.time() - started_at > MAX_BACKOFF_SECONDS:
            backoff = MIN_BACKOFF_SECONDS
        await asyncio.sleep(backoff * random.uniform(0.5, 1.0))
        backoff = min(2 * backoff, MAX_BACKOFF_SECONDS)


async def _connect(
    client: Client, access: NatsConnectionSettings, server: NatsServer, name: str, connection_end: ConnectionEnd
) -> None:
    """Connect to one server, with the library's own reconnects disabled."""
    from nats import errors
    from nats.aio.client import RawCredentials

    file, authority = access.nats_credentials, access.nats_ca
    credentials = None if not file else RawCredentials(await read_disk(file, _read_credentials, file))
    tls_context = None
    if authority or server.url.startswith("tls:"):
        tls_context = await read_disk(authority, _tls_context, authority)

    async def on_error(error: Exception) -> None:
        """Handle an asynchronous error of the library. After a "slow consumer" error, messages have been lost."""
        if not isinstance(error, (OSError, errors.Error)):
            log.error("a message over NATS could not be handled", exc_info=error)
        refused = "the server refuses a subject: " if "permissions violation" in str(error) else ""
        end_connection(connection_end, refused + (str(error) or type(error).__name__))

    async def on_closed() -> None:
        end_connection(connection_end, CLOSED)

    try:
        await client.connect(
            [server.url],
            name=name,
            user=server.user,
            password=server.password,
            token=server.token,
            user_credentials=credentials,
            tls=tls_context,
            connect_timeout=CONNECT_SECONDS,
            ping_interval=PING_SECONDS,
            allow_reconnect=False,
            max_reconnect_attempts=1,
            reconnect_time_wait=0,
            error_cb=on_error,
            closed_cb=on_closed,
        )
    except errors.NoServersError:
        if connection_end.done():
            connection_end.result()  # raises the actual reason
        raise
    writer = getattr(client._transport, "_io_writer", None)  # the library has no public way to its socket
    if writer is not None and (connection := writer.get_extra_info("socket")) is not None:
        parent_only(connection)


async def _detect_silent_close(client: Client, connection_end: ConnectionEnd) -> None:
    """Fail `connection_end` if the library closes the connection without a callback, as after a reset during a write."""
    while True:
        await asyncio.sleep(CLOSED_CHECK_SECONDS)
        if client.is_closed:
            return end_connection(connection_end, CLOSED)


def end_connection(connection_end: ConnectionEnd, reason: str) -> None:
    if not connection_end.done():
        connection_end.set_exception(NatsConnectionError(reason))


async def _close(client: Client) -> None:
    from nats import errors

    try:
        async with asyncio.timeout(CLOSE_SECONDS):
            await client.close()
    except (OSError, errors.Error) as error:  # includes TimeoutError
        log.debug("a connection to NATS was not closed properly: %s", error)


def _tls_context(authority: str) -> ssl.SSLContext:
    """Return a TLS context that trusts this authority only, or the system's authorities without a file."""
    if not authority:
        return default_trust()
    with DiskAccess(authority):
        return create_trust(cafile=authority)


def _read_credentials(file: str) -> str:
    """Return the content of a credentials file without spaces and carriage returns, which the library rejects."""
    text = read_pem(file).decode("utf-8-sig", "replace")
    if not is_credentials(text):
        raise NatsConnectionError(f"{file!r} is not a credentials file of NATS")
    return "\n".join(map(str.strip, text.splitlines()))
