"""SDP offers and ICE candidates like those of browsers."""

import re
from collections.abc import Iterator
from typing import Final

_SESSION: Final = """v=0
o=- 4611731400430051336 2 IN IP4 127.0.0.1
s=-
t=0 0
a=group:BUNDLE 0 1
a=extmap-allow-mixed
a=msid-semantic: WMS 6e2d6c1e-9a5b-4f0e-8f25-3f1f0b9c1d77
m=audio 9 UDP/TLS/RTP/SAVPF 111 63 9
c=IN IP4 0.0.0.0
a=rtcp:9 IN IP4 0.0.0.0
a=ice-ufrag:Wn4k
a=ice-pwd:qkVrLbnHcXbKrXbYpJ5fWq6B
a=ice-options:trickle
a=fingerprint:sha-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08
a=setup:actpass
a=mid:0
a=extmap:1 urn:ietf:params:rtp-hdrext:ssrc-audio-level
a=extmap:2 http://www.webrtc.org/experiments/rtp-hdrext/abs-send-time
a=sendrecv
a=msid:6e2d6c1e-9a5b-4f0e-8f25-3f1f0b9c1d77 2a1b
a=rtcp-mux
a=rtcp-rsize
a=rtpmap:111 opus/48000/2
a=rtcp-fb:111 transport-cc
a=fmtp:111 minptime=10;useinbandfec=1
a=rtpmap:63 red/48000/2
a=fmtp:63 111/111
a=rtpmap:9 G722/8000
a=ssrc:1399694169 cname:NzPzKhDZbEvbmkrX
a=ssrc:1399694169 msid:6e2d6c1e-9a5b-4f0e-8f25-3f1f0b9c1d77 2a1b
m=video 9 UDP/TLS/RTP/SAVPF 96 97 102
c=IN IP4 0.0.0.0
a=rtcp:9 IN IP4 0.0.0.0
a=ice-ufrag:Wn4k
a=ice-pwd:qkVrLbnHcXbKrXbYpJ5fWq6B
a=ice-options:trickle
a=setup:actpass
a=mid:1
a=extmap:2 http://www.webrtc.org/experiments/rtp-hdrext/abs-send-time
a=sendrecv
a=msid:6e2d6c1e-9a5b-4f0e-8f25-3f1f0b9c1d77 7c9e
a=rtcp-mux
a=rtcp-rsize
a=rtpmap:96 VP8/90000
a=rtcp-fb:96 goog-remb
a=rtcp-fb:96 transport-cc
a=rtcp-fb:96 ccm fir
a=rtcp-fb:96 nack
a=rtcp-fb:96 nack pli
a=rtpmap:97 rtx/90000
a=fmtp:97 apt=96
a=rtpmap:102 H264/90000
a=rtcp-fb:102 goog-remb
a=rtcp-fb:102 nack
a=fmtp:102 packetization-mode=1
a=ssrc-group:FID 1216 3409
a=ssrc:1216 cname:NzPzKhDZbEvbmkrX
a=ssrc:1216 msid:6e2d6c1e-9a5b-4f0e-8f25-3f1f0b9c1d77 7c9e
a=ssrc:3409 cname:NzPzKhDZbEvbmkrX
a=ssrc:3409 msid:6e2d6c1e-9a5b-4f0e-8f25-3f1f0b9c1d77 7c9e
"""
_EXTENSIONS: Final = (
    "a=extmap:2 http://www.webrtc.org/experiments/rtp-hdrext/abs-send-time",
    "a=extmap:3 http://www.ietf.org/id/draft-holmer-rmcat-transport-wide-cc-extensions-01",
    "a=extmap:4 urn:ietf:params:rtp-hdrext:sdes:mid",
)
_AUDIO_CODECS: Final = [
    "a=rtpmap:120 opus/48000/2",
    "a=rtcp-fb:120 transport-cc",
    "a=fmtp:120 minptime=10;useinbandfec=1",
    "a=rtpmap:63 red/48000/2",
    "a=fmtp:63 120/120",
    "a=rtpmap:9 G722/8000",
    "a=rtpmap:0 PCMU/8000",
    "a=rtpmap:8 PCMA/8000",
]
_VIDEO_FORMATS: Final = (
    ("VP8", ""),
    *(
        ("H264", f"level-asymmetry-allowed=1;packetization-mode={mode};profile-level-id={profile}")
        for profile in ("42001f", "42e01f", "4d001f", "64001f")
        for mode in (1, 0)
    ),
    ("AV1", "level-idx=5;profile=0;tier=0"),
    ("VP9", "profile-id=0"),
    ("VP9", "profile-id=2"),
)
LINES: Final = 65
"""Number of lines in a generated offer of at least 2,048 bytes. Smaller offers have fewer lines."""


