"""Exchange of tickets over TCP with the nodes that gossip cannot vouch for.

Gossip drops the packets of a node with a lapsed ticket or a wrong clock, so that node looks like a failed one. An identity query
shows both sides that the other one runs, and whether its ticket has been renewed. A healthy cluster sends no queries.
"""

import asyncio
import time
from collections.abc import Iterable
from typing import Final

from palaver.cluster.links.identity_query import IdentityQueries
from palaver.cluster.links.tickets import CONFLICT_SECONDS, TicketGate
from palaver.settings.cluster_rules import parse_advertised

MAX_QUERIES: Final = 32
"""Maximum number of queries in one round."""


class TicketPoll:
    def __init__(self, queries: IdentityQueries, tickets: TicketGate, earlier_addresses: Iterable[str]) -> None:
        """`earlier_addresses` are those of seeds and former members, whose records gossip may refuse after a restart."""
        self._queries = queries
        self._tickets = tickets
        self._wanted_until = dict.fromkeys(earlier_addresses, time.monotonic() + CONFLICT_SECONDS)
        self._asked_at: dict[str, float] = {}

    async def ask(self, doubtful: set[str], linked: set[str]) -> None:
        """Run one round. The arguments are the addresses of doubtful members and of those with a link."""
        now = time.monotonic()
        self._wanted_until = {address: until for address, until in self._wanted_until.items() if until > now}
        wanted = doubtful | (self._wanted_until.keys() - linked)
        self._asked_at = {address: self._asked_at.get(address, 0.0) for address in wanted}
        due = sorted(wanted, key=self._asked_at.__getitem__)[:MAX_QUERIES]
        self._asked_at |= dict.fromkeys(due, now)
        await asyncio.gather(*map(self._ask_at, due))

    async def _ask_at(self, address: str) -> None:
        host, port = parse_advertised(address) or ("", None)
        if port and await self._queries.exchange_tickets((host, port)) in self._tickets.conflicts():
            self._wanted_until[address] = time.monotonic() + CONFLICT_SECONDS
