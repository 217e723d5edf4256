"""SDP offers composed of media sections, as browsers, gateways and streaming tools write them."""

import re
from collections.abc import Iterable

TRANSPORT = (
    "a=ice-ufrag:kite",
    "a=ice-pwd:a-password-of-twenty-two",
    "a=fingerprint:sha-256 " + ":".join(f"{n:02X}" for n in range(32)),
    "a=setup:actpass",
)
CODECS = {
    "opus": "111 opus/48000/2",
    "speex": "105 speex/16000",
    "PCMU": "0 PCMU/8000",
    "VP8": "96 VP8/90000",
    "VP9": "98 VP9/90000",
    "H264": "102 H264/90000",
    "AV1": "45 AV1/90000",
    "t140": "99 t140/1000",
}


def media(
    codec: str,
    *more: str,
    kind: str | None = None,
    port: int = 9,
    protocol: str = "UDP/TLS/RTP/SAVPF",
    transport: Iterable[str] = TRANSPORT,
) -> list[str]:
    """Return a media section with one codec. `more` are additional lines."""
    type, name = CODECS[codec].split()
    kind = kind or {"8000": "audio", "1000": "text", "90000": "video"}.get(name.split("/")[1], "audio")
    head = [f"m={kind} {port} {protocol} {type}", "c=IN IP4 0.0.0.0", *transport, "a=rtcp-mux"]
    return [*head, f"a=rtpmap:{type} {name}", *more]


def data_channel(port: int = 9) -> list[str]:
    head = [f"m=application {port} UDP/DTLS/SCTP webrtc-datachannel", "c=IN IP4 0.0.0.0"]
    return [*head, *TRANSPORT, "a=sctp-port:5000", "a=max-message-size:262144"]


def offer(*sections: list[str], bundle: str | None = "all", session: Iterable[str] = (), end: str = "\r\n") -> str:
    """Return an offer. Its sections get the mids 0, 1, 2 … `bundle` lists the members of the BUNDLE group; None for no group."""
    members = " ".join(map(str, range(len(sections)))) if bundle == "all" else bundle
    lines = ["v=0", "o=- 7 2 IN IP4 127.0.0.1", "s=-", "t=0 0", *session]
    lines += [f"a=group:BUNDLE {members}"] if members is not None else []
    for mid, section in enumerate(sections):
        lines += [*section, f"a=mid:{mid}"]
    return end.join([*lines, ""])


def section_summaries(sdp: str) -> list[tuple[str, bool, str, str | None]]:
    """Return kind, whether it is accepted, protocol and mid of each section."""
    found = []
    for section in sdp.split("\nm=")[1:]:
        kind, port, protocol = section.split()[:3]
        mids = re.findall(r"^a=mid:(\S+)", section, re.M)
        found.append((kind, port != "0", protocol, mids[0] if mids else None))
    return found
