"""Admission of nodes outside the gossip engine: for links, and for identity queries."""

import time
from collections.abc import Container
from functools import lru_cache, partial
from typing import Final

from msgspec import Struct

from palaver.cluster.links.handshake import sender_of_hello
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.cluster.membership.invitation import TICKET_BYTES, is_signed
from palaver.core import PairwiseLinks, node_id_of

VERSION: Final = 1
EXPIRED: Final = "its ticket has expired"
CACHED_SIGNATURES: Final = 2_048
"""Number of verified tickets that are remembered, so that the reviews of open links verify no signatures."""


class Greeting(Struct, frozen=True):
    """Announcement of a node, with its public key and admission ticket. Later versions may add fields."""

    hello: bytes
    """Signed key exchange message of the sender (`PairwiseLinks.hello`, docs/internals/pairwise-links.md)."""
    ticket: bytes = b""
    version: int = VERSION
    name: str = ""
    """Unverified name of the sender, for health issues."""


class MemberAdmission:
    """Admission of members by the same rules as in the gossip (rust/gossip/src/engine/admission.rs)."""

    def __init__(self, keeper: NodeCredentialManager, life: int, banned: Container[str] = (), name: str = "") -> None:
        """Create the admission check. `life` is this process's incarnation number; `banned` contains the ids of banned nodes."""
        self._keeper = keeper
        self._banned = banned
        self._name = name
        self._is_signed = lru_cache(CACHED_SIGNATURES)(partial(is_signed, keys=keeper.keys))
        self.pairwise = PairwiseLinks(keeper.keys, cluster=keeper.cluster, epoch=life)

    @property
    def greeting(self) -> Greeting:
        credentials = self._keeper.credentials
        return Greeting(self.pairwise.hello, b"" if credentials is None else credentials.ticket, name=self._name)

    @property
    def requires_tickets(self) -> bool:
        return self._keeper.kind == "authorities"

    def sender_of(self, greeting: Greeting) -> NodeIncarnation:
        """Return the claimed sender of a greeting, without verification. Raises CoreError for a greeting of another cluster."""
        return sender_of_hello(greeting.hello, self._keeper.cluster)

    def refusal_reason(self, greeting: Greeting) -> str | None:
        """Return why the sender of a greeting is not admitted, or None if it is."""
        return self.key_problem(greeting) or self.ticket_problem(greeting)

    def key_problem(self, greeting: Greeting) -> str | None:
        """Return why the sender's key is not admitted, whatever its ticket, or None."""
        public_key = greeting.hello[56:88]
        if node_id_of(public_key) in self._banned:
            return "it is banned"
        if self._keeper.kind == "keys" and public_key not in self._keeper.admission()["allowed_keys"]:
            return "its key is not on the list"
        return None

    def ticket_problem(self, greeting: Greeting) -> str | None:
        """Return why the sender's ticket is invalid, or None if it is valid or the cluster needs none."""
        if not self.requires_tickets:
            return None
        if len(greeting.ticket) != TICKET_BYTES:
            return "it has no ticket"
        if not self._is_signed_by(greeting, self._keeper.authorities):
            return "its ticket is not signed by a known authority"
        return EXPIRED if int.from_bytes(greeting.ticket[:8], "little") < time.time() else None

    def was_admitted(self, greeting: Greeting) -> bool:
        """Return whether the sender is admitted, or was until its ticket expired or the authority's key was revoked."""
        credentials = self._keeper.credentials
        if self.key_problem(greeting) is not None:
            return False
        return credentials is None or self._is_signed_by(
            greeting, (*self._keeper.authorities, *(credentials.revoked or ()))
        )

    def _is_signed_by(self, greeting: Greeting, authorities: tuple[bytes, ...]) -> bool:
        tag, public_key = greeting.hello[8:16], greeting.hello[56:88]
        return len(greeting.ticket) == TICKET_BYTES and self._is_signed(greeting.ticket, public_key, tag, authorities)
