"""Name, metadata and attributes in the refreshed tokens of a LiveKit client."""

from collections.abc import Mapping
from typing import Any

from palaver.protocol.methods.session import PeerInfo
from palaver.protocol.types import LIVEKIT_METADATA
from palaver.rooms.rights import Claims


class TokenProfile:
    """Name and attributes for a client's refreshed tokens. SDKs join with such a token after a full reconnect.

    Applications trust what a token says. A participant's own changes therefore count only if its token grants
    `canUpdateOwnMetadata` explicitly, and not if the participant has that right as a moderator.
    """

    def __init__(self, claims: Claims) -> None:
        self._name, self._attributes = claims.name, dict(claims.attributes)
        self._signs_own_changes = claims.grants.can_update_own_metadata and not claims.has_default_metadata_grant
        self._has_changed = False

    def update(self, before: PeerInfo, name: str, attributes: Mapping[str, str], *, is_own_change: bool) -> None:
        """Adopt the differences between a participant's previous state and its new name and attributes."""
        if is_own_change and not self._signs_own_changes:
            return
        self._has_changed = True
        if name != before.name:
            self._name = name
        self._attributes |= {key: value for key, value in attributes.items() if before.attributes.get(key) != value}
        for key in before.attributes.keys() - attributes.keys():
            self._attributes.pop(key, None)

    @property
    def claims(self) -> dict[str, Any]:
        """Claims that replace those of the client's token. Empty until the first change."""
        if not self._has_changed:
            return {}
        attributes = dict(self._attributes)
        return {"name": self._name, "metadata": attributes.pop(LIVEKIT_METADATA, ""), "attributes": attributes}
