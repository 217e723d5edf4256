"""Media sections that share a transport, and the attributes of this transport (RFC 9143)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial

from msgspec import Struct

from palaver.sdp.text import Attributes, ParsedMediaSection, values

MAX_CANDIDATES = 64
"""Maximum number of candidates that are used per description. Each causes connectivity checks."""


class BundleGroup(Struct, frozen=True):
    mids: tuple[str, ...]
    is_bundle: bool
    """Whether the sections come from an a=group:BUNDLE line. If not, the group is a single unbundled section."""


class TransportAttributes(Struct, frozen=True):
    identity: tuple[str, ...] = ()
    """ICE credentials and certificate fingerprints as SDP lines. If they change, the peer has created a new connection."""
    setup: str = ""
    """DTLS role as an SDP line."""
    candidates: tuple[str, ...] = ()
    """ICE candidates as SDP lines."""
    missing_attribute: str | None = None
    """Name of a required attribute, such as ice-ufrag, that the SDP lacks; None if all are present."""


def groups(session: Attributes, mids: Collection[str]) -> list[BundleGroup]:
    """Return the BUNDLE groups and then the other sections. A section belongs to the first group that contains its mid."""
    ungrouped = dict.fromkeys(mids)
    found = []
    for value in values(session, "group"):
        semantics, _, named = value.partition(" ")
        members = tuple(m for m in dict.fromkeys(named.split()) if m in ungrouped and semantics == "BUNDLE")
        if members:
            found.append(BundleGroup(members, True))
            for mid in members:
                del ungrouped[mid]
    return found + [BundleGroup((mid,), False) for mid in ungrouped]


def transport(session: Attributes, members: Sequence[ParsedMediaSection], setup: str = "") -> TransportAttributes:
    """Return the ICE and DTLS attributes that the media sections of one BUNDLE group share.

    Attributes may be in the first section, the session, or another section. `setup` is the default DTLS role. Without a
    default, the attribute is required.
    """
    sources: list[Callable[[str], list[str]]] = [
        members[0].values,
        partial(values, session),
        *(member.values for member in members[1:]),
    ]
    sources.append(partial(values, {"setup": (setup,)}))
    found: dict[str, tuple[str, ...]] = {}
    for name in ("ice-ufrag", "ice-pwd", "fingerprint", "setup"):
        for source in sources:
            found[name] = tuple(f"a={name}:{value}" for value in source(name))
            if found[name]:
                break
        else:
            return TransportAttributes(missing_attribute=name)
    candidates = (member.values("candidate") for member in members)
    return TransportAttributes(
        identity=(found["ice-ufrag"][0], found["ice-pwd"][0], *found["fingerprint"]),
        setup=found["setup"][0],
        candidates=tuple(f"a=candidate:{c}" for c in next(filter(None, candidates), [])[:MAX_CANDIDATES]),
    )
