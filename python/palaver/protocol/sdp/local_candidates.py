"""Changes to the ICE candidates in a media node's SDP: addresses that are new since its start, and local ones for recorders.

Behind NAT, the announced addresses may not work for the recorders of nodes. The room's owner marks a recorder's offer with a last
line.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from palaver.base.net.host_and_port import split_address

_MARK: Final = "a=x-palaver-local\r\n"
_HIGHEST_HOST_PRIORITY: Final = 126 << 24 | 0xFFFFFF  # RFC 8445 § 5.1.2.1
_CANDIDATE_LINES: Final = re.compile(r"(?:\r\na=candidate:[^\r]*)+")
_TRANSPORTS: Final = (("udp", 126, ""), ("tcp", 90, " tcptype passive"))
"""Protocol, type preference (RFC 8445 § 5.1.2.2) and extension of the candidates for each address, as in the native engine."""


def mark_offer(sdp: str, *, is_local: bool) -> str:
    """Return an offer that `is_marked` exactly if `is_local` is set, whatever its client has written."""
    return sdp + _MARK if is_local else sdp.rstrip() if is_marked(sdp) else sdp


def is_marked(sdp: str) -> bool:
    return sdp.endswith(_MARK)


def replace_candidates(sdp: str, addresses: Sequence[tuple[str, int]]) -> str:
    """Return an SDP whose candidates are replaced by a UDP and a TCP candidate for each (host, port)."""
    lines = ""
    for protocol, preference, extension in _TRANSPORTS:
        for number, (host, port) in enumerate(addresses):
            priority = (preference << 24 | 0xFFFFFF) - (number << 8)
            lines += f"\r\na=candidate:{protocol}{number} 1 {protocol} {priority} {host} {port} typ host{extension}"
    return _CANDIDATE_LINES.sub(lines, sdp)


def add_candidates(answer: str, addresses: Iterable[str]) -> str:
    """Return an answer with a further UDP candidate for each address (`host:port`) that the answer lacks."""
    lines = ""
    for number, address in enumerate(addresses):
        host, port = split_address(address)
        if (candidate := f" {host} {port} typ host") not in answer:
            lines += f"\r\na=candidate:local{number} 1 udp {_HIGHEST_HOST_PRIORITY - (number << 8)}{candidate}"
    return answer.replace("\r\na=candidate:", f"{lines}\r\na=candidate:", 1)
