"""Application for `palaver serve --app` that prints, and whose method `app.hold` waits until its room is marked."""

import asyncio
import atexit
import os
from concurrent.futures import Future
from threading import Thread

from palaver.app import App

print("module-imported")
atexit.register(print, "module-exited")
app = App()


@app.lifespan
async def database(node):
    """Keep a thread that would hold up the exit of the process, like that of a connection of aiosqlite."""
    closed = Future()
    Thread(target=closed.result).start()
    yield
    closed.set_result(None)


@app.method(role="participant")
async def pid(node, caller):
    print(("x" * 99 + "\n") * 1_000)  # more than a pipe holds
    return {"pid": os.getpid()}


@app.method(role="participant", seconds=300)
async def hold(node, caller, params: dict[str, str]):
    """Mark the room and wait for ever. A repetition finds the mark and returns the process that has made it."""
    attributes = (await node.admin.call("GET", f"rooms/{caller.room}")).get("attributes", {})
    if params["mark"] in attributes:
        return {"first": int(attributes[params["mark"]]), "second": os.getpid()}
    await node.admin.update(caller.room, attributes={params["mark"]: str(os.getpid())})
    await asyncio.Future()
