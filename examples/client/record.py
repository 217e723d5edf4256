import asyncio
import sys
from pathlib import Path

from palaver.client import RoomRecorder, connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1], decode=False) as client:
        await RoomRecorder(client, Path("monday"), report=print).run("garden", seconds=2)


asyncio.run(main())
