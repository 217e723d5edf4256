"""HTTP server for health checks, metrics, the admin API with its console, and the meeting page.

Call `start` first. After this, `address` and `url` return where the server listens. `close` may be called at any time and
repeatedly. The server has no state of its own.
"""

import re
import secrets
import socket
import ssl
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import Final, cast

from aiohttp import web, web_app
from aiohttp.typedefs import Handler, Middleware

from palaver.admin.api import AdminApi
from palaver.admin.web import AdminHttpHandlers
from palaver.base.net.listening import explain_bind_error
from palaver.errors import StartError
from palaver.gateway import ClientGateway
from palaver.gateway.page_source import PageRequest
from palaver.http.connections import HttpAcceptor, HttpConnection, track_activity
from palaver.http.page_server import CONFIG_PATH, DEFAULT_HEADERS, PageConfig, PageServer
from palaver.http.pages import CONSOLE_FILES, PAGE_FILES
from palaver.http.worker_metrics import WorkerMetrics
from palaver.observe import Metric, MetricsExporter
from palaver.settings.addresses import url_host
from palaver.settings.groups import GatewaySettings, HttpSettings
from palaver.settings.tls import read_certificate, server_tls
from palaver.settings.workers import Worker

CLOSE_SECONDS = 1.0
"""Time that pending requests may take when the port closes, in seconds. Normal responses take milliseconds."""

PROBE_LAG_SECONDS: Final = 0.05
"""Lag of the event loop from which all health checks are answered at their accept, in seconds."""

_PROBE: Final = re.compile(rb"GET /(?P<path>livez|readyz) HTTP/1\.(?P<minor>[01])\r\n(?:[\w-]+:[^\r\n]*\r\n)*\r\n")

CODE_BYTES: Final = 9
"""Number of random bytes in the path of a shortened join URL. Too many to guess over a network."""


def websocket_upgrade(gateway: ClientGateway) -> Middleware:
    """Return a middleware that passes requests for the gateway's path to the gateway."""

    @web.middleware
    async def forward(request: web.Request, handler: Handler) -> web.StreamResponse:
        if not _is_gateway_request(gateway.settings.path, request):
            return await handler(request)
        transport = cast(HttpConnection, request.protocol).detach_transport()
        if transport is not None:
            gateway.handle_upgrade(transport, _request_head(request))
        return web.Response()  # nobody receives this response

    return forward


def _is_gateway_request(path: str, request: web.Request) -> bool:
    """Return whether a request is for recordings, or is an upgrade at the gateway's `path` or a query why one failed."""
    target = request.raw_path.partition("?")[0]
    return target == "/recordings" or (target == path and ("Upgrade" in request.headers or "origin" in request.query))


def _request_head(request: web.Request) -> bytes:
    """Rebuild the request line and headers of a request, for the gateway to parse."""
    version = request.version
    line = f"{request.method} {request.raw_path} HTTP/{version.major}.{version.minor}"
    fields = [name + b": " + value for name, value in request.raw_headers]
    return b"\r\n".join([line.encode("utf-8", "surrogateescape"), *fields])


class ShortLinks:
    """In-memory redirects from random short paths to join links. Anybody who knows a short path can use it."""

    ROUTE: Final = "/join/{code}"

    def __init__(self) -> None:
        self._targets: dict[str, str] = {}

    def add(self, target: str) -> str:
        """Return a new path that redirects to `target`, which is a path and may have a fragment."""
        code = secrets.token_urlsafe(CODE_BYTES)
        self._targets[code] = target
        return self.ROUTE.format(code=code)

    async def redirect(self, request: web.Request) -> web.StreamResponse:
        target = self._targets.get(request.match_info["code"])
        if target is None:
            raise web.HTTPNotFound
        return web.Response(status=303, headers={"Location": target, "Cache-Control": "no-store"})


