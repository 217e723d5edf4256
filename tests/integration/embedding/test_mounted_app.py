"""A node at the port of a web server: routes, limits, backpressure and the end of the server."""

import asyncio
import os
import socket
import subprocess
import sys
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from pathlib import Path

import aiohttp
import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Mount
from starlette.testclient import TestClient

from harness.apps.embedding import NO_MEDIA
from harness.apps.mounted import cookie, login_app, site, web_server
from harness.clients.raw_client import connected_client
from harness.networks.ports import free_port
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.app import App
from palaver.client import connect
from palaver.errors import SettingsError
from palaver.gateway import asgi


@asynccontextmanager
async def mounted(settings=None, app=None, **options):
    """Yield a mounted node and the URL of its WebSocket."""
    rtc = (app or login_app()[0]).asgi(NO_MEDIA | (settings or {}))
    async with web_server(site(rtc), **options) as host:
        yield rtc.node, f"ws://{host}/rtc/v1"


async def refusal_of(url, **how):
    with pytest.raises(aiohttp.WSServerHandshakeError) as refusal:
        async with connected_client(url, **how):
            pass
    return refusal.value.status


@pytest.mark.parametrize(
    "library", ["websockets-sansio", *(pytest.param(name, marks=pytest.mark.soak) for name in ["wsproto"])]
)
@pytest.mark.filterwarnings("ignore:The `wsproto` implementation is deprecated")
async def test_clients_of_both_encodings_exchange_messages_of_all_sizes(library):
    async with (
        mounted(ws=library) as (node, url),
        connect(url, node.make_token("carl", "room"), encoding="msgpack") as carl,
        connect(url, headers=cookie("ada")) as ada,
    ):
        await carl.join("room")
        await ada.join("room")
        for text in ("é", "é" * 100, "é" * 8_000):
            await ada.say(text)
            assert (await anext(event async for event in carl.events() if event.name == "message"))["data"] == text
        assert node.gateway.counters.connections_open == 2
        assert node.gateway.address[0] == "127.0.0.1" and node.http_url.startswith("http://127.0.0.1:")


async def test_scripts_and_the_diagnosis_of_a_failed_handshake_are_served_below_the_mount():
    async with mounted() as (_, url), aiohttp.ClientSession() as http:
        root = url.replace("ws", "http", 1).removesuffix("/v1")
        script = await http.get(f"{root}/palaver-element.js")
        assert script.content_type == "text/javascript" and "palaver-call" in await script.text()
        assert (await http.get(script.url, headers={"If-None-Match": script.headers["ETag"]})).status == 304
        assert (await http.head(script.url)).status == 200
        for path, status in {"/v1": 426, "/v1?origin=https://other.example": 403, "/metrics": 404}.items():
            assert (await http.get(root + path)).status == status, path


async def test_handshakes_are_refused_by_origin_and_by_the_limits_of_the_gateway():
    limits = {"gateway.max_connections_per_address": 1, "gateway.max_connections": 2}
    async with mounted(limits) as (node, url), AsyncExitStack() as stack:
        assert await refusal_of(url, origin="http://localhost:3000") == 403
        await stack.enter_async_context(connected_client(url))
        assert await refusal_of(url) == 429
        await stack.enter_async_context(connected_client(url, headers={"X-Forwarded-For": "192.0.2.1"}))
        assert await refusal_of(url, headers={"X-Forwarded-For": "192.0.2.2"}) == 503
        assert {status for status, count in node.gateway.counters.refused.items() if count} == {403, 429, 503}
        await stack.aclose()
        await wait_until(lambda: not node.gateway.table.sockets)


async def test_oversized_messages_and_floods_close_the_socket():
    async with mounted({"limits.received_bytes_per_second": 4096, "limits.received_burst_bytes": 1 << 20}) as (_, url):
        async with connected_client(url) as stranger:
            await stranger.socket.send_str(" " * 100_000)
            assert await stranger.closed() == 1009
        async with connected_client(url, headers=cookie("ada")) as flooder:
            await flooder.call("join", room="room")
            for _ in range(20):
                await flooder.socket.send_str('{"jsonrpc": "2.0", "method": "roomInfo", "id": 2}' + " " * 60_000)
            assert await flooder.closed() == 4013


async def test_a_silent_client_is_closed_before_its_first_message_and_after_its_last(monkeypatch):
    async with mounted() as (node, url):
        table, now = node.gateway.table, [node.gateway.table.clock()]
        table.clock = lambda: now[0]

        def advance():
            now[0] += table.keepalive_seconds
            table.tick()

        async with connected_client(url) as silent, connected_client(url, headers=cookie("ada")) as ada:
            await ada.call("join", room="room")
            await wait_until(lambda: advance() or table.counters.pongs_in >= 3)
            assert await silent.closed() in (4501, 1006)  # the clock has also passed the closing handshake's deadline
            assert table.counters.closes[4501] == 1 and not table.counters.closes[4003]
            monkeypatch.setattr(asgi, "SILENT_SECONDS", 0)
            await wait_until(lambda: advance() or table.counters.closes[4003])


