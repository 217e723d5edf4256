import asyncio

from palaver_core import AsyncCluster, BroadcastReceived


async def main():
    async with AsyncCluster() as ada, AsyncCluster(seeds=[ada.address]) as ben:
        await ben.broadcast(b"hello")  # every member gets it once and in order, or is told of the gap
        async for event in ada:
            if isinstance(event, BroadcastReceived):
                return event.payload


print(asyncio.run(main()))
