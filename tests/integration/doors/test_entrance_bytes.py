"""Any bytes at any entrance are accepted, or refused with a documented answer, and never disturb another client."""

import asyncio
import json
import logging
import random
from collections.abc import AsyncIterator

import jwt
import pytest
from google.protobuf import json_format
from google.protobuf.message_factory import GetMessageClass
from livekit.protocol import agent_dispatch, room
from livekit.protocol.agent import WorkerMessage
from livekit.protocol.rtc import JoinRequest, SignalRequest

from harness.clients.entrances import (
    API_CALLER,
    CLIENTS,
    DOORS,
    LIVEKIT,
    PARTICIPANT,
    WHIP,
    WORKER,
    Client,
    entered,
    exchange,
    frame,
    http_request,
    raw_connection,
)
from harness.inputs.costly_inputs import join_query
from harness.inputs.door_fuzzing import ROUNDS, mutated, random_message
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import SECRET
from harness.rtc.whip import CREDENTIALS, FRAGMENT
from palaver.doors.livekit.twirp import STATUS

STATUSES = {101, 200, 201, 204, 400, 401, 403, 404, 405, 406, 408, 409, 412, 413, 415, 417, 426, 431, 501, 503, 505}
CLOSE_CODES = {1000, 1002, 1003, 1007, 1009, 4501, 4505}
METHODS = {
    f"{service.name}/{method.name}": GetMessageClass(method.input_type)
    for message in (room.CreateRoomRequest, agent_dispatch.AgentDispatch)
    for service in message.DESCRIPTOR.file.services_by_name.values()
    for method in service.methods
}


@pytest.fixture
async def node(caplog: pytest.LogCaptureFixture) -> AsyncIterator[RunningNode]:
    """Provide a node, and assert afterwards that it has logged no error."""
    unlimited = {"request_burst": 10**6, "received_burst_bytes": 1 << 30, "room_participants": 10_000}
    async with running_node(doors=DOORS, limits=unlimited, gateway={"handshake_seconds": 1.0}) as running:
        yield running
    errors = [record for record in caplog.get_records("call") if record.levelno >= logging.ERROR]
    assert not {(record.getMessage(), record.exc_text) for record in errors}


async def assert_documented_answers(node: RunningNode, requests: list[bytes]) -> None:
    """Send requests, many at a time, because incomplete ones are only refused at the node's time limit."""
    connections = asyncio.Semaphore(32)

    async def status_of(request: bytes) -> int:
        async with connections:
            status = (await exchange(node.url, request)).status
        assert status in {0, *STATUSES}, request
        return status

    statuses = set(await asyncio.gather(*map(status_of, requests)))
    assert 400 in statuses and statuses & {101, 200, 201}, "some mutations are harmless, and others are not"


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
async def test_corrupted_http_request_to_any_client_endpoint_gets_a_documented_status(
    node: RunningNode, client: Client
) -> None:
    rng = random.Random(client.name)
    requests = []
    for number in range(10 * ROUNDS):
        token = client.token(f"user{number}")
        query = rng.choice(("", f"?access_token={token}&browser=x&sid=x&reconnect=1", join_query(JoinRequest())))
        usual = client.request(token, {"Origin": "https://a.example", "X-Forwarded-For": "10.0.0.1"}, query=query)
        requests += [mutated(rng, usual) for _ in range(8)]
        requests += [client.request(token, body=mutated(rng, client.body)) for _ in range(8 if client.body else 0)]
        requests += [
            client.request(token, {name: mutated(rng, b"a:1").decode(errors="surrogateescape")})
            for name in ("Host", "Authorization", "Content-Type", "Content-Encoding", "Expect")
        ]
        requests.append(client.request(token, query=mutated(rng, b"/garden").decode(errors="surrogateescape")))
    await assert_documented_answers(node, requests)


