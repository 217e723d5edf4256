"""Reload of a running node's settings, on request and when files with certificates or secrets change.

The second case is for containers, where nobody sends SIGHUP and Kubernetes replaces the files of secrets.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from palaver.base.storage.disk_access import accesses_disk
from palaver.base.storage.disk_threads import THREADS_PER_PATH, DiskThreads
from palaver.cluster.membership.credential_keeper import RENEWAL_FILE
from palaver.cluster.membership.identity import check_invitation
from palaver.cluster.membership.invitation import MissingInvitation, read_invitation
from palaver.errors import PalaverError, SettingsError
from palaver.observe.logs import configure as configure_logs
from palaver.settings import Settings, Source, reloaded, remarks
from palaver.settings.sources import CREDENTIALS_VARIABLE, credentials
from palaver.settings.workers import Worker, machine_directory

if TYPE_CHECKING:
    from palaver.http import SidePortHttpServer
    from palaver.node.wiring import NodeParts

log = logging.getLogger(__name__)

ReloadContext = Callable[[], AbstractContextManager[object]]
"""Function that returns the context manager in which each reload runs, for example to notify systemd."""

CHECK_SECONDS: Final = 20.0
"""Interval at which settings, secrets and certificates are checked for changes, in seconds. A check takes 0.5 ms, or 20 ms
after a change."""


class SettingsReloader:
    """Service that applies changed settings to a running node. `run` must run in a task; `reload` can be called at any time."""

    def __init__(self, node: NodeParts, side_port: SidePortHttpServer, source: Callable[[], Settings] | None) -> None:
        """`source` loads settings in a thread or raises SettingsError. The files of a `Source` are watched for changes."""
        self.problem = ""
        """Reason why the stored settings are unusable for a reload or the next start. Empty if they are valid."""
        self._node, self._side_port = node, side_port
        self._source = source
        self._threads = DiskThreads(
            next(iter(source.files), "") if isinstance(source, Source) else "", THREADS_PER_PATH
        )
        self._secret_files = self._find_secret_files()
        """Files that the settings in use name as file:PATH. An edited settings file changes this list only at a reload."""
        self._files = (*_secrets(self._secret_files), *_certificates(node.live.tree))
        """Contents of the secret and certificate files that are currently in use."""
        self._last_contents: object = None
        """Contents of the settings, secret and certificate files at the last check."""
        self._has_failed = False
        """Whether a requested reload has failed."""
        self._rejected: Settings | None = None
        """Settings that the cluster membership has rejected. They are not tried again, because the result would be the same."""

    @property
    def has_source(self) -> bool:
        return self._source is not None

    async def run(self, requested: asyncio.Event, reload_in: ReloadContext) -> None:
        """Reload inside `reload_in()` whenever `requested` is set or `needs_reload` returns True."""
        while True:
            try:
                async with asyncio.timeout(None if self._source is None else CHECK_SECONDS):
                    await requested.wait()
            except TimeoutError:
                if not await self.needs_reload():
                    continue
            requested.clear()
            with reload_in():
                await self.reload()

    async def needs_reload(self) -> bool:
        """Return whether to reload: a certificate or secret has changed, or invalid settings were corrected.

        A new certificate without its new key, or the reverse, is not loaded until both match.
        """
        assert self._source is not None, "only a node with a source of settings checks for changes"
        try:
            files, contents = await self._threads.read(self._read_files)
            # Reading the settings blocks the event loop for some milliseconds.
            if contents == self._last_contents and not self.problem:
                return False
            self._last_contents = contents
            new = await self._read_settings(self._source)
            if new == self._rejected:
                return False
            await self._prepare(reloaded(self._node.live.tree, new).settings)
            self.problem = await self._threads.read(_next_start_problem, new, self._node.runtime.worker)
        except (PalaverError, OSError) as error:  # a directory can be replaced while it is read
            self.problem = _in_one_line(error)
            return False
        return self._has_failed or files != self._files

    async def _read_settings(self, source: Callable[[], Settings]) -> Settings:
        # The function of a program may wait for anything, and not only for a disk.
        return await (self._threads.read(source) if isinstance(source, Source) else asyncio.to_thread(source))

    def _find_secret_files(self) -> tuple[Path, ...]:
        return tuple(self._source.secret_files()) if isinstance(self._source, Source) else ()

    def _read_files(self) -> tuple[object, object]:
        """Return file contents for detecting changes: the secrets and certificates, and these plus the settings files."""
        files = (*_secrets(self._secret_files), *_certificates(self._node.live.tree))
        config_files = self._source.files if isinstance(self._source, Source) else ()
        return files, (files, [_content(file) for file in config_files])

    async def reload(self) -> bool:
        """Apply the settings that can change at runtime. See `SignalingNode.reload`."""
        before, self._rejected = self._node.live.tree, None
        if self._source is None:
            log.warning("this node has no source from which to reload its settings")
            return False
        try:
            secret_files = await self._threads.read(self._find_secret_files)
            secrets = await self._threads.read(_secrets, secret_files)
            new = await self._read_settings(self._source)
            settings, changed, need_restart = reloaded(before, new)
            files = (*secrets, *await self._threads.read(_certificates, settings))
            changes = await self._prepare(settings)
            self._rejected = new
            if self._node.cluster is not None and settings.cluster != before.cluster:
                self._node.cluster.reconfigure(settings.cluster)  # the last step that can fail
        except (PalaverError, OSError) as error:
            self.problem, self._has_failed = _in_one_line(error), True
            log.error("the settings were not reloaded, and the previous ones stay in effect: %s", self.problem)
            return False
        for change in changes:
            change()
        if settings.log != before.log:
            configure_logs(settings.log)
        self._node.live.replace(settings)
        if settings.media.advertise != before.media.advertise:
            self._node.media.address_watcher.announce()
        if self._node.clients.certificates is not None:
            self._node.clients.certificates.retry_now()
        self._secret_files, self._files = secret_files, files
        self.problem, self._rejected, self._has_failed = "", None, False
        await self._node.signaling.key_sets.configure(settings.auth)
        if await self._renew_ticket(new.cluster.invitation):
            need_restart = tuple(path for path in need_restart if path != "cluster.invitation")
        if settings.node.state_dir:
            await self._renew_ticket(f"file:{machine_directory(settings, self._node.runtime.worker) / RENEWAL_FILE}")
        log.info("settings reloaded", extra={"changed": changed})
        self.log_warnings()
        if need_restart:
            log.warning("these settings only take effect after a restart: %s", ", ".join(need_restart))
        return True

    async def _renew_ticket(self, invitation: str) -> bool:
        """Take the ticket of an invitation if that ticket is newer. Return whether the invitation is usable."""
        cluster, worker = self._node.cluster, self._node.runtime.worker
        if not invitation or cluster is None or cluster.keeper.credentials is None or (worker and worker.invitation):
            return False
        try:
            await cluster.renew(await asyncio.to_thread(read_invitation, invitation))
        except MissingInvitation:
            return False
        except SettingsError as error:
            log.error("the ticket of this node is not renewed: %s", error)
            return False
        return True

    async def _prepare(self, settings: Settings) -> list[Callable[[], None]]:
        """Return functions that apply these settings and cannot fail. Raises PalaverError if the settings are invalid."""
        self._node.signaling.join_authorizer.check(settings.auth)
        await self._node.signaling.key_sets.check(settings.auth)
        return [
            self._node.plane.prepare(settings),
            self._node.gateway.prepare(
                settings.gateway,
                token_in_query=settings.auth.token_in_query,
                anonymous_origins=settings.anonymous.origins,
            ),
            self._side_port.prepare(settings.http),
        ]

    def log_warnings(self) -> None:
        """Log warnings about the settings and all health issues."""
        for remark in remarks(self._node.live.tree):
            log.warning("settings: %s", remark)
        self._node.runtime.health.log_issues(anew=True)


def _next_start_problem(settings: Settings, worker: Worker | None) -> str:
    """Return why a restart with these settings would fail although a reload succeeds, or an empty string."""
    if not settings.node.state_dir or (worker is not None and worker.invitation):
        return ""
    try:
        check_invitation(settings, machine_directory(settings, worker))
    except SettingsError as error:
        return f"cluster.invitation: {error}"
    return ""


def _secrets(files: tuple[Path, ...]) -> tuple[object, ...]:
    """Return the content of `files`, and of the files with settings in systemd's $CREDENTIALS_DIRECTORY."""
    directory = os.environ.get(CREDENTIALS_VARIABLE)
    credential_files = tuple(credentials(Path(directory), Settings.__struct_fields__)) if directory else ()
    return (*map(_content, files), *credential_files)


def _certificates(settings: Settings) -> tuple[object, ...]:
    """Return the content of the TLS certificate files of the WebSocket gateway and the HTTP port, for detecting changes."""
    names = (name for group in (settings.gateway, settings.http) for name in (group.tls_certificate, group.tls_key))
    return tuple(_content(Path(name)) for name in names if name)


@accesses_disk
def _content(file: Path) -> bytes:
    try:
        return file.read_bytes() if file.is_file() else b""  # a pipe or a device may never end
    except OSError:
        return b""


def _in_one_line(error: Exception) -> str:
    return "; ".join(str(error).splitlines())
