"""Parsing, checking and negotiation of SDP for clients and media engines. Does not import an engine."""

from palaver.sdp.agreement import MediaEngineSection, NegotiatedSections
from palaver.sdp.answer import complete_answer, reject_all
from palaver.sdp.codecs import Codec
from palaver.sdp.description import Description, Section
from palaver.sdp.offer import NoUsableMedia, Offer
from palaver.sdp.text import SdpError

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
