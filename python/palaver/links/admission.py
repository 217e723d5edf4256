"""Admission of nodes outside the gossip engine: for links over NATS, and for identity queries."""

from __future__ import annotations

import time
from collections.abc import Container
from typing import Final

from msgspec import Struct

from palaver.core import PairwiseLinks, node_id_of
from palaver.gossip.credential_keeper import NodeCredentialManager
from palaver.gossip.invitation import TICKET_BYTES, is_signed
from palaver.links.handshake import sender_of_hello
from palaver.links.port import NodeIncarnation

VERSION: Final = 1


class Greeting(Struct, frozen=True):
    """Announcement of a node, with its public key and admission ticket. Later versions may add fields."""

    hello: bytes
    """Signed key exchange message of the sender (`PairwiseLinks.hello`, docs/internals/pairwise-links.md)."""
    ticket: bytes = b""
    version: int = VERSION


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
