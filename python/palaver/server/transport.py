"""Blocking HTTP requests to the admin API, through the proxy that the environment names."""

import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPException
from typing import Any, Final
from urllib.error import HTTPError
from urllib.parse import SplitResult, urljoin, urlsplit
from urllib.request import BaseHandler, HTTPRedirectHandler, HTTPSHandler, ProxyHandler, Request, build_opener

from palaver.base.net.outgoing import Proxy, RequestFailed, default_trust, explain_failure, port_of, proxy_for, through

PROXY_STATUSES: Final = (407, 502)
"""HTTP statuses with which proxies report that a request has not reached its server."""
MAX_SECONDS: Final = 2**31 // 1000
"""Longest timeout that sockets accept on every platform, in seconds: 24 days."""
MAX_REQUESTS: Final = 11
"""Maximum number of requests in a chain of redirects, as in urllib."""
_REDIRECT_STATUSES: Final = (301, 302, 303, 307, 308)


class Transport:
    """Sender of HTTP requests, each on its own connection. `AsyncTransport` follows the same rules."""

    def __init__(self, timeout: float, trust: ssl.SSLContext | None) -> None:
        self._timeout = timeout
        self._trust = trust

    def send(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> tuple[int, bytes]:
        """Return the status and the body of the response. Raise OSError if no complete response arrives."""
        for _ in range(MAX_REQUESTS):
            split_url(url)
            request = Request(url, body, dict(headers), method=method)
            try:
                try:
                    response = _open(request, self._timeout, self._trust, _NoRedirectHandler())
                except HTTPError as error:
                    response = error
                with response:
                    status, content = response.status, response.read()
            except HTTPException as error:
                raise as_os_error(error) from None
            if not (url := redirect_target(method, url, status, response.headers["Location"])):
                break
        return status, content


def split_url(url: str) -> SplitResult:
    """Return the parts of a URL. Raise RequestFailed if no request can be sent to it."""
    with suppress(ValueError):
        parts = urlsplit(url)
        has_server = (parts.hostname or "").encode("idna") and port_of(parts) and "@" not in parts.netloc
        is_encoded = (parts.path + parts.query).isascii() and not re.search(r"[\x00-\x20\x7f]", url)
        if parts.scheme in ("http", "https") and has_server and is_encoded:
            return parts
    raise RequestFailed("the URL must be http[s]://host[:port], and its path must be percent-encoded")


def redirect_target(method: str, url: str, status: int, location: str | None) -> str:
    """Return the URL at which to repeat a request, or "" if the response is final.

    Only GET follows redirects. urllib would repeat a POST as a GET, whose success would hide that nothing has changed.
    """
    return urljoin(url, location) if method == "GET" and status in _REDIRECT_STATUSES and location else ""


def as_os_error(error: HTTPException) -> OSError:
    """Return the error for a response that is cut off or is not HTTP."""
    if isinstance(error, OSError):
        return error
    return RequestFailed(f"the response is incomplete or is not HTTP ({type(error).__name__})")


def side_port(url: str) -> str:
    """Return the base URL of a node's HTTP port: `url` without a trailing slash or `/v1`."""
    return url.rstrip("/").removesuffix("/v1")


def reach(request: Request, timeout: float, trust: ssl.SSLContext | None = None) -> Any:
    """Open a URL like `urlopen`, through the proxy that the environment names for it. This machine is reached directly."""
    return _open(request, timeout, trust)


def _open(request: Request, timeout: float, trust: ssl.SSLContext | None, *handlers: BaseHandler) -> Any:
    proxies = _EnvironmentProxyHandler()
    trust = trust or default_trust()  # urllib would load the authorities for each request, even for http://
    try:
        return build_opener(proxies, HTTPSHandler(context=trust), *handlers).open(
            request, timeout=min(timeout, MAX_SECONDS)
        )
    except OSError as error:
        if proxies.proxy is None or (isinstance(error, HTTPError) and error.code not in PROXY_STATUSES):
            raise
        if not isinstance(error, HTTPError):
            raise RequestFailed(explain_failure(error, proxies.proxy)) from error
        with error:
            raise RequestFailed(f"status {error.code}{through(proxies.proxy)}") from None


class _EnvironmentProxyHandler(ProxyHandler):
    """Replacement for urllib's choice of a proxy, which knows neither loopback nor networks in NO_PROXY."""

    def __init__(self) -> None:
        super().__init__({})
        self.proxy: Proxy | None = None

    def http_open(self, request: Request) -> None:
        self.proxy = proxy_for(request.full_url)
        if self.proxy is not None:
            request.set_proxy(self.proxy.address, "http")
            for name, value in self.proxy.headers.items():
                request.add_unredirected_header(name, value)

    https_open = http_open


class _NoRedirectHandler(HTTPRedirectHandler):
    def redirect_request(self, *args: object, **kwargs: object) -> None:
        return None
