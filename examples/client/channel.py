import asyncio
import sys

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("workshop", call="p2p")
        chat = client.channel("chat")
        await chat.wait_for_peer()
        await chat.send(f"hello from {room.you.identity}")
        async for message in chat:
            print(message.data)
            break


asyncio.run(main())
