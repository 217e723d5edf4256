"""Peer connections based on aiortc, with configurable local addresses and without public STUN servers.

All other packages must create their peer connections here. Importing this package also imports aiortc, which takes 0.3 s and
tens of megabytes, so import it only where a peer connection is needed.
"""

from palaver.protocol.sdp.agreement import MediaEngineSection, NegotiatedSections
from palaver.protocol.sdp.answer import complete_answer, reject_all
from palaver.protocol.sdp.codecs import Codec
from palaver.protocol.sdp.description import Description, Section
from palaver.protocol.sdp.offer import NoUsableMedia, Offer
from palaver.protocol.sdp.text import SdpError
from palaver.rtc.addresses import addresses_with_loopback
from palaver.rtc.connection import (
    CODECS,
    IceCandidateLike,
    IceServer,
    add_candidates,
    apply_description,
    close_connection,
    peer_connection,
    reaches_peer,
    received_packets,
)
from palaver.rtc.fanout import FanOut, SenderTrack
from palaver.rtc.timeline import MediaTimeline

__all__ = [
    "CODECS",
    "Codec",
    "Description",
    "FanOut",
    "IceCandidateLike",
    "IceServer",
    "MediaEngineSection",
    "MediaTimeline",
    "NegotiatedSections",
    "NoUsableMedia",
    "Offer",
    "SdpError",
    "Section",
    "SenderTrack",
    "add_candidates",
    "addresses_with_loopback",
    "apply_description",
    "close_connection",
    "complete_answer",
    "peer_connection",
    "reaches_peer",
    "received_packets",
    "reject_all",
]
