"""Links between members that cannot reach each other directly, relayed by a third member.

IndirectLinks wraps another implementation of Links and does nothing while all members reach each other. If a direct link
breaks, the end is reported only after a search for a relay. If a relay exists, `unlinked` and `linked` follow immediately, so
that nobody takes over the rooms of the other member meanwhile. When the direct link is restored, traffic moves back to it
without interruption.

The member with the smaller id opens the indirect link: it sends a "hello" through all members it can reach, and uses the first
route that works. The other member can only request an indirect link, also by a "hello".
"""

import logging
from collections.abc import Callable, Iterable
from itertools import count
from operator import itemgetter
from typing import TYPE_CHECKING, Final, Literal

import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from palaver.cluster.links.port import MAX_MESSAGE_BYTES, CallLater, LinkListener, Links, NodeIncarnation, check_size
from palaver.native import EncryptedLinkPipe

if TYPE_CHECKING:
    from palaver.cluster.links.tickets import TicketGate

log = logging.getLogger(__name__)

SEARCH_SECONDS: Final = 0.3
"""Time to search for a relay before the end of a link is reported, in seconds. Allows several round trips between continents."""
MISSING_SECONDS: Final = 1.0
"""Time without any link to a member before an indirect one is tried, in seconds."""
PIECE_BYTES: Final = MAX_MESSAGE_BYTES // 2
"""Maximum payload of one relayed message. Longer messages are split, because the relay header also needs space."""
MESSAGE_PREFIX: Final = b"\x03"
"""First byte of the messages of indirect links. No other message between nodes starts with this byte."""

MessageKind = Literal["hello", "welcome", "piece", "last", "direct", "goes on", "lost"]
"""Type of a RelayedMessage. "hello" and "welcome" open an indirect link, and "lost" ends it. "piece" is a fragment of a message,
and "last" its final fragment. When the direct link is restored, "direct" is the last message on the indirect link, and "goes on"
the first on the direct one."""


class RelayedMessage(Struct, frozen=True, array_like=True):
    """Message between two members without a direct link, which a third member relays."""

    to: str
    sender: NodeIncarnation
    """Sender, filled in by the relaying member."""
    kind: MessageKind
    number: int
    """Id of the indirect link, assigned in ascending order by the member that opens the link."""
    payload: bytes = b""
    """Fragment of a message, or the sender's ticket in "hello" and "welcome"."""


_first_byte = itemgetter(0)
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(RelayedMessage).decode


class _Route(Struct):
    """Open link to a member that has no direct connection to this node, relayed by a third member."""

    relay: NodeIncarnation
    number: int
    pieces: bytearray = field(default_factory=bytearray)
    sends_directly: bool = False
    """Whether this side has switched from the relay back to the restored direct link for sending."""
    receives_directly: bool = False
    """Whether the other side has switched from the relay back to the direct link. Until then, its direct messages wait in
    `buffered` to preserve the order."""
    buffered: list[bytes] = field(default_factory=list)


class _RouteSearch(Struct):
    """Pending search for a member that can relay messages to a node."""

    number: int
    candidates: set[NodeIncarnation]
    """Members that have been asked to relay and have not refused."""


