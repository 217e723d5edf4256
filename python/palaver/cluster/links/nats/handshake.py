"""Handshake of links over NATS.

Each node regularly publishes a `Greeting` to all others. A node without a link to the sender replies with its own. Once both
have the other's greeting, the node with the smaller id sends a `LinkRequest` with an encrypted `HandshakeProof`, and the other
one replies with its own `HandshakeProof`. Anybody can send or replay greetings. Encrypted messages can only come from their
sender, and are accepted once.
"""

from functools import cache
from pathlib import Path
from typing import Final

from msgspec import Struct

from palaver.cluster.links.admission import VERSION as VERSION
from palaver.cluster.links.admission import Greeting as Greeting
from palaver.cluster.links.admission import MemberAdmission as MemberAdmission

HANDSHAKE_PROOF: Final = 5
AUTHORITY_NOTICE: Final = 6
TICKET_RENEWAL: Final = 7
"""Types of encrypted messages other than link packets: handshake proofs, signed updates of the cluster's authority, and greetings
with a renewed admission ticket. Renewals are encrypted, because a replayed greeting with an old ticket would end the link."""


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
    """Sender's `machine_id`; empty if its kernel has none."""


@cache
def machine_id() -> str:
    """Return the kernel's boot id, which all processes and containers of this machine share (random(4)), or "" if unknown."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""
