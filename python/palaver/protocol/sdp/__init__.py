"""Parsing, checking and negotiation of SDP for clients and media engines. Does not import an engine."""

from palaver.protocol.sdp.agreement import MediaEngineSection, NegotiatedSections
from palaver.protocol.sdp.answer import complete_answer, reject_all
from palaver.protocol.sdp.codecs import Codec
from palaver.protocol.sdp.description import Description, Section
from palaver.protocol.sdp.offer import NoUsableMedia, Offer
from palaver.protocol.sdp.text import SdpError

__all__ = [
    "Codec",
    "Description",
    "MediaEngineSection",
    "NegotiatedSections",
    "NoUsableMedia",
    "Offer",
    "SdpError",
    "Section",
    "complete_answer",
    "reject_all",
]
