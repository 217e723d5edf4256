"""URLs of STUN and TURN servers, and the binding request that reveals a socket's public address (RFC 8489)."""

import re
import socket
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from aioice.stun import Message

RETRANSMISSION_SECONDS: Final = 0.5
MAX_RESPONSE_BYTES: Final = 1_500

_URL: Final = re.compile(
    r"(?P<kind>stun|turn)(?P<tls>s?):(?:\[(?P<six>[^]]+)\]|(?P<name>[^:?]+))(?::(?P<port>[0-9]+))?(?:\?transport=(?P<transport>\w+))?",
    re.IGNORECASE,
)


class StunServer(NamedTuple):
    url: str
    is_turn: bool
    is_tls: bool
    is_tcp: bool
    host: str
    port: int


def parse_server(url: str) -> StunServer:
    """Parse a STUN or TURN URL (RFC 7064, RFC 7065) that has passed the validation of the settings."""
    match = _URL.fullmatch(url)
    assert match is not None, "palaver.settings.addresses is stricter"
    is_tls = bool(match["tls"])
    is_tcp = is_tls or (match["transport"] or "").lower() == "tcp"
    port = int(match["port"] or (5349 if is_tls else 3478))
    return StunServer(url, match["kind"].lower() == "turn", is_tls, is_tcp, match["six"] or match["name"], port)


def request_binding(server: tuple[str, int], seconds: float, source: str = "") -> Message:
    """Block until the server at this IP address and port answers a binding request. Return its success or error response.

    The request is sent from a free port of the local address `source`. Raises OSError, and TimeoutError after `seconds`.
    """
    from aioice.stun import Class, Message, Method, parse_message  # slow to import, and rarely needed

    request = Message(Method.BINDING, Class.REQUEST)
    with socket.socket(socket.AF_INET6 if ":" in server[0] else socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.bind((source, 0))
        udp.connect(server)  # filters other senders, and reports ICMP errors
        send_at = time.monotonic()
        deadline = send_at + seconds
        while (now := time.monotonic()) < deadline:
            if now >= send_at:
                udp.send(bytes(request))
                send_at = now + RETRANSMISSION_SECONDS
            udp.settimeout(min(send_at, deadline) - now)
            with suppress(TimeoutError, ValueError):  # malformed messages are discarded (RFC 8489 § 6.3)
                response = parse_message(udp.recv(MAX_RESPONSE_BYTES))
                is_response = response.message_class in (Class.RESPONSE, Class.ERROR)
                if is_response and response.transaction_id == request.transaction_id:
                    return response
    raise TimeoutError("nothing comes back")
