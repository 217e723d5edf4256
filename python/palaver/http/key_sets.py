"""JSON Web Key Sets of auth.jwks, read repeatedly from files and URLs."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

from palaver.auth.keys import Keys, VerificationKey, read_key_set
from palaver.base.net.http_client import HttpClient
from palaver.base.net.outgoing import RequestFailed
from palaver.base.storage.disk_threads import read_disk
from palaver.base.tasks import cancel_and_wait
from palaver.errors import SettingsError
from palaver.settings import AuthSettings
from palaver.settings.addresses import redacted_source
from palaver.settings.keys import decode

MAX_KEY_SET_BYTES: Final = 256 * 1024
"""Maximum size of a key set, in bytes. A 4096-bit RSA key takes 1 KiB, with certificates 10 KiB."""
FETCH_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 10.0
"""Delay before a key set that could not be read is tried again, in seconds, unless auth.jwks_seconds is shorter."""
MIN_REFRESH_SECONDS: Final = 5.0
"""Minimum interval between reads for unknown key ids, in seconds. Limits the requests that forged tokens can cause."""

MAX_EXPLAINED_KEYS: Final = 3
"""Maximum number of unusable keys per set that a log message explains."""

_log = logging.getLogger(__name__)


class KeySets:
    """Periodic reader of the JSON Web Key Sets in auth.jwks. Passes the keys of all sets to `trust` after each refresh.

    If a set cannot be read, its previous keys remain valid. The sets are read by `start`, every auth.jwks_seconds, by
    `configure`, and by `refresh_for_unknown_key`. Call `close` at the end.
    """

    def __init__(self, settings: AuthSettings) -> None:
        self._settings = settings
        self._trust: Callable[[Keys], None] = lambda keys: None
        self._sets: dict[str, Keys] = {}
        self.read_failures: dict[str, str] = {}
        """Reason why a key set could not be read in the last refresh, by file name or URL."""
        self._unusable_sets: dict[str, str] = {}
        self._task: asyncio.Task[None] | None = None
        self._refresh_lock = asyncio.Lock()
        self._unknown_key_task: asyncio.Task[None] | None = None
        self._next_refresh_at = 0.0

    @property
    def unusable(self) -> list[str]:
        """Error messages for the JSON Web Key Sets that were read but contain no usable key."""
        return [*self._unusable_sets.values()]

    async def start(self, trust: Callable[[Keys], None] = lambda keys: None) -> None:
        """Read all sets. Raises SettingsError if a file is unusable. A URL may fail, because it can become available later."""
        self._trust = trust
        await self.refresh()
        for source, reason in self.read_failures.items():
            if not _is_url(source):
                raise _settings_error(source, reason)
        self._task = asyncio.create_task(self._refresh_regularly(), name="key sets")

    async def check(self, settings: AuthSettings) -> None:
        """Raise SettingsError if reloaded settings add a key set that cannot be read."""
        for source in settings.jwks:
            if source not in self._settings.jwks and isinstance(keys := await self._read(source), str):
                raise _settings_error(source, keys)

    async def configure(self, settings: AuthSettings) -> None:
        """Apply new settings and read all sets."""
        self._settings = settings
        await self.refresh()

    async def refresh(self) -> None:
        async with self._refresh_lock:
            sources = self._settings.jwks
            found = await asyncio.gather(*map(self._read, sources))
            self.read_failures = {}
            for source, keys in zip(sources, found, strict=True):
                if isinstance(keys, str):
                    self.read_failures[source] = keys
                else:
                    self._sets[source] = keys
            self._sets = {source: self._sets[source] for source in sources if source in self._sets}
            self._unusable_sets = {source: text for source, text in self._unusable_sets.items() if source in sources}
            all_keys: dict[str, VerificationKey] = {}
            # If several sets contain the same key id, the first source has priority.
            for keys in reversed(self._sets.values()):
                all_keys |= keys
            self._trust(all_keys)

    def refresh_for_unknown_key(self) -> Awaitable[None] | None:
        """Read all sets because a token has an unknown key id.

        Concurrent callers share one read. Returns None within MIN_REFRESH_SECONDS of the previous read.
        """
        if self._unknown_key_task is None or self._unknown_key_task.done():
            now = asyncio.get_running_loop().time()
            if now < self._next_refresh_at or not self._settings.jwks:
                return None
            self._next_refresh_at = now + MIN_REFRESH_SECONDS
            self._unknown_key_task = asyncio.create_task(self._refresh_or_log(), name="key sets, asked for")
        return asyncio.shield(self._unknown_key_task)

    async def close(self) -> None:
        tasks = self._task, self._unknown_key_task
        self._task = self._unknown_key_task = None
        await cancel_and_wait(*tasks)

    async def _refresh_regularly(self) -> None:
        while True:
            interval = self._settings.jwks_seconds
            await asyncio.sleep(min(interval, RETRY_SECONDS) if self.read_failures else interval)
            await self._refresh_or_log()

    async def _refresh_or_log(self) -> None:
        try:
            await self.refresh()
        except Exception:
            _log.exception("the key sets could not be refreshed")

    async def _read(self, source: str) -> Keys | str:
        """Return the keys of a set, or the reason why it cannot be read."""
        redacted = redacted_source(source)
        try:
            document = await (_fetch(source) if _is_url(source) else read_disk(source, _read_file, source))
            found = read_key_set(decode(document).encode())
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or str(error) or type(error).__name__
            _log.warning("a key set could not be refreshed and keeps its previous keys: %s %s", redacted, reason)
            return reason
        self._unusable_sets.pop(source, None)
        if not found.keys:
            self._unusable_sets[source] = _describe_unusable(redacted, found.unusable)
            _log.warning(self._unusable_sets[source])
        return found.keys


def _describe_unusable(source: str, reasons: Sequence[str]) -> str:
    explained = [*reasons[:MAX_EXPLAINED_KEYS]]
    if len(reasons) > MAX_EXPLAINED_KEYS:
        explained.append(f"{len(reasons) - MAX_EXPLAINED_KEYS} more")
    return f"a key set contains no usable key: {source} ({'; '.join(explained) or 'the set is empty'})"


def _settings_error(source: str, reason: str) -> SettingsError:
    return SettingsError(f"auth.jwks: {redacted_source(source)} cannot be used: {reason}")


def _is_url(source: str) -> bool:
    return source.startswith(("http://", "https://"))


def _read_file(name: str) -> bytes:
    with Path(name).open("rb") as file:
        document = file.read(MAX_KEY_SET_BYTES + 1)
    if len(document) > MAX_KEY_SET_BYTES:
        raise ValueError(f"is larger than {MAX_KEY_SET_BYTES} bytes")
    return document


async def _fetch(url: str) -> bytes:
    """Download a key set. Raises ValueError. Redirects are not followed: the settings must contain the final URL."""
    client, headers = HttpClient(), {"Accept": "application/json"}
    try:
        response = await client.request(url, headers, seconds=FETCH_SECONDS, max_bytes=MAX_KEY_SET_BYTES)
    except RequestFailed as error:
        raise ValueError(f"cannot be fetched: {error}") from error
    finally:
        await client.close()
    if response.status != 200:
        raise ValueError(f"was answered with {response.status_text}")
    if len(response.body) > MAX_KEY_SET_BYTES:
        raise ValueError(f"is larger than {MAX_KEY_SET_BYTES} bytes")
    return response.body