def offer(size: int) -> str:
    """Return an offer of exactly `size` bytes (at least 512), with CRLF line ends."""
    lines = _SESSION.splitlines()
    last = "a=x-load:"
    while sum(len(line) + 2 for line in lines) + len(last) + 2 > size:
        lines.pop()
    filler = LINES - 1 - len(lines)
    rest = size - sum(len(line) + 2 for line in lines)
    # Short lines provide the required number of lines. The last line fills the remaining space.
    while filler > 0 and rest - len(line := f"a=x-h:{filler}") - 2 >= len(last) + 2:
        lines.append(line)
        rest -= len(line) + 2
        filler -= 1
    lines.append(last + "x" * (rest - len(last) - 2))
    return "\r\n".join(lines) + "\r\n"


def candidate(size: int) -> str:
    """Return a candidate line of exactly `size` bytes."""
    line = "candidate:842163049 1 udp 1677729535 203.0.113.7 46154 typ srflx raddr 10.0.17.1 rport 46154 generation 0"
    line += " ufrag Wn4k network-cost 999"
    return line[:size].ljust(size, "0")


def browser_description(direction: str, people: int = 1, setup: str = "actpass") -> str:
    """Return a description like Chromium's, which a media node accepts, with audio and video for each of `people`."""
    mids = range(2 * people)
    lines = [*_SESSION.splitlines()[:4], f"a=group:BUNDLE {' '.join(map(str, mids))}", "a=msid-semantic: WMS"]
    transport = [line for line in _SESSION.splitlines() if line.startswith(("c=", "a=ice-", "a=fingerprint"))]
    for mid in mids:
        kind, codecs = ("video", [*_video_codecs()]) if mid % 2 else ("audio", _AUDIO_CODECS)
        payload_types = re.findall(r"a=rtpmap:(\d+)", " ".join(codecs))
        lines += [f"m={kind} 9 UDP/TLS/RTP/SAVPF {' '.join(payload_types)}", *dict.fromkeys(transport)]
        lines += [f"a=setup:{setup}", f"a=mid:{mid}", *_EXTENSIONS, f"a={direction}", "a=rtcp-mux", *codecs]
        if direction != "recvonly":
            lines += [f"a=msid:- track-{mid}", f"a=ssrc:{1000 + mid} cname:NzPzKhDZbEvbmkrX"]
    return "\r\n".join(lines) + "\r\n"


def _video_codecs() -> Iterator[str]:
    for index, (name, parameters) in enumerate(_VIDEO_FORMATS):
        payload_type = 96 + 2 * index
        yield f"a=rtpmap:{payload_type} {name}/90000"
        for feedback in "goog-remb", "transport-cc", "ccm fir", "nack", "nack pli":
            yield f"a=rtcp-fb:{payload_type} {feedback}"
        if parameters:
            yield f"a=fmtp:{payload_type} {parameters}"
        yield f"a=rtpmap:{payload_type + 1} rtx/90000"
        yield f"a=fmtp:{payload_type + 1} apt={payload_type}"
