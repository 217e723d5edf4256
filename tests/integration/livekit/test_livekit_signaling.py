"""LiveKit's signaling without an SDK: refusals, unusual clients, and limits."""

import asyncio
import logging
from collections.abc import Callable

import pytest
from aiohttp import ClientSession, ClientWebSocketResponse, WSMsgType, WSServerHandshakeError
from livekit.protocol.models import ClientInfo, DisconnectReason
from livekit.protocol.rtc import (
    JoinRequest,
    LeaveRequest,
    Ping,
    RequestResponse,
    SignalRequest,
    SignalResponse,
    UpdateParticipantMetadata,
)

from harness.livekit.raw_client import joined, receive, send
from harness.processes.node import running_node
from harness.rtc.scripted_calls import LiveKitCaller, encode_join_request, first_livekit_offer, scripted_call
from harness.rtc.whip import endpoint_url
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect
from palaver.doors import websocket
from palaver.doors.livekit import participant, signal_socket, subscriptions

LIVEKIT = {"livekit": True}


async def test_livekit_client_gets_an_sdp_offer_even_in_an_empty_room() -> None:
    async with running_node(doors=LIVEKIT) as node, joined(node, node.token("ann", "r")) as ann:
        answer = (await receive(ann, "join")).join
        assert (answer.room.name, answer.participant.identity, answer.subscriber_primary) == ("r", "ann", False)
        offer = (await receive(ann, "offer")).offer
        assert offer.sdp.startswith("v=0") and "a=ice-ufrag:" in offer.sdp


async def test_livekit_go_sdk_is_told_to_wait_only_for_the_connection_that_the_node_offers() -> None:
    async with running_node(doors=LIVEKIT) as node, joined(node, node.token("gus", "r"), "/rtc?sdk=go") as gus:
        assert (await receive(gus, "join")).join.subscriber_primary
        assert "m=application" in (await receive(gus, "offer")).offer.sdp


def path_with_offer(sdk: ClientInfo.SDK) -> str:
    request = JoinRequest(client_info={"sdk": sdk}, publisher_offer={"type": "offer", "sdp": first_livekit_offer()})
    return f"/rtc?join_request={encode_join_request(request)}"


