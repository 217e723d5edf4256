"""Links with all other members over TCP, on the gossip port.

    links = ClusterLinks(member)  # after the member has started
    links.listen(listener)        # opens links from now on
    await links.stop()

The node with the smaller id connects, and reconnects after a failure.
"""

import asyncio
import logging
import math
import random
import secrets
import socket
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from palaver.base.net.host_and_port import split_address
from palaver.cluster.links import admission
from palaver.cluster.links.handshake import Greeting, HandshakeError, Handshaker, LinkConnection, configure_socket
from palaver.cluster.links.identity_query import IdentityQueries
from palaver.cluster.links.link import Link
from palaver.cluster.links.liveness import LinkMonitor
from palaver.cluster.links.open_links import OpenLinks
from palaver.cluster.links.port import (
    HEARTBEAT_SECONDS,
    MAX_QUEUED_BYTES,
    MAX_STALL_SECONDS,
    SIGN_OF_LIFE_SECONDS,
    LinkListener,
    NodeIncarnation,
    check_size,
)
from palaver.cluster.links.ticket_poll import TicketPoll
from palaver.cluster.links.tickets import REVIEW_SECONDS, TicketGate
from palaver.cluster.membership.member import ClusterMember
from palaver.core import CoreError, Status, events
from palaver.native import EncryptedLinkPipe
from palaver.observe import member_names

log = logging.getLogger(__name__)


LINKABLE_STATUSES: Final = frozenset({"alive", "suspect", "unreachable"})
"""Gossip statuses of the members with which this node keeps a link."""
HANDSHAKE_SECONDS: Final = 3.0
"""Timeout for opening a link, in seconds. Longer than SILENCE_SECONDS, because a previous link may have to end first. If
that takes longer, the other node dials again."""
MIN_RETRY_SECONDS: Final = 0.05
MAX_RETRY_SECONDS: Final = 2.0
"""Maximum delay between attempts to open a link, in seconds. The delay starts at MIN_RETRY_SECONDS and doubles."""
REFUSAL_LOG_DELAY_SECONDS: Final = 2.0
"""Delay of the warning about a refused node, in seconds. A node that joins or restarts can dial before gossip announces it."""

PING_SECONDS: Final = 0.5
"""Timeout for the acknowledgement of a ping by a member's gossip thread, in seconds."""

MAX_HANDSHAKES: Final = 64
"""Maximum number of connections that have not completed the handshake. The oldest is closed first."""