async def test_a_client_that_never_reads_costs_bounded_memory_and_is_closed():
    async with mounted() as (node, url), connected_client(url, headers=cookie("ada")) as ada:
        await ada.call("join", room="room")
        (connection,), limit = node.gateway.table.sockets, node.gateway.settings.outbox_close_bytes
        while connection.send(b'"%b"' % (b"x" * 60_000)):
            assert connection.queued_bytes <= limit + 100_000
            await asyncio.sleep(0)
        assert node.gateway.counters.closes[4002] == 1
        connection.handle_deadline(0)
        await wait_until(lambda: not node.gateway.table.sockets)


async def test_a_drain_closes_with_4001_and_refuses_new_clients():
    async with mounted() as (node, url), connected_client(url, headers=cookie("ada")) as ada:
        await ada.call("join", room="room")
        _, code = await asyncio.gather(node.gateway.drain(0), ada.closed())
        assert (code, await refusal_of(url)) == (4001, 503)


async def test_a_client_joins_again_after_a_restart_of_the_web_server():
    rtc, port = login_app()[0].asgi(NO_MEDIA), free_port()
    async with AsyncExitStack() as stack:
        async with web_server(site(rtc), port) as host:
            ada = await stack.enter_async_context(connect(f"ws://{host}/rtc/v1", headers=cookie("ada")))
            peer = (await ada.join("room")).you.id
        async with web_server(site(rtc), port):
            await wait_until(lambda: ada.state == "joined" and ada.room.you.id != peer)
            assert await ada.call("app.whoami") == {"identity": "ada", "knows": True}


def test_a_forgotten_lifespan_is_named_and_the_first_request_starts_the_node(caplog):
    rtc = App().asgi(NO_MEDIA)
    with TestClient(Starlette(routes=[Mount("/rtc", rtc)])) as web:
        assert web.get("/rtc/palaver.js").status_code == 200
    assert "FastAPI(lifespan=rtc.lifespan)" in caplog.text
    with pytest.raises(RuntimeError, match="not running"):
        rtc.node.make_token("ada", "room")


def test_a_failed_start_at_a_request_spares_the_other_application(caplog):
    web = TestClient(App().asgi({"gateway.prot": 1}).beside(PlainTextResponse("home"), "/rtc"))
    assert web.get("/").text == "home" and "gateway.prot" in caplog.text
    with pytest.raises(SettingsError, match=r"gateway\.prot"):
        web.get("/rtc/palaver.js")


@pytest.mark.parametrize("failing", ["", "startup", "shutdown"])
async def test_beside_runs_the_other_lifespan_within_the_nodes_and_reports_its_failure(failing):
    rtc, state, events, replies = App().asgi(NO_MEDIA), {}, asyncio.Queue(), asyncio.Queue()

    @asynccontextmanager
    async def lifespan(other):
        async with rtc.lifespan():
            assert failing != "startup", "no database"
            yield {"url": rtc.node.url}
        assert failing != "shutdown", "no database"
        state["rooms"] = await rtc.node.admin.rooms()

    for event in ("startup", "shutdown"):
        events.put_nowait({"type": f"lifespan.{event}"})
    await rtc.beside(Starlette(lifespan=lifespan), "/rtc")(
        {"type": "lifespan", "state": state}, events.get, replies.put
    )
    *_, last = (replies.get_nowait() for _ in range(replies.qsize()))
    if failing:
        assert last["type"] == f"lifespan.{failing}.failed" and "no database" in last["message"]
    else:
        assert last["type"] == "lifespan.shutdown.complete" and state.keys() == {"url", "rooms"}


def site_with_a_lifespan(lifespan, /, *, is_started_by_app, **options):
    """Return a site in which `beside` has a Starlette application with this lifespan, and an App that has its own."""
    app, other = App(), Starlette(lifespan=lifespan)

    @app.lifespan
    async def start(node):
        async with other.router.lifespan_context(other) if is_started_by_app else nullcontext():
            yield

    return app.asgi(NO_MEDIA).beside(other, "/rtc", **options)


