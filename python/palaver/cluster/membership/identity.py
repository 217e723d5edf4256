"""Key and credentials of a node, stored in `<state directory>/cluster`."""

import logging
import socket
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.base.storage.documents import check_document, with_version
from palaver.base.storage.private_file import is_stored, read_private, write_private
from palaver.cluster.membership.invitation import Invitation, MissingInvitation, derive_worker_keys, read_invitation
from palaver.core import KeyManager
from palaver.core.credentials import IDENTITY_FILE as IDENTITY_FILE
from palaver.core.credentials import load_or_create_keys, save_keys
from palaver.errors import SettingsError
from palaver.settings.groups import ClusterSettings, Settings
from palaver.settings.keys import CREDENTIALS as CREDENTIALS_PATH
from palaver.settings.keys import public_key_error, was_invited

log = logging.getLogger(__name__)

CREDENTIALS_FILE: Final = CREDENTIALS_PATH.name
MAX_REVOKED_KEYS: Final = 256
"""Maximum number of revoked keys that a node remembers. The oldest stay, because its invitation has one of those."""


class DamagedCredentials(SettingsError):
    """Error for stored credentials that cannot be read."""


class Credentials(Struct, frozen=True):
    """Credentials of a node in a cluster whose authorities admit nodes."""

    cluster: str
    authorities: tuple[bytes, ...]
    serial: int
    ticket: bytes
    seeds: tuple[str, ...] = ()
    name: str = ""
    """Name of the node in its latest invitation that had one."""
    worker_tickets: dict[bytes, bytes] = {}
    """Admission tickets of the machine's workers after the first, by public key."""
    revoked: tuple[bytes, ...] | None = None
    """Keys that the authority has revoked since the invitation. None in credentials from a release before 0.7."""

    @classmethod
    def of(cls, invitation: Invitation) -> Credentials:
        return cls(
            invitation.cluster,
            invitation.authorities,
            invitation.serial,
            invitation.ticket,
            invitation.seeds,
            invitation.name,
            invitation.worker_tickets,
            revoked=(),
        )

    def with_authorities(self, keys: tuple[bytes, ...], serial: int) -> Credentials:
        """Return the credentials after the authority has changed its keys."""
        dropped = (key for key in self.authorities if key not in keys)
        revoked = None if self.revoked is None else (*self.revoked, *dropped)[:MAX_REVOKED_KEYS]
        return replace(self, authorities=keys, serial=serial, revoked=revoked)

    def has_authority_of(self, invitation: Invitation) -> bool | None:
        """Return whether an invitation is from the same authority, so that serial numbers compare, or None if unknown."""
        if not {*self.authorities, *(self.revoked or ())}.isdisjoint(invitation.authorities):
            return True
        # It takes a rotation and a revocation to replace all keys. Neither changes the expiry of a ticket.
        if self.revoked is not None or self.serial < invitation.serial + 2:
            return False
        return True if self.not_after == invitation.not_after else None

    @property
    def not_after(self) -> int:
        """Expiry of the node's admission ticket as Unix time, in seconds."""
        return int.from_bytes(self.ticket[:8], "little")


