"""Login by cookie through `authenticate`: origins, private data, tokens beside it, renewal and failover."""

import asyncio
import json
import logging
import time
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from uuid import uuid4

import pytest
from aiohttp import web
from django.http import parse_cookie
from starlette.requests import cookie_parser
from starlette.responses import Response

from harness.apps.embedding import NO_MEDIA
from harness.apps.mounted import SECRET, cookie, login_app, site, web_server
from harness.apps.web_app import serve_application
from harness.clients.raw_client import connected_client
from harness.processes.formation import wait_until_formed
from harness.suite.waiting import wait_until
from palaver.app import App, embed
from palaver.app.login import parse_cookies
from palaver.client import RequestRefused, connect

ADA = {"identity": "ada", "knows": True}
KEYS = {"auth.keys": {"test": "a secret of more than thirty-two bytes"}}


async def test_only_a_page_of_the_same_origin_or_one_that_authenticate_names_gets_in_by_the_cookie():
    origins = ["*", "null", "file://", "https://*.school.example", "http://localhost:*", "https://App.example:443"]
    rtc = login_app(["https://App.example:443"])[0].asgi(NO_MEDIA | {"gateway.origins": origins})
    async with web_server(site(rtc)) as host:
        for origin, proxy, is_in in [
            ("https://school.example", {}, True),
            ("https://school.example", {"X-Forwarded-Proto": "https"}, True),
            ("http://school.example", {}, True),
            ("https://outer.example:8443", {"X-Forwarded-Host": "outer.example:8443"}, True),
            ("http://school.example", {"X-Forwarded-Proto": "https"}, False),
            ("https://school.example", {"X-Forwarded-Host": "outer.example"}, False),
            ("https://school.example:8443", {}, False),
            ("https://blog.school.example", {}, False),
            ("https://school.example.other.example", {}, False),
            ("null", {}, False),
            ("file://", {}, False),
            ("*", {}, False),
            ("http://localhost:5173", {}, False),
            ("https://app.example", {}, True),
            ("http://app.example", {}, False),
            ("https://app.example:8443", {}, False),
        ]:
            headers = cookie("ada") | {"Host": "school.example"} | proxy
            async with connected_client(f"ws://{host}/rtc/v1", origin=origin, headers=headers) as client:
                reply = await client.ask("auth")
                assert ("result" in reply) == is_in, (origin, proxy, reply)
                assert is_in or await client.call("auth", token=rtc.node.make_token("ada", "room"))


@pytest.mark.parametrize("entrance", ["mount", "gateway"])
async def test_a_partner_in_gateway_origins_needs_a_token_and_the_log_names_the_opt_in(entrance, caplog):
    partner, front_end = "https://partner.example", "https://app.example"
    rtc = login_app([front_end])[0].asgi(NO_MEDIA | {"gateway.origins": [partner, front_end]})
    async with web_server(site(rtc)) as host:
        url = f"ws://{host}/rtc/v1" if entrance == "mount" else rtc.node.url
        async with connected_client(url, origin=front_end, headers=cookie("ada")) as client:
            assert (await client.call("auth"))["identity"] == "ada"
        assert "authenticate(origins=" not in caplog.text
        async with connected_client(url, origin=partner, headers=cookie("ada")) as client:
            assert (await client.ask("join", room="room"))["error"]["data"]["reason"] == "unauthenticated"
            assert (await client.call("auth", token=rtc.node.make_token("guest", "room")))["identity"] == "guest"
    assert partner in caplog.text and "authenticate(origins=" in caplog.text


@pytest.mark.parametrize("origin", ["*", "null", "file://", "https://*.example", "http://a:*", "https://a.example/"])
def test_authenticate_refuses_an_entry_that_is_not_exactly_one_origin(origin):
    with pytest.raises(ValueError, match="without wildcard or path"):
        App().authenticate(origins=[origin])
    with pytest.raises(TypeError, match="must be a list"):
        App().authenticate(origins=origin)


