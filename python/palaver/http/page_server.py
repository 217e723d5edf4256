"""Responses for the meeting page, its configuration and the client's scripts, which the gateway and the side port share."""

from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from palaver.gateway import ClientGateway
from palaver.gateway.handshake import split_list
from palaver.gateway.page_source import PageRequest, PageResponse
from palaver.gateway.public_url import page_headers, requested_origin
from palaver.http.pages import (
    PAGE_FILES,
    SCRIPT_FILES,
    StaticFile,
    accepts_gzip,
    compress,
    console_security_headers,
    etag_with,
    gateway_url_for,
    load_page,
    requested_host,
    security_headers,
    translation_for,
    with_preload,
)
from palaver.settings.groups import HttpSettings

CONFIG_PATH: Final = "/config.json"

DEFAULT_HEADERS = {
    "Cache-Control": "no-cache",
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
    "Referrer-Policy": "no-referrer",
    "Server": "palaver",
    "X-Content-Type-Options": "nosniff",
}

IMMUTABLE = "public, max-age=31536000, immutable"
"""Cache-Control value for a file whose URL contains its version."""

PageConfig = Callable[[str | None], Mapping[str, Any]]
"""Function that receives the requested host (None if there was none) and returns the configuration of the meeting page."""


class PageServer:
    """Source of the static files and of /config.json for one port.

    `files` are the paths that the port serves. All files are read together, so that an upgrade on disk cannot mix two releases.
    `is_gateway_port` says that the port is that of `gateway`. The page then connects to the address that it came from.
    `in_cluster` says that the page may have to connect to nodes that are not known yet.
    """

    def __init__(
        self,
        settings: HttpSettings,
        files: Mapping[str, object],
        page_config: PageConfig,
        gateway: ClientGateway | None,
        is_gateway_port: bool = False,
        in_cluster: bool = False,
    ) -> None:
        self._frames = settings.frames
        self._in_cluster = in_cluster
        self.paths = files.keys()
        self._page_config = page_config
        self._gateway, self._is_gateway_port = gateway, is_gateway_port
        self._forwards_websockets = gateway is not None and settings.demo and not is_gateway_port
        self._files: dict[str, StaticFile] = {}

    def load(self) -> None:
        """Read the files, unless they have been read already."""
        self._files = self._files or {path: load_page(path) for path in self.paths}

    def respond(self, request: PageRequest) -> PageResponse:
        """Return the response to a request for CONFIG_PATH or one of `paths`."""
        if request.path == CONFIG_PATH:
            body = msgspec.json.encode(self._config_for(request))
            return PageResponse(HTTPStatus.OK, DEFAULT_HEADERS | {"Content-Type": "application/json"}, body)
        self.load()
        file = self._files[request.path]
        headers = DEFAULT_HEADERS | {"Content-Type": file.content_type, "Vary": "Accept-Encoding"}
        if request.path == "/console":
            headers |= console_security_headers()
        elif request.path == "/":
            config = self._config_for(request)
            gateways = [config["gateway"], *config.get("alternatives", ())]
            headers |= security_headers(gateways, self._frames, self._in_cluster)
            headers["Vary"] = "Accept-Encoding, Accept-Language"
            if texts := translation_for(request.headers.get("Accept-Language", "")):
                file = with_preload(file, texts)
        elif request.path in SCRIPT_FILES:
            headers["Access-Control-Allow-Origin"] = "*"  # the client library may be used by any page
        is_compressed = accepts_gzip(request.headers.get("Accept-Encoding", ""))
        encoding = {"Content-Encoding": "gzip"} if is_compressed else {}
        headers["ETag"] = etag_with(file, headers | encoding)
        if request.query == file.version:
            headers["Cache-Control"] = IMMUTABLE
        known = {etag.removeprefix("W/") for etag in split_list(request.headers.get("If-None-Match"))}
        if known & {"*", headers["ETag"]}:
            # A 304 must have the headers of the 200, because browsers replace their stored headers.
            return PageResponse(HTTPStatus.NOT_MODIFIED, headers)
        return PageResponse(HTTPStatus.OK, headers | encoding, compress(file.body) if is_compressed else file.body)

    def _config_for(self, request: PageRequest) -> dict[str, Any]:
        """Return the configuration for the address at which the browser sees the page, which a proxy or NAT may have changed."""
        public_url = "" if self._gateway is None else self._gateway.settings.url
        headers = page_headers(request.headers, public_url, is_from_page=request.path == CONFIG_PATH)
        is_secure, host = requested_origin(headers, request.is_secure)
        config = dict(self._page_config(requested_host(host)))
        url = config["gateway"]
        if self._is_gateway_port and requested_host(host):
            url = f"{'wss' if is_secure else 'ws'}://{host}{urlsplit(url).path}"
        if is_secure:
            config["alternatives"] = [other for other in config.get("alternatives", ()) if other.startswith("wss:")]
        return config | {"gateway": gateway_url_for(url, headers, is_secure, self._forwards_websockets, public_url)}


class GatewayPages:
    """PageSource of the gateway: the client's scripts, and with `settings.demo` the meeting page and its configuration."""

    def __init__(
        self, settings: HttpSettings, page_config: PageConfig, gateway: ClientGateway, in_cluster: bool = False
    ) -> None:
        self._gateway = gateway
        self._has_page = settings.demo
        files = PAGE_FILES if settings.demo else SCRIPT_FILES
        self._server = PageServer(settings, files, page_config, gateway, is_gateway_port=True, in_cluster=in_cluster)
        if settings.demo:
            self._server.load()

    def respond(self, request: PageRequest, is_ready: bool) -> PageResponse | None:
        path = request.path
        if path == "/":
            is_for_page = self._has_page and "text/html" in request.headers.get("Accept", "").lower()
            return self._respond_with_page(request, is_ready) if is_for_page else None
        if path in self._server.paths or (path == CONFIG_PATH and self._has_page):
            return self._server.respond(request)
        if path != self._gateway.settings.path and "origin=" not in request.query:
            # Browsers and crawlers ask every website for icons and robots.txt, which is no refused handshake.
            headers = DEFAULT_HEADERS | {
                "Content-Type": "text/plain; charset=utf-8",
                "Access-Control-Allow-Origin": "*",
            }
            return PageResponse(HTTPStatus.NOT_FOUND, headers, b"not found\n")
        return None

    def _respond_with_page(self, request: PageRequest, is_ready: bool) -> PageResponse:
        """Return the meeting page with the status of the health probe, because some health checks accept HTML, too.

        Browsers show a page with status 503 like any other, and the page then connects to another node.
        """
        if not is_ready:
            request = request._replace(headers={**request.headers, "If-None-Match": ""})
        status, headers, body = self._server.respond(request)
        headers["Vary"] += ", Accept"
        if is_ready:
            return PageResponse(status, headers, body)
        return PageResponse(HTTPStatus.SERVICE_UNAVAILABLE, headers | {"Cache-Control": "no-store"}, body)
