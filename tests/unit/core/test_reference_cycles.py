"""The garbage collector frees reference cycles that run through native objects."""

import gc
import time
from collections.abc import Callable

import pytest

from palaver.native import (
    ClientTrafficLink,
    EventLogTail,
    HeartbeatReplyCache,
    HeartbeatReplyContext,
    RelayReplicationQueue,
    RequestTracker,
)
from palaver.rooms.peer_to_peer import PeerConnection


class Holder:
    """Python object that closes a cycle by holding the native object."""

    native: object


class HolderList(list[str], Holder):
    pass


def changed_connection(holder: HolderList) -> object:
    connection = PeerConnection()
    connection.news = holder
    connection.mark_changed()
    return connection


def log_with_entry(holder: HolderList) -> object:
    log = EventLogTail(1, 10, 1000)
    log.keep(holder, 1)
    return log


def log_with_dirty_rooms(holder: HolderList) -> object:
    log = EventLogTail(1, 10, 1000)
    log.report(holder, "room")
    return log


def log_with_replica(holder: HolderList) -> object:
    log = EventLogTail(1, 10, 1000)
    log.follow(RelayReplicationQueue(ClientTrafficLink("n2", holder.append, None, {})), "room")
    return log


def tracker_with_request(holder: HolderList) -> object:
    tracker = RequestTracker()
    tracker.unanswered[1] = holder
    return tracker


def link_with_member(holder: HolderList) -> object:
    return ClientTrafficLink(holder, print, None, {})


def cache_with_forwarded_heartbeat(holder: HolderList) -> object:
    tracker = RequestTracker()
    tracker.last_seq = 0
    urls = [holder]
    cache = HeartbeatReplyCache(HeartbeatReplyContext(urls.pop, time.monotonic, time.time, {}, 1, 1), tracker, False)
    assert cache.answer(b'{"jsonrpc":"2.0","id":1,"method":"heartbeat","params":{"t":1}}') is None
    assert not urls, "the cache has stored the URLs"
    return cache


@pytest.mark.parametrize(
    "create",
    [
        changed_connection,
        log_with_entry,
        log_with_dirty_rooms,
        log_with_replica,
        tracker_with_request,
        link_with_member,
        cache_with_forwarded_heartbeat,
    ],
)
def test_reference_cycle_through_a_native_object_is_garbage_collected(create: Callable[[HolderList], object]) -> None:
    holder = HolderList()
    holder.native = create(holder)
    address = id(holder)
    del holder
    gc.collect()
    assert address not in [id(found) for found in gc.get_objects() if type(found) is HolderList]
