"""aiohttp server on loopback for test applications, such as webhook receivers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiohttp import web


@asynccontextmanager
async def serve_application(*routes: web.AbstractRouteDef, host: str = "127.0.0.1") -> AsyncIterator[str]:
    """Serve these routes on a free port during the block. Yield the URL without a trailing slash."""
    app = web.Application()
    app.add_routes(routes)
    # Abort requests that are still pending at the end. Some tests never answer them.
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, host, 0).start()
        port = runner.addresses[0][1]
        yield f"http://{host}:{port}"
    finally:
        await runner.cleanup()
