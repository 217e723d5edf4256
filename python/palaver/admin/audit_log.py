"""Audit log: one entry for each admin operation that changes something, with its target and the operator's address."""

import logging
from typing import Any, Final

from palaver.admin.operation import Operation, OperationCall

log = logging.getLogger(__name__)

_TARGET_FIELDS: Final = ("identity", "peer", "producer")
"""Fields of a request body that identify its target, most meaningful first."""


def log_operation(operation: Operation, call: OperationCall, client: str) -> None:
    """Log an operation. `client` is the IP address of the operator."""
    path, body = dict(call.path), call.body
    room = path.pop("room", None) or getattr(body, "room", None) or getattr(body, "id", None)
    target = next(iter(path.values()), None) or _target_in(body) or _target_in(getattr(body, "target", None))
    fields: dict[str, Any] = {"operation": operation.id, "room": room, "target": target, "client": client}
    if call.caller is not None:
        fields["by"] = call.caller.identity
    log.info("administered", extra={name: value for name, value in fields.items() if value})


def _target_in(body: object) -> str | None:
    """Return the participant or producer that a request body refers to, or None."""
    return next((name for field in _TARGET_FIELDS if (name := getattr(body, field, None))), None)
