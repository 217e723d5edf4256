"""Params and results of TransportHandler: the WebRTC handshake.

The native core also decodes messages between peers (rust/signaling/src/relay.rs, relay_frames.rs), so it must know every field
of SdpOffer, SdpAnswer and IceCandidate. Candidates that need a conversion are left to Python.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Final, Literal

from msgspec import Meta, Struct

from palaver.protocol.text import as_single_line
from palaver.protocol.types import (
    FREE_TEXT,
    Candidate,
    DtlsParameters,
    Generation,
    IceServer,
    LineIndex,
    Mid,
    Name,
    Params,
    Restart,
    Result,
    Sdp,
    Text,
    UsernameFragment,
)

RawCandidateLine = Annotated[
    str, Meta(max_length=1024, extra_json_schema={"pattern": "^[^\\x00-\\x1f\\x7f-\\x9f\\u2028\\u2029]*[\\r\\n]*\\Z"})
]
"""Candidate attribute as text, which may still have the line end that it had in an SDP."""
_END: Final = ""


class CandidateInit(Struct, frozen=True):
    """RTCIceCandidateInit as a client may send it. A missing or null `candidate` means end-of-candidates."""

    candidate: RawCandidateLine | None = None
    sdpMid: Mid | LineIndex | None = None
    sdpMLineIndex: LineIndex | Annotated[str, Meta(pattern="^[0-9]{1,4}\\Z")] | None = None
    usernameFragment: UsernameFragment | None = None


def normalize_candidates(candidates: Sequence[Candidate | CandidateInit | str | None] | None) -> list[Candidate | str]:
    """Convert ICE candidates to the form for peers and media nodes. Null or an empty string means end-of-candidates."""
    return [_END] if candidates is None else [_normalize_candidate(candidate) for candidate in candidates]


def _normalize_candidate(candidate: Candidate | CandidateInit | str | None) -> Candidate | str:
    if isinstance(candidate, CandidateInit):
        mid, index = candidate.sdpMid, candidate.sdpMLineIndex
        return Candidate(
            _normalize_line(candidate.candidate),
            str(mid) if isinstance(mid, int) else mid,
            int(index) if isinstance(index, str) else index,
            candidate.usernameFragment,
        )
    return candidate if isinstance(candidate, Candidate) else _normalize_line(candidate)


def _normalize_line(line: str | None) -> str:
    return _END if line is None else line.rstrip("\r\n")


class SdpOffer(Params):
    transport: Name
    direction: Literal["send", "recv", "p2p"]
    sdp: Sdp
    generation: Generation
    to: Name | None = None


MaxSections = Annotated[int, Meta(description="Number of media sections that the SDP of this transport may have.")]


class SdpOfferResult(Result):
    sdp: str
    generation: int
    ice_servers: list[IceServer]
    consumers: dict[str, str] = {}
    max_sections: MaxSections = 64
    can_move: Annotated[bool, Meta(description="Whether another machine could take over from a silent media node.")] = (
        False
    )


class RequestOffer(Params):
    transport: Name
    restart: Annotated[
        Restart | None,
        Meta(description="`ice` for new ICE credentials, `connection` if the client has a new RTCPeerConnection."),
    ] = None
    data_packets: Annotated[
        bool, Meta(description="Whether the media node opens LiveKit's data channels on a new connection.")
    ] = False


class RequestOfferResult(Result):
    sdp: Annotated[str, Meta(description="Offer of the media node.")]
    generation: Annotated[int, Meta(description="Generation for the answer.")]
    ice_servers: list[IceServer]
    consumers: Annotated[dict[str, str], Meta(description="Mid of the media section by consumer id.")] = {}
    max_sections: MaxSections = 64


class RelayDeliveryResult(Result):
    delivered: bool


DELIVERED: Final = RelayDeliveryResult(True)


class SdpAnswer(Params):
    transport: Name
    sdp: Sdp
    generation: Generation
    to: Name | None = None


class SdpReject(Params):
    transport: Name
    to: Name
    generation: Annotated[Generation, Meta(description="Generation of the offer or answer.")]
    message: Annotated[
        str, Meta(max_length=500, description="Cause, such as your WebRTC library's error.", extra=FREE_TEXT)
    ]

    def __post_init__(self) -> None:
        self.message = as_single_line(self.message)  # the errors of SDP parsers quote lines with their ends


if TYPE_CHECKING:
    Candidates = list[Candidate | str]
else:  # decoded type; IceCandidate converts it to the type above
    Candidates = Annotated[list[CandidateInit | RawCandidateLine | None], Meta(max_length=32)] | None


class IceCandidate(Params):
    transport: Name
    generation: Generation
    candidates: Candidates = []
    to: Name | None = None
    end: bool = False

    def __post_init__(self) -> None:
        self.candidates = normalize_candidates(self.candidates)


class ConnectTransport(Params):
    transport: Name
    dtls: DtlsParameters


class ConnectTransportResult(Result):
    state: Literal["new", "connecting", "connected", "failed", "closed"]


class IceRestart(Params):
    transport: Name
    reason: Text = ""
    to: Annotated[Name | None, Meta(description="The other peer of a peer-to-peer transport.")] = None


class IceRestartResult(Result):
    generation: Annotated[int, Meta(description="Generation for the next offer.")]
    ice_servers: list[IceServer]
    sdp: str | None = None
