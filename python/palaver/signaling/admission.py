"""Admission of clients and requests: states, grants, rate limits, overload, and refused joins."""

import logging
import math
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator, Mapping
from itertools import count
from typing import Final, Literal, NoReturn, get_args

import msgspec
from msgspec import Struct

from palaver.base.construction import part_of_node
from palaver.native import RateLimit
from palaver.observe.logs import remove_secrets
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import AppMethodError, ExceededLimit, NodeBusyError, ProtocolError
from palaver.protocol.methods.conversation import MAX_DATA, SendMessage
from palaver.protocol.methods.session import Join
from palaver.protocol.methods.table import METHODS
from palaver.protocol.types import MAX_ATTRIBUTES, Role, Source
from palaver.rooms.rights import Claims, Grants, RequiredGrant, is_moderator, token_identity
from palaver.rooms.session import SignalingSession, State
from palaver.settings import LimitSettings, LiveSettings
from palaver.settings.addresses import limit_key
from palaver.signaling.join_queue import JoinKind, JoinQueue
from palaver.signaling.message import (
    AnonymousLimits,
    ClientConnectionState,
    Message,
    MessageOrDict,
    RateLimitState,
    RateLimitTable,
    Wait,
)
from palaver.signaling.ports import Connection

log = logging.getLogger(__name__)

SHEDDING: Final = (
    "the event loop is on time again: all requests are accepted",
    "the event loop lags: statistics and traces are refused",
    "the event loop lags heavily: quality reports are refused, too",
)
CALM_UPDATES: Final = 100
"""Number of consecutive measurements without lag, about 10 s, after which the end of load shedding is logged. The lag of an
overloaded node crosses the limit every few seconds."""
_IN_ROOM: Final = frozenset[State]({"joined"})
_AUTHENTICATED: Final = frozenset[State]({"authed", "joined"})

# Session states in which each method may be called (protocol § 2 and § 5).
ALLOWED_STATES: Final[dict[str, frozenset[State]]] = {
    **dict.fromkeys(METHODS, _IN_ROOM),
    "auth": frozenset({"new"}),
    "join": frozenset({"new", "authed", "joined"}),
    "validateToken": _AUTHENTICATED,
    "refreshToken": _AUTHENTICATED,
    "heartbeat": _AUTHENTICATED,
    "roomInfo": _AUTHENTICATED,
    "debugPing": _AUTHENTICATED,
}

REQUIRED_GRANTS: Final[dict[str, RequiredGrant]] = {"createConsumer": "canSubscribe"}
_GRANT_FIELDS: Final = dict(zip(Grants.__struct_encode_fields__, Grants.__struct_fields__, strict=True))
assert set(get_args(RequiredGrant)) <= set(_GRANT_FIELDS), "every required grant is a field of Grants"


RATE_CLASSES: Final = ("request", "candidate", "stats", "ping")
_REQUESTS: Final = RATE_CLASSES.index("request")
_ACCOUNTS: Final = ("connection", "address", "identity")
WORK_PER_REQUEST: Final = 20
"""Number of items, such as listed peers or created consumers, that the rate limiter charges as one extra request. Handling one
item takes a twentieth of the time of a small request."""
PINGS_PER_SECOND: Final = 2  # protocol § 5, debugPing

# Overload level from which each method is refused. Signaling methods are never refused.
SHED_AT: Final = {"audioLevel": 1, "videoStats": 1, "audioStats": 1, "traceEvent": 1, "networkQuality": 2}
SHED_AFTER_MS: Final = 2000
"""Retry delay for requests that load shedding has refused, in ms: twice the averaging period of the event loop's lag."""
STATISTICS_METHODS: Final = frozenset({"audioStats", "videoStats", "traceEvent"})
"""Methods that can take megabytes for each participant, and that no call needs."""
STATISTICS_MEMORY: Final = 0.75
"""Used fraction of the memory from which STATISTICS_METHODS are refused. It is below the limit for new rooms, so that statistics
keep nobody out, and far enough from the end for what arrives between two measurements."""
SCARCE_BROADCAST_FACTOR: Final = 256
"""Divisor of the byte rate limit for broadcasts while all joins wait for memory. Rooms keep events for up to two minutes, and
the default becomes 1 KiB a second, which suffices for chat and moderation."""


