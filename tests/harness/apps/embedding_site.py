"""Site that embeds a node in its lifespan, for tests of web servers with several workers.

The variable SETTINGS has the settings as JSON. EVENTS can name a file that gets the names of finished rooms. OPTIONS has
further arguments of `embed`, and FALLBACK the settings that the site changes after a StartError, both as JSON.
"""

import asyncio
import json
import logging
import os
from contextlib import AsyncExitStack, asynccontextmanager

from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route

import palaver.app.web_workers  # noqa: F401 - saves each worker a second with --preload
from palaver.app import App, embed
from palaver.errors import StartError

logging.basicConfig(level=os.environ.get("SITE_LOG", "WARNING"), format="%(asctime)s %(process)d %(name)s %(message)s")
app = App()


@app.method(role="participant")
async def owner(node, caller):
    return {"pid": os.getpid()}


@app.method(role="participant")
async def note(node, caller, params: dict[str, str]):
    await node.admin.update(caller.room, attributes=params)


if os.environ.get("EVENTS"):

    @app.on_event
    async def record(node, event):
        if event["event"] == "room_finished":
            await asyncio.to_thread(append, event["room"]["name"])


def append(line):
    with open(os.environ["EVENTS"], "a") as file:
        print(line, file=file)


@asynccontextmanager
async def lifespan(site):
    settings, options = json.loads(os.environ["SETTINGS"]), json.loads(os.environ.get("OPTIONS", "{}"))
    async with AsyncExitStack() as stack:
        try:
            node = await stack.enter_async_context(embed(app, settings, **options))
        except StartError:
            if "FALLBACK" not in os.environ:
                raise
            node = await stack.enter_async_context(embed(app, settings | json.loads(os.environ["FALLBACK"]), **options))
        yield {"node": node}


async def access(request):
    node, query = request.state.node, request.query_params
    token = node.make_token(query["user"], query["room"])
    return JSONResponse({"url": node.url, "http": node.http_url, "token": token})


async def admin(request):
    """Run the operation in the path with the values of the query as its arguments."""
    operation = getattr(request.state.node.admin, request.path_params["operation"])
    return JSONResponse(await operation(*request.query_params.values()))


site = Starlette(routes=[Route("/access", access), Route("/admin/{operation}", admin)], lifespan=lifespan)
