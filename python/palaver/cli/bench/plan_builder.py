"""Translation of a load test scenario into a plan for the load generator, with the messages of docs/protocol.md."""

import math
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from palaver.base.net.platform import IS_LINUX
from palaver.cli.bench.call_script import SUBPROTOCOLS, call_script, livekit_client
from palaver.cli.bench.message_template import NUMBER, RESUME_TICKET, SEEN_NUMBER, TEXT_NUMBER, TOKEN, peer_id, template
from palaver.cli.bench.plan import (
    Client,
    JoinStep,
    LossProbe,
    Message,
    MessageFlow,
    PhaseDurations,
    Plan,
    Script,
    SessionResumePlan,
    Stage,
    Tls,
)
from palaver.cli.bench.sample_sdp import candidate, offer
from palaver.cli.bench.scenario import (
    LISTED_PEERS,
    AudienceStage,
    CallsStage,
    FanoutStage,
    HeartbeatStage,
    IdleStage,
    JoinsStage,
    JoinStormStage,
    RelayStage,
    Scenario,
    SlowReaderStage,
    StageOptions,
    TrickleStage,
)
from palaver.client.node_selector import with_room_hint
from palaver.protocol.close_codes import CloseCode

ERROR_MARKER: Final = b'"error":{"code"'
REASON_PREFIX: Final = b'"reason":"'
REFUSED_ID_PREFIX: Final = b'"id":'
RETRY_DELAY_PREFIX: Final = b'"afterMs":'
LEAVE_MESSAGE: Final = Message((b'{"jsonrpc":"2.0","id":2,"method":"leave"}',))
EVENT_NUMBER_PREFIX: Final = b'"seq":'
RESUME_SUPPORT: Final = SessionResumePlan(
    codes=(1006, CloseCode.SHUTDOWN, CloseCode.STATE_GAP), ticket=b'"ticket":"', never=b'"retry":"never"'
)
"""Rules by which simulated clients resume their sessions. The close codes are those after which a reconnect can succeed."""
ACKNOWLEDGEMENT: Final = Message((b'{"jsonrpc":"2.0","method":"heartbeat","params":{"t":0,"seqSeen":', None, b"}}"))
"""Heartbeat that acknowledges received events, so that the node can drop them from its resume log."""
FENCE_REPLY: Final = b'"id":"fence"'
FENCE_REQUEST: Final = Message((b'{"jsonrpc":"2.0",' + FENCE_REPLY + b',"method":"heartbeat","params":{"t":0}}',))
"""Barrier request without side effects. Any reply, even an error, shows that the node has processed all earlier messages."""
TWO_BYTE_LETTER: Final = "ж"
"""Padding character of two bytes in UTF-8, so that a room lock's message (at most 1,024 characters) can reach 2 KiB."""
JOIN_TOKENS: Final = 20_000
"""Number of tokens for clients that join repeatedly. Exceeds the node's cache (`CACHED_TOKENS`), so each join verifies one."""
MAX_CONNECTIONS_PER_ADDRESS: Final = 20_000
"""Maximum number of clients per source address, which only has about 28,000 ephemeral ports."""
AUDIENCE_SETTLE_SECONDS: Final = 0.5
"""Quiet period that ends the setup of a large room, in seconds. Longer than the interval of the room's batches."""

TokenMaker = Callable[[str, str, str], str]
"""Function (identity, room, role) that returns a token."""


class NodeUnderTest(NamedTuple):
    """Address, URL path and TLS options of the gateway that a load test connects to."""

    host: str
    """IP address of the node."""
    port: int
    authority: str
    path: str
    tls: Tls | None = None
    other_hosts: tuple[str, ...] = ()
    """Further IP addresses of the node's name."""
    skipped: tuple[str, ...] = ()
    """Reason for each address of the name that gets no load."""

    @property
    def hosts(self) -> tuple[str, ...]:
        return self.host, *self.other_hosts

    @property
    def is_loopback(self) -> bool:
        return self.host.startswith("127.")


