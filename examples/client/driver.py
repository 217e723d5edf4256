import asyncio
import sys
from contextlib import suppress

from palaver.client import Client, RequestRefused, SessionLost, connect


async def take_wheel(client: Client) -> int:
    while True:
        try:
            return (await client.call("claim", name="wheel"))["number"]
        except RequestRefused as error:
            if error.reason != "held":
                raise
            print("waiting for", client.room.peers[error.data["holder"]].identity)
        async for event in client.events():
            if event.name == "leaseEnded":
                break


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden")
        number = await take_wheel(client)
        robot = next(peer.id for peer in room.peers.values() if peer.identity == "robot")
        while room.leases.holds("wheel", number):
            print("the robot is at", await client.ask(robot, "drive", {"number": number, "steps": 1}))
            await asyncio.sleep(1)


with suppress(KeyboardInterrupt, SessionLost):  # a lease ends with its session
    asyncio.run(main())
