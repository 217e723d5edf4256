"""Doors for PeerJS and y-webrtc at the level of their protocols. tests/browser runs the libraries themselves."""

import asyncio
import json
import time
from contextlib import asynccontextmanager
from functools import partial
from urllib.parse import urlencode

import aiohttp
import jwt
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from msgspec.structs import replace

from harness.clients.entrances import TEXT, UPGRADE, frame, http_request, raw_connection
from harness.clients.operator import ADMIN_TOKEN
from harness.processes.cluster import process_cluster
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, node_settings
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.doors.relay.peerjs import random_id

PAGE = "https://game.example"
OPEN = {"origins": (PAGE,)}
STEERED = "palaver_gateway_steered_sockets_total"


class Door:
    """Opener of WebSockets at one node."""

    def __init__(self, session, url):
        self.session, self.base = session, url.removesuffix("/v1").replace("ws:", "http:")

    async def socket(self, path, origin=PAGE, **options):
        return await self.session.ws_connect(self.base + path, origin=origin, **options)

    async def claim(self, id, token="secret", key="peerjs", path="/", **options):
        """Return a PeerJS socket and its first message."""
        socket = await self.socket(f"{path}peerjs?{urlencode({'key': key, 'id': id, 'token': token})}", **options)
        return socket, await receive(socket)

    async def peer(self, id, *arguments, **options):
        socket, first = await self.claim(id, *arguments, **options)
        assert first == {"type": "OPEN"}
        return socket

    async def subscriber(self, *topics, path="/y-webrtc"):
        socket = await self.socket(path)
        await socket.send_json({"type": "subscribe", "topics": topics})
        await socket.send_json(publication(topics[0], "announce"))
        assert await receive(socket) == publication(topics[0], "announce")
        return socket


@asynccontextmanager
async def doors(*urls):
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
        opened = [Door(session, url) for url in urls]
        yield opened if len(urls) > 1 else opened[0]


async def receive(socket):
    return await socket.receive_json(timeout=TIMEOUT_SECONDS)


async def is_closed(socket):
    return (await socket.receive(TIMEOUT_SECONDS)).type is aiohttp.WSMsgType.CLOSE


def publication(topic, data):
    return {"type": "publish", "topic": topic, "data": data}


def offer(dst, src=None, payload="sdp"):
    return {"type": "OFFER", "dst": dst, "payload": payload} | ({"src": src} if src else {})


def error_of(message):
    assert message["type"] == "ERROR"
    return message["payload"]["msg"]


async def test_doors_refuse_clients_without_a_token_by_default_and_name_the_setting():
    async with running_node() as node, doors(node.url) as door:
        assert "anonymous.origins is empty" in error_of((await door.claim("alice"))[1])
        response = await door.session.get(f"{door.base}/y-webrtc", headers=UPGRADE)
        assert (response.status, "anonymous.origins is empty" in await response.text()) == (403, True)


async def test_page_of_another_origin_is_refused_and_a_program_is_admitted():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        refusal = error_of((await door.claim("alice", origin="https://other.example"))[1])
        assert refusal.endswith("does not list the origin of this page: 'https://other.example'")
        await door.peer("alice", origin=None)


async def test_id_route_works_under_any_path_and_key_and_the_list_of_ids_is_refused():
    async with running_node() as node, doors(node.url) as door:
        responses = [await door.session.get(f"{door.base}{path}/id?ts=1") for path in ("/peerjs", "/my/app/key")]
        ids = [await response.text() for response in responses]
        assert [len(id) for id in {*ids}] == [36, 36]
        assert responses[0].headers["Access-Control-Allow-Origin"] == "*"
        assert (await door.session.get(f"{door.base}/peerjs/peers")).status == 401


@pytest.mark.parametrize(
    "message",
    [
        '{"type":"OFFER","src":"carol","dst":"bob","payload":1}',
        '{"type":"OFFER","dst":"bob","payload":1,"src":"mallory","src":"carol"}',
        '{"type":"OFFER","dst":"bob","payload":1,"\\u0073rc":"carol"}',
    ],
)
async def test_sender_cannot_be_forged(message):
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        bob, mallory = await door.peer("bob"), await door.peer("mallory")
        await mallory.send_str(message)
        assert await receive(bob) == offer("bob", "mallory", 1)


async def test_messages_that_come_with_a_refused_claim_are_not_relayed():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        alice, bob = await door.peer("alice"), await door.peer("bob")
        answering = asyncio.create_task(receive(alice))  # answers the node's ping
        request = http_request("GET", "/peerjs?key=peerjs&id=alice&token=other", UPGRADE)
        async with raw_connection(node.url, request + frame(json.dumps(offer("bob")).encode(), TEXT)) as mallory:
            await mallory.read_response()
            assert json.loads(await mallory.receive())["type"] == "ID-TAKEN"
        await alice.send_json(offer("bob", payload="true"))
        assert await receive(bob) == offer("bob", "alice", "true")
        answering.cancel()


