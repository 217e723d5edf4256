"""Admin and AsyncAdmin of palaver.server: the same operations, arguments and errors, with real nodes and faulty servers."""

import asyncio
import inspect
import json
import pickle
import socket
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import msgspec
import pytest
import trustme

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tls import certificate, trusting
from palaver.client import connect
from palaver.server import Admin, AdminError, AdminUnreachable, AsyncAdmin, PartialListWarning, make_token, types


class ThreadedAdmin:
    """Admin whose operations run in a thread, so that a test can await them like those of AsyncAdmin."""

    def __init__(self, *args, **kwargs):
        self.admin = Admin(*args, **kwargs)

    def __getattr__(self, name):
        return lambda *args, **kwargs: asyncio.to_thread(getattr(self.admin, name), *args, **kwargs)


BOTH_CLIENTS = pytest.mark.parametrize("client", [ThreadedAdmin, AsyncAdmin])


@asynccontextmanager
async def scripted_server(*responses):
    """Answer each connection with the next response, or with nothing for None. Yield the URL and a queue of what happens."""
    pending, log = list(responses), asyncio.Queue()

    async def serve(reader, writer):
        log.put_nowait((await reader.readuntil(b"\r\n\r\n")).partition(b" HTTP")[0].decode())
        if (response := pending.pop(0)) is not None:
            writer.write(response)
            writer.write_eof()
        try:
            await reader.read()
        finally:
            writer.close()
            if response is None:
                log.put_nowait("closed")

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", log


def page(**content):
    return b"HTTP/1.1 200 OK\r\n\r\n" + json.dumps(content).encode()


def typed(result, kind):
    """Return a result after checking that it has exactly the fields and values that its type allows."""
    assert msgspec.convert(result, kind) == result
    return result


def test_both_clients_have_the_same_operations() -> None:
    operations = [name for name in vars(AsyncAdmin) if not name.startswith("_")]
    assert operations == [name for name in vars(Admin) if not name.startswith("_")]
    for name in operations:
        assert inspect.iscoroutinefunction(getattr(AsyncAdmin, name))
        assert inspect.signature(getattr(AsyncAdmin, name)) == inspect.signature(getattr(Admin, name))


@BOTH_CLIENTS
async def test_operations_take_python_values_and_return_their_declared_types(client) -> None:
    room, ends = uuid4(), datetime.now(UTC) + timedelta(hours=1)
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        admin = client(node.http, ADMIN_TOKEN)
        prepared = await admin.prepare(
            room, max_peers=3, listedPeers=2, ends_at=ends, empty_s=timedelta(minutes=1), attributes={"my_key": "x"}
        )
        assert typed(prepared, types.PreparedRoomView) == prepared | {
            "id": str(room),
            "maxPeers": 3,
            "listedPeers": 2,
            "endsAt": ends.timestamp(),
            "emptyS": 60,
            "attributes": {"my_key": "x"},
        }
        async with connect(node.url, make_token(KEY_ID, SECRET, 42, room), reconnect=False) as participant:
            await participant.join(str(room))
            typed(await admin.update(room, max_peers=5), types.RoomVersionResult)
            typed(await admin.lock(room, admit=[7, "ada"]), types.RoomVersionResult)
            (shown,) = typed(await admin.rooms(), list[types.RoomView])
            assert (shown["maxPeers"], sorted(shown["lock"]["admit"])) == (5, ["7", "ada"])
            typed(await admin.unlock(room), types.RoomVersionResult)
            (joined,) = typed(await admin.participants(room), list[types.ParticipantView])
            typed(await admin.mute(room, all_except=[]), types.MuteResult)
            typed(await admin.unmute(room, all_except=[]), types.MuteResult)
            invitation = typed(await admin.invite(room, ttl_s=timedelta(seconds=99.5)), types.Invitation)
            assert len(typed(await admin.invitations(room), list[types.Invitation])) == 1
            assert typed(await admin.revoke(room, invitation["id"]), types.RevokeInvitationResult)["changed"]
            assert typed(await admin.move(room, joined["peer"], 8, make_token(KEY_ID, SECRET, 42, 8)), types.MoveResult)
        typed(await admin.ban(43, room=room, ttl_s=timedelta(minutes=10)), types.BanResult)
        (ban,) = typed(await admin.bans(), list[types.BanView])
        assert (ban["identity"], ban["room"], ban["until"] - ban["madeAt"]) == (
            "43",
            str(room),
            pytest.approx(600, abs=1),
        )
        assert await admin.unban(43, room) == 1
        async with connect(node.url, make_token(KEY_ID, SECRET, 44, room), reconnect=False) as participant:
            await participant.join(str(room))
            kicked = await admin.kick(room, identity=44, ban={"ttl_s": timedelta(minutes=1)})
            assert typed(kicked, types.KickUserResult)["kicked"] and kicked["banId"]
        assert await admin.mixes(room=room, unmixed=True) == []
        typed(await admin.close(room), types.CloseRoomResult)
        with pytest.raises(AdminError, match="unknown field `maxPears`"):
            await admin.prepare(room, max_pears=3)
        with pytest.raises(TypeError, match="maxPeers is given twice"):
            await admin.prepare(room, max_peers=3, maxPeers=4)


