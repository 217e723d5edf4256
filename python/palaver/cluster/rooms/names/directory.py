"""Owner's side of the relay of names: the nodes at which a name has listeners, exclusive claims, and waiting messages."""

from collections import deque
from collections.abc import Callable
from hmac import compare_digest
from typing import Final

from msgspec import Struct

from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import wire

WAIT_SECONDS: Final = 5.0
"""Time for which a message waits for a holder of its name, in seconds, as at PeerJS's server."""
MAX_WAITING_BYTES: Final = 64 << 20
"""Maximum size of the waiting messages of one process, in bytes. Further messages expire at once."""
ENTRY_BYTES: Final = 512
"""Memory that a waiting message takes beside its frame, in bytes."""


class _Claim(Struct, gc=False):
    home: NodeIncarnation
    number: int
    secret: bytes
    since: float
    """Time of the claim on this node's clock."""


class _Waiting(Struct, eq=False):
    """Messages of one sender for one name without a holder. All expire together with the first."""

    deadline: float
    name: str
    sender: str
    frames: list[bytes]


class NameDirectory:
    """Listeners that the members have announced to this node. An entry lasts until its home withdraws it or loses its link.

    `post` sends a message to a member, or handles it at once if the member is this node. `on_expired` gets the name and the
    sender of messages that have found no holder.
    """

    def __init__(
        self,
        post: Callable[[NodeIncarnation, wire.NameMessage], None],
        clock: Callable[[], float],
        on_expired: Callable[[str, str], None],
    ) -> None:
        self.is_complete = True
        """Whether all members have announced their listeners, so that a name without an entry is free."""
        self._post, self._clock, self._on_expired = post, clock, on_expired
        self._holders: dict[str, _Claim] = {}
        self._contenders: dict[str, list[_Claim]] = {}
        self._subscribers: dict[str, set[NodeIncarnation]] = {}
        self._waiting: dict[str, dict[str, _Waiting]] = {}
        """Waiting messages by name and sender."""
        self._deadlines: deque[_Waiting] = deque()
        self._waiting_bytes = 0

    def __len__(self) -> int:
        return len(self._holders) + len(self._contenders) + len(self._subscribers) + len(self._waiting)

    # --- listeners ---

    def claim(self, home: NodeIncarnation, message: wire.NameClaim) -> None:
        name = message.name
        claim = _Claim(home, message.number, message.secret, self._clock() - (message.held_seconds or 0.0))
        if message.held_seconds is not None:
            self._merge(name, claim)
        elif self.is_complete and name not in self._holders:
            return self._grant(name, claim)
        else:
            self._contenders.setdefault(name, []).append(claim)
        self._decide(name)

    def subscribe(self, home: NodeIncarnation, message: wire.NameSubscription) -> None:
        self._subscribers.setdefault(message.name, set()).add(home)

    def release(self, home: NodeIncarnation, message: wire.NameRelease) -> None:
        name, number = message.name, message.number
        if not number:
            return self._unsubscribe(name, home)
        if (holder := self._holders.get(name)) is not None and holder.number == number and holder.home == home:
            del self._holders[name]
        if name in self._contenders:
            self._drop_contenders(name, lambda claim: (claim.home, claim.number) == (home, number))
            self._decide(name)

    def confirm_holder(self, home: NodeIncarnation, message: wire.NameProbeReply) -> None:
        """Refuse the claims of other clients, because the holder has answered a probe."""
        holder = self._holders.get(message.name)
        if holder is not None and (holder.home, holder.number) == (home, message.number):
            for claim in self._drop_contenders(message.name, lambda claim: not _is_same_client(claim, holder)):
                self._refuse(claim)

    def drop_member(self, member: NodeIncarnation) -> None:
        """Forget the listeners of a member whose link has ended. The caller must call `decide_all` later."""
        self._holders = {name: holder for name, holder in self._holders.items() if holder.home != member}
        for name in [*self._contenders]:
            self._drop_contenders(name, lambda claim: claim.home == member)
        for name in [*self._subscribers]:
            self._unsubscribe(name, member)

    def decide_all(self) -> None:
        for name in [*self._contenders]:
            self._decide(name)

    def _decide(self, name: str) -> None:
        """Grant a name that is free or that the same client holds. For any other claim, ask whether the holder is alive."""
        if not self.is_complete:
            return
        for claim in self._contenders.pop(name, ()):
            if (holder := self._holders.get(name)) is None or _is_same_client(claim, holder):
                self._grant(name, claim)
            else:
                self._contenders.setdefault(name, []).append(claim)
        if name in self._contenders:
            holder = self._holders[name]
            self._post(holder.home, wire.NameProbe(holder.number))

    def _merge(self, name: str, claim: _Claim) -> None:
        """Enter a claim that another owner has granted. The earlier of two clients stays, or the later socket of one."""
        holder = self._holders.get(name)
        if holder is None or (claim.since > holder.since) == _is_same_client(claim, holder):
            self._grant(name, claim)
        else:
            self._refuse(claim)

    def _grant(self, name: str, claim: _Claim) -> None:
        earlier, self._holders[name] = self._holders.get(name), claim
        if earlier is not None:
            self._refuse(earlier)
        self._post(claim.home, wire.NameVerdict(claim.number, True))
        if name in self._waiting:
            for message in self.take_waiting(name):
                self.route(message)

    def _refuse(self, claim: _Claim) -> None:
        self._post(claim.home, wire.NameVerdict(claim.number, False))

    def _drop_contenders(self, name: str, is_dropped: Callable[[_Claim], bool]) -> list[_Claim]:
        contenders = self._contenders.pop(name, [])
        if remaining := [claim for claim in contenders if not is_dropped(claim)]:
            self._contenders[name] = remaining
        return [*filter(is_dropped, contenders)]

    def _unsubscribe(self, name: str, home: NodeIncarnation) -> None:
        if (homes := self._subscribers.get(name)) is not None:
            homes.discard(home)
            if not homes:
                del self._subscribers[name]

    # --- messages ---

    def route(self, message: wire.NameSend) -> None:
        """Pass a message to the nodes of its listeners. Without any, keep a message that has a sender, and drop any other."""
        name = message.name
        if (holder := self._holders.get(name)) is not None:
            self._post(holder.home, wire.NameDelivery(name, message.frame, message.sender))
        elif message.sender:
            self._keep(message)
        else:
            for home in self._subscribers.get(name, ()):
                self._post(home, wire.NameDelivery(name, message.frame, ""))

    @property
    def awaited_names(self) -> list[str]:
        return [*self._waiting]

    def take_waiting(self, name: str) -> list[wire.NameSend]:
        """Remove and return the messages that wait for a name."""
        waiting = [*self._waiting[name].values()]
        return [wire.NameSend(name, frame, entry.sender) for entry in waiting for frame in self._remove(entry)]

    def expire(self, now: float) -> None:
        deadlines = self._deadlines
        while deadlines and deadlines[0].deadline <= now:
            if (entry := deadlines.popleft()).frames:
                self._remove(entry)
                self._on_expired(entry.name, entry.sender)

    def _keep(self, message: wire.NameSend) -> None:
        name, sender = message.name, message.sender
        if self._waiting_bytes >= MAX_WAITING_BYTES:
            return self._on_expired(name, sender)
        by_sender = self._waiting.setdefault(name, {})
        if (entry := by_sender.get(sender)) is None:
            entry = by_sender[sender] = _Waiting(self._clock() + WAIT_SECONDS, name, sender, [])
            self._deadlines.append(entry)
        entry.frames.append(message.frame)
        self._waiting_bytes += len(message.frame) + ENTRY_BYTES

    def _remove(self, entry: _Waiting) -> list[bytes]:
        by_sender = self._waiting[entry.name]
        del by_sender[entry.sender]
        if not by_sender:
            del self._waiting[entry.name]
        frames, entry.frames = entry.frames, []
        self._waiting_bytes -= sum(map(len, frames)) + len(frames) * ENTRY_BYTES
        return frames


def _is_same_client(first: _Claim, second: _Claim) -> bool:
    return compare_digest(first.secret, second.secret)
