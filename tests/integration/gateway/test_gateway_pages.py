"""The meeting page and the client's scripts at the gateway's port."""

import asyncio
import gzip
import json
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import aiohttp
import pytest
import trustme

from harness.clients.raw_client import connected_client
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.services.tls import certificate, trusting
from harness.suite.waiting import wait_until
from palaver.http.page_server import GatewayPages
from palaver.http.pages import CONSOLE_FILES, PAGE_FILES, SCRIPT_FILES, load_page
from palaver.settings.groups import HttpSettings
from unit.gateway.raw_websocket import Answer, ask, on_uvloop, serving

ADMIN = "a token for the admin API, of 32 bytes"
NO_MEDIA = {"embedded": False}
HTML = "Accept: text/html,*/*;q=0.8"
CLOSE = "Connection: close"
BUNDLE = "/demo-bundle.js"


def get(target, *headers, method="GET", host="localhost", version="1.1"):
    return "\r\n".join([f"{method} {target} HTTP/{version}", f"Host: {host}", *headers, "", ""]).encode()


async def read_response(reader):
    answer = Answer(await reader.readuntil(b"\r\n\r\n"))
    answer.body = await reader.readexactly(int(answer.headers["content-length"]))
    return answer


class Clock:
    now = 0.0

    def __call__(self):
        return self.now

    def advance(self, gateway, seconds):
        for _ in range(seconds):
            self.now += 1
            gateway.table.tick()


@asynccontextmanager
async def serving_pages(clock=None, *, demo=True, **settings) -> AsyncIterator:
    async with serving(clock=clock or Clock(), **settings) as gateway:
        config = {"gateway": "ws://10.0.0.11:7880/v1"}
        gateway.table.pages = GatewayPages(HttpSettings(demo=demo), lambda host: config, gateway).respond
        yield gateway


async def request_without_reading(gateway, trust=None):
    """Request the largest script from a socket with a small window, and return the socket once the response has begun."""

    def connect():
        client = socket.socket()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1200)
        client.connect(gateway.address)
        client = trust.wrap_socket(client, server_hostname="127.0.0.1") if trust else client
        client.sendall(get(BUNDLE))
        assert client.recv(5) == b"HTTP/"
        return client

    return await asyncio.to_thread(connect)


def read_body(client):
    data, size = b"HTTP/", len(load_page(BUNDLE).body)
    with client, suppress(ConnectionError, ssl.SSLError):
        while len(data.partition(b"\r\n\r\n")[2]) < size and (piece := client.recv(65536)):
            data += piece
    return Answer(data).body


async def test_gateway_and_side_port_send_the_same_files_and_headers(tmp_path):
    authority = trustme.CA()
    trust = trusting(authority)
    gateway = {"origins": (), **certificate(tmp_path, authority)}
    async with (
        running_node(http={"demo": True, "frames": ("https://app.example",)}, gateway=gateway, media=NO_MEDIA) as node,
        aiohttp.ClientSession(headers={"Accept": "text/html", "Accept-Language": "de"}) as http,
    ):
        site = f"https://127.0.0.1:{node.node.gateway.address[1]}"
        for path in (*PAGE_FILES, "/config.json", f"{BUNDLE}?{load_page(BUNDLE).version}"):
            async with http.get(site + path, ssl=trust) as public, http.get(node.http + path) as private:
                assert (public.status, await public.read()) == (200, await private.read()), path
                for name in private.headers.keys() - {"Date", "Vary"}:
                    assert public.headers[name] == private.headers[name], (path, name)
        async with http.get(f"{site}/config.json", ssl=trust) as response:
            url = (await response.json())["gateway"]
        async with connected_client(url, origin=site, ssl=trust) as anna:
            await anna.call("join", room="garden", token=node.token("anna"))


@pytest.mark.soak
async def test_page_from_any_port_of_the_workers_may_connect_to_every_worker(tmp_path):
    with serving_process(tmp_path, "", "--workers", "2", "--set", "http.demo=true") as node:
        for url in (node.url, *(worker["ownGateway"] for worker in node.where["workers"])):
            site = url.replace("ws", "http").removesuffix("/v1")
            async with aiohttp.request("GET", f"{site}/config.json") as response:
                config = await response.json()
            assert config["gateway"] == url
            assert len(config["alternatives"]) >= 2
            for gateway in (url, *config["alternatives"]):
                async with connected_client(gateway, origin=site) as anna:
                    await anna.call("join", room="garden", token=node.token("anna"))


