"""The promises about rights and limits, at every entrance and for every kind of session."""

import asyncio
import base64
import contextlib
import gzip
import json
import logging
import time
import zlib
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import jwt
import pytest
import trustme
from aiohttp.test_utils import make_mocked_request
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from livekit.protocol.agent import ServerMessage
from livekit.protocol.rtc import SignalResponse

from harness.clients.entrances import (
    BINARY,
    CLIENTS,
    DOORS,
    END_SECONDS,
    LIVEKIT,
    PARTICIPANT,
    PING,
    ROOM,
    TURN_GREETING,
    UPGRADE,
    VALIDATION,
    WITHOUT_TOKEN,
    Client,
    RawConnection,
    entered,
    exchange,
    frame,
    http_request,
    is_admitted,
    raw_connection,
    turn_url,
)
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import SECRET
from harness.rtc.turn_allocation import TURN, allocated, can_allocate
from harness.rtc.whip import FRAGMENT
from harness.services.tls import certificate
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.doors.entrance import SocketEntrance
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.methods.room_admin import KickUser
from palaver.signaling.administration import OPERATOR


def each(clients: Any) -> Any:
    return pytest.mark.parametrize("client", [*clients], ids=lambda client: client.name)


every_client = each(CLIENTS)
every_websocket = each(client for client in CLIENTS if client.opcode)
every_body = each(client for client in CLIENTS if client.body)
FOREIGN = {"Origin": "https://evil.example"}
GATEWAY: dict[str, str] = {}
"""Gateway settings of all nodes of the current test."""


