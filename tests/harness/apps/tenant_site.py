"""Site whose middleware puts a tenant into a context variable and into the scope. Its callbacks report what they see."""

import os
from contextvars import ContextVar

from starlette.applications import Starlette
from starlette.routing import Mount
from structlog.contextvars import get_contextvars

import palaver.app.web_workers  # noqa: F401 - saves each worker a second with --preload
from palaver.app import App
from palaver.server import ANY_ROOM

app, tenant, seen = App(), ContextVar("tenant", default=None), set()


@app.lifespan
async def lifespan(node):
    tenant.set("lifespan")
    yield


@app.around
async def record_context(node, name):
    seen.add((name, tenant.get()))
    tenant.set("earlier callback")
    yield


@app.authenticate
async def log_in(node, request):
    private = {"tenant": request.scope["tenant"], "home": str(os.getpid())}
    return {"identity": request.scope["tenant"], "room": ANY_ROOM, "private": private}


@app.on_join
async def admit(node, join):
    return {"admit": True}


@app.on_event
async def ignore(node, event):
    pass


@app.method(role="participant")
async def report(node, caller):
    is_forwarded = caller.private["home"] != str(os.getpid())
    return {"seen": [*seen], "tenant": caller.private["tenant"], "isForwarded": is_forwarded, "log": get_contextvars()}


rtc = app.asgi()
routes = Starlette(routes=[Mount("/rtc", rtc)], lifespan=rtc.lifespan)


async def site(scope, receive, send):
    if scope["type"] == "websocket":
        scope["tenant"] = dict(scope["headers"])[b"x-tenant"].decode()
        tenant.set(scope["tenant"])
    await routes(scope, receive, send)
