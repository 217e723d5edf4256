"""Clients of WHIP and WHEP: requests with offers that encoders write, and a player that counts frames."""

import asyncio
import io
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple
from urllib.parse import urljoin

import aiohttp
from aiortc import RTCPeerConnection, RTCSessionDescription

from harness.inputs.offers import media, offer
from harness.processes.node import RunningNode
from harness.processes.process import NodeProcess
from harness.rtc.media import LOOPBACK, Sink
from palaver.rtc import peer_connection

WHIP_ENABLED = {"whip": True}
H264 = "a=fmtp:102 level-asymmetry-allowed=1;packetization-mode=1;profile-level-id=42e01f"
ENCODER = offer(media("opus", "a=sendonly"), media("H264", H264, "a=sendonly"))
PLAYER = offer(media("opus", "a=recvonly"), media("H264", H264, "a=recvonly"))
CREDENTIALS = "a=ice-ufrag:kite\r\na=ice-pwd:a-password-of-twenty-two\r\n"
"""SDP fragment with the ICE credentials of both offers."""
FRAGMENT = "application/trickle-ice-sdpfrag"

OBS = """\
v=0
o=rtc 1734925731 0 IN IP4 127.0.0.1
s=-
t=0 0
a=group:BUNDLE 0 1
a=group:LS 0 1
a=msid-semantic:WMS *
a=ice-options:ice2,trickle
a=fingerprint:sha-256 F7:EB:F3:3E:AC:D2:EA:A7:C1:EC:79:D9:B3:8A:35:DA:70:86:4F:46:D9:2D:CC:D0:BC:81:9F:67:EF:34:2E:BD
m=audio 9 UDP/TLS/RTP/SAVPF 111
c=IN IP4 0.0.0.0
a=mid:0
a=sendonly
a=ssrc:2914365061 cname:Gm0SmEjH6Z1eJOdb
a=ssrc:2914365061 msid:vK8c0UpUOKiLO3VV vK8c0UpUOKiLO3VV-audio
a=msid:vK8c0UpUOKiLO3VV vK8c0UpUOKiLO3VV-audio
a=rtcp-mux
a=rtpmap:111 opus/48000/2
a=fmtp:111 minptime=10;maxaveragebitrate=96000;stereo=1;sprop-stereo=1;useinbandfec=1
a=setup:actpass
a=ice-ufrag:NvgZ
a=ice-pwd:BPxgoTMyDmGLrMHPYcPAvl
m=video 9 UDP/TLS/RTP/SAVPF 96
c=IN IP4 0.0.0.0
a=mid:1
a=extmap:1 urn:ietf:params:rtp-hdrext:sdes:mid
a=extmap:2 urn:ietf:params:rtp-hdrext:sdes:rtp-stream-id
a=sendonly
a=rid:0 send
a=rid:1 send
a=rid:2 send
a=simulcast:send 0;1;2
a=ssrc:2914365062 cname:Gm0SmEjH6Z1eJOdb
a=ssrc:2914365062 msid:vK8c0UpUOKiLO3VV vK8c0UpUOKiLO3VV-video
a=msid:vK8c0UpUOKiLO3VV vK8c0UpUOKiLO3VV-video
a=rtcp-mux
a=rtpmap:96 H264/90000
a=rtcp-fb:96 nack
a=rtcp-fb:96 nack pli
a=rtcp-fb:96 goog-remb
a=fmtp:96 profile-level-id=42e01f;packetization-mode=1;level-asymmetry-allowed=1
a=setup:actpass
a=ice-ufrag:NvgZ
a=ice-pwd:BPxgoTMyDmGLrMHPYcPAvl
""".replace("\n", "\r\n")
"""Offer of OBS with three simulcast layers. OBS sends no candidates."""


class Reply(NamedTuple):
    status: int
    text: str
    headers: Mapping[str, str]


def endpoint_url(node: RunningNode | NodeProcess, path: str = "") -> str:
    """Return the URL of a path at the gateway's port."""
    return urljoin(node.url.replace("ws", "http", 1), path)


async def ask(
    url: str,
    method: str = "POST",
    body: str | bytes = "",
    *,
    token: str = "",
    content_type: str = "application/sdp",
    tls: ssl.SSLContext | bool = True,
    **headers: str,
) -> Reply:
    """Send a request. Underscores in the names of `headers` stand for hyphens."""
    sent = {"Content-Type": content_type} | {name.replace("_", "-"): text for name, text in headers.items()}
    if token:
        sent["Authorization"] = f"Bearer {token}"
    data = io.BytesIO(body.encode() if isinstance(body, str) else body)
    async with aiohttp.ClientSession() as http, http.request(method, url, data=data, headers=sent, ssl=tls) as reply:
        return Reply(reply.status, await reply.text(), reply.headers)


class Player:
    """Player with one audio and one video track."""

    def __init__(self, connection: RTCPeerConnection, audio: Sink, video: Sink) -> None:
        self.connection = connection
        self.audio = audio
        self.video = video

    async def wait_for_playback(self) -> None:
        """Wait for further frames of both tracks."""
        await asyncio.gather(self.audio.wait_for_frames(), self.video.wait_for_frames())


@asynccontextmanager
async def player(
    url: str, token: str = "", *, addresses: Sequence[str] = LOOPBACK, tls: ssl.SSLContext | bool = True
) -> AsyncIterator[Player]:
    """Watch by WHEP during the block."""
    connection = peer_connection(addresses=addresses)
    try:
        receivers = [connection.addTransceiver(kind, direction="recvonly").receiver for kind in ("audio", "video")]
        await connection.setLocalDescription(await connection.createOffer())
        reply = await ask(url, body=connection.localDescription.sdp, token=token, tls=tls)
        assert reply.status == 201, reply.text
        await connection.setRemoteDescription(RTCSessionDescription(reply.text, "answer"))
        yield Player(connection, *(Sink(receiver.track) for receiver in receivers))
    finally:
        await connection.close()