@pytest.fixture(autouse=True)
def no_tracebacks(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert not [record.getMessage() for record in caplog.get_records("call") if record.levelno >= logging.ERROR]


@pytest.fixture(autouse=True, params=[*for_soak("plain"), "TLS"])
def with_and_without_tls(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "TLS":
        for name, file in certificate(tmp_path, trustme.CA()).items():
            monkeypatch.setitem(GATEWAY, name, file)


@asynccontextmanager
async def node_with(doors: dict[str, Any] = {}, **groups: Any) -> AsyncIterator[RunningNode]:  # noqa: B006
    groups["gateway"] = GATEWAY | groups.get("gateway", {})
    async with running_node(doors=DOORS | doors, **groups) as node:
        if GATEWAY:
            node.url = node.url.replace("ws:", "wss:")
        yield node


def identities(node: RunningNode) -> list[str]:
    """Return who is in any room, including the registries of workers."""
    rooms = node.node.plane.sessions.rooms.values()
    return [participant.identity for room in rooms for participant in room.participants.values()]


async def test_every_livekit_whip_and_whep_route_is_covered_by_the_access_and_limit_tests() -> None:
    async with node_with() as node:
        router = node.node._parts.doors.adapters.server._runner.app.router
        requests = [(client.method, client.target) for client in CLIENTS] + [*WITHOUT_TOKEN]
        requests += [tuple(route.split()) for client in CLIENTS for route in client.other_routes]
        requests += [("GET", "/recordings")]  # see test_recording_downloads.py
        requests += (
            ice_servers := [("GET", "/ice-servers"), ("OPTIONS", "/ice-servers")]
        )  # see test_turn_anonymous.py
        tested = {(await router.resolve(make_mocked_request(*request))).route for request in requests}
        assert [route for route in router.routes() if route not in tested] == []
        entrances = node.node._parts.doors.adapters.entrances
        sockets = {route for entrance in entrances if isinstance(entrance, SocketEntrance) for route in entrance.routes}
        assert sockets and sockets <= {*requests}
        without_token = [entrance for entrance in entrances if entrance.holder is None]
        assert sum(len(entrance.routes) for entrance in without_token) == len(WITHOUT_TOKEN) + len(ice_servers)


# --- rights ---


def unusable_tokens(client: Client) -> dict[str, str]:
    header, _, signature = client.token().split(".")
    nested = base64.urlsafe_b64encode(b'{"job":' + b"[" * 2000 + b"]" * 2000 + b"}").decode().rstrip("=")
    return {
        "missing": "",
        "no JWT": "x",
        "not UTF-8": "\udcff\udcfe",
        "nested claims": f"{header}.{nested}.{signature}",
        "forged": client.token(secret=SECRET[::-1]),
        "expired": client.token(age=4000),
        "without the grant": client.token(**{client.needs: False}),
    }


@every_client
async def test_every_client_endpoint_admits_only_a_valid_token_with_the_required_grant(client: Client) -> None:
    async with node_with() as node:
        for name, token in unusable_tokens(client).items():
            async with entered(node.url, client, token) as connection:
                assert not connection.is_admitted, name
                assert client is PARTICIPANT or connection.response.status in (401, 403), name
                if client.target.startswith("/twirp"):
                    assert json.loads(connection.response.body)["code"] == "unauthenticated"
        assert not identities(node)
        assert await is_admitted(node.url, client, client.token())


@each(client for client in CLIENTS if not client.target.startswith("/rtc"))  # LiveKit's requests name no room
async def test_every_client_endpoint_refuses_a_token_for_another_room(client: Client) -> None:
    query = f"/{ROOM}" if client.target in ("/whip", "/whep") else ""
    async with node_with() as node:
        assert not await is_admitted(node.url, client, client.token(room="cellar"), query=query)
        assert not identities(node)
        assert await is_admitted(node.url, client, client.token(), query=query)


@every_client
async def test_every_client_endpoint_records_for_the_operator_why_a_token_was_refused(client: Client) -> None:
    async with node_with() as node:
        assert not await is_admitted(node.url, client, client.token(age=4000))
        assert [refusal.reason for refusal in node.node.plane.refused_joins.recent()] == ["token_expired"]
        assert node.node.plane.auth.tokens.totals == {"token_expired": 1}


@every_client
async def test_every_client_endpoint_accepts_a_token_signed_with_a_newly_published_jwks_key(
    client: Client, tmp_path: Path
) -> None:
    keys = {name: Ed25519PrivateKey.generate() for name in ("old", "new")}

    def publish(name: str) -> None:
        key = jwt.get_algorithm_by_name("EdDSA").to_jwk(keys[name].public_key(), as_dict=True)
        (tmp_path / "keys.json").write_text(json.dumps({"keys": [key | {"kid": name}]}))

    publish("old")
    claims = jwt.decode(client.token(), options={"verify_signature": False}) | {"iss": "issuer"}
    async with node_with(auth={"jwks": (str(tmp_path / "keys.json"),)}) as node:
        await wait_until(lambda: node.node.plane.verifier._published)
        publish("new")
        assert await is_admitted(node.url, client, jwt.encode(claims, keys["new"], "EdDSA", {"kid": "new"}))


async def wait_for_the_end(node: RunningNode, client: Client, connection: RawConnection, token: str) -> None:
    """Wait until a client's session has ended, and assert that its token admits it no longer."""
    if client.opcode:
        await connection.closed()
    await wait_until(lambda: not identities(node), seconds=END_SECONDS)
    assert not await is_admitted(node.url, client, token)


@every_client
@pytest.mark.parametrize("ruling", ["ban", "revocation"])
async def test_ban_or_token_revocation_ends_the_session_of_every_client_protocol(client: Client, ruling: str) -> None:
    token = client.token("mallory")
    async with node_with() as node, entered(node.url, client, token) as connection:
        assert connection.is_admitted
        plane = node.node.plane
        if ruling == "ban":
            plane.administration.ban("mallory", "", None, "", OPERATOR)
        else:
            async with entered(node.url, PARTICIPANT, PARTICIPANT.token("ann")):
                room = plane.sessions.rooms[ROOM]
                plane.administration.kick(room, KickUser(identity="mallory", revoke_before=time.time()), OPERATOR)
                plane.administration.kick(room, KickUser(identity="ann"), OPERATOR)
        plane.sessions.deliver_all()
        await wait_for_the_end(node, client, connection, token)


async def test_token_expiry_ends_the_session_of_every_client_protocol() -> None:
    async def expire(client: Client) -> None:
        async with node_with(auth={"leeway_seconds": 0.0, "renewal_seconds": 1.0}, rooms={"grace_ms": 1000}) as node:
            token = client.token(age=0, ttl_seconds=4)
            async with entered(node.url, client, token) as connection:
                assert connection.is_admitted, client.name
                await wait_until(lambda: time.time() > jwt.decode(token, options={"verify_signature": False})["exp"])
                await wait_for_the_end(node, client, connection, token)

    await asyncio.gather(*map(expire, CLIENTS))


@every_client
@pytest.mark.parametrize("check_origins", [False, True])
async def test_client_endpoints_with_origin_checks_refuse_web_pages_of_other_origins(
    client: Client, check_origins: bool
) -> None:
    async with node_with({"check_origins": check_origins}, gateway={"origins": ("https://app.example",)}) as node:
        async with entered(node.url, client, client.token(), headers=FOREIGN) as connection:
            is_checked = check_origins or client is PARTICIPANT
            assert (connection.is_admitted, connection.response.status == 403) == (not is_checked, is_checked)
        for headers in ({}, {"Origin": "https://app.example"}, {"Origin": "http://localhost"}):
            assert await is_admitted(node.url, client, client.token(), headers=headers)


async def test_origin_allowlist_also_applies_to_http_requests_without_a_token() -> None:
    async with node_with({"check_origins": True}, gateway={"origins": ()}) as node:
        for method, target in WITHOUT_TOKEN:
            assert (await exchange(node.url, http_request(method, target, FOREIGN))).status == 403


@every_websocket
async def test_request_without_a_valid_websocket_upgrade_does_not_replace_the_existing_session(client: Client) -> None:
    token = client.token()
    async with node_with() as node, entered(node.url, client, token) as connection:
        sessions = [*node.node.plane.sessions.sessions]
        requests = [client.request(token, {name: "1"}) for name in UPGRADE] + [
            client.request(token).replace(b"GET", b"HEAD", 1)
        ]
        for request in requests:
            assert (await exchange(node.url, request)).status in (400, 405, 426)
        assert [*node.node.plane.sessions.sessions] == sessions
        connection.writer.write(frame(client.ping, client.opcode))
        assert await connection.receive() is not None


@each(client for client in CLIENTS if client.opcode == BINARY)
async def test_livekit_websocket_opens_with_a_double_slash_http_1_0_and_an_early_first_message(client: Client) -> None:
    request = client.request(client.token()).replace(b"GET /", b"GET //", 1).replace(b"HTTP/1.1", b"HTTP/1.0", 1)
    first = client.greeting or client.ping
    async with node_with() as node, raw_connection(node.url, request + frame(first)) as connection:
        assert (await connection.read_response()).status == 101
        kind, answer = (ServerMessage, "register") if client.greeting else (SignalResponse, "pong")
        async with asyncio.timeout(END_SECONDS):
            while not kind.FromString(await connection.receive()).HasField(answer):
                pass


async def test_refused_livekit_websocket_gets_the_same_response_as_its_validation() -> None:
    async with node_with() as node:
        for token in ("", LIVEKIT.token(roomJoin=False)):
            refusal, verdict = [await exchange(node.url, client.request(token)) for client in (LIVEKIT, VALIDATION)]
            del verdict.headers["date"]
            assert refusal.status == 401 and refusal == verdict


# --- sizes, rates and times ---


async def test_url_of_a_livekit_websocket_can_have_at_most_100_parameters() -> None:
    async with node_with() as node:
        assert await is_admitted(node.url, LIVEKIT, LIVEKIT.token(), query="?x=1" + "&x=1" * 99)
        response = await exchange(node.url, LIVEKIT.request(LIVEKIT.token(), query="?x=1" + "&x=1" * 100))
        assert (response.status, response.body) == (400, b"the URL can have at most 100 parameters\n")


@every_body
async def test_http_request_with_a_bad_token_or_excessive_length_is_refused_before_its_body_is_read(
    client: Client,
) -> None:
    async with node_with(gateway={"handshake_seconds": 60.0}) as node:
        for token, size, statuses in (("x", 1000, [401]), (client.token(), 2 << 20, [400, 413])):
            response = await exchange(node.url, client.request(token, {"Content-Length": size}, b""))
            assert response.status in statuses


@every_body
async def test_unauthorized_client_that_uploads_a_large_body_before_reading_still_gets_its_401(client: Client) -> None:
    async with node_with() as node, raw_connection(node.url, client.request("x", body=bytes(3 << 20))) as connection:
        await connection.writer.drain()
        assert (await connection.read_response()).status == 401


def in_chunks(body: bytes, size: int) -> bytes:
    pieces = [body[start : start + size] for start in range(0, len(body), size)]
    return b"".join(b"%x\r\n%b\r\n" % (len(piece), piece) for piece in [*pieces, b""])


@every_body
async def test_http_endpoints_accept_compressed_or_chunked_bodies_within_the_size_limit(client: Client) -> None:
    encodings = [
        ({"Content-Encoding": "gzip"}, gzip.compress),
        ({"Content-Encoding": "deflate"}, zlib.compress),
        ({"Transfer-Encoding": "chunked"}, lambda body: in_chunks(body, max(3, len(body) // 100))),
        ({"Expect": "100-continue"}, bytes),
    ]
    async with node_with() as node:
        for number, (headers, encode) in enumerate(encodings):
            token = client.token(f"user{number}")
            assert await is_admitted(node.url, client, token, headers=headers, body=encode(client.body))
            response = await exchange(node.url, client.request(token, headers, encode(client.body + bytes(1 << 20))))
            assert response.status in (400, 413) and b"can have at most" in response.body
        for headers in ({"Content-Encoding": "gzip"}, {"Content-Encoding": "br"}, {"Transfer-Encoding": "chunked"}):
            assert (await exchange(node.url, client.request(client.token(), headers))).status in (400, 415)


@every_body
async def test_http_request_whose_body_does_not_arrive_in_time_gets_408(client: Client) -> None:
    async with node_with(gateway={"handshake_seconds": 0.5}) as node:
        assert (await exchange(node.url, client.request(client.token())[:-1])).status == 408


async def test_http_routes_that_need_no_token_do_not_read_large_request_bodies() -> None:
    async with node_with() as node:
        for method, target in WITHOUT_TOKEN:
            headers = {"Content-Type": FRAGMENT, "Content-Length": 20_000}
            response = await exchange(node.url, http_request(method, target, headers))
            assert response.status == {"OPTIONS": 204, "GET": 204, "PATCH": 413, "DELETE": 200}[method]


@every_body
async def test_large_http_bodies_count_against_the_byte_rate_limit_of_their_token(client: Client) -> None:
    limits = {"received_bytes_per_second": 1000, "received_burst_bytes": 300_000}
    async with node_with(limits=limits) as node:
        request = client.request(client.token(), body=b"\xff" * 150_000)
        responses = [await exchange(node.url, request) for _ in range(3)]
        assert [response.status for response in responses] == [400, 400, 429]
        assert responses[-1].headers["retry-after"]
        assert await is_admitted(node.url, client, client.token("ann"))


@each(client for client in CLIENTS if not client.opcode)
async def test_http_requests_to_client_endpoints_get_429_above_the_request_rate_limit(client: Client) -> None:
    limits = {"requests_per_second": 1, "request_burst": 20, "identity_factor": 1, "address_factor": 1}
    async with node_with(limits=limits) as node:
        responses = await asyncio.gather(*(exchange(node.url, client.request(client.token())) for _ in range(60)))
        assert sum(response.status == 429 for response in responses) >= 20


FLOODS = {
    "messages": (lambda client: frame(client.ping, client.opcode) * 5000, CloseCode.RATE_LIMITED),
    "bytes": (lambda client: frame(padded(client, 100_000), client.opcode) * 5, CloseCode.RATE_LIMITED),
    "pings": (lambda client: frame(b"", PING) * 500, CloseCode.RATE_LIMITED),
    "size": (lambda client: frame(padded(client, 300_000), client.opcode), CloseCode.TOO_BIG),
    "fragments": (
        lambda client: frame(b"", client.opcode, is_final=False) + frame(b"", 0, is_final=False) * 2000,
        CloseCode.TOO_BIG,
    ),
}
"""Input that exceeds each limit of WebSockets, and the close code that its sender gets."""


def padded(client: Client, size: int) -> bytes:
    """Return a valid message with `size` bytes of padding: blanks in JSON, and an unknown field in Protobuf."""
    length = bytes([size & 127 | 128, size >> 7 & 127 | 128, size >> 14])
    return client.ping + (b"" if client is PARTICIPANT else b"\xc2\x3e" + length) + b" " * size


@every_websocket
async def test_websocket_that_exceeds_a_rate_or_size_limit_is_closed_with_the_matching_close_code(
    client: Client,
) -> None:
    limits = {"requests_per_second": 10, "received_bytes_per_second": 1000, "received_burst_bytes": 300_000}
    async with node_with(limits=limits) as node:
        for name, (flood, code) in FLOODS.items():
            async with entered(node.url, client, client.token(name)) as connection:
                connection.writer.write(flood(client))
                assert await connection.closed() == code, name


@each(client for client in CLIENTS if client.greeting)
async def test_a_websocket_without_a_first_message_is_closed(client: Client) -> None:
    token = "" if client is PARTICIPANT else client.token()
    async with node_with(gateway={"handshake_seconds": 0.5}) as node, raw_connection(node.url) as connection:
        connection.writer.write(client.request(token))
        assert (await connection.read_response()).status == 101
        await connection.closed()


@each(client for client in CLIENTS if not client.target.startswith("/twirp"))
async def test_sessions_of_every_client_protocol_count_against_the_connection_limit_per_address(client: Client) -> None:
    async with node_with(gateway={"max_connections_per_address": 2}) as node, AsyncExitStack() as stack:
        other = client if client.is_participant or client.opcode else PARTICIPANT
        for identity in ("ann", "ben"):
            assert (await stack.enter_async_context(entered(node.url, other, other.token(identity)))).is_admitted
        assert (await exchange(node.url, client.request(client.token()))).status == 429


@each(client for client in CLIENTS if not client.target.startswith("/twirp"))
async def test_addresses_of_one_ipv6_prefix_share_the_limit_of_connections(client: Client) -> None:
    gateway = {"max_connections_per_address": 1, "trusted_proxies": ("127.0.0.1",)}
    first, same_prefix, other_prefix = ({"X-Forwarded-For": f"2001:db8:{end}"} for end in (":1", ":2", "0:1::1"))
    async with (
        node_with(gateway=gateway) as node,
        entered(node.url, PARTICIPANT, PARTICIPANT.token("ann"), headers=first),
    ):
        assert (await exchange(node.url, client.request(client.token(), same_prefix))).status == 429
        assert await is_admitted(node.url, client, client.token(), headers=other_prefix)


@every_client
async def test_node_frees_the_abandoned_connections_and_sessions_of_every_client_protocol(client: Client) -> None:
    async with node_with(rooms={"grace_ms": 1000}) as node:
        for size in (10, -1, None):
            async with raw_connection(node.url, client.request(client.token(f"user{size}"))[:size]) as connection:
                await (connection.writer.drain() if size else connection.read_response())
        table = node.node.gateway.table
        for room in [*node.node.plane.sessions.rooms.values()]:
            node.node.plane.administration.close_room(room, OPERATOR)
        await wait_until(lambda: not (table.sockets or table.half_open or table.followers[0].sockets))
        await wait_until(lambda: not table.followers[0].half_open)
        await wait_until(lambda: not node.node._parts.doors.adapters.server._guard._tasks)


# --- TURN ---


@pytest.mark.parametrize("ruling", ["ban", "revocation"])
async def test_turn_client_needs_the_credentials_of_a_participant_until_a_ban_or_revocation(ruling: str) -> None:
    async with node_with(turn=TURN) as node, raw_connection(node.url, PARTICIPANT.request(PARTICIPANT.token())) as own:
        await own.read_response()
        own.writer.write(frame(PARTICIPANT.greeting, PARTICIPANT.opcode))
        (server,) = json.loads(await own.receive())["result"]["iceServers"]
        url, plane = turn_url(node.url), node.node.plane
        assert not await can_allocate(server | {"credential": "guessed"}, url)
        async with allocated(server, url) as allocation:
            if ruling == "ban":
                plane.administration.ban("mallory", "", None, "", OPERATOR)
            else:
                kick = KickUser(identity="mallory", revoke_before=time.time())
                plane.administration.kick(plane.sessions.rooms[ROOM], kick, OPERATOR)
            await wait_until(lambda: allocation.is_closed)
        assert not await can_allocate(server, url)


async def test_turn_client_that_does_not_authenticate_is_disconnected() -> None:
    async with node_with(turn=TURN, gateway={"handshake_seconds": 0.5}) as node, raw_connection(node.url) as connection:
        for byte in TURN_GREETING:
            connection.writer.write(bytes([byte]))
            await asyncio.sleep(0)
        assert await connection.reader.readexactly(2) == b"\x01\x13", "Allocate is refused"
        with contextlib.suppress(ConnectionError):
            async with asyncio.timeout(END_SECONDS):
                await connection.reader.read()


async def test_turn_client_at_a_node_without_a_turn_server_causes_advice() -> None:
    async with node_with() as node, raw_connection(node.url, TURN_GREETING):
        (warning,) = await wait_until(node.node.gateway.table.refusal_log.recent_warnings)
        assert "set turn.enabled" in warning
