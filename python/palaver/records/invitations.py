"""Invitations for guests without a token."""

import hmac
import math
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from hashlib import blake2b
from itertools import islice, takewhile
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.invitation import MAX_USES, CreateInvitation, Invitation
from palaver.protocol.types import Role
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.records.write_queue import Change, durable
from palaver.rooms.observer import OPERATOR
from palaver.rooms.reserved import check_not_reserved
from palaver.rooms.rights import GUEST_PREFIX, OWN_NAME, RANK, Claims, Grants, is_moderator
from palaver.settings import LiveSettings

ENTRY_KIND: Final = "invitation"
GUESTS_SUFFIX: Final = ".guests"
"""Suffix of the ids of entries that list an invitation's guests: `ID.NODE.guests`, or `ID.guests` in earlier releases. Each node
writes only its own entry, because versions of one entry replace each other. So guests admitted on both sides of a network
partition are all kept, and neither side can undo a revocation."""

ALPHABET: Final = "abcdefghijkmnpqrstuvwxyz23456789"
"""Base-32 alphabet of invitation codes, without the easily confused characters l, o, 0 and 1."""
ROOM_LETTERS: Final = 3
"""Length of the room hash that begins an invitation id. The hash keeps a room's invitations adjacent in the entry store."""
ID_LETTERS: Final = 7
CODE_LETTERS: Final = 18
"""Length of an invitation code, which is the id followed by a secret. The secret has 55 bits: at a thousand guesses per
second, finding a code takes half a million years."""
GUEST_LETTERS: Final = 10
NODE_LETTERS: Final = 10

MAX_PER_ROOM: Final = 1000
"""Maximum number of invitations per room."""
REJOIN_SECONDS: Final = 4 * 3600.0
"""Time for which known guests may rejoin after their invitation has expired, in seconds. A call can outlast the expiry."""
MAX_CALL_SECONDS: Final = 24 * 3600.0
"""Longest expected call, in seconds. Guests who join less than this time before an invitation expires are stored, so
that they can rejoin after the expiry."""
ROLE_AFTER_REVOCATION: Final[Role] = "participant"
"""Highest role that the guests of a revoked invitation keep while they stay in their room."""
ENCODER_SUFFIX: Final = "whip-encoder"
"""Identity suffix of all WHIP encoders that use one invitation, so that a reconnecting encoder replaces its earlier session."""
CLAIMS_SECONDS: Final = 10 * 365 * 86_400
"""Nominal lifetime of a guest's claims, in seconds. Access really ends with the invitation, which every join checks."""

_GUEST_TOKEN: Final = re.compile(rf"([{ALPHABET}]{{{CODE_LETTERS}}})(?:~([\w-]{{8,64}}))?", re.ASCII)
_IDENTITY: Final = re.compile(rf"{GUEST_PREFIX}([{ALPHABET}]{{{ID_LETTERS}}})-([{ALPHABET}]{{{GUEST_LETTERS}}})")


class InvitationRecord(Struct, frozen=True, omit_defaults=True):
    """Stored content of an invitation. Times are in seconds since the Unix epoch."""

    room: str
    code: str
    by: str
    made_at: float
    role: Role
    uses: int | None = None
    knock: bool = False
    name: str = ""
    revoked: bool = False

    @property
    def is_privileged(self) -> bool:
        """Whether the guests lose their role with a revocation."""
        return RANK[self.role] > RANK[ROLE_AFTER_REVOCATION]

    def has_allowed(self, created: InvitationRecord) -> bool:
        """Return whether the role of this invitation has sufficed for one of its guests to create another invitation."""
        return is_moderator(self.role) and RANK[created.role] <= RANK[self.role]


class Revocation(NamedTuple):
    role: Role
    """Role that the revoked invitation has given."""
    at: float
    """Time of the revocation, or of the exclusion of the creator, in seconds since the Unix epoch."""