async def test_gateway_serves_no_private_route_of_the_side_port():
    async with running_node(http={"demo": True, "admin_token": ADMIN}, media=NO_MEDIA) as node:
        gateway, side_port = node.node.gateway, node.node.side_port
        routes = {(route.method, route.resource.canonical) for route in side_port._runner.app.router.routes()}
        routes.add(("GET", side_port.short_links.add("/#token=secret")))
        private = {(method, path) for method, path in routes if path not in (*PAGE_FILES, "/config.json")}
        assert {"/metrics", "/v1/rooms", "/console"} <= {path for _, path in private}
        spellings = ("/{}", "/.{}", "/palaver.js/..{}", "/%2e%2e{}", "{}?/palaver.js", "{};.js", "http://localhost{}")
        private |= {
            ("GET", form.format(path)) for form in spellings for path in ("/metrics", "/v1/node", "/console.js")
        }
        private |= {("GET", path) for path in ("/%6detrics", "/console.html", "/../pages.py", "/static/console.js")}
        for method, path in private:
            request = get(path, HTML, CLOSE, f"Authorization: Bearer {ADMIN}", method=method)
            assert (await ask(gateway, request)).status in (400, 404, 405), (method, path)
            pipelined = await ask(gateway, get("/icon.svg") + request)
            assert pipelined.body == load_page("/icon.svg").body
            reader, writer = await asyncio.open_connection(*gateway.address)
            writer.write(get("/icon.svg"))
            assert "connection" not in (await read_response(reader)).headers
            writer.write(request)
            assert Answer(await reader.read()).status in (400, 404, 405), (method, path)
            writer.close()
        config = json.loads((await ask(gateway, get("/config.json", CLOSE))).body)
        assert config.keys() == {"gateway", "records", "iceServers", "alternatives"}


@on_uvloop
async def test_gateway_without_the_meeting_page_serves_only_the_scripts():
    async with serving_pages(demo=False) as gateway:
        for path in {*PAGE_FILES, *CONSOLE_FILES, "/config.json"} - {"/"}:
            answer = await ask(gateway, get(path, CLOSE))
            assert answer.status == (200 if path in SCRIPT_FILES else 404), path
            assert answer.headers["access-control-allow-origin"] == "*"
        assert (await ask(gateway, get("/", HTML))).body == b"ok\n"


@on_uvloop
async def test_root_is_the_health_probe_unless_html_is_accepted_and_has_its_status_during_a_drain():
    async with serving_pages() as gateway:
        for probe in (get("/"), get("/", "Accept: */*"), b"GET / HTTP/1.0\r\n\r\n"):
            assert (await ask(gateway, probe)).body == b"ok\n"
        page = await ask(gateway, get("/", HTML, CLOSE))
        assert (page.status, page.body) == (200, load_page("/").body)
        assert "Accept" in page.headers["vary"].split(", ")
        gateway.set_draining(True)
        assert (await ask(gateway, get("/"))).status == 503
        drained = await ask(gateway, get("/", HTML, f"If-None-Match: {page.headers['etag']}"))
        assert (drained.status, drained.body) == (503, page.body)
        assert (await ask(gateway, get(BUNDLE))).body == load_page(BUNDLE).body


@on_uvloop
async def test_gateway_answers_head_conditional_and_http_1_0_requests():
    async with serving_pages() as gateway:
        gzipped = "Accept-Encoding: gzip"
        whole = await ask(gateway, get(BUNDLE, gzipped, version="1.0"))
        assert gzip.decompress(whole.body) == load_page(BUNDLE).body
        head = await ask(gateway, get(BUNDLE, gzipped, CLOSE, method="HEAD"))
        assert (head.headers, head.body) == (whole.headers, b"")
        known = await ask(gateway, get(BUNDLE, gzipped, CLOSE, f'If-None-Match: "old", W/{whole.headers["etag"]}'))
        assert (known.status, known.body) == (304, b"")
        offers_http_2 = await ask(gateway, get(BUNDLE, "Connection: Upgrade", "Upgrade: h2c"))
        assert offers_http_2.status == 200


