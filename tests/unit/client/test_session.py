import asyncio
import contextlib

import pytest
from picows import WSMsgType

from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, ConnectionLost, Event, RequestRefused, RequestTimeout, TokenUnavailable
from palaver.client.credentials import Token

from .conftest import Answer, NoWait, Params, Refusal, ScriptedNode


async def events(client: Client, count: int) -> list[Event]:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return [await anext(client.events()) for _ in range(count)]


def names(seen: list[Event]) -> list[str]:
    return [event.name for event in seen]


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
async def test_client_join_returns_the_room_state_and_events_keep_it_up_to_date(
    node: ScriptedNode, encoding: str
) -> None:
    async with node.client(encoding=encoding) as client:
        room = await client.join("r", name="Alice")
        socket = await node.socket(0)
        assert socket.binary is (encoding == "msgpack")
        assert socket.params("join") == {"room": "r", "name": "Alice", "token": "token"}
        assert set(room.peers) == {"bob"}
        assert room.producers["cam"].source == "camera"
        socket.event("peerJoined", 11, peer="carol", identity="c", role="observer")
        socket.event("producerPaused", 13, prev=11, id="cam", peer="bob")
        socket.event("peerSuspended", 14, prev=13, peer="bob")
        assert names(await events(client, 3)) == ["peerJoined", "producerPaused", "peerSuspended"]
        assert room.peers["carol"].role == "observer"
        assert room.producers["cam"].paused
        assert room.peers["bob"].suspended
        socket.event("peerLeft", 15, prev=14, peer="bob", reason="left")
        closed, left = await events(client, 2)
        assert (closed.name, closed["id"], closed["reason"]) == ("producerClosed", "cam", "left")
        assert (left["peer"], left["reason"], left.seq) == ("bob", "left", 15)
        assert not room.producers
        assert set(room.peers) == {"carol"}


async def test_client_sees_no_sequence_gap_for_an_event_batched_with_the_join_reply(node: ScriptedNode) -> None:
    def join(params: Params) -> None:
        head = {"epoch": 1, "seq": 11, "prev": 10}
        event = {"jsonrpc": "2.0", "method": "peerLeft", "params": {**head, "peer": "bob"}}
        node.sockets[0].send([{"jsonrpc": "2.0", "id": 1, "result": node.join()}, event])

    node.answers["join"] = join
    async with node.client() as client:
        room = await client.join("r")
        assert not room.peers
        assert client.state == "joined"


async def test_client_leave_notifies_the_node_and_ends_the_event_stream(node: ScriptedNode) -> None:
    async with node.client() as client:
        await client.join("r")
    assert node.sockets[0].methods() == ["join", "leave"]
    await node.sockets[0].disconnected.wait()
    assert node.sockets[0].close_code == 1000
    assert [event async for event in client.events()] == []
    with pytest.raises(ConnectionLost):
        await client.call("echo")


async def test_client_raises_an_error_with_the_reason_when_the_node_refuses_a_request(
    node: ScriptedNode, client: Client
) -> None:
    node.answers["kickUser"] = lambda params: Refusal("forbidden", need="roomAdmin")
    with pytest.raises(RequestRefused) as caught:
        await client.call("kickUser", peer="bob")
    refused = caught.value
    assert (refused.method, refused.code, refused.reason) == ("kickUser", -32001, "forbidden")
    assert (refused.retry, refused.data["need"]) == ("never", "roomAdmin")
    assert "kickUser" in str(refused)
    assert await client.call("echo", x=1, left_out=None) == {"x": 1}


async def test_refused_room_join_raises_and_the_client_can_try_again(node: ScriptedNode) -> None:
    good, node.answers["join"] = node.answers["join"], lambda params: Refusal("room_locked")
    async with node.client() as client:
        with pytest.raises(RequestRefused):
            await client.join("r")
        node.answers["join"] = good
        await client.join("r")


