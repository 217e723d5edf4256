import asyncio
import os
import sqlite3

from palaver_core import AsyncCluster, BroadcastReceived, BroadcastsLost, StreamInterrupted, ViewChanged

ADDRESSES = [f"127.0.0.1:{port}" for port in range(7946, 7954)]
database = sqlite3.connect("pages.db", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS pages (path PRIMARY KEY, text)")
cache = {}


async def invalidate(cluster):
    async for event in cluster:
        match event:
            case BroadcastReceived(payload=path):
                cache.pop(path.decode(), None)
            case BroadcastsLost() | StreamInterrupted() | ViewChanged():
                cache.clear()  # a worker may have crashed between its write and its broadcast


async def lifespan(state, receive, send):
    await receive()
    async with AsyncCluster(ADDRESSES, seeds=ADDRESSES, secret=os.environ["CLUSTER_SECRET"]) as cluster:
        state["cluster"] = cluster
        invalidating = asyncio.create_task(invalidate(cluster))
        await send({"type": "lifespan.startup.complete"})
        await receive()
    await invalidating
    await send({"type": "lifespan.shutdown.complete"})


async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        return await lifespan(scope["state"], receive, send)
    path = scope["path"]
    if scope["method"] == "PUT":
        database.execute("REPLACE INTO pages VALUES (?, ?)", (path, scope["query_string"]))
        cache.pop(path, None)
        await scope["state"]["cluster"].broadcast(path.encode())
    if path not in cache:  # an await between the query and the assignment could miss an invalidation
        row = database.execute("SELECT text FROM pages WHERE path = ?", (path,)).fetchone()
        cache[path] = row[0] if row else b""
    text = cache[path]
    await send({"type": "http.response.start", "status": 200, "headers": [(b"worker", b"%d" % os.getpid())]})
    await send({"type": "http.response.body", "body": text})
