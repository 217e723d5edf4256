"""Counters of the gateway, as plain integers for speed. A metrics collector reads them."""

from __future__ import annotations  # `inspect.signature` would subscript a class that is generic only for mypy

from collections import Counter
from typing import Any

from palaver.gateway.frames import ABNORMAL, NO_STATUS
from palaver.native import HalfOpenCounts, InputCounters, Outboxes
from palaver.protocol.close_codes import CloseCode

OTHER_CODE = 0
"""Metric label for all unregistered close codes, so that clients cannot create unlimited label values."""

_NAMED_CODES = frozenset(CloseCode) | {1001, NO_STATUS, ABNORMAL, 1008, 1010, 1012, 1013, 1014}


class GatewayCounters(InputCounters):
    """Counters since the start. Only `connections_open` and `half_open` can decrease."""

    def __init__(self, outboxes: Outboxes[Any], half_open: HalfOpenCounts | None = None) -> None:
        self._outboxes = outboxes
        self._half_open = half_open
        self.connections_open = 0
        self.connections_total = 0
        self.closes: Counter[int] = Counter()
        """Ended connections by close code, from either side. 1006: no CLOSE frame, 0: an unregistered code."""
        self.refused: Counter[int] = Counter()
        """Refused handshakes by HTTP status. 0 counts sockets that were closed without a response."""
        self.pings_in = 0
        self.pings_out = 0
        self.pongs_in = 0
        self.pongs_unsolicited = 0
        self.messages_shed = 0
        """Droppable messages that were discarded because the client reads too slowly."""
        self.slow_readers = 0
        """Number of times that a client's send queue grew above outbox_shed_bytes."""
        self.handler_errors = 0
        self.sockets_steered = 0
        """Sockets passed to the worker of their room before their request was answered."""
        self.sockets_moved_late = 0
        """WebSockets passed to the worker of their room when they joined or resumed."""
        self.tls_handshakes = {"full": 0, "resumed": 0}
        """TLS handshakes by kind, counted when the client's first data arrive."""

    @property
    def half_open(self) -> int:
        """Number of sockets with an unfinished HTTP upgrade."""
        return 0 if self._half_open is None else self._half_open.total

    @property
    def bytes_out(self) -> int:
        """Bytes written to WebSockets, including frame headers and upgrade responses."""
        return self._outboxes.bytes_out

    @property
    def messages_out(self) -> int:
        return self._outboxes.messages_out

    def count_handshake(self, is_resumed: bool | None) -> None:
        """Count a TLS handshake. None stands for a handshake that another process has made and counted."""
        if is_resumed is not None:
            self.tls_handshakes["resumed" if is_resumed else "full"] += 1

    def count_close(self, code: int) -> None:
        self.closes[int(code) if code in _NAMED_CODES else OTHER_CODE] += 1
