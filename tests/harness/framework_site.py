"""One application in the framework that the variable FRAMEWORK names, mounted as in the manual. SETTINGS has JSON.

The page / says whether the framework's own startup has run. The file "ended" shows that a node has closed in order.
"""

import asyncio
import json
import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path

from palaver.app import App

app, page, pools = App(), {"started": False}, []


@app.lifespan
async def note_end(node):
    yield
    await asyncio.to_thread(Path("ended").touch)


@app.authenticate
async def log_in(node, request):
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
    from fastapi import FastAPI

    @asynccontextmanager
    async def lifespan(api):
        async with rtc.lifespan():
            await start()
            yield

    api = FastAPI(lifespan=lifespan)
    api.mount("/rtc", rtc)
    api.get("/")(home)
    api.get("/pool")(use_pool)
    return api


urlpatterns = []


def in_django():
    from django.conf import settings
    from django.core.asgi import get_asgi_application
    from django.http import JsonResponse
    from django.urls import path

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"])
    urlpatterns.append(path("", lambda request: JsonResponse({"started": bool(rtc.node.url)})))
    return rtc.beside(get_asgi_application(), "/rtc")


def in_litestar():
    from litestar import Litestar, asgi, get

    mount = asgi("/rtc", is_mount=True, copy_scope=True)(rtc)
    return Litestar([mount, get("/")(home)], lifespan=[rtc.lifespan], on_startup=[start])


def in_quart():
    from quart import Quart

    quart = Quart(__name__)
    quart.before_serving(start)
    quart.get("/")(home)
    return rtc.beside(quart, "/rtc")


site = {"fastapi": in_fastapi, "django": in_django, "litestar": in_litestar, "quart": in_quart}[
    os.environ["FRAMEWORK"]
]()
