"""Failure detection on TCP links: which links carry heartbeats, and how long each member has been silent. No I/O.

In a large cluster, a link without messages becomes *dormant*, and any message wakes it. Each node keeps a few *watched* links
awake. Silence there raises an *alarm*, which wakes all links of the cluster and backdates their silence, so that they time out
as if they had never been dormant. docs/internals/pairwise-links.md has the argument.

Silence is counted in *ticks* of HEARTBEAT_SECONDS, so that a stall of this process ends no link.
"""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec import Struct

from palaver.cluster.links.port import HEARTBEAT_SECONDS

FEW_LINKS: Final = 8
"""Number of links up to which all stay awake. Links that cannot become dormant do not count."""
NEIGHBOURS: Final = 3
"""Number of members that a node watches on each side of its own id, in the circular order of ids."""
IDLE_TICKS: Final = 3
"""Time without a message after which a node offers dormancy, in ticks."""
SUSPECT_TICKS: Final = 3
"""Silence that shows a missed heartbeat, in ticks. An alarm backdates no silence by more."""
AWAKE_TICKS: Final = 20
"""Time for which a link stays awake after its start and after an alarm, in ticks."""
ALARM_TICKS: Final = 8
"""Minimum interval between a node's alarms, in ticks. Below half of AWAKE_TICKS, so that all links are awake meanwhile."""
KEEPALIVE_TICKS: Final = 40
"""Interval between heartbeats on a dormant link, in ticks. Firewalls and proxies close connections without any traffic."""
OVERDUE_TICKS: Final = 48
"""Time without a heartbeat after which a dormant link is woken and watched, in ticks."""
MESSAGE_PREFIX: Final = b"\x04"
"""First byte of this module's messages. No other message between nodes starts with this byte."""


class DormancyOffer(Struct, tag=0, array_like=True):
    """Offer to end the heartbeats of a link, which is valid until the next message in either direction."""

    messages: int
    """Number of messages that the sender has sent and received on the link, without offers."""


class Watch(Struct, tag=1, array_like=True):
    """Notice that the sender watches the link until its next offer. The receiver then watches the link, too."""


class Alarm(Struct, tag=2, array_like=True):
    """Notice that some member has missed a heartbeat. Each receiver sends an alarm of its own."""

    silence: float
    """Time since the silent member was heard, in seconds."""
    heard: dict[str, float]
    """Time since the sender has heard each of its watched members, in seconds, by node id. Silent ones are left out."""


Message = DormancyOffer | Watch | Alarm
_decode: Final[Callable[[bytes], Message]] = msgspec.msgpack.Decoder(Message).decode


@dataclass(eq=False, repr=False, kw_only=True)
class Liveness:
    """Silence and dormancy of one link. Without a `LinkMonitor`, the link stays awake."""

    send: Callable[[bytes], object]
    count_messages: Callable[[], int]
    """Function that returns the number of all messages that were queued or received on the link."""
    knows_dormancy: bool
    """Whether both ends understand this module's messages."""

    def __post_init__(self) -> None:
        self.must_stay_awake = not self.knows_dormancy
        self.is_watched_here = self.is_watched_there = False
        self.heard_at = -math.inf
        self.unheard_ticks = 0
        self._age_ticks = self._idle_ticks = self._awake_ticks = 0
        self._alarm_ticks = -math.inf
        """Ticks since the silence began that has raised the first alarm after this link's last dormancy."""
        self._witness_ticks = math.inf
        """Ticks since another node has heard the member."""
        self._messages = 0
        """Number of messages without offers at the last tick."""
        self._offers = 0
        self._own_offer: int | None = None
        self._their_offer: int | None = None

    @property
    def silent_ticks(self) -> int:
        """Time for which the member owes a sign of life, in ticks."""
        backdated = min(self._alarm_ticks, self._witness_ticks)
        return int(min(self.unheard_ticks, max(self._awake_ticks, backdated)))

    @property
    def is_suspect(self) -> bool:
        return self.unheard_ticks >= SUSPECT_TICKS and self.silent_ticks >= SUSPECT_TICKS

    @property
    def is_watched(self) -> bool:
        return self.is_watched_here or self.is_watched_there

    @property
    def may_become_dormant(self) -> bool:
        return not self.must_stay_awake and self._age_ticks >= AWAKE_TICKS

    @property
    def has_offered(self) -> bool:
        return self._own_offer is not None

    @property
    def is_dormant(self) -> bool:
        """Whether both ends had agreed at the last tick that no message is under way."""
        return self._own_offer == self._their_offer == self._messages and not self.must_stay_awake

    @property
    def is_heartbeat_due(self) -> bool:
        return not self.is_dormant or self._age_ticks % KEEPALIVE_TICKS == 0

    def hear(self, now: float) -> None:
        self.unheard_ticks, self.heard_at = 0, now

    def tick(self) -> None:
        before, self._messages = self._messages, self.count_messages() - self._offers
        self._idle_ticks = self._idle_ticks + 1 if self._messages == before else 0
        self.unheard_ticks += 1
        self._age_ticks += 1
        self._witness_ticks += 1
        if self.is_dormant:
            self._awake_ticks, self._alarm_ticks = 0, -math.inf
        else:
            self._awake_ticks += 1
            self._alarm_ticks += 1

    def watch(self) -> None:
        if not self.is_watched_here:
            self.is_watched_here = True
            self.send(_encode(Watch()))

    def offer_if_idle(self) -> None:
        if self._own_offer != self._messages and self._idle_ticks >= IDLE_TICKS and not self.is_suspect:
            self._own_offer, self.is_watched_here = self._messages, False
            self._offers += 1
            self.send(_encode(DormancyOffer(self._messages)))

    def handle_offer(self, offer: DormancyOffer) -> None:
        self._their_offer, self.is_watched_there = offer.messages, False
        self._offers += 1

    def backdate(self, ticks: int) -> None:
        """Count the last `ticks` as silence even if the link was dormant, unless a witness has heard the member since."""
        self._alarm_ticks = max(self._alarm_ticks, ticks)

    def add_witness(self, ticks: int) -> None:
        """Record that another node has heard the member this many ticks ago."""
        self._witness_ticks = min(self._witness_ticks, ticks)