BROADCAST_METHODS: Final = frozenset(
    {
        "createProducer",
        "closeProducer",
        "replaceTrack",
        "updateProducer",
        "changeEncoding",
        "sendMessage",
        "updatePeer",
        "updateRoom",
        "lockRoom",
        "kickUser",
        "claim",
        "traceEvent",
    }
)
"""Methods whose params are sent on to the whole room, and therefore count against the sender's byte rate limit. Joins are charged
separately, once their identity is known."""
_BROADCAST_BYTES: Final = len(RATE_CLASSES)
_RECEIVED_BYTES: Final = _BROADCAST_BYTES + 1
"""Index of the limit for received bytes in the rate-limit state of an identity."""
UPKEEP_METHODS: Final = frozenset({"auth", "refreshToken", "heartbeat", "keepPeers", "leave", "disconnect"})
"""Methods that, like a resume, only keep or end a session. No other anonymous client can make these requests fail."""
ANONYMOUS_METHODS: Final = frozenset(METHODS) - {
    *("claim", "createInvitation", "startRecording"),  # write to disks; a guest would also escape the limits by address
    *STATISTICS_METHODS,
}
"""Methods that anonymous clients may call. The methods of an application expect callers whom it knows."""
LARGE_BYTES: Final = 4096
"""Size in bytes above which a message also counts against the byte rate limit, not only against the request rate limit."""


OverloadCause = Literal["memory", "requests", "offers", "takeover", "media_threads"]

OVERLOAD_LIMITS: Final[dict[OverloadCause, tuple[float, float]]] = {
    "memory": (0.85, 0.95),  # used fraction of the limit
    "requests": (0.5, 2.0),  # seconds that requests of running calls wait
    "offers": (0.5, 2.0),  # seconds that offers wait for media nodes
    "takeover": (0.5, math.inf),  # seconds since the rooms and clients of a lost node began to wait
    "media_threads": (1.0, math.inf),  # 1 if all media nodes are overloaded
}
"""Measurements from which new rooms wait, and from which joins of open rooms wait, too. Requests of running calls and resumes
never wait for admission. The delays are long enough to keep the event loop fully used, and far below the clients' timeouts."""


class LoadSheddingError(ProtocolError):
    """Error for a low-priority request that an overloaded node refuses. Such refusals do not count as errors of the client."""

    def __init__(self, state: str = "overloaded") -> None:
        super().__init__("rate_limited", f"the node is {state}; send statistics later", after_ms=SHED_AFTER_MS)


class _AdmissionRule(Struct, frozen=True):  # Reading a field takes half as long as with a NamedTuple.
    """Preconditions for admitting a request to one method: rate limit, session states, permission, and tolerated overload."""

    rate: int
    """Rate-limit class of the method, as an index into RATE_CLASSES."""
    states: frozenset[State]
    need: RequiredGrant | None
    shed_at: int
    """Overload level from which the method is refused; 0: never."""
    is_broadcast: bool


_RULES: Final = {
    name: _AdmissionRule(
        RATE_CLASSES.index(method.rate),
        ALLOWED_STATES[name],
        REQUIRED_GRANTS.get(name),
        SHED_AT.get(name, 0),
        name in BROADCAST_METHODS,
    )
    for name, method in METHODS.items()
}
_APP_RULE: Final = _RULES["updateRoom"]
"""Rule for the methods of an application, whose params may also end up in events to the whole room."""

RELAYED: Final = frozenset({"sdpOffer", "sdpAnswer", "iceCandidate"})
"""Methods that relay SDP and ICE candidates between peers. Their only precondition must be that the caller is in a room, because
the native fast path that relays them checks nothing else."""
assert all(_RULES[name] == _AdmissionRule(_RULES[name].rate, _IN_ROOM, None, 0, False) for name in RELAYED)
assert _RULES["sendMessage"] == _AdmissionRule(_REQUESTS, _IN_ROOM, None, 0, True), "the fast path applies this rule"


def _rate_limit(limits: LimitSettings, rate: float, burst: float) -> RateLimit:
    """Return the rate limits for a connection, its address and its identity, in the order of `ClientConnectionState.meters`."""
    factors = (1, limits.address_factor, limits.identity_factor)
    return RateLimit(*((rate * factor, burst * factor) for factor in factors))


class RequestBudget(Struct, frozen=True):
    """Rate-limit states that one connection of another protocol (a door) is charged to."""

    states: list[RateLimitState]
    """States of the connection, its address and its identity. A request without a token has no identity."""
    holder: RateLimitState | None
    """State shared by all viewers of one token or guests of one invitation, who can choose new identities at will."""


