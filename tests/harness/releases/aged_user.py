"""Client for a Machine whose clock is ahead, so that certificates are verified at that time. Needs wheel_user.py beside it.

python aged_user.py URL TOKEN TOKEN   # prints what two users get in the room `demo`, or why one is refused
"""

import asyncio
import json
import sys

from wheel_user import TONE_HERTZ, listen

from palaver.client import RequestRefused, TestTone, connect


async def call(url: str, sender_token: str, receiver_token: str) -> dict[str, object]:
    try:
        async with connect(url, sender_token) as sender, connect(url, receiver_token) as receiver:
            await sender.join("demo")
            await receiver.join("demo")
            microphone = await sender.publish(TestTone(TONE_HERTZ))
            while microphone.id not in receiver.room.producers:  # the receiver may be on another node
                await anext(receiver.events())
            hertz = await listen((await receiver.subscribe(microphone.id)).track)
            lease = await sender.call("claim", name="wheel")
            node_time = (await sender.call("heartbeat", t=0))["serverTime"] / 1000
    except RequestRefused as error:
        return {"refused": error.reason}
    return {"hertz": hertz, "lease": lease["number"], "nodeTime": node_time}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(call(*sys.argv[1:]))))
