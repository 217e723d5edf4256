"""Native media engine: an SFU on each of its threads, with one port for all peers.

The caller chooses the ids of requests and peers, and must not reuse a peer's id. Replies arrive as `events` when
`fileno` is readable.

A peer belongs to the shard whose index is the peer's id modulo the number of shards. Calls and events keep their order within a
shard. A source and its subscriber may belong to different shards.
"""

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address
from typing import Final, Literal, final

__all__ = [
    "IS_DEBUG_BUILD",
    "ChannelBroken",
    "ChannelChanged",
    "Engine",
    "EngineRestarted",
    "InvalidInput",
    "LayersChanged",
    "MessageReceived",
    "MessageTooLarge",
    "PathChanged",
    "PipeClosed",
    "PipeSilent",
    "QualityChanged",
    "RemoteBackpressure",
    "RequestCompleted",
    "RequestRefused",
    "SpeakersChanged",
    "StateChanged",
]

IS_DEBUG_BUILD: Final[bool]
"""Whether this library was built for the tests: with assertions, and with few optimizations."""

@final
class RequestCompleted:
    """Reply to a successful request."""

    request: Final[int]
    description: Final[str]
    """Resulting offer or answer. Empty in the reply to `accept`."""

@final
class RequestRefused:
    """Reply to a failed request."""

    request: Final[int]
    reason: Final[str | None]
    """Error in the description, or None if there is nothing to negotiate."""

@final
class EngineRestarted:
    """Restart of a shard after a panic. All its peers have failed."""

    shard: Final[int]
    reason: Final[str]

@final
class SpeakersChanged:
    """Active speakers of a room among the publishers of one shard. The event is repeated while somebody speaks."""

    shard: Final[int]
    room: Final[str]
    speakers: Final[list[tuple[str, int]]]
    """Name and audio level in dBov of each speaker, loudest first."""

@final
class PipeSilent:
    """Pipe whose receiving end has heard nothing from the sending end for some seconds."""

    pipe: Final[int]
    has_recovered: Final[bool]
    """Whether the event reports the end of the silence instead of its beginning."""

@final
class PipeClosed:
    """Pipe that a newer one has replaced, or whose other end is gone."""

    pipe: Final[int]

@final
class RemoteBackpressure:
    """Request to throttle the sender of data channel messages, who uses another node."""

    remote_sender: Final[bytes]
    """Argument of the same name that `send` was called with."""
    penalty: Final[int]
    """Argument for `throttle` at the node of the sender."""

@final
class StateChanged:
    """New state of the connection with a peer. The states "failed" and "closed" remove the peer."""

    peer: Final[int]
    state: Final[Literal["connecting", "connected", "failed", "closed"]]

@final
class PathChanged:
    """Path of a peer: first that of its first authentic packet, then that of each selected candidate pair with another path."""

    peer: Final[int]
    path: Final[Literal["udp", "tcp", "relay"]]
    """Transport protocol, or "relay" for the TURN server of a node."""

@final
class LayersChanged:
    """Layers that a section of a subscriber receives from now on."""

    peer: Final[int]
    mid: Final[str]
    spatial: Final[int]
    """Simulcast or spatial layer, or -1 for no video."""
    temporal: Final[int]
    reason: Final[Literal["asked", "publisher", "line", "overload", "codec"]]

@final
class QualityChanged:
    """Packet loss and round-trip time of the connection with a peer."""

    peer: Final[int]
    loss_percent: Final[int]
    rtt_ms: Final[int]

@final
class InvalidInput:
    """Error in the packets of a peer. The state "failed" follows."""

    peer: Final[int]
    reason: Final[str]

@final
class ChannelChanged:
    """Data channel of a peer that has been opened or closed."""

    peer: Final[int]
    label: Final[str]
    is_open: Final[bool]

@final
class ChannelBroken:
    """Reliable data channel that the engine closes, because it cannot deliver all messages."""

    peer: Final[int]
    label: Final[str]
    reason: Final[str]

