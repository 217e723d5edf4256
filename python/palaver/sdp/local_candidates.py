"""ICE candidates with a media node's own addresses, for the recorders of nodes. Behind NAT, the announced ones may not work.

The room's owner marks a recorder's offer with a last line, which a media node of an earlier release ignores.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

_MARK: Final = "a=x-palaver-local\r\n"
_HIGHEST_HOST_PRIORITY: Final = 126 << 24 | 0xFFFFFF  # RFC 8445 § 5.1.2.1


def mark_offer(sdp: str, *, is_local: bool) -> str:
    """Return an offer that `is_marked` exactly if `is_local` is set, whatever its client has written."""
    return sdp + _MARK if is_local else sdp.rstrip() if is_marked(sdp) else sdp


def is_marked(sdp: str) -> bool:
    return sdp.endswith(_MARK)


def add_candidates(answer: str, addresses: Iterable[str]) -> str:
    """Return an answer with a further UDP candidate for each address (`host:port`) that the answer lacks."""
    lines = ""
    for number, address in enumerate(addresses):
        host, _, port = address.rpartition(":")
        if (candidate := f" {host.strip('[]')} {port} typ host") not in answer:
            lines += f"\r\na=candidate:local{number} 1 udp {_HIGHEST_HOST_PRIORITY - (number << 8)}{candidate}"
    return answer.replace("\r\na=candidate:", f"{lines}\r\na=candidate:", 1)
