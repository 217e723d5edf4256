import asyncio
import sys

from palaver.client import RequestRefused, connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        await client.join("garden")
        print("counts:", (await client.call("roomInfo"))["counts"])
        try:
            await client.call("lockRoom", mode="closed")
        except RequestRefused as error:
            print("refused:", error.reason, error.data)


asyncio.run(main())