async def test_private_data_reaches_on_join_and_methods_and_nothing_else(caplog):
    caplog.set_level(logging.DEBUG, "palaver")
    (app, _), joins, events = login_app(role="moderator"), [], []

    @app.on_join
    async def admit(node, join):
        joins.append(join.get("private"))
        return {"admit": True, "name": "Somebody"}

    @app.on_event
    async def record(node, event):
        events.append(event)

    async with (
        embed(app, NO_MEDIA) as node,
        connected_client(node.url, headers=cookie("ada")) as ada,
        connected_client(node.url, headers=cookie("bob")) as guest,
    ):
        seen = [await ada.call("auth"), await ada.call("join", room="room")]
        seen.append(await guest.call("join", room="room", token=node.make_token("guest", "room")))
        assert joins == [{"secret": f"{SECRET}-ada"}, None]
        assert await ada.call("app.whoami") == ADA
        assert await guest.call("app.whoami") == {"identity": "guest", "knows": False}
        seen += [await ada.call(method) for method in ("validateToken", "refreshToken", "roomInfo")]
        seen += [await node.admin.call("GET", path) for path in ("rooms/room", "rooms/room/participants", "node")]
    text = json.dumps([seen, ada.events, guest.events, events, [str(vars(record)) for record in caplog.records]])
    assert events and SECRET not in text and "eyJ" not in text  # every JWT starts with these letters


async def test_the_join_webhook_gets_no_private_data():
    bodies = []

    async def ask(request):
        bodies.append(await request.json())
        return web.json_response({"admit": True})

    async with (
        serve_application(web.post("/", ask)) as url,
        embed(login_app()[0], NO_MEDIA | KEYS | {"auth.ask": url, "auth.ask_key": "test"}) as node,
        connected_client(node.url, headers=cookie("ada")) as ada,
    ):
        await ada.call("join", room="room")
    assert [(body["identity"], "private" in body) for body in bodies] == [("ada", False)]


async def test_a_quoted_cookie_has_the_value_that_the_web_framework_has_set():
    app, sessions = login_app()
    sessions[value := '{"name": "Müller", "id": 7}'] = "ada"
    (response := Response()).set_cookie("session", value)
    headers = {"Cookie": response.headers["Set-Cookie"].partition(";")[0]}
    async with embed(app, NO_MEDIA) as node, connected_client(node.url, headers=headers) as client:
        assert (await client.call("auth"))["identity"] == "ada"


@pytest.mark.parametrize("framework_parser", [cookie_parser, parse_cookie])
@pytest.mark.parametrize("header", ["id=a; id=b", "id=a;id =b", "id=a; id", "id=a; id=", 'id=a; id= "b\\073" ; x=y=z'])
def test_cookies_with_one_name_have_the_value_that_starlette_and_django_see(header, framework_parser):
    assert parse_cookies(header, first_wins=False)["id"] == framework_parser(header)["id"]


@pytest.mark.parametrize("prefer_middleware", [False, True])
async def test_authenticate_sees_the_context_variables_of_its_middleware_and_of_the_lifespan(prefer_middleware, caplog):
    app, user, database = App(), ContextVar("user"), ContextVar("database")
    tenant = ContextVar("tenant")
    users, all_logging_in = [f"user-{number}" for number in range(8)], asyncio.Barrier(8)
    database.set("closed")

    @app.lifespan
    async def open_database(node):
        database.set("open")
        tenant.set("lifespan")
        yield

    @app.authenticate(prefer_middleware=prefer_middleware)
    async def log_in(node, request):
        await all_logging_in.wait()
        return {"identity": f"{user.get()} {request.scope['user']} {database.get()} {tenant.get()}", "room": "room"}

    routes = site(app.asgi(NO_MEDIA))

    async def middleware(scope, receive, send):
        if scope["type"] == "websocket":
            scope["user"] = scope["query_string"].decode()
            user.set(scope["user"])
            database.set("closed")  # as if inherited, which depends on the version of uvicorn
            tenant.set("middleware")
        await routes(scope, receive, send)

    async def identity_of(name):
        async with connected_client(f"ws://{host}/rtc/v1?{name}") as client:
            return (await client.call("auth"))["identity"]

    async with web_server(middleware) as host:
        identities = await asyncio.gather(*map(identity_of, users))
    winner = "middleware" if prefer_middleware else "lifespan"
    assert identities == [f"{name} {name} open {winner}" for name in users]
    assert caplog.text.count("prefer_middleware=True") == (0 if prefer_middleware else 1)


