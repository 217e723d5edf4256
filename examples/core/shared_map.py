import asyncio
import json
import os
import sys
import time
from itertools import count, islice

from palaver.core import AsyncCluster, BroadcastReceived, BroadcastsLost, RequestError, StreamInterrupted, ViewChanged

ADDRESSES = [f"127.0.0.1:{port}" for port in range(7956, 7964)]
PAGE = 100  # entries in a reply, enough for entries of 600 bytes
entries = {}  # key: [time of the write, value]


def merge(payload):
    rows = json.loads(payload)
    for key, entry in rows:
        entries[key] = max(entry, entries.get(key, entry))
    return len(rows)


async def send_page(origin, payload):
    start = int(payload)  # a dict keeps its order, and no key is ever removed
    return json.dumps(list(islice(entries.items(), start, start + PAGE))).encode()


async def catch_up(cluster):
    while True:
        try:
            for peer in cluster.peers():
                for start in count(0, PAGE):
                    if merge(await cluster.request(peer.node_id, b"%d" % start)) < PAGE:
                        break
            return
        except (RequestError, TimeoutError):  # the others may have received that member's last writes meanwhile
            await asyncio.sleep(0.2)


async def follow(cluster, may_be_behind):
    async for event in cluster:
        match event:
            case BroadcastReceived(payload=payload):
                merge(payload)
            case BroadcastsLost() | StreamInterrupted() | ViewChanged():
                may_be_behind.set()


async def repair(cluster, may_be_behind):
    while await may_be_behind.wait():
        may_be_behind.clear()
        await catch_up(cluster)


async def main():
    lines, may_be_behind = asyncio.StreamReader(), asyncio.Event()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    secret = os.environ["CLUSTER_SECRET"]
    async with AsyncCluster(ADDRESSES, seeds=ADDRESSES, secret=secret, on_request=send_page) as cluster:
        following = asyncio.create_task(follow(cluster, may_be_behind))
        await catch_up(cluster)
        repairing = asyncio.create_task(repair(cluster, may_be_behind))
        print("ready")
        async for line in lines:
            key, is_write, value = line.decode().strip().partition("=")
            if is_write:
                written_at = max(time.time_ns(), entries.get(key, [0])[0] + 1)
                payload = json.dumps([[key, [written_at, value]]]).encode()
                merge(payload)
                await cluster.broadcast(payload)
            else:
                print(json.dumps({key: value for key, (_, value) in entries.items()}))
        repairing.cancel()
    await following


asyncio.run(main())