class IndirectLinks:
    """Wrapper of Links that relays messages through a third member while the direct link is down."""

    def __init__(
        self, links: Links, later: CallLater, clock: Callable[[], float], tickets: TicketGate | None = None
    ) -> None:
        self.me = links.me
        self._links = links
        self._later = later
        self._clock = clock
        self.is_stopping: Callable[[NodeIncarnation], bool] = lambda member: False
        """Function that returns whether a linked member has announced the end of its process."""
        self.tickets = tickets
        """Gate of the direct links, which decides on indirect ones in the same way."""
        self._numbers = count(1)
        self._linked: dict[str, NodeIncarnation] = {}
        """Members with a direct or indirect link, as reported to the listener, by node id."""
        self._direct: dict[str, NodeIncarnation] = {}
        self._pipes: dict[NodeIncarnation, EncryptedLinkPipe] = {}
        """Native message streams of the direct links, by member. After a link broke, its stream discards messages during the
        search for a relay."""
        self._routes: dict[str, _Route] = {}
        self._searches: dict[str, _RouteSearch] = {}
        self._relayed: dict[str, set[str]] = {}
        """Pairs of nodes between which this node relays: the ids of the other ends, by node id."""
        self._replaced_routes: dict[str, int] = {}
        """Id of the last relayed link that a restored direct link has replaced, by node id. The other side's switch-over message
        ("goes on") must name this id."""
        self._last_hello: dict[NodeIncarnation, int] = {}
        """Greatest link id in a "hello" of each member, for ignoring duplicates that arrive through several relays."""
        self._pending_routes: dict[NodeIncarnation, _Route] = {}
        """Indirect links that other members are opening while this side still has to close the direct link."""
        self._missing_since: dict[str, float] = {}
        self._refused: dict[str, NodeIncarnation] = {}
        """Refused processes by node id, until the node links again. Its next process must ask for a relay itself."""
        self._unflushed: dict[str, set[NodeIncarnation]] = {}
        """Destinations whose relayed messages are still queued on the link to the relay, by the relay's node id."""
        self._listener: LinkListener

    def __len__(self) -> int:
        """Return the number of members that are reached through a relay."""
        return len(self._routes)

    # --- Links ---

    def listen(self, listener: LinkListener) -> None:
        self._listener = listener
        self._links.listen(self)

    def send(self, to: NodeIncarnation, message: bytes) -> bool:
        pipe = self._pipes.get(to)
        if pipe is not None:
            check_size(message)
            pipe.put(message)
            return True
        if self._linked.get(to.node) != to:
            check_size(message)
            return False
        route = self._routes.get(to.node)
        if route is None or route.sends_directly:
            self._links.send(to, message)  # discarded while a relay is searched
            return True
        check_size(message)
        while len(message) > PIECE_BYTES:
            self._send_relayed(route, to.node, "piece", message[:PIECE_BYTES])
            message = message[PIECE_BYTES:]
        self._send_relayed(route, to.node, "last", message)
        return True

    def pipe(self, to: NodeIncarnation) -> EncryptedLinkPipe | None:
        return None if to.node in self._routes else self._links.pipe(to)

    def flush(self, to: NodeIncarnation) -> bool:
        route = self._routes.get(to.node)
        if route is None or route.sends_directly:
            return self._links.flush(to)
        is_flushed = self._links.flush(route.relay)
        if not is_flushed:
            self._unflushed.setdefault(route.relay.node, set()).add(to)
        return is_flushed

    def close(self, to: NodeIncarnation, why: str) -> None:
        route = self._routes.get(to.node)
        if route is None:
            self._links.close(to, why)
        elif self._linked.get(to.node) == to:
            self._send_relayed(route, to.node, "lost")
            self._later(0.0, lambda: self._lose_route(to.node, route))

    def refuse(self, member: NodeIncarnation, why: str) -> None:
        self._refused[member.node] = member
        self._links.refuse(member, why)
        if member.node in self._routes:
            self.close(member, why)

    def search_relays(self, nodes: Iterable[str]) -> None:
        """Search for relays to nodes that should have a link but have none, and review tickets. Must be called regularly."""
        for member in [self._linked[node] for node in self._routes if node in self._linked]:
            if self.tickets is not None and (reason := self.tickets.review(member)) is not None:
                self.close(member, reason)
        now = self._clock()
        self._missing_since = {node: self._missing_since.get(node, now) for node in nodes if node not in self._refused}
        for node, since in self._missing_since.items():
            if now - since > MISSING_SECONDS and node not in self._linked and node not in self._searches:
                self._missing_since[node] = now
                self._search(node)

    # --- LinkListener ---

    def linked(self, member: NodeIncarnation) -> None:
        node = member.node
        self._direct[node] = member
        route = self._routes.get(node)
        if route is not None and self._linked.get(node) == member:
            self._switch_to_direct(node, route)
            return
        self._routes.pop(node, None)
        self._searches.pop(node, None)
        self._report_linked(member)

    def check_stall(self) -> None:
        self._listener.check_stall()

    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        if MESSAGE_PREFIX[0] in map(_first_byte, messages):
            for message in messages:
                if message[:1] == MESSAGE_PREFIX:
                    self._handle_relayed(member, message[1:])
                else:
                    self._deliver(member, [message])
        else:
            self._deliver(member, messages)

    def drained(self, member: NodeIncarnation) -> None:
        waiting = self._unflushed.pop(member.node, ())
        if self._linked.get(member.node) == member:
            self._listener.drained(member)
        for remote in waiting:
            if self._linked.get(remote.node) == remote:
                self._listener.drained(remote)

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        node = member.node
        del self._direct[node]
        for remote in self._relayed.pop(node, ()):
            self._relayed[remote].discard(node)
            self._forward(RelayedMessage(remote, member, "lost", 0, b"whole" if is_complete else b""))
        for remote, route in [*self._routes.items()]:
            if route.relay == member:
                self._lose_route(remote, route)
        for remote, search in [*self._searches.items()]:
            self._exclude_relay(remote, search, member)
        self._pending_routes = {
            remote: route for remote, route in self._pending_routes.items() if route.relay != member
        }
        lost_route = self._routes.pop(node, None)
        pending_route = self._pending_routes.pop(member, None)
        if pending_route is not None:
            self._accept_route(member, pending_route)
        elif self._linked.get(node) == member:
            self._handle_loss(node, is_complete and lost_route is None)

    # --- opening and closing of routes ---

    def _search(self, node: str) -> None:
        candidates = {member for member in self._direct.values() if member.node != node}
        search = self._searches[node] = _RouteSearch(next(self._numbers), candidates)
        for member in candidates:
            self._send(member, RelayedMessage(node, self.me, "hello", search.number, self._greeting()))
        self._later(SEARCH_SECONDS, lambda: self._end_search(node, search))

    def _exclude_relay(self, node: str, search: _RouteSearch, member: NodeIncarnation) -> None:
        """Record that a member cannot relay to the node."""
        search.candidates.discard(member)
        if not search.candidates:
            self._end_search(node, search)

    def _end_search(self, node: str, search: _RouteSearch) -> None:
        if self._searches.get(node) is search:
            del self._searches[node]
            self._report_unlinked(node, False)

    def _handle_loss(self, node: str, is_complete: bool) -> None:
        """Search for a relay after a link was lost. If the member's process has exited, report the end of the link first.

        An announced exit needs no search. If a proxy has closed that link instead, the stopping member searches.
        """
        has_exited = is_complete and node in self._linked and self.is_stopping(self._linked[node])
        may_relay = bool(self._direct) and node not in self._refused and not has_exited
        if is_complete or not may_relay:
            self._report_unlinked(node, is_complete)
        if may_relay:
            self._search(node)

    def _lose_route(self, node: str, route: _Route, is_complete: bool = False) -> None:
        if self._routes.get(node) is not route:
            return
        if node in self._direct:  # the direct link cannot continue a broken indirect one
            self._links.close(self._direct[node], "the indirect link broke before all of its messages had arrived")
        else:
            del self._routes[node]
            self._handle_loss(node, is_complete)

    def _greeting(self) -> bytes:
        return b"" if self.tickets is None else self.tickets.relayed_greeting()

    def _handle_handshake(self, relay: NodeIncarnation, message: RelayedMessage) -> None:
        remote, number = message.sender, message.number
        if self.tickets is not None and not self.tickets.admit_relayed(remote, message.payload):
            self._send(relay, RelayedMessage(remote.node, self.me, "lost", number))
        elif message.kind == "hello":
            self._handle_hello(relay, remote, number)
        else:
            self._handle_welcome(relay, remote, number)

    def _handle_hello(self, relay: NodeIncarnation, remote: NodeIncarnation, number: int) -> None:
        if number <= self._last_hello.get(remote, 0):
            return
        self._last_hello[remote] = number
        route, is_opener = self._routes.get(remote.node), remote.node < self.me.node
        if remote.node in self._direct:
            if is_opener:
                self._pending_routes[remote] = _Route(relay, number)
            self._links.close(self._direct[remote.node], "the other node receives nothing over the direct link")
        elif is_opener:
            self._searches.pop(remote.node, None)
            self._accept_route(remote, _Route(relay, number))
        elif route is not None:
            self._lose_route(remote.node, route)
        elif remote.node not in self._searches:
            self._search(remote.node)

    def _handle_welcome(self, relay: NodeIncarnation, remote: NodeIncarnation, number: int) -> None:
        search = self._searches.pop(remote.node, None)
        if search is not None and search.number == number:
            self._open_route(remote, _Route(relay, number))
            return
        self._send(relay, RelayedMessage(remote.node, self.me, "lost", number))
        if remote.node in self._direct:  # messages on the direct link may have overtaken those on the indirect one
            self._links.close(
                self._direct[remote.node], "the direct link was opened at the same time as an indirect one"
            )

    def _accept_route(self, remote: NodeIncarnation, route: _Route) -> None:
        self._send_relayed(route, remote.node, "welcome", self._greeting())
        self._open_route(remote, route)

    def _open_route(self, remote: NodeIncarnation, route: _Route) -> None:
        log.info("opened an indirect link to a member", extra={"member": remote.node, "by": route.relay.node})
        self._report_unlinked(remote.node, False)
        self._routes[remote.node] = route
        self._report_linked(remote)

    def _report_linked(self, member: NodeIncarnation) -> None:
        self._report_unlinked(member.node, False)
        self._linked[member.node] = member
        self._refused.pop(member.node, None)
        if (pipe := self.pipe(member)) is not None:
            self._pipes[member] = pipe
        self._listener.linked(member)

    def _report_unlinked(self, node: str, is_complete: bool) -> None:
        member = self._linked.pop(node, None)
        self._replaced_routes.pop(node, None)
        if member is not None:
            self._pipes.pop(member, None)
            self._listener.unlinked(member, is_complete)

    def _switch_to_direct(self, node: str, route: _Route) -> None:
        self._send_relayed(route, node, "direct")
        self._send(self._direct[node], RelayedMessage(node, self.me, "goes on", route.number))
        route.sends_directly = True
        self._finish_switch(node, route)

    def _finish_switch(self, node: str, route: _Route) -> None:
        if route.sends_directly and route.receives_directly:
            del self._routes[node]
            self._replaced_routes[node] = route.number

    # --- messages ---

    def _deliver(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        route = self._routes.get(member.node) if self._routes else None
        if route is not None and not route.receives_directly:
            route.buffered += messages
        elif self._linked.get(member.node) == member:
            self._listener.received(member, messages)

    def _send_relayed(self, route: _Route, node: str, kind: MessageKind, payload: bytes = b"") -> None:
        self._send(route.relay, RelayedMessage(node, self.me, kind, route.number, payload))

    def _send(self, to: NodeIncarnation, message: RelayedMessage) -> None:
        self._links.send(to, MESSAGE_PREFIX + _encode(message))

    def _forward(self, message: RelayedMessage) -> None:
        self._send(self._direct[message.to], message)

    def _handle_relayed(self, member: NodeIncarnation, encoded: bytes) -> None:
        """Process a relayed message that is addressed to this node, or forward it to its addressee."""
        try:
            message = _decode(encoded)
        except msgspec.ValidationError:  # from a newer release
            return
        if message.to == self.me.node:
            self._handle_message(member, message)
        elif message.to in self._direct:
            self._relayed.setdefault(message.to, set()).add(member.node)
            self._relayed.setdefault(member.node, set()).add(message.to)
            self._forward(replace(message, sender=member))
        elif message.kind != "lost":
            self._send(member, RelayedMessage(member.node, NodeIncarnation(message.to, 0), "lost", message.number))

    def _handle_message(self, relay: NodeIncarnation, message: RelayedMessage) -> None:
        remote, number = message.sender, message.number
        if self._refused.get(remote.node) == remote:
            return
        if message.kind in ("hello", "welcome"):
            self._handle_handshake(relay, message)
            return
        route, search = self._routes.get(remote.node), self._searches.get(remote.node)
        if message.kind == "goes on":
            if number != (self._replaced_routes.get(remote.node) if route is None else route.number):
                self._links.close(remote, "the indirect link that this link continues has ended")
            return
        if route is None or route.relay != relay or number not in (0, route.number):
            if message.kind == "lost" and search is not None and number in (0, search.number):
                self._exclude_relay(remote.node, search, relay)
            return
        if message.kind == "lost":
            self._lose_route(remote.node, route, bool(message.payload))
        elif message.kind == "direct":
            route.receives_directly = True
            buffered, route.buffered = route.buffered, []
            self._finish_switch(remote.node, route)
            if buffered:
                self._listener.received(remote, buffered)
        else:
            route.pieces += message.payload
            if message.kind == "last":
                complete, route.pieces = bytes(route.pieces), bytearray()
                self._listener.received(remote, [complete])
