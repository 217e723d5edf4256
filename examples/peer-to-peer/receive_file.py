import asyncio
import json
import sys
from pathlib import Path

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1") as client:
        await client.join(f"anonymous-{sys.argv[1]}", anonymous=True)
        files = client.channel("files")
        first = await anext(files)
        header = json.loads(first.data)
        client.on("channelClose", lambda event: event["peer"] == first.peer and files.close())
        with Path(f"received-{Path(header['name']).name}").open("xb") as file:  # the sender chooses no folder
            while file.tell() < header["size"]:
                message = await anext(files, None)
                if message is None:
                    sys.exit(f"the sender is gone, and {file.name} is incomplete")
                if message.peer == first.peer:
                    file.write(message.data)
                    print(f"{file.tell() / header['size']:.0%}", end="\r", flush=True)
        print("saved", file.name)


asyncio.run(main())
