"""Plan for the native load generator: clients, their messages, and the phases of a test.

The plan is independent of the protocol above WebSocket. `palaver.cli.bench.plan_builder` creates plans for palaver,
and `benches/peers` for other servers. `palaver.native.LoadRun` reads the attributes of these Structs.
"""

from types import EllipsisType
from typing import Final

from msgspec import Struct

WORD: Final = "word"
TICKET: Final = "ticket"
Part = bytes | int | str | EllipsisType | None
"""Part of a message: bytes, or a placeholder.

- A number stands for the text that the client with this index has captured while joining, such as its peer id.
- WORD stands for the next of `Client.words`, and TICKET for the client's resume ticket (`SessionResumePlan`).
- ``...`` stands for the number of the message in its flow.
- None stands for the last event sequence number that the sender has received (`Plan.numbered`).
"""


class Message(Struct, frozen=True):
    """Template of a WebSocket message, whose placeholders the load generator fills in for each send."""

    parts: tuple[Part, ...]
    binary: bool = False


class JoinStep(Struct, frozen=True):
    """Step of a client's join sequence after the WebSocket upgrade: send a message, then wait for one containing `expect`."""

    expect: bytes
    send: Message | None = None
    capture: bytes | None = None
    """Text that precedes a value to capture from the reply, such as the peer id. The value ends at ``"``, ``,``, ``}`` or ``<``.
    """


class Client(Struct, frozen=True):
    """Script of one simulated client: how it connects, joins, reconnects and leaves."""

    target: str
    """Path and query of the upgrade request."""
    headers: str = ""
    """Additional HTTP header lines of the upgrade request, each with a final CRLF."""
    opening: tuple[JoinStep, ...] = ()
    goodbye: Message | None = None
    """Message that makes the server close the connection when the client leaves. None: the client sends a close frame."""
    source: str | None = None
    """Local IP address to connect from."""
    reads: bool = True
    """Whether the client keeps reading after it has joined. False simulates a slow reader with a small receive buffer."""
    words: tuple[bytes, ...] = ()
    """Texts that replace the placeholder WORD in the client's messages, such as access tokens. Each join uses the next text."""
    churns: int | None = None
    """Index of the stage during which the client repeatedly joins and leaves. None: it stays for the whole run."""
    back: JoinStep | None = None
    """Step that resumes the session after a disconnect, in place of `opening`. None: the client does not reconnect."""


class Stage(Struct, frozen=True):
    """Group of message flows that are measured together.

    With `window` (closed loop), each flow keeps that many messages or bursts in flight. With `rate` (open loop), the flows take
    turns to send that many per second in total, and latency counts from a message's scheduled time. A `churn` stage has no flows:
    its clients join at `rate`, or again as soon as they have left.
    """

    name: str
    window: int | None = None
    rate: float | None = None
    churn: bool = False


class LossProbe(Struct, frozen=True):
    """Requests that detect lost messages, for servers that silently drop rate-limited notifications."""

    fence: Message
    """Barrier request, sent when a message is overdue. Its reply shows that the server has processed all earlier messages."""
    fenced: bytes
    """Bytes that identify the reply to the barrier request `fence`. Searched for in the first 256 bytes of a message."""
    requests: tuple[Message, ...] = ()
    """The flow's messages as requests with an id, sent after a loss so that the server's error reply reveals the cause.

    Empty if the flow sends requests anyway.
    """


class MessageFlow(Struct, frozen=True):
    """Stream of messages from one simulated client to its receivers."""

    sender: int
    receivers: tuple[int, ...]
    messages: tuple[Message, ...]
    """Message templates that the sender cycles through."""
    arrival: bytes
    """Bytes by which a receiver recognizes a message of this flow. Searched for in the first 256 bytes of each message."""
    stage: int = 0
    reply: bytes | None = None
    """Bytes by which the sender recognizes the server's reply, within its first 256 bytes. None: the flow expects no replies."""
    prologue: Message | None = None
    """Message that the sender sends once before `messages`, such as an offer before ICE candidates."""
    epilogue: Message | None = None
    """Message that the sender and each receiver send once after the last burst (`limit`) has arrived."""
    burst: int = 1
    limit: int | None = None
    """Number of bursts after which the flow stops. None: unlimited."""
    inquiry: LossProbe | None = None
    """Requests that find out whether an overdue message was dropped. None: the flow keeps waiting for the message."""


