import os
import sys
from threading import Thread

from palaver_core import BlockingCluster

ADDRESSES = [f"127.0.0.1:{port}" for port in range(7956, 7964)]


def print_changes(shared):
    for key, value in shared.changes():
        print(key if value is None else f"{key}={value.decode()}")


with BlockingCluster(ADDRESSES, seeds=ADDRESSES, secret=os.environ["CLUSTER_SECRET"]) as cluster:
    shared = cluster.shared_map(timeout=30)
    print(len(shared), "entries")
    Thread(target=print_changes, args=[shared]).start()
    for line in sys.stdin:
        key, has_value, value = line.strip().partition("=")
        if has_value:
            shared.set(key, value.encode())
        else:
            shared.delete(key)
