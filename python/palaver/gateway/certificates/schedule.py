"""Times at which a certificate may be ordered and must be renewed. All times are Unix times, and all durations in seconds."""

from typing import Annotated, Final

from msgspec import Meta, Struct
from msgspec.structs import replace

HOUR: Final = 3_600.0
DAY: Final = 24 * HOUR

ORDER_SECONDS: Final = 300.0
"""Time limit of one order. The authority counts a failure at most this much later than the node does."""
MAX_FAILURES: Final = 5
"""Let's Encrypt's limit of failed validations for one name in an hour."""
RETRY_DELAYS: Final = (60.0, 300.0, 600.0, 1_200.0, 1_800.0, *[HOUR] * 24, 6 * HOUR)
"""Delay after each failed order in a row. The last is long because Let's Encrypt pauses accounts that fail for months."""
MAX_PAUSE: Final = 8 * DAY
"""Longest Retry-After that is obeyed. No limit of Let's Encrypt lasts longer than a week."""

Timestamp = Annotated[float, Meta(ge=0, le=1e11)]
"""Unix time. This limit and that of a period's length only apply to decoding, where they reveal a damaged file."""


class Period(Struct, frozen=True):
    start: Timestamp
    seconds: Annotated[float, Meta(le=MAX_PAUSE)]

    @property
    def end(self) -> float:
        return self.start + self.seconds


class OrderHistory(Struct, frozen=True):
    """Recent orders for one name at one authority.

    Store the result of `with_order` before an order is created, so that the order counts as failed if the process dies.
    """

    failures: tuple[Timestamp, ...] = ()
    """Start times of the last orders that have not succeeded."""
    failures_in_a_row: int = 0
    issued_at: Timestamp = 0.0
    """Time at which the last certificate has arrived. The authority itself enforces its limit of certificates."""
    pause: Period = Period(0.0, 0.0)
    """Period for which the authority has asked for no requests (Retry-After)."""
    problem: str = ""
    """Cause of the last failure, for the operator. Empty after a success."""

    def with_order(self, now: float) -> OrderHistory:
        failures = (*self.failures, now)[-MAX_FAILURES:]
        return replace(self, failures=failures, failures_in_a_row=self.failures_in_a_row + 1)

    def with_success(self, now: float) -> OrderHistory:
        return OrderHistory(failures=self.failures[:-1], issued_at=now)

    def without_back_off(self) -> OrderHistory:
        """Return the history after a start or a reload, in which only the authority's limits delay the next order."""
        return replace(self, failures_in_a_row=0)

    def with_pause(self, now: float, seconds: float) -> OrderHistory:
        return replace(self, pause=Period(now, min(seconds, MAX_PAUSE)))

    def clamp(self, now: float) -> OrderHistory:
        """Move events in the future to the present, so that a clock that was set back does not prolong a delay."""
        failures = tuple(min(start, now) for start in self.failures)
        pause = Period(min(self.pause.start, now), self.pause.seconds)
        return replace(self, failures=failures, issued_at=min(self.issued_at, now), pause=pause)

    def next_order_time(self, lifetime: float = 0.0) -> float:
        """Return the earliest time of the next order. `lifetime` is that of the certificate to renew, if there is one."""
        # With a clock that is far ahead, every new certificate seems due at once.
        times = [self.pause.end, self.issued_at + min(lifetime / 3, 6 * HOUR)]
        if self.failures and self.failures_in_a_row > 0:
            times.append(self.failures[-1] + RETRY_DELAYS[min(self.failures_in_a_row, len(RETRY_DELAYS)) - 1])
        if len(self.failures) >= MAX_FAILURES:
            times.append(self.failures[-MAX_FAILURES] + HOUR + ORDER_SECONDS)
        return max(times)


def renewal_time(validity: Period, suggested: float | None = None) -> float:
    """Return when to renew a certificate. `suggested` is the authority's advice (ARI, RFC 9773), if there is any."""
    if suggested is None:
        return validity.start + validity.seconds * 2 / 3
    return min(suggested, validity.end - validity.seconds / 10)  # leaves time for retries
