"""Relay of WebSocket frames by name, within one process or across a cluster.

A client *claims* a name for itself alone, or *subscribes* to one that many may share. Its node, the home, announces that to the
name's owner by rendezvous hash, through which all messages for the name pass. Nothing is replicated: when the members change,
each home announces its listeners to their new owners.

Invariant: a name has at most one holder while the nodes reach each other. An owner decides only after every member has reported
the owner's own view of the members. A home reports a new view after it has announced its listeners to their new owners, and
before it withdraws them from the old ones. So an owner that decides knows every holder of its names.
"""

from collections.abc import Callable, Iterator
from itertools import count
from typing import Any, Final, Protocol

from msgspec import Struct

from palaver.cluster.links.port import NO_OWNER, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.names.directory import NameDirectory
from palaver.core import rendezvous

NAME_PREFIX: Final = "\0"
"""First character of every name, which tells it from a room when a socket is steered to a worker."""
AGREEMENT_SECONDS: Final = 3.0
"""Time after which an owner decides although some member has another view, in seconds. Exceeds the timeout of links."""


class Listener(Protocol):
    def send_frame(self, frame: bytes, /) -> object: ...


class Claimant(Listener, Protocol):
    """Client that claims a name. No method may call the relay, except that `probe` may call `on_alive`."""

    def granted(self) -> None: ...

    def refused(self) -> None:
        """Handle the end of the claim, because another client has the name. May follow `granted`."""

    def probe(self, on_alive: Callable[[], None]) -> None:
        """Call `on_alive` if the client still answers. Otherwise release the name within seconds."""


class Claim(Struct, eq=False):
    name: str
    secret: bytes
    claimant: Claimant
    owner: NodeIncarnation = NO_OWNER
    number: int = 0
    """Number of the latest announcement, so that a verdict on an earlier one has no effect."""
    held_since: float | None = None


class _Topic(Struct):
    owner: NodeIncarnation
    listeners: set[Listener]