class IdentityStore:
    """Files with a node's key and credentials. Each is written atomically and durably, with mode 0600."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory.absolute()  # the process may change its working directory

    def keys(self) -> KeyManager:
        """Return the node's key pair, which is created on first use. Raises SettingsError if the file is invalid."""
        return load_or_create_keys(self.directory / IDENTITY_FILE)

    def credentials(self) -> Credentials | None:
        """Return the stored credentials, or None.

        Raises SettingsError, or its subclass DamagedCredentials for invalid content, and StartError for a newer format.
        """
        path = self.directory / CREDENTIALS_FILE
        data = read_private(path)
        if data is None:
            return None
        try:
            return self._decode(data)
        except ValueError:
            raise DamagedCredentials(f"{path}: is damaged; start with an invitation again") from None

    def _decode(self, data: bytes) -> Credentials:
        check_document(self.directory / CREDENTIALS_FILE, data)
        stored = msgspec.msgpack.decode(data, type=Credentials)
        if any(public_key_error(key.hex()) for key in stored.authorities):
            raise ValueError("the key of an authority is invalid")
        return stored

    def invitation(self, text: str) -> Invitation | None:
        """Return the invitation from the setting `cluster.invitation`, or None if its file is gone but was used before.

        Raises SettingsError if the invitation is invalid, or neither the file nor stored credentials exist.
        """
        try:
            return read_invitation(text)
        except MissingInvitation as error:
            if self.credentials() is None:
                raise SettingsError(f"{error}, and {self.directory} has no credentials from an earlier start") from None
        return None

    def save(self, credentials: Credentials) -> None:
        data = msgspec.msgpack.encode(with_version(credentials))
        write_private(self.directory / CREDENTIALS_FILE, data, decode=self._decode)

    def adopt(self, invitation: Invitation) -> None:
        """Store the credentials from an invitation, unless newer ones are stored already.

        Raises SettingsError if the invitation has expired or is for a node with another key.
        """
        has_key = is_stored(self.directory / IDENTITY_FILE)
        stored = None
        if has_key:
            self._check_key(invitation)
            with suppress(DamagedCredentials):
                stored = self.credentials()
        is_related = stored is None or stored.has_authority_of(invitation)
        if has_key and self.has_newer_credentials(invitation):
            if not is_related:
                log.warning(
                    "cluster.invitation is ignored, because it is older than the stored credentials; if it is from a new "
                    "authority, delete %s and restart",
                    self.directory / CREDENTIALS_FILE,
                )
            return
        if invitation.not_after < time.time():
            raise SettingsError("the invitation has expired: request a new one (`palaver cluster invite`)")
        if not has_key:
            if invitation.private_key:
                save_keys(self.directory / IDENTITY_FILE, KeyManager(invitation.private_key))
            self._check_key(invitation)
        revoked: tuple[bytes, ...] | None = ()
        if not is_related:
            log.warning("cluster.invitation has other authority keys than the stored credentials, and replaces them")
        elif stored is not None:
            revoked = stored.with_authorities(invitation.authorities, invitation.serial).revoked
        self.save(replace(Credentials.of(invitation), name=self.invited_name(invitation), revoked=revoked))

    def check_workers(self, workers: int, invitation: Invitation | None) -> None:
        """Raise SettingsError unless the invitation, or else newer stored credentials, admit this number of workers."""
        if invitation is not None and len(invitation.worker_tickets) + 1 >= workers:
            return
        source = self.credentials() if invitation is None or self.has_newer_credentials(invitation) else invitation
        admitted = 0 if source is None else len(source.worker_tickets) + 1
        if admitted >= workers:
            return
        command = "`palaver cluster invite --workers auto`"
        if (self.directory / IDENTITY_FILE).exists():
            command = "`palaver cluster invite --key KEYS`, where KEYS is what `palaver cluster id --workers auto` prints here"
        raise SettingsError(
            f"this machine is invited for {admitted or 'none'} of its {workers} workers (gateway.workers): "
            f"set cluster.invitation to a token from {command}"
        )

    def prepare_worker(self, number: int) -> Path:
        """Write the key and the current credentials of a worker after the first to a subdirectory, and return its path.

        Raises SettingsError if the machine has no ticket for that worker.
        """
        keys, credentials = derive_worker_keys(self.keys(), number)[-1], self.credentials()
        if credentials is None or keys.public_key not in credentials.worker_tickets:
            raise SettingsError(
                f"{self.directory} has no ticket for worker {number}: restart with a new cluster.invitation for the keys "
                "that `palaver cluster id --workers auto` prints"
            )
        store = IdentityStore(self.prepare_worker_key(number))
        store.save(replace(credentials, ticket=credentials.worker_tickets[keys.public_key], worker_tickets={}))
        return store.directory

    def prepare_worker_key(self, number: int) -> Path:
        """Write only the key of a worker after the first to its subdirectory, and return that directory's path."""
        directory = self.directory / f"worker-{number}"
        save_keys(directory / IDENTITY_FILE, derive_worker_keys(self.keys(), number)[-1])
        return directory

    def invited_name(self, invitation: Invitation | None) -> str:
        """Return the name that the node has after adopting `invitation`, or "" if no invitation has named the node."""
        if invitation and invitation.name and not self.has_newer_credentials(invitation):
            return invitation.name
        with suppress(DamagedCredentials):
            if stored := self.credentials():
                return stored.name
        return ""

    def _check_key(self, invitation: Invitation) -> None:
        keys = self.keys()
        if keys.public_key != invitation.public_key:
            raise SettingsError(
                f"the invitation is for another node: this node is {keys.node_id} with the public key "
                f"{keys.public_key.hex()}; invite that key (`palaver cluster invite --key`), or use another state directory"
            )

    def has_newer_credentials(self, invitation: Invitation) -> bool:
        """Return whether the stored credentials are newer than the invitation, or still valid while the invitation has expired.

        Return False for damaged credentials, so that the invitation replaces them.
        """
        try:
            stored = self.credentials()
        except DamagedCredentials:
            return False
        if stored is None or stored.cluster != invitation.cluster:
            return False
        is_newer = (stored.serial, stored.not_after) > (invitation.serial, invitation.not_after)
        if stored.serial == invitation.serial and len(stored.worker_tickets) < len(invitation.worker_tickets):
            is_newer = False  # an invitation that adds workers is the later one, even if it expires earlier
        if stored.has_authority_of(invitation) is False:
            is_newer = False
        return is_newer or invitation.not_after < time.time() <= stored.not_after


def workers_share_invitation(cluster: ClusterSettings, state_dir: Path) -> bool:
    """Return whether the workers of the machine with this state directory get their keys from one invitation or cluster.secret.

    Otherwise each worker has its own key in `node-N`, which cluster.keys lists or which was invited as a single node.
    """
    if cluster.invitation or cluster.secret or cluster.admission != "authorities":
        return bool(cluster.invitation or cluster.secret)
    if not was_invited(state_dir / "node-1"):
        return True
    stored = IdentityStore(state_dir / "cluster").credentials()
    return bool(stored and stored.worker_tickets)


def check_invitation(settings: Settings, state_dir: Path) -> None:
    """Raise SettingsError if cluster.invitation is unusable, or if not all workers are invited. Writes no file."""
    cluster, store = settings.cluster, IdentityStore(state_dir / "cluster")
    if not cluster.enabled or cluster.secret:
        return
    invitation = store.invitation(cluster.invitation) if cluster.invitation else None
    if settings.gateway.workers > 1 and workers_share_invitation(cluster, state_dir):
        store.check_workers(settings.gateway.workers, invitation)


def node_name(settings: Settings) -> str:
    """Return node.name, or else the name in the node's cluster invitation, or else the name of the host."""
    name, token = settings.node.name, settings.cluster.invitation
    if not name and settings.cluster.enabled:
        with suppress(SettingsError):  # reported when the node loads its credentials
            if settings.node.state_dir:
                store = IdentityStore(Path(settings.node.state_dir) / "cluster")
                name = store.invited_name(store.invitation(token) if token else None)
            elif token:
                name = read_invitation(token).name
    return name or socket.gethostname()
