"""Order in which a client tries the URLs of nodes."""

import re
import time
from collections.abc import Collection, Iterable
from urllib.parse import quote

from palaver.client.errors import ConnectionLost
from palaver.protocol.close_codes import CloseCode

MAX_URLS = 8
"""Maximum number of node URLs accepted from one redirect or announcement."""
MAX_ROOM_LENGTH = 128
"""Maximum length of a room's name, in characters. A longer name must fail in the join, with a clear error, not in the URL."""
NODES_BEFORE_SILENT = 3
"""Number of other nodes that are tried before a silent one. That node may be the only one that the client can reach."""
MAX_FORMER = 2
"""Number of URLs that are kept after the cluster has stopped listing them. Three silent ones would slow the search down."""
FORMER_SECONDS = 3600.0
"""Time for which such a URL is kept, in seconds. Another machine may get the address."""
_URL_PARTS = re.compile(r"(wss?://)?([^/?#]*@)?([^?#]*)\??([^#]*)")
"""Pattern of the parts of a WebSocket URL: scheme, user information, host and path, query."""


def redirect_urls(reason: str, home: str) -> list[str]:
    """Return the node URLs in the reason of a WebSocket close with code 4001 (redirect), best first.

    If the original URL `home` is encrypted, unencrypted URLs are ignored, so that no node can make the client reveal its token.
    """
    return _allowed_urls(reason.split(" "), home)


def with_room_hint(url: str, room: str | None, *, spreads: bool = False) -> str:
    """Return the URL with `?room=`, by which load balancers and workers pass the socket to the room's owner.

    With `spreads`, ask load balancers for any node instead, as a member of an audience does.
    A URL that already has this parameter stays as it is, so an empty value keeps the room's name out of the logs of proxies.
    """
    if not room or len(room) > MAX_ROOM_LENGTH or re.search(r"[?&]room=|#", url):
        return url
    name = quote(room, safe="!()*", errors="replace")  # as in browsers, because nginx and Caddy hash the escaped name
    return f"{url}{'&' if '?' in url else '?'}room={name}{'&spread=1' if spreads else ''}"


def _allowed_urls(urls: Iterable[str], home: str) -> list[str]:
    schemes = ("wss://",) if home.startswith("wss://") else ("ws://", "wss://")
    return [_inherit(url, home) for url in urls if url.startswith(schemes)][:MAX_URLS]


def _inherit(url: str, home: str) -> str:
    """Add the user information and the query of `home` to a node's URL, because applications log in by them. Its own win."""
    _, home_user, _, home_query = _URL_PARTS.findall(home)[0]
    scheme, user, place, query = _URL_PARTS.findall(url)[0]
    names = {pair.partition("=")[0] for pair in query.split("&")}
    pairs = [query, *(pair for pair in home_query.split("&") if pair.partition("=")[0] not in names)]
    query = "&".join(filter(None, pairs))
    return f"{scheme}{user or home_user}{place}{'?' if query else ''}{query}"


class NodeSelector:
    """Order of URLs for reconnecting. `home` is the URL given to `connect`. Call `lost`, then `next` before each attempt.

    If a node shuts down and names others, these come first, then home, then the node itself. After any other loss, the
    node with the session comes first, then home. Other known nodes of the cluster come last, in the order in which the node has
    shuffled them for this client, and then former nodes, which may have returned. A silent node comes after some others. A round
    ends when `untried` is empty; then the next one begins.
    """

    def __init__(self, home: str) -> None:
        """Start with `home`, the URL given to `connect`. An http:// or https:// URL is converted to ws:// or wss://."""
        home = re.sub(r"^\w+:", lambda scheme: scheme[0].lower().replace("http", "ws"), home)
        self.home = self.current = home
        self.untried: list[str] = []
        """Node URLs not yet tried in the current round of reconnection attempts."""
        self._candidates = [home]
        self._cluster = [home]
        """URLs of the node that has the session, and of the other nodes that it has announced."""
        self._former: list[tuple[str, float]] = []
        """URLs that have left `_cluster`, newest first, with the monotonic times at which they expire."""

    def set_cluster_urls(self, nodes: Iterable[str]) -> None:
        """Store the URLs of nodes that could continue the session, announced by the current node."""
        former = [*dict.fromkeys(self._cluster, time.monotonic() + FORMER_SECONDS).items(), *self._former]
        self._cluster = [self.current, *_allowed_urls(nodes, self.home)]
        self._former = [entry for entry in former if entry[0] not in (self.home, *self._cluster)][:MAX_FORMER]

    def lost(self, error: ConnectionLost, *, is_silent: bool = False) -> None:
        """Order the node URLs for reconnecting after a lost connection. Nodes that `error` names in a redirect come first."""
        redirects = redirect_urls(error.reason, self.home) if error.code == CloseCode.SHUTDOWN else []
        order = [*redirects, self.home, self.current] if redirects else [self.current, self.home]
        former = [url for url, expires_at in self._former if expires_at > time.monotonic()]
        self._candidates = list(dict.fromkeys([*order, *self._cluster, *former]))
        if is_silent:
            self._candidates.insert(NODES_BEFORE_SILENT, self._candidates.pop(0))
        self.untried = []

    def sent(self, error: ConnectionLost) -> bool:
        """Follow a redirect (close code 4001 with URLs) that arrives before the join. Return False for any other error."""
        if error.code != CloseCode.SHUTDOWN or not redirect_urls(error.reason, self.home):
            return False
        self.lost(error)
        return True

    def begin_round(self, pending: Collection[str] = ()) -> None:
        """Begin a round of all URLs except those in `pending`."""
        self.untried = [url for url in self._candidates if url not in pending]

    def next(self) -> str:
        """Select the URL for the next attempt and return it."""
        if not self.untried:
            self.begin_round()
        self.current = self.untried.pop(0)
        return self.current

    def refused(self, reason: str = "") -> bool:
        """Exclude the current URL after a permanent refusal, and return whether another URL is left to try.

        The other nodes of the same cluster are excluded, too, unless `reason` is a missing login, which may work only at home.
        """
        excluded = {self.current}
        if self.current in self._cluster and (reason != "unauthenticated" or self.current == self.home):
            excluded.update(self._cluster, dict(self._former))
        others = [url for url in self._candidates if url not in excluded]
        if self.current not in self._candidates or not others:
            return False
        self._candidates = others
        self.untried = [url for url in self.untried if url not in excluded]
        return True
