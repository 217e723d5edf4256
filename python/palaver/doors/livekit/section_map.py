"""Assignment of the tracks that a LiveKit client receives to the media sections of its one connection, and the limits of both.

With one peer connection, which both publishes and receives, only the client makes offers. To receive another track, the client
needs an answer that names the track, so the node requests an offer whenever the last answer is outdated.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from palaver.protocol.sdp.text import MAX_SECTIONS, ParsedSdp
from palaver.settings import LiveSettings
from palaver.signaling.media_negotiator import SHARED_TRANSPORT_FACTOR

RECEIVING_SHARE: Final = 0.8
"""Part of the sections and bytes of an SDP up to which the node asks for sections. The rest is for what the client publishes."""
AUDIO_PER_VIDEO: Final = 1.25
"""Number of audio sections for which each video section leaves space. A section never changes its kind, so a microphone that
comes later cannot take the section of a video."""
ASSUMED_BYTES: Final = {"audio": 1_500, "video": 6_000}
"""Size of a browser's media section by kind, in bytes, for a connection that has no section of that kind yet."""
GATHER_SECONDS: Final = 0.05
"""Time for which further changes may join a negotiation, in seconds. Microphone and camera often come within it."""
GATHER_SECONDS_PER_TRACK: Final = 0.002
"""Additional time to gather changes for each track that the client receives, in seconds, because larger offers cost more."""


class RequiredMediaSections(NamedTuple):
    """Numbers of audio and video sections that the client's next SDP offer must add in order to receive more tracks."""

    audio: int
    video: int


