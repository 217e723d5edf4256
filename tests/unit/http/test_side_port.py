import asyncio
import re
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.resources import files

import aiohttp
import pytest

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.errors import StartError
from palaver.http import SidePortHttpServer
from palaver.http.pages import CONSOLE_FILES, PAGE_FILES, load_page, security_headers
from palaver.observe import MetricsExporter, counters
from palaver.settings.groups import HttpSettings

GATEWAY = "ws://127.0.0.1:7880/v1"


class Node:
    """What the side port asks of a node."""

    def __init__(self) -> None:
        self.reason: str | None = None

    def ready(self) -> str | None:
        return self.reason


@asynccontextmanager
async def side_port(
    demo: bool = True, node: Node | None = None, gateway: str = GATEWAY
) -> AsyncIterator[aiohttp.ClientSession]:
    exporter = MetricsExporter({"gateway": lambda: counters("gateway", {"frames": 5})})
    port = SidePortHttpServer(
        settings=HttpSettings(port=0, demo=demo),
        ready=(node or Node()).ready,
        exporter=exporter,
        page_config=lambda asked: {
            "gateway": gateway or f"ws://{asked}:7880/v1",
            "iceServers": [],
            "alternatives": ["wss://b.example/v1"],
        },
    )
    await port.start()
    try:
        async with aiohttp.ClientSession(port.url) as session:
            yield session
    finally:
        await port.close()


async def test_livez_endpoint_returns_200_even_while_the_node_drains() -> None:
    node = Node()
    node.reason = "draining"
    async with side_port(node=node) as http, http.get("/livez") as answer:
        assert (answer.status, await answer.text()) == (200, "ok\n")


async def test_readyz_says_why_a_node_is_not_ready_and_recovers() -> None:
    node = Node()
    async with side_port(node=node) as http:
        async with http.get("/readyz") as answer:
            assert answer.status == 200
        node.reason = "This node is draining."
        async with http.get("/readyz") as answer:
            assert (answer.status, await answer.text()) == (503, "This node is draining.\n")
        node.reason = None
        async with http.get("/readyz") as answer:
            assert answer.status == 200


async def test_metrics_endpoint_serves_the_prometheus_text_format() -> None:
    async with side_port() as http, http.get("/metrics") as answer:
        assert answer.headers["Content-Type"].startswith("text/plain; version=0.0.4")
        assert "palaver_gateway_frames_total 5.0" in await answer.text()


async def test_meeting_page_uses_relative_urls_so_a_proxy_can_add_a_prefix() -> None:
    async with side_port() as http:
        for path in ("/", "/demo.js"):
            async with http.get(path) as answer:
                text = await answer.text()
            assert 'src="/' not in text and 'href="/' not in text and 'fetch("/' not in text


async def test_meeting_page_config_lists_the_gateway_url_and_its_alternatives() -> None:
    async with side_port() as http, http.get("/config.json") as answer:
        assert answer.content_type == "application/json"
        assert await answer.json() == {"gateway": GATEWAY, "iceServers": [], "alternatives": ["wss://b.example/v1"]}


@pytest.mark.parametrize(
    ("header", "asked"),
    [
        ("calls.example:7881", "calls.example"),
        ("192.0.2.7", "192.0.2.7"),
        ("[2001:db8::7]:7881", "[2001:db8::7]"),
        ("a; script-src *", None),
        ("a/b", None),
        ("", None),
    ],
)
async def test_meeting_page_config_uses_the_host_header_for_the_gateway_url(header: str, asked: str | None) -> None:
    async with side_port(gateway="") as http, http.get("/config.json", headers={"Host": header}) as answer:
        assert (await answer.json())["gateway"] == f"ws://{asked}:7880/v1"


def test_every_static_file_of_the_meeting_page_and_admin_console_has_an_http_route() -> None:
    served = {name for name, _ in (PAGE_FILES | CONSOLE_FILES).values()}
    assert {each.name for each in (files("palaver.http") / "static").iterdir()} == served


async def test_meeting_page_files_are_served_with_their_content_type_and_nosniff() -> None:
    async with side_port() as http:
        for path, (_, content_type) in PAGE_FILES.items():
            async with http.get(path) as answer:
                assert (answer.status, answer.headers["Content-Type"]) == (200, content_type), path
                assert answer.headers["X-Content-Type-Options"] == "nosniff", path
                assert answer.headers["Cache-Control"] == "no-cache", path
                assert answer.headers["Referrer-Policy"] == "no-referrer", path
                assert await answer.read(), path


