"""A busy node refuses the clients of other protocols in the way that they retry, and keeps their running calls."""

import asyncio
import time
from collections.abc import AsyncIterator

import pytest
from aiohttp import WSServerHandshakeError

from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive, send
from harness.processes.node import RunningNode, running_node
from harness.processes.overload import overloaded
from harness.rtc.scripted_calls import first_livekit_offer
from harness.rtc.whip import OBS, PLAYER, ask, endpoint_url
from harness.suite.waiting import wait_until
from palaver.base.net.turn_share import TurnShare
from palaver.client import connect
from palaver.client.bot import Bot
from palaver.doors import guard
from palaver.doors.client import InProcessClient
from palaver.protocol.errors import NodeBusyError
from palaver.signaling import join_queue
from palaver.signaling.media_negotiator import MediaNegotiator

pytestmark = pytest.mark.uvloop


@pytest.fixture
async def node(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RunningNode]:
    monkeypatch.setattr(join_queue, "HOLD_SECONDS", 0.05)
    async with running_node(doors={"livekit": True, "whip": True}) as running:
        yield running


def refusals(node: RunningNode) -> int:
    return node.node.plane.admission.joins.refused.total()


async def enter(node: RunningNode, identity: str, path: str = "/rtc") -> str:
    async with joined(node, node.token(identity, "r"), path) as socket:
        return (await receive(socket, "join")).join.participant.identity


@pytest.mark.parametrize(("path", "offer"), [("/whip", OBS), ("/whep", PLAYER)], ids=["whip", "whep"])
async def test_encoder_or_player_gets_503_with_the_retry_delay_of_the_node(node, path, offer):
    url, token = endpoint_url(node, path), node.token("obs", "r")
    async with overloaded(node):
        reply = await ask(url, body=offer, token=token)
    assert (reply.status, reply.headers["Retry-After"]) == (503, "1")
    await wait_until(lambda: not node.node.plane.sessions.sessions)


@pytest.mark.parametrize(("sdk", "joins"), [("go", 1), ("js", 3)])
async def test_livekit_client_gets_503_and_its_reason_before_its_sdk_gives_up(node, sdk, joins):
    async with overloaded(node):
        with pytest.raises(WSServerHandshakeError) as refused:
            await enter(node, "ann", f"/rtc?sdk={sdk}")
        reason = await ask(endpoint_url(node, "/rtc/validate"), "GET", token=node.token("ann", "r"))
    assert (refused.value.status, refusals(node)) == (503, joins)
    assert (reason.status, "busy" in reason.text) == (503, True)


@pytest.mark.soak
async def test_livekit_python_sdk_tries_four_times_and_then_names_the_cause(node):
    async with python_client() as pia, overloaded(node):
        with pytest.raises(AssertionError, match=r"503.*the server is busy"):
            await pia.join(node.url.removesuffix("/v1"), node.token("pia", "r"))
    assert refusals(node) == 4


async def test_waiting_join_is_no_unfinished_handshake_and_ends_with_its_client(node, monkeypatch):
    monkeypatch.setattr(join_queue, "HOLD_SECONDS", 3600)
    monkeypatch.setattr(guard, "WAITING_SECONDS", 0)
    table, queue = node.node.gateway.table, node.node.plane.admission.joins
    async with overloaded(node):
        gone, patient = (asyncio.create_task(enter(node, identity)) for identity in ("gone", "patient"))
        await wait_until(lambda: len(queue) == 2 and not table.half_open)
        gone.cancel()
        await wait_until(lambda: len(table.sockets) == 1)
        (client,) = table.sockets
        assert isinstance(client, InProcessClient) and client.handle_deadline(table.clock()) is not None
    assert await patient == "patient"
    await wait_until(lambda: not queue)
    assert [*node.node.plane.sessions.rooms["r"].peer_of] == ["patient"]


async def test_join_without_a_reply_in_time_gets_504(node, monkeypatch):
    monkeypatch.setattr(join_queue, "HOLD_SECONDS", 3600)
    monkeypatch.setattr("palaver.doors.client.REPLY_SECONDS", 0.01)
    async with overloaded(node):
        reply = await ask(endpoint_url(node, "/whip"), body=OBS, token=node.token("obs", "r"))
    assert (reply.status, reply.text) == (504, "no reply to join within 0.01 s\n")


async def test_livekit_client_resumes_while_joins_wait_and_ahead_of_newcomers(node, monkeypatch):
    async with joined(node, node.token("ann", "r")) as ann:
        sid = (await receive(ann, "join")).join.participant.sid
        token = (await receive(ann, "refresh_token")).refresh_token
    ranks, wait = [], TurnShare.wait
    monkeypatch.setattr(TurnShare, "wait", lambda self, rank=0: ranks.append(rank) or wait(self, rank))
    async with overloaded(node):
        with pytest.raises(WSServerHandshakeError):
            await enter(node, "ben")
        newcomer_rank = max(ranks)
        ranks.clear()
        async with joined(node, token, f"/rtc?reconnect=1&sid={sid}") as ann:
            await receive(ann, "reconnect")
    assert ranks[0] < newcomer_rank


async def test_livekit_offer_that_a_busy_node_refuses_is_repeated_and_pings_overtake_it(node, monkeypatch):
    async def refuse_once(negotiator, request):
        monkeypatch.undo()
        request.close()
        await has_pong.wait()
        raise NodeBusyError(1)

    has_pong = asyncio.Event()
    async with joined(node, node.token("ann", "r"), "/rtc/v1") as ann:
        monkeypatch.setattr(MediaNegotiator, "ask", refuse_once)
        await send(ann, offer={"type": "offer", "sdp": first_livekit_offer()})
        await send(ann, ping_req={"timestamp": int(time.time() * 1000)})
        await receive(ann, "pong_resp")
        has_pong.set()
        assert (await receive(ann, "answer")).answer.sdp.startswith("v=0")


async def test_bot_waits_for_a_busy_node_beyond_the_timeout_of_its_client(node, monkeypatch):
    monkeypatch.setattr(join_queue.JoinQueue, "_retry_ms", lambda queue, message: 1 if refusals(node) > 1 else 60_000)
    monkeypatch.setattr("palaver.client.reconnector.RETRY_LIMIT_SECONDS", 0.01)
    async with connect(node.url, node.token("bot", "r")) as client:
        bot = Bot(client, room="r", mode="p2p")
        async with overloaded(node):
            running = asyncio.create_task(bot.run(seconds=0))
            await wait_until(lambda: refusals(node) > 1 or running.done())
        await running