@pytest.mark.parametrize(
    ("host", "headers", "url"),
    [
        ("192.0.2.7:8080", (), "ws://192.0.2.7:8080/v1"),
        ("[2001:db8::7]:8080", (), "ws://[2001:db8::7]:8080/v1"),
        ("call.example.org", (), "wss://call.example.org/v1"),
        ("other.example.org", ("X-Forwarded-Proto: https",), "wss://other.example.org/v1"),
        ("10.0.0.11:7880", ("X-Forwarded-Proto: https", "X-Forwarded-Host: a.example:8443"), "wss://a.example:8443/v1"),
        ("127.0.0.1:7880", ("Referer: https://call.example.org/",), "wss://call.example.org/v1"),
        ("a.example", ("Referer: https://a.example:8443/?x",), "wss://a.example:8443/v1"),
        ("call.example.org", ("Referer: https://www.example.org/meet/",), "wss://call.example.org/v1"),
        ("192.0.2.7:8080", ("Referer: about:blank",), "ws://192.0.2.7:8080/v1"),
        ("192.0.2.7:8080", ("Referer: http://[;/",), "ws://10.0.0.11:7880/v1"),
        ("a;script-src", (), "ws://10.0.0.11:7880/v1"),
    ],
)
@on_uvloop
async def test_page_connects_to_the_host_and_port_that_it_came_from(host, headers, url):
    async with serving_pages(url="wss://call.example.org/v1") as gateway:
        assert json.loads((await ask(gateway, get("/config.json", CLOSE, *headers, host=host))).body)["gateway"] == url


@on_uvloop
async def test_requests_of_browsers_and_crawlers_are_not_refused_handshakes():
    clock = Clock()
    async with serving_pages(clock) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        for path, status in (("/robots.txt", 404), ("/icon.svg", 200), ("/favicon.ico", 404)):
            writer.write(get(path))
            assert (await read_response(reader)).status == status
            clock.advance(gateway, 2)
        assert await reader.read() == b"", "reuse does not extend the handshake deadline"
        writer.close()
        assert not gateway.counters.refused
        assert not gateway.table.refusal_log.recent_warnings()
        assert (await ask(gateway, get("/v1?origin=http://localhost"))).status == 426
        assert (await ask(gateway, get("/v2?origin=http://localhost"))).status == 404
        assert gateway.table.refusal_log.recent_warnings()


@pytest.mark.parametrize("tls", ["none", "rustls", "python"])
@on_uvloop
async def test_slow_reader_gets_a_large_script_long_after_the_handshake_deadline(tls, tmp_path, monkeypatch):
    authority, clock = trustme.CA(), Clock()
    if tls == "python":
        monkeypatch.setenv("SSLKEYLOGFILE", str(tmp_path / "keys.log"))
    async with serving_pages(clock, **({} if tls == "none" else certificate(tmp_path, authority))) as gateway:
        client = await request_without_reading(gateway, None if tls == "none" else trusting(authority))
        (pending,) = gateway.table.half_open
        assert pending._transfer._unsent, "the script is not copied into buffers"
        clock.advance(gateway, 100)
        assert await asyncio.to_thread(read_body, client) == load_page(BUNDLE).body
        await wait_until(lambda: not gateway.table.half_open)


@on_uvloop
async def test_client_that_never_reads_is_closed_and_gives_way_to_handshakes():
    clock = Clock()
    async with serving_pages(clock, max_half_open=4) as gateway:
        clients = [await request_without_reading(gateway) for _ in range(4)]
        assert (await ask(gateway, get(BUNDLE))).status == 0
        clock.advance(gateway, 6)
        await wait_until(lambda: len(gateway.table.half_open) <= 2)
        clients.append(await request_without_reading(gateway))
        clock.advance(gateway, 300)
        await wait_until(lambda: not gateway.table.half_open)
        clients.append(await request_without_reading(gateway))
    assert not gateway.table.half_open
    for client in clients:
        assert len(read_body(client)) < len(load_page(BUNDLE).body)