@part_of_node("node.admission")
class AdmissionController:
    """Admission of requests by rate, session state and grants, and of joins by the work that already waits.

    Each connection has the rates and bursts of the settings `limits.*_per_second`. All connections of an identity or an address
    share a multiple of these. Bytes sent to other participants are limited per identity, so that a sender cannot fill the
    recipients' queues by reconnecting.

    An overloaded node serves running calls first, then resumes, then joins of open rooms, then new rooms. The caller must report
    the event loop's lag to `update_shedding`, and the waiting work to `update_pressure`.
    """

    from_dict: Callable[[object], Message]
    """Function that turns a program's dict into a Message. Set by the message handler, which knows the senders."""

    def __init__(self, settings: LiveSettings) -> None:
        self.refused: Counter[tuple[str, str]] = Counter()
        """Number of rate-limited requests by (rate class, exceeded limit), for metrics. The limit is "connection", "address",
        "identity", "newcomer" (before authentication) or "shed" (overload)."""
        self.shedding = 0
        """Load-shedding level: 0 accepts all requests, 1 refuses statistics and traces, 2 also refuses quality reports."""
        self._logged_shedding = self._calm_updates = 0
        self.overload: tuple[OverloadCause, ...] = ()
        """Reasons why new rooms must wait right now, in the order of OVERLOAD_LIMITS."""
        self._refuses_statistics = False
        self.slows_broadcasts = False
        """Whether SCARCE_BROADCAST_FACTOR applies. After a change, the caller must pass `rate_of_broadcasts` on again."""
        self.joins = JoinQueue()
        self._settings = settings
        self._addresses = RateLimitTable(len(RATE_CLASSES), settings.limits.remembered_callers)
        self._identities = RateLimitTable(_RECEIVED_BYTES + 1, settings.limits.remembered_callers)
        self.configure()

    def configure(self) -> None:
        """Apply the limits of the current settings, also to open connections."""
        limits = self._settings.limits
        rates = {
            "request": (limits.requests_per_second, limits.request_burst),
            "candidate": (limits.candidates_per_second, limits.candidate_burst),
            "stats": (limits.stats_per_second, limits.stats_per_second * 5),
            "ping": (PINGS_PER_SECOND, PINGS_PER_SECOND),
        }
        self._rate_limits = [_rate_limit(limits, *rates[kind]) for kind in RATE_CLASSES]
        self._byte_seconds = 1 / limits.told_bytes_per_second
        self._burst_seconds = limits.told_burst_bytes * self._byte_seconds + 1e-9
        if self.slows_broadcasts:
            self._byte_seconds *= SCARCE_BROADCAST_FACTOR
        self._received = RateLimit((limits.received_bytes_per_second, limits.received_burst_bytes))
        self._addresses.idle = self._identities.idle = limits.remembered_callers

    def forget_rested(self, now: float) -> Iterator[None]:
        """Drop, in steps, the rate-limit states of departed clients that no longer limit anything."""
        yield from self._addresses.forget_rested(now)
        yield from self._identities.forget_rested(now)

    def new_caller(self, connection: Connection, session: SignalingSession) -> ClientConnectionState:
        own, address = RateLimitState(len(RATE_CLASSES)), self._state_of_address(connection.address)
        return ClientConnectionState(connection, session, own, address, token=connection.bearer)

    def _state_of_address(self, address: str) -> RateLimitState:
        return self._addresses.of(limit_key(address, self._settings.gateway.ipv6_prefix))

    def new_budget(self, address: str, claims: Claims | None) -> RequestBudget:
        """Return the rate limits for a connection of another protocol. `claims` is None for a request without a token."""
        states = [RateLimitState(len(RATE_CLASSES)), self._state_of_address(address)]
        if claims is None:
            return RequestBudget(states, None)
        # Identities have no control characters, so these names cannot be the identity of a participant.
        server = f"\0{claims.key_id}\0{claims.grants.room}"
        holder = f"\0{claims.invitation}" if claims.invitation else token_identity(claims.identity) or server
        return RequestBudget([*states, self._identities.of(claims.identity or server)], self._identities.of(holder))

    def charge_request(self, budget: RequestBudget, size: int, now: float) -> None:
        """Count a request or message of another protocol, of `size` bytes. Raise ProtocolError rate_limited.

        Must be called before parsing, which is the expensive part.
        """
        meters = [state.times for state in budget.states]
        if not self._rate_limits[_REQUESTS].admit(now, 1, _REQUESTS, *meters):
            self._refuse_request(dict(zip(_ACCOUNTS, budget.states, strict=False)), _REQUESTS, now)
        if size > LARGE_BYTES:
            self._charge_received(budget.states[-1], size, now)

    def refund_bytes(self, budget: RequestBudget, size: int) -> None:
        """Take back what `charge_request` has charged for `size` bytes of a message."""
        if size > LARGE_BYTES:
            budget.states[-1].times[_RECEIVED_BYTES] -= size / self._settings.limits.received_bytes_per_second

    def charge_body(self, budget: RequestBudget, size: int, now: float) -> None:
        """Count bytes of a large HTTP body against all who share the caller's token. Raise ProtocolError rate_limited."""
        if budget.holder is not None:
            self._charge_received(budget.holder, size, now)

    def charge_items(self, budget: RequestBudget, items: int) -> None:
        """Charge an admitted request with many fields or list elements to the rate limits as several."""
        if items >= WORK_PER_REQUEST:
            self._charge_extra(budget.states, _REQUESTS, items)

    def _charge_received(self, identity: RateLimitState, size: int, now: float) -> None:
        if not self._received.admit(now, size, _RECEIVED_BYTES, identity.times):
            self.refused["received bytes", "identity"] += 1
            wait = size / self._settings.limits.received_bytes_per_second
            raise _rate_limited(wait, "the client sends more bytes than the rate limit allows")

    def update_shedding(self, seconds: float) -> None:
        """Set the load-shedding level from the average lag of the event loop."""
        limit = self._settings.limits.shed_lag_ms / 1000
        level = 0 if seconds <= limit else 1 if seconds <= 2 * limit else 2
        self.shedding = level
        self._calm_updates = 0 if level else self._calm_updates + 1
        if level > self._logged_shedding or (self._logged_shedding and self._calm_updates >= CALM_UPDATES):
            self._logged_shedding = level
            log.warning(SHEDDING[level], extra={"lag_seconds": round(seconds, 3)})

    def update_pressure(self, now: float, measured: Mapping[OverloadCause, float], *, is_saturated: bool) -> None:
        """Decide which joins wait and what may be stored, from measurements in the units of OVERLOAD_LIMITS (default: 0)."""
        self.overload = tuple(cause for cause, (limit, _) in OVERLOAD_LIMITS.items() if measured.get(cause, 0) >= limit)
        blocked: set[JoinKind] = {"new_room"} if self.overload else set()
        if any(measured[cause] >= OVERLOAD_LIMITS[cause][1] for cause in self.overload):
            blocked.add("open_room")
        self.joins.update(now, frozenset(blocked), is_saturated=is_saturated)
        memory = measured.get("memory", 0)
        self._refuses_statistics = memory >= STATISTICS_MEMORY
        if self.slows_broadcasts != (memory >= OVERLOAD_LIMITS["memory"][1]):
            self.slows_broadcasts = not self.slows_broadcasts
            self.configure()

    def admit_join(self, message: Message, room: str, *, is_open: bool, needs_media: bool) -> Wait | None:
        """Admit a new participant, or return its wait if the node is busy. `is_open`: the room has participants."""
        is_exempt = not needs_media and self.overload == ("media_threads",)
        return None if is_exempt else self.joins.admit(message, room, "open_room" if is_open else "new_room")

    def validate(self, message: MessageOrDict) -> Literal[True]:
        """Return True if a request is admitted. Raise ProtocolError rate_limited, unauthenticated, wrong_state or forbidden."""
        if type(message) is not Message:
            message = self.from_dict(message)
        caller = message.caller
        rule = _RULES.get(message.method, _APP_RULE)
        state = caller.session.state
        if state == "new":
            self._limit_unauthenticated(message)
        if caller.anonymous is not None:  # first, so that refused requests leave the other limits of the address alone
            self.admit_anonymous(message, caller.anonymous)
        limit, own, address = self._rate_limits[rule.rate], caller.meter.times, caller.address.times
        identity = None if state == "new" else caller.identity or self._identity_meter(caller)
        meters = (own, address) if identity is None else (own, address, identity.times)
        if not limit.admit(message.now, 1, rule.rate, *meters):
            self._refuse_request(caller.meters, rule.rate, message.now)
        if state not in rule.states:
            if state == "new":
                raise ProtocolError("unauthenticated")
            raise ProtocolError("wrong_state", f"{message.method} is not possible in state {state}")
        if rule.shed_at and (self.shedding or self._refuses_statistics):
            self._shed(message.method, rule)
        if rule.need is not None:
            require_grant(message.session.claims, rule.need)
        if rule.is_broadcast and caller.identity is not None:
            self._charge_bytes(caller.identity.times, message.size, message.now)
        return True

    def _shed(self, method: str, rule: _AdmissionRule) -> None:
        """Raise LoadSheddingError if the lag of the event loop or a lack of memory rules out the method."""
        lacks_memory = self._refuses_statistics and method in STATISTICS_METHODS
        if lacks_memory or self.shedding >= rule.shed_at:
            self.refused[RATE_CLASSES[rule.rate], "shed"] += 1
            raise LoadSheddingError("short of memory" if lacks_memory else "overloaded")

    def admit_anonymous(self, message: Message, limits: AnonymousLimits) -> None:
        """Charge a request to the budget of an anonymous client's address. Raise ProtocolError rate_limited or forbidden."""
        if (refusal := limits.budget.charge(message.size, message.now)) is not None:
            is_upkeep = message.method in UPKEEP_METHODS or getattr(message.params, "resume", None) is not None
            if not is_upkeep or limits.upkeep.admit(message.now):
                self.refused["anonymous", "address"] += 1
                limits.budget.count_refusal(refusal)
                raise _rate_limited(limits.budget.wait_seconds(message.now), refusal)
        if message.method not in ANONYMOUS_METHODS:
            raise ProtocolError("forbidden", f"an anonymous client cannot call {message.method}", need="token")

    def admits_large(self, caller: ClientConnectionState, size: int, now: float) -> bool:
        """Charge the size of a message above LARGE_BYTES to the byte rate limit of the sender's identity.

        Return False if the identity is over the limit. Must be called before parsing, which is the expensive part.
        """
        meter = caller.identity or self._identity_meter(caller)
        if meter is None or self._received.admit(now, size, _RECEIVED_BYTES, meter.times):
            return True  # messages before authentication are small
        self.refused["received bytes", "identity"] += 1
        return False

    def rate_of(self, method: str) -> tuple[RateLimit, int]:
        """Return the rate limit of a method, and the index at which a RateLimitState tracks that limit."""
        rule = _RULES[method]
        return self._rate_limits[rule.rate], rule.rate

    @property
    def rate_of_bytes(self) -> tuple[RateLimit, int]:
        """Byte rate limit for messages above LARGE_BYTES, and its index in the RateLimitState of an identity."""
        return self._received, _RECEIVED_BYTES

    @property
    def rate_of_broadcasts(self) -> tuple[float, float, int]:
        """Byte rate limit for BROADCAST_METHODS: seconds per byte, seconds of burst, and its index in an identity's state."""
        return self._byte_seconds, self._burst_seconds, _BROADCAST_BYTES

    def meters_of(self, caller: ClientConnectionState) -> list[RateLimitState]:
        """Return the rate-limit states that a caller is charged to: connection, address and, once authenticated, identity."""
        identity = self._identity_meter(caller)
        return [caller.meter, caller.address] if identity is None else [caller.meter, caller.address, identity]

    def charge_join(self, identity: str, size: int, now: float) -> None:
        """Charge the bytes that a join broadcasts to the room to the identity's rate limit. Raise ProtocolError rate_limited."""
        self._charge_bytes(self._identities.of(identity).times, size, now)

    def _charge_bytes(self, times: list[float], size: int, now: float) -> None:
        theoretical = times[_BROADCAST_BYTES]
        if theoretical < now:
            theoretical = now
        ahead = theoretical - now + size * self._byte_seconds
        if ahead > self._burst_seconds:
            self._refuse_bytes(theoretical - now, size)
        times[_BROADCAST_BYTES] = now + ahead

    def _refuse_bytes(self, backlog: float, size: int) -> None:
        """Raise ProtocolError rate_limited for a broadcast of `size` bytes that exceeds the sender's byte rate limit.

        `backlog` is the time until the sender's burst allowance is full again, in seconds. With a full allowance, any size
        passes.
        """
        if backlog <= 0:
            return
        wait = min(backlog, backlog + size * self._byte_seconds - self._burst_seconds)
        self.refused["told bytes", "identity"] += 1
        cause = ", which is low because the node is short of memory" if self.slows_broadcasts else ""
        raise _rate_limited(wait, f"you broadcast more bytes than the rate limit allows{cause}")

    def _refuse_request(self, meters: Mapping[str, RateLimitState], rate: int, now: float) -> NoReturn:
        """Raise ProtocolError rate_limited for the first exhausted rate limit: of the connection, its address or its identity."""
        tolerances = self._rate_limits[rate].tolerances
        waits = [
            (account, meter.times[rate] - tolerance - now)
            for (account, meter), tolerance in zip(meters.items(), tolerances, strict=False)
        ]
        self._refuse(rate, *next((wait for wait in waits if wait[1] > 0), waits[-1]))

    def charge_work(self, message: Message) -> None:
        """Charge an expensive request to the rate limits as several, according to the `work` that its handler reported."""
        self._charge_extra(self.meters_of(message.caller), _RULES.get(message.method, _APP_RULE).rate, message.work)

    def _charge_extra(self, meters: list[RateLimitState], rate: int, items: int) -> None:
        for meter, interval in zip(meters, self._rate_limits[rate].intervals, strict=False):
            meter.times[rate] += items // WORK_PER_REQUEST * interval

    def _identity_meter(self, caller: ClientConnectionState) -> RateLimitState | None:
        if (claims := caller.session.claims) is not None:
            caller.identity = self._identities.of(claims.identity)
        return caller.identity

    def _limit_unauthenticated(self, message: Message) -> None:
        """Limit the total number of requests before authentication, and close the connection beyond it."""
        caller = message.caller
        caller.early += 1
        if caller.early > self._settings.limits.requests_before_auth:
            message.close_after_reply = (CloseCode.TOO_MANY_ERRORS, "too many requests before authentication")
            self._refuse(_RULES.get(message.method, _APP_RULE).rate, "newcomer", 0.0)

    def _refuse(self, rate: int, account: str, wait: float) -> NoReturn:
        self.refused[RATE_CLASSES[rate], account] += 1
        raise _rate_limited(wait)