async def test_id_of_a_silent_socket_is_free_within_seconds_and_early_messages_of_its_next_holder_arrive():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        _silent, bob = await door.peer("alice", autoping=False), await door.peer("bob")
        successor = await door.socket("/peerjs?key=peerjs&id=alice&token=other")
        await successor.send_json(offer("bob"))
        assert await successor.receive_json(timeout=10) == {"type": "OPEN"}  # a silent socket otherwise stays for 25 s
        assert await receive(bob) == offer("bob", "alice")


async def test_applications_have_their_own_names_and_token_holders_never_meet_anonymous_clients():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        credentials = [("a", "one"), ("b", "two"), (node.token("bob", "one"), "two"), (node.token("bob", "two"), "two")]
        sockets = [await door.peer("bob", token, key) for token, key in credentials]
        for number, socket in enumerate(sockets):
            await socket.send_json(offer("bob", payload=number))
        assert [(await receive(socket))["payload"] for socket in sockets] == [0, 1, 2, 3]

        paths = ["/y-webrtc", "/y-webrtc/one", f"/y-webrtc/one?token={node.token('bob', 'one')}"]
        sockets = [await door.subscriber("notes", path=path) for path in paths]
        for number, socket in enumerate(sockets):
            await socket.send_json(publication("notes", number))
        assert [(await receive(socket))["data"] for socket in sockets] == [0, 1, 2]


async def test_token_gives_its_identity_or_a_random_id_and_needs_full_grants():
    async with running_node() as node, doors(node.url) as door:
        token = node.token("alice", "game")
        await door.peer("alice", token)
        await door.peer(random_id(), token)
        assert "identity" in error_of((await door.claim("bob", token))[1])
        assert "token" in error_of((await door.claim("alice", token[:-4] + "AAAA"))[1])
        for need in "canSubscribe", "canPublishData", "canPublish":
            limited = node.token("alice", "game", **{"canPublishData": True, need: False})
            assert error_of((await door.claim("alice", limited))[1]).endswith(need)
        await door.subscriber("notes", path=f"/y-webrtc?token={limited}")


async def test_ban_and_expiry_end_the_sockets_of_a_token():
    parts = {"http": {"admin_token": ADMIN_TOKEN}, "auth": {"leeway_seconds": 0.0}, "gateway": {"ping_ms": 60_000}}
    async with running_node(**parts) as node, doors(node.url) as door:
        token = node.token("mallory", "game")
        expiring = await door.peer("bob", node.token("bob", "game", ttl_seconds=3))
        peer, editor = await door.peer("mallory", token), await door.subscriber("a", path=f"/y-webrtc?token={token}")
        assert (await node.ask("/v1/bans", "POST", {"identity": "mallory", "room": "game"})).status < 300
        began = time.monotonic()
        assert "banned" in error_of(await receive(peer))
        assert "banned" in (await receive(editor))["message"]
        assert "banned" in error_of((await door.claim("mallory", token))[1])
        assert "expired" in error_of(await receive(expiring))
        assert time.monotonic() - began < 15, "the first keepalive check is no deadline for a token"


async def test_application_can_refuse_a_token():
    async def decide(request):
        return web.json_response({"admit": (await request.json())["identity"] == "alice", "reason": "not invited"})

    application = web.Application()
    application.router.add_post("/", decide)
    async with (
        TestServer(application) as server,
        running_node(auth={"ask": str(server.make_url("/")), "ask_key": KEY_ID}) as node,
        doors(node.url) as door,
    ):
        await door.peer("alice", node.token("alice", "game"))
        assert error_of((await door.claim("bob", node.token("bob", "game")))[1]) == "not invited"


async def test_reload_without_the_origin_ends_its_anonymous_sockets():
    settings = node_settings(anonymous=OPEN)
    closed = replace(settings, anonymous=replace(settings.anonymous, origins=()))
    async with running_node(settings, lambda: closed) as node, doors(node.url) as door:
        alice = await door.peer("alice")
        assert await node.node.reload()
        assert "anonymous.origins" in error_of(await receive(alice))


@pytest.mark.parametrize(
    "message",
    ["{", "[]", '{"type":"NEW"}', '{"type":"EXPIRE"}', '{"type":"publish"}', "[" * 100_000,
     '{"type":"OFFER","dst":"a","data":' + "[" * 100_000],
    ids=lambda message: message[:24],
)  # fmt: skip
async def test_malformed_message_is_answered_with_its_cause_and_ends_the_socket(message):
    async with running_node(anonymous=OPEN, media={"embedded": False}) as node, doors(node.url) as door:
        for socket in await door.peer("alice"), await door.subscriber("notes"):
            await socket.send_str(message)
            assert (await receive(socket))["type"].lower() == "error"
            assert await is_closed(socket)
        assert node.node.gateway.counters.handler_errors == 0


