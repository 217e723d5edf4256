import asyncio
import sys
from contextlib import suppress

from palaver.client import ClientError, connect


def watch(call) -> list:
    call.on_track = lambda track: print("receiving", track.kind, "of", call.peer)
    return []  # the tracks to send


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden", call="p2p")
        client.answer_calls(watch)

        async def call_everybody() -> None:
            for peer in list(room.peers):
                if peer not in client.media.calls.open:
                    try:
                        watch(await client.call_peer(peer))
                    except ClientError as error:
                        print(error)

        await call_everybody()
        async for event in client.events():
            if event.name in ("peerJoined", "rejoined"):
                await call_everybody()
            elif event.name == "problem":
                print(event["peer"], event["message"])


with suppress(KeyboardInterrupt):
    asyncio.run(main())