def _rate_limited(wait_seconds: float, message: str | None = None) -> ProtocolError:
    return ProtocolError("rate_limited", message, after_ms=math.ceil(wait_seconds * 1000 - 1e-6))


def stop_queue(caller: ClientConnectionState, queue: int, error: ProtocolError) -> None:
    """Stop the queue of a refused request if the client will repeat that request, which later ones must not overtake."""
    advice = error.body()["data"]
    if advice["retry"] == "same" and advice["afterMs"] is not None:
        caller.stopped_queues |= 1 << queue
        caller.connection.fast_path = None  # the fast path ignores queues


def enter_queue(caller: ClientConnectionState, queue: int, *, restarts: bool) -> ProtocolError | None:
    """Return the refusal of a request whose queue is stopped. A request that `restarts` its queue passes."""
    if restarts:
        caller.stopped_queues &= ~(1 << queue)
    elif caller.stopped_queues >> queue & 1:
        return _rate_limited(0, "an earlier request of this queue must be repeated first")
    return None


def require_grant(claims: Claims | None, need: RequiredGrant) -> None:
    """Raise ProtocolError forbidden if the claims lack a grant."""
    if claims is None or not getattr(claims.grants, _GRANT_FIELDS[need]):
        raise ProtocolError("forbidden", f"the token lacks the grant {need}", need=need)