async def test_client_retries_a_rate_limited_request_after_the_delay_given_by_the_node(node: ScriptedNode) -> None:
    asked: list[float] = []

    def answer(params: Params) -> Answer:
        asked.append(asyncio.get_running_loop().time())
        return Refusal("rate_limited", "same", afterMs=40) if len(asked) == 1 else {"peers": []}

    node.answers["roomInfo"] = answer
    async with node.client() as client:
        assert await client.call("roomInfo") == {"peers": []}
    assert asked[1] - asked[0] >= 0.04


async def test_unanswered_client_request_times_out_and_late_replies_are_ignored(
    node: ScriptedNode, client: Client
) -> None:
    node.answers["slow"] = lambda params: None
    with pytest.raises(RequestTimeout):
        await client.call("slow", seconds=0.01)
    node.sockets[0].send({"jsonrpc": "2.0", "id": 2, "result": {}})
    node.sockets[0].send({"jsonrpc": "2.0", "id": 77, "result": {}})
    assert await client.call("echo", x=1) == {"x": 1}


async def test_client_resumes_its_session_to_fill_a_gap_in_event_sequence_numbers(
    node: ScriptedNode, client: Client
) -> None:
    first = await node.socket(0)
    first.event("peerJoined", 11, peer="carol", identity="c")
    missed = [
        {"method": "peerJoined", "params": {"epoch": 1, "seq": 12, "prev": 11, "peer": "d", "identity": "d"}},
        {"method": "peerLeft", "params": {"epoch": 1, "seq": 13, "prev": 12, "peer": "carol"}},
    ]
    node.join_reply = {"resumed": True, "missed": missed, "seq": 13}
    first.event("peerLeft", 13, prev=12, peer="carol")
    second = await node.socket(1)
    assert second.params("join")["resume"] == {"ticket": "t1", "lastSeq": 11, "epoch": 1}
    seen = await events(client, 5)
    assert names(seen) == ["peerJoined", "reconnecting", "peerJoined", "peerLeft", "resumed"]
    assert first.close_code == 4010
    assert set(client.room.peers) == {"bob", "d"}
    second.event("peerLeft", 14, peer="d")
    await events(client, 1)
    assert set(client.room.peers) == {"bob"}


async def test_client_reports_its_own_producer_as_closed_if_a_room_snapshot_lacks_it(
    node: ScriptedNode, client: Client
) -> None:
    node.answers["createProducer"] = lambda params: {"id": params["id"]}
    node.answers["closeProducer"] = lambda params: {"changed": True}
    room = client.room
    for id in ("mic", "camera", "screen"):
        await client.call("createProducer", id=id)
    await client.call("closeProducer", id="screen")
    you = {"peer": room.you.id, "identity": "alice", "role": room.you.role, "grants": room.grants}
    you["producers"] = [{"id": "camera"}]
    node.join_reply = {"resumed": True, "missed": "snapshot", "you": you}
    node.sockets[0].cut()
    seen = await events(client, 3)
    assert names(seen) == ["reconnecting", "producerClosed", "resumed"]
    assert (seen[1]["id"], seen[1]["peer"]) == ("mic", room.you.id)
    assert room.own == {"camera"}


@pytest.mark.parametrize(
    ("known", "expected"),
    [({"a": 1, "b": 17, "c": 23}, [17, 23]), ({}, [39, 40]), ({"c": 23}, [39, 40])],
    ids=["known", "unknown", "partly known"],
)
async def test_only_messages_from_before_the_first_join_lack_a_sequence_number(
    node: ScriptedNode, known: dict[str, int], expected: list[int]
) -> None:
    old, *missed = ({"id": id, "from": "bob", "identity": "bob", "topic": "chat", "data": id, "at": 1} for id in "abc")
    node.join_reply = {"messages": [old]}
    async with node.client() as client:
        await client.join("r")
        node.join_reply = {"resumed": True, "missed": "snapshot", "seq": 40, "messages": [old, *missed]}
        node.join_reply |= {"messageSeqs": known} if known else {}
        node.sockets[0].cut()
        seen = await events(client, 5)
    assert [event.seq for event in seen if event.name == "message"] == [None, *expected]


