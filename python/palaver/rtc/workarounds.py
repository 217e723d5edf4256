"""Patches for aiortc that are necessary for common WebRTC peers.

Importing this module replaces the affected names in aiortc. This must happen before a peer connection is created. The
import raises StartError if aiortc lacks one of the names, which are not part of its public API.
"""

import asyncio
import math
import random
import re
import time
from collections.abc import Callable, Container
from contextlib import suppress
from functools import lru_cache
from operator import mul
from types import ModuleType
from typing import Any
from urllib.parse import urlsplit

import aiortc
from aioice import Candidate, ice, stun
from aioice.ice import CandidatePair, Connection
from aiortc import (
    RTCRtpCodecParameters,
    rtcdtlstransport,
    rtcicetransport,
    rtcpeerconnection,
    rtcrtpreceiver,
    rtcrtpsender,
    rtp,
)
from aiortc.codecs import CODECS, HEADER_EXTENSIONS, get_decoder, h264, vpx
from aiortc.codecs.base import Decoder
from aiortc.jitterbuffer import JitterFrame
from aiortc.rtcdtlstransport import RtpReceiver, RtpRouter, RtpSender
from aiortc.rtp import AnyRtcpPacket, RtcpByePacket, RtcpPsfbPacket, RtpPacket
from av import AudioFrame
from av.frame import Frame

from palaver.base.forks import parent_only
from palaver.base.net.outgoing import default_trust
from palaver.errors import StartError
from palaver.rtc.audio_reorder_buffer import AudioReorderBuffer
from palaver.rtc.bandwidth import BandwidthEstimator
from palaver.rtc.encoded import NegotiableCodecs, NegotiableExtensions, PassthroughCodec, PassthroughDecoder, depayload
from palaver.rtc.key_frame_gate import KeyFrameGate
from palaver.rtc.rate_control import BITRATE_ATTRIBUTE, MIN_BITRATE, AdaptiveSender, share_estimate
from palaver.rtc.video_reorder_buffer import NackScheduler, VideoReorderBuffer

MIN_AIORTC_VERSION = "1.19"
"""Minimum version of aiortc. The offers of earlier versions change the payload types that are in use."""

ESTIMATOR_ATTRIBUTE = "_RTCRtpReceiver__remote_bitrate_estimator"
"""Name of the private attribute in which an aiortc receiver keeps the bandwidth estimator for its REMB messages."""

MAX_KNOWN_SOURCES = 1024
"""Maximum number of SSRCs per connection in the RTP routing table. Browsers use a few for each media section."""

SENT_PACKETS = 1024
"""Number of packets that a sender keeps for retransmission: a second at 6 Mbit/s and a key frame of 500 kB. aiortc keeps 128, and
its SRTP session cannot send an older packet than this again."""

CACHED_LEVELS = 256
"""Size of the cache of audio levels (RFC 6464), in frames. Enough for the encoder queues of about twenty speakers."""

CHECK_INTERVAL_SECONDS = 0.005
"""Time between the connectivity checks of two candidate pairs, in seconds. The shortest that RFC 8445 § 14.2 allows."""
CANDIDATE_POLL_SECONDS = 0.02
"""Interval at which ICE looks for new candidate pairs after it has checked all known ones, in seconds."""
CONSENT_ANSWER_SECONDS = 3.0
"""Timeout of a consent check, in seconds. Below the shortest interval of the checks, so that consent still expires in time."""


class _PromptIceConnection(Connection):
    """ICE agent whose `connect` returns as soon as a candidate pair is nominated, so that DTLS starts at once.

    aioice sleeps for 20 ms after it starts a check, and notices a success only then. Each unreachable pair of higher priority
    adds as much, and a host with bridges or a VPN has many. Here, a timer paces the checks while `connect` awaits their result.
    """

    async def gather_candidates(self, on_candidate: Callable[[Candidate | None], None] | None = None) -> None:
        if self.turn_ssl:
            self.turn_ssl = default_trust()  # type: ignore[assignment]  # aioice passes the value on to asyncio
        await super().gather_candidates(on_candidate)
        for protocol in self._protocols:
            if protocol.transport is not None and (udp := protocol.transport.get_extra_info("socket")) is not None:
                parent_only(udp)

    def _check_periodic(self) -> bool:
        if not super()._check_periodic():
            return False
        unchecked = CandidatePair.State.WAITING, CandidatePair.State.FROZEN
        has_unchecked = any(pair.state in unchecked for pair in self._check_list)
        seconds = CHECK_INTERVAL_SECONDS if has_unchecked else CANDIDATE_POLL_SECONDS
        asyncio.get_running_loop().call_later(seconds, self._check_periodic)
        return False

    async def _query_consent(self) -> None:
        """Check consent (RFC 7675) at the pace of aioice, but wait longer than its 0.5 s for each answer.

        A file transfer fills the queue of a slow path for longer, and would lose its connection after half a minute.
        """
        failures, checked_at = 0, time.monotonic()
        while failures < ice.CONSENT_FAILURES:
            await asyncio.sleep(checked_at + ice.CONSENT_INTERVAL * random.uniform(0.8, 1.2) - time.monotonic())
            checked_at = time.monotonic()
            for pair in [*self._nominated.values()]:
                try:
                    async with asyncio.timeout(CONSENT_ANSWER_SECONDS):
                        await self._pair_request(pair, self._build_request(pair, nominate=False))
                    failures = 0
                except TimeoutError, stun.TransactionError:
                    failures += 1
        self._query_consent_task = None  # `close` would cancel this task
        await self.close()


