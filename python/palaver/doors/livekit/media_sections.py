"""Tracks and codecs in the offers and answers of LiveKit clients."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple, cast

from msgspec.structs import replace

from palaver.doors.livekit.ids import participant_sid, producer_of, track_sid
from palaver.doors.livekit.track import CODECS, RIDS
from palaver.protocol.sdp.codecs import add_parameter, codec_names, prefer_codec, without_codecs
from palaver.protocol.sdp.simulcast import SENT_RIDS
from palaver.protocol.sdp.text import (
    MAX_NATIVE_SECTIONS,
    Capabilities,
    ParsedMediaSection,
    ParsedSdp,
    SdpError,
    cached_by_capabilities,
    split_lines,
)
from palaver.protocol.types import Kind

_SENDING: Final = ("sendonly", "sendrecv")
_RECEIVING: Final = ("recvonly", "sendrecv")
_LAYERS: Final = {prefix + rid: index for index, rid in enumerate(RIDS) for prefix in ("", "~")}
"""Position by size of each of LiveKit's rids, also if the layer is paused."""
_MID_EXTENSION: Final = re.compile(r"\r\na=extmap:\S+ urn:ietf:params:rtp-hdrext:sdes:mid(?=\r|$)")
_MSID_LINES: Final = re.compile(r"\r\na=(?:ssrc:\d+ )?msid:[^\r]*")


class PublishedTrack(NamedTuple):
    """Track that a client sends, as its offer describes it."""

    kind: str
    id: str
    """Client's own id of the track, which is `cid` in its `add_track` request."""


class SendingFormat(NamedTuple):
    """Format in which the node's answer asks a client to send a media section."""

    codec: str
    """Codec to list first."""
    is_stereo: bool = False
    is_redundant: bool = False
    """Whether redundant audio (RED, RFC 2198) comes before the codec, if the client has offered RED."""


class SubscribedTrack(NamedTuple):
    """Track that a client receives, with the ids for the `a=msid` line in the node's SDP."""

    peer: str
    producer: str
    sync_group: str = ""
    """Name shared by the tracks of a participant that browsers must play in sync, or an empty string."""
    is_stereo: bool = False
    codecs: tuple[str, ...] = ()
    """Codecs in which the track may arrive."""

    @property
    def sid(self) -> str:
        return track_sid(self.producer)

    @property
    def stream(self) -> str:
        """Id of the MediaStream: the participant's sid, followed by the sync group or else the track's sid."""
        return f"{participant_sid(self.peer)}|{self.sync_group or self.sid}"


def parse_sdp(sdp: str) -> ParsedSdp:
    """Parse an SDP of a LiveKit client's connection. Raise SdpError."""
    return ParsedSdp.parse(sdp, MAX_NATIVE_SECTIONS)


def parse_resumed_sdp(sdp: str) -> ParsedSdp:
    """Parse the node's SDP as a resuming client has sent it back. Without a valid SDP, the client has no sections."""
    try:
        return parse_sdp(sdp)
    except SdpError:
        return ParsedSdp((), {}, ())


def _track_sections(sdp: ParsedSdp, directions: Collection[str] = ()) -> Iterator[tuple[str, ParsedMediaSection]]:
    """Yield each audio and video section with its mid. With `directions`, yield only sections that state one of them.

    The direction alone does not show whether a section carries a track: Pion writes `a=sendrecv` in its data section, too.
    """
    for section in sdp.media:
        if section.mid and section.kind in CODECS and (not directions or section.stated_direction in directions):
            yield section.mid, section


def _with_sections(sdp: ParsedSdp, changed: Mapping[str, ParsedMediaSection]) -> ParsedSdp:
    """Return an SDP with the sections in `changed`, by mid, or the same object if there are none."""
    return sdp.with_media(changed.get(section.mid or "", section) for section in sdp.media) if changed else sdp


def _msid(section: ParsedMediaSection) -> tuple[str, str] | None:
    """Return the stream id and the track id of a section, or None unless it has both (RFC 8830 § 2)."""
    for value in section.values("msid"):
        if len(ids := value.split()) > 1:
            return ids[0], ids[1]
    return None


# --- what the client sends ---


def sort_layers(offer: ParsedSdp) -> ParsedSdp:
    """Return an offer with the smallest simulcast layer first, as the media node expects, or the same object if that is so.

    LiveKit's Python SDK lists the largest layer first.
    """
    changed = {}
    for mid, section in _track_sections(offer, _SENDING):
        if section.has("simulcast"):
            lines = split_lines(section.body)
            if (in_order := [*map(_sort_rids, lines)]) != lines:
                changed[mid] = section.with_body(in_order)
    return _with_sections(offer, changed)


def _sort_rids(line: str) -> str:
    if not line.startswith("a=simulcast:") or (sent := SENT_RIDS.search(line)) is None:
        return line
    rids = sent[1].split(";")
    if not _LAYERS.keys() >= set(rids):
        return line
    return line[: sent.start(1)] + ";".join(sorted(rids, key=_LAYERS.__getitem__)) + line[sent.end(1) :]