def require_moderator(role: Role) -> None:
    if not is_moderator(role):
        raise ProtocolError("forbidden", need="roomAdmin")


def may_update_itself(grants: Grants, role: Role) -> bool:
    """Return whether a participant may change its own name and attributes. Moderators may change everybody's."""
    return grants.can_update_own_metadata or is_moderator(role)


def require_publishing(grants: Grants, role: Role, source: Source) -> None:
    if grants.hidden:
        raise ProtocolError("forbidden", "a hidden participant cannot publish", need="hidden")
    if role == "observer" or not grants.may_publish(source):
        need = "canPublishData" if source == "data" else "canPublish"
        raise ProtocolError("forbidden", f"the token does not allow you to publish {source}", need=need)


def attributes_size(attributes: Mapping[str, str]) -> int:
    return len(msgspec.json.encode(attributes)) if attributes else 0


def check_attributes(attributes: Mapping[str, str]) -> None:
    """Raise ProtocolError too_large if the attributes exceed MAX_ATTRIBUTES."""
    if attributes and attributes_size(attributes) > MAX_ATTRIBUTES:
        rule = f"attributes may have at most {MAX_ATTRIBUTES} bytes as JSON"
        raise ProtocolError(
            "too_large", rule, path="$.attributes", limit=ExceededLimit("attributeBytes", MAX_ATTRIBUTES)
        )


