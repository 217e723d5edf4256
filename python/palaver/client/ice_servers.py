"""Choice among a room's ICE servers for aiortc, which uses one STUN URL and one TURN URL, and waits for both before it offers."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from palaver.rtc import IceServer

Route = Literal["direct", "peer", "relayed"]
"""Kind of connection: to a media node, to another participant, or to a media node that could not be reached directly."""

_BUILT_IN_USER: Final = re.compile(r"\d+:[0-9a-f]{8}(?:@[^:]+)?:[0-9a-f]{24}:[0-9a-f]{24}")
"""Pattern of a user name for a node's built-in TURN server."""


def is_built_in(server: Mapping[str, Any]) -> bool:
    return _BUILT_IN_USER.fullmatch(server.get("username") or "") is not None


def choose_ice_servers(offered: Sequence[Mapping[str, Any]], route: Route) -> list[IceServer]:
    """Return the external servers, and what a connection needs of the built-in one."""
    servers = []
    for server in offered:
        urls = server["urls"]
        if is_built_in(server):
            if route == "direct":
                continue
            urls = [url for url in urls if "[" not in url]  # aiortc rejects IPv6 addresses
            if route == "relayed":  # TLS passes more firewalls
                urls.sort(key=lambda url: not url.startswith("turns:"))
            else:  # unlike browsers, aiortc learns no public address from a TURN server
                urls += [f"stun:{url[5:].partition('?')[0]}" for url in urls if url.startswith("turn:")]
        servers.append(IceServer(urls, server.get("username"), server.get("credential")))
    return servers