class SectionCapacity:
    """Number of tracks that fit into the SDP of a client's connection. An estimate until `measure` has been called."""

    def __init__(self, settings: LiveSettings) -> None:
        self.is_measured = False
        self._settings = settings
        self._max_sections = MAX_SECTIONS
        self._sections = self._bytes = 0
        self._receiving = Counter[str]()
        self._section_bytes = ASSUMED_BYTES

    def measure(self, offer: ParsedSdp, receiving: Counter[str], max_sections: int) -> None:
        """Record the connection's latest offer, its number of receiving sections by kind, and the media node's limit."""
        sizes = [(section.kind, len(section.body) + len(section.capabilities.text)) for section in offer.media]
        self.is_measured = True
        self._max_sections, self._receiving = max_sections, receiving
        self._sections, self._bytes = len(sizes), sum(size for _, size in sizes)
        self._section_bytes = {
            kind: max((size for other, size in sizes if other == kind), default=assumed)
            for kind, assumed in ASSUMED_BYTES.items()
        }

    def tracks_that_fit(self, wanted_audio: int) -> tuple[int, int]:
        """Return the maximum numbers of audio and video tracks. Videos get the space that `wanted_audio` tracks leave."""
        sizes = self._section_bytes
        by_sections = self._fit(wanted_audio, self._max_sections, self._sections, 1, 1)
        by_bytes = self._fit(wanted_audio, self._max_bytes, self._bytes, sizes["audio"], sizes["video"])
        consumers = self._settings.limits.consumers_per_peer
        audio = min(by_sections[0], by_bytes[0], consumers)
        return audio, min(by_sections[1], by_bytes[1], consumers - min(audio, wanted_audio))

    def _fit(self, wanted_audio: int, limit: int, used: int, audio_size: int, video_size: int) -> tuple[int, int]:
        """Return the numbers of audio and video sections that stay within one limit. All sizes have the unit of that limit."""
        audio, video = self._receiving["audio"], self._receiving["video"]
        budget = limit * RECEIVING_SHARE
        free = max(0.0, budget - used)
        left_by_audio = free - max(0, wanted_audio - audio) * audio_size
        videos = min(video + left_by_audio / video_size, budget / (video_size + AUDIO_PER_VIDEO * audio_size))
        return audio + int(free / audio_size), max(video, int(videos))

    @property
    def _max_bytes(self) -> int:
        limits = self._settings.limits
        if self._max_sections <= MAX_SECTIONS:  # the room's owner may be of a release that has no larger limit in bytes
            return limits.sdp_bytes
        # The message with which a client resumes contains both the offer and the answer, which is smaller.
        size = min(limits.sdp_bytes, self._settings.gateway.max_message_bytes * 5 // 8) * SHARED_TRANSPORT_FACTOR
        return min(size, limits.received_burst_bytes // 3)


class NegotiationPacer:
    """Delay before the node starts a negotiation, which gathers changes and keeps the client below its rate limit for bytes."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._paid_at = 0.0
        """Time at which the SDP that the client has sent amounts to half of its rate limit, in the clock's seconds."""

    def record(self, size: int, now: float) -> None:
        """Count an offer or answer of the client, of `size` bytes."""
        self._paid_at = max(self._paid_at, now) + size / self._bytes_per_second

    def delay(self, received_tracks: int, now: float) -> float:
        """Return the delay in seconds. A client that receives nothing yet does not wait for further changes."""
        gathering = GATHER_SECONDS + GATHER_SECONDS_PER_TRACK * received_tracks if received_tracks else 0.0
        burst_seconds = self._settings.limits.received_burst_bytes / 4 / self._bytes_per_second
        return max(gathering, self._paid_at - burst_seconds - now)

    @property
    def _bytes_per_second(self) -> float:
        return self._settings.limits.received_bytes_per_second / 2


class SubscriberSectionMap:
    """Assignment of received producers to a client's media sections. Detects when the client's SDP is out of date.

    Call `assign` and `release` when a consumer is created or closed. For each SDP, call `negotiate`, then `confirm` when the
    negotiation is complete, and then `request_sections`.
    """

    def __init__(self) -> None:
        self.assigned: dict[str, str | None] = {}
        """Mid by producer, for all producers that the client receives. None: the client must offer another section first."""
        self.unfit: set[str] = set()
        """Mids that the media node does not assign until the next answer. Their consumers must be created again to move."""
        self.awaits_sync_state = False
        """Whether a resuming client has yet to say what it receives. Until then it keeps all consumers that the media node has,
        because the Go SDK negotiates first, and ends a track whose section has been inactive."""
        self._shown: dict[str, str] = {}
        """Producer in each media section (by mid) of the last SDP sent to the client. Shows when a renegotiation is needed."""
        self._confirmed: dict[str, str] = {}
        """Entries of `_shown` that are also part of a completed negotiation."""
        self._may_request = False
        """Whether the node may ask the client for another SDP offer. False while a requested offer is outstanding."""
        self._offered = Counter[str]()
        """Number of media sections in the client's last offer that can receive, by kind."""
        self._requested = Counter[str]()
        """Number of media sections that the node has asked the client to add and has not seen in an SDP offer yet, by kind.

        The next offer need not contain the sections, because an offer can cross the request in transit.
        """

    def restore(self, shown: Mapping[str, str]) -> None:
        """Restore which producer each media section carries (`shown`, by mid) in the SDP that a resuming client still has."""
        self._shown, self.awaits_sync_state = {**shown}, False
        self.confirm()

    def assign(self, producer: str, mid: str | None) -> None:
        self.assigned[producer] = mid

    def release(self, producer: str) -> None:
        self.unfit.discard(self.assigned.pop(producer, None) or "")

    def negotiate(self, assigned: Mapping[str, str], offered: Counter[str] | None = None) -> dict[str, str]:
        """Record an SDP negotiation, and return the producer that each media section of the node's SDP must carry, by mid.

        `assigned` has the mids by producer that the media node has chosen. `offered` is the result of `receiving_sections` for
        the client's offer, or None if the node makes the offer and adds all missing sections itself.

        Browsers report a new track only for a section that was inactive before. A section whose producer has changed is
        therefore inactive in one answer.
        """
        self.assigned |= {id: mid for id, mid in assigned.items() if id in self.assigned or self.awaits_sync_state}
        self._shown = {
            mid: producer for mid, producer in self._current().items() if self._shown.get(mid, producer) == producer
        }
        self._confirmed = dict(self._confirmed.items() & self._shown.items())
        if offered is None:
            self._requested.clear()
        else:
            self._requested -= offered - self._offered
            self._offered = offered
        self._may_request = True
        return self._shown

    def confirm(self) -> None:
        """Record that the last negotiation is complete: the client's answer has arrived, or the node's answer has been sent."""
        self._confirmed = self._shown

    def is_negotiated(self, producer: str) -> bool:
        """Return whether a completed negotiation has named a producer in the media section that is now assigned to it."""
        return self._confirmed.get(self.assigned.get(producer) or "") == producer

    @property
    def shown_tracks(self) -> int:
        """Number of tracks in the last SDP that was sent to the client."""
        return len(self._shown)

    def needs_offer(self, kind_of: Callable[[str], str]) -> bool:
        """Return whether the client's SDP is out of date, and no offer has been requested yet."""
        return self._may_request and (bool(self._missing(kind_of)) or self._current() != self._shown)

    def request_sections(self, kind_of: Callable[[str], str]) -> RequiredMediaSections | None:
        """Return the sections that the next offer must add, or None if no offer is needed or one is already requested."""
        if not self.needs_offer(kind_of):
            return None
        missing = self._missing(kind_of)
        self._requested += missing
        self._may_request = False
        return RequiredMediaSections(missing["audio"], missing["video"])

    def _missing(self, kind_of: Callable[[str], str]) -> Counter[str]:
        return Counter(kind_of(producer) for producer, mid in self.assigned.items() if mid is None) - self._requested

    def _current(self) -> dict[str, str]:
        return {mid: producer for producer, mid in self.assigned.items() if mid is not None}
