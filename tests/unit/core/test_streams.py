"""Beginning and end of streams between drivers on loopback, while members join, leave and restart."""

import time
from contextlib import suppress

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.core import (
    BroadcastReceived,
    BroadcastsLost,
    CapacityError,
    Flushed,
    Joined,
    ReplyReceived,
    RequestReceived,
    Stopped,
    StoppedError,
    StreamInterrupted,
    StreamStart,
    Subscribed,
)

from .conftest import Make, Node, cluster_of

PAYLOAD = bytes(900)


def covered(reader: Node) -> list[int | None]:
    """Return the numbers that a reader has received or was told to have lost, in order."""
    numbers: list[int | None] = []
    reader.events(BroadcastReceived)
    for event in reader.told:
        if isinstance(event, BroadcastsLost) and event.first is not None:
            numbers += range(event.first, event.first + event.count)
        elif isinstance(event, BroadcastReceived):
            numbers.append(event.number)
    return numbers


def test_subscribed_newcomer_learns_where_a_stream_begins_and_gets_the_next_broadcast(node: Make) -> None:
    seed, writer = cluster_of(node(), node())
    for _ in range(3):
        writer.driver.broadcast(b"before")
    assert writer.driver.flush(TIMEOUT_SECONDS) == []
    newcomer = node(subscribe=True).start(seed)
    subscribed = newcomer.await_event(Subscribed)
    writer.driver.broadcast(b"after")
    received = newcomer.await_event(BroadcastReceived)
    assert received.epoch is not None and received.number == 3
    assert subscribed == Subscribed((StreamStart(writer.driver.node_id, received.epoch, False, 3),), ())


def test_subscriber_is_told_of_broadcasts_from_a_member_that_did_not_know_it(node: Make) -> None:
    writer, other = cluster_of(node(), node())
    reader = node(subscribe=True).start()
    assert reader.await_event(Subscribed) == Subscribed((), ())
    writer.driver.broadcast(b"unheard")
    assert writer.driver.flush(TIMEOUT_SECONDS) == []
    reader.driver.join([other.driver.address])
    assert reader.await_event(BroadcastsLost) == BroadcastsLost(1, writer.driver.node_id, 0)


def test_first_broadcast_of_a_seed_that_restarts_without_seeds_arrives(node: Make) -> None:
    seed = node().start()
    reader, address = node(subscribe=True).start(seed), seed.driver.address
    reader.await_event(Subscribed)
    assert seed.driver.leave(TIMEOUT_SECONDS)
    restarted = node(seed.keys).driver
    restarted.start(address)
    restarted.broadcast(b"alone")
    assert reader.await_event(BroadcastReceived).payload == b"alone"
    assert reader.events(StreamInterrupted) == []


def test_member_among_its_own_seeds_founds_the_cluster_and_never_blocks(node: Make) -> None:
    absent, lone = node().start(), node(subscribe=True)
    absent.driver.close()
    lone.driver.start("127.0.0.1:0", seeds=[absent.driver.address])
    lone.driver.join([absent.driver.address, "localhost:" + lone.driver.address.rpartition(":")[2]])
    lone.await_event(Subscribed)
    unsent = [bytes(64 << 10)] * 200  # three times as much as the log holds

    def has_sent_all() -> bool:
        with suppress(CapacityError):
            while unsent:
                lone.driver.broadcast(unsent[-1])
                unsent.pop()
        return not unsent

    lone.await_(has_sent_all)
    assert lone.driver.flush(TIMEOUT_SECONDS) == []
    node().start(lone)
    lone.await_event(Joined)


@pytest.mark.slow
def test_reader_is_told_of_the_broadcasts_that_a_departed_sender_could_not_deliver(node: Make) -> None:
    origin, reader = cluster_of(node(), node(queue=16))
    count = 0
    with suppress(CapacityError):
        while count < 5000:
            origin.driver.broadcast(PAYLOAD)
            count += 1
    origin.driver.flush(0.2)
    assert not origin.driver.leave(0.5)
    origin.await_event(Stopped)
    reader.await_(lambda: len(covered(reader)) >= count)
    assert covered(reader) == list(range(count))


def test_broadcasts_of_a_crashed_start_and_its_interruption_precede_those_of_the_next_start(node: Make) -> None:
    origin = node().start()
    reader = node(subscribe=True, queue=16).start(origin)
    reader.await_event(Subscribed)
    for _ in range(200):
        origin.driver.broadcast(PAYLOAD)
    origin.driver.flush(0.2)
    origin.driver.close()
    node(origin.keys).start(reader).driver.broadcast(b"new")
    reader.await_(lambda: b"new" in reader.payloads(BroadcastReceived))
    *earlier, last = [event for event in reader.told if isinstance(event, BroadcastReceived | StreamInterrupted)]
    (epoch,) = {event.epoch for event in earlier}
    assert epoch is not None and StreamInterrupted(origin.driver.node_id, epoch) in earlier
    assert last.epoch is not None and last.epoch > epoch


def test_leaving_member_still_replies_to_a_request_that_has_the_deadline_of_its_sender(node: Make) -> None:
    client, server, stalled = cluster_of(node(), node(), node(queue=1))
    earliest = time.monotonic() + 1000
    request_id = client.driver.request(server.driver.node_id, b"", timeout=1000)
    deadline = server.await_event(RequestReceived).deadline
    assert deadline is not None and earliest - 0.01 <= deadline <= time.monotonic() + 1000
    for _ in range(20):
        server.driver.send(stalled.driver.node_id, PAYLOAD)  # keeps the server in its flush
    server.driver.leave(0)
    with pytest.raises(StoppedError):
        server.driver.send(client.driver.node_id, b"")
    server.driver.reply(client.driver.node_id, request_id, b"done")
    assert client.await_event(ReplyReceived).payload == b"done"


def test_flushes_that_were_begun_without_waiting_each_end_with_an_event(node: Make) -> None:
    origin, reader = cluster_of(node(), node())
    origin.driver.broadcast(b"news")
    ids = [origin.driver.begin_flush(TIMEOUT_SECONDS) for _ in range(300)]
    reader.await_event(BroadcastReceived)
    origin.await_(lambda: len(origin.events(Flushed)) == len(ids))
    assert origin.events(Flushed) == [Flushed(id, (), False) for id in ids]
