"""An application with a login by cookie, and uvicorn on the test's event loop."""

import asyncio
from contextlib import asynccontextmanager, nullcontext

import uvicorn
from starlette.applications import Starlette
from starlette.routing import Mount

from harness.suite.waiting import wait_until
from palaver.app import App
from palaver.server import ANY_ROOM

SECRET = "only-for-the-application"


def cookie(session):
    return {"Cookie": f'theme="dark"; broken; session={session}'}


def login_app(origins=(), **identity):
    """Return an App, and its sessions: the identity for each value of the cookie. `identity` changes all logins."""
    app, sessions = App(), {"ada": "ada", "bob": "bob"}

    @app.authenticate(origins=origins)
    async def log_in(node, request):
        if (user := sessions.get(request.cookies.get("session"))) is None:
            return None
        return {"identity": user, "room": ANY_ROOM, "private": {"secret": f"{SECRET}-{user}"}} | identity

    @app.method(role="observer")
    async def whoami(node, caller):
        return {"identity": caller.identity, "knows": caller.private == {"secret": f"{SECRET}-{caller.identity}"}}

    return app, sessions


def site(rtc, *routes):
    return Starlette(routes=[Mount("/rtc", rtc), *routes], lifespan=rtc.lifespan)


@asynccontextmanager
async def web_server(application, port=0, **options):
    """Serve an ASGI application for the duration of the block. Yield the host and port."""
    server = uvicorn.Server(uvicorn.Config(application, port=port, log_config=None, access_log=False, **options))
    server.capture_signals = nullcontext
    serving = asyncio.create_task(server.serve())
    try:
        await wait_until(lambda: server.started or serving.done())
        yield f"127.0.0.1:{server.servers[0].sockets[0].getsockname()[1]}"
    finally:
        server.should_exit = True
        await serving