async def test_rooms_and_people_can_have_the_ids_of_a_database():
    app, _ = login_app(identity=7, room=(room := uuid4()))
    async with embed(app, NO_MEDIA) as node, connect(node.url, headers=cookie("ada")) as client:
        await client.join(str(room))
        assert await node.room(room).send("price", 1) == await node.send_to(7, "outbid", 1) == 1


async def test_a_login_opens_only_its_room():
    async with (
        embed(login_app(room="lesson", role="presenter")[0], NO_MEDIA) as node,
        connected_client(node.url, headers=cookie("ada")) as ada,
    ):
        assert (await ada.ask("join", room="other"))["error"]["data"]["reason"] == "forbidden"
        assert (await ada.call("join", room="lesson"))["you"]["role"] == "presenter"


@pytest.mark.parametrize(
    ("identity", "cause"), [({"private": {"a": "x" * 2048}}, "more than 2048 bytes"), ({"private": {"a": 1}}, "`str`")]
)
async def test_an_invalid_identity_admits_nobody_and_is_logged(identity, cause, caplog):
    async with (
        embed(login_app(**identity)[0], NO_MEDIA) as node,
        connected_client(node.url, headers=cookie("ada")) as ada,
    ):
        assert await ada.closed() == 1011
    assert "authenticate has failed" in caplog.text and cause in caplog.text


async def test_a_long_call_checks_the_login_again_and_ends_after_a_logout():
    app, sessions = login_app(iat=time.time() + 20)  # as if each login came later than the join

    @app.on_join
    async def admit(node, join):
        return {"admit": True, "grants": {"canPublish": False}}

    rtc = app.asgi(NO_MEDIA)
    async with web_server(site(rtc)) as host, connect(f"ws://{host}/rtc/v1", headers=cookie("ada")) as ada:
        peer = (await ada.join("room")).you.id
        session = rtc.node.sessions.rooms["room"].participants[peer].session

        def reach_half_of_the_lifetime():
            session.renews_at = 0
            rtc.node.message_handler.auth.token_expiry.schedule(session)

        reach_half_of_the_lifetime()
        await wait_until(lambda: rtc.node.gateway.counters.closes[4005])
        assert await ada.call("app.whoami") == ADA and ada.room.you.id == peer
        assert not rtc.node.sessions.rooms["room"].participants[peer].grants.can_publish
        del sessions["ada"]
        reach_half_of_the_lifetime()
        with pytest.raises(RequestRefused, match="log in"):
            _ = [event async for event in ada.events()]


@asynccontextmanager
async def call_with_changing_login(role, answer=None):
    """Yield ada's client, an owner's client, and a function that renews ada's login with a role and returns her new role."""
    app, login = App(), {"identity": "ada", "room": "room", "role": role}

    @app.authenticate
    async def log_in(node, request):
        return login | {"iat": time.time() + 20}  # as if each login came later than all decisions

    @app.on_join
    async def admit(node, join):
        return {"admit": True} | (answer or {})

    @app.method(role="observer")
    async def get_role(node, caller):
        return {"role": caller.role}

    async def renew(role):
        login["role"] = role
        session, closes = node.sessions.rooms["room"].find_participant("ada").session, node.gateway.counters.closes
        before, session.renews_at = closes[4005], 0
        node.message_handler.auth.token_expiry.schedule(session)
        await wait_until(lambda: closes[4005] > before)
        assert (await ada.call("app.get_role"))["role"] == ada.room.you.role
        return ada.room.you.role

    async with (
        embed(app, NO_MEDIA) as node,
        connect(node.url, headers=cookie("ada")) as ada,
        connect(node.url, node.make_token("host", "room", role="owner")) as host,
    ):
        await ada.join("room")
        await host.join("room")
        yield ada, host, renew


async def test_a_renewed_login_demotes_and_promotes():
    async with call_with_changing_login("owner") as (ada, host, renew):
        assert await renew("observer") == "observer"
        await wait_until(lambda: host.room.peers[ada.room.you.id].role == "observer")
        with pytest.raises(RequestRefused) as refused:
            await ada.call("lockRoom")
        assert refused.value.reason == "forbidden"
        assert await renew("moderator") == "moderator"
        assert (await ada.call("lockRoom"))["changed"]


