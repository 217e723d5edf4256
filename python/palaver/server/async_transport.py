"""HTTP requests to the admin API on asyncio's streams, with the rules and errors of `Transport`."""

import asyncio
import io
import ssl
from collections.abc import Mapping
from http.client import HTTPException, HTTPResponse, LineTooLong
from typing import Any, Final
from urllib.error import URLError
from urllib.parse import SplitResult

from palaver.base.net.outgoing import Proxy, RequestFailed, default_trust, explain_failure, port_of, proxy_for, through
from palaver.server.transport import MAX_REQUESTS, PROXY_STATUSES, as_os_error, redirect_target, split_url

_STATUS_LINE_START: Final = b"HTTP/"


class AsyncTransport:
    """Sender of HTTP requests, each on its own connection, so that there is nothing to close and any event loop will do."""

    def __init__(self, timeout: float, trust: ssl.SSLContext | None) -> None:
        self._timeout = timeout
        self._trust = trust

    async def send(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> tuple[int, bytes]:
        """Return the status and the body of the response. Raise OSError if no complete response arrives."""
        for _ in range(MAX_REQUESTS):
            parts, proxy = split_url(url), proxy_for(url)
            try:
                async with asyncio.timeout(self._timeout):
                    response, content = await self._exchange(method, parts, headers, body, proxy)
            except HTTPException as error:
                raise _explain(as_os_error(error), proxy) from None
            except OSError as error:
                raise _explain(error, proxy) from error
            if proxy is not None and response.status in PROXY_STATUSES:
                raise RequestFailed(f"status {response.status}{through(proxy)}")
            if not (url := redirect_target(method, url, response.status, response.headers["Location"])):
                break
        return response.status, content

    async def _exchange(
        self, method: str, url: SplitResult, headers: Mapping[str, str], body: bytes | None, proxy: Proxy | None
    ) -> tuple[HTTPResponse, bytes]:
        is_secure, authority = url.scheme == "https", url.netloc.encode("idna").decode()
        trust = (self._trust or await asyncio.to_thread(default_trust)) if is_secure else None  # may read files
        target = f"{url.path or '/'}{'?' if url.query else ''}{url.query}"
        headers = {"Host": authority, "Connection": "close", "Accept-Encoding": "identity", **headers}
        if body is not None or method in ("POST", "PUT", "PATCH"):
            headers["Content-Length"] = str(len(body or b""))
        if proxy is not None and not is_secure:
            target, headers = f"http://{authority}{target}", headers | proxy.headers
        request = _encode_head(method, target, headers) + (body or b"")

        host, port = (url.hostname, port_of(url)) if proxy is None else (proxy.host, proxy.port)
        reader, writer = await asyncio.open_connection(host, port)
        try:
            if is_secure and proxy is not None:
                await _open_tunnel(reader, writer, authority if url.port else f"{authority}:443", proxy)
            if trust is not None:
                await writer.start_tls(trust, server_hostname=url.hostname)
            writer.write(request)
            return await _read_response(reader, method)
        finally:
            writer.transport.abort()  # close() would wait for the server's end of TLS


def _explain(error: OSError, proxy: Proxy | None) -> OSError:
    """Return an error with the cause in `reason`, as urllib does, or with the cause and the proxy in its message."""
    if proxy is not None:
        return RequestFailed(explain_failure(error, proxy))
    if isinstance(error, TimeoutError):
        return URLError(TimeoutError("timed out"))
    if isinstance(error, ConnectionError) and error.errno:  # asyncio's message has the address instead of the cause
        return URLError(OSError(error.errno, explain_failure(error, None)))
    return URLError(error if error.args else RequestFailed(explain_failure(error, None)))


def _encode_head(method: str, target: str, headers: Mapping[str, str]) -> bytes:
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    if any("\r" in line or "\n" in line for line in lines):
        raise ValueError("the method or a header of the request contains a line break")
    return "\r\n".join([*lines, "", ""]).encode("latin-1")


async def _open_tunnel(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, address: str, proxy: Proxy) -> None:
    """Ask the proxy for a connection to `address` (CONNECT, RFC 9110 § 9.3.6)."""
    writer.write(_encode_head("CONNECT", address, {"Host": address, **proxy.headers}))
    response = _parse(await _read_head(reader), "CONNECT")
    if response.status != 200:
        raise RequestFailed(f"Tunnel connection failed: {response.status} {response.reason}")


async def _read_response(reader: asyncio.StreamReader, method: str) -> tuple[HTTPResponse, bytes]:
    """Return the parsed response and its body. A body without a length ends with the connection, as the request demands."""
    head = await _read_head(reader)
    length = _parse(head, method).length
    try:
        rest = await (reader.read() if length is None else reader.readexactly(length))
    except asyncio.IncompleteReadError as error:
        rest = error.partial
    response = _parse(head + rest, method)
    return response, response.read()


async def _read_head(reader: asyncio.StreamReader) -> bytes:
    """Return the status line and the headers, or what has arrived instead of them."""
    start = b""
    try:
        start = await reader.readexactly(len(_STATUS_LINE_START))
        return start + await reader.readuntil(b"\r\n\r\n") if start == _STATUS_LINE_START else start
    except asyncio.IncompleteReadError as error:
        return start + error.partial
    except asyncio.LimitOverrunError:
        raise LineTooLong("headers") from None


def _parse(received: bytes, method: str) -> HTTPResponse:
    """Parse the head of a response with the parser that `Transport` uses. Raise HTTPException."""
    connection: Any = _ReceivedBytes(received)
    response = HTTPResponse(connection, method=method)
    response.begin()
    return response


class _ReceivedBytes(io.BytesIO):
    """Substitute for the socket from which an HTTPResponse reads."""

    def makefile(self, mode: str) -> io.BytesIO:
        return self
