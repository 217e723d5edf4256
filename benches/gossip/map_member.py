"""Member with a `SharedMap` on loopback. benches/peers/chitchat is the same program with chitchat.

The arguments are seeds. The member prints its address, and answers each line of its input with a number:

| command | action | answer |
|---|---|---|
| `prepare KEY VALUE …` | remember these changes | number of changes |
| `write SIZE INTERVAL` | make the prepared changes, `SIZE` of them every `INTERVAL` seconds | number of changes |
| `missing KEY VALUE …` | look these entries up | number of entries that are absent or differ |
| `sent` | | bytes sent so far, without the headers of IP, UDP and TCP |
"""

import sys
import time

from palaver.core import BlockingCluster, SharedMap


def pairs(words: list[str]) -> list[tuple[str, bytes]]:
    return list(zip(words[::2], map(str.encode, words[1::2]), strict=True))


def write(shared: SharedMap, changes: list[tuple[str, bytes]], size: int, interval: float) -> None:
    due = time.monotonic()
    for first in range(0, len(changes), size):
        due += interval
        time.sleep(max(0.0, due - time.monotonic()))
        for key, value in changes[first : first + size]:
            shared.set(key, value)


def serve(cluster: BlockingCluster) -> None:
    shared, prepared = cluster.shared_map(timeout=None), []
    print(cluster.address, flush=True)
    for line in sys.stdin:
        match line.split():
            case ["prepare", *words]:
                prepared = pairs(words)
                answer = len(prepared)
            case ["write", size, interval]:
                write(shared, prepared, int(size), float(interval))
                answer = len(prepared)
            case ["missing", *words]:
                answer = sum(shared.get(key) != value for key, value in pairs(words))
            case ["sent"]:
                counters = cluster.driver.counters()
                answer = int(counters["sent_bytes"] + counters["stream_bytes"])
            case _:
                sys.exit("unknown command")
        print(answer, flush=True)


if __name__ == "__main__":
    with BlockingCluster(seeds=sys.argv[1:]) as member:
        serve(member)