def changed_attributes(attributes: Mapping[str, str], changes: Mapping[str, str | None]) -> dict[str, str]:
    """Return the attributes with the changes applied; a null value removes its key. Raise ProtocolError too_large."""
    result = {key: value for key, value in {**attributes, **changes}.items() if value is not None}
    check_attributes(result)
    return result


def check_data(data: object, is_msgpack: bool = False) -> int:
    """Validate the `data` of a chat message, and return its size as JSON in bytes.

    Raise ProtocolError too_large, or invalid_params for data that JSON or MessagePack cannot represent.
    """
    try:
        size = len(msgspec.json.encode(data))
        msgspec.msgpack.encode(data)
    except (TypeError, ValueError, OverflowError) as error:
        raise ProtocolError("invalid_params", f"data is not valid JSON: {error}", path="$.data") from None
    if is_msgpack and not _is_json(data):
        raise ProtocolError(
            "invalid_params", "data is not valid JSON: encode bytes as text, for example in base64", path="$.data"
        )
    if size > MAX_DATA:
        raise ProtocolError(
            "too_large",
            f"a message can have at most {MAX_DATA} bytes as JSON",
            path="$.data",
            limit=ExceededLimit("dataBytes", MAX_DATA),
        )
    return size


def check_retention(params: SendMessage, is_for_all: bool) -> None:
    """Raise ProtocolError invalid_params if a message to be kept for later participants is lossy or names recipients."""
    if params.keep and (params.lossy or not is_for_all):
        rule = "a stored message is for all later participants: it cannot have recipients or be lossy"
        raise ProtocolError("invalid_params", rule, path="$.keep")


