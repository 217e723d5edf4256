"""Peer connection that writes Chromium's SDP and completes ICE and DTLS, at a small part of a browser's cost.

The connection sends no media and starts no SCTP association.
"""

import asyncio
import re
import secrets
import socket
import uuid
from collections import Counter
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from aioice import stun
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from OpenSSL import SSL

CHECK_SECONDS: Final = 2.5
"""Interval of Chromium's connectivity checks on a stable connection."""
_SESSION, *_CAPTURED = re.split(r"(?m)^(?=m=)", Path(__file__).with_name("chromium_offer.sdp").read_text())
"""First offer of Chromium 156: microphone, camera with three simulcast layers, received audio, received video, data."""
_SECTIONS: Final = re.compile(r"\r\n(?=m=)")
_EXTMAP: Final = re.compile(r"^a=extmap:.*\n", re.MULTILINE)
_SENDER_LINES: Final = re.compile(r"^a=(?:candidate|msid|ssrc|ssrc-group):.*\n", re.MULTILINE)
_DTLS_TYPES: Final = range(20, 64)
"""First bytes of DTLS datagrams (RFC 7983 § 7)."""


def _attribute(sdp: str, name: str) -> str:
    start = sdp.index(f"\na={name}:") + len(name) + 4
    return sdp[start : sdp.index("\r", start)]


def _with_attributes(text: str, values: dict[str, str]) -> str:
    return re.sub(rf"(?m)^a=({'|'.join(values)}):[^\r\n]*", lambda line: f"a={line[1]}:{values[line[1]]}", text)


@cache
def _short_video_section() -> str:
    section = _CAPTURED[3]
    unused = re.findall(r"(?m)^a=\w+:(\d+) (?:red/|\w+fec|.*packetization-mode=0|.*profile(?:-id)?=[1-9])", section)
    unused += re.findall(rf"(?m)^a=fmtp:(\d+) apt=(?:{'|'.join(unused)})$", section)
    media_line, _, rest = section.partition("\n")
    rest = re.sub(rf"(?m)^a=(?:rtpmap|fmtp|rtcp-fb):(?:{'|'.join(unused)}) .*\n", "", rest)
    return " ".join(word for word in media_line.split() if word not in unused) + f"\n{rest}"