async def test_offer_in_the_join_request_of_the_livekit_go_sdk_is_answered_after_its_first_candidate(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def announces_ben(message: SignalResponse) -> bool:
        return any(other.identity == "ben" for other in message.update.participants)

    monkeypatch.setattr(participant, "CANDIDATE_SECONDS", 3600)
    async with (
        running_node(doors=LIVEKIT) as node,
        joined(node, node.token("gus", "r"), path_with_offer(ClientInfo.GO)) as gus,
    ):
        await send(gus, ping=1)
        for identity in ("ann", "ben"):  # the later offers of other SDKs are answered meanwhile
            async with joined(node, node.token(identity, "r"), path_with_offer(ClientInfo.JS)) as client:
                await receive(client, "answer")
        while not announces_ben(message := SignalResponse.FromString(await gus.receive_bytes(timeout=TIMEOUT_SECONDS))):
            assert not message.HasField("answer")
        await send(gus, trickle={"candidateInit": "{}"})
        await receive(gus, "answer")
        await receive(gus, "pong")


async def test_livekit_go_sdk_without_candidates_gets_its_answer_and_loses_no_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(participant, "CANDIDATE_SECONDS", 0.01)
    async with (
        running_node(doors=LIVEKIT) as node,
        joined(node, node.token("gus", "r"), path_with_offer(ClientInfo.GO)) as gus,
    ):
        await receive(gus, "answer")
        for timestamp in (1, 2):
            await send(gus, ping_req={"timestamp": timestamp})
            assert (await receive(gus, "pong_resp")).pong_resp.last_ping_timestamp == timestamp


async def test_livekit_client_subscribes_to_all_tracks_of_one_offer_with_one_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    batches: list[int] = []
    create = subscriptions.Subscriptions._create_consumers

    async def count(self: subscriptions.Subscriptions, producers: list[str]) -> set[str]:
        batches.append(len(producers))
        return await create(self, producers)

    monkeypatch.setattr(subscriptions.Subscriptions, "_create_consumers", count)
    async with running_node(doors=LIVEKIT) as node, scripted_call(node.url, "r") as call:
        await call.fill(LiveKitCaller, 2)
    assert batches == [2, 2]


async def test_livekit_client_learns_why_its_token_is_refused() -> None:
    async with running_node(doors=LIVEKIT) as node, ClientSession() as http:
        root = node.url.removesuffix("/v1").replace("ws:", "http:")
        good = node.token("ann", "r")
        for token, status in ((good, 200), (good + "x", 401), ("", 401), (node.token("ann"), 401)):
            for path in ("/rtc/validate", "/rtc/v1/validate"):
                async with http.get(root + path, params={"access_token": token}) as answer:
                    assert answer.status == status
                    assert answer.headers["Access-Control-Allow-Origin"] == "*"
                    assert not token or token not in await answer.text()
            if status != 200:
                with pytest.raises(WSServerHandshakeError) as refused:
                    await http.ws_connect(f"{root}/rtc", params={"access_token": token})
                assert refused.value.status == status


async def test_livekit_client_learns_that_the_node_is_full_or_draining() -> None:
    async with running_node(doors=LIVEKIT, gateway={"max_connections": 2}) as node, ClientSession() as http:

        async def validate() -> set[tuple[int, str, str]]:
            answers = set()
            for path in ("/rtc/validate", "/rtc/v1/validate"):
                async with http.get(
                    endpoint_url(node, path), params={"access_token": node.token("cid", "r")}
                ) as answer:
                    answers.add((answer.status, await answer.text(), answer.headers["Access-Control-Allow-Origin"]))
            return answers

        async with joined(node, node.token("ann", "r")), joined(node, node.token("ben", "r")):
            assert await validate() == {(503, "this node is full", "*")}
        await wait_until(lambda: not node.node.gateway.table.is_full())
        node.node.gateway.set_draining(True)
        assert await validate() == {(503, "this node is draining", "*")}


async def test_each_kind_of_unknown_livekit_request_is_logged_once(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(participant, "_unknown_requests", set())
    caplog.set_level(logging.INFO, participant.__name__)
    of_a_newer_sdk = b"\xc2\x3e\x00"  # an empty message in field 1000
    async with running_node(doors=LIVEKIT) as node:
        for identity in ("ann", "ben"):
            async with joined(node, node.token(identity, "r")) as client:
                for _ in range(2):
                    await send(client, simulate={"speaker_update": 3})
                    await send(client, trickle={"candidateInit": "{}"})
                    await client.send_bytes(of_a_newer_sdk)
                await send(client, ping=1)
                await receive(client, "pong")
    assert [record.getMessage() for record in caplog.records if record.name == participant.__name__] == [
        f"LiveKit clients send the request '{kind}', which has no effect here"
        for kind in ("simulate speaker_update", "unknown")
    ]


async def test_livekit_client_gets_a_leave_request_for_a_locked_room_or_a_lost_session() -> None:
    async with running_node(doors=LIVEKIT) as node:
        async with connect(node.url, node.token("mod", "r", role="moderator")) as moderator:
            await moderator.join("r")
            await moderator.call("lockRoom")
            async with joined(node, node.token("ann", "r")) as ann:
                leave = (await receive(ann, "leave")).leave
                assert (leave.reason, leave.action) == (DisconnectReason.JOIN_FAILURE, LeaveRequest.DISCONNECT)
        async with joined(node, node.token("ann", "r"), "/rtc?reconnect=1&sid=PA_x") as ann:
            leave = (await receive(ann, "leave")).leave
            assert (leave.reason, leave.action) == (DisconnectReason.STATE_MISMATCH, LeaveRequest.RECONNECT)


async def test_refused_livekit_request_is_answered_with_its_request_id() -> None:
    async with running_node(doors=LIVEKIT) as node:
        token = node.token("ann", "r", canUpdateOwnMetadata=False)
        async with joined(node, token) as ann:
            change = UpdateParticipantMetadata(name="Anna", request_id=7)
            await ann.send_bytes(SignalRequest(update_metadata=change).SerializeToString())
            response = (await receive(ann, "request_response")).request_response
            assert (response.request_id, response.reason) == (7, response.NOT_ALLOWED)
            await ann.send_bytes(SignalRequest(ping_req=Ping(timestamp=5)).SerializeToString())
            assert (await receive(ann, "pong_resp")).pong_resp.last_ping_timestamp == 5


async def responses_before_pong(socket: ClientWebSocketResponse) -> list[int]:
    """Send a ping, and return the request ids of the responses that precede its pong."""
    await send(socket, ping=1)
    ids = []
    while not (message := SignalResponse.FromString(await socket.receive_bytes(timeout=TIMEOUT_SECONDS))).pong:
        if message.HasField("request_response"):
            ids.append(message.request_response.request_id)
    return ids


async def test_only_livekit_sdks_built_on_rust_get_each_response_twice() -> None:
    """These SDKs miss a response that arrives before they have registered their request."""
    async with (
        running_node(doors=LIVEKIT) as node,
        joined(node, node.token("jo", "r", canUpdateOwnMetadata=True), "/rtc?sdk=js") as jo,
        joined(node, node.token("pia", "r", canUpdateOwnMetadata=True), "/rtc?sdk=python") as pia,
    ):
        await send(jo, update_metadata={"name": "Jo", "request_id": 1})
        assert await responses_before_pong(jo) == [1]

        await send(pia, update_metadata={"name": "Pia", "request_id": 1})
        await send(pia, update_metadata={"metadata": "x" * 20_000, "request_id": 2})
        await send(pia, get_data_blob_request={"request_id": 3})
        responses = [(await receive(pia, "request_response")).request_response for _ in range(6)]
        responses.sort(key=lambda response: response.request_id)
        assert responses[::2] == responses[1::2]
        outcomes = [(response.request_id, response.reason == RequestResponse.OK) for response in responses[::2]]
        assert outcomes == [(1, True), (2, False), (3, False)]

        await send(pia, update_metadata={"name": "Pia B.", "request_id": 4})
        assert [(await receive(pia, "request_response")).request_response.request_id for _ in range(2)] == [4, 4]
        assert await responses_before_pong(pia) == await responses_before_pong(jo) == []


async def test_responses_that_wait_for_their_repetition_are_limited_and_share_one_timer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    timers: list[Callable[[], object]] = []
    monkeypatch.setattr(signal_socket, "MAX_REPEATS", 2)
    monkeypatch.setattr(signal_socket, "REPEAT_SECONDS", 0)
    async with running_node(doors=LIVEKIT) as node, joined(node, node.token("pia", "r"), "/rtc?sdk=python") as pia:
        await receive(pia, "offer")
        monkeypatch.setattr(signal_socket.SignalSocket, "call_later", lambda _, __, callback: timers.append(callback))
        for request_id in range(1, 6):
            await send(pia, get_data_blob_request={"request_id": request_id})
        assert await responses_before_pong(pia) == [1, 2, 3, 4, 5]
        timers.pop()()
        assert (await responses_before_pong(pia), timers) == ([4, 5], [])


async def test_livekit_client_is_subscribed_to_more_tracks_than_fit_in_one_subscribe_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(subscriptions, "MAX_CONSUMERS_PER_REQUEST", 2)
    async with running_node(doors=LIVEKIT) as node, connect(node.url, node.token("bob", "r")) as bob:
        await bob.join("r")
        for _ in range(5):
            await bob.call("createProducer", transport="t", kind="audio", source="microphone")
        async with joined(node, node.token("ann", "r")) as ann:
            await receive(ann, "join")
            room = node.node.plane.sessions.rooms["r"]
            receiver = room.participants[room.peer_of["ann"]]
            await wait_until(lambda: len(receiver.consumers) == 5)


async def test_silent_livekit_client_is_disconnected_but_keeps_its_session(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(websocket, "HEARTBEAT_SECONDS", 0.2)
    async with running_node(doors=LIVEKIT) as node, joined(node, node.token("ann", "r"), autoping=False) as ann:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while (await ann.receive()).type not in (WSMsgType.CLOSE, WSMsgType.CLOSED):
                pass
        (silent,) = node.node.plane.sessions.rooms["r"].participants.values()
        await wait_until(lambda: silent.session.sink is None)


async def test_livekit_client_that_reads_nothing_is_disconnected() -> None:
    limits = {"outbox_shed_bytes": 20_000, "outbox_close_bytes": 100_000}
    rates = {"told_bytes_per_second": 2**30, "received_bytes_per_second": 2**30}  # the kernel buffers megabytes
    async with (
        running_node(doors=LIVEKIT, gateway={"port": 0, **limits}, limits=rates) as node,
        joined(node, node.token("ann", "r")) as ann,
        connect(node.url, node.token("ben", "r")) as ben,
    ):
        await receive(ann, "join")
        transport = ann._conn.transport  # type: ignore[union-attr]
        transport.pause_reading()
        await ben.join("r")
        participant = next(p for p in node.node.plane.sessions.rooms["r"].participants.values())
        number = 0
        while participant.session.sink is not None:
            await ben.call("updatePeer", attributes={"note": f"{number % 10}" * 4000})
            number += 1
            assert number < 5000