@pytest.mark.parametrize(
    ("is_started_by_app", "options", "runs", "warns"),
    [
        (True, {"lifespan": False}, 1, False),
        (True, {}, 2, True),
        (False, {}, 1, True),
        (False, {"lifespan": True}, 1, False),
    ],
)
async def test_beside_leaves_the_other_lifespan_to_the_app_on_request(is_started_by_app, options, runs, warns, caplog):
    events = []

    @asynccontextmanager
    async def lifespan(other):
        events.append("start")
        yield
        events.append("stop")

    async with web_server(site_with_a_lifespan(lifespan, is_started_by_app=is_started_by_app, **options)):
        assert events == ["start"] * runs
    assert events.count("stop") == runs and ("lifespan=False" in caplog.text) == warns


async def test_a_lifespan_that_fails_at_its_second_run_names_the_option_of_beside():
    port, sent = free_port(), asyncio.Queue()

    @asynccontextmanager
    async def lifespan(other):
        with socket.create_server(("127.0.0.1", port)):
            yield

    application = site_with_a_lifespan(lifespan, is_started_by_app=True)
    await application({"type": "lifespan"}, lambda: asyncio.sleep(0, {"type": "lifespan.startup"}), sent.put)
    message = sent.get_nowait()["message"]
    assert "already in use" in message and "pass lifespan=False" in message


@pytest.mark.parametrize("is_beside", [False, True])
def test_the_root_path_of_a_proxy_works_whether_or_not_the_web_server_adds_it_to_the_path(is_beside):
    rtc = login_app()[0].asgi(NO_MEDIA)
    with TestClient(rtc.beside(Starlette(), "/rtc") if is_beside else site(rtc), root_path="/r") as web:
        for root in "/r/rtc", "/rtc":
            assert web.get(f"{root}/palaver.js").status_code == 200
            with web.websocket_connect(f"{root}/v1", headers=cookie("ada")) as websocket:
                websocket.send_json({"jsonrpc": "2.0", "id": 1, "method": "auth", "params": {}})
                assert websocket.receive_json()["result"]["identity"] == "ada"


def test_beside_works_with_an_application_that_has_no_lifespan():
    async def other(scope, receive, send):
        assert scope["type"] == "http"
        await PlainTextResponse(scope["path"])(scope, receive, send)

    with TestClient(login_app()[0].asgi(NO_MEDIA).beside(other, "/rtc")) as web:
        assert web.get("/rtcx").text == "/rtcx" and web.get("/rtc/palaver.js").status_code == 200
        with web.websocket_connect("/rtc/v1", headers=cookie("ada")) as websocket:
            websocket.send_json({"jsonrpc": "2.0", "id": 1, "method": "auth", "params": {}})
            assert websocket.receive_json()["result"]["identity"] == "ada"


async def test_a_failed_start_fails_the_lifespan_with_its_cause():
    sent = asyncio.Queue()
    await App().asgi({"gateway.prot": 1})(
        {"type": "lifespan"}, lambda: asyncio.sleep(0, {"type": "lifespan.startup"}), sent.put
    )
    failure = sent.get_nowait()
    assert failure["type"] == "lifespan.startup.failed" and "gateway.prot" in failure["message"]


DJANGO_SITE = """
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.http import HttpResponse
from django.urls import path
from harness.apps.mounted import login_app

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
urlpatterns = [path("", lambda request: HttpResponse("home"))]
rtc = login_app()[0].asgi({"media.addresses": ["127.0.0.1"], "gateway.max_connections": 1})
application = rtc.beside(get_asgi_application(), "/rtc")
"""


@pytest.mark.soak
@pytest.mark.parametrize("server", ["uvicorn --fd {}", "gunicorn -k asgi --no-control-socket --bind fd://{}"])
async def test_django_and_palaver_share_the_port_of_a_real_server(server, tmp_path):
    (tmp_path / "web.py").write_text(DJANGO_SITE)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host = f"127.0.0.1:{listener.getsockname()[1]}"
        process = subprocess.Popen(
            [sys.executable, "-m", *server.format(listener.fileno()).split(), "web:application"],
            cwd=tmp_path,
            env=os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])},
            pass_fds=[listener.fileno()],
        )
    try:
        async with aiohttp.ClientSession() as http, AsyncExitStack() as stack:
            assert await (await http.get(f"http://{host}/")).text() == "home"
            assert (await http.get(f"http://{host}/rtc/palaver.js")).status == 200
            ada = await stack.enter_async_context(connect(f"ws://{host}/rtc/v1", headers=cookie("ada")))
            await ada.join("room")
            assert await ada.call("app.whoami") == {"identity": "ada", "knows": True}
            if "gunicorn" in server:  # which cannot refuse a WebSocket with a status of the application's choice
                async with connected_client(ada.url) as surplus:
                    assert await surplus.closed() == 1013
    finally:
        process.terminate()
        process.wait(TIMEOUT_SECONDS)