class NameRelay:
    """Home of this process's listeners, and owner of its share of the names. The caller must call `tick` often.

    A name must be used either for claims or for subscriptions. In a cluster, the relay decides nothing before `set_members`.
    """

    def __init__(self, clock: Callable[[], float], *, is_clustered: bool) -> None:
        self.on_expired: Callable[[str, str], None] = lambda name, sender: None
        """Called at a name's owner with the name and the sender of messages that have found no holder in time."""
        self.directory = NameDirectory(self._post, clock, lambda name, sender: self.on_expired(name, sender))
        self.directory.is_complete = self._is_ready = not is_clustered
        self._clock = clock
        self._links: Links | None = None
        self._me = NO_OWNER
        self._claims: dict[int, Claim] = {}
        self._held: dict[str, Claim] = {}
        self._topics: dict[str, _Topic] = {}
        self._next_number = count(1).__next__
        self._owners: dict[str, NodeIncarnation] = {}
        """Members that own names, by node id."""
        self._weights: dict[str, int] = {}
        self._view: list[NodeIncarnation] = []
        self._views: dict[NodeIncarnation, list[NodeIncarnation] | None] = {}
        """Latest view of each linked member; None before its first report."""
        self._agreement_deadline: float | None = None
        self._undecided: list[wire.NameSend] = []
        """Messages that have arrived while the directory is incomplete."""
        self._handlers: dict[type, Callable[[NodeIncarnation, Any], None]] = {
            wire.NameClaim: self.directory.claim,
            wire.NameSubscription: self.directory.subscribe,
            wire.NameRelease: self.directory.release,
            wire.NameProbeReply: self.directory.confirm_holder,
            wire.NameSend: self._route,
            wire.NameVerdict: self._apply_verdict,
            wire.NameProbe: self._probe,
            wire.NameDelivery: self._deliver,
            wire.NameView: self._store_view,
        }

    @property
    def held_names(self) -> int:
        return len(self._held)

    @property
    def topics(self) -> int:
        """Number of names to which clients of this process subscribe."""
        return len(self._topics)

    def owner_of(self, name: str) -> NodeIncarnation:
        return self._owners[rendezvous(name, self._weights)[0]] if self._weights else self._me

    def tick(self, now: float) -> None:
        if self._agreement_deadline is not None and now >= self._agreement_deadline:
            self._complete()
        self.directory.expire(now)

    # --- interface for clients ---

    def claim(self, claim: Claim) -> None:
        """Ask for a name. The claimant may get the verdict during this call. A claim with the holder's secret always wins."""
        self._announce(claim, self.owner_of(claim.name))

    def release(self, claim: Claim) -> None:
        """End a claim, whether it is granted or not."""
        if self._forget(claim):
            self._post(claim.owner, wire.NameRelease(claim.name, claim.number))

    def subscribe(self, name: str, listener: Listener) -> None:
        if (topic := self._topics.get(name)) is None:
            topic = self._topics[name] = _Topic(self.owner_of(name), set())
            self._post(topic.owner, wire.NameSubscription(name))
        topic.listeners.add(listener)

    def unsubscribe(self, name: str, listener: Listener) -> None:
        """End a subscription, which must exist."""
        topic = self._topics[name]
        topic.listeners.remove(listener)
        if not topic.listeners:
            del self._topics[name]
            self._post(topic.owner, wire.NameRelease(name, 0))

    def count_subscribers(self, name: str) -> int:
        """Return the number of a name's subscribers in this process."""
        topic = self._topics.get(name)
        return 0 if topic is None else len(topic.listeners)

    def send(self, name: str, frame: bytes, sender: str = "") -> None:
        """Send a frame to the listeners of a name. With the name of a `sender`, the frame waits for a holder."""
        local = self._held.get(name) or (None if self._weights else self._topics.get(name))
        if local is None or local.owner != self._me or not self.directory.is_complete:
            self._post(self.owner_of(name), wire.NameSend(name, frame, sender))
        elif isinstance(local, Claim):  # this process is the owner, and has all listeners
            local.claimant.send_frame(frame)
        else:
            for listener in local.listeners:
                listener.send_frame(frame)

    # --- interface for the cluster ---

    def attach(self, links: Links) -> None:
        """Use these links from now on. Listeners that came earlier are announced by the first `set_members`."""
        self._links, self._me = links, links.me

    def set_members(self, members: set[NodeIncarnation], owners: set[NodeIncarnation], is_ready: bool) -> None:
        """Set the linked members that may have listeners, and the members that own names, which may include this one.

        Must be called between the start of a link and its first message. `is_ready`: this node knows its cluster.
        """
        view = sorted(owners)
        if self._views.keys() == members and (view, is_ready) == (self._view, self._is_ready):
            return
        self.directory.is_complete = False
        for member in self._views.keys() - members:
            self.directory.drop_member(member)
        uninformed = members if view != self._view else members - self._views.keys()
        self._views = {member: self._views.get(member) for member in sorted(members)}
        self._owners = {member.node: member for member in view}
        self._weights = {} if view == [self._me] else dict.fromkeys(self._owners, 1)
        self._view, self._is_ready = view, is_ready
        withdrawals = [*self._announce_moved()]
        for member in sorted(uninformed):
            self._post(member, wire.NameView(view))
        for owner, release in withdrawals:
            self._post(owner, release)
        self._check_agreement()

    def handle(self, member: NodeIncarnation, message: wire.NameMessage) -> None:
        self._handlers[type(message)](member, message)

    def _post(self, member: NodeIncarnation, message: wire.NameMessage) -> None:
        if member is self._me or member == self._me or member is NO_OWNER:
            self._handlers[type(message)](member, message)
        elif self._links is not None:
            wire.send(self._links, member, message)

    def _announce(self, claim: Claim, owner: NodeIncarnation) -> None:
        claim.owner, claim.number = owner, self._next_number()
        self._claims[claim.number] = claim
        held_seconds = None if claim.held_since is None else self._clock() - claim.held_since
        self._post(owner, wire.NameClaim(claim.name, claim.number, claim.secret, held_seconds))

    def _announce_moved(self) -> Iterator[tuple[NodeIncarnation, wire.NameRelease]]:
        """Announce the listeners whose names have a new owner, and yield the withdrawals for the old owners."""
        for claim in [*self._claims.values()]:
            if claim.number in self._claims and (owner := self.owner_of(claim.name)) != claim.owner:
                del self._claims[claim.number]
                yield claim.owner, wire.NameRelease(claim.name, claim.number)
                self._announce(claim, owner)
        for name, topic in self._topics.items():
            if (owner := self.owner_of(name)) != topic.owner:
                yield topic.owner, wire.NameRelease(name, 0)
                topic.owner = owner
                self._post(owner, wire.NameSubscription(name))

    def _forget(self, claim: Claim) -> bool:
        if self._held.get(claim.name) is claim:
            del self._held[claim.name]
        return self._claims.pop(claim.number, None) is not None

    # --- messages to the home ---

    def _apply_verdict(self, owner: NodeIncarnation, verdict: wire.NameVerdict) -> None:
        if (claim := self._claims.get(verdict.number)) is None:
            return
        if not verdict.is_granted:
            self._forget(claim)
            claim.claimant.refused()
            return
        self._held[claim.name] = claim
        if claim.held_since is None:
            claim.held_since = self._clock()
            claim.claimant.granted()

    def _probe(self, owner: NodeIncarnation, probe: wire.NameProbe) -> None:
        if (claim := self._claims.get(probe.number)) is not None:
            claim.claimant.probe(lambda: self._post(claim.owner, wire.NameProbeReply(claim.name, claim.number)))

    def _deliver(self, owner: NodeIncarnation, delivery: wire.NameDelivery) -> None:
        name = delivery.name
        if (claim := self._held.get(name)) is not None:
            claim.claimant.send_frame(delivery.frame)
        elif (topic := self._topics.get(name)) is not None:
            for listener in topic.listeners:
                listener.send_frame(delivery.frame)
        elif delivery.sender:  # the holder has just left, and its owner gets the release first
            self.send(name, delivery.frame, delivery.sender)

    # --- messages to the owner ---

    def _route(self, home: NodeIncarnation, message: wire.NameSend) -> None:
        if self.directory.is_complete:
            self.directory.route(message)
        else:
            self._undecided.append(message)

    def _store_view(self, member: NodeIncarnation, report: wire.NameView) -> None:
        if member in self._views:
            self._views[member] = report.owners
            self._check_agreement()

    def _check_agreement(self) -> None:
        if self._is_ready and all(view == self._view for view in self._views.values()):
            return self._complete()
        self.directory.is_complete = False
        if self._is_ready and self._agreement_deadline is None:
            self._agreement_deadline = self._clock() + AGREEMENT_SECONDS

    def _complete(self) -> None:
        """Decide the claims that have waited for the members, and pass the waiting messages to their present owners."""
        directory, self._agreement_deadline = self.directory, None
        directory.is_complete = True
        moved = [name for name in directory.awaited_names if self.owner_of(name) != self._me]
        messages = [message for name in moved for message in directory.take_waiting(name)] + self._undecided
        self._undecided = []
        for message in messages:
            self._post(self.owner_of(message.name), message)
        directory.decide_all()