async def test_client_request_made_while_reconnecting_waits_until_the_session_has_resumed(
    node: ScriptedNode, client: Client
) -> None:
    node.join_reply = {"resumed": True, "missed": []}
    made: list[asyncio.Task[object]] = []
    client.on("reconnecting", lambda event: made.append(asyncio.create_task(client.call("echo", x=2))))
    node.sockets[0].cut()
    await wait_until(lambda: bool(made), "the loss is noticed")
    assert await made[0] == {"x": 2}
    assert client.state == "joined"
    assert node.sockets[1].methods() == ["join", "echo"]


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
async def test_client_request_with_unencodable_params_fails_at_once_and_keeps_the_session(
    node: ScriptedNode, encoding: str
) -> None:
    node.answers["join"] = lambda params: node.join(resumed="resume" in params, missed=[])
    async with node.client(encoding=encoding) as client:
        await client.join("r")
        with pytest.raises(TypeError):
            await client.say(object())
        (await node.socket(0)).cut()
        assert (await events(client, 1))[0].name == "reconnecting"
        with pytest.raises(TypeError):
            await client.say(object())
        assert await client.call("echo", x=1) == {"x": 1}
        assert len(node.sockets) == 2


async def test_client_reconnect_uses_the_newest_token(node: ScriptedNode, client: Client) -> None:
    node.answers["refreshToken"] = lambda params: {"expiresAt": 0, "iceServers": [{"urls": ["stun:new"]}]}
    node.sockets[0].event("youToken", 11, expiresAt=0, token="pushed")
    node.sockets[0].event("youToken", 12, expiresAt=0)
    await events(client, 2)
    node.sockets[0].cut()
    assert (await node.socket(1)).params("join")["token"] == "pushed"
    assert names(await events(client, 2)) == ["reconnecting", "rejoined"]
    await client.call("refreshToken", token="brought")
    assert client.room.ice_servers == [{"urls": ["stun:new"]}]
    node.sockets[1].cut()
    assert (await node.socket(2)).params("join")["token"] == "brought"


async def test_client_refreshes_a_token_before_expiry_if_the_node_does_not_renew_it(node: ScriptedNode) -> None:
    tokens = iter(["the.first.token", "the.second.token"])

    async def token() -> str:
        return next(tokens)

    node.answers["refreshToken"] = lambda params: {"expiresAt": 0, "iceServers": []}
    async with Client(node.url, token) as client:
        await client.join("r")
        node.sockets[0].event("youToken", 11, expiresAt=0, token="pushed")
        node.sockets[0].event("youToken", 12, expiresAt=0)
        await wait_until(lambda: "refreshToken" in node.sockets[0].methods(), "the client brings another")
        assert node.sockets[0].methods() == ["join", "refreshToken"]
        assert node.sockets[0].params("refreshToken") == {"token": "the.second.token"}


async def await_cancelled_request() -> str:
    request: asyncio.Future[str] = asyncio.Future()
    request.cancel()
    return await request


@pytest.mark.parametrize(
    ("token", "cause"), [(await_cancelled_request, "CancelledError"), (iter(()).__next__, "StopIteration")]
)
async def test_join_names_an_exception_of_the_token_function_that_asyncio_treats_specially(
    node: ScriptedNode, token: Token, cause: str
) -> None:
    async with Client(node.url, token) as client:
        with pytest.raises(TokenUnavailable, match=cause):
            await client.join("r")


async def test_token_function_without_async_may_use_the_event_loop(node: ScriptedNode) -> None:
    async with Client(node.url, lambda: asyncio.create_task(asyncio.sleep(0, "the.first.token"))) as client:
        await client.join("r")
        assert node.sockets[0].params("join")["token"] == "the.first.token"


async def test_join_can_be_cancelled_during_its_token_function(node: ScriptedNode) -> None:
    called = asyncio.Event()

    async def token() -> str:
        called.set()
        return await asyncio.Future[str]()

    joining = asyncio.create_task(Client(node.url, token).join("r"))
    await called.wait()
    joining.cancel()
    with pytest.raises(asyncio.CancelledError):
        await joining


