"""Authority of a cluster: the keys that admit nodes, and the ledger of admitted nodes.

The authority has its own directory. Whoever can read it can admit members, so keep it on one machine, or offline.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import wraps
from pathlib import Path
from typing import Concatenate, Final, Literal

import msgspec
from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import replace

from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.documents import check_document, with_version
from palaver.base.storage.private_file import is_stored, lock_directory, read_private, write_private
from palaver.cluster.membership.bootstrap import BootstrapConfig
from palaver.cluster.membership.invitation import MAX_TOKEN_CHARACTERS, Invitation, derive_worker_keys
from palaver.cluster.membership.notice import MAX_AUTHORITIES, AuthorityKeysUpdate, TicketRenewal, sign_notice
from palaver.core import KeyManager, node_id_of, sign_ban, sign_ticket
from palaver.errors import SettingsError
from palaver.settings.cluster_rules import NAME_RULE, RECORD_BYTES, is_cluster_name
from palaver.settings.groups import MAX_WORKERS

LEDGER_FILE: Final = "authority.json"
MAX_LEDGER_BYTES: Final = 1 << 25
"""Maximum size of the authority's file of keys and admitted nodes, in bytes. Fits 65,536 members (EngineConfig::max_members) and
as many banned nodes."""
MAX_NAME_CHARACTERS: Final = 256
"""Maximum length of a node's name in the ledger, in characters."""
KeyState = Literal["active", "retiring", "revoked"]


class AuthorityKey(Struct, frozen=True, rename="camel"):
    """Key pair of the authority. Admission tickets of `active` and `retiring` keys are valid; only `active` signs new ones."""

    id: str
    public_key: str
    created: int
    state: KeyState


class AdmittedNode(Struct, frozen=True, rename="camel"):
    node_id: str
    public_key: str
    name: str
    issued: int
    not_after: int
    authority: str
    banned: bool = False
    machine: str | UnsetType = UNSET
    """Node id of the machine's first worker. Only set for the further workers of a machine."""

    @property
    def machine_id(self) -> str:
        return self.machine or self.node_id

    @property
    def may_be_member(self) -> bool:
        return not self.banned and self.not_after >= time.time()


class AuthorityState(Struct, frozen=True, rename="camel"):
    """Stored state of an authority: its keys and the nodes that it has admitted. Times are Unix times in seconds."""

    cluster: str
    serial: int
    keys: tuple[AuthorityKey, ...]
    nodes: tuple[AdmittedNode, ...] = ()


def _changes_ledger[**P, R](method: Callable[Concatenate[Authority, P], R]) -> Callable[Concatenate[Authority, P], R]:
    """Decorate a method that changes the authority's stored state (ledger): lock the directory and reload the state first."""

    @wraps(method)
    def locked(authority: Authority, /, *arguments: P.args, **keywords: P.kwargs) -> R:
        with lock_directory(authority.directory):
            authority.ledger = Authority.open(authority.directory).ledger
            return method(authority, *arguments, **keywords)

    return locked