def _is_json(data: object) -> bool:
    if isinstance(data, dict):
        return all(isinstance(key, str) and _is_json(value) for key, value in data.items())
    if isinstance(data, list):
        return all(map(_is_json, data))
    return data is None or isinstance(data, str | int | float)


CLIENT_ERRORS: Final = frozenset(
    {
        *("parse_error", "invalid_request", "method_not_found", "invalid_params", "too_large", "bad_sdp"),
        *("unauthenticated", "token_invalid", "forbidden"),
    }
)
"""Error reasons that count towards `limits.errors_per_window`, because the request is malformed or never permitted. Other errors
do not count, because correct clients can get them, too."""
ORDINARY_REFUSALS: Final = frozenset({"invalid_params", "too_large", "forbidden"})
"""Client errors that do not count if a participant's request has passed the rate limits. A program's loop gets them, too, and a
close would delay its valid requests."""

MAX_REFUSALS: Final = 100
"""Consecutive requests over a rate limit after which the connection is closed with 4013."""


def _is_tolerated(caller: ClientConnectionState, method: str, reason: str) -> bool:
    if method.startswith("app."):  # during a deployment, a page may be newer than the node
        return True
    is_call = method in METHODS and method not in JOIN_METHODS and caller.session.state == "joined"
    return is_call and reason in ORDINARY_REFUSALS


class ClientErrorLimiter:
    """Counter of error replies that disconnects clients with too many invalid or rate-limited requests."""

    def __init__(self, settings: LiveSettings) -> None:
        self.by_reason: dict[str, int] = {}
        """Number of error replies by reason."""
        self._settings = settings

    def count(self, caller: ClientConnectionState, error: ProtocolError, now: float, method: str = "") -> None:
        """Count an error reply. `method` is empty for a request that could not be decoded."""
        self.by_reason[error.reason] = self.by_reason.get(error.reason, 0) + 1
        if isinstance(error, AppMethodError):
            return
        if error.reason == "rate_limited":
            if not isinstance(error, LoadSheddingError):
                caller.refusals += 1
                # The fast path would not reset `refusals`. A successful request in Python enables it again.
                caller.connection.fast_path = None
        elif error.reason in CLIENT_ERRORS and not _is_tolerated(caller, method, error.reason):
            begin = now - self._settings.limits.error_window_seconds
            caller.errors = [*(when for when in caller.errors if when > begin), now]

    def close_if_excessive(self, caller: ClientConnectionState) -> None:
        """Close the connection of a client with too many errors. Must be called after the error reply has been sent."""
        if len(caller.errors) >= self._settings.limits.errors_per_window:
            caller.connection.close(CloseCode.TOO_MANY_ERRORS, "too many errors")
        elif caller.refusals > MAX_REFUSALS:
            caller.connection.close(CloseCode.RATE_LIMITED, "the client keeps exceeding its rate limit")


REFUSAL_SECONDS: Final = 3_600.0
MAX_REFUSALS_LISTED: Final = 1_000
"""Maximum number of entries in the list of refused joins, of up to 1 KiB each. The oldest are dropped first."""
MAX_REFUSALS_PER_ADDRESS: Final = 100
"""Maximum number of entries for one IP address in the list of refused joins. Further refusals are counted together by reason, so
that a flood cannot displace the entries of other addresses."""
JOIN_METHODS: Final = frozenset({"auth", "join", "refreshToken"})