@cache
def _dtls_identity() -> tuple[SSL.Context, str]:
    """Return the DTLS context of all connections, and the fingerprint of its certificate."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "WebRTC")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(1), now + timedelta(30))
    certificate = builder.sign(key, hashes.SHA256())
    context = SSL.Context(SSL.DTLS_METHOD)
    context.use_certificate(certificate)
    context.use_privatekey(key)
    context.set_tlsext_use_srtp(b"SRTP_AEAD_AES_128_GCM:SRTP_AES128_CM_SHA1_80")
    context.set_options(SSL.OP_NO_QUERY_MTU)
    return context, "sha-256 " + certificate.fingerprint(hashes.SHA256()).hex(":").upper()


class Section(NamedTuple):
    kind: str
    text: str
    """Text with the line ends of SDP."""


class ScriptedConnection:
    """Connection to a media node on 127.0.0.1. Keep `run` running in a task, which closes the connection at its end.

    Either add sections, and call `offer` and `accept_answer` in turns, or call `answer` with each offer of the node.
    """

    def __init__(self) -> None:
        self.connected = asyncio.Event()
        """Set when the DTLS handshake is complete."""
        self.receiving: set[str] = set()
        """Mids of the sections on which the node sends, according to its last SDP."""
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._socket.bind(("127.0.0.1", 0))
        self._port = self._socket.getsockname()[1]
        self.candidate = f"candidate:2011233661 1 udp 2122194687 127.0.0.1 {self._port} typ host generation 0"
        context, fingerprint = _dtls_identity()
        self._transport = {"ice-ufrag": secrets.token_hex(2), "ice-pwd": secrets.token_hex(12)}
        self._transport["fingerprint"] = fingerprint
        self._dtls = SSL.Connection(context)
        self._dtls.set_ciphertext_mtu(1200)
        self._dtls.set_connect_state()
        self._session_id, self._version = secrets.randbits(62), 1
        self._sections: list[Section] = []
        self._extensions: dict[str, set[str]] = {}
        """Lines of the header extensions that the node has accepted, by kind of media."""
        self._remote = ""
        """First SDP of the node."""
        self._has_remote = asyncio.Event()
        self._is_checked = False

    @property
    def sections(self) -> Counter[str]:
        """Number of the added audio and video sections, by kind."""
        return Counter(section.kind for section in self._sections if section.kind != "application")

    def add_track(self, kind: str) -> tuple[str, str]:
        """Add a section that sends a microphone ("audio") or a camera ("video"). Return its mid and the id of its track."""
        track, ssrc = str(uuid.uuid4()), secrets.randbelow(2**32 - 1) + 1
        text = re.sub(r"(?<=msid:- )\S+", track, _CAPTURED[kind == "video"])
        return self._add(kind, re.sub(r"(?<=a=ssrc:)\d+", str(ssrc), text)), track

    def add_receiver(self, kind: str, *, has_all_codecs: bool = True) -> None:
        """Add a receiving section. Without `has_all_codecs`, it lacks the video formats that the browser client leaves out."""
        self._add(kind, _CAPTURED[2] if kind == "audio" else _CAPTURED[3] if has_all_codecs else _short_video_section())

    def add_data_channel(self) -> None:
        self._add("application", _CAPTURED[4])

    def _add(self, kind: str, captured: str) -> str:
        mid = str(len(self._sections))
        text = _with_attributes(captured, {**self._transport, "mid": mid}).replace("\n", "\r\n")
        self._sections.append(self._without_refused_extensions(Section(kind, text)))
        return mid

    def _without_refused_extensions(self, section: Section) -> Section:
        """Return a section as Chromium writes it once any section of its kind has been answered."""
        if (accepted := self._extensions.get(section.kind)) is None:
            return section
        return section._replace(text=_EXTMAP.sub(lambda line: line[0] if line[0] in accepted else "", section.text))

    def offer(self) -> str:
        sections = [section.text for section in self._sections]
        return self._description([str(mid) for mid in range(len(sections))], sections)

    def accept_answer(self, sdp: str) -> None:
        for section in self._read_remote(sdp):
            if (kind := section[2 : section.index(" ")]) not in self._extensions:
                self._extensions[kind] = set(_EXTMAP.findall(section))
                self._sections = [*map(self._without_refused_extensions, self._sections)]

    def answer(self, offer: str) -> str:
        """Return the answer to an offer of the node. Chromium accepts all codecs and header extensions of such an offer."""
        is_first = not self._remote
        offered = self._read_remote(offer)
        text = _with_attributes(_SENDER_LINES.sub("", "".join(offered)), {**self._transport, "setup": "active"})
        sections = [f"{section}\r\n" for section in _SECTIONS.split(text.replace("a=sendonly", "a=recvonly").rstrip())]
        return self._description([_attribute(section, "mid") for section in offered], sections, is_first=is_first)

    def _description(self, mids: list[str], sections: list[str], *, is_first: bool = False) -> str:
        """Return an SDP. Except in the first one, the first section has the address of the connection."""
        self._version += 1
        session = re.sub(r"(?<=o=- )\d+ \d+", f"{self._session_id} {self._version}", _SESSION)
        session = _with_attributes(session, {"group": " ".join(["BUNDLE", *mids])}).replace("\n", "\r\n")
        first, *others = sections
        if self._remote and not is_first:
            first = first.replace(" 9 ", f" {self._port} ", 1).replace("c=IN IP4 0.0.0.0", "c=IN IP4 127.0.0.1")
            first = first.replace("a=ice-ufrag:", f"a={self.candidate}\r\na=ice-ufrag:")
        return "".join([session, first, *others])

    def _read_remote(self, sdp: str) -> list[str]:
        """Apply an SDP of the node, and return its sections."""
        sections = [f"{section}\r\n" for section in _SECTIONS.split(sdp.rstrip())[1:]]
        self.receiving = {_attribute(section, "mid") for section in sections if "\na=sendonly" in section}
        self._remote = self._remote or sdp
        self._has_remote.set()
        return sections

    async def run(self) -> None:
        """Connect as soon as the node's SDP is known, and keep the connection alive until the task is cancelled."""
        with closing(self):
            await self._has_remote.wait()
            candidate = re.search(r"(?mi)^a=candidate:\S+ 1 udp \d+ 127\.0\.0\.1 (\d+) ", self._remote)
            assert candidate is not None, "the media node has no candidate on 127.0.0.1"
            self._socket.connect(("127.0.0.1", int(candidate[1])))
            loop = asyncio.get_running_loop()
            loop.add_reader(self._socket, self._receive)
            try:
                while True:
                    self._send_check()
                    await asyncio.sleep(CHECK_SECONDS)
                    if self._is_checked and not self.connected.is_set():
                        self._dtls.DTLSv1_handle_timeout()
                        self._continue_handshake()
            finally:
                loop.remove_reader(self._socket)

    def close(self) -> None:
        self._socket.close()

    def _send_check(self) -> None:
        check = stun.Message(stun.Method.BINDING, stun.Class.REQUEST)
        check.attributes["USERNAME"] = f"{_attribute(self._remote, 'ice-ufrag')}:{self._transport['ice-ufrag']}"
        check.attributes.update({"PRIORITY": 1853759231, "ICE-CONTROLLING": self._session_id, "USE-CANDIDATE": None})
        check.add_message_integrity(_attribute(self._remote, "ice-pwd").encode())
        self._socket.send(bytes(check))

    def _receive(self) -> None:
        datagram = self._socket.recv(2048)
        if self.connected.is_set():
            return
        if datagram[0] in _DTLS_TYPES:
            self._dtls.bio_write(datagram)
        elif datagram.startswith(b"\x01\x01"):  # success response of STUN
            self._is_checked = True
        if self._is_checked:
            self._continue_handshake()

    def _continue_handshake(self) -> None:
        with suppress(SSL.WantReadError):
            self._dtls.do_handshake()
            self.connected.set()
        with suppress(SSL.WantReadError):  # nothing to send
            self._socket.send(self._dtls.bio_read(2048))