async def test_corrupted_http_request_for_a_whip_session_gets_a_documented_status(node: RunningNode) -> None:
    rng = random.Random(1)
    requests = []
    for number in range(10 * ROUNDS):
        location = (await exchange(node.url, WHIP.request(WHIP.token(f"user{number}")))).headers["location"]
        for _ in range(6):
            version = mutated(rng, b'"1"').decode(errors="surrogateescape")
            headers = {"Content-Type": FRAGMENT, "If-Match": rng.choice(("*", version))}
            patch = http_request("PATCH", location, headers, mutated(rng, CREDENTIALS.encode()))
            requests += [patch, mutated(rng, patch), mutated(rng, http_request("DELETE", f"{location}x", {}))]
    await assert_documented_answers(node, requests)


@pytest.mark.parametrize("client", [client for client in CLIENTS if client.opcode], ids=lambda client: client.name)
async def test_corrupted_frames_close_the_websocket_with_a_documented_code(node: RunningNode, client: Client) -> None:
    rng = random.Random(client.name)
    for number in range(40 * ROUNDS):
        damaged = rng.choice(
            (frame(mutated(rng, client.ping), client.opcode), mutated(rng, frame(client.ping, client.opcode)))
        )
        async with entered(node.url, client, client.token(f"user{number}")) as connection:
            connection.writer.write(damaged)
            connection.writer.write_eof()
            assert await connection.closed() in {1005, 1006, *CLOSE_CODES}, damaged


@pytest.mark.parametrize(("client", "kind"), [(LIVEKIT, SignalRequest), (WORKER, WorkerMessage)], ids=["rtc", "agent"])
async def test_fuzzed_livekit_messages_disturb_no_other_client(node: RunningNode, client: Client, kind: type) -> None:
    rng = random.Random(client.name)
    async with entered(node.url, LIVEKIT, LIVEKIT.token("ann")) as ann:
        listening = asyncio.create_task(ann.read_to_the_end())
        for _ in range(25 * ROUNDS):
            request = random_message(rng, JoinRequest())
            request.reconnect = rng.random() < 0.2
            query = rng.choice(("", join_query(request))) if client is LIVEKIT else ""
            greeting = random_message(rng, WorkerMessage(register={}).register)
            async with raw_connection(node.url, client.request(client.token(), query=query)) as connection:
                status = (await connection.read_response()).status
                assert status in STATUSES
                if status == 101:
                    messages = [random_message(rng, kind()) for _ in range(20)]
                    if client is WORKER:
                        messages.insert(0, WorkerMessage(register=greeting))
                    connection.writer.write(
                        b"".join(frame(message.SerializeToString()) for message in messages) + frame(b"\xff")
                    )
                    assert await connection.closed() in CLOSE_CODES
        assert not listening.done()
        listening.cancel()


@pytest.mark.parametrize("identity", ["", "mallory"], ids=["server", "moderator"])
async def test_fuzzed_livekit_api_calls_get_a_result_or_a_twirp_error(node: RunningNode, identity: str) -> None:
    rng = random.Random(identity)
    claims = jwt.decode(API_CALLER.token(roomCreate=True, roomList=True), options={"verify_signature": False})
    token = jwt.encode(claims | {"sub": identity}, SECRET)
    for _ in range(12 * ROUNDS):
        async with entered(node.url, rng.choice((LIVEKIT, PARTICIPANT)), LIVEKIT.token("ann")):
            for method, kind in rng.sample([*METHODS.items()], len(METHODS)):
                request, content_type = random_message(rng, kind()), rng.choice(("json", "protobuf"))
                body = (
                    request.SerializeToString()
                    if content_type == "protobuf"
                    else json_format.MessageToJson(request).encode()
                )
                headers = {"Authorization": f"Bearer {token}", "Content-Type": f"application/{content_type}"}
                body = rng.choice((body, body, mutated(rng, body)))
                response = await exchange(node.url, http_request("POST", f"/twirp/livekit.{method}", headers, body))
                if response.status != 200:
                    code = json.loads(response.body)["code"]
                    assert code != "internal" and STATUS[code] == response.status, (method, request, response.body)