def sent_tracks(offer: ParsedSdp) -> dict[str, PublishedTrack]:
    """Return the tracks that the client sends, by mid."""
    return {
        mid: PublishedTrack(section.kind, (_msid(section) or ("", ""))[1])
        for mid, section in _track_sections(offer, _SENDING)
    }


def common_codecs(offer: ParsedSdp, answer: ParsedSdp, mids: Collection[str]) -> dict[str, list[str]]:
    """Return the names of the codecs that the sending sections `mids` of an offer have in common with the answer, by mid.

    The names are in the order of the offer, in which SDKs put the codec that the application has chosen first.
    """
    if not mids:
        return {}
    answered, common = dict(_track_sections(answer)), {}
    for mid, section in _track_sections(offer, _SENDING):
        if mid in mids and mid in answered:
            names = codec_names(answered[mid].capabilities)
            common[mid] = [*dict.fromkeys(names[type] for type in codec_names(section.capabilities) if type in names)]
    return common


def request_formats(answer: ParsedSdp, formats: Mapping[str, SendingFormat]) -> ParsedSdp:
    """Return an answer that asks for `formats`, by mid. Clients send the first codec of an answer (RFC 3264 § 7)."""
    changed = {}
    for mid, section in _track_sections(answer):
        if format := formats.get(mid):
            changed[mid] = replace(section, capabilities=_with_format(section.capabilities, format))
    return _with_sections(answer, changed)


@cached_by_capabilities
def _with_format(capabilities: Capabilities, format: SendingFormat) -> Capabilities:
    capabilities = prefer_codec(capabilities, format.codec)
    if format.is_redundant:
        capabilities = prefer_codec(capabilities, "red")
    return add_parameter(capabilities, "opus", "stereo=1") if format.is_stereo else capabilities


def remove_codecs(answer: ParsedSdp, mids: Collection[str], codecs: Collection[str]) -> ParsedSdp:
    """Return an answer without `codecs` and their RTX formats in the sections `mids`. A section keeps its only usable codecs."""
    changed = {}
    for mid, section in _track_sections(answer) if codecs else ():
        names = codec_names(section.capabilities).values() if mid in mids else ()
        if any(codec in CODECS["video"] and codec not in codecs for codec in names):
            changed[mid] = replace(section, capabilities=without_codecs(section.capabilities, codecs))
    return _with_sections(answer, changed)


# --- what the client receives ---


def receiving_sections(offer: ParsedSdp) -> Counter[str]:
    """Return the number of sections on which the client wants to receive, by kind of media."""
    return Counter(section.kind for _, section in _track_sections(offer, _RECEIVING))


def hide_mid_extension(offer: ParsedSdp) -> ParsedSdp:
    """Return a client's offer in which receiving sections lack the MID header extension. Pass its answer to `echo_mid_extension`.

    No message shows when a client has applied an answer, so the first packets of a track may precede that step. For a packet
    with a MID, libwebrtc creates an unsignaled stream, and the race with the signaled stream can leave the video without a sink.
    Packets without a MID are dropped until the answer has declared their SSRC (RFC 9143 § 9.2). LiveKit's server sends no MID.
    """
    changed = {
        mid: replace(section, capabilities=_with_mid_extension(section.capabilities, ""))
        for mid, section in _track_sections(offer, ("recvonly",))
    }
    return _with_sections(offer, changed)


def echo_mid_extension(offer: ParsedSdp, answer: ParsedSdp) -> ParsedSdp:
    """Return an answer that accepts the MID header extension in each section in which the client has offered the extension.

    If a section lacks the extension, libwebrtc routes unknown SSRCs by payload type, which also creates unsignaled streams.
    """
    offered, changed = dict(_track_sections(offer)), {}
    for mid, section in _track_sections(answer):
        if mid in offered and not section.is_stopped and not _mid_extension(section.capabilities):
            line = _mid_extension(offered[mid].capabilities)
            changed[mid] = replace(section, capabilities=_with_mid_extension(section.capabilities, line))
    return _with_sections(answer, changed)


@cached_by_capabilities
def _mid_extension(capabilities: Capabilities) -> str:
    """Return the a=extmap line of the MID header extension with the preceding CR LF, or an empty string."""
    return match[0] if (match := _MID_EXTENSION.search(capabilities.text)) else ""


@cached_by_capabilities
def _with_mid_extension(capabilities: Capabilities, line: str) -> Capabilities:
    return replace(capabilities, text=line + _MID_EXTENSION.sub("", capabilities.text))


def shown_tracks(sdp: ParsedSdp) -> dict[str, str]:
    """Return the producer id of each sending media section in an SDP from the node, by mid."""
    return {mid: producer_of(ids[1]) for mid, section in _track_sections(sdp, _SENDING) if (ids := _msid(section))}


def first_tracks(sdp: ParsedSdp) -> dict[str, str]:
    """Return, by mid, the producer in each media section of the node's SDP if no other producer has used the section before.

    Browsers read a section's track id only once, so a resumed connection must know which sections were reused. The value is empty
    for a section without a track, and for a reused section, whose stream id ends with the track's sid (see
    `SubscribedTrack.stream`).
    """
    return {
        mid: producer_of(ids[1]) if (ids := _msid(section)) and not ids[0].endswith(ids[1]) else ""
        for mid, section in _track_sections(sdp)
    }


