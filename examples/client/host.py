import asyncio
import sys

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as host:
        await host.join("garden")
        await host.call("updateRoom", listedPeers=1, chat="everybody")
        print("the webinar is open")
        async for event in host.events():
            if event.name != "message":
                continue
            viewer, text = event["from"], str(event["data"])
            if text == "May I speak?":
                await host.call("setRole", peer=viewer, role="participant")
            elif text == "Thank you":
                await host.call("setRole", peer=viewer, role="observer")
            elif "buy now" in text:
                await host.call("kickUser", peer=viewer, ban={"ttlS": 3600}, deleteMessages=True)


asyncio.run(main())
