"""Handshake of links over NATS, and the admission of members.

Each node regularly publishes a `Greeting` to all others. A node without a link to the sender replies with its own. Once both
have the other's greeting, the node with the smaller id sends a `LinkRequest` with an encrypted `HandshakeProof`, and the other
one replies with its own `HandshakeProof`. Anybody can send or replay greetings. Encrypted messages can only come from their
sender, and are accepted once.
"""

from __future__ import annotations

import time
from collections.abc import Container
from functools import cache
from pathlib import Path
from typing import Final

from msgspec import Struct

from palaver.core import PairwiseLinks, node_id_of
from palaver.gossip.credential_keeper import NodeCredentialManager
from palaver.gossip.invitation import TICKET_BYTES, is_signed
from palaver.links.handshake import sender_of_hello
from palaver.links.port import NodeIncarnation

VERSION: Final = 1
HANDSHAKE_PROOF: Final = 5
AUTHORITY_NOTICE: Final = 6
TICKET_RENEWAL: Final = 7
"""Types of encrypted messages other than link packets: handshake proofs, signed updates of the cluster's authority, and greetings
with a renewed admission ticket. Renewals are encrypted, because a replayed greeting with an old ticket would end the link."""


class Greeting(Struct, frozen=True):
    """Announcement of a node over NATS, with its public key and admission ticket. Later versions may add fields."""

    hello: bytes
    """Signed key exchange message of the sender (`PairwiseLinks.hello`, docs/internals/pairwise-links.md)."""
    ticket: bytes = b""
    version: int = VERSION


class LinkRequest(Struct, frozen=True):
    """Request to open a link, sent by the node with the smaller id."""

    greeting: Greeting
    introduction: bytes
    """Encrypted `HandshakeProof`, which proves the sender's identity and contains the id of the new link."""


class HandshakeProof(Struct, frozen=True):
    """Encrypted message by which each side of a new link proves its identity."""

    link: int
    """Random id of the new link, chosen by the node that requests the link. Packets with another link id are ignored."""
    name: str = ""
    machine: str = ""
    """Sender's `machine_id`; empty from release 0.3 and earlier."""


@cache
def machine_id() -> str:
    """Return the kernel's boot id, which all processes and containers of this machine share (random(4)), or "" if unknown."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""


class MemberAdmission:
    """Admission of members by the same rules as in the gossip (rust/gossip/src/engine/admission.rs)."""

    def __init__(self, keeper: NodeCredentialManager, life: int, banned: Container[str] = ()) -> None:
        """Create the admission check. `life` is this process's incarnation number; `banned` contains the ids of banned nodes."""
        self._keeper = keeper
        self._banned = banned
        self.pairwise = PairwiseLinks(keeper.keys, cluster=keeper.cluster, epoch=life)

    @property
    def greeting(self) -> Greeting:
        credentials = self._keeper.credentials
        return Greeting(self.pairwise.hello, b"" if credentials is None else credentials.ticket)

    def sender_of(self, greeting: Greeting) -> NodeIncarnation:
        """Return the claimed sender of a greeting, without verification. Raises CoreError for a greeting of another cluster."""
        return sender_of_hello(greeting.hello, self._keeper.cluster)

    def refusal_reason(self, greeting: Greeting) -> str | None:
        """Return why the sender of a greeting is not admitted, or None if it is."""
        keeper, hello, ticket = self._keeper, greeting.hello, greeting.ticket
        tag, public_key = hello[8:16], hello[56:88]
        if node_id_of(public_key) in self._banned:
            return "it is banned"
        rules = keeper.admission()
        if "allowed_keys" in rules:
            return None if public_key in rules["allowed_keys"] else "its key is not on the list"
        if "ticket" not in rules:
            return None
        if len(ticket) != TICKET_BYTES:
            return "it has no ticket"
        if int.from_bytes(ticket[:8], "little") < time.time():
            return "its ticket has expired"
        if is_signed(ticket, public_key, tag, rules["authorities"], keeper.keys):
            return None
        return "its ticket is not signed by a known authority"