def build_plan(
    scenario: Scenario, target: NodeUnderTest, token: TokenMaker, run: str, join_tokens: int = JOIN_TOKENS
) -> Plan:
    """Return the plan for a scenario. Names of identities and rooms begin with `run`, to keep separate runs apart.

    `join_tokens` is the number of tokens for each stage of repeated joins.
    """
    builder = _PlanBuilder(scenario, target, token, run, join_tokens)
    for stage in scenario.stage:
        builder.add(stage)
    storm = scenario.is_storm
    settle = AUDIENCE_SETTLE_SECONDS if builder.first_clients else PhaseDurations().settle
    return Plan(
        host=target.host,
        port=target.port,
        authority=target.authority,
        clients=tuple(builder.clients),
        stages=tuple(builder.stages),
        flows=tuple(builder.flows),
        scripts=tuple(builder.scripts),
        timing=PhaseDurations(
            connect=scenario.connect_seconds,
            settle=0.0 if builder.scripts else settle,  # calls never fall silent
            warm_up=0.0 if storm else scenario.warm_up,
            measure=0.0 if storm else scenario.seconds,
        ),
        connecting=len(builder.clients) if storm else scenario.connecting,
        error=ERROR_MARKER,
        reason=REASON_PREFIX,
        refused=REFUSED_ID_PREFIX,
        after=RETRY_DELAY_PREFIX,
        moved=CloseCode.SHUTDOWN,
        numbered=EVENT_NUMBER_PREFIX,
        returns=RESUME_SUPPORT,
        tls=target.tls,
        # An address of another family is left if `check_reachable` has not chosen one.
        other_hosts=tuple(host for host in target.other_hosts if (":" in host) == (":" in target.host)),
        first_clients=tuple(builder.first_clients),
    )


