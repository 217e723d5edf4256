"""Clients of a room on another node: their resume point at the home node, and what happens when the room is unreachable."""

import msgspec
import pytest

from harness.histories.takeover import Takeover
from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import SDP, Client, Refusal, Stage
from palaver.cluster.rooms.clients.resume_point import ResumePoint
from palaver.protocol.codec import JSON, MSGPACK, TEXT, Codec, data_frame
from palaver.protocol.errors import ProtocolError
from palaver.rooms.rule_values import LOCK, RoomLock


def test_late_reattach_of_a_proxied_client_does_not_displace_the_sessions_current_socket() -> None:
    stage = Stage()
    alice = stage.enter("alice")
    session = stage.plane.sessions.rooms["room"].participants[alice.peer].session
    late = Client(stage, 2, None, False)
    stage.plane.messages.connected(late, session.session_id, alice.seq)
    assert late.closed is not None
    assert late.closed[0] == 4010
    assert alice.call("heartbeat", t=1)["t"] == 1


def without_a_way() -> tuple[Cluster, ClusterClient]:
    """Each of four reaches its neighbours alone: one sees the owner, and who is at the other end has no way there."""
    cluster = Cluster("a", "b", "c", "d")
    clients = {name: cluster.enter_at(name, f"user at {name}") for name in cluster.nodes}
    owner = cluster.owner()
    near, between, home = cluster.others(owner)
    for one, other in ((owner, between), (owner, home), (near, home)):
        cluster.network.cut(cluster.nodes[one].member, cluster.nodes[other].member)
    return cluster, clients[home]


def test_requests_to_a_room_without_owner_fail_as_unavailable_after_three_seconds() -> None:
    cluster, client = without_a_way()
    request = client.request("roomInfo")
    cluster.advance(1.6 + 2.8)  # the link is silent, then the owner is looked for
    assert client.replies == {}
    cluster.advance(1.0)
    with pytest.raises(Refusal, match="unavailable") as refused:
        client.result(request)
    assert refused.value.data["afterMs"] > 0
    assert client.closed is not None
    assert client.closed[0] == 4010


def test_clients_node_answers_heartbeats_while_it_looks_for_the_room_owner() -> None:
    cluster, client = without_a_way()
    forwarded = client.request("heartbeat", t=1)
    cluster.advance(1.6 + 1.4)
    assert client.result(forwarded)["t"] == 1
    waiting = client.request("heartbeat", t=2)
    cluster.advance(0.1)
    assert client.result(waiting)["t"] == 2


def test_heartbeat_that_arrives_with_another_request_does_not_wait_for_the_room_owner() -> None:
    cluster, client = without_a_way()
    cluster.advance(1.6 + 1.4)
    requests = {"id": 8, "method": "roomInfo", "params": {}}, {"id": 9, "method": "heartbeat", "params": {"t": 1}}
    client.receive(*(msgspec.json.encode({"jsonrpc": "2.0", **request}) for request in requests))
    assert [*client.replies] == [9]
    cluster.advance(3.0)
    with pytest.raises(Refusal, match="unavailable"):
        client.result(8)


def test_client_proxy_tracks_unanswered_batches_and_invalid_requests_but_no_notifications() -> None:
    bookmark = ResumePoint("s", binary=False)
    batch = b'[{"jsonrpc":"2.0","id":1,"method":"m"},{"jsonrpc":"2.0","id":"x","method":"m"},7]'
    refused, notification = b'{"id":-1}', b'{"jsonrpc":"2.0","method":"m"}'
    for message in (batch, refused, notification):
        bookmark.record_request(message)
    assert bookmark.take_unanswered() == [batch, refused]
    for message in (batch, refused):
        bookmark.record_request(message)
    bookmark.record_frame(data_frame(TEXT, b'[{"id":1,"result":{}},{"id":"x","error":{}},{"id":null,"error":{}}]'))
    assert bookmark.take_unanswered() == []


def test_client_proxy_bounds_its_unanswered_requests_when_reply_ids_do_not_match() -> None:
    bookmark = ResumePoint("s", binary=False)
    for number in range(1000):
        bookmark.record_request(b'{"jsonrpc":"2.0","id":%d,"method":"m","id":0}' % number)
        bookmark.record_frame(data_frame(TEXT, b'{"jsonrpc":"2.0","id":0,"result":{}}'))
    assert len(bookmark.take_unanswered()) <= ResumePoint.MAX_UNANSWERED


def test_client_flooding_an_unreachable_room_is_disconnected() -> None:
    cluster, client = without_a_way()
    cluster.advance(2.5)
    for _ in range(20):
        client.receive(b" " * (1 << 18))
    assert client.closed is not None
    assert client.closed[0] == 4013


@pytest.mark.parametrize("codec", [JSON, MSGPACK], ids=["json", "msgpack"])
@pytest.mark.parametrize("id", [0, 7, 2**62, "a", 'an "id"'])
def test_client_proxy_tracks_unanswered_requests_and_the_last_event_seq_for_failover(
    codec: Codec, id: int | str
) -> None:
    bookmark = ResumePoint("s", binary=codec is MSGPACK)
    encode = msgspec.json.encode if codec is JSON else msgspec.msgpack.encode
    other = encode({"jsonrpc": "2.0", "id": 1, "method": "m"})
    for message in ({"jsonrpc": "2.0", "id": id, "method": "m"}, {"method": "m", "params": {}, "id": id}):
        for answer in (codec.reply(id, {"seq": 3}), codec.failure(id, ProtocolError("not_found"))):
            bookmark.record_request(encode(message))
            bookmark.record_request(other)
            bookmark.record_frame(codec.frame(answer))
            assert bookmark.take_unanswered() == [other]
    for seq in (1, 200, 70_000):
        bookmark.record_frame(codec.frame(codec.event("peerLeft", 10**15, seq, seq - 1, encode({"peer": "p"}))))
        assert bookmark.last_seq == seq


def test_client_is_unaffected_by_the_failure_of_the_owner_node_of_a_room_that_refused_it() -> None:
    cluster = Cluster("a", "b", "c")
    for room in map(str, range(20)):
        cluster.enter_at("a", "owner", room, role="owner")
    a, b, c = cluster.nodes.values()
    locked = next(room for room in b.plane.sessions.rooms if a.router.replicas.get(room))
    b.plane.sessions.rooms[locked].decide({LOCK: RoomLock("closed")}, "", by=None)
    room = next(iter(c.plane.sessions.rooms))
    client = cluster.connect_at("a")
    with pytest.raises(Refusal, match="room_locked"):
        client.join(locked, token=cluster.token("client"))
    client.join(room, token=cluster.token("client"))
    cluster.kill("b")
    cluster.advance(0.3)
    assert client.closed is None
    assert client.call("roomInfo")["room"]["id"] == room


@pytest.mark.xfail(strict=True, reason="EventLogTail does not know the receivers of dropped events")
def test_client_that_sent_more_than_the_event_log_holds_stays_connected_through_a_room_takeover() -> None:
    takeover = Takeover("killed")
    one, guest = takeover.away[0], takeover.at_owner
    offer = {"transport": "p", "direction": "p2p", "to": guest.peer, "sdp": SDP + "a=x\r\n" * 5000}
    for generation in range(1, 45):  # more than `limits.log_bytes`
        one.call("sdpOffer", generation=generation, **offer)
        takeover.cluster.advance(0.2)
    takeover.cause_failure()
    takeover.settle()
    assert one.closed is None
