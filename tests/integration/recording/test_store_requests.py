"""Requests to stores that refuse or fail, through proxies and with private certificate authorities."""

import asyncio
import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from harness.services.tls import plain_authority
from palaver.protocol.object_store import S3Store
from palaver.recording.upload import UploadJob, UploadResult, run_job


@pytest.fixture(autouse=True)
def plain_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "no_proxy", "ssl_cert_file", "ssl_cert_dir", "aws_ca_bundle"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


@asynccontextmanager
async def server(
    status: int = 200, code: str = "", tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[str, list[web.BaseRequest]]]:
    """Answer all requests alike, as a store or a proxy. Yield the URL and the requests."""
    requests = []

    async def answer(request: web.BaseRequest) -> web.Response:
        requests.append(request)
        if "Expect" in request.headers:
            await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        await request.read()
        body = f"<Error><Code>{code}</Code><Message>the-access-key</Message></Error>" if code else ""
        return web.Response(status=status, text=body)

    running = RawTestServer(answer)
    await running.start_server(ssl=tls)
    try:
        yield str(running.make_url("")), requests
    finally:
        await running.close()


async def attempt(url: str, folder: Path | None = None, *, path_style: bool = True) -> UploadResult:
    """Upload a file from a folder, or probe the store without a folder."""
    store = S3Store("calls", url, "", "the-access-key", "the-secret", force_path_style=path_style)
    if folder is None:
        return await asyncio.to_thread(run_job, UploadJob(store, "", {}, probe_key="call.mp4"))
    (file := folder / "call.mp4").write_bytes(b"media")
    return await asyncio.to_thread(run_job, UploadJob(store, str(folder), {str(file): "call.mp4"}))


@pytest.mark.parametrize(
    ("status", "code", "is_refused", "message"),
    [
        (401, "Unauthorized", True, "Unauthorized (401); check s3.accessKey and s3.secret"),
        (501, "NotImplemented", True, "such as tagging"),
        pytest.param(404, "NoSuchBucket", True, "create the bucket, or correct s3.bucket", marks=pytest.mark.soak),
        pytest.param(404, "", False, "status 404; check s3.endpoint", marks=pytest.mark.soak),
        pytest.param(403, "RequestTimeTooSkewed", False, "correct the clock", marks=pytest.mark.soak),
        (503, "", False, "the store has answered status 503"),
    ],
)
async def test_refusals_are_distinguished_from_passing_errors(
    status: int, code: str, is_refused: bool, message: str
) -> None:
    async with server(status, code) as (url, _):
        result = await attempt(url)
    assert (result.is_refused, message in result.error) == (is_refused, True), result.error


async def test_upload_is_refused_by_its_http_status(tmp_path: Path) -> None:
    async with server(401) as (url, _):
        assert (await attempt(url, tmp_path)).is_refused


async def test_probe_deletes_its_object_from_a_store_that_ignores_checksums() -> None:
    async with server() as (url, requests):
        assert await attempt(url) == UploadResult()
    assert [(request.method, request.path) for request in requests] == [
        (method, "/calls/call.mp4_palaver-probe") for method in ("PUT", "DELETE")
    ]


async def test_unknown_host_name_of_a_bucket_names_path_style(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(*_: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    result = await attempt("http://store.test", path_style=False)
    assert "the name cannot be resolved" in result.error and "set s3.forcePathStyle to true" in result.error


async def test_uploads_use_the_proxy_except_for_loopback_and_networks_in_no_proxy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest, **more: resolve("127.0.0.1", *rest, **more))
    async with server() as (proxy, forwarded), server() as (store, direct):
        monkeypatch.setenv("HTTP_PROXY", proxy.replace("//", "//node:s%C3%A9same@"))
        monkeypatch.setenv("NO_PROXY", "192.0.2.0/24")
        for url in (store, store.replace("127.0.0.1", "192.0.2.7"), "http://store.test"):
            assert (await attempt(url, tmp_path)).error == ""
    assert len(direct) == 2
    assert [(request.raw_path, request.headers["Proxy-Authorization"]) for request in forwarded] == [
        ("http://store.test/calls/call.mp4", "Basic bm9kZTpzw6lzYW1l")
    ]


async def test_refused_tunnel_names_the_proxy_without_its_password(monkeypatch: pytest.MonkeyPatch) -> None:
    heads = []

    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 403 Forbidden\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as proxy:
        address = "{}:{}".format(*proxy.sockets[0].getsockname())
        monkeypatch.setenv("HTTPS_PROXY", f"http://node:sesame@{address}")
        result = await attempt("https://store.test")
    assert heads[0].startswith(b"CONNECT store.test:443 ") and b"Basic bm9kZTpzZXNhbWU=" in heads[0]
    assert f"403 Forbidden, through the proxy {address}" in result.error
    assert (result.is_refused, "sesame" in result.error) == (False, False)


@pytest.mark.parametrize(
    ("variable", "value", "host", "error"),
    [
        pytest.param("SSL_CERT_FILE", "{}/authority.pem", "127.0.0.1", "", marks=pytest.mark.soak),
        ("SSL_CERT_DIR", "{}", "127.0.0.1", ""),
        pytest.param("AWS_CA_BUNDLE", "{}/authority.pem", "127.0.0.1", "", marks=pytest.mark.soak),
        ("SSL_CERT_FILE", "", "127.0.0.1", "the certificate is not trusted"),
        pytest.param(
            "SSL_CERT_FILE", "{}/authority.pem", "other.test", "the certificate is invalid", marks=pytest.mark.soak
        ),
    ],
)
async def test_store_needs_a_certificate_that_the_system_trusts(
    variable: str, value: str, host: str, error: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority, tls = plain_authority(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert(host).configure_cert(tls)
    authority.cert_pem.write_to_path(tmp_path / "authority.pem")
    await asyncio.to_thread(subprocess.run, ["openssl", "rehash", tmp_path], check=True)
    monkeypatch.setenv(variable, value.format(tmp_path))
    async with server(tls=tls) as (url, requests):
        result = await attempt(url)
    assert error in result.error
    assert (bool(result.error), bool(requests)) == (bool(error), not error)