class InvitationWithGuests(NamedTuple):
    """Stored invitation with its guests. The invitation may be revoked, expired or used up."""

    id: str
    record: InvitationRecord
    until: float | None
    guests: frozenset[str]
    """Identity suffixes of the guests who have joined or been approved. Emptied REJOIN_SECONDS after the invitation expires."""

    @property
    def used(self) -> int:
        return len(self.guests) if self.record.uses is not None or self.record.knock else 0

    def admits_again(self, guest: str, reason: str) -> bool:
        """Return whether a known guest may rejoin with an invitation that accepts no new guests.

        `reason` is the result of `unavailable_reason`. Known guests may rejoin if the invitation is used up or expired,
        but not if it is revoked. WHIP encoders may not rejoin after the expiry.
        """
        if reason == "revoked" or guest not in self.guests:
            return False
        return reason == "used" or not self.is_encoder(guest)

    def is_encoder(self, guest: str) -> bool:
        """Return whether a guest has appended ENCODER_SUFFIX. Anybody with the code can, so it proves no earlier join."""
        return guest == _letters_of(f"{self.record.code}~{ENCODER_SUFFIX}".encode(), GUEST_LETTERS)

    def unavailable_reason(self, now: float) -> str | None:
        """Return why the invitation admits no new guests ("revoked", "ended" or "used"), or None if it still does."""
        if self.record.revoked:
            return "revoked"
        if self.until is not None and now >= self.until:
            return "ended"
        return "used" if self.record.uses is not None and self.used >= self.record.uses else None


_END_MESSAGES: Final = {
    "revoked": "the invitation has been revoked",
    "ended": "the invitation has expired",
    "used": "the invitation has reached its maximum number of guests",
}
_decode_record: Final = msgspec.msgpack.Decoder(InvitationRecord).decode
_encode: Final = msgspec.msgpack.encode


