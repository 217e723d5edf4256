"""The two applications of `web_servers.py`, as factories for uvicorn. Each is mounted in Starlette, beside a route `/pid`."""

import os
import sys
from typing import Any, TypedDict

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Mount, Route

from palaver.app import App, Caller, Identity, LoginRequest, RunningNode

PID = Route("/pid", lambda request: PlainTextResponse(str(os.getpid())))


class Note(TypedDict):
    text: str


def palaver() -> Starlette:
    app = App()

    @app.authenticate
    async def log_in(node: RunningNode, request: LoginRequest) -> Identity:
        return {"identity": request.query["user"], "room": request.query["room"]}

    @app.method(role="participant")
    async def echo(node: RunningNode, caller: Caller, params: Note) -> Note:
        return params

    @app.method(role="participant")
    async def push(node: RunningNode, caller: Caller, params: Note) -> None:
        await node.room(caller.room).send("note", params)

    rtc = app.asgi({"limits.requests_per_second": 100_000, "limits.told_bytes_per_second": 1 << 24})
    return Starlette(routes=[PID, Mount("/rtc", rtc)], lifespan=rtc.lifespan)


def socket_io() -> Starlette:
    sys.path.append(os.environ["RIVAL_PACKAGES"])
    import socketio

    redis = os.environ.get("BENCH_REDIS")
    server = socketio.AsyncServer(socketio.AsyncRedisManager(redis) if redis else None, async_mode="asgi")
    rooms: dict[str, str] = {}

    async def connect(sid: str, environ: object, auth: dict[str, str]) -> None:
        rooms[sid] = auth["room"]
        await server.enter_room(sid, auth["room"])

    async def echo(sid: str, data: Any) -> Any:
        return data

    async def push(sid: str, data: Any) -> None:
        await server.emit("note", data, room=rooms[sid])

    for handler in (connect, echo, push):
        server.on(handler.__name__, handler)
    return Starlette(routes=[PID, Mount("/rtc", socketio.ASGIApp(server, socketio_path=None))])
