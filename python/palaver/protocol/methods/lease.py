"""Params and results of LeaseHandler: exclusive, named leases of a room."""

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.types import Count, Name, Params, Result

MIN_TTL_MS: Final = 500
MAX_HOLD_MS: Final = 6000
"""Longest time for which one successful `claim` keeps other participants from a lease, in milliseconds."""


class ClaimLease(Params):
    """Request to acquire or extend a lease, a named lock that one participant of a room holds at a time."""

    name: Annotated[Name, Meta(description="Name of the lease, chosen by the application.")]
    ttl_ms: Annotated[
        Annotated[int, Meta(ge=MIN_TTL_MS, le=86_400_000)] | None,
        Meta(description="Lifetime in milliseconds, which a new claim extends. Omitted: until the connection is lost."),
    ] = None
    number: Annotated[
        Count | None,
        Meta(description="Renew only: fail with not_found unless the caller holds the lease with this fencing token."),
    ] = None


class ClaimResult(Result):
    number: Annotated[int, Meta(description="Fencing token, higher than those of all previous holders.")]


class Release(Params):
    name: Name
    number: Annotated[Count | None, Meta(description="Fencing token of the lease. Default: the current one.")] = None


class Lease(Result):
    """Current holder of a lease, with the fencing token."""

    peer: str
    number: int
