"""Invitation of a new node to a cluster: a single token that contains everything the node needs to join.

An invitation is for one node key. Either the authority creates the key pair and the token contains the private key, so the token
must be kept secret. Or the node has provided its public key, and the token contains no secret.

A token can never admit a second machine. If it is used on two machines, both have the same identity. The nodes detect this: the
cluster accepts one of them, and the other one is displaced. This needs neither an online authority nor a list of
used tokens. But whoever copies a token with a private key can act as this node until the ticket expires or the key is banned
(`palaver cluster keys revoke`). To avoid this risk, invite a public key.

An invitation for a machine with workers also has a ticket for each further worker, because members only accept tickets that the
authority has signed. The first worker has the node's key, and the other keys are derived from that key. So the machine has one
secret, and the authority renews and bans all its keys together.
"""

import base64
import binascii
import hmac
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from palaver.core import KeyManager, PairwiseLinks, sign_ticket
from palaver.core.credentials import derive_authority
from palaver.errors import SettingsError
from palaver.settings.cluster_rules import RECORD_BYTES
from palaver.settings.keys import TextFileError, decode, normalize_secret

TOKEN_PREFIX: Final = "palaver-join-1."
MAX_TOKEN_CHARACTERS: Final = 16_384
"""Maximum length of a token, in characters. Fits 64 seeds of 100 characters, or of 75 beside the tickets of 64 workers."""
TICKET_BYTES: Final = 72
TICKET_CONTEXT: Final = b"palaver admission v1\0"
"""Domain separator for the signature of an admission ticket. The cluster name's hash, the node's key and the expiry follow."""
WORKER_KEY_CONTEXT: Final = b"palaver worker key v1\0"
"""Domain separator for the derivation of a worker's key. The worker's number follows. All releases must agree on it."""
KEY_BYTES: Final = 32
CENTURY_SECONDS: Final = 100 * 365 * 86_400


class MissingInvitation(SettingsError):
    """Error for an invitation file that does not exist or is empty, which can mean that it was deleted after its use."""


class Invitation(Struct, frozen=True, array_like=True):
    """Content of an invitation token."""

    cluster: str
    public_key: bytes
    ticket: bytes
    """Admission ticket: expiry as Unix time in seconds (8 bytes, little-endian), and the authority's signature (64 bytes)."""
    authorities: tuple[bytes, ...]
    serial: int
    """Version number of the authority's set of public keys in this invitation. A greater number is newer."""
    seeds: tuple[str, ...] = ()
    private_key: bytes = b""
    """Private key of the node. Empty if the node has its own key."""
    name: str = ""
    """Name of the node, unless it sets node.name."""
    worker_tickets: dict[bytes, bytes] = {}
    """Admission tickets of the workers after the first, by public key."""

    @property
    def not_after(self) -> int:
        return int.from_bytes(self.ticket[:8], "little")

    def token(self) -> str:
        return TOKEN_PREFIX + base64.urlsafe_b64encode(msgspec.msgpack.encode(self)).rstrip(b"=").decode()


def derive_worker_keys(machine: KeyManager, workers: int) -> list[KeyManager]:
    """Return the key pairs of the workers 2 to `workers`. The first worker has the key pair of its machine."""
    secret = machine.get_private_key()
    contexts = (WORKER_KEY_CONTEXT + bytes([number]) for number in range(2, workers + 1))
    return [KeyManager(hmac.digest(secret, context, "sha256")) for context in contexts]


def invite_founding_nodes(cluster: str, addresses: Sequence[str]) -> list[Invitation]:
    """Return invitations for a new cluster with one node at each of these addresses (host:port).

    The signing key is discarded, so no other node can ever join.
    """
    secret = KeyManager().get_private_key()
    return [
        invite_founding_node(cluster, secret, number, tuple(other for other in addresses if other != address))
        for number, address in enumerate(addresses, 1)
    ]


