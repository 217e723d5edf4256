"""Clients without a token: their origins, identities and rooms, and the limits of their addresses. No I/O.

Like a guest, such a client sends a *pass* in place of a token: `anonymous~` and a secret that the client keeps. The identity is a
hash of the pass, and so the same at every node. Anybody can make new identities, so all limits count by address.
"""

import fnmatch
import glob
import math
import re
from collections import OrderedDict, defaultdict
from collections.abc import Sequence
from hashlib import blake2b
from typing import Final
from weakref import WeakValueDictionary

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.text import name_violation
from palaver.rooms.observer import LeaveReason
from palaver.rooms.participant import Participant
from palaver.rooms.rights import ANONYMOUS_PREFIX, Claims, Grants
from palaver.rooms.room import Room
from palaver.settings import AnonymousSettings, LiveSettings
from palaver.settings.addresses import AllowedOrigins, limit_key

PASS_PREFIX: Final = "anonymous~"
_PASS: Final = re.compile(rf"{PASS_PREFIX}[\w-]{{16,64}}", re.ASCII)
IDENTITY_BYTES: Final = 12
"""Size of the hash in an identity, in bytes. Everybody in a room sees the identity, and must not find a pass for it."""
EXPIRES_AT: Final = 4_102_444_800.0
"""Nominal expiry of every pass, the year 2100, in seconds since the Unix epoch. Access really ends with the settings."""
BURST_SECONDS: Final = 20.0
"""Time whose messages and bytes an address may send at once, in seconds."""

SWITCHED_OFF: Final = "this node admits no anonymous clients: anonymous.origins is empty"
WRONG_ORIGIN: Final = "anonymous.origins does not list the origin of this page"
TOO_MANY_MESSAGES: Final = "this address sends more messages than anonymous.messages_per_second allows"
TOO_MANY_BYTES: Final = "this address sends more bytes than anonymous.message_bytes_per_second allows"
_RATE_SETTINGS: Final = {TOO_MANY_MESSAGES: "messages_per_second", TOO_MANY_BYTES: "message_bytes_per_second"}


class AnonymousHandshake(Struct, frozen=True, array_like=True, gc=False):
    """Result of a handshake that `anonymous.origins` has allowed. Follows its client to other nodes and workers."""

    origins: tuple[str, ...]
    """Origin headers of the request: one for a page, none for a program."""
    allows_tokens: bool
    """Whether `gateway.origins` has allowed the handshake, too."""


class AddressBudget:
    """Usage of all anonymous clients from one address in this process. Whoever charges or counts must keep the object."""

    __slots__ = ("__weakref__", "_access", "_bytes_due", "_messages_due", "names", "rooms")

    def __init__(self, access: AnonymousAccess) -> None:
        self.names = 0
        """Number of participants, PeerJS ids and y-webrtc subscriptions, for `anonymous.names_per_address`."""
        self.rooms: defaultdict[str, int] = defaultdict(int)
        """Number of participants by room."""
        self._access = access
        self._messages_due = self._bytes_due = -math.inf  # theoretical arrival times (GCRA)

    def charge(self, size: int, now: float) -> str | None:
        """Count one message of `size` bytes, or count nothing and return the text of its refusal. `now` is monotonic.

        The last message of a burst may overdraw the bytes, so that no message is too large to ever pass.
        """
        messages_due, bytes_due, access = self._messages_due, self._bytes_due, self._access
        messages_due = (messages_due if messages_due > now else now) + access.message_seconds
        if messages_due - now > BURST_SECONDS + 1e-6:
            return TOO_MANY_MESSAGES
        if bytes_due - now >= BURST_SECONDS:
            return TOO_MANY_BYTES
        self._messages_due = messages_due
        self._bytes_due = (bytes_due if bytes_due > now else now) + size * access.byte_seconds
        return None

    def refund(self, size: int) -> None:
        """Take back the latest `charge`."""
        self._messages_due -= self._access.message_seconds
        self._bytes_due -= size * self._access.byte_seconds

    def count_refusal(self, text: str) -> None:
        """Count a refusal of `charge` that the client is told of."""
        self._access.refusals[_RATE_SETTINGS[text]] += 1

    def wait_seconds(self, now: float) -> float:
        """Return the time until `charge` accepts a message again."""
        return max(0.0, max(self._messages_due + self._access.message_seconds, self._bytes_due) - BURST_SECONDS - now)


