"""Advice for operators about failed handshakes: one sentence for the log for each kind of failure."""

import ssl
from typing import Final

_PROXY_UNKNOWN: Final = "if the address belongs to a proxy of yours, add it to gateway.trusted_proxies"

FORWARD_UPGRADE_HEADERS: Final = (
    "a proxy removed Upgrade or Connection from a request: configure the proxy to forward both (nginx: "
    'proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade")'
)
PROXY_PROTOCOL: Final = (
    "a proxy sends the PROXY protocol, which is not supported: configure the proxy to send X-Forwarded-For, and "
    "add its address to gateway.trusted_proxies"
)
OLD_WEBSOCKET_VERSION: Final = "a client uses a WebSocket version older than RFC 6455 (version 13): update the client"
CLIENTS_DURING_DRAIN: Final = (
    "this node drains, but new clients still arrive: configure the load balancer to check /readyz"
)
NODE_FULL: Final = "this node is full: add nodes, or raise gateway.max_connections"
NO_FILE_DESCRIPTORS: Final = (
    "this node has no file descriptors left for clients: raise its hard limit (systemd: LimitNOFILE, Docker: "
    "--ulimit nofile)"
)
ADDRESS_LIMIT_REACHED: Final = f"one address has reached gateway.max_connections_per_address; {_PROXY_UNKNOWN}"
TOO_MANY_HALF_OPEN: Final = (
    "too many sockets have not finished their handshake (gateway.max_half_open, and for one address "
    f"gateway.max_half_open_per_address); {_PROXY_UNKNOWN}"
)
NO_CLIENT_ADDRESS: Final = (
    "the proxy is in gateway.trusted_proxies, but sends no X-Forwarded-For with the address of a client (nginx: "
    "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for)"
)
LONG_TOKEN: Final = (
    "the message contains the token and has more than %d bytes (gateway.max_message_bytes_before_auth); raise the "
    "setting if your issuer creates large tokens, for example with many roles"
)
TURN_DISABLED: Final = (
    "a client speaks STUN or TURN at the gateway's port, but this node has no TURN server: set turn.enabled"
)
SLOW_REQUEST: Final = "a request was not complete within gateway.handshake_seconds"

_PROXY_SIGNATURE: Final = b"\r\n\r\n\0\r\nQUIT\n"
"""First bytes of version 2 of the PROXY protocol."""
_TLS_HANDSHAKE: Final = 0x16
"""First byte that a TLS client sends (RFC 8446 § 5.1)."""


def advice_for_first_bytes(data: bytes | bytearray) -> str:
    """Return advice about a client whose first bytes are not HTTP."""
    if data[0] == _TLS_HANDSHAKE:
        return (
            "a client uses TLS (wss://), but this port does not: set gateway.tls_certificate, or terminate TLS in a "
            "proxy"
        )
    return PROXY_PROTOCOL if _PROXY_SIGNATURE.startswith(data[:12]) else "a client sent data that are not HTTP"


def advice_for_tls_error(error: BaseException) -> str:
    """Return advice about a failed TLS handshake, or an empty string if the client has only disconnected."""
    if not isinstance(error, ssl.SSLError) or not error.reason:
        return ""
    if error.reason == "HTTP_REQUEST":
        return "a client uses ws://, but this port requires TLS: the URL must begin with wss://"
    if "CERTIFICATE" in error.reason or "UNKNOWN_CA" in error.reason:
        return (
            "a client does not trust the certificate: gateway.tls_certificate must contain the whole chain, for "
            f"the name that clients use ({error.reason})"
        )
    return f"a TLS handshake failed ({error.reason})"
