"""Simulated clients in a cluster with virtual time, to check that no message or session is lost.

Each sends numbered messages, and repeats unacknowledged ones. After a lost connection or without an answer, clients resume, if
necessary at another node. `missed`, `repeated` and `lost_sessions` must stay empty whatever happens to the nodes.
"""

import random
from collections.abc import Mapping
from typing import Any, Final

from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import Refusal

ANSWER_TIMEOUT_SECONDS: Final = 5.0
"""Time without an answer after which a client tries another node, in seconds."""
HEARTBEAT_SECONDS: Final = 0.1


class NumberedSender:
    """One client with all its connections."""

    def __init__(self, world: NumberedSenders, identity: str, node: str) -> None:
        self.world = world
        self.identity = identity
        self.token = world.cluster.token(identity)
        self.socket = world.cluster.connect_at(node)
        self.socket.join(token=self.token)
        self.heard: list[str] = []
        """Ids of the received messages, in order."""
        self.repeated: list[str] = []
        """Ids of messages received more than once."""
        self.unanswered: dict[str, int | None] = {}
        """Pending request by message id; None if the message has to be sent again."""
        self.acknowledged: list[str] = []
        self.rejoined = 0
        self.sockets = 1
        self._said = 0
        self._coming: int | None = None
        self._before: ClusterClient = self.socket
        self._asked_at = world.cluster.now
        self._at = node
        self._chance = random.Random(identity)

    def send_message(self) -> None:
        self._said += 1
        self.unanswered[f"{self.identity}-{self._said}"] = None

    def process_messages(self) -> None:
        """Handle received messages, and send the requests that follow from them."""
        now = self.world.cluster.now
        if self._coming is not None:
            self._join(now)
        if self._coming is None and self.socket.closed is not None:
            self._reconnect(self._at)
        if self._coming is not None:
            return
        self._listen()
        for id, request in [*self.unanswered.items()]:
            if request is None:
                if not any(each is not None for each in self.unanswered.values()):
                    self._asked_at = now
                self.unanswered[id] = self.socket.request("sendMessage", topic="chat", data=id, id=id)
            elif request in self.socket.replies:
                self.socket.result(request)
                del self.unanswered[id]
                self.acknowledged.append(id)
                self._asked_at = now
        if self.world.sends_heartbeats and self.socket.closed is None and self._chance.random() < 0.1:
            self.socket.request("heartbeat", t=0, seqSeen=self.socket.seq)
        if self.unanswered and now - self._asked_at > ANSWER_TIMEOUT_SECONDS and self.socket.closed is None:
            self.socket.lose()
            self._reconnect(self.world.next_node(self._at))

    def _listen(self) -> None:
        for event in self.socket.take("message"):
            (self.repeated if event["id"] in self.heard else self.heard).append(event["id"])

    def _reconnect(self, node: str) -> None:
        """Connect again and resume the session."""
        self._listen()
        if self.socket.ticket:
            self._before = self.socket
        self._at, self._asked_at = node, self.world.cluster.now
        self.sockets += 1
        self.socket = self.world.cluster.connect_at(node, bearer=self.token)
        resume = {"ticket": self._before.ticket, "lastSeq": self._before.seq}
        self._coming = self.socket.request("join", room="room", resume=resume)
        self._join(self._asked_at)

    def _join(self, now: float) -> None:
        socket, request = self.socket, self._coming
        assert request is not None
        if request not in socket.replies:
            if socket.closed is not None or now - self._asked_at > ANSWER_TIMEOUT_SECONDS:
                if socket.closed is None:
                    socket.lose()
                self._coming = None
                self._reconnect(self.world.next_node(self._at))
            return
        self._coming = None
        try:
            reply: dict[str, Any] = socket.result(request)
        except Refusal as refused:
            if refused.reason == "not_found":  # the session was lost
                self.rejoined += 1
                reply = socket.join()
            else:
                self._asked_at = now
                socket.lose()
                self._at = self.world.next_node(self._at)
                return
        for each in reply.get("messages", ()):
            if each["id"] not in self.heard:
                self.heard.append(each["id"])
        if "missed" in reply:
            socket._catch_up(self._before.seq, reply)
        self._before = socket
        self._listen()
        for id in self.unanswered:
            self.unanswered[id] = None


class NumberedSenders:
    """A cluster with clients at each node."""

    def __init__(
        self,
        seed: int,
        names: str = "abc",
        people: int = 6,
        *,
        sends_heartbeats: bool = False,
        locations: Mapping[str, tuple[str, str]] | None = None,
    ) -> None:
        self.sends_heartbeats = sends_heartbeats
        """Whether clients acknowledge events."""
        self.cluster = Cluster(*names, seed=seed, locations=locations)
        self.chance = random.Random(seed)
        self.people = [NumberedSender(self, f"p{n}", names[n % len(names)]) for n in range(people)]

    def next_node(self, name: str) -> str:
        """Return the node that a client tries next."""
        return self.chance.choice([each for each in self.cluster.nodes if each != name])

    def run(self, seconds: float, talk: float = 0.3) -> None:
        """Advance the time while clients occasionally send messages."""
        until = self.cluster.now + seconds
        while self.cluster.now < until:
            for each in self.people:
                if self.chance.random() < talk:
                    each.send_message()
                each.process_messages()
            self.cluster.advance(HEARTBEAT_SECONDS)

    def finish(self) -> None:
        """Let the cluster recover and all pending messages arrive."""
        self.run(4.0)
        self.run(12.0, talk=0.0)

    def missed(self) -> dict[str, list[str]]:
        """Return the messages that each client has missed, of those acknowledged to their senders."""
        said = {id for each in self.people for id in each.acknowledged}
        missed = {
            each.identity: sorted(id for id in said - {*each.heard} if not id.startswith(f"{each.identity}-"))
            for each in self.people
        }
        return {who: ids for who, ids in missed.items() if ids}

    def repeated(self) -> dict[str, list[str]]:
        """Return the messages that clients have received more than once."""
        return {each.identity: each.repeated for each in self.people if each.repeated}

    def lost_sessions(self) -> list[str]:
        return [each.identity for each in self.people if each.rejoined]