class _PlanBuilder:
    def __init__(
        self, scenario: Scenario, target: NodeUnderTest, token: TokenMaker, run: str, join_tokens: int
    ) -> None:
        self.clients: list[Client] = []
        self.stages: list[Stage] = []
        self.flows: list[MessageFlow] = []
        self.scripts: list[Script] = []
        self.first_clients: list[int] = []
        self._scenario = scenario
        self._target = target
        self._token = token
        self._run = run
        self._join_tokens = join_tokens
        self._rooms = 0

    def add(self, stage: StageOptions) -> None:  # noqa: PLR0912
        has_churn = isinstance(stage, JoinsStage)
        window = None if has_churn or stage.rate is not None else stage.window
        self.stages.append(Stage(stage.label, window=window, rate=stage.rate, churn=has_churn))
        match stage:
            case RelayStage():
                for _ in range(stage.pairs):
                    self._add_flow(relay_flow(self._add_room(2), stage.bytes, stage.replies))
            case TrickleStage():
                for _ in range(stage.pairs):
                    self._add_flow(trickle_flow(self._add_room(2), stage.bytes, stage.burst))
            case IdleStage():
                for _ in range(stage.sessions // 2):
                    pair = self._add_room(2)
                    if stage.messages:
                        flow = relay_flow(pair, stage.bytes, replies=False)
                        epilogue = ACKNOWLEDGEMENT if stage.seen else None
                        self._add_flow(replace(flow, limit=stage.messages, epilogue=epilogue))
            case FanoutStage():
                make_flow = message_flow if stage.verb == "sendMessage" else lock_flow
                for _ in range(stage.rooms):
                    self._add_flow(make_flow(self._add_room(stage.room_size), stage.bytes))
            case AudienceStage():
                self._add_flow(announcement_flow(self._add_large_room(stage.sessions, stage.listed_peers), stage.bytes))
            case HeartbeatStage():
                for first in range(0, stage.sessions, stage.room_size):
                    for client in self._add_room(min(stage.room_size, stage.sessions - first)):
                        self._add_flow(heartbeat_flow(client))
            case SlowReaderStage():
                room = self._add_room(1 + stage.readers)
                # The slow clients also receive everything, but the test does not wait for them.
                self._add_room(stage.slow, same_room=True, reads=False)
                self._add_flow(lock_flow(room, stage.bytes))
            case JoinsStage():
                tokens = self._tokens_per_client(stage)
                for first in range(0, stage.clients, stage.room_size):
                    size = min(stage.room_size, stage.clients - first)
                    if stage.audience:
                        self._add_large_room(stage.audience, LISTED_PEERS)
                    self._add_room(size, same_room=stage.audience > 0, churns=len(self.stages) - 1, tokens=tokens)
            case JoinStormStage():
                self._add_room(stage.sessions)
            case CallsStage():
                self._add_calls(stage)
            case _:
                raise AssertionError(f"{stage} is an unknown kind of stage")

    def _add_calls(self, stage: CallsStage) -> None:
        first_clients = [self._add_call(stage) for _ in range(stage.sessions // stage.room_size)]
        self.scripts.append(call_script(stage, len(self.stages) - 1, first_clients))

    def _add_call(self, stage: CallsStage) -> int:
        """Add the clients of one call, and return the index of the first one."""
        seats = self._add_room(stage.room_size)
        opening = (join_step(self._latest_room, call=stage.call),)
        for index in seats:
            client = self.clients[index]
            if stage.client == "livekit":
                self.clients[index] = livekit_client(client.words[0].decode(), client.source)
            else:
                self.clients[index] = replace(client, headers=SUBPROTOCOLS, opening=opening)
        return seats[0]

    @property
    def _latest_room(self) -> str:
        return f"{self._run}-{self._rooms}"

    def _add_flow(self, flow: MessageFlow) -> None:
        self.flows.append(replace(flow, stage=len(self.stages) - 1))

    def _add_room(
        self,
        size: int,
        *,
        same_room: bool = False,
        reads: bool = True,
        churns: int | None = None,
        tokens: int = 1,
        spreads: bool = False,
    ) -> list[int]:
        """Add `size` simulated clients that join a new room, or with `same_room` the previous room. Return the clients' indexes.

        Each client gets `tokens` access tokens, one per join. `reads` and `churns` become the fields of `Client`. With `spreads`,
        the clients ask a load balancer for any node, as an audience does.
        """
        self._rooms += not same_room
        room = self._latest_room
        first = len(self.clients)
        for index in range(first, first + size):
            role = "moderator" if index == first and not same_room else "participant"
            identity = f"{self._run}-{index}"
            identities = (f"{identity}.{join}" if join else identity for join in range(tokens))
            words = tuple(self._token(name, room, role).encode() for name in identities)
            self.clients.append(
                Client(
                    target=with_room_hint(self._target.path, room, spreads=spreads),
                    headers="Sec-WebSocket-Protocol: palaver.v1\r\n",
                    opening=(join_step(room),),
                    goodbye=LEAVE_MESSAGE,
                    source=self._source_address(index),
                    reads=reads,
                    words=words,
                    churns=churns,
                    back=resume_step(room) if reads and churns is None else None,
                )
            )
        return list(range(first, first + size))

    def _add_large_room(self, size: int, listed_peers: int) -> list[int]:
        """Add a room whose moderator sets `listedPeers` before the other clients join. Return the clients' indexes."""
        room = self._add_room(size, spreads=True)
        moderator = self.clients[room[0]]
        update = JoinStep(b'"id":"listed","result"', template("updateRoom", {"listedPeers": listed_peers}, id="listed"))
        self.clients[room[0]] = replace(moderator, opening=(*moderator.opening, update))
        self.first_clients.append(room[0])
        return room

    def _tokens_per_client(self, stage: JoinsStage) -> int:
        """Return how many tokens a client needs. At a fixed rate, this is twice its average share, because shares are uneven."""
        if stage.rate is None:
            return math.ceil(self._join_tokens / stage.clients)
        due = stage.rate * (self._scenario.warm_up + self._scenario.seconds)
        return math.ceil(min(2 * due, self._join_tokens) / stage.clients) + 1

    def _source_address(self, index: int) -> str | None:
        """Return a client's source IP, or None for the default. It changes every 20,000 clients, so that ports suffice."""
        address_index = index // MAX_CONNECTIONS_PER_ADDRESS if IS_LINUX else 0  # only Linux has all of 127.0.0.0/8
        return f"127.0.0.{address_index + 1}" if address_index and self._target.is_loopback else None


def join_step(room: str, **params: str) -> JoinStep:
    """Return the step with which a simulated client authenticates and joins in one message, and captures its peer id."""
    request = template("join", {**params, "room": room, "token": TOKEN}, id=1)
    return JoinStep(b'"result":{"session"', request, capture=b'"you":{"peer":"')


def resume_step(room: str) -> JoinStep:
    """Return the step that resumes a session after the last received event."""
    resume = {"ticket": RESUME_TICKET, "lastSeq": SEEN_NUMBER}
    request = template("join", {"room": room, "token": TOKEN, "resume": resume}, id=1)
    return replace(join_step(room), send=request)


def relay_flow(pair: Sequence[int], size: int, replies: bool) -> MessageFlow:
    """Return a flow in which the first client of `pair` sends SDP offers of `size` bytes to the second through the node.

    Each offer has a new `generation` number. With `replies`, offers are requests, which the node answers.
    """
    sender, receiver = pair
    params = {"transport": "t", "direction": "p2p", "to": peer_id(receiver), "sdp": offer(size), "generation": NUMBER}
    request = template("sdpOffer", params, id=NUMBER)
    return MessageFlow(
        sender=sender,
        receivers=(receiver,),
        messages=(request if replies else template("sdpOffer", params),),
        arrival=b'"method":"transportOffer"',
        reply=b'"result"' if replies else None,
        inquiry=LossProbe(FENCE_REQUEST, FENCE_REPLY, () if replies else (request,)),
    )


def trickle_flow(pair: Sequence[int], size: int, burst: int) -> MessageFlow:
    """Return a flow in which one client of `pair` sends the other an offer, then bursts of ICE candidates of `size` bytes."""
    sender, receiver = pair
    base = {"transport": "c", "to": peer_id(receiver), "generation": 1}
    line = {"candidate": candidate(size), "sdpMid": "0", "sdpMLineIndex": 0}
    params: dict[str, Any] = {**base, "candidates": [line]}
    return MessageFlow(
        sender=sender,
        receivers=(receiver,),
        messages=(template("iceCandidate", params),),
        arrival=b'"method":"transportIce"',
        prologue=template("sdpOffer", {**base, "direction": "p2p", "sdp": offer(2048)}),
        burst=burst,
        inquiry=LossProbe(FENCE_REQUEST, FENCE_REPLY, (template("iceCandidate", params, id=NUMBER),)),
    )


def heartbeat_flow(client: int) -> MessageFlow:
    """Return a flow in which one client sends heartbeats. Each reply of the node counts as a delivered message."""
    request = template("heartbeat", {"t": NUMBER}, id=NUMBER)
    return MessageFlow(sender=client, receivers=(client,), messages=(request,), arrival=b'"serverTime"')


def lock_flow(room: Sequence[int], size: int) -> MessageFlow:
    """Return a flow in which a moderator repeatedly locks the room with different messages. All participants get the events."""
    params = {"mode": "closed", "message": TEXT_NUMBER + TWO_BYTE_LETTER * ((size - 10) // 2)}
    return _broadcast_flow(room, "lockRoom", params, b'"method":"roomLocked"')


def message_flow(room: Sequence[int], size: int) -> MessageFlow:
    """Return a flow of chat messages to all participants."""
    params = {"topic": "chat", "data": TEXT_NUMBER + "m" * (size - 10)}
    return _broadcast_flow(room, "sendMessage", params, b'"method":"message"')


def announcement_flow(room: Sequence[int], size: int) -> MessageFlow:
    """Return a flow of chat messages to a large room, as requests.

    A barrier request cannot detect losses there, because its reply overtakes the batches for the receivers.
    """
    flow = message_flow(room, size)
    assert flow.inquiry is not None, "a broadcast has a loss probe"
    return replace(flow, messages=flow.inquiry.requests, reply=b'"result"', inquiry=None)


def _broadcast_flow(room: Sequence[int], verb: str, params: dict[str, Any], arrival: bytes) -> MessageFlow:
    """Return a flow in which the first client of `room` calls the method `verb`, and the others receive the resulting event.

    The receivers recognize the event by the bytes `arrival`.
    """
    sender, *receivers = room
    return MessageFlow(
        sender=sender,
        receivers=tuple(receivers),
        messages=(template(verb, params),),
        arrival=arrival,
        inquiry=LossProbe(FENCE_REQUEST, FENCE_REPLY, (template(verb, params, id=NUMBER),)),
    )
