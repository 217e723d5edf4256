import asyncio
import sys
from contextlib import suppress

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden", name="Porter")
        async for event in client.events():
            if event.name == "peerJoined":
                name = event.get("name") or event["identity"]
                await client.say(f"Welcome, {name}! Ask me who? to see who is here.", to=[event["peer"]])
            elif event.name == "message" and event["data"] == "who?" and event.seq:
                names = [peer.name or peer.identity for peer in room.peers.values()]
                await client.say(f"I see {', '.join(names)}.")


with suppress(KeyboardInterrupt):
    asyncio.run(main())