async def test_unchanged_static_file_gets_304_with_the_same_headers() -> None:
    def lasting(answer: aiohttp.ClientResponse) -> dict[str, str]:
        headers = {name.lower(): value for name, value in answer.headers.items()}
        return {name: headers[name] for name in headers.keys() - {"content-encoding", "content-length", "date"}}

    async with side_port() as http:
        for path in PAGE_FILES:
            async with http.get(path) as answer:
                whole = lasting(answer)
            for known in (whole["etag"], f"W/{whole['etag']}", f'"other", {whole["etag"]}', "*"):
                async with http.get(path, headers={"If-None-Match": known}) as answer:
                    assert (answer.status, await answer.read()) == (304, b""), path
                    assert lasting(answer) == whole, path


async def test_changed_content_security_policy_invalidates_the_etag() -> None:
    async with side_port(gateway="") as http:
        async with http.get("/", headers={"Host": "a.example"}) as answer:
            known = answer.headers["ETag"]
        async with http.get("/", headers={"Host": "b.example", "If-None-Match": known}) as answer:
            assert answer.status == 200
            assert "ws://b.example:7880" in answer.headers["Content-Security-Policy"]


async def test_static_script_is_cached_as_immutable_only_under_its_current_version_url() -> None:
    async with side_port() as http:
        async with http.get("/") as answer:
            (script,) = re.findall(r'src="(demo-bundle\.js\?\w+)"', await answer.text())
        for address, lasts in ((script, True), ("demo-bundle.js", False), ("demo-bundle.js?0123", False)):
            async with http.get(f"/{address}") as answer:
                assert ("immutable" in answer.headers["Cache-Control"]) is lasts


@pytest.mark.parametrize(
    ("header", "is_compressed"),
    [
        ("gzip, deflate, br", True),
        ("br;q=1.0, GZIP;q=0.8", True),
        ("*", True),
        ("identity", False),
        ("gzip;q=0", False),
        ("gzip; q=0.000, *", False),
        ("", False),
    ],
)
async def test_static_file_is_compressed_if_the_client_accepts_gzip(header: str, is_compressed: bool) -> None:
    async with side_port() as http, http.get("/palaver.js", headers={"Accept-Encoding": header}) as answer:
        assert (answer.headers.get("Content-Encoding") == "gzip") is is_compressed
        assert "Accept-Encoding" in answer.headers["Vary"]
        plain = load_page("/palaver.js").body
        assert (int(answer.headers["Content-Length"]) < len(plain) / 2) is is_compressed
        assert await answer.read() == plain


@pytest.mark.parametrize(
    ("header", "texts"),
    [
        ("de-AT,de;q=0.9,en;q=0.8", "de"),
        ("nl,FR;q=0.9,en;q=0.8", "fr"),
        ("en-GB,de;q=0.9", None),
        ("../x, *;q=0.5", None),
        ("", None),
    ],
)
async def test_meeting_page_preloads_the_translation_for_accept_language(header: str, texts: str | None) -> None:
    async with side_port() as http, http.get("/", headers={"Accept-Language": header}) as answer:
        found = re.findall(r'<link rel="modulepreload" href="demo-words-(\w+)\.js">', await answer.text())
        assert found == ([] if texts is None else [texts])
        assert "Accept-Language" in answer.headers["Vary"]


async def test_meeting_page_content_security_policy_allows_the_gateway_and_no_inline_scripts() -> None:
    async with side_port() as http, http.get("/") as answer:
        rules = answer.headers["Content-Security-Policy"].split("; ")
        assert "connect-src 'self' ws://127.0.0.1:7880 http://127.0.0.1:7880 wss://b.example https://b.example" in rules
        assert "script-src 'self'" in rules
        assert "default-src 'none'" in rules


@pytest.mark.parametrize(
    "gateway", ["", "http://a/", "ws://a; script-src *", "ws://a b/", "javascript:alert(1)", "ws://*", "ws://[::1]/"]
)
def test_malformed_gateway_url_does_not_widen_the_content_security_policy(gateway: str) -> None:
    assert "connect-src 'self';" in security_headers([gateway])["Content-Security-Policy"]