def invite_founding_node(cluster: str, secret: bytes, number: int, seeds: tuple[str, ...] = ()) -> Invitation:
    """Return the invitation of a numbered node to the cluster whose keys are all derived from `secret`."""
    authority, node = (KeyManager(hmac.digest(secret, b"%d" % each, "sha256")) for each in (0, number))
    ticket = sign_ticket(authority, cluster, node.public_key, int(time.time()) + CENTURY_SECONDS)
    return Invitation(cluster, node.public_key, ticket, (authority.public_key,), 1, seeds, node.get_private_key())


def invite_by_secret(cluster: str, secret: str, public_key: bytes) -> Invitation:
    """Return the invitation of a key by the authority that follows from cluster.secret."""
    authority = derive_authority(secret)
    ticket = sign_ticket(authority, cluster, public_key, int(time.time()) + CENTURY_SECONDS)
    return Invitation(cluster, public_key, ticket, (authority.public_key,), 1)


def read_invitation(text: str) -> Invitation:
    """Parse a token, or the token in the file of `file:PATH`.

    Raises SettingsError, or MissingInvitation for a missing file. Error messages never contain the token.
    """
    file_hint = "; for a token in a file, write file:PATH"
    if text.startswith("file:"):
        file_hint = ""
        path = Path(text.removeprefix("file:"))
        try:
            with path.open("rb") as file:
                text = decode(file.read(8 * MAX_TOKEN_CHARACTERS))  # large enough for a wrapped and indented token
        except FileNotFoundError as error:
            raise MissingInvitation(f"{path}: the invitation cannot be read: {error.strerror}") from None
        except TextFileError as error:
            raise SettingsError(f"{path}: the invitation cannot be read: the file {error}") from None
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            raise SettingsError(f"{path}: the invitation cannot be read: {reason}") from None
        if not text.strip():
            raise MissingInvitation(f"{path}: the invitation cannot be read: the file is empty")
    text = "".join(normalize_secret(text).split())  # mail programs, terminals and YAML wrap long lines
    if not text.startswith(TOKEN_PREFIX) or len(text) > MAX_TOKEN_CHARACTERS:
        raise SettingsError(
            f"the invitation is invalid: a valid one begins with {TOKEN_PREFIX} and comes from "
            f"`palaver cluster invite`{file_hint}"
        )
    encoded = text.removeprefix(TOKEN_PREFIX)
    try:
        data = base64.b64decode(encoded + "=" * (-len(encoded) % 4), altchars=b"-_", validate=True)
        invitation = msgspec.msgpack.decode(data, type=Invitation)
    except binascii.Error, ValueError, msgspec.MsgspecError:
        raise SettingsError("the invitation is damaged: copy the whole token") from None
    tickets = invitation.worker_tickets | {invitation.public_key: invitation.ticket}
    key_sizes = {*map(len, tickets), *map(len, invitation.authorities)}
    if key_sizes != {KEY_BYTES} or {*map(len, tickets.values())} != {TICKET_BYTES}:
        raise SettingsError("the invitation is damaged: a key or the ticket has the wrong size")
    if invitation.private_key and KeyManager(invitation.private_key).public_key != invitation.public_key:
        raise SettingsError("the invitation is damaged: its two keys do not belong together")
    if not invitation.name.isprintable() or len(invitation.name.encode()) > RECORD_BYTES["node.name"]:
        raise SettingsError("the invitation is damaged: the node's name is invalid")
    verifier = KeyManager(bytes(KEY_BYTES))
    tag = PairwiseLinks(verifier, cluster=invitation.cluster, epoch=0).hello[8:16]
    if not all(is_signed(ticket, key, tag, invitation.authorities, verifier) for key, ticket in tickets.items()):
        raise SettingsError("the invitation is damaged: copy the whole token")
    return invitation


def is_signed(ticket: bytes, public_key: bytes, tag: bytes, authorities: Iterable[bytes], keys: KeyManager) -> bool:
    """Return whether one of the authorities has signed this admission ticket for the node with `public_key`.

    `tag` is the hash of the cluster's name. `keys` only provides the signature algorithm and can be any key pair.
    """
    data = TICKET_CONTEXT + tag + public_key + ticket[:8]
    return any(keys.verify_signature(data, ticket[8:], authority) for authority in authorities)
