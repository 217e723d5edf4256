"""HTTP client for the requests of a node: webhooks, join authorization and key sets. aiohttp is imported on first use."""

import asyncio
import socket
import ssl
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from palaver.base.forks import parent_only
from palaver.base.net.outgoing import (
    Proxy,
    RequestFailed,
    default_trust,
    explain_failure,
    proxy_for,
    split_credentials,
    through,
)

if TYPE_CHECKING:
    import aiohttp


class HttpResponse(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes
    proxy: Proxy | None

    @property
    def status_text(self) -> str:
        """Status for a message, with the proxy, which may have sent the response itself."""
        return f"status {self.status}{through(self.proxy)}"


class HttpClient:
    """Pool of HTTP connections that follows the rules of `palaver.base.net.outgoing`. Call `close` at the end.

    The client follows no redirects and keeps no cookies.
    """

    def __init__(self, max_connections: int = 1) -> None:
        self._max_connections = max_connections
        self._session: aiohttp.ClientSession | None = None
        self._trust: ssl.SSLContext | None = None

    async def request(
        self, url: str, headers: Mapping[str, str], body: bytes | None = None, *, seconds: float, max_bytes: int = 0
    ) -> HttpResponse:
        """Send a POST request with `body`, or a GET request without one. Raise RequestFailed if no response arrives.

        Credentials in the URL replace the header Authorization. Reading stops as soon as the response's body exceeds
        `max_bytes`; with 0, the body is not read.
        """
        import aiohttp

        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(
                    limit=self._max_connections, socket_factory=lambda address: parent_only(socket.socket(*address[:3]))
                ),
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(),
            )
        proxy = None
        try:
            url, authorization = split_credentials(url)
            proxy = proxy_for(url)
            headers = {**headers, "Authorization": authorization} if authorization else headers
            # The proxy's credentials belong to the CONNECT request if there is one. Inside the tunnel, the server would get them.
            is_tunnel, proxy_headers = url.lower().startswith("https:"), proxy.headers if proxy else {}
            if is_tunnel and self._trust is None:
                self._trust = default_trust()
            async with (
                asyncio.timeout(seconds),
                self._session.request(
                    "GET" if body is None else "POST",
                    url,
                    data=body,
                    headers=headers if is_tunnel else {**headers, **proxy_headers},
                    proxy=proxy.url if proxy else None,
                    proxy_headers=proxy_headers if is_tunnel else None,
                    allow_redirects=False,
                    ssl=self._trust or True,
                ) as response,
            ):
                content = bytearray()
                while max_bytes and len(content) <= max_bytes and (chunk := await response.content.readany()):
                    content += chunk
                return HttpResponse(response.status, response.headers, bytes(content), proxy)
        except aiohttp.ClientHttpProxyError as error:
            raise RequestFailed(f"status {error.status} for CONNECT{through(proxy)}") from None
        except (aiohttp.ClientError, OSError, ValueError) as error:  # includes TimeoutError
            raise RequestFailed(explain_failure(error, proxy)) from None

    async def close(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            await session.close()