class Authority:
    """Certificate authority of a cluster, which signs the admission tickets and bans of nodes.

    Use `open` for an existing one and `create` for a new one.

    Keys and ledger are stored in a directory, and each method saves its changes before it returns. Several processes can use one
    directory; a lock serializes their changes.
    """

    def __init__(self, directory: Path, ledger: AuthorityState) -> None:
        self.directory = directory
        self.ledger = ledger

    @classmethod
    def create(cls, directory: Path, cluster: str) -> Authority:
        """Create an authority with a new key pair. Raises SettingsError if the directory already contains one.

        `cluster` is the value of the setting cluster.name and must follow the same rule.
        """
        if not is_cluster_name(cluster):
            raise SettingsError(f"a cluster's name must be {NAME_RULE}, not {cluster!r}")
        if is_stored(directory / LEDGER_FILE):
            raise SettingsError(
                f"{directory}: there is an authority already; `palaver cluster keys rotate` renews its key"
            )
        authority = cls(directory, AuthorityState(cluster, 1, ()))
        authority._save(replace(authority.ledger, keys=(authority._new_key(),)))
        return authority

    @classmethod
    def open(cls, directory: Path) -> Authority:
        """Load the authority in a directory. Raises SettingsError if it is missing or damaged, StartError if it is newer."""
        path = directory / LEDGER_FILE
        data = read_private(path, MAX_LEDGER_BYTES)
        if data is None:
            raise SettingsError(
                f"{directory}: there is no authority; name the directory of your cluster's authority with --authority, or "
                "create one for a new cluster with `palaver cluster init`"
            )
        check_document(path, data)
        try:
            ledger = msgspec.json.decode(data, type=AuthorityState)
            _check_ids(ledger)
        except (msgspec.MsgspecError, ValueError) as error:
            raise SettingsError(f"{path}: is damaged: {error}") from None
        return cls(directory, ledger)

    @property
    def trusted(self) -> tuple[bytes, ...]:
        """Public keys of the authority that are not revoked, the active signing key first."""
        keys = sorted(self.ledger.keys, key=lambda key: key.state != "active")
        return tuple(bytes.fromhex(key.public_key) for key in keys if key.state != "revoked")

    @_changes_ledger
    def invite(
        self,
        *,
        name: str,
        ttl_seconds: int,
        seeds: Sequence[str] = (),
        public_key: bytes | None = None,
        workers: int = 1,
        worker_keys: Sequence[bytes] = (),
    ) -> Invitation:
        """Admit the node with `public_key`, or a new node whose private key is part of the invitation.

        A new node may run up to `workers` workers. A node with `public_key` may run a further worker for each of the public
        `worker_keys`. A node that was already admitted gets new tickets, also for its workers. If `name` is empty, the node keeps
        its name in the ledger.

        Raises SettingsError and changes nothing if the node is banned, a key, the name or the seeds are invalid, the token would
        be too long, or the ledger is full.
        """
        seeds = BootstrapConfig(seeds).entries
        if len(name) > MAX_NAME_CHARACTERS or not name.isprintable():
            raise SettingsError(f"a node's name is a line of at most {MAX_NAME_CHARACTERS} printable characters")
        if len(name.encode()) > RECORD_BYTES["node.name"]:
            raise SettingsError(f"a node's name has at most {RECORD_BYTES['node.name']} bytes in UTF-8")
        private_key = b""
        if public_key is None:
            keys = KeyManager()
            public_key, private_key = keys.public_key, keys.get_private_key()
            worker_keys = [worker.public_key for worker in derive_worker_keys(keys, min(workers, MAX_WORKERS))]
        elif workers > 1:
            raise SettingsError(
                "the keys of workers cannot be derived from a public key: omit --workers, and pass as --key what "
                "`palaver cluster id --workers auto` prints on the machine"
            )
        (node_id, _), *further = self._keys_to_admit(public_key, worker_keys).items()
        now, signer = int(time.time()), self._signing_keys()
        listed_name = name or next((node.name for node in self.ledger.nodes if node.node_id == node_id), "")
        admitted = AdmittedNode(node_id, public_key.hex(), listed_name, now, now + ttl_seconds, self._active_key().id)
        invitation = Invitation(
            self.ledger.cluster,
            public_key,
            self._sign_ticket(public_key, admitted.not_after),
            self.trusted,
            self.ledger.serial,
            seeds,
            private_key,
            name,
            {key: sign_ticket(signer, self.ledger.cluster, key, admitted.not_after) for _, key in further},
        )
        if len(invitation.token()) > MAX_TOKEN_CHARACTERS:
            raise SettingsError(f"the seeds do not fit into a token of {MAX_TOKEN_CHARACTERS} characters: name fewer")
        others = (node for node in self.ledger.nodes if node.machine_id != node_id)
        siblings = (replace(admitted, node_id=id, public_key=key.hex(), machine=node_id) for id, key in further)
        self._save(replace(self.ledger, nodes=(*others, admitted, *siblings)))
        return invitation

    def _keys_to_admit(self, public_key: bytes, worker_keys: Sequence[bytes]) -> dict[str, bytes]:
        """Return the public keys of a machine by node id, beginning with `public_key`. Raises SettingsError.

        The result includes the workers of earlier invitations, because a ban must cover every ticket that is still valid.
        """
        try:
            keys = {node_id_of(key): key for key in (public_key, *worker_keys)}
        except ValueError as error:
            raise SettingsError(f"a public key has 64 hex digits: {error}") from None
        machine = next(iter(keys))
        for node in self.ledger.nodes:
            if node.machine_id == machine:
                keys[node.node_id] = bytes.fromhex(node.public_key)
            if node.node_id in keys and node.banned:
                raise SettingsError(f"{node.node_id} is banned permanently: the node needs a new key")
            if node.node_id in keys and node.machine_id != machine:
                raise SettingsError(
                    f"the key {node.public_key} belongs to the machine {node.machine_id}: to renew its tickets, invite the "
                    "key that `palaver cluster id` prints there"
                )
        if len(keys) > MAX_WORKERS:
            raise SettingsError(f"a machine has at most {MAX_WORKERS} keys, including those of earlier invitations")
        return keys

    def ids_of_machine(self, node_id: str) -> list[str]:
        """Return the ids of all workers that were invited together with this node, or only `node_id`."""
        machine = next((node.machine_id for node in self.ledger.nodes if node.node_id == node_id.lower()), None)
        return [node.node_id for node in self.ledger.nodes if node.machine_id == machine] or [node_id]

    @_changes_ledger
    def rotate(self) -> list[bytes]:
        """Create a new signing key and new admission tickets for all nodes. The previous key remains valid for verification.

        Return signed messages to broadcast to the cluster in order. Raises SettingsError if MAX_AUTHORITIES keys are valid.
        """
        if len(self.trusted) >= MAX_AUTHORITIES:
            raise SettingsError(f"{MAX_AUTHORITIES} keys are already valid: revoke one first")
        retired = tuple(replace(key, state="retiring") if key.state == "active" else key for key in self.ledger.keys)
        self._save(replace(self.ledger, serial=self.ledger.serial + 1, keys=(self._new_key(), *retired)))
        nodes, renewals = [], []
        for node in self.ledger.nodes:
            if node.may_be_member:
                renewals.append(self._renewal(node))
                node = replace(node, issued=int(time.time()), authority=self._active_key().id)
            nodes.append(node)
        self._save(replace(self.ledger, nodes=tuple(nodes)))
        return self._sign_notices(renewals)

    @_changes_ledger
    def revoke_key(self, key_id: str) -> list[bytes]:
        """Revoke a former signing key and return the messages to broadcast. Raises SettingsError for an unknown or active key."""
        key = next((key for key in self.ledger.keys if key.id == key_id), None)
        if key is None:
            raise SettingsError(
                f"there is no key {key_id!r} here: `palaver cluster keys list` names keys and nodes by their ids"
            )
        if key.state == "active":
            raise SettingsError(f"{key_id} is the active signing key: rotate first")
        keys = tuple(replace(other, state="revoked") if other.id == key_id else other for other in self.ledger.keys)
        self._save(replace(self.ledger, serial=self.ledger.serial + 1, keys=keys))
        with DiskAccess(file := self.directory / f"{key_id}.key"):
            file.unlink(missing_ok=True)
        return self._sign_notices(())

    @_changes_ledger
    def ban(self, node_id: str) -> bytes:
        """Ban a node permanently, even one never admitted, and return the signed ban. Raises SettingsError for an invalid id.

        A machine with workers is only excluded when each of its `ids_of_machine` is banned.
        """
        try:
            banned = bytes.fromhex(node_id)
            ban = sign_ban(self._signing_keys(), self.ledger.cluster, banned)
        except ValueError:
            raise SettingsError(f"a node's id has 32 hex digits, not {node_id!r}") from None
        nodes = tuple(
            replace(node, banned=True) if node.node_id == banned.hex() else node for node in self.ledger.nodes
        )
        self._save(replace(self.ledger, nodes=nodes))
        return ban

    @_changes_ledger
    def notices(self) -> list[bytes]:
        """Return signed messages with the authority's keys and all admission tickets, for nodes that missed a broadcast."""
        return self._sign_notices([self._renewal(node) for node in self.ledger.nodes if node.may_be_member])

    def _sign_notices(self, renewals: Sequence[TicketRenewal]) -> list[bytes]:
        """Return signed messages that announce the authority's current keys and the renewed admission tickets to the cluster.

        The key set is signed with each valid key, oldest first, for nodes that do not know the newer keys.
        """
        cluster = self.ledger.cluster
        keys = AuthorityKeysUpdate(self.ledger.serial, self.trusted)
        valid_keys = [key for key in reversed(self.ledger.keys) if key.state != "revoked"]
        key_sets = [sign_notice(keys, self._load_key(key), cluster) for key in valid_keys]
        signer = self._signing_keys()
        return key_sets + [sign_notice(renewal, signer, cluster) for renewal in renewals]

    def _renewal(self, node: AdmittedNode) -> TicketRenewal:
        public_key = bytes.fromhex(node.public_key)
        return TicketRenewal(public_key, self._sign_ticket(public_key, node.not_after))

    def _sign_ticket(self, public_key: bytes, not_after: int) -> bytes:
        return sign_ticket(self._signing_keys(), self.ledger.cluster, public_key, not_after)

    def _active_key(self) -> AuthorityKey:
        for key in self.ledger.keys:
            if key.state == "active":
                return key
        raise SettingsError(f"{self.directory / LEDGER_FILE}: no key is active")

    def _signing_keys(self) -> KeyManager:
        return self._load_key(self._active_key())

    def _load_key(self, key: AuthorityKey) -> KeyManager:
        path = self.directory / f"{key.id}.key"
        data = read_private(path)
        with suppress(ValueError):
            keys = KeyManager(bytes.fromhex((data or b"").decode("ascii").strip()))
            if keys.public_key.hex() == key.public_key:
                return keys
        raise SettingsError(f"{path}: is not the authority's key")

    def _new_key(self) -> AuthorityKey:
        keys = KeyManager()
        key_id = keys.node_id[:8]
        write_private(self.directory / f"{key_id}.key", f"{keys.get_private_key().hex()}\n".encode())
        return AuthorityKey(key_id, keys.public_key.hex(), int(time.time()), "active")

    def _save(self, ledger: AuthorityState) -> None:
        data = _encode(ledger)
        if len(data) > MAX_LEDGER_BYTES:
            # Nodes with an expired ticket are not members and can be dropped. Bans are permanent.
            nodes = tuple(node for node in ledger.nodes if node.banned or node.may_be_member)
            ledger = replace(ledger, nodes=nodes)
            data = _encode(ledger)
        if len(data) > MAX_LEDGER_BYTES:
            raise SettingsError(
                f"{self.directory / LEDGER_FILE}: is full, with {len(ledger.nodes)} nodes that may be members or are banned; "
                "nothing was changed"
            )
        write_private(self.directory / LEDGER_FILE, data, MAX_LEDGER_BYTES)
        self.ledger = ledger


def _check_ids(ledger: AuthorityState) -> None:
    """Raise ValueError if the id of a signing key or an admitted node in the authority's state does not match its public key."""
    ids = [(key.public_key, key.id) for key in ledger.keys]
    ids += [(node.public_key, node.node_id) for node in ledger.nodes]
    for public_key, expected_id in ids:
        if node_id_of(bytes.fromhex(public_key))[: len(expected_id)] != expected_id:
            raise ValueError(f"{public_key} is not the key of {expected_id}")


def _encode(ledger: AuthorityState) -> bytes:
    return msgspec.json.format(msgspec.json.encode(with_version(ledger)))