class _MidRtpRouter(RtpRouter):
    """RTP router that finds the receiver of a packet by its mid (RFC 9143 § 9.2).

    If the SDP contains no SSRCs, as with simulcast, aiortc uses the payload type. Two cameras have the same one, and their
    packets would be dropped. This router also ignores RTCP BYE, because another source may follow in the same section, for
    example after an SSRC collision (RFC 3550 § 8.2). A REMB applies to all senders together.
    """

    def __init__(self) -> None:
        super().__init__()
        self._estimator = BandwidthEstimator()

    def register_receiver(
        self, receiver: RtpReceiver, ssrcs: list[int], payload_types: list[int], mid: str | None = None
    ) -> None:
        if getattr(receiver, ESTIMATOR_ATTRIBUTE) is not None:  # a video receiver
            setattr(receiver, ESTIMATOR_ATTRIBUTE, self._estimator)
        super().register_receiver(receiver, ssrcs, payload_types, mid)

    def route_rtp(self, packet: RtpPacket) -> RtpReceiver | None:
        if packet.extensions.abs_send_time is None:
            self._estimator.count(len(packet.payload))
        receiver = self.mid_table.get(packet.extensions.mid)
        if len(self.learned_ssrc_table) >= MAX_KNOWN_SOURCES:
            self.learned_ssrc_table.clear()
        if receiver is not None:
            self.learned_ssrc_table[packet.ssrc] = receiver
        return super().route_rtp(packet)

    def route_rtcp(self, packet: AnyRtcpPacket) -> set[RtpReceiver | RtpSender]:
        if isinstance(packet, RtcpPsfbPacket) and packet.fmt == rtp.RTCP_PSFB_APP:
            with suppress(ValueError):  # another kind of application feedback
                estimate, _ = rtp.unpack_remb_fci(packet.fci)
                senders = (sender for sender in self.senders.values() if isinstance(sender, AdaptiveSender))
                share_estimate(estimate, senders, time.monotonic())
            return set()
        return set() if isinstance(packet, RtcpByePacket) else super().route_rtcp(packet)


class _PaddingSkippingDecoder(Decoder):
    """Audio decoder that skips empty frames, which aiortc creates from the padding that browsers send without RTX.

    FFmpeg interprets an empty frame as the end of the stream and decodes nothing after it.
    """

    def __init__(self, decoder: Decoder) -> None:
        self._decoder = decoder

    def decode(self, encoded_frame: JitterFrame) -> list[Frame]:
        return self._decoder.decode(encoded_frame) if encoded_frame.data else []


def _create_decoder(codec: RTCRtpCodecParameters) -> Decoder:
    decoder = PassthroughDecoder(codec) if isinstance(codec, PassthroughCodec) else get_decoder(codec)
    is_video = codec.mimeType.lower().startswith("video/")
    return KeyFrameGate(codec.name.upper(), decoder) if is_video else _PaddingSkippingDecoder(decoder)


def _create_jitter_buffer(**options: Any) -> VideoReorderBuffer | AudioReorderBuffer:
    return VideoReorderBuffer() if options.get("is_video") else AudioReorderBuffer()


_queue_frames: Any = getattr(rtcrtpreceiver.RTCRtpReceiver, "_handle_encoded_frames", None)


async def _handle_encoded_frames(
    receiver: rtcrtpreceiver.RTCRtpReceiver,
    codec: RTCRtpCodecParameters,
    media_ssrc: int,
    encoded_frames: list[JitterFrame],
    pli_flag: bool,
) -> None:
    """Request a key frame if the buffer or the decoder needs one, and pass all frames to the decoder.

    aiortc's filter for key frames knows only VP8 and H.264, so it accepts every frame here, and KeyFrameGate does its work. The
    request needs a call without frames, because aiortc drops the request once its filter has accepted a frame.
    """
    await _queue_frames(receiver, codec, media_ssrc, [], pli_flag)
    if encoded_frames:
        await _queue_frames(receiver, codec, media_ssrc, encoded_frames, False)


