"""Validation of SDP, and offer/answer requests to media nodes."""

from collections import OrderedDict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from itertools import islice
from typing import Final, Protocol

from palaver.native import first_bad_sdp_line
from palaver.protocol.errors import ExceededLimit, NodeBusyError, ProtocolError, optional_data
from palaver.protocol.methods.transport import SdpOfferResult
from palaver.rooms.participant import Participant
from palaver.rooms.peer_to_peer import filter_sdp, requested_rights
from palaver.rooms.rights import NO_MEDIA, UNRESTRICTED, MediaRights
from palaver.rooms.tracks import WebRtcTransport
from palaver.settings import LiveSettings
from palaver.signaling.ports import BadSdp, CodecUnsupported, MediaNode, MediaUnavailable, SdpWithConsumerMids
from palaver.signaling.stream_router import SHARED_TRANSPORTS, StreamRouter

SHARED_TRANSPORT_FACTOR: Final = 8
"""Factor by which the SDP of a shared transport, and a message that contains such an SDP, may exceed the configured limits."""
SLOW_REQUESTS: Final = 8
"""Number of requests to media nodes that may take long without indicating a queue, for example while they gather candidates."""
BUSY_RETRY_MS: Final = 1000


def check_sdp(sdp: str, max_bytes: int) -> None:
    """Raise ProtocolError too_large or bad_sdp for an invalid SDP.

    The error bad_sdp contains the number of the first invalid line, from 1 (RFC 8866 § 5). rust/signaling/src/sdp.rs
    implements the check.
    """
    if len(sdp) > max_bytes or (not sdp.isascii() and len(sdp.encode()) > max_bytes):
        raise ProtocolError(
            "too_large",
            f"an SDP can have at most {max_bytes} bytes",
            path="$.sdp",
            limit=ExceededLimit("sdpBytes", max_bytes),
        )
    line = first_bad_sdp_line(sdp)
    if line is None:
        return
    rule = ": an SDP begins with v=0 and a line end" if line == 1 else " is not <type>=<value>"
    raise ProtocolError("bad_sdp", f"line {line}{rule}", line=line, path="$.sdp")


def require_media(sdp: str, rights: MediaRights) -> None:
    """Raise ProtocolError forbidden if an SDP offers media, but its sender may neither send nor receive any of that media."""
    if rights == UNRESTRICTED:
        return
    wanted = requested_rights(sdp)
    if wanted == NO_MEDIA or requested_rights(filter_sdp(sdp, rights)) != NO_MEDIA:
        return
    sends = wanted.sends - rights.sends
    need = "canPublishData" if sends == {"data"} else "canPublish" if sends else "canSubscribe"
    raise ProtocolError("forbidden", "you are not allowed to send or receive any of the offered media", need=need)


class TimeLimitedAwait(Protocol):
    """Function that awaits a media node's reply, and cancels the request and raises TimeoutError after a time limit."""

    def __call__[T](self, request: Awaitable[T], /) -> Awaitable[T]: ...


@dataclass(eq=False, repr=False)
class MediaNegotiator:
    """Validation of SDP, and offer/answer requests to media nodes, with a timeout and errors in the protocol's form."""

    streams: StreamRouter
    settings: LiveSettings
    with_timeout: TimeLimitedAwait

    def __post_init__(self) -> None:
        self._waiting: OrderedDict[object, float] = OrderedDict()
        """Times at which the unanswered requests to media nodes began, oldest first."""
        self._answered = 0

    def delay_seconds(self, now: float) -> float:
        """Return for how long requests wait for media nodes. The oldest few do not count, because they may be slow by nature."""
        return now - next(islice(self._waiting.values(), SLOW_REQUESTS, None), now)

    def check(self, sdp: str, *, for_peer: bool = True, transport: str = "") -> None:
        """Validate an SDP. Raise ProtocolError too_large or bad_sdp.

        Media nodes accept blanks at line ends and blank lines at the end (protocol/sdp/text.py). A browser rejects such SDP
        without the sender's knowledge, so SDP that goes to a peer (`for_peer`) is checked strictly.
        """
        max_bytes = self.settings.limits.sdp_bytes
        if not for_peer:
            max_bytes *= SHARED_TRANSPORT_FACTOR if transport in SHARED_TRANSPORTS else 1
            if len(sdp) > max_bytes or first_bad_sdp_line(sdp) is not None:
                sdp = "\n".join(map(str.rstrip, sdp.rstrip().split("\n"))) + "\n"
            elif sdp.isascii():
                return
        check_sdp(sdp, max_bytes)

    async def ask[T](self, request: Awaitable[T]) -> T:
        """Await a request to a media node.

        Raise ProtocolError bad_sdp, codec_unsupported or media_unavailable. A request that takes too long fails with
        NodeBusyError if it has queued behind others, and otherwise with `timeout`, after which clients reconnect.
        """
        key, answered = object(), self._answered
        self._waiting[key] = self.streams.sessions.now()
        try:
            result = await self.with_timeout(request)
        except TimeoutError:
            if self._answered > answered and len(self._waiting) > SLOW_REQUESTS:
                raise NodeBusyError(BUSY_RETRY_MS) from None
            raise ProtocolError("timeout", "the media node does not answer") from None
        except (BadSdp, MediaUnavailable) as error:
            raise to_protocol_error(error) from None
        finally:
            del self._waiting[key]
        self._answered += 1
        return result

    def store_result(
        self, participant: Participant, transport: WebRtcTransport, generation: int, answer: SdpWithConsumerMids
    ) -> SdpOfferResult:
        """Record a media node's answer or offer in the transport and the consumers, and return the result for the client."""
        mids = {}
        for consumer in participant.consumers.values():
            if consumer.media_id in answer.consumers:
                consumer.mid = mids[consumer.id] = answer.consumers[consumer.media_id]
        servers = self.streams.ice_servers(participant.identity, participant.session)
        machine_of = self.streams.reachability.machine_of
        can_move = any(machine_of(node) != machine_of(participant.media_at) for node in self.streams.nodes)
        result = SdpOfferResult(answer.sdp, generation, servers, mids, answer.max_sections, can_move)
        transport.generation, transport.answer, transport.fingerprints = generation, result, None
        transport.awaits_answer = False
        return result


async def retry_at_media_nodes[T](
    choose_node: Callable[[], MediaNode],
    attempt: Callable[[MediaNode], Awaitable[T | None]],
    *,
    is_current: Callable[[MediaNode], bool],
) -> T:
    """Run `attempt` at the chosen media node until it returns a result other than None.

    A ProtocolError of `attempt` is raised only if the node `is_current`. The error of a node that was lost meanwhile leads to
    another attempt.
    """
    while True:
        media = choose_node()
        try:
            if (result := await attempt(media)) is not None:
                return result
        except ProtocolError:
            if is_current(media):
                raise


def to_protocol_error(error: BadSdp | MediaUnavailable) -> ProtocolError:
    """Convert an error of the media node to a ProtocolError."""
    if isinstance(error, MediaUnavailable):
        return ProtocolError("media_unavailable", str(error))
    if isinstance(error, CodecUnsupported):
        return ProtocolError("codec_unsupported", str(error), path="$.sdp")
    return ProtocolError("bad_sdp", str(error), path="$.sdp", **optional_data(line=error.line, limit=error.limit))