class Invitations:
    """Rules for creating and revoking invitations to rooms, and for admitting their guests."""

    def __init__(
        self,
        store: ReplicatedEntryStore,
        node: str,
        wall: Callable[[], float],
        entropy: Callable[[int], bytes],
        settings: LiveSettings | None = None,
        *,
        check_lifetime: Callable[[float], None] = lambda seconds: None,
        has_banned_guest: Callable[[str, str], bool] = lambda id, room: False,
        excluded_at: Callable[[str, str, float], float | None] = lambda identity, room, acted_at: None,
        keeps_seat: Callable[[str, str], bool] = lambda identity, room: False,
    ) -> None:
        """Create the invitation service, which stores its invitations in `store`.

        `node` is this node's name, unique in the cluster. `wall()` returns seconds since the Unix epoch, and `entropy(n)` returns
        n random bytes. `settings` has the default grants of guests. `has_banned_guest` takes an invitation's id and room.
        `excluded_at` is `BanStore.excluded_at` for the present time, and `keeps_seat` is `RuleStore.keeps_seat`.
        """
        self._store = store
        self.writes = store.writes
        self._guests_suffix = f".{_letters_of(node.encode(), NODE_LETTERS)}{GUESTS_SUFFIX}"
        self._wall = wall
        self._entropy = entropy
        self._check_lifetime = check_lifetime
        self._has_banned_guest = has_banned_guest
        self._excluded_at = excluded_at
        self._keeps_seat = keeps_seat
        self._settings = settings

    # --- interface for moderators ---

    def find_repeated(self, room: str, request: CreateInvitation, by: str, rank: int) -> Invitation | None:
        """Return the invitation that `by` has already created with the same idempotency key (`request.key`), or None."""
        known = None if request.key is None else self._find(_idempotent_id(room, by, request.key))
        return None if known is None else self._to_wire(known, rank)

    def create(self, room: str, request: CreateInvitation, by: str, rank: int) -> Change[Invitation]:
        """Create an invitation. `by` is the creator, and `rank` the rank of the creator's role.

        Raise ProtocolError with `forbidden` if the invited role ranks above `rank`, the room is reserved or the creator's own
        invitation is revoked, `limit` if the room or the store has too many invitations, or `unavailable` if the disk fails or
        the clock is too far behind.
        """
        check_not_reserved(room)
        if RANK[request.role] > rank:
            raise ProtocolError("forbidden", "you cannot invite guests to a role above your own", need="role")
        id = self._new_id(room) if request.key is None else _idempotent_id(room, by, request.key)
        if self.count(room) >= MAX_PER_ROOM:
            raise ProtocolError(
                "limit",
                f"a room can have at most {MAX_PER_ROOM} invitations: revoke some first",
                limit=ExceededLimit("invitations", MAX_PER_ROOM),
            )
        if request.ttl_s is not None:
            self._check_lifetime(request.ttl_s)
        now = self._wall()
        code = id + _to_letters(self._entropy(CODE_LETTERS - ID_LETTERS))
        record = InvitationRecord(room, code, by, now, request.role, request.uses, request.knock, request.name)
        if self._has_revoked_origin(record):
            rule = "the invitation with which you have joined is revoked, so you cannot invite others"
            raise ProtocolError("forbidden", rule, need="role")
        if self._creator_excluded_at(record) is not None:
            rule = (
                "you or the creator of your invitation have been excluded from this room, so you cannot invite others"
            )
            raise ProtocolError("forbidden", rule, need="role")
        until = None if request.ttl_s is None else now + request.ttl_s
        yield from self._store.put(ENTRY_KIND, id, _encode(record), until)
        return self._to_wire(InvitationWithGuests(id, record, until, frozenset()), rank)

    def count(self, room: str) -> int:
        """Return the number of a room's invitations. Rooms with the same hash prefix are included."""
        return sum(1 for _ in self._entries(room))

    def room_of(self, id: str) -> str:
        """Return the room of an invitation, or "" if the invitation is unknown."""
        invitation = self._find(id)
        return "" if invitation is None else invitation.record.room

    def of_room(self, room: str, rank: int) -> list[Invitation]:
        """Return the active invitations of a room. Secret codes are omitted for roles above `rank`, the requester's role rank."""
        invitations = map(self._with_guests, self._entries(room))
        return [self._to_wire(invitation, rank) for invitation in invitations if invitation.record.room == room]

    def revoke(self, room: str, id: str, rank: int) -> Change[list[Invitation]]:
        """Revoke an invitation with those that its guests have created through its role, and return them all.

        Return none if the invitation is already revoked, or has expired and can give nothing to any guest. Raise
        ProtocolError with `not_found` if the room has no such invitation, `forbidden` if the invited role ranks above
        `rank`, or `unavailable` if the change cannot be written to disk.
        """
        invitation = self._find(id)
        if invitation is None or invitation.record.room != room:
            raise ProtocolError("not_found", "this room has no such invitation", path="$.id")
        if RANK[invitation.record.role] > rank:
            raise ProtocolError("forbidden", "you cannot revoke an invitation to a role above your own", need="role")
        reason = invitation.unavailable_reason(self._wall())
        if reason == "revoked" or (reason == "ended" and not (invitation.guests or invitation.record.is_privileged)):
            return []
        revoked = self._with_descendants([invitation], room)
        yield from self._store.update_all(map(self._revocation_entry, revoked))
        self._drop_guests(revoked)
        return [self._to_wire(invitation, rank) for invitation in revoked]

    def revoke_orphans(self, room: str) -> None:
        """Revoke a room's invitations that guests of a revoked invitation have created at a node that lacked the revocation."""
        invitations = map(self._with_guests, self._entries(room))
        if orphans := [invitation for invitation in invitations if self._has_revoked_origin(invitation.record)]:
            revoked = self._with_descendants(orphans, room)
            self._store.write_behind([*map(self._revocation_entry, revoked)])
            self._drop_guests(revoked)

    def is_revoked(self, id: str) -> bool:
        entry = self._store.get(ENTRY_KIND, id)
        return entry is not None and _is_revocation(entry)

    def find_revocation(self, id: str) -> Revocation | None:
        """Return when an invitation has stopped giving its role, because it is revoked or its creator is excluded."""
        entry = self._store.get(ENTRY_KIND, id)
        if entry is None or entry.gone or id.endswith(GUESTS_SUFFIX):
            return None
        record = _decode_record(entry.body)
        at = entry.end if record.revoked else self._creator_excluded_at(record)
        return None if at is None else Revocation(record.role, at)

    def hosts_since(self, id: str) -> float:
        """Return the Unix time at which the operator has created an invitation, or infinity for a participant's invitation."""
        invitation = self._find(id)
        return invitation.record.made_at if invitation is not None and invitation.record.by == OPERATOR else math.inf

    def on_role_ended(self, listener: Callable[[str, bool], object]) -> None:
        """Call `listener` with the room of an invitation that is revoked, or that a guest has created.

        The second argument is whether guests lose a role. The listener must not use the store, which is just reporting its
        changes.
        """

        def changed(entry: VersionedEntry) -> None:
            if not entry.gone and not entry.id.endswith(GUESTS_SUFFIX):
                record = _decode_record(entry.body)
                if record.revoked or invitation_of(record.by):
                    listener(record.room, record.revoked and record.is_privileged)

        self._store.subscribe(ENTRY_KIND, changed)

    def on_revoked(self, listener: Callable[[], object]) -> None:
        """Call `listener` after any node has revoked an invitation."""

        def changed(entry: VersionedEntry) -> None:
            if _is_revocation(entry):
                listener()

        self._store.subscribe(ENTRY_KIND, changed)

    def admit(self, room: str, identity: str, rank: int) -> Change[Invitation | None]:
        """Approve a guest whose invitation requires approval, and return the invitation.

        Return None if `identity` is not such a guest or is already approved. Raise ProtocolError with `invitation_over`
        if the invitation accepts no new guests, or `unavailable` if the approval cannot be written to disk.
        """
        match = _IDENTITY.fullmatch(identity)
        invitation = self._find(match[1]) if match is not None else None
        if (
            match is None
            or invitation is None
            or invitation.record.room != room
            or not self._needs_approval(invitation)
        ):
            return None
        if match[2] in invitation.guests:
            return None
        yield from self._store.put(ENTRY_KIND, *self._list_with(invitation, match[2]))
        return self._to_wire(invitation, rank)

    def is_approved(self, room: str, identity: str) -> bool:
        """Return whether `admit` has approved an identity for this room."""
        invitation = self._find(invitation_of(identity) or "")
        if invitation is None or invitation.record.room != room:
            return False
        return self._needs_approval(invitation) and identity[-GUEST_LETTERS:] in invitation.guests

    def approve_present(self, id: str, identities: Iterable[str]) -> None:
        """Spare the guests of an invitation who are in its room the approval that newcomers need after a ban."""
        invitation = self._find(id)
        if invitation is None or invitation.record.knock or invitation.record.uses is not None:  # these are recorded
            return
        guests = [identity[-GUEST_LETTERS:] for identity in identities if invitation_of(identity) == id]
        unknown = [guest for guest in guests if guest not in invitation.guests]
        if unknown := unknown[: max(0, MAX_USES - len(invitation.guests))]:
            self._record_behind(invitation, *unknown)

    # --- interface for guests ---

    def claims_of(self, token: str) -> Claims | None:
        """Return the claims for a guest's token of the form `CODE~SUFFIX`, or None if `token` is not an invitation code.

        Raise ProtocolError with `token_invalid` if the invitation is unknown or the suffix is missing.
        """
        match = _GUEST_TOKEN.fullmatch(token)
        if match is None:
            return None
        code, suffix = match.groups()
        invitation = self._find(code[:ID_LETTERS])
        if invitation is None or not hmac.compare_digest(invitation.record.code, code):
            raise ProtocolError(
                "token_invalid",
                "there is no such invitation: its code is incomplete, or the invitation expired long ago",
            )
        if suffix is None:
            rule = (
                "an invitation may have several guests: append ~ and 8 to 64 random letters, different for each guest, "
                "to its code"
            )
            raise ProtocolError("token_invalid", rule)
        record = invitation.record
        guest = _letters_of(token.encode(), GUEST_LETTERS)
        claims = Claims(
            identity=f"{GUEST_PREFIX}{invitation.id}-{guest}",
            expires_at=record.made_at + CLAIMS_SECONDS,
            key_id="",
            grants=Grants(
                room=record.room,
                room_join=True,
                room_admin=is_moderator(record.role),
                can_update_own_metadata=self._settings is None or self._settings.auth.can_update_own_metadata,
            ),
            role=record.role,
            name=record.name,
            issued_at=record.made_at,
            decided_at=record.made_at,
            invitation=invitation.id,
            has_default_metadata_grant=True,
            chosen=(OWN_NAME,),  # the name in an invitation is a suggestion
        )
        return self.without_revoked_role(claims)

    def without_revoked_role(self, claims: Claims) -> Claims:
        """Return claims without a role that the holder's invitation no longer gives. Moved guests have that role in a token."""
        if not claims.identity.startswith(GUEST_PREFIX) or RANK[claims.role] <= RANK[ROLE_AFTER_REVOCATION]:
            return claims
        revocation = self.find_revocation(invitation_of(claims.identity) or "")
        if revocation is None or RANK[claims.role] > RANK[revocation.role]:
            return claims
        return replace(claims, role=ROLE_AFTER_REVOCATION, grants=replace(claims.grants, room_admin=False))

    def check(self, claims: Claims) -> bool:
        """Check a joining guest's invitation, and return whether the guest still needs a moderator's approval.

        Return False for claims without an invitation. Raise ProtocolError with `invitation_over` if the invitation no
        longer admits this guest.
        """
        if not claims.invitation:
            return False
        invitation = self._find(claims.invitation)
        if invitation is None:  # ended so long ago that it was removed
            raise ProtocolError("invitation_over", _END_MESSAGES["ended"], why="ended")
        guest = claims.identity[-GUEST_LETTERS:]
        reason = invitation.unavailable_reason(self._wall())
        if (
            reason == "revoked"
            and not invitation.is_encoder(guest)
            and self._keeps_seat(claims.identity, invitation.record.room)
        ):
            return False
        if reason is not None and not invitation.admits_again(guest, reason):
            raise ProtocolError("invitation_over", _END_MESSAGES[reason], why=reason)
        return guest not in invitation.guests and self._needs_approval(invitation)

    def check_admitted(self, claims: Claims, joined_at: float) -> None:
        """Raise ProtocolError if a guest could only join because a partition hid a revocation, other guests or their ban."""
        invitation = self._find(claims.invitation) if claims.invitation else None
        if invitation is None:
            return
        if invitation.record.revoked:
            if joined_at > (invitation.until or 0.0):  # the time of the revocation
                raise ProtocolError("invitation_over", _END_MESSAGES["revoked"], why="revoked")
        elif claims.identity[-GUEST_LETTERS:] not in invitation.guests:
            if invitation.used == invitation.record.uses:
                raise ProtocolError("invitation_over", _END_MESSAGES["used"], why="used")
            if self._is_known_to_excluded(invitation):
                raise ProtocolError("room_locked", "new guests of this invitation need approval", mode="knock")

    def delays_join(self, claims: Claims) -> bool:
        """Return whether `count_guest` has to wait for the disk."""
        invitation = self._find(claims.invitation) if claims.invitation and self.writes.writer else None
        if invitation is None or invitation.record.uses is None or invitation.record.revoked:
            return False
        return claims.identity[-GUEST_LETTERS:] not in invitation.guests

    @durable
    def count_guest(self, claims: Claims, check_join: Callable[[], None] = lambda: None) -> Change[None]:
        """Record a joining guest, to enforce the invitation's limit of uses or to let the guest rejoin after its expiry.

        Without a limit, the guest is recorded only if the invitation expires within MAX_CALL_SECONDS. With a limit, raise
        ProtocolError `invitation_over` if no new guests are accepted, or `unavailable` if the guest cannot be written to disk.
        `check_join` raises if the join has become impossible while it waited, so that it takes no use.
        """
        invitation, guest = self._find(claims.invitation), claims.identity[-GUEST_LETTERS:]
        if invitation is None or guest in invitation.guests or invitation.record.revoked:  # see `check`
            return
        ends_soon = invitation.until is not None and invitation.until - self._wall() < MAX_CALL_SECONDS
        if invitation.record.uses is not None:
            check_join()
            yield from self._store.put(ENTRY_KIND, *self._list_with(invitation, guest))
        elif ends_soon and not invitation.record.knock and len(invitation.guests) < MAX_USES:
            self._record_behind(invitation, guest)

    def _needs_approval(self, invitation: InvitationWithGuests) -> bool:
        return invitation.record.knock or self._is_known_to_excluded(invitation)

    def _is_known_to_excluded(self, invitation: InvitationWithGuests) -> bool:
        """Return whether a banned guest or an excluded creator could use an invitation to return with another identity."""
        record = invitation.record
        return self._has_banned_guest(invitation.id, record.room) or self._creator_excluded_at(record) is not None

    # --- revocations ---

    def _creator_excluded_at(self, record: InvitationRecord) -> float | None:
        """Return when a ban or a revocation of tokens has excluded an invitation's creator, or None.

        A creator who is a guest may be the creator of that guest's own invitation, so the search continues there.
        """
        creators = {OPERATOR}
        while record.by not in creators:
            if (at := self._excluded_at(record.by, record.room, record.made_at)) is not None:
                return at
            creators.add(record.by)
            id = invitation_of(record.by)
            origin = self._find(id) if id else None
            if origin is not None and origin.record.has_allowed(record):
                record = origin.record
        return None

    def _has_revoked_origin(self, record: InvitationRecord) -> bool:
        """Return whether the creator of an invitation has had the necessary role from an invitation that is revoked."""
        origin = self._find(invitation_of(record.by) or "")
        return origin is not None and origin.record.revoked and origin.record.has_allowed(record)

    def _with_descendants(self, origins: list[InvitationWithGuests], room: str) -> list[InvitationWithGuests]:
        """Return invitations together with the active ones that their guests have created, and so on."""
        created: dict[str | None, list[InvitationWithGuests]] = {}
        for invitation in map(self._with_guests, self._entries(room)):
            created.setdefault(invitation_of(invitation.record.by), []).append(invitation)
        found, pending = {}, origins.copy()
        while pending:
            origin = pending.pop()
            found[origin.id] = origin
            pending += [child for child in created.pop(origin.id, ()) if origin.record.has_allowed(child.record)]
        return [*found.values()]

    def _revocation_entry(self, invitation: InvitationWithGuests) -> VersionedEntry:
        body = _encode(replace(invitation.record, revoked=True))
        return VersionedEntry(ENTRY_KIND, invitation.id, 0, float(self._wall()), body=body)

    def _drop_guests(self, invitations: list[InvitationWithGuests]) -> None:
        lists = [entry for invitation in invitations for entry in self._guest_entries(invitation.id)]
        self._store.write_behind([replace(entry, gone=True, body=b"") for entry in lists])

    # --- records ---

    def _record_behind(self, invitation: InvitationWithGuests, *guests: str) -> None:
        """Record guests if possible, without waiting for the disk. Only their later joins depend on the record."""
        with suppress(ProtocolError):
            id, body, until = self._list_with(invitation, *guests)
            self._store.check_limit(ENTRY_KIND, id)
            self._store.write_behind([VersionedEntry(ENTRY_KIND, id, 0, until, body=body)])

    def _list_with(self, invitation: InvitationWithGuests, *added: str) -> tuple[str, bytes, float | None]:
        """Return id, body and expiry of this node's guest list with further guests. Raise ProtocolError invitation_over."""
        if (reason := invitation.unavailable_reason(self._wall())) is not None:
            raise ProtocolError("invitation_over", _END_MESSAGES[reason], why=reason)
        entry_id = invitation.id + self._guests_suffix
        entry = self._store.get(ENTRY_KIND, entry_id)
        before = entry.body.decode().split() if entry is not None else []
        guests = " ".join([*before, *added][-MAX_USES:])
        return entry_id, guests.encode(), None if invitation.until is None else invitation.until + REJOIN_SECONDS

    def _find(self, id: str) -> InvitationWithGuests | None:
        entry = self._store.get(ENTRY_KIND, id)
        return None if entry is None or entry.gone or id.endswith(GUESTS_SUFFIX) else self._with_guests(entry)

    def _with_guests(self, entry: VersionedEntry) -> InvitationWithGuests:
        """Return an invitation with its guests. If both sides of a partition have used it up, the later guests do not count."""
        record, lists = _decode_record(entry.body), sorted(self._guest_entries(entry.id), key=attrgetter("version"))
        guests = dict.fromkeys(guest for admitted in lists for guest in admitted.body.decode().split())
        return InvitationWithGuests(entry.id, record, entry.until, frozenset(islice(guests, record.uses)))

    def _guest_entries(self, id: str) -> Iterator[VersionedEntry]:
        """Return the guest lists of an invitation from all nodes."""
        return takewhile(lambda entry: entry.id.startswith(f"{id}."), self._store.after(ENTRY_KIND, id))

    def _entries(self, room: str) -> Iterator[VersionedEntry]:
        """Return the invitations of a room, and of other rooms with the same hash prefix."""
        prefix = _letters_of(room.encode(), ROOM_LETTERS)
        entries = takewhile(lambda entry: entry.id.startswith(prefix), self._store.after(ENTRY_KIND, prefix))
        return (entry for entry in entries if not entry.id.endswith(GUESTS_SUFFIX))

    def _to_wire(self, invitation: InvitationWithGuests, rank: int) -> Invitation:
        record = invitation.record
        return Invitation(
            id=invitation.id,
            room=record.room,
            role=record.role,
            by=record.by,
            code=record.code if RANK[record.role] <= rank else None,
            until=None if invitation.until is None else int(invitation.until),
            uses=record.uses,
            used=invitation.used,
            knock=record.knock,
            name=record.name,
        )

    def _new_id(self, room: str) -> str:
        while self._store.get(ENTRY_KIND, id := _id_of(room, self._entropy(16))) is not None:
            pass
        return id


def invitation_of(identity: str) -> str | None:
    """Return the id of the invitation that a guest's identity contains, or None for any other identity."""
    match = _IDENTITY.fullmatch(identity)
    return None if match is None else match[1]


def _is_revocation(entry: VersionedEntry) -> bool:
    return not entry.gone and not entry.id.endswith(GUESTS_SUFFIX) and _decode_record(entry.body).revoked


def _id_of(room: str, seed: bytes) -> str:
    return _letters_of(room.encode(), ROOM_LETTERS) + _letters_of(seed, ID_LETTERS - ROOM_LETTERS)


def _idempotent_id(room: str, by: str, key: str) -> str:
    """Return the id of the invitation that `by` creates with this idempotency key."""
    return _id_of(room, f"{by}\n{key}".encode())


def _letters_of(text: bytes, count: int) -> str:
    """Return a hash of `text` as `count` characters from ALPHABET."""
    return _to_letters(blake2b(text, digest_size=count).digest())


def _to_letters(data: bytes) -> str:
    return "".join(ALPHABET[byte % 32] for byte in data)