@pytest.mark.parametrize("gateway", ["wss://call.example/v1", "ws://192.0.2.7:7880/v1"])
def test_content_security_policy_allows_gateway_names_and_addresses(gateway: str) -> None:
    assert gateway.removesuffix("/v1") in security_headers([gateway])["Content-Security-Policy"]


async def test_meeting_page_files_get_404_when_the_demo_setting_is_off() -> None:
    async with side_port(demo=False) as http:
        for path in PAGE_FILES:
            async with http.get(path) as answer:
                assert answer.status == 404


@pytest.mark.parametrize("path", ["/nothing", "/static", "/static/", "/livez/", "/index.html", "/%00"])
async def test_http_server_answers_an_unknown_path_with_404_and_its_security_headers(path: str) -> None:
    async with side_port() as http, http.get(path) as answer:
        assert answer.status == 404
        assert answer.headers["X-Content-Type-Options"] == "nosniff"
        assert "aiohttp" not in answer.headers["Server"]


@pytest.mark.parametrize("path", ["/../pages.py", "/..%2fpages.py", "/%2e%2e/pages.py", "/static/../../side_port.py"])
async def test_http_server_answers_path_traversal_with_404(path: str) -> None:
    async with side_port() as http:
        host, port = http._base_url.host, http._base_url.port  # type: ignore[union-attr]
        reader, writer = await asyncio.open_connection(host, port)  # a client library would tidy the path
        writer.write(f"GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n".encode())
        reply = await asyncio.wait_for(reader.read(), TIMEOUT_SECONDS)
        writer.close()
        assert reply.startswith(b"HTTP/1.1 404 ")


@pytest.mark.parametrize("path", ["/livez", "/metrics", "/", "/palaver.js"])
async def test_http_server_answers_head_like_get_without_a_body(path: str) -> None:
    as_it_is = {"Accept-Encoding": "identity"}
    async with side_port() as http:
        async with http.get(path, headers=as_it_is) as answer:
            length = len(await answer.read())
        async with http.head(path, headers=as_it_is) as answer:
            assert (answer.status, await answer.read()) == (200, b"")
            if path != "/metrics":
                assert answer.headers["Content-Length"] == str(length)


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "OPTIONS"])
async def test_health_endpoint_answers_unsupported_http_methods_with_405_and_an_allow_header(method: str) -> None:
    async with side_port() as http, http.request(method, "/livez") as answer:
        assert answer.status == 405
        assert answer.headers["Allow"] == "GET,HEAD"


async def test_http_server_port_in_use_raises_start_error_and_allows_a_retry() -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        number = other.getsockname()[1]
        port = SidePortHttpServer(
            settings=HttpSettings(port=number), ready=lambda: None, exporter=MetricsExporter({}), page_config=dict
        )
        with pytest.raises(StartError, match=rf"127\.0\.0\.1:{number}: the port is taken; .*http\.port"):
            await port.start()
        await port.close()
    await port.start()  # the same object can try again
    assert port.address == ("127.0.0.1", number)
    await port.close()


async def test_http_server_fails_to_start_on_an_address_of_another_machine() -> None:
    port = SidePortHttpServer(
        settings=HttpSettings(host="192.0.2.1", port=0),
        ready=lambda: None,
        exporter=MetricsExporter({}),
        page_config=dict,
    )
    with pytest.raises(StartError, match=r"http\.host"):
        await port.start()


async def test_http_server_close_may_be_called_twice_and_before_start() -> None:
    port = SidePortHttpServer(
        settings=HttpSettings(port=0), ready=lambda: None, exporter=MetricsExporter({}), page_config=dict
    )
    await port.close()
    await port.start()
    await port.close()
    await port.close()
    with pytest.raises(RuntimeError):
        _ = port.address


async def test_http_server_close_does_not_wait_for_idle_connections(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.http.side_port.CLOSE_SECONDS", 3600.0)
    port = SidePortHttpServer(
        settings=HttpSettings(port=0), ready=lambda: None, exporter=MetricsExporter({}), page_config=dict
    )
    await port.start()
    reader, writer = await asyncio.open_connection(*port.address)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await port.close()
        assert await reader.read() == b""
    writer.close()
