"""Reader of the HTTP header Retry-After (RFC 9110 § 10.2.3)."""

from email.utils import parsedate_to_datetime


def parse_retry_after(header: str, now: float) -> float:
    """Return the requested delay in seconds, or 0 for an invalid header. `now` is Unix time. The caller must limit the delay."""
    try:
        return float(header) if header.isdecimal() else max(0.0, parsedate_to_datetime(header).timestamp() - now)
    except ValueError, OverflowError:
        return 0.0
