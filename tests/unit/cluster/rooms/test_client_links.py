"""The native fast path between nodes matches the slow path, and leaves unusual messages to the slow path."""

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import SDP
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.clients.resume_point import ResumePoint
from palaver.cluster.rooms.replica.snapshot import event_records
from palaver.native import ClientProxy, ClientTrafficLink, HeartbeatReplyCache, HeartbeatReplyContext, Outbox, Outboxes
from palaver.protocol.codec import BINARY, TEXT, data_frame

CLIENTS = [0, 127, 128, 255, 256, 65_535, 65_536, 2**32 - 1, 2**32]
REQUEST = b'{"jsonrpc":"2.0","id":7,"method":"sdpOffer","params":{}}'


class Sink(Outbox):
    """Somebody who is sent frames."""

    def __new__(cls) -> Sink:
        return super().__new__(cls, Outboxes(lambda: None, 1 << 20, 1 << 20))


def proxy(link: ClientTrafficLink, client: int, sink: Sink, bookmark: ResumePoint) -> ClientProxy:
    caches = HeartbeatReplyContext(tuple, lambda: 0.0, lambda: 0.0, {}, 1.0, 1.0)
    return ClientProxy(link, client, sink, bookmark, HeartbeatReplyCache(caches, bookmark, False))


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("size", [100, 255, 256, 65_535, 65_536])
def test_inter_node_fast_path_encodes_client_traffic_like_the_python_path(client: int, size: int) -> None:
    sent: list[bytes] = []
    link = ClientTrafficLink("there", sent.append, None, {})
    message = REQUEST + b" " * (size - len(REQUEST))
    assert proxy(link, client, Sink(), ResumePoint("s", False)).pass_on(message)
    assert sent.pop() == wire.encode(wire.MessagesFromClient(client, [message]))
    box, frames = Sink(), [data_frame(TEXT, message), data_frame(TEXT, b"{}")]
    for frame in frames:
        box.send_frame(frame)
    link.tell(client, box)
    assert sent == [wire.encode(wire.FramesToClient(client, b"".join(frames)))]
    assert box.waiting_bytes == 0


def test_inter_node_fast_path_leaves_batches_joins_and_binary_frames_to_the_general_path() -> None:
    sent: list[bytes] = []
    link = ClientTrafficLink("there", sent.append, None, {})
    bookmark, sink = ResumePoint("s", False), Sink()
    way = link.proxies[5] = proxy(link, 5, sink, bookmark)
    for odd in (b'{"jsonrpc":"2.0","id":"7","method":"leave"}', b"[" + REQUEST + b"]"):
        assert not way.pass_on(odd)
    assert (sent, bookmark.unanswered) == ([], {})
    reply = data_frame(TEXT, b'{"jsonrpc":"2.0","id":7,"result":{}}')
    join = data_frame(TEXT, b'{"jsonrpc":"2.0","id":8,"result":{"session":{"id":"s"}}}')
    bookmark.record_request(REQUEST)
    for left in (
        wire.FramesToClient(5, reply + join),
        wire.FramesToClient(5, reply + reply[:-1]),
        wire.FramesToClient(5, data_frame(BINARY, b"\x80")),
        wire.FramesToClient(6, reply),
        wire.MessagesFromClient(5, [REQUEST]),
        wire.ClientDetached(5, 1000),
    ):
        assert not link.take(wire.encode(left))
    assert (bookmark.unanswered, sink.waiting_bytes) == ({7: REQUEST}, 0)
    assert link.take(wire.encode(wire.FramesToClient(5, reply)))
    assert (bookmark.unanswered, sink.take_frames()) == ({}, reply)
    sink.is_slow = True
    assert not link.take(wire.encode(wire.FramesToClient(5, reply)))


def test_offer_forwarded_to_a_room_on_another_node_is_not_decoded_in_python(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster("a", "b")
    people = [cluster.enter_at("a", "alice"), cluster.enter_at("b", "bob")]
    home = next(each for each in people if isinstance(each.fast_path, ClientProxy))
    other = next(each for each in people if each is not home)
    relay = {"transport": "p", "direction": "p2p", "to": other.peer, "sdp": SDP}
    home.call("sdpOffer", generation=0, **relay)  # which opens the fast path of the remote client
    monkeypatch.setattr(wire, "decode", None)
    home.call("sdpOffer", generation=1, **relay)
    assert [each["generation"] for each in other.take("transportOffer")] == [0, 1]


@pytest.mark.parametrize("ids", [(None, None), ("one", "two")], ids=["without ids", "with ids"])
def test_chat_messages_are_replicated_without_python_in_a_form_that_python_reads(
    ids: tuple[str | None, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = Cluster("a", "b")
    people = [cluster.enter_at("a", "alice"), cluster.enter_at("b", "bob")]
    owner, successor = cluster.nodes[cluster.owner("room")], cluster.nodes[cluster.successor("room")]
    speaker = next(person for person in people if person.node is owner)
    speaker.call("sendMessage", topic="t", data=0)
    cluster.advance(0.1)
    room, replica, sent = owner.plane.sessions.rooms["room"], successor.router.replicas["room"], []
    receive = successor.router.links.received
    monkeypatch.setattr(
        successor.router.links, "received", lambda member, messages: (sent.extend(messages), receive(member, messages))
    )
    monkeypatch.setattr(owner.router.replica_sender, "_replicate", lambda *_: pytest.fail("replicated in Python"))
    monkeypatch.setitem(successor.router._handlers, wire.ReplicatedEvents, lambda *_: pytest.fail("applied in Python"))
    replies = [speaker.call("sendMessage", topic="t", data="x" * 300, **({"id": id} if id else {})) for id in ids]

    expected = {reply["id"]: reply["at"] for reply in replies if ids[0]}
    assert (replica.snapshot().events[-2:], replica.seq) == (event_records(room, 2), room.log.seq)
    assert replica.replies.get(speaker.peer, {}) == expected
    changes = [change for change in map(wire.decode, sent) if isinstance(change, wire.ReplicatedEvents)]
    assert [change.seq for change in changes] == [room.log.seq - 1, room.log.seq]
    assert {id: at for change in changes for _, id, at in change.answers} == expected
