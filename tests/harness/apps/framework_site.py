"""One application in the framework that the variable FRAMEWORK names, mounted as in the manual. SETTINGS has JSON.

The page / says whether the framework's own startup has run. The file "ended" shows that a node has closed in order.
"""

import asyncio
import json
import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import palaver.app.web_workers  # noqa: F401 - saves each worker a second with --preload
from palaver.app import App

app, page, pools = App(), {"started": False}, []


@app.lifespan
async def note_end(node):
    yield
    await asyncio.to_thread(Path("ended").touch)


@app.authenticate
async def log_in(node, request):
    if "channels" in os.environ["FRAMEWORK"]:
        assert request.scope["user"].is_anonymous and request.scope["cookies"] == request.cookies
    return {"identity": request.cookies["user"], "room": "room", "role": "owner"}


@app.method(role="participant")
async def note(node, caller, params: dict[str, str]):
    await node.admin.update(caller.room, attributes=params)


@app.method(role="participant")
async def kick(node, caller, params: dict[str, str]):
    await node.admin.kick(caller.room, **params)


rtc = app.asgi(json.loads(os.environ["SETTINGS"]))


async def start():
    page["started"] = bool(rtc.node.url)


async def home() -> dict[str, bool]:
    return page


async def use_pool():
    if not pools:
        pools.append(ProcessPoolExecutor(1, multiprocessing.get_context("fork")))
    return await asyncio.wrap_future(pools[0].submit(os.getppid))


def in_fastapi():
    from fastapi import FastAPI, Request

    @asynccontextmanager
    async def lifespan(api):
        async with rtc.lifespan():
            await start()
            yield

    api = FastAPI(lifespan=lifespan)
    api.mount("/rtc", rtc)
    api.get("/")(home)
    api.get("/pool")(use_pool)

    @api.get("/user")
    async def user(request: Request):
        return {"user": request.cookies["user"]}

    return api


urlpatterns = []


def in_django(**options):
    from django.conf import settings
    from django.core.asgi import get_asgi_application
    from django.http import JsonResponse
    from django.urls import path

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"], **options)
    urlpatterns.append(path("", lambda request: JsonResponse({"started": bool(rtc.node.url)})))
    urlpatterns.append(path("user", lambda request: JsonResponse({"user": request.COOKIES["user"]})))
    return rtc.beside(get_asgi_application(), "/rtc")


def in_channels(*, routes_lifespan=False):
    """Return a Django site behind the login middleware of Channels, which raises an exception at a lifespan event."""
    sessions = "django.contrib.sessions.backends.signed_cookies"
    apps = ["django.contrib.auth", "django.contrib.contenttypes"]
    both = in_django(SECRET_KEY="test", SESSION_ENGINE=sessions, INSTALLED_APPS=apps)

    from channels.auth import AuthMiddlewareStack
    from channels.routing import ProtocolTypeRouter

    if routes_lifespan:
        return ProtocolTypeRouter({"lifespan": rtc, "http": both, "websocket": AuthMiddlewareStack(both)})
    return AuthMiddlewareStack(both)


def in_litestar():
    from litestar import Litestar, asgi, get

    @get("/user")
    async def user(cookies: dict[str, str]) -> dict[str, str]:
        return {"user": cookies["user"]}

    mount = asgi("/rtc", is_mount=True, copy_scope=True)(rtc)
    return Litestar([mount, get("/")(home), user], lifespan=[rtc.lifespan], on_startup=[start])


def in_quart():
    from quart import Quart, request

    quart = Quart(__name__)
    quart.before_serving(start)
    quart.get("/")(home)

    @quart.get("/user")
    async def user():
        return {"user": request.cookies["user"]}

    return rtc.beside(quart, "/rtc")


SITES = {
    "fastapi": in_fastapi,
    "django": in_django,
    "channels": in_channels,
    "channels-with-lifespan": partial(in_channels, routes_lifespan=True),
    "litestar": in_litestar,
    "quart": in_quart,
}
site = SITES[os.environ["FRAMEWORK"]]()