@pytest.mark.parametrize("assigned", ["observer", "moderator"])
async def test_a_renewed_login_keeps_the_role_that_a_moderator_has_assigned(assigned):
    async with call_with_changing_login("participant") as (ada, host, renew):
        await host.call("setRole", peer=ada.room.you.id, role=assigned)
        assert [await renew("participant"), await renew("presenter")] == [assigned] * 2


async def test_only_a_lowered_login_changes_the_role_from_on_join():
    async with call_with_changing_login("participant", {"role": "moderator"}) as (_, _, renew):
        assert [await renew("participant"), await renew("observer")] == ["moderator", "observer"]


async def test_a_revocation_of_tokens_refuses_earlier_logins_only():
    async with AsyncExitStack() as stack:
        for offset, is_in in ((-20, False), (20, True)):
            node = await stack.enter_async_context(embed(login_app(iat=time.time() + offset)[0], NO_MEDIA))
            first = await stack.enter_async_context(connected_client(node.url, headers=cookie("ada")))
            peer = (await first.call("join", room="room"))["you"]["peer"]
            await node.admin.kick("room", peer=peer, revoke_before=int(time.time()))
            ada = await stack.enter_async_context(connected_client(node.url, headers=cookie("ada")))
            assert ("result" in await ada.ask("join", room="room")) == is_in


async def test_private_data_reaches_the_owner_at_another_node_and_its_successor():
    app, _ = login_app()
    cluster = NO_MEDIA | KEYS | {"cluster.enabled": True, "cluster.port": 0, "cluster.link_timeout_seconds": 60}
    cluster |= {"gateway.drain_seconds": 0}
    async with AsyncExitStack() as first, AsyncExitStack() as stack:
        rtc = app.asgi(cluster)
        owner_host = await first.enter_async_context(web_server(site(rtc)))
        bob = await first.enter_async_context(connected_client(f"ws://{owner_host}/rtc/v1", headers=cookie("bob")))
        await bob.call("join", room="room")
        home = app.asgi(cluster | {"cluster.seeds": [rtc.node._node.cluster.advertised]})
        host = await stack.enter_async_context(web_server(site(home)))
        await wait_until_formed(rtc.node._node, home.node._node)
        await wait_until(lambda: rtc.node._node.rooms.replicated)
        ada = await stack.enter_async_context(connected_client(f"ws://{host}/rtc/v1", headers=cookie("ada")))
        assert not (await ada.call("join", room="room")).get("nodes")  # the nodes' own ports are of no use
        assert await ada.call("app.whoami") == ADA and "room" not in home.node.sessions.rooms
        await first.aclose()
        assert await ada.call("app.whoami") == ADA and "room" in home.node.sessions.rooms


async def test_text_is_refused_for_a_boolean_option():
    with pytest.raises(TypeError, match="prefer_middleware must be True or False"):
        App().authenticate(prefer_middleware="false")
    with pytest.raises(TypeError, match="lifespan must be True or False"):
        App().asgi().beside(Response(), "/rtc", lifespan="false")
    with pytest.raises(TypeError, match="require_ports must be True or False"):
        App().asgi(require_ports="false")
    with pytest.raises(TypeError, match="require_ports must be True or False"):
        await embed(require_ports="false").__aenter__()


@pytest.mark.parametrize("origins", [[None], [b"https://app.example"], None])
def test_authenticate_names_an_origin_that_is_not_a_string(origins):
    with pytest.raises(TypeError, match=r"authenticate: .*string"):
        App().authenticate(origins=origins)


async def test_start_warns_of_a_login_origin_that_the_gateway_refuses(caplog):
    app = App()

    @app.authenticate(origins=["https://a.example.org", "capacitor://localhost", "https://forgotten.example"])
    async def authenticate(node, request):
        return None

    async with embed(app, {**NO_MEDIA, "gateway.origins": ["https://*.example.org", "capacitor://localhost"]}):
        (warning,) = [message for message in caplog.messages if "gateway.origins does not allow" in message]
    assert "https://forgotten.example" in warning