def name_tracks(sdp: ParsedSdp, tracks: Mapping[str, SubscribedTrack]) -> ParsedSdp:
    """Return the node's SDP with LiveKit's stream and track ids in `a=msid`. Sections without a track stop sending."""
    named = {mid: _name_track(section, tracks.get(mid)) for mid, section in _track_sections(sdp, _SENDING)}
    return _with_sections(sdp, named)


def _name_track(section: ParsedMediaSection, track: SubscribedTrack | None) -> ParsedMediaSection:
    body = _MSID_LINES.sub("", section.body)
    if track is None:
        direction = "inactive" if section.stated_direction == "sendonly" else "recvonly"
        body = body.replace(f"\na={section.stated_direction}", f"\na={direction}")
        return replace(section, body=body, stated_direction=direction)
    # Pion reads attributes in order, and gives each SSRC the ids of the preceding `a=msid` line.
    before, source, after = body.partition("\r\na=ssrc")
    section = replace(section, body=f"{before}\r\na=msid:{track.stream} {track.sid}{source}{after}")
    if track.is_stereo:
        return replace(section, capabilities=add_parameter(section.capabilities, "opus", "sprop-stereo=1"))
    return section


def narrow_codecs(offer: ParsedSdp, tracks: Mapping[str, SubscribedTrack]) -> ParsedSdp:
    """Return the node's offer in which only the first section of each kind lists all codecs. Pass its answer to `widen_codecs`.

    Each other section keeps the default codec and the codecs of its track.
    """
    kinds: set[str] = set()
    changed = {}
    for mid, section in _track_sections(offer):
        if section.kind in kinds:
            codecs = tracks[mid].codecs if mid in tracks else ()
            changed[mid] = replace(section, capabilities=_only_codecs(section.capabilities, codecs))
        kinds.add(section.kind)
    return _with_sections(offer, changed)


@cached_by_capabilities
def _only_codecs(capabilities: Capabilities, codecs: tuple[str, ...]) -> Capabilities:
    default = CODECS["video" if capabilities.kind == "video" else "audio"][0]
    others = {*codec_names(capabilities).values()} - {default, *codecs, "rtx"}
    narrowed = without_codecs(capabilities, others)
    return narrowed if narrowed.format_list else capabilities


def widen_codecs(answer: ParsedSdp) -> ParsedSdp:
    """Return the answer to an offer of `narrow_codecs`, with the codecs of the first section of each kind in all of that kind.

    The media node can then use any section for any track. Unusually long lists are not repeated, which bounds the result.
    """
    first: dict[str, Capabilities] = {}
    changed = {}
    for mid, section in _track_sections(answer):
        if (capabilities := first.setdefault(section.kind, section.capabilities)).is_cached:
            changed[mid] = replace(section, capabilities=capabilities)
    return _with_sections(answer, changed)


def unfit_sections(answer: ParsedSdp, tracks: Mapping[str, SubscribedTrack]) -> set[str]:
    """Return the mids of the sections that lack a codec of their track, and of the free sections that would lack it, too.

    Pion fixes the codecs of a section at its first offer, and from 4.2.28 on drops packets of other codecs.
    """
    sections = dict(_track_sections(answer))
    listed = {mid: {*codec_names(section.capabilities).values()} for mid, section in sections.items()}
    supported = {kind: {*CODECS[kind]} & set().union(*listed.values()) for kind in CODECS}
    lacking = {mid: supported[cast("Kind", section.kind)] - listed[mid] for mid, section in sections.items()}
    unfit = {mid for mid, track in tracks.items() if lacking.get(mid, set()).intersection(track.codecs)}
    needed = {codec for mid in unfit for codec in tracks[mid].codecs}
    return unfit | {mid for mid in lacking.keys() - tracks.keys() if lacking[mid] & needed}


def park_sections(offer: ParsedSdp, count: int) -> ParsedSdp:
    """Return the node's offer in which the inactive sections among the first `count` are `recvonly`.

    Pion ends a track for either direction, and answers both with `inactive`. But a section that is inactive in two offers in a
    row never receives again. A new section must stay inactive, because Pion would prepare it for sending.
    """
    inactive = _track_sections(offer.with_media(offer.media[:count]), ("inactive",))
    return _with_sections(offer, {mid: section.with_direction("recvonly") for mid, section in inactive})


def reactivate_sections(answer: ParsedSdp, unfit: Collection[str] = ()) -> ParsedSdp:
    """Return a client's answer in which the sections that `name_tracks` has made inactive receive, and the `unfit` do not."""
    inactive = _track_sections(answer, ("inactive",))
    changed = {mid: section.with_direction("recvonly") for mid, section in inactive}
    changed |= {mid: section.with_direction("inactive") for mid, section in _track_sections(answer) if mid in unfit}
    return _with_sections(answer, changed)
