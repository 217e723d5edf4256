import asyncio
import sys

from palaver.client import Peer, PeerRefused, connect


def add(numbers: list[int], peer: Peer) -> int:
    if len(numbers) > 10:
        raise PeerRefused("too_many", f"{peer.identity} wants too much")
    return sum(numbers)


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden")
        client.answer("add", add)
        for peer in room.peers.values():
            try:
                print(peer.identity, "says", await client.ask(peer.id, "add", [1, 2]))
            except PeerRefused as refused:
                print(peer.identity, "refuses:", refused.reason)
        async for event in client.events():
            if event.name == "peerLeft":
                break


asyncio.run(main())