async def _skip_feedback_timer(receiver: rtcrtpreceiver.RTCRtpReceiver) -> None:
    """Replace aiortc's task that repeats requests. VideoReorderBuffer and NackScheduler repeat them as packets arrive."""


@lru_cache(CACHED_LEVELS)
def _audio_level(frame: AudioFrame) -> int:
    """Return the level of a 16-bit audio frame, from 0 to -127 dBov (RFC 6464 § 3).

    The level is calculated from every seventh sample. aiortc uses every sample, and repeats this for each receiver.
    That took half of the CPU time of a media node's event loop.
    """
    samples = memoryview(frame.planes[0]).cast("h")[::7]  # odd step, to include both stereo channels
    power = sum(map(mul, samples, samples, strict=False)) / (len(samples) * 32767**2)
    return max(-127, min(0, round(10 * math.log10(power)))) if power else -127


def _parse_ice_url(uri: str) -> dict[str, Any]:
    """Return the parts of a STUN or TURN URL (RFC 7064, RFC 7065). Supports IPv6 addresses and upper case, unlike aiortc."""
    scheme, _, rest = uri.lower().partition(":")
    host_and_port, _, transport = rest.partition("?transport=")
    address, is_secure = urlsplit(f"//{host_and_port}"), scheme.endswith("s")
    return {
        "scheme": scheme,
        "host": address.hostname,
        "port": address.port or (5349 if is_secure else 3478),
        "transport": transport or ("tcp" if is_secure else "udp"),
    }


def require_release(installed: str) -> None:
    """Raise StartError if the installed version of aiortc is too old."""
    release = [int(number) for number in re.findall(r"\d+", installed)]
    if release < [int(number) for number in MIN_AIORTC_VERSION.split(".")]:
        raise StartError(
            f"aiortc {installed} is installed, with which calls fail: pip install 'aiortc>={MIN_AIORTC_VERSION}'"
        )


def _require_name(name: str, existing: Container[str]) -> None:
    if name not in existing:
        raise StartError(
            f"aiortc {aiortc.__version__} lacks {name}, which palaver replaces: install a version that palaver names among "
            "its dependencies"
        )


def _replace(owner: ModuleType | type, name: str, value: object) -> None:
    _require_name(name, vars(owner))
    setattr(owner, name, value)


require_release(aiortc.__version__)
_require_name(ESTIMATOR_ATTRIBUTE, rtcrtpreceiver.RTCRtpReceiver.__init__.__code__.co_names)
_require_name(BITRATE_ATTRIBUTE, rtcrtpsender.RTCRtpSender.__init__.__code__.co_names)
_require_name("_next_encoded_frame", dir(rtcrtpsender.RTCRtpSender))
for _method in ("register_receiver", "route_rtp", "route_rtcp"):
    _require_name(_method, dir(RtpRouter))
for _method in ("_build_request", "_check_periodic", "_pair_request", "_query_consent"):
    _require_name(_method, dir(Connection))
_replace(rtcdtlstransport, "RtpRouter", _MidRtpRouter)
_replace(rtcicetransport, "Connection", _PromptIceConnection)
_replace(rtcicetransport, "parse_stun_turn_uri", _parse_ice_url)
_replace(rtcrtpreceiver, "get_decoder", _create_decoder)
_replace(rtcrtpreceiver, "depayload", depayload)
_replace(rtcrtpreceiver, "JitterBuffer", _create_jitter_buffer)
_replace(rtcrtpreceiver, "NackGenerator", NackScheduler)
_replace(rtcrtpreceiver, "is_keyframe", lambda codec, data: True)
_replace(rtcrtpreceiver.RTCRtpReceiver, "_handle_encoded_frames", _handle_encoded_frames)
_replace(rtcrtpreceiver.RTCRtpReceiver, "_run_feedback", _skip_feedback_timer)
_replace(rtcrtpsender, "RTP_HISTORY_SIZE", SENT_PACKETS)
_replace(vpx, "MIN_BITRATE", MIN_BITRATE)
_replace(h264, "MIN_BITRATE", MIN_BITRATE)
_replace(rtcpeerconnection, "RTCRtpSender", AdaptiveSender)
_replace(rtcpeerconnection, "HEADER_EXTENSIONS", NegotiableExtensions(HEADER_EXTENSIONS))
_replace(rtcpeerconnection, "CODECS", NegotiableCodecs(CODECS))

# Payload types that can be assigned to any codec, including 35 to 63 if RTP and RTCP share a port (RFC 5761 § 4). Otherwise
# aiortc would answer with a payload type that the peer does not know. aiortc takes the first free one for its own offers.
_replace(rtp, "DYNAMIC_PAYLOAD_TYPES", (*range(96, 128), *range(35, 64)))
_replace(rtp, "compute_audio_level_dbov", _audio_level)