async def test_binary_message_ends_only_the_socket_of_its_sender():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        alice, bob, mallory = [await door.peer(name) for name in ("alice", "bob", "mallory")]
        await mallory.send_bytes(b'{"type":"OFFER","dst":"bob","payload":"\xff"}')
        assert await is_closed(mallory)
        await alice.send_json(offer("bob", payload="grüß dich"), dumps=partial(json.dumps, ensure_ascii=False))
        assert await receive(bob) == offer("bob", "alice", "grüß dich")


async def test_oversized_input_is_refused():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        assert "256 characters" in error_of((await door.claim("a" * 257))[1])
        assert "128 printable" in error_of((await door.claim("alice", key="a\nb"))[1])
        alice = await door.peer("alice")
        await alice.send_json(offer("bob", payload="x" * 300_000))
        assert "262144 bytes (gateway.max_message_bytes)" in error_of(await receive(alice))
        assert (await alice.receive()).data == 1009


async def test_lone_surrogates_are_replaced_and_relayed():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        alice, editor = await door.peer("alice"), await door.subscriber("notes")
        await alice.send_json(offer("alice", payload={"nickname": "Al\ud83d"}))
        assert await receive(alice) == offer("alice", "alice", {"nickname": "Al\ufffd"})
        await editor.send_json(publication("notes", "\ude00"))
        assert await receive(editor) == publication("notes", "\ufffd")


async def test_offer_without_a_valid_destination_expires_and_the_socket_stays():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        alice = await door.peer("alice")
        for fields in {"dst": 42}, {"dst": ""}, {"dst": None}, {"dst": {"id": "bob"}}, {}:
            await alice.send_json({"type": "OFFER", "payload": "sdp"} | fields)
            await alice.send_json({"type": "CANDIDATE", "payload": "candidate"} | fields)
            assert await receive(alice) == {"type": "EXPIRE", "src": fields.get("dst"), "dst": "alice"}
        await alice.send_json(offer("alice"))
        assert await receive(alice) == offer("alice", "alice")


async def test_own_token_of_an_application_is_a_secret_and_a_palaver_token_is_never_anonymous():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        for number, token in enumerate([jwt.encode({"sub": "alice"}, "k" * 32), "a.b.c", "x" * 1500]):
            first = await door.peer(f"alice{number}", token)
            assert (await contest(door, first, f"alice{number}", token + "x"))["type"] == "ID-TAKEN"
            await door.peer(f"alice{number}", token)
            assert (await receive(first))["type"] == "ID-TAKEN"
        anonymous, _ = await door.subscriber("notes"), await door.subscriber("notes", path="/y-webrtc?token=mine")
        assert await receive(anonymous) == publication("notes", "announce")
        for token in node.token("bob", "game")[:-2], jwt.encode({"video": 7}, "k" * 32):
            assert "token" in error_of((await door.claim("bob", token))[1])
            assert (await door.session.get(f"{door.base}/y-webrtc?token={token}", headers=UPGRADE)).status == 401


async def test_long_topic_is_refused_and_the_other_topics_of_its_socket_work():
    async with running_node(anonymous=OPEN) as node, doors(node.url) as door:
        editor, topic = await door.socket("/y-webrtc"), "t" * 1025
        for message in {"type": "subscribe", "topics": [topic, "notes"]}, publication(topic, 1):
            await editor.send_json(message)
            assert "at most 1024 characters: 'ttt" in (await receive(editor))["message"]
        await editor.send_json(publication("notes", 2))
        assert await receive(editor) == publication("notes", 2)
        assert [refusal.times for refusal in node.node.plane.refused_joins.recent()] == [2]


async def test_peerjs_works_under_the_paths_of_other_protocols():
    async with running_node(anonymous=OPEN, doors={"livekit": True, "whip": True}) as node, doors(node.url) as door:
        for path in "/rtc/", "/whip/", "/twirp/", "/y-webrtc/":
            id = await (await door.session.get(f"{door.base}{path}peerjs/id?ts=1.5&version=1.5.5")).text()
            assert len(id) == 36
            await door.peer(id, path=path)
            assert "list its ids" in await (await door.session.get(f"{door.base}{path}peerjs/peers?ts=1.5")).text()
        await door.subscriber("notes", path="/y-webrtc/id")