class AnonymousAccess:
    """Rules of the settings `anonymous`, and the budgets of addresses.

    The caller must call `configure` after a reload, and report the participants that enter and leave this node's rooms.
    """

    def __init__(self, settings: LiveSettings) -> None:
        self.refusals = dict.fromkeys(
            ("origins", "rooms", "rooms_per_address", "names_per_address", *_RATE_SETTINGS.values()), 0
        )
        """Number of refusals by the setting that has caused them."""
        self._live = settings
        self._recent: OrderedDict[str, AddressBudget] = OrderedDict()
        """Budgets that were used last, so that reconnecting resets no limit."""
        self._displaced: WeakValueDictionary[str, AddressBudget] = WeakValueDictionary()
        """Other budgets, as long as somebody keeps them."""
        self._seats: dict[str, dict[str, AddressBudget]] = {}
        """Budgets that the anonymous participants count against, by room and identity."""
        self.configure()

    @property
    def settings(self) -> AnonymousSettings:
        return self._live.anonymous

    def configure(self) -> None:
        """Apply the current settings, also to the budgets that connections keep."""
        settings = self.settings
        self.message_seconds = 1 / settings.messages_per_second
        self.byte_seconds = 1 / settings.message_bytes_per_second
        self._origins = AllowedOrigins(settings.origins)
        globs = ("*".join(map(glob.escape, pattern.split("*"))) for pattern in settings.rooms)
        self._rooms = [re.compile(fnmatch.translate(pattern)) for pattern in globs]

    def allows_origin(self, origins: Sequence[str]) -> bool:
        """Return whether a request with these Origin headers may be anonymous. A request without one comes from a program."""
        return self._origins.admits_request(origins)

    def allows_room(self, room: str) -> bool:
        return name_violation(room) is None and any(pattern.match(room) for pattern in self._rooms)

    def budget(self, address: str) -> AddressBudget:
        """Return the budget that all anonymous clients from an IPv4 address or an IPv6 prefix share."""
        key = limit_key(address, self._live.gateway.ipv6_prefix)
        known = self._recent.pop(key, None) or self._displaced.pop(key, None)
        budget = self._recent[key] = AddressBudget(self) if known is None else known
        while len(self._recent) > self._live.limits.remembered_callers:
            oldest, displaced = self._recent.popitem(last=False)
            self._displaced[oldest] = displaced
        return budget

    # --- claims ---

    def check_handshake(self, handshake: AnonymousHandshake | None) -> None:
        """Raise ProtocolError forbidden unless the current settings let a connection be anonymous."""
        if handshake is None or not self.allows_origin(handshake.origins):
            self.refusals["origins"] += 1
            raise ProtocolError("forbidden", WRONG_ORIGIN if self.settings.origins else SWITCHED_OFF, need="anonymous")

    def claims_of(self, text: str) -> Claims:
        """Return the claims of a pass, which open no room before `claims_in`. Raise ProtocolError token_invalid."""
        if not _PASS.fullmatch(text):
            rule = f"an anonymous client must append 16 to 64 random letters or digits to {PASS_PREFIX}"
            raise ProtocolError("token_invalid", rule)
        return Claims(
            identity=ANONYMOUS_PREFIX + blake2b(text.encode(), digest_size=IDENTITY_BYTES).hexdigest(),
            expires_at=EXPIRES_AT,
            key_id="",
            grants=Grants(can_update_own_metadata=self._live.auth.can_update_own_metadata),
            role="participant",
            issued_at=0.0,
            decided_at=0.0,  # older than every decision, which presenting the pass again therefore never undoes
            call="p2p",
            has_default_metadata_grant=True,
        )

    def claims_in(self, claims: Claims, room: str) -> Claims:
        """Return an anonymous client's claims for one room. Raise ProtocolError forbidden if the room is not open to it."""
        if not self.settings.origins:
            self.refusals["origins"] += 1
            raise ProtocolError("forbidden", SWITCHED_OFF, need="anonymous")
        if not self.allows_room(room):
            self.refusals["rooms"] += 1
            patterns = ", ".join(self.settings.rooms) or "none"
            rule = f"anonymous clients may only enter the rooms of anonymous.rooms: {patterns}"
            raise ProtocolError("forbidden", rule, need="room")
        return replace(claims, grants=replace(claims.grants, room=room, room_join=True))

    # --- seats ---

    def check_seat(self, room: str, identity: str, budget: AddressBudget) -> None:
        """Raise ProtocolError limit if an address may not have another participant, or none in another room."""
        if self._seats.get(room, {}).get(identity) is budget:
            return
        rooms, names = self.settings.rooms_per_address, self.settings.names_per_address
        if room not in budget.rooms and len(budget.rooms) >= rooms:
            self.refusals["rooms_per_address"] += 1
            rule = f"anonymous.rooms_per_address allows this address {rooms} rooms"
            raise ProtocolError("limit", rule, limit=ExceededLimit("roomsPerAddress", rooms))
        if budget.names >= names:
            self.refusals["names_per_address"] += 1
            rule = f"anonymous.names_per_address allows this address {names} participants, ids and subscriptions"
            raise ProtocolError("limit", rule, limit=ExceededLimit("namesPerAddress", names))

    def add_seat(self, room: Room, identity: str, budget: AddressBudget) -> None:
        """Count a participant against an address, unless the participant counts already."""
        seats = self._seats.setdefault(room.id, {})
        if len(seats) == 1 and (earlier := next(iter(seats))) not in room.peer_of:  # has kept the empty room open
            _release(seats.pop(earlier), room.id)
        if identity not in seats:
            seats[identity] = budget
            budget.names += 1
            budget.rooms[room.id] += 1

    def remove_seat(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        """Stop counting a participant who has left. The last one of a room counts until the room closes."""
        seats = self._seats.get(room.id)
        if seats and participant.identity in seats and (room.participants or reason == "replaced"):
            _release(seats.pop(participant.identity), room.id)

    def remove_room(self, room: Room) -> None:
        """Stop counting the participants of a room that has closed, or has moved to another node."""
        for budget in self._seats.pop(room.id, {}).values():
            _release(budget, room.id)


def _release(budget: AddressBudget, room: str) -> None:
    budget.names -= 1
    budget.rooms[room] -= 1
    if not budget.rooms[room]:
        del budget.rooms[room]
