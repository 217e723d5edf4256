"""Errors and warnings of `palaver.server`."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

from typing import TYPE_CHECKING, Any

from palaver.errors import PalaverError

if TYPE_CHECKING:
    from palaver.server.types import NodeRef


class TokenWarning(UserWarning):
    """Category that applications may name in their warning filters. Never issued, because `make_token` raises ValueError."""


class BadSignature(PalaverError):
    """Error for a token or webhook with a wrong signature, a modified body, or an expired or future validity."""


class AdminError(PalaverError):
    """Error response of the admin API. `reason` is a stable error code, such as `not_found` (protocol.md § 3)."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        self.status = status
        self.reason = reason
        self.message = message
        super().__init__(f"{message} ({reason})")


class AdminUnreachable(AdminError, OSError):
    """Error raised when no node answers at the URL of the admin API."""

    def __init__(self, url: str, cause: OSError) -> None:
        self.cause = cause
        reason = getattr(cause, "reason", cause)
        AdminError.__init__(self, 0, "unreachable", f"no node answers at {url}: {reason}")


class PartialListWarning(AdminError, UserWarning):
    """Error for a list of the whole cluster that lacks the items of the `silent` nodes. `items` is the list that has arrived."""

    def __init__(self, subject: str, items: list[Any], silent: list[NodeRef]) -> None:
        self.items = items
        self.silent = silent
        names = ", ".join(node["name"] or node["id"] for node in silent)
        super().__init__(503, "unavailable", f"the list lacks the {subject} of nodes that have not answered: {names}")