class LinkMonitor:
    """Choice of a node's watched links, and its part in alarms.

    The caller must keep `links` up to date, pass received messages through `take_messages`, and call `tick` after it has
    ticked all links.
    """

    def __init__(self, node: str, clock: Callable[[], float]) -> None:
        self.links: dict[str, Liveness] = {}
        """Open links by node id."""
        self._node = node
        self._clock = clock
        self._tick_times: deque[float] = deque(maxlen=SUSPECT_TICKS)
        self._ticks_since_alarm = math.inf

    def tick(self) -> None:
        self._tick_times.append(now := self._clock())
        self._ticks_since_alarm += 1
        # Any other link may only seem silent, because its member has yet to learn that the link is awake.
        steady = (link for link in self.links.values() if link.is_watched or not link.may_become_dormant)
        silences = [now - link.heard_at for link in steady if link.is_suspect]
        if silences and any(link.is_watched for link in self.links.values()):
            self._raise_alarm(min(max(silences), SUSPECT_TICKS * HEARTBEAT_SECONDS))
        self._watch_or_offer()

    def _watch_or_offer(self) -> None:
        nodes = [node for node, link in self.links.items() if link.may_become_dormant]
        if len(nodes) <= FEW_LINKS:
            for link in self.links.values():
                if link.has_offered:
                    link.watch()
            return
        nodes.sort(key=lambda node: (node < self._node, node))
        neighbours = {*nodes[:NEIGHBOURS], *nodes[-NEIGHBOURS:]}
        for node in nodes:
            link = self.links[node]
            if node in neighbours or link.unheard_ticks > OVERDUE_TICKS:
                link.watch()
            elif self._ticks_since_alarm >= AWAKE_TICKS:
                link.offer_if_idle()

    def take_messages(self, link: Liveness, messages: list[bytes]) -> list[bytes]:
        """Handle this module's messages, and return all others."""
        if not link.knows_dormancy:
            return messages
        others = []
        for message in messages:
            if message[:1] == MESSAGE_PREFIX:
                self._handle(link, message[1:])
            else:
                others.append(message)
        return others

    def _handle(self, link: Liveness, encoded: bytes) -> None:
        try:
            message = _decode(encoded)
        except msgspec.DecodeError:  # from a newer release
            return
        match message:
            case DormancyOffer():
                link.handle_offer(message)
            case Watch():
                link.is_watched_there = True
            case Alarm():
                for node in message.heard.keys() & self.links.keys():
                    self.links[node].add_witness(self._ticks_within(message.heard[node]))
                self._raise_alarm(message.silence)

    def _raise_alarm(self, silence: float) -> None:
        if self._ticks_since_alarm < ALARM_TICKS:
            return
        self._ticks_since_alarm, now = 0, self._clock()
        ages = {node: now - link.heard_at for node, link in self.links.items() if link.is_watched}
        alarm = _encode(Alarm(silence, {node: age for node, age in ages.items() if age < silence}))
        ticks = self._ticks_within(silence)
        for link in self.links.values():
            if link.knows_dormancy:
                link.backdate(ticks)
                link.send(alarm)

    def _ticks_within(self, seconds: float) -> int:
        """Return the number of this node's ticks in the last `seconds`, up to SUSPECT_TICKS."""
        since = self._clock() - seconds
        return sum(ticked_at > since for ticked_at in self._tick_times)


def _encode(message: Message) -> bytes:
    return MESSAGE_PREFIX + msgspec.msgpack.encode(message)
