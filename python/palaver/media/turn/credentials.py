"""Credentials of the built-in TURN servers, the keys that sign them, and their revocations. No I/O.

Every TURN server starts with a random key, and all nodes sign with the oldest key that they know. A cluster therefore converges
on one key, which outlives the node that made it.
"""

import base64
import hashlib
import hmac
from typing import Final

from palaver.cluster.rooms.wire import TurnKey, TurnRevocation
from palaver.records.record_kinds import TURN_REVOCATION_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry

KEY_BYTES: Final = 32
MAX_KEYS: Final = 256
"""Number of keys that are accepted. Only nodes that start together sign with different keys, and only for a moment."""
CLOCK_MARGIN_SECONDS: Final = 60
"""Time by which a revocation outlasts the credentials, in seconds. Their issuer may have had a clock that is ahead."""
WHOLE_ROOM: Final = ""
"""Participant of a revocation that covers everybody in its room."""


def key_id(key: TurnKey) -> str:
    return hashlib.sha256(key.secret).hexdigest()[:8]


def digest_name(name: str) -> str:
    """Return the short form of a room's id or an identity for user names, which UDP carries in the clear."""
    return hashlib.blake2b(name.encode(errors="surrogatepass"), digest_size=12).hexdigest()


def entry_of(revocation: TurnRevocation) -> VersionedEntry:
    """Return the record of a revocation. Its version is the revoked expiry, so that the revocation that covers more wins."""
    id, until = f"{revocation.room}:{revocation.participant}", float(revocation.until)
    return VersionedEntry(TURN_REVOCATION_KIND, id, revocation.until * 1000, until, gone=True, reach=until)


def revocation_of(entry: VersionedEntry) -> TurnRevocation:
    room, _, participant = entry.id.partition(":")
    return TurnRevocation(room, participant, entry.version // 1000)


class TurnCredentials:
    """Issuer of user names and passwords. Times are in seconds since the Unix epoch."""

    def __init__(self, store: ReplicatedEntryStore) -> None:
        self._store = store
        self.key: TurnKey | None = None
        """Key that signs new credentials; None until a TURN server has contributed one."""
        self.accepted: dict[str, bytes] = {}
        """Secrets of all keys that may have signed credentials, by key id."""
        self._key_id = ""
        self._latest_expiry = 0
        """Latest expiry of the credentials that this node has issued. A reload may have shortened their lifetime since."""

    def add_key(self, key: TurnKey) -> bool:
        """Accept a key, and sign with it if it is the oldest. Return whether the key is new."""
        if (id := key_id(key)) in self.accepted:
            return False
        self.accepted[id] = key.secret
        if self.key is None or key < self.key:
            self.key, self._key_id = key, id
        if len(self.accepted) > MAX_KEYS:
            del self.accepted[next(other for other in self.accepted if other != self._key_id)]
        return True

    def issue(
        self, room: str, identity: str, now: float, seconds: float, anonymous_address: str | None = None
    ) -> tuple[str, str]:
        """Return a user name and password for one participant of one room, which can allocate for `seconds`.

        With the IP address of an anonymous client, TURN servers apply the limits of such clients.
        """
        assert self.key is not None, "URLs come with the key of their server"
        room, identity = digest_name(room), digest_name(identity)
        # A participant who may return after a kick needs a later expiry than the revoked one.
        expiry = max(int(now + seconds), self._revoked_until(room, identity) + 1)
        self._latest_expiry = max(self._latest_expiry, expiry)
        mark = "" if anonymous_address is None else f"@{anonymous_address.replace(':', '-')}"
        username = f"{expiry}:{self._key_id}{mark}:{room}:{identity}"
        return username, base64.b64encode(hmac.digest(self.key.secret, username.encode(), "sha1")).decode()

    def revoke(self, room: str, identity: str | None, now: float, seconds: float) -> TurnRevocation:
        """Revoke all credentials so far of an identity, or with None of a room. `seconds` is their lifetime."""
        room, identity = digest_name(room), WHOLE_ROOM if identity is None else digest_name(identity)
        of_other_nodes = max(int(now + seconds) + CLOCK_MARGIN_SECONDS, self._revoked_until(room, identity) + 1)
        revocation = TurnRevocation(room, identity, max(self._latest_expiry, of_other_nodes))
        self._store.write_behind([entry_of(revocation)])
        return revocation

    def list_revocations(self, now: float) -> list[TurnRevocation]:
        """Return the revocations whose credentials have not expired, oldest first."""
        entries = sorted(self._store.records(TURN_REVOCATION_KIND), key=lambda entry: entry.version)
        return [revocation_of(entry) for entry in entries if entry.end > now]

    def _revoked_until(self, room: str, identity: str) -> int:
        of_identity = self._store.version_of(TURN_REVOCATION_KIND, f"{room}:{identity}")
        of_room = self._store.version_of(TURN_REVOCATION_KIND, f"{room}:{WHOLE_ROOM}")
        return int(max(of_identity, of_room)) // 1000
