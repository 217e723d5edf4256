"""Media sections that share a transport, and the attributes of this transport (RFC 9143)."""

from collections.abc import Collection, Sequence

from msgspec import Struct

from palaver.protocol.sdp.text import Attributes, ParsedMediaSection, values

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
    found: dict[str, list[str]] = {}
    for name in ("ice-ufrag", "ice-pwd", "fingerprint", "setup"):
        found[name] = members[0].values(name) or values(session, name) or _first_values(members, name)
        if not found[name] and not (name == "setup" and setup):
            return TransportAttributes(missing_attribute=name)
    credentials = f"a=ice-ufrag:{found['ice-ufrag'][0]}", f"a=ice-pwd:{found['ice-pwd'][0]}"
    return TransportAttributes(
        identity=(*credentials, *(f"a=fingerprint:{value}" for value in found["fingerprint"])),
        setup=f"a=setup:{found['setup'][0] if found['setup'] else setup}",
        candidates=tuple(f"a=candidate:{value}" for value in _first_values(members, "candidate")[:MAX_CANDIDATES]),
    )


def _first_values(sections: Sequence[ParsedMediaSection], name: str) -> list[str]:
    """Return the values of an attribute in the first section that has any."""
    for section in sections:
        if found := section.values(name):
            return found
    return []
