"""Interface between the source of the public web pages and the two ports that serve them."""

from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import NamedTuple


class PageRequest(NamedTuple):
    """GET or HEAD request for a page, a script or the page's configuration."""

    path: str
    query: str
    headers: Mapping[str, str]
    """Headers by their usual spelling, such as Accept-Encoding."""
    is_secure: bool
    """Whether the last hop has used TLS."""
    wants_body: bool = True
    allows_reuse: bool = False
    """Whether the connection may stay open for another request."""


class PageResponse(NamedTuple):
    status: HTTPStatus
    headers: dict[str, str]
    body: bytes = b""


PageSource = Callable[[PageRequest, bool], PageResponse | None]
"""Function (request, whether the node is ready) that returns the response, or None if the request is not for a page."""