class Request(Struct, frozen=True):
    """Request of one seat in a call. ``...`` counts the client's requests, and a number stands for a seat of the same call."""

    seat: int
    message: Message
    reply: Message | None
    """First bytes of the reply. None for a notification."""


class Routine(Struct, frozen=True):
    """Request that a client repeats from its join until it leaves. Times are in seconds."""

    request: Request
    period: float
    times: tuple[float, ...]
    """Times within the period at which the request is sent. Each call has its own phase."""
    silence: float | None = None
    """Time without a received message after which the request is sent early. If set, each request restarts the period."""
    requires: int = 0
    """Bits of the `Script.markers` that the client must have received on its connection."""
    excludes: int = 0
    """Bits of the markers that the client must not have received."""


class Script(Struct, frozen=True):
    """Behaviour of the clients in all calls of a stage."""

    stage: int
    calls: tuple[int, ...]
    """Index of each call's first client. The clients of its other seats follow."""
    seats: int
    setup: tuple[Request, ...]
    """Requests to send once all clients of a call have joined, each after the reply to the previous one."""
    routines: tuple[Routine, ...]
    markers: tuple[bytes, ...]
    """Texts in the server's messages that switch routines on or off."""
    reconnect_timeout: float
    """Time limit of an attempt to reconnect, in seconds."""


class Tls(Struct, frozen=True):
    """TLS options with which the simulated clients verify the server."""

    name: str
    """Host name that the server's certificate must be valid for."""
    roots: tuple[bytes, ...]
    """Trusted certificates in DER format."""
    verified: bytes | None = None
    """Certificate of the server in DER format, if it was already verified for this name. None: verify it with `roots`."""
    resumes: bool = True
    """Whether clients resume earlier TLS sessions of the run. If not, every connection has a full handshake."""


class SessionResumePlan(Struct, frozen=True):
    """Description of how simulated clients resume their session at this server after a disconnect."""

    codes: tuple[int, ...]
    """Close codes after which a client reconnects. 1006 means that there was no close frame."""
    ticket: bytes
    """Text that precedes the resume ticket in the reply to a join."""
    never: bytes
    """Marker of an error reply which means that the session cannot be resumed."""


class PhaseDurations(Struct, frozen=True):
    """Durations of the phases of a load test, in seconds."""

    connect: float = 60.0
    settle: float = 0.2
    """Quiet period that ends the setup phase after all joins, in seconds. The setup waits at most ten such periods."""
    warm_up: float = 1.0
    measure: float = 10.0
    drain: float = 2.0
    rounds: bool = False
    """Whether warm-up, measurement and draining are repeated on request while all clients stay connected."""


class Plan(Struct, frozen=True):
    """Complete input of the native load generator: server address, clients, traffic, and markers for parsing replies."""

    host: str
    """IP address of the server."""
    port: int
    authority: str
    """Value of the Host header."""
    clients: tuple[Client, ...]
    stages: tuple[Stage, ...] = ()
    flows: tuple[MessageFlow, ...] = ()
    timing: PhaseDurations = PhaseDurations()
    connecting: int = 128
    """Maximum number of simultaneous connection attempts before the stages begin."""
    error: bytes = b""
    """Bytes by which the load generator recognizes an error reply. Searched for in the first 256 bytes of each message."""
    reason: bytes = b""
    """Text that precedes the reason in an error reply."""
    refused: bytes = b""
    """Text that precedes the request id in an error reply. Empty if the server's errors have no request id."""
    after: bytes = b""
    """Text that precedes the retry delay (ms) in an error reply. Closed-loop flows wait for that delay."""
    moved: int | None = None
    """Close code that redirects a client while it joins. None: every close counts as a refusal.

    The close reason contains URLs that begin with ``ws://`` or ``wss://``, best first. Clients follow up to four redirects.
    """
    numbered: bytes | None = None
    """Text after which the load generator finds an event's sequence number, which clients send back to acknowledge or resume."""
    tls: Tls | None = None
    returns: SessionResumePlan | None = None
    """How clients resume their session. None: disconnected clients do not reconnect."""
    other_hosts: tuple[str, ...] = ()
    """Further IP addresses of the server's name. The clients are spread evenly over all addresses."""
    first_clients: tuple[int, ...] = ()
    """Indexes of the clients that join before all others, for example to configure a room."""
    scripts: tuple[Script, ...] = ()