class ClusterLinks(OpenLinks[Link]):
    """TCP links between a running ClusterMember and all other members. All calls must come from the member's event loop."""

    def __init__(
        self,
        cluster: ClusterMember,
        *,
        max_waiting: int = MAX_QUEUED_BYTES,
        pings_quiet_members: bool = False,
        allows_dormancy: bool = False,
        on_drain_request: Callable[[], None] | None = None,
        earlier_addresses: Iterable[str] = (),
    ) -> None:
        """Create the links of a member.

        `pings_quiet_members` keeps `is_running` up to date, with empty gossip messages that the members see as events.
        `allows_dormancy` saves most heartbeats of a large cluster. No message of the caller may then start with the byte 4.
        `on_drain_request` is called when a new process with this node's key asks to replace this process.
        `earlier_addresses` are asked for their tickets unless their nodes become members.
        """
        super().__init__(NodeIncarnation(cluster.node_id, cluster.driver.incarnation), max_waiting)
        self._cluster = cluster
        self.on_open: Callable[[NodeIncarnation], None] = lambda member: None
        """Function that is called for each new link, after the listener."""
        self.has_rings = False
        """Whether any link may have a ring. Whoever offers one must set this."""
        self._is_reading_rings = False
        self._pings_quiet_members = pings_quiet_members
        self._pings_until: dict[str, float] = {}
        """Time until which a member's gossip thread is pinged, by node id, for members whose link is quiet or broken."""
        self._pings: dict[int, tuple[float, list[str]]] = {}
        """Time and receivers of each round of pings, by the id of the flush that reports their acknowledgements."""
        self._answered: dict[str, float] = {}
        """Time of the last acknowledged ping, by node id."""
        self._monitor = LinkMonitor(self.me.node, time.monotonic)
        self.tickets = TicketGate(admission.MemberAdmission(cluster.keeper, self.me.life, name=cluster.name))
        queries = IdentityQueries(cluster.keeper, self.me.life, on_drain_request, self.tickets)
        self._poll = TicketPoll(queries, self.tickets, earlier_addresses)
        self._reviews: list[asyncio.Task[None]] = []
        self.handshaker = Handshaker(
            cluster.keeper.keys,
            cluster.keeper.cluster,
            self.me,
            self.refused,
            answer_query=lambda query: queries.answer(query, self._locate) or queries.refuse(query),
            knows_dormancy=allows_dormancy,
            own_ticket=lambda: self.tickets.admission.greeting.ticket,
            why_refused=self._why_refused,
        )
        self._unpaired: dict[tuple[NodeIncarnation, int], tuple[LinkConnection, asyncio.TimerHandle]] = {}
        """Connections after the handshake that wait for the second connection of their link."""
        self._diallers: dict[str, Dialler] = {}
        """Tasks that open and reopen links, by node id. Of two nodes, only the one with the smaller id has such a task."""
        self._handshakes: dict[asyncio.Task[None], None] = {}
        self._refusals: dict[str, asyncio.TimerHandle] = {}
        """Timers of the delayed warnings about refused nodes, by node id. There are at most MAX_HANDSHAKES."""

    # --- Links ---

    def listen(self, listener: LinkListener) -> None:
        self._listener = listener
        self._cluster.has_link = self._links.__contains__
        self._cluster.on_event(self._handle_event)
        self._cluster.driver.take_links()
        for member in self._cluster.members():
            self._update_member(member.node_id, member.proven_status)
        self._send_heartbeats()
        self._reviews = [asyncio.create_task(self._review_tickets(), name="cluster tickets")]

    def send(self, to: NodeIncarnation, message: bytes) -> bool:
        check_size(message)
        link = self._link(to)
        if link is None:
            return False
        link.send(message)
        return True

    def pipe(self, to: NodeIncarnation) -> EncryptedLinkPipe | None:
        link = self._link(to)
        return None if link is None else link.pipe

    def flush(self, to: NodeIncarnation) -> bool:
        link = self._link(to)
        return link is None or link.flush()

    def close(self, to: NodeIncarnation, why: str) -> None:
        link = self._link(to)
        if link is not None:
            link.flush()
            link.close(why)

    def refuse(self, member: NodeIncarnation, why: str) -> None:
        self.refused.add(member)
        self.close(member, why)

    def link(self, member: NodeIncarnation) -> Link | None:
        return self._link(member)

    def is_running(self, member: NodeIncarnation) -> bool:
        """Return whether the member's gossip thread has just answered, which it also does while the event loop stalls."""
        return time.monotonic() - self._answered.get(member.node, -math.inf) < SIGN_OF_LIFE_SECONDS

    async def stop(self) -> None:
        """End all links and accept no more. Data that the kernel has accepted is still delivered."""
        self._end_all("this node closes its links")
        if self._cluster.is_member:
            self._cluster.driver.take_links(False)
        tasks = [*self._handshakes, *self._reviews, *(dialler.task for dialler in self._diallers.values())]
        self._diallers.clear()
        await asyncio.gather(*tasks, return_exceptions=True)
        for link in list(self._links.values()):
            await link.ended.wait()

    def _end_all(self, reason: str) -> None:
        self._mark_stopped()
        for task in (*self._handshakes, *self._reviews):
            task.cancel()
        for timer in self._refusals.values():
            timer.cancel()
        for dialler in self._diallers.values():
            dialler.task.cancel()
        for link_connection, timeout in self._unpaired.values():
            timeout.cancel()
            link_connection.socket.close()
        self._unpaired.clear()
        for link in self._links.values():
            link.flush()
            link.close(reason)

    # --- from the cluster ---

    def _handle_event(self, event: events.Event) -> None:
        match event:
            case events.LinkOffered(descriptor=descriptor):
                self._accept(socket.socket(fileno=descriptor))
            case events.ViewChanged(changes=changes):
                for change in changes:
                    member = self._cluster.member(change.node_id)
                    self._update_member(change.node_id, change.after if member is None else member.proven_status)
            case events.Flushed(flush_id=flush_id, unconfirmed=unconfirmed) if flush_id in self._pings:
                sent_at, pinged = self._pings.pop(flush_id)
                for node in set(pinged).difference(unconfirmed):
                    self._answered[node] = max(sent_at, self._answered.get(node, sent_at))
            case events.Stopped() if not self._is_stopped:
                self._end_all("this node has left the cluster")

    def _update_member(self, node: str, status: Status | None) -> None:
        if self._is_stopped or node == self.me.node:
            return
        dialler = self._diallers.get(node)
        if self._is_linkable(node, status):
            if node in self._refusals:
                self._refusals.pop(node).cancel()
            if dialler is not None:
                dialler.retry_soon()
            elif self.me.node < node:
                self._diallers[node] = Dialler(self, node)
            return
        if dialler is not None:
            del self._diallers[node]
            dialler.task.cancel()
        link = self._links.get(node)
        if link is not None:
            link.read_ring()
            link.close(f"the member is {status or 'forgotten'} according to the cluster")

    def _is_linkable(self, node: str, status: Status | None) -> bool:
        return status in LINKABLE_STATUSES or (status in ("dead", None) and node in self._cluster.unheard)

    def _send_heartbeats(self) -> None:
        for link in list(self._links.values()):
            link.send_heartbeat(self._cluster.settings.link_timeout_seconds)
        self._heartbeat_timer = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._send_heartbeats)
        self._monitor.tick()
        if self._pings_quiet_members:
            self._ping_quiet_members()

    def _ping_quiet_members(self) -> None:
        """Make the gossip threads of quiet members send acknowledgements. Probes are too rare in a large cluster."""
        now = time.monotonic()
        for node, link in self._links.items():
            if link.is_quiet:
                self._pings_until[node] = now + MAX_STALL_SECONDS
            elif not link.end_reason:
                self._pings_until.pop(node, None)
        self._pings_until = {node: until for node, until in self._pings_until.items() if until > now}
        self._answered = {node: at for node, at in self._answered.items() if node in self._pings_until}
        pinged = []
        for node in self._pings_until:
            with suppress(CoreError):  # the member is dead, or this node has left
                self._cluster.driver.send(node, b"")
                pinged.append(node)
        if pinged:
            with suppress(CoreError):
                self._pings[self._cluster.driver.begin_flush(PING_SECONDS)] = now, pinged

    # --- tickets ---

    def _why_refused(self, member: NodeIncarnation, greeting: Greeting | None) -> str | None:
        shown = _with_ticket(greeting)
        if shown is None and self.tickets.lacks_ticket_of(member):
            known = self._cluster.member(member.node)
            if known is None or known.suspected:
                return "it shows no ticket, and gossip cannot vouch for it"
        return self.tickets.refusal_reason(member, shown)

    async def _review_tickets(self) -> None:
        while True:
            await asyncio.sleep(REVIEW_SECONDS)
            for link in list(self._links.values()):
                if (reason := self.tickets.review(link.member)) is not None:
                    self.close(link.member, reason)
            members = [member for member in self._cluster.members() if member.node_id != self.me.node]
            for member in members:
                self._track_unheard(member)
            doubtful = {member.address for member in members if member.address and self._is_doubtful(member)}
            linked = {member.address for member in members if member.address and member.node_id in self._links}
            await self._poll.ask(doubtful, linked)

    def _track_unheard(self, member: events.Member) -> None:
        """Keep a member in `ClusterMember.unheard` from the lapse of a ticket until gossip hears the member again."""
        node, unheard = member.node_id, self._cluster.unheard
        if member.status in ("left", "banned"):
            unheard.pop(node, None)
        elif self.tickets.has_lapsed_with(node):
            if member.address:
                unheard[node] = member
        elif node in unheard and (node not in self._links or self._cluster.hears(node)):
            del unheard[node]
            self._update_member(node, self._cluster.manager.proven_status(node))
        elif node in unheard:
            self._cluster.rejoin_if_forgotten(member)

    def _is_doubtful(self, member: events.Member) -> bool:
        link = self._links.get(member.node_id)
        if member.node_id in self._cluster.unheard:
            return True
        is_expected = member.takes_links and member.proven_status in LINKABLE_STATUSES
        return is_expected and (link is None or member.suspected or self.tickets.lacks_ticket_of(link.member))

    # --- incoming connections ---

    def _accept(self, connection: socket.socket) -> None:
        if self._is_stopped:
            connection.close()
            return
        if len(self._handshakes) >= MAX_HANDSHAKES:
            oldest = next(iter(self._handshakes))
            del self._handshakes[oldest]  # at once, so that the next connection of a burst cancels another one
            oldest.cancel()
        task = asyncio.create_task(self._accept_handshake(connection), name="cluster link greeting")
        self._handshakes[task] = None
        task.add_done_callback(partial(self._end_handshake, connection))

    def _end_handshake(self, connection: socket.socket, task: asyncio.Task[None]) -> None:
        self._handshakes.pop(task, None)
        if task.cancelled():  # a task that is cancelled before its first step runs no `finally`
            connection.close()

    async def _accept_handshake(self, connection: socket.socket) -> None:
        link_connection = None
        try:
            configure_socket(connection)
            async with asyncio.timeout(HANDSHAKE_SECONDS):
                link_connection = await self.handshaker.accept(connection, self._admit)
        except (OSError, CoreError) as error:  # TimeoutError is an OSError
            log.debug("the handshake of a link failed: %s", error)
        finally:
            if link_connection is None:
                connection.close()
        if link_connection is not None:
            self._pair(link_connection)

    def _locate(self, node: str) -> tuple[str, bool]:
        """Return a node's address, or "" if unknown, and whether a process of the node gives signs of life."""
        member, link = self._cluster.member(node), self._links.get(node)
        if member is None:
            return "", False
        is_linked = link is not None and not (link.is_quiet or link.end_reason)
        return member.address or "", is_linked or self.is_running(NodeIncarnation(node, member.incarnation))

    async def _admit(self, node: str) -> None:
        """Raise HandshakeError for a node that is not a member, and wait until a member's previous link has been read completely.

        The wait is necessary because a new handshake replaces the keys that decrypt the packets of the previous link.
        """
        status = self._cluster.manager.proven_status(node)
        if not self._is_linkable(node, status):
            if node not in self._refusals and len(self._refusals) < MAX_HANDSHAKES:
                loop = asyncio.get_running_loop()
                self._refusals[node] = loop.call_later(REFUSAL_LOG_DELAY_SECONDS, self._log_refusal, node, status)
            raise HandshakeError(f"node {node} is {status or 'no member'}")
        while (link := self._links.get(node)) is not None:
            await link.ended.wait()

    def _log_refusal(self, node: str, status: Status | None) -> None:
        del self._refusals[node]
        if self.may_log_refusal():
            log.warning("refused a link to a node that is %s", status or "no member", extra={"member": node})

    def _pair(self, link_connection: LinkConnection) -> None:
        """Open a link once both of its connections have arrived. The first connection waits for the second until a timeout."""
        key = link_connection.member, link_connection.link
        if key not in self._unpaired:
            timeout = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self._drop_unpaired, key)
            self._unpaired[key] = link_connection, timeout
            return
        other, timeout = self._unpaired.pop(key)
        timeout.cancel()
        if link_connection.is_outgoing == other.is_outgoing:
            link_connection.socket.close()
            other.socket.close()
        elif link_connection.is_outgoing:
            self.open(link_connection, other)
        else:
            self.open(other, link_connection)

    def _drop_unpaired(self, key: tuple[NodeIncarnation, int]) -> None:
        link_connection, _ = self._unpaired.pop(key)
        link_connection.socket.close()

    # --- for Dialler and Link ---

    def address_of(self, node: str) -> str | None:
        """Return the address where a member accepts links, which is its gossip address, or None if it accepts none."""
        member = self._cluster.driver.member(node)
        if member is None or member.address is None:
            member = self._cluster.unheard.get(node)
        return member.address if member is not None and member.takes_links else None

    def open(self, out: LinkConnection, into: LinkConnection) -> Link | None:
        """Open a link from its two authenticated connections. Return None if the member has a link, or is refused by now."""
        node = out.member.node
        if node in self._links or self._is_stopped or self._why_refused(out.member, out.greeting):
            out.socket.close()
            into.socket.close()
            return None
        self.tickets.opened(out.member, _with_ticket(out.greeting))
        link = self._links[node] = Link(self, self.handshaker.pairwise, out, into, self._max_waiting)
        self._monitor.links[node] = link.liveness
        if (member := self._cluster.member(node)) is not None:  # gossip's event about a new member may come later
            member_names.set_name(node, member.name)
        log.info("opened a link to a member", extra={"member": node, "life": link.member.life})
        link.start()  # must come first: the listener may send immediately and find that the link has already ended
        self._notify(self._listener.linked, link.member)
        self._notify(self.on_open, link.member)
        return link

    def check_stall(self) -> None:
        self._notify(self._listener.check_stall)

    def received(self, link: Link, messages: list[bytes]) -> None:
        messages = self._monitor.take_messages(link.liveness, messages)
        if not messages:
            return
        if self.has_rings and not self._is_reading_rings:
            self._read_other_rings(link)
        self._notify(self._listener.received, link.member, messages)

    def _read_other_rings(self, link: Link) -> None:
        """Apply the waiting replica changes, because a member may be asking for a room whose owner has just died."""
        self._is_reading_rings = True
        try:
            for other in [other for other in self._links.values() if other is not link and other.pipe.has_unread]:
                other.read_ring()
        finally:
            self._is_reading_rings = False

    def drained(self, link: Link) -> None:
        if not link.end_reason:
            self._notify(self._listener.drained, link.member)

    def ended(self, link: Link) -> None:
        """Notify the listener of a closed link in the next loop iteration, because the listener may be the one that closes it."""
        asyncio.get_running_loop().call_soon(self._report_end, link)

    def _report_end(self, link: Link) -> None:
        self._remove(link)
        del self._monitor.links[link.member.node]
        if self._pings_quiet_members and not link.is_complete:
            self._pings_until[link.member.node] = time.monotonic() + MAX_STALL_SECONDS
        self._notify(self._listener.unlinked, link.member, link.is_complete)
        link.ended.set()


