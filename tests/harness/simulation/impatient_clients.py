"""Clients of a LoadedCluster with the timeouts and retries of the browser client of release 0.4.

These are harder on a busy node than today's: they give up a silent socket at once, and open a new one after each refusal.
Like today's, they try every second while they may have a seat.
"""

import random
from collections.abc import Callable
from functools import partial
from typing import Any

from harness.simulation.loaded_cluster import LoadedCluster, Socket
from harness.simulation.plane import SDP
from palaver.client.reconnector import SEAT_RETRY_SECONDS

IDLE_SECONDS = 2.5
"""Silence after which a client sends a heartbeat."""
HEARTBEAT_TIMEOUT_SECONDS = 1.6
STAGGER_SECONDS = 0.3
"""Interval between the overlapping attempts to connect to different nodes."""
CONNECT_TIMEOUT_SECONDS = JOIN_TIMEOUT_SECONDS = 10.0
RESUME_TIMEOUT_SECONDS = 4.0
FIRST_JITTER_SECONDS, BACKOFF_SECONDS, MAX_BACKOFF_SECONDS = 0.1, 0.5, 10.0
JOIN_RETRY_SECONDS = 3.0
TRANSIENT = ("unavailable", "timeout")


class ImpatientClient:
    """Participant that joins at `home`, negotiates media if it `has_media`, and keeps its seat until `leave`."""

    def __init__(
        self,
        cluster: LoadedCluster,
        chance: random.Random,
        home: str,
        identity: str,
        room: str,
        *,
        has_media: bool = False,
    ) -> None:
        self.room = room
        self.home = home
        """Node that the client tries first."""
        self.is_seated = False
        """Whether the client has joined or resumed on its current socket."""
        self.has_lost_seat = False
        self.losses: list[int | str] = []
        """Causes for which the client has lost a socket with a seat: close codes, or "silence"."""
        self.answered: set[str] = set()
        """Transports whose offers have been answered."""
        self.on_media: Callable[[], None] = lambda: None
        self._cluster, self._chance, self._has_media = cluster, chance, has_media
        self._token = cluster.token(identity)
        self._socket: Socket | None = None
        self._seat: Socket | None = None
        """Latest socket with a seat, which has the ticket and the last event."""
        self._attempts: list[Socket] = []
        self._untried: list[str] = []
        self._on_reply: dict[int, Callable[[dict[str, Any]], None]] = {}
        self._heard_at = 0.0
        self._round = self._generation = 0
        self._epoch = 0
        """Number that changes with each step of connecting, which cancels all timers."""
        self._dial([home])

    @property
    def has_media(self) -> bool:
        return len(self.answered) == 2

    def leave(self) -> None:
        if self.is_seated:
            self._socket.request("leave")
        self._hang_up()

    def _later(self, seconds: float, call: Callable[[], None]) -> None:
        epoch = self._epoch
        self._cluster.clock.later(seconds, lambda: call() if self._epoch == epoch else None)

    def _hang_up(self, keep: Socket | None = None) -> None:
        self._epoch += 1
        for socket in (*self._attempts, self._socket):
            if socket not in (keep, None):
                socket.lose()
        self._socket, self._attempts, self._on_reply, self.is_seated = keep, [], {}, False

    # --- connecting ---

    def _dial(self, names: list[str]) -> None:
        self._untried = names
        self._dial_next()
        self._later(CONNECT_TIMEOUT_SECONDS, self._retry)

    def _dial_next(self) -> None:
        if self._untried:
            socket = Socket(self._cluster.nodes[self._untried.pop(0)], self._opened)
            socket.on_change = self._dial_next  # refused
            self._attempts.append(socket)
            self._later(STAGGER_SECONDS, self._dial_next)

    def _retry(self, after_seconds: float = 0.0) -> None:
        """Give up the current socket, and open another one."""
        self._hang_up()
        if self._seat is None:
            delay = max(after_seconds, JOIN_RETRY_SECONDS * self._chance.uniform(0.5, 1))
            self._later(delay, partial(self._dial, [self.home]))
        elif self._untried:
            self._dial(self._untried)
        else:
            longest = min(MAX_BACKOFF_SECONDS, BACKOFF_SECONDS * 2 ** (self._round - 1))
            delay = self._chance.uniform(0, longest if self._round else FIRST_JITTER_SECONDS)
            self._round += 1
            others = [name for name in self._cluster.nodes if name != self.home]
            self._chance.shuffle(others)
            names = [*others, self.home] if self.losses[-1] == "silence" else [self.home, *others]
            delay = min(after_seconds + delay, SEAT_RETRY_SECONDS * self._chance.uniform(0.75, 1.25))
            self._later(delay, partial(self._dial, names))

    def _opened(self, socket: Socket) -> None:
        self._hang_up(keep=socket)
        socket.on_change = self._read
        seat = self._seat
        resume = {} if seat is None else {"resume": {"ticket": seat.ticket, "lastSeq": seat.seq}}
        last_seq = 0 if seat is None else seat.seq  # read now, because the node may still write to the old socket
        self._request(partial(self._joined, last_seq), "join", room=self.room, token=self._token, **resume)
        timeout = JOIN_TIMEOUT_SECONDS if seat is None else RESUME_TIMEOUT_SECONDS
        self._later(timeout, lambda: None if self.is_seated else self._retry())

    def _joined(self, last_seq: int, reply: dict[str, Any]) -> None:
        socket = self._socket
        if "error" in reply:
            data = reply["error"]["data"]
            if data["reason"] not in TRANSIENT:
                assert self._seat is not None, reply
                self.has_lost_seat, self._seat, self.home = True, None, socket.node.name
            self._retry((data.get("afterMs") or 0) / 1000)
            return
        if self._seat is None:
            socket._note(reply["result"])
        else:
            socket._catch_up(last_seq, reply["result"])
        self._seat, self.home, self.is_seated, self._round, self._untried = socket, socket.node.name, True, 0, []
        self._later(self._chance.uniform(0, IDLE_SECONDS), self._send_heartbeat)
        if self._has_media and not self.has_media:
            self._offer()

    def _lost(self, cause: int | str) -> None:
        if self.is_seated:
            self.losses.append(cause)
        self._retry()

    # --- on the socket ---

    def _request(self, on_reply: Callable[[dict[str, Any]], None], method: str, **params: Any) -> None:
        self._on_reply[self._socket.request(method, **params)] = on_reply

    def _read(self) -> None:
        socket, self._heard_at = self._socket, self._cluster.now
        while socket.replies and self._socket is socket:
            request = next(iter(socket.replies))
            self._on_reply.pop(request, lambda reply: None)(socket.replies.pop(request))
        if self._socket is socket and socket.closed is not None:
            self._lost(socket.closed[0])

    def _send_heartbeat(self) -> None:
        sent_at = self._cluster.now
        self._socket.request("heartbeat", t=0, seqSeen=self._socket.seq)
        self._later(
            HEARTBEAT_TIMEOUT_SECONDS, lambda: self._lost("silence") if self._heard_at < sent_at else self._idle()
        )

    def _idle(self) -> None:
        remaining = self._heard_at + IDLE_SECONDS - self._cluster.now
        if remaining > 0.001:
            self._later(remaining, self._idle)
        else:
            self._send_heartbeat()

    def _offer(self) -> None:
        """Negotiate a sending and a receiving connection. If either fails, both start again."""
        self._generation = generation = self._generation + 1
        self.answered.clear()

        def on_reply(transport: str, reply: dict[str, Any]) -> None:
            if self._generation != generation:
                return
            if "error" in reply:
                self._offer()
            else:
                self.answered.add(transport)
                self.on_media()

        for transport in ("send", "recv"):
            offer = {"transport": transport, "direction": transport, "sdp": SDP, "generation": generation}
            self._request(partial(on_reply, transport), "sdpOffer", **offer)
