import asyncio
import sys
from contextlib import suppress

from palaver.client import Peer, PeerRefused, TestPicture, connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden", name="Robot")
        position = 0

        def drive(command: dict[str, int], driver: Peer) -> int:
            nonlocal position
            if not room.leases.holds("wheel", command["number"]):
                raise PeerRefused("not_driving", f"{driver.identity} does not have the wheel any more")
            position += command["steps"]
            return position

        client.answer("drive", drive)
        client.on("absence", lambda event: client.resume_sending())  # nobody is there to ask
        await client.publish(TestPicture())  # a real robot sends its camera
        async for event in client.events():
            if event.name in ("leaseTaken", "leaseEnded"):
                print(event)


with suppress(KeyboardInterrupt):
    asyncio.run(main())