async def test_clients_verify_the_certificate_and_report_the_same_errors(tmp_path) -> None:
    authority = trustme.CA()
    async with running_node(http=certificate(tmp_path, authority) | {"admin_token": ADMIN_TOKEN}) as node:
        messages = []
        for client in ThreadedAdmin, AsyncAdmin:
            assert await client(node.http, ADMIN_TOKEN, trust=trusting(authority)).rooms() == []
            with pytest.raises(AdminError) as refused:
                await client(node.http, "wrong", trust=trusting(authority)).rooms()
            with pytest.raises(AdminUnreachable, match="CERTIFICATE_VERIFY_FAILED") as untrusted:
                await client(node.http, ADMIN_TOKEN).rooms()
            messages.append(
                (refused.value.status, str(refused.value), str(pickle.loads(pickle.dumps(untrusted.value))))
            )
    assert messages[0] == messages[1]


@BOTH_CLIENTS
@pytest.mark.parametrize(
    ("response", "reason", "message"),
    [
        (None, "unreachable", "timed out"),
        (b"", "unreachable", "closed connection without response"),
        (b"SSH-2.0-server\r\n", "unreachable", "is not HTTP"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", "unreachable", "is incomplete"),
        (b"HTTP/1.1 404 Not Found\r\nContent-Length: 9\r\n\r\n{}", "unreachable", "is incomplete"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n", "unreachable", "is incomplete"),
        (b"HTTP/1.1 200 OK\r\n\r\n<html>", "http", "HTTP 200: is this the side port"),
        (b"HTTP/1.1 503 Busy\r\n\r\n[]", "http", "HTTP 503"),
        (b"HTTP/1.1 301 Moved\r\nLocation: /v1/rooms\r\n\r\n", "http", "HTTP 301"),
    ],
)
async def test_faulty_response_to_a_change_raises_an_admin_error(client, response, reason, message) -> None:
    async with scripted_server(response) as (url, _):
        with pytest.raises(AdminError, match=message) as failed:
            await client(url, "token", timeout=0.05 if response is None else 60).prepare("demo")
    assert failed.value.reason == reason


@BOTH_CLIENTS
async def test_closed_port_and_invalid_urls_are_unreachable(client) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(AdminUnreachable, match=r"\] Connection refused"):
            await client(f"http://{address}", "token").rooms()
        for url in address, "", f"ws://{address}", f"http://{address}x", f"http://{address}/a b", f"http://a@{address}":
            with pytest.raises(AdminUnreachable, match="the URL must be"):
                await client(url, "token").rooms()
        with pytest.raises(ValueError, match="header"):
            await client(f"http://{address}", "two\nlines").rooms()


@BOTH_CLIENTS
async def test_list_follows_redirects_and_cursors_and_fails_for_silent_nodes(client) -> None:
    silent = {"id": "1f", "name": "b"}
    async with scripted_server(
        b"HTTP/1.1 308 Moved\r\nLocation: /other\r\n\r\n",
        page(mixes=[{"id": "a"}], cursor="a", silent=[silent]),
        b'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\n{"mixes":\r\nd\r\n[{"id":"b"}]}\r\n0\r\n\r\n',
    ) as (url, log):
        with pytest.raises(PartialListWarning) as raised:
            await client(url, "token").mixes()
    assert (raised.value.items, raised.value.silent) == ([{"id": "a"}, {"id": "b"}], [silent])
    requests = [log.get_nowait() for _ in range(3)]
    assert requests == ["GET /v1/mixes?cluster=true", "GET /other", "GET /v1/mixes?cluster=true&cursor=a"]


async def test_cancelled_operation_closes_its_connection() -> None:
    async with scripted_server(None) as (url, log):
        task = asyncio.create_task(AsyncAdmin(url, "token", timeout=3600).bans())
        assert await log.get() == "GET /v1/bans"
        task.cancel()
        assert await log.get() == "closed"
        with pytest.raises(asyncio.CancelledError):
            await task
