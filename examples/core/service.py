import asyncio
import sqlite3
import sys
from contextlib import suppress

from palaver_core import AsyncCluster, BroadcastReceived

ADDRESSES = [f"127.0.0.1:{port}" for port in range(7936, 7944)]
database = sqlite3.connect("prices.db", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS prices (item PRIMARY KEY, price)")
cache = {}


async def show_services(registry):
    async for _ in registry.changes(prefix="services/"):
        print("running:", *sorted(name.decode() for name in registry.values(prefix="services/")))


async def invalidate(changed_prices):
    async for event in changed_prices:
        if isinstance(event, BroadcastReceived):
            cache.pop(event.payload.decode(), None)
        else:
            cache.clear()  # broadcasts may be missing


async def serve(cluster):
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async for line in lines:
        item, _, price = line.decode().strip().partition("=")
        if price:
            database.execute("REPLACE INTO prices VALUES (?, ?)", (item, price))
            cache.pop(item, None)
            await cluster.broadcast(item.encode(), topic="prices")
        if item not in cache:
            (cache[item],) = database.execute("SELECT price FROM prices WHERE item = ?", (item,)).fetchone() or ["?"]
        print(item, "costs", cache[item])


async def main(name):
    async with asyncio.TaskGroup() as tasks, AsyncCluster(ADDRESSES, seeds=ADDRESSES, cluster="shop") as cluster:
        tasks.create_task(invalidate(cluster.subscribe("prices")))
        registry = await cluster.shared_map()
        registry.set(f"services/{cluster.node_id}", name.encode(), ephemeral=True)
        tasks.create_task(show_services(registry))
        await serve(cluster)


with suppress(KeyboardInterrupt):
    asyncio.run(main(sys.argv[1]))