async def test_each_library_and_cause_has_one_row_in_the_list_of_refusals(caplog):
    parts = {"anonymous": OPEN, "http": {"admin_token": ADMIN_TOKEN}, "auth": {"leeway_seconds": 0.0}}
    async with running_node(**parts) as node, doors(node.url) as door:
        banned = await door.peer("mallory", node.token("mallory", "game"))
        await node.ask("/v1/bans", "POST", {"identity": "mallory", "reason": "spam"})
        assert error_of(await receive(banned)) == "you are banned: spam"
        assert "a client is disconnected: peerjs: you are banned: spam" in caplog.messages
        await node.ask("/v1/bans", "POST", {"identity": "eve"})
        assert error_of((await door.claim("eve", node.token("eve", "game")))[1]) == "you are banned"

        await door.claim("alice", node.token("alice", "game", ttl_seconds=-1))
        muted = node.token("bob", "game", canPublish=False)
        assert error_of((await door.claim("bob", muted))[1]).endswith("canPublish")
        await door.session.get(f"{door.base}/y-webrtc?token={muted}", headers=UPGRADE)
        for origin in "https://one.example", "https://two.example":
            await door.claim("carol", origin=origin)
        await door.session.get(f"{door.base}/", headers=UPGRADE)

        rows = [(row.identity, row.message) for row in reversed(node.node.plane.refused_joins.recent())]
        assert [identity for identity, _ in rows] == ["mallory", "eve", "alice", "bob", "bob", "", "", ""]
        endings = ["expired", "canPublish", "canPublish by default", "one.example'", "two.example'", "/y-webrtc"]
        assert all(ending in message for ending, (_, message) in zip(endings, rows[2:], strict=True)), rows


async def test_limit_of_names_counts_both_doors_by_address_and_is_named():
    async with running_node(anonymous=OPEN | {"names_per_address": 3}) as node, doors(node.url) as door:
        alice, editor = await door.peer("alice"), await door.subscriber("one", "two")
        assert "anonymous.names_per_address" in error_of((await door.claim("bob"))[1])
        await editor.send_json({"type": "subscribe", "topics": ["three"]})
        assert "anonymous.names_per_address" in (await receive(editor))["message"]

        await alice.close()
        await editor.close()
        context = node.node.relay_doors.context
        await wait_until(lambda: not context.sockets)
        assert (len(context.relay.directory), node.node.plane.anonymous.budget("127.0.0.1").names) == (0, 0)


async def test_rate_of_messages_counts_by_address_and_is_named():
    async with running_node(anonymous=OPEN | {"messages_per_second": 1}) as node, doors(node.url) as door:
        sockets = [await door.peer(name) for name in ("alice", "bob")]
        for socket in sockets:
            for _ in range(17):
                await socket.send_json({"type": "HEARTBEAT"})
        first = await next(asyncio.as_completed([asyncio.create_task(receive(socket)) for socket in sockets]))
        assert "anonymous.messages_per_second" in error_of(first)


async def exchange_at(first, second, number):
    """Let peers and subscribers at two doors find each other."""
    alice, bob = await first.peer(f"alice{number}"), await second.peer(f"bob{number}")
    await alice.send_json(offer(f"bob{number}"))
    assert await receive(bob) == offer(f"bob{number}", f"alice{number}")
    assert (await contest(first, bob, f"bob{number}"))["type"] == "ID-TAKEN"
    early, _late = await first.subscriber(f"notes{number}"), await second.subscriber(f"notes{number}")
    assert await receive(early) == publication(f"notes{number}", "announce")
    return alice


async def contest(door, holder, id, token="other"):
    answering = asyncio.create_task(receive(holder))  # aiohttp answers pings only while it receives
    try:
        return (await door.claim(id, token))[1]
    finally:
        answering.cancel()


async def test_clients_of_two_workers_find_each_other_and_peerjs_sockets_move_to_their_owners(tmp_path):
    flags = ("--set", f'anonymous.origins=["{PAGE}"]', "--set", "gateway.workers=2")
    with serving_process(tmp_path, "", *flags) as node:
        async with doors(node.url) as door:
            for number in range(10):
                await exchange_at(door, door, number)
            pages = [await (await door.session.get(f"{port}/metrics")).text() for port in node.side_ports]
    steered = [line.split()[-1] for page in pages for line in page.splitlines() if line.startswith(STEERED)]
    assert sum(map(float, steered)) > 0


async def test_ids_and_topics_outlive_the_node_that_owned_them(tmp_path):
    with process_cluster(tmp_path, "abc", "--set", f'anonymous.origins=["{PAGE}"]') as cluster:
        async with doors(*(cluster.nodes[name].running.url for name in "abc")) as (a, b, c):
            early = [await exchange_at(a, b, number) for number in range(10)]
            lost = await c.peer("carol")
            cluster.nodes["c"].running.kill()
            await lost.receive(TIMEOUT_SECONDS)
            carol = await b.peer("carol")
            for number, alice in enumerate(early):
                await carol.send_json(offer(f"alice{number}"))
                assert await receive(alice) == offer(f"alice{number}", "carol")