class RefusedJoin(Struct):
    """Entry in the admin API's list of refused joins: all refusals of one client for one reason."""

    number: int
    address: str
    reason: str
    """Protocol error reason, such as `token_expired`, or the HTTP status of a refused handshake, such as `http_403`."""
    identity: str
    """Identity in the client's token if the token's signature is valid; otherwise empty."""
    room: str
    message: str
    """Last error message that the client received; for a handshake, advice on how to fix it."""
    since: float
    last: float
    """Time of the latest refusal, in seconds since the Unix epoch."""
    times: int = 0


class RefusedJoins:
    """Refused joins and handshakes of the last hour, which operators can list in the admin API."""

    def __init__(
        self, wall: Callable[[], float], claims_of: Callable[[str], Claims | None], ipv6_prefix: int = 64
    ) -> None:
        """Create an empty list. `claims_of(token)` returns the claims of a correctly signed token, even if expired, or None."""
        self._wall = wall
        self._claims_of = claims_of
        self._ipv6_prefix = ipv6_prefix
        self._by_key: OrderedDict[tuple[str, str, str, str, str], RefusedJoin] = OrderedDict()
        """Refusals by address, reason, identity, room and distinct message, in the order of their last occurrence."""
        self._of_address: Counter[str] = Counter()
        self._number = count(1).__next__

    def recent(self) -> list[RefusedJoin]:
        """Return the refusals of the last hour, most recent first."""
        self._drop_old()
        return [*reversed(self._by_key.values())]

    def record(
        self, address: str, reason: str, message: str, identity: str = "", room: str = "", *, is_distinct: bool = False
    ) -> None:
        """Record a refusal. Tokens, keys and passwords are redacted, even if a user has pasted one into a wrong field.

        `is_distinct`: the refusal shares its entry only with refusals that have the same message.
        """
        now = self._wall()
        identity, room, message = map(remove_secrets, (identity, room, message))
        key = address, reason, identity, room, message if is_distinct else ""
        source = limit_key(address, self._ipv6_prefix)
        if key not in self._by_key and self._of_address[source] >= MAX_REFUSALS_PER_ADDRESS:
            key, address, identity, room = (source, reason, "", "", ""), source, "", ""
        refusal = self._by_key.get(key)
        if refusal is None:
            refusal = RefusedJoin(self._number(), address, reason, identity, room, message, since=now, last=now)
            self._by_key[key] = refusal
            self._of_address[source] += 1
        self._by_key.move_to_end(key)
        refusal.message, refusal.last = message, now
        refusal.times += 1
        self._drop_old()

    def record_failure(self, message: Message, error: ProtocolError) -> None:
        """Record a failed request if its method is `auth`, `join` or `refreshToken`."""
        if message.method not in JOIN_METHODS or isinstance(error, NodeBusyError):  # a rush would displace all others
            return
        params = message.params
        if getattr(params, "resume", None) is not None and error.reason == "not_found":
            return  # The client was disconnected for too long and will join again by itself.
        self.record_with_token(message.caller, getattr(params, "token", None), error, getattr(params, "room", ""))

    def record_with_token(
        self, caller: ClientConnectionState, token: str | None, error: ProtocolError, room: str = ""
    ) -> None:
        """Record a refused join under the identity in `token` or, if that is None, in the caller's earlier token."""
        claims = self._claims_of(token or caller.token or "") or caller.session.claims
        if claims is not None:
            room = room or caller.session.room_id or claims.grants.room
        identity = "" if claims is None else claims.identity
        self.record(caller.connection.address, error.reason, str(error), identity, room)

    def _drop_old(self) -> None:
        """Drop refusals that are too old or exceed the maximum number."""
        oldest = self._wall() - REFUSAL_SECONDS
        while self._by_key and (
            len(self._by_key) > MAX_REFUSALS_LISTED or next(iter(self._by_key.values())).last < oldest
        ):
            _, refusal = self._by_key.popitem(last=False)
            source = limit_key(refusal.address, self._ipv6_prefix)
            self._of_address[source] -= 1
            if not self._of_address[source]:
                del self._of_address[source]


def refuse_media(params: Join, rule: str) -> None:
    """Raise ProtocolError invalid_params with the message `rule` if a join contains an offer or producers."""
    if params.offer is not None or params.producers:
        raise ProtocolError("invalid_params", rule, path="$.producers" if params.offer is None else "$.offer")
