"""Credentials of a node and its admission rules, from settings, an invitation, and later signed updates of an authority."""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Literal

from msgspec.structs import replace

from palaver.base.net.outgoing import is_loopback
from palaver.base.storage.disk_access import DiskAccess, DiskTimeoutError
from palaver.base.storage.disk_threads import DiskThreads
from palaver.base.storage.private_file import is_stored, write_private
from palaver.cluster.membership.identity import Credentials, IdentityStore
from palaver.cluster.membership.invitation import Invitation, MissingInvitation, invite_by_secret, read_invitation
from palaver.cluster.membership.notice import AuthorityKeysUpdate, NoticeError, read_notice
from palaver.cluster.membership.user_secret import loopback_cluster_secret
from palaver.core import KeyManager
from palaver.errors import SettingsError
from palaver.settings.groups import ClusterSettings

_log = logging.getLogger(__name__)

RENEWAL_FILE: Final = "invitation"
"""Name of the file in the state directory from which a start or a reload takes a newer ticket. The variables of a container
and the credentials of a systemd service cannot change while the node runs."""
USER_ONLY_FILE: Final = "user-only"
"""Name of an empty file beside the key of a node on loopback, which marks that its members all have the user's secret."""
MAX_PENDING_NOTICES: Final = 1_024
"""Maximum number of authority messages that are buffered because their signing key is not known yet. Enough for the ticket
renewals of a large cluster, and below 1 MiB."""
MAX_QUEUED_NOTICES: Final = 8_192
"""Maximum number of notices that wait for the disk. A change of keys sends one for each member."""


