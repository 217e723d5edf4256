import os
import sqlite3
from contextlib import closing
from threading import Lock

from palaver_core import BlockingCluster, BroadcastReceived, BroadcastsLost, StreamInterrupted, ViewChanged

ADDRESSES = [f"127.0.0.1:{port}" for port in range(7946, 7954)]
cache, lock = {}, Lock()


def query(statement, *values):
    with closing(sqlite3.connect("pages.db", isolation_level=None)) as database:
        return database.execute(statement, values).fetchone()


def invalidate(event):
    with lock:
        match event:
            case BroadcastReceived(payload=path):
                cache.pop(path.decode(), None)
            case BroadcastsLost() | StreamInterrupted() | ViewChanged():
                cache.clear()


query("CREATE TABLE IF NOT EXISTS pages (path PRIMARY KEY, text)")
cluster = BlockingCluster(ADDRESSES, seeds=ADDRESSES, secret=os.environ["CLUSTER_SECRET"], on_event=invalidate)


def app(environ, start_response):
    cluster.start()  # a worker must be a member before it caches anything
    path = environ["PATH_INFO"]
    if environ["REQUEST_METHOD"] == "PUT":
        query("REPLACE INTO pages VALUES (?, ?)", path, environ["QUERY_STRING"].encode())
        with lock:
            cache.pop(path, None)
        cluster.broadcast(path.encode())
    with lock:  # an invalidation must not come between the query and the assignment
        if path not in cache:
            (cache[path],) = query("SELECT text FROM pages WHERE path = ?", path) or (b"",)
        text = cache[path]
    start_response("200 OK", [("worker", str(os.getpid()))])
    return [text]
