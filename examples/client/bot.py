import asyncio
import sys
from pathlib import Path

from palaver.client import Bot, connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        await Bot(client, room="garden", record=Path("garden.mp4"), report=print).run(seconds=2)


asyncio.run(main())
