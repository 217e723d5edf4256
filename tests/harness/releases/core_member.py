"""Cluster member for the Python of any release, controlled over pipes.

Each input line is an expression over `driver` and `received`, and each output line the `repr` of its value.
"""

import sys

from palaver.core import BroadcastReceived, ClusterDriver, KeyManager


def main(cluster: str, private_key: str, state_dir: str, *seeds: str) -> None:
    received: list[bytes] = []
    with ClusterDriver(KeyManager(bytes.fromhex(private_key)), cluster=cluster, state_dir=state_dir) as driver:
        driver.start("127.0.0.1:0", seeds=seeds)
        for line in sys.stdin:
            received += [event.payload for event in driver.drain() if isinstance(event, BroadcastReceived)]
            print(repr(eval(line, {"driver": driver, "received": received})), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