async def test_client_numbers_its_attempts_and_keeps_its_token(node: ScriptedNode) -> None:
    tokens = iter(["the.first.token", "the.second.token"])

    def join(params: Params) -> Answer:
        if len(node.sockets) == 2:
            return Refusal("unavailable", "reconnect", afterMs=1)
        if len(node.sockets) == 3:
            node.sockets[2].cut()
            return None
        return node.join()

    async with Client(node.url, lambda: next(tokens), chance=NoWait()) as client:
        await client.join("r")
        node.answers["join"] = join
        node.sockets[0].close(4001, "restarting")
        seen = await events(client, 4)
        assert names(seen) == ["reconnecting"] * 3 + ["rejoined"]
        assert [event["attempt"] for event in seen[:3]] == [1, 2, 3]
        assert "restarting" in seen[0]["reason"]
        assert [s.params("join")["token"] for s in node.sockets] == ["the.first.token"] * 4


@pytest.mark.parametrize(("code", "reason"), [(4502, "kicked by mod"), (4504, ""), (1000, ""), (1007, "")])
async def test_client_ends_the_session_on_a_close_code_that_forbids_reconnecting(
    node: ScriptedNode, code: int, reason: str
) -> None:
    async with node.client() as client:
        await client.join("r")
        node.answers["slow"] = lambda params: None
        request = asyncio.create_task(client.call("slow"))
        await wait_until(lambda: "slow" in node.sockets[0].methods(), "the request is sent")
        node.sockets[0].close(code, reason)
        with pytest.raises(ConnectionLost) as caught:
            await events(client, 1)
        assert (caught.value.code, caught.value.reconnect) == (code, False)
        assert reason in str(caught.value)
        with pytest.raises(ConnectionLost):
            await request
        assert client.state == "closed"
    assert len(node.sockets) == 1


async def test_client_with_reconnect_disabled_raises_connection_lost_when_its_socket_drops(node: ScriptedNode) -> None:
    async with node.client(reconnect=False) as client:
        await client.join("r")
        node.sockets[0].cut()
        with pytest.raises(ConnectionLost) as caught:
            await events(client, 1)
        assert caught.value.reconnect
    assert len(node.sockets) == 1


async def test_client_closes_its_socket_and_reconnects_when_heartbeats_go_unanswered(node: ScriptedNode) -> None:
    node.join_reply = {"session": {"id": "s", "ticket": "t", "pingMs": 20, "graceMs": 10_000}}
    async with node.client() as client:
        await client.join("r")
        node.answers["heartbeat"] = lambda params: None
        await node.socket(1)
        await wait_until(lambda: node.sockets[0].close_code == 4003, "the socket is closed with the reason")


async def test_client_names_its_room_in_the_url_and_asks_to_be_spread_once_the_room_has_an_audience(
    node: ScriptedNode,
) -> None:
    client = node.client()
    await client.join("r")
    async with client:
        node.sockets[0].cut()
        (await node.socket(1)).event("audienceSize", 11, size=500, listed=2)
        await wait_until(lambda: client.room.audience == 500, "the audience")
        node.sockets[1].cut()
        await node.socket(2)
    assert node.targets == [b"/v1?room=r", b"/v1?room=r", b"/v1?room=r&spread=1"]


async def test_client_asks_a_load_balancer_for_any_node_until_a_refused_resume_succeeds(node: ScriptedNode) -> None:
    client = node.client()
    await client.join("r")
    async with client:
        refusals = [Refusal("unavailable", "elsewhere")]
        node.answers["join"] = lambda params: refusals.pop() if refusals else node.join()
        node.sockets[0].cut()
        await node.socket(2)
        await wait_until(lambda: client.state == "joined", "the client has the reply")
        node.sockets[2].cut()
        await node.socket(3)
    assert [target.endswith(b"&spread=1") for target in node.targets] == [False, False, True, False]


async def test_client_heartbeats_report_the_last_seen_event_number_and_the_round_trip_time(node: ScriptedNode) -> None:
    node.join_reply = {"session": {"id": "s", "ticket": "t", "pingMs": 50, "graceMs": 10_000}}
    async with node.client() as client:
        await client.join("r")
        node.sockets[0].event("peerLeft", 11, peer="bob")
        await wait_until(lambda: client.rtt_seconds is not None, "the first answer")
        seen = node.sockets[0].seen
        await wait_until(lambda: any(p.get("seqSeen") == 11 and "rttMs" in p for _, p in seen), "the next beat")