class NodeCredentialManager:
    """Holder of a node's key, admission ticket and trusted authorities.

    Signed updates from an authority are saved to disk before they take effect. `take` and `retry` therefore block, and a running
    node calls them through `run_on_thread`.
    """

    def __init__(self, settings: ClusterSettings, directory: Path | None, *, renews: bool = True) -> None:
        """Read the credentials of this node. Raises SettingsError if they are missing, expired or invalid.

        With `renews`, first store a newer ticket from RENEWAL_FILE. Without, the holder is only for inspection.
        """
        self._settings = settings
        self._pending_notices: deque[bytes] = deque(maxlen=MAX_PENDING_NOTICES)
        self._thread = DiskThreads(directory or "")
        self._queued = 0
        self._store = IdentityStore(directory) if directory is not None else None
        self.directory = None if self._store is None else self._store.directory
        uses_user_secret = renews and _is_open_on_loopback(settings)
        with DiskAccess(directory or ""):
            self._secret = loopback_cluster_secret() if uses_user_secret else settings.secret
            self.keys, stored = self._load_identity(settings.invitation)
            self.admits_ticketless = uses_user_secret and self._may_have_ticketless_members()
            """Whether the members may still run release 0.8, which shows no ticket on loopback. Any node is then admitted."""
            if uses_user_secret and not self.admits_ticketless:
                self.require_tickets()
        needs_ticket = settings.admission == "authorities" or bool(settings.invitation or self._secret)
        self.credentials: Credentials | None = stored if needs_ticket else None
        if needs_ticket and stored is None:
            raise SettingsError(
                "cluster.admission by authorities requires an invitation for the first start (cluster.invitation): "
                f"run `palaver cluster invite --key {self.keys.public_key.hex()}` on the machine of the authority"
            )
        if renews and self.credentials is not None and directory is not None:
            self._renew_from(directory.parent / RENEWAL_FILE)
        if self.credentials is not None and self.credentials.not_after < time.time():
            raise SettingsError(
                "the ticket of this node has expired: start the node with a new invitation from `palaver cluster "
                f"invite --key {self.keys.public_key.hex()}`, saved as the file `{RENEWAL_FILE}` in its state directory"
            )

    def _may_have_ticketless_members(self) -> bool:
        directory = self.directory
        return directory is not None and is_stored(directory / "view") and not is_stored(directory / USER_ONLY_FILE)

    def require_tickets(self) -> None:
        """End `admits_ticketless`, also for later processes. Blocks, and raises SettingsError if that cannot be stored."""
        self.admits_ticketless = False
        if self.directory is not None and not (self.directory / USER_ONLY_FILE).exists():
            write_private(self.directory / USER_ONLY_FILE, b"")

    @property
    def secret_advice(self) -> str:
        """Remedy for nodes that refuse each other's tickets, or an empty string if this node's ticket is not from a secret."""
        advice = "give all nodes the same cluster.secret"
        if self._secret and not self._settings.secret:
            return f"run all nodes as the same user with the same TMPDIR, or {advice}"
        return advice if self._secret else ""

    def _renew_from(self, file: Path) -> None:
        try:
            self.renew(read_invitation(f"file:{file}"))
        except MissingInvitation:
            pass
        except SettingsError as error:
            _log.warning("the ticket of this node is not renewed from %s: %s", file, error)

    def _load_identity(self, token: str) -> tuple[KeyManager, Credentials | None]:
        """Return the node's key pair and credentials, from the state directory and the invitation `token`, which may be empty."""
        if secret := self._secret:
            # These credentials are never stored, so that a changed secret takes effect at the next start.
            keys = KeyManager() if self._store is None else self._store.keys()
            return keys, Credentials.of(invite_by_secret(self._settings.name, secret, keys.public_key))
        if self._store is not None:
            if token and (invitation := self._store.invitation(token)) is not None:
                self._store.adopt(invitation)
            elif token:
                _log.info("the file of cluster.invitation is missing; this node uses the stored credentials")
            return self._store.keys(), self._store.credentials()
        if not token:
            return KeyManager(), None
        invitation = read_invitation(token)
        if not invitation.private_key:
            raise SettingsError("an invitation for a node with its own key needs a state directory with that key")
        return KeyManager(invitation.private_key), Credentials.of(invitation)

    @property
    def cluster(self) -> str:
        return self.credentials.cluster if self.credentials is not None else self._settings.name

    @property
    def seeds(self) -> tuple[str, ...]:
        """Addresses of the seed nodes in the invitation token with which this node joined the cluster."""
        return self.credentials.seeds if self.credentials is not None else ()

    @property
    def authorities(self) -> tuple[bytes, ...]:
        """Public keys of the cluster's authorities, which this node trusts to sign admission tickets, bans and key changes."""
        from_settings = tuple(bytes.fromhex(key) for key in self._settings.authorities)
        from_credentials = self.credentials.authorities if self.credentials is not None else ()
        return tuple(dict.fromkeys((*from_credentials, *from_settings)))

    @property
    def kind(self) -> Literal["open", "keys", "authorities"]:
        """Admission mode of the cluster."""
        if self.credentials is not None and not self.admits_ticketless:
            return "authorities"
        return "keys" if self._settings.admission == "keys" else "open"

    def admission(self) -> dict[str, Any]:
        """Return the admission arguments for ClusterDriver and its `set_admission`."""
        if self.credentials is not None:
            role = "administrators" if self.admits_ticketless else "authorities"
            return {role: list(self.authorities), "ticket": self.credentials.ticket}
        if self.kind == "keys":
            keys = [bytes.fromhex(key) for key in self._settings.keys]
            return {"allowed_keys": [*keys, self.keys.public_key], "administrators": list(self.authorities)}
        return {"administrators": list(self.authorities)} if self.authorities else {}

    def reconfigure(self, settings: ClusterSettings) -> None:
        """Apply new lists of keys and authorities after a reload of the settings."""
        if self._secret and settings.admission == "keys":  # the list replaces the user's secret
            self._secret, self.credentials = "", None
        self._settings = settings

    @property
    def is_storing(self) -> bool:
        return self._queued > 0

    def run_on_thread[T](self, store: Callable[[], T], apply: Callable[[T], None]) -> asyncio.Future[None]:
        """Call `store` on a thread, after all earlier calls, and then `apply` with its result on the event loop.

        The future gets the exception of either, or SettingsError if too many notices wait. Cancelling it stops nothing.
        """
        loop = asyncio.get_running_loop()
        outcome: asyncio.Future[None] = loop.create_future()

        def finish(stored: asyncio.Future[T]) -> None:
            self._queued -= 1
            try:
                apply(stored.result())
            except Exception as error:
                if not outcome.done():
                    outcome.set_exception(error)
            if not outcome.done():
                outcome.set_result(None)

        if self._queued >= MAX_QUEUED_NOTICES:
            outcome.set_exception(SettingsError("too many notices wait for the disk"))
        else:
            self._queued += 1
            self._thread.run(store).add_done_callback(finish)
        return outcome

    async def flush(self) -> None:
        """Wait until all queued notices are stored."""
        if self.is_storing:
            await self._thread.run(lambda: None)

    async def close(self) -> None:
        """Store the queued notices."""
        with suppress(DiskTimeoutError):  # the member must still stop, and its node reports the disk
            await self.flush()

    def take(self, payload: bytes) -> str:
        """Apply an authority's signed notice (new keys or a renewed ticket). Return what has changed for this node, or "".

        Raises NoticeError for an invalid notice, and SettingsError if the change cannot be saved; then it has no effect.
        """
        try:
            notice = read_notice(payload, self.authorities, self.cluster)
        except NoticeError:
            if payload not in self._pending_notices:
                self._pending_notices.append(payload)
            raise
        credentials = self.credentials
        if credentials is None or self._secret:
            return ""
        if isinstance(notice, AuthorityKeysUpdate):
            if notice.serial <= credentials.serial:
                return ""
            self._save(credentials.with_authorities(notice.keys, notice.serial))
            return f"authorities, set {notice.serial}"
        if credentials.worker_tickets.get(notice.public_key, notice.ticket) != notice.ticket:
            # Only stored for the next start of that worker, which may not run now.
            tickets = credentials.worker_tickets | {notice.public_key: notice.ticket}
            self._save(replace(credentials, worker_tickets=tickets))
        if notice.public_key != self.keys.public_key or notice.ticket == credentials.ticket:
            return ""
        self._save(replace(credentials, ticket=notice.ticket))
        return "ticket"

    def renew(self, invitation: Invitation) -> str:
        """Take this node's ticket from an invitation. Return what has changed, or "" if the credentials are as new already.

        Raises SettingsError if a running node cannot use the invitation, or if the change cannot be saved.
        """
        stored, key = self.credentials, self.keys.public_key
        if stored is None or self._secret:
            return ""
        ticket = invitation.ticket if invitation.public_key == key else invitation.worker_tickets.get(key)
        if ticket is None:
            raise SettingsError(
                "the invitation is for another node: invite the keys from `palaver cluster id --workers auto`"
            )
        if invitation.cluster != stored.cluster or stored.has_authority_of(invitation) is False:
            raise SettingsError(
                "the invitation has other authority keys, so check --authority; as cluster.invitation, it would take effect at a "
                "restart, and separate this node from members that do not trust those keys"
            )
        if (invitation.serial, invitation.not_after) <= (stored.serial, stored.not_after):
            return ""
        if invitation.not_after < time.time():
            raise SettingsError("the invitation has expired: request a new one (`palaver cluster invite`)")
        workers = stored.worker_tickets | invitation.worker_tickets if invitation.public_key == key else {}
        renewed = stored.with_authorities(invitation.authorities, invitation.serial)
        self._save(replace(renewed, ticket=ticket, worker_tickets=workers))
        return "ticket"

    def retry(self) -> list[str]:
        """Apply buffered authority updates whose signing key was unknown on arrival, and return descriptions of the changes.

        Must be called after each change, because gossip is unordered.
        """
        changed = []
        for payload in [self._pending_notices.popleft() for _ in range(len(self._pending_notices))]:
            with suppress(NoticeError):
                changed.append(self.take(payload))
        return [change for change in changed if change]

    def _save(self, credentials: Credentials) -> None:
        if self._store is not None:
            self._store.save(credentials)
        self.credentials = credentials


def _is_open_on_loopback(settings: ClusterSettings) -> bool:
    has_credentials = settings.admission != "open" or settings.invitation or settings.secret
    return not has_credentials and bool(settings.nats or is_loopback(settings.host))


def log_notice_error(outcome: asyncio.Future[None]) -> None:
    """Log why a notice from another member has had no effect."""
    error = outcome.exception()
    if isinstance(error, NoticeError):  # a key set is sent once per valid key, and this node may not know all of them
        _log.debug("ignored an invalid notice of an authority: %s", error)
    elif isinstance(error, SettingsError):
        _log.error("a notice of an authority cannot be stored: %s", error)
    elif error is not None:
        _log.error("a notice of an authority could not be applied", exc_info=error)