class SidePortHttpServer:
    """Server for /livez, /readyz, /metrics and /config.json.

    With `settings.demo` also the meeting page at /, with `admin` the console at /console. Forwards WebSockets to the
    gateway. Raises SettingsError if the certificate cannot be used.
    """

    def __init__(
        self,
        *,
        settings: HttpSettings,
        ready: Callable[[], str | None],
        exporter: MetricsExporter,
        page_config: PageConfig,
        admin: AdminApi | None = None,
        remark: Callable[[], str | None] = lambda: None,
        gateway: ClientGateway | None = None,
        is_late: Callable[[], bool] = lambda: False,
        worker: Worker | None = None,
        in_cluster: bool = False,
    ) -> None:
        """Create a server without opening the port.

        `ready` returns why this node should get no new clients, or None. `page_config` receives the requested host (None if
        there was none) and returns the configuration of the page: `gateway` (WebSocket URL), `iceServers`, and `alternatives`
        (URLs of other gateways). `admin` is served only if `settings.admin_token` is set. `remark` returns a sentence that
        /readyz appends to "ok", or None. `is_late` returns whether the event loop lags. `worker` names the side ports
        whose metrics /metrics?workers=all includes. `in_cluster` lets the page connect to nodes that join later.
        """
        self._settings = settings
        self._ready = ready
        self._exporter = exporter
        self._worker_metrics = WorkerMetrics(exporter, worker)
        self._is_web_worker = worker is not None and worker.in_web_server
        self._remark = remark
        self._is_late = is_late
        self._gateway = gateway
        self._forwards_websockets = gateway is not None and settings.demo
        self._tls = server_tls("http", settings.tls_certificate, settings.tls_key)
        self.certificate = read_certificate(settings.tls_certificate)
        """Certificate of the server in PEM format; empty for plain HTTP."""
        self.short_links = ShortLinks()
        self._admin = None
        if admin and settings.admin_token:
            self._admin = AdminHttpHandlers(admin, settings.admin_token, self._address_of)
        # Fixed tables instead of a directory: no path can reach any other file.
        files = (PAGE_FILES if settings.demo else {}) | (CONSOLE_FILES if self._admin is not None else {})
        self._pages = PageServer(settings, files, page_config, gateway, in_cluster=in_cluster)
        self._runner: web.AppRunner | None = None
        self._acceptor: HttpAcceptor | None = None
        self._address: tuple[str, int] | None = None

    @property
    def address(self) -> tuple[str, int]:
        """Host and port that are actually bound. Raises RuntimeError before `start`."""
        if self._address is None:
            raise RuntimeError("the side port is not open")
        return self._address

    @property
    def url(self) -> str:
        """URL of the server without a trailing slash."""
        host, port = self.address
        scheme = "http" if self._tls is None else "https"
        return f"{scheme}://{url_host(host)}:{port}"

    def prepare(self, settings: HttpSettings) -> Callable[[], None]:
        """Read a new certificate and admin token, and return a function that applies them and cannot fail.

        New TLS handshakes then use the new certificate. TLS and the admin API cannot be turned on or off this way.
        Raises SettingsError.
        """
        new_context = server_tls("http", settings.tls_certificate, settings.tls_key)
        certificate = read_certificate(settings.tls_certificate)

        def use_new_context(connection: ssl.SSLObject, name: str | None, context: ssl.SSLContext) -> None:
            if new_context is not None:
                connection.context = new_context

        def apply() -> None:
            if self._tls is not None:
                self._tls.sni_callback = use_new_context  # called for each handshake, with or without a server name
                self.certificate = certificate
            if self._admin is not None:
                self._admin.change_token(settings.admin_token)

        return apply

    async def start(self, *, shared: bool = False, listeners: Sequence[socket.socket] = ()) -> None:
        """Bind the port and start to serve. Raises StartError.

        `shared` sets SO_REUSEPORT, for worker processes. `listeners` are sockets that already listen, and replace the port.
        """
        app = web.Application(client_max_size=4096, middlewares=[track_activity])
        app.on_response_prepare.append(_add_headers)
        if self._gateway is not None and self._forwards_websockets:
            app.middlewares.append(websocket_upgrade(self._gateway))
        self._pages.load()
        app.add_routes(self._routes())
        if self._admin is not None:
            self._admin.add_to(app)
        runner = web.AppRunner(app, handle_signals=False, shutdown_timeout=CLOSE_SECONDS)
        await runner.setup()
        assert runner.server is not None, "setup() creates the server"
        acceptor = HttpAcceptor(runner.server, self._tls, self._handshake_seconds, self._answer_probe)
        try:
            if listeners:
                self._address = acceptor.accept_from(listeners)
            else:
                self._address = await acceptor.listen(self._settings.host, self._settings.port, shared=shared)
        except OSError as error:
            await runner.cleanup()
            raise StartError(explain_bind_error("http", self._settings.host, self._settings.port, error)) from error
        self._runner, self._acceptor = runner, acceptor

    def move_to(self, listeners: Sequence[socket.socket]) -> None:
        """Add listeners whose address becomes the side port's."""
        assert self._acceptor is not None, "the side port has started"
        self._address = self._acceptor.accept_from(listeners)

    def _handshake_seconds(self) -> float:
        """Return the timeout for the TLS handshake and first request of an HTTP connection: gateway.handshake_seconds."""
        settings = GatewaySettings() if self._gateway is None else self._gateway.settings
        return settings.handshake_seconds

    async def close(self) -> None:
        runner, self._runner, self._address = self._runner, None, None
        if self._acceptor is not None:
            self._acceptor.close()
        if runner is not None:
            await runner.cleanup()
            await self._worker_metrics.close()
            # This global cache of aiohttp refers to request handlers, and would keep the closed node in memory.
            web_app._cached_build_middleware.cache_clear()

    def metrics(self) -> list[Metric]:
        refused = {} if self._admin is None else self._admin.unauthorized_requests
        help = "Requests to the admin API with a wrong token or without one."
        samples: dict[tuple[str, ...], float] = {(reason,): float(count) for reason, count in refused.items()}
        return [Metric("http_refused_admins", "counter", help, samples, ("reason",))]

    def _address_of(self, request: web.Request) -> str:
        """Return the client's IP address. X-Forwarded-For only counts in requests from gateway.trusted_proxies."""
        peer, proxies = request.remote or "", request.headers.getall("X-Forwarded-For", [])
        return peer if self._gateway is None else self._gateway.client_address(peer, proxies)

    def _routes(self) -> list[web.RouteDef]:
        routes = [
            web.get("/livez", self._livez),
            web.get("/readyz", self._readyz),
            web.get("/metrics", self._metrics),
        ]
        if self._settings.demo:
            routes.append(web.get(ShortLinks.ROUTE, self.short_links.redirect))
        return routes + [web.get(path, self._page) for path in (CONFIG_PATH, *self._pages.paths)]

    async def _livez(self, request: web.Request) -> web.StreamResponse:
        return web.Response(text="ok\n")

    async def _readyz(self, request: web.Request) -> web.StreamResponse:
        status, text = self._readiness()
        return web.Response(status=status, text=text)

    def _readiness(self) -> tuple[HTTPStatus, str]:
        reason = self._ready()
        if reason is not None:
            return HTTPStatus.SERVICE_UNAVAILABLE, f"{reason}\n"
        remark = self._remark()
        return HTTPStatus.OK, "ok\n" if remark is None else f"ok: {remark}\n"

    def _answer_probe(self, request: bytes) -> bytes | None:
        """Return the response to a health check, or None if aiohttp should answer, which can keep the connection open."""
        probe = _PROBE.fullmatch(request)
        is_last = probe is not None and (probe["minor"] == b"0" or b"\r\nconnection: close\r\n" in request.lower())
        if probe is None or not (is_last or self._is_late()):
            return None
        try:
            status, text = self._readiness() if probe["path"] == b"readyz" else (HTTPStatus.OK, "ok\n")
        except Exception:
            return None  # the route fails in the same way, and aiohttp logs the error
        body = text.encode(errors="replace")
        headers = DEFAULT_HEADERS | {
            "Content-Type": "text/plain; charset=utf-8",
            "Content-Length": str(len(body)),
            "Connection": "close",
        }
        lines = [f"HTTP/1.1 {status.value} {status.phrase}", *(f"{name}: {value}" for name, value in headers.items())]
        return "\r\n".join([*lines, "", ""]).encode() + body

    async def _metrics(self, request: web.Request) -> web.StreamResponse:
        match request.query.get("workers"):
            case None:
                body = self._exporter.export()
            case "all" if self._is_web_worker:
                raise web.HTTPBadRequest(text="workers=all needs `palaver serve`, but this node runs in a web server\n")
            case "all":
                body = await self._worker_metrics.export(self.address[0], self._tls is not None)
            case _:
                raise web.HTTPBadRequest(text="workers must be all\n")
        return web.Response(body=body, headers={"Content-Type": self._exporter.content_type})

    async def _page(self, request: web.Request) -> web.StreamResponse:
        page = self._pages.respond(PageRequest(request.path, request.query_string, request.headers, request.secure))
        return web.Response(status=page.status, headers=page.headers, body=page.body or None)


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    for name, value in DEFAULT_HEADERS.items():
        response.headers.setdefault(name, value)
    response.headers["Server"] = DEFAULT_HEADERS["Server"]  # aiohttp has already set its own name and version
