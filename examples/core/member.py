import asyncio
import os
import sys
from contextlib import suppress

from palaver_core import AsyncCluster, BroadcastReceived, BroadcastsLost, ViewChanged


async def answer(origin, payload):
    return str(os.getpid()).encode()


async def print_events(cluster):
    async for event in cluster:
        match event:
            case ViewChanged():
                print(", ".join(f"{member.name} is {member.status}" for member in cluster.members()))
            case BroadcastReceived(payload=payload):
                print(payload.decode())
            case BroadcastsLost(count=count):
                print(f"{count} lines are missing")


async def main(name, address, *seeds):
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with AsyncCluster(address, cluster="chat", name=name, seeds=seeds, on_request=answer) as cluster:
        print("address:", cluster.address)
        printing = asyncio.create_task(print_events(cluster))
        for peer in cluster.peers():
            print(peer.name, "is process", int(await cluster.request(peer.node_id, b"pid")))
        async for line in lines:
            await cluster.broadcast(f"{name}: ".encode() + line.strip())
    await printing


with suppress(KeyboardInterrupt):
    asyncio.run(main(*sys.argv[1:]))
