"""Open links of this process and their traffic counters."""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable
from typing import Final, Protocol

from palaver.cluster.links.port import LinkListener, LinkTrafficStats, NodeIncarnation

log = logging.getLogger(__name__)

TOTALED_COUNTERS: Final = ("bytes_in", "bytes_out", "messages_in", "messages_out")
REFUSAL_LOG_SECONDS: Final = 60.0
"""Minimum interval between log messages about refused nodes, in seconds."""


class OpenLink(Protocol):
    member: NodeIncarnation
    end_reason: str
    """Reason why the link has ended; empty while it is open."""

    def figures(self) -> LinkTrafficStats: ...


class OpenLinks[L: OpenLink]:
    """Base class of the links over TCP and over NATS: the table of open links, and their traffic counters."""

    def __init__(self, me: NodeIncarnation, max_waiting: int) -> None:
        self.me = me
        self._max_waiting = max_waiting
        """Maximum number of bytes queued for one member."""
        self._listener: LinkListener
        self._links: dict[str, L] = {}
        """Open links by node id. A link is removed when the listener has been notified of its end."""
        self.refused: set[NodeIncarnation] = set()
        """Processes that get no link, because they were passed to `refuse`."""
        self._closed_totals: Counter[str] = Counter()
        self._heartbeat_timer: asyncio.TimerHandle | None = None
        self._is_stopped = False
        self._refusal_logged_at = float("-inf")

    def figures(self) -> list[LinkTrafficStats]:
        """Return the traffic counters of each open link."""
        return [link.figures() for link in self._links.values()]

    def totals(self) -> dict[str, int]:
        """Return the bytes and messages sent and received over all links since the start, including closed links."""
        links = self.figures()
        return {
            name: self._closed_totals[name] + sum(getattr(link, name) for link in links) for name in TOTALED_COUNTERS
        }

    def may_log_refusal(self) -> bool:
        """Return whether a refused node may be logged now, and start the next REFUSAL_LOG_SECONDS if so."""
        now = asyncio.get_running_loop().time()
        if now - self._refusal_logged_at < REFUSAL_LOG_SECONDS:
            return False
        self._refusal_logged_at = now
        return True

    def _mark_stopped(self) -> None:
        self._is_stopped = True
        if self._heartbeat_timer is not None:
            self._heartbeat_timer.cancel()

    def _link(self, to: NodeIncarnation) -> L | None:
        link = self._links.get(to.node)
        return link if link is not None and link.member == to else None

    def _remove(self, link: L) -> None:
        traffic = self._links.pop(link.member.node).figures()
        self._closed_totals.update({name: getattr(traffic, name) for name in TOTALED_COUNTERS})
        log.info("a link was closed: %s", link.end_reason, extra={"member": link.member.node})

    def _notify[**P](self, call: Callable[P, None], *args: P.args, **kwargs: P.kwargs) -> None:
        try:
            call(*args, **kwargs)
        except Exception:  # an error with one member must not break the links with others
            log.exception("a message over a link could not be handled")