@pytest.mark.parametrize(
    "junk",
    [b"hello", b"[1]", b'{"method": 7}', b'{"method": "peerLeft", "params": {"peer": []}}', b"\xff", b"[" * 5000],
)
async def test_client_ends_the_session_with_close_code_1002_on_an_undecodable_message(
    node: ScriptedNode, client: Client, junk: bytes
) -> None:
    node.sockets[0].raw(junk)
    with pytest.raises(ConnectionLost) as caught:
        await events(client, 1)
    assert caught.value.code == 1002


async def test_client_raises_instead_of_hanging_on_a_malformed_join_reply(node: ScriptedNode) -> None:
    node.answers["join"] = lambda params: {"session": {}}
    async with node.client() as client:
        with pytest.raises(Exception, match="breaks the protocol"):
            await client.join("r")


async def test_client_reassembles_fragmented_websocket_messages(node: ScriptedNode, client: Client) -> None:
    socket = node.sockets[0]
    message = b'{"method":"peerLeft","params":{"epoch":1,"seq":11,"prev":10,"peer":"bob"}}'
    socket.raw(message[:20], WSMsgType.TEXT, fin=False)
    socket.transport.send_ping(b"between")
    socket.raw(message[20:40], WSMsgType.CONTINUATION, fin=False)
    socket.raw(message[40:], WSMsgType.CONTINUATION)
    assert names(await events(client, 2)) == ["producerClosed", "peerLeft"]


@pytest.mark.parametrize("frames", [[(WSMsgType.CONTINUATION, True)], [(WSMsgType.TEXT, False)] * 2])
async def test_client_closes_with_1002_on_websocket_fragments_out_of_order(
    node: ScriptedNode, client: Client, frames: list[tuple[WSMsgType, bool]]
) -> None:
    for kind, fin in frames:
        node.sockets[0].raw(b"{}", kind, fin=fin)
    await wait_until(lambda: node.sockets[0].close_code == 1002, "the client closes")


async def test_client_disconnects_on_a_websocket_frame_with_reserved_bits(node: ScriptedNode, client: Client) -> None:
    node.sockets[0].raw(b"{}", rsv1=True)
    await wait_until(lambda: node.sockets[0].disconnected.is_set(), "the client closes")


async def test_client_event_listener_is_called_until_removed_even_if_another_listener_raises(
    node: ScriptedNode, client: Client
) -> None:
    heard: list[str] = []

    def bad(event: Event) -> None:
        raise ZeroDivisionError

    client.on("peerLeft", bad)
    end = client.on("peerLeft", lambda event: heard.append(event["peer"]))
    node.sockets[0].event("peerLeft", 11, peer="bob")
    await events(client, 1)
    end()
    node.sockets[0].event("peerLeft", 12, peer="carol")
    await events(client, 1)
    assert heard == ["bob"]


@pytest.mark.parametrize("path", ["/nothing-here", ":1"])
async def test_client_raises_connection_lost_with_the_url_of_an_unreachable_node(node: ScriptedNode, path: str) -> None:
    url = node.url.removesuffix("/v1") + path if path != ":1" else f"ws://{UNUSED_ADDRESS}/v1"
    with pytest.raises(ConnectionLost) as caught:
        await Client(url, "token")
    assert caught.value.code == 1006
    assert url in str(caught.value)
    assert caught.value.reconnect


async def test_leave_during_a_reconnect_closes_the_client(node: ScriptedNode) -> None:
    async with node.client() as client:
        await client.join("r")
        node.answers["join"] = lambda params: None
        node.sockets[0].cut()
        await wait_until(lambda: client.state == "reconnecting", "the loss is noticed")
    assert client.state == "closed"
    with contextlib.suppress(StopAsyncIteration):
        assert (await anext(client.events())).name == "reconnecting"