def _with_ticket(greeting: Greeting | None) -> admission.Greeting | None:
    return None if greeting is None or greeting.ticket is None else admission.Greeting(greeting.hello, greeting.ticket)


class Dialler:
    """Task that keeps the link with one member open, and reconnects with backoff until the task is cancelled."""

    def __init__(self, links: ClusterLinks, node: str) -> None:
        self._links = links
        self._node = node
        self._retry_now = asyncio.Event()
        self.task = asyncio.create_task(self._run(), name="cluster link dialler")

    def retry_soon(self) -> None:
        """Skip the current backoff, because the member's status has changed."""
        self._retry_now.set()

    async def _run(self) -> None:
        backoff, loop = MIN_RETRY_SECONDS, asyncio.get_running_loop()
        while True:
            self._retry_now.clear()
            try:
                async with asyncio.timeout(HANDSHAKE_SECONDS):
                    link = await self._dial()
            except (OSError, CoreError) as error:  # TimeoutError is an OSError
                log.debug("no link to a member yet: %s", error, extra={"member": self._node})
            except Exception:  # an unexpected error must not end the retries
                log.exception("a link could not be opened", extra={"member": self._node})
            else:
                opened_at = loop.time()
                if link is not None:
                    await link.ended.wait()
                if loop.time() - opened_at > MAX_RETRY_SECONDS:
                    backoff = MIN_RETRY_SECONDS
            with suppress(TimeoutError):
                async with asyncio.timeout(backoff * random.uniform(0.5, 1.0)):
                    await self._retry_now.wait()
                backoff = MIN_RETRY_SECONDS
            backoff = min(2 * backoff, MAX_RETRY_SECONDS)

    async def _dial(self) -> Link | None:
        """Open a link, which consists of one connection for each direction."""
        link_id = secrets.randbits(48)
        outgoing = await self._connect(link_id, is_outgoing=True)
        try:
            incoming = await self._connect(link_id, is_outgoing=False)
        except BaseException:
            outgoing.socket.close()
            raise
        return self._links.open(outgoing, incoming)

    async def _connect(self, link_id: int, *, is_outgoing: bool) -> LinkConnection:
        address = self._links.address_of(self._node)
        if address is None:
            raise ConnectionError("the member accepts no links, or has not announced an address yet")
        host, port = split_address(address)
        connection = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        try:
            configure_socket(connection)
            await asyncio.get_running_loop().sock_connect(connection, (host, port))
            return await self._links.handshaker.connect(connection, self._node, link_id, is_outgoing=is_outgoing)
        except BaseException:
            connection.close()
            raise