@final
class MessageTooLarge:
    """Message that was dropped, because it exceeds the `max-message-size` of `peer`, its receiver."""

    peer: Final[int]
    label: Final[str]
    size: Final[int]
    """Size of the message, in bytes."""

@final
class MessageReceived:
    """Message that a peer has sent on a data channel."""

    peer: Final[int]
    label: Final[str]
    data: Final[bytes]
    is_text: Final[bool]

_PeerEvent = (
    StateChanged
    | PathChanged
    | LayersChanged
    | QualityChanged
    | InvalidInput
    | ChannelChanged
    | ChannelBroken
    | MessageTooLarge
    | MessageReceived
)
_Event = (
    _PeerEvent
    | RequestCompleted
    | RequestRefused
    | EngineRestarted
    | SpeakersChanged
    | PipeSilent
    | PipeClosed
    | RemoteBackpressure
)

@final
class Engine:
    """Native media engine. Its threads forward media between all peers, which share one UDP and TCP port."""

    def __new__(
        cls,
        addresses: Sequence[IPv4Address | IPv6Address],
        *,
        port: int = 0,
        advertised: Sequence[IPv4Address | IPv6Address] = ...,
        advertised_port: int = 0,
        ipv6_prefix: int = 64,
        shards: int = 1,
    ) -> Engine:
        """Open the port and start a thread for each shard, or raise OSError. Port 0 selects a free port.

        The engine listens at `addresses` and offers them as ICE candidates. The `advertised` addresses replace the candidates of
        their IP version; if `addresses` has none of that version, the engine listens at the wildcard address. `advertised_port`
        replaces the port of all candidates, unless it is 0. TCP connections from one IPv6 prefix of `ipv6_prefix` bits count as
        those of one host.
        """

    @property
    def port(self) -> int: ...
    @property
    def forwarded(self) -> int:
        """Number of forwarded frames, counted once for each receiver."""

    @property
    def bytes_sent(self) -> int:
        """Size of all sent packets in bytes, without the headers of IP, UDP and TCP."""

    @property
    def redirected(self) -> int:
        """Number of datagrams that one shard has read and passed on to another."""

    @property
    def busy_micros(self) -> list[int]:
        """Wall time in which each shard's thread did not wait for work, in microseconds. A starved thread counts as busy."""

    @property
    def overloaded(self) -> list[bool]:
        """Whether each shard limits video, or has been behind with its work within the last seconds."""

    @property
    def limited_videos(self) -> int:
        """Number of video tracks that overloaded shards reduce or pause, counted for each shard."""

    @property
    def shed_packets(self) -> int:
        """Number of incoming video packets that overloaded shards have dropped."""

    @property
    def socket_drops(self) -> int:
        """Number of incoming datagrams that the kernel has dropped, mostly at a full socket buffer. 0 except on Linux."""

    @property
    def pipe_bytes(self) -> tuple[int, int]:
        """Size of the datagrams that pipes have sent, and of those that they have received, in bytes."""

    @property
    def addresses(self) -> list[tuple[IPv4Address | IPv6Address, int]]:
        """Advertised addresses, followed by the bound ones, each with its port. A bound address can be a wildcard."""

    def fileno(self) -> int: ...
    def events(self) -> list[_Event]:
        """Return the replies to requests and the notifications, such as state changes, that were queued since the last call."""

    def acknowledge(self) -> None:
        """Report that all events returned by `events` have been handled.

        The engine passes on at most 16 unacknowledged data channel messages of a peer, and holds back the peer's later events.
        """

    def answer(self, request: int, peer: int, offer: str, state: str | None = None) -> None:
        """Apply a peer's SDP offer, and create the peer if it is new. A refused offer changes nothing.

        The SDP answer arrives in `events` as `RequestCompleted` with the id `request`, or the error as `RequestRefused`.
        `state` is the result of `export_state` for the connection that a new peer replaces.
        """

    def offer(
        self,
        request: int,
        peer: int,
        kinds: Sequence[str],
        restarts_ice: bool = False,
        channels: Sequence[tuple[str, bool]] | None = None,
    ) -> None:
        """Create an SDP offer with one more media section for each of `kinds` ("audio" or "video"), and the peer if it is new.

        The offer arrives in `events` with the id `request`. The first offer may be without media, so that the peer can connect in
        advance. `channels` has the label of each data channel that the engine opens to a new peer, and whether it is reliable.
        """

    def accept(self, request: int, peer: int, answer: str) -> None: ...
    def export_state(self, request: int, peer: int, mids: Sequence[str]) -> None:
        """Request the state that the replacement of a connection needs, as text. `mids` are the incoming sections."""

    def subscribe(self, source: tuple[int, str], subscriber: tuple[int, str]) -> None:
        """Forward the media of the section `source` to an outgoing section, in place of any other. Sections are (peer, mid)."""

    def unsubscribe(self, source: tuple[int, str], subscriber: tuple[int, str]) -> None:
        """Stop forwarding to an outgoing section, unless the section has another source by now."""

    def open_sending_pipe(self, sender: int, pipe: int, key: bytes, addresses: Sequence[str]) -> None:
        """Open the sending end of a pipe to the node with these addresses (`host:port`), and create `sender` if it is new.

        A sender has an id like a peer, and `end` removes it. The pipe replaces the sender's earlier pipes once it is established.
        `key` has 16 bytes, and must not be used for a second opening.
        """

    def open_receiving_pipe(self, receiver: int, pipe: int, key: bytes, addresses: Sequence[str]) -> None:
        """Open the receiving end of a pipe, like `open_sending_pipe`. Its track is the section (receiver, "0")."""

    def close_pipe(self, endpoint: int, pipe: int) -> None:
        """Close one pipe of a sender or receiver. No event is emitted."""

    def set_pipe_source(self, sender: int, source: tuple[int, str] | None) -> None:
        """Set the publisher's section whose media a sender sends, or None for no media."""

    def set_pipe_wanted(self, receiver: int, wanted: bool) -> None:
        """Set whether a receiver asks for media. Otherwise its pipes carry only keepalives."""

    def listen(self, peer: int, mid: str, room: str, speaker: str) -> None:
        """Register a peer's media section as the microphone of `speaker` in `room`, for active speaker detection.

        In a large room, only the loudest microphones are forwarded.
        """

    def ignore(self, peer: int, mid: str) -> None:
        """Remove a peer's media section from active speaker detection, because its microphone was closed or muted."""

    def prefer(self, peer: int, mid: str, spatial: int, temporal: int, priority: int) -> None:
        """Limit the layers that a subscriber's section receives, and set its priority. All values are from 0 to 255."""

    def set_paused(self, peer: int, mid: str, paused: bool) -> None:
        """Set whether a publisher's section is paused. Its video is then not cached for new subscribers."""

    def pad(self, peer: int, mid: str, codec: str) -> None:
        """Announce a subscriber's section that has no media by some padding packets in the payload type of a codec."""

    def send(
        self,
        to: Sequence[int],
        label: str,
        data: bytes,
        is_text: bool,
        sender: int | None = None,
        remote_sender: bytes | None = None,
    ) -> None:
        """Send a message to each of these peers that has an open data channel with this label.

        The peer that the message comes from (`sender`) is slowed down while others read too slowly. For a client of another
        node, the event `RemoteBackpressure` returns `remote_sender` instead.
        """

    def throttle(self, peer: int, penalty: int) -> None:
        """Slow down a peer's data channels, as if the peer had sent `penalty` more bytes."""

    def fail(self, peer: int, why: str) -> None:
        """Make the thread of a peer's shard panic, for tests of the recovery."""

    def end(self, peer: int, notify: bool = True) -> None:
        """Close the connection with a peer, and notify the peer if `notify` is set. No event is emitted."""

    def close(self) -> None:
        """End the threads and close the port."""
