"""Applications that receive webhooks with LiveKit's SDKs accept those of a node."""

import asyncio
import signal
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.apps.webhook_receiver import webhook_receiver
from harness.clients.raw_client import CALL_EVENTS, connected_client, join_publish_and_leave, joined_client
from harness.livekit.client import python_client
from harness.livekit.server_sdks import SERVER_SDKS, with_each_sdk
from harness.processes.cluster import process_cluster
from harness.processes.counters import assert_metrics
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.encoder import encoder
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import endpoint_url
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.server import make_token


@with_each_sdk
async def test_webhook_receivers_of_the_livekit_sdks_accept_all_events(sdk: str) -> None:
    deliveries: asyncio.Queue[tuple[str, str]] = asyncio.Queue()

    async def receive(request: web.Request) -> web.Response:
        deliveries.put_nowait((await request.text(), request.headers["Authorization"]))
        return web.Response()

    async with serve_application(web.post("/hook", receive)) as application:
        webhooks = {"urls": (f"{application}/hook",), "key": KEY_ID, "format": "livekit"}
        parts = {"doors": {"livekit": True}, "rooms": {"departure_seconds": 0}, "media": {"embedded": False}}
        async with running_node(webhooks=webhooks, **parts) as node, SERVER_SDKS[sdk](node) as call:
            async with connected_client(node.url) as worker:  # its registry causes no webhooks
                await worker.call("join", room="agents:bot", token=node.token("worker", agent=True, hidden=True))
                await worker.call("leave")
            await call("createRoom", {"name": "room", "metadata": "before"})
            async with joined_client(node, "alice", attributes={"lk.metadata": "{}", "hand": "up"}) as alice:
                await alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
                room, participant = ((await call("listRooms"))[0], await call("getParticipant", "room", "alice"))
                await alice.call("updatePeer", name="Alice")  # LiveKit has no webhook for this
                await call("updateRoomMetadata", "room", "after")
                await alice.call("leave")
            events = [
                await call("receive", *await asyncio.wait_for(deliveries.get(), TIMEOUT_SECONDS)) for _ in CALL_EVENTS
            ]
    assert [(event["event"], event["room"]["name"]) for event in events] == [(name, "room") for name in CALL_EVENTS]
    assert {event["room"]["sid"] for event in events} == {room["sid"]}
    assert {event["room"]["creationTime"] for event in events} == {room["creationTime"]}
    assert [event["room"]["metadata"] for event in events] == ["before"] * 3 + ["after"] * 3
    joined, published, left = events[1]["participant"], events[2]["track"], events[4]["participant"]
    for name in ("sid", "identity", "metadata", "attributes", "state"):
        assert joined[name] == participant[name]
    assert (events[2]["room"], events[2]["participant"]) == (room, participant)
    assert [event["room"].get("numParticipants", 0) for event in events] == [0, 1, 1, 1, 0, 0]
    assert published["sid"] == participant["tracks"][0]["sid"]
    assert (left["state"], left["disconnectReason"]) == ("DISCONNECTED", "CLIENT_INITIATED")


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["SIGTERM", "SIGKILL"])
@pytest.mark.parametrize("entrance", ["b", "a"])
async def test_livekit_webhooks_name_the_loss_of_a_media_node_as_the_reason_of_a_leave(
    tmp_path: Path, fault: str, entrance: str
) -> None:
    """Node a has the media. The encoder connects to the node `entrance`."""
    async with webhook_receiver() as receiver, python_client() as lena:
        settings = ("doors.whip=true", "doors.livekit=true", "gateway.drain_seconds=1", "webhooks.format=livekit")
        settings += (f"webhooks.urls={receiver.url}", f"webhooks.key={KEY_ID}")

        def reasons() -> dict[str, str]:
            left = [event for event in receiver.taken if event["event"] == "participant_left"]
            people = [event["participant"] for event in reversed(left) if event["room"]["name"] == "room"]
            return {person["identity"]: person["disconnectReason"] for person in people}

        with process_cluster(tmp_path, "a", *(f"--set={setting}" for setting in settings), *NATIVE) as cluster:
            home = cluster.start("b", "--set", "media.embedded=false").running
            await lena.join(home.url.removesuffix("/v1"), make_token(KEY_ID, SECRET, "lena", "room"))
            async with encoder(
                endpoint_url(cluster.nodes[entrance].running, "/whip/room"), home.token("stage"), tmp_path
            ):
                await lena.receives("stage", "audio")
                cluster.nodes["a"].process.send_signal(signal.Signals[fault])
                await wait_until(lambda: len(reasons()) == 2, "both have left")
            assert reasons() == {"lena": "MIGRATION", "stage": "MEDIA_FAILURE"}


def node_with_receiver(receiver, **webhooks):
    webhooks = {"urls": (receiver.url,), "key": KEY_ID, "format": "livekit"} | webhooks
    return running_node(webhooks=webhooks, media={"embedded": False})


@pytest.mark.parametrize(
    ("status", "format"), [(422, "livekit"), (422, "palaver"), pytest.param(500, "livekit", marks=pytest.mark.soak)]
)
async def test_refused_webhook_lets_the_others_pass_and_arrives_once_it_is_accepted(status, format) -> None:
    async with webhook_receiver() as receiver, node_with_receiver(receiver, format=format) as node:
        receiver.statuses["room_started"] = status
        await join_publish_and_leave(node)
        assert [event["event"] for event in await receiver.wait_for_events(taken=5)] == CALL_EVENTS[1:]
        receiver.statuses.clear()
        assert (await receiver.wait_for_events(taken=6))[5]["event"] == "room_started"
        await assert_metrics(node.http, {"palaver_webhooks_given_up_total": 0, "palaver_webhooks_pending": 0})


@pytest.mark.parametrize("status", [502, 503])
async def test_later_webhooks_wait_during_an_outage(status) -> None:
    async with webhook_receiver() as receiver, node_with_receiver(receiver) as node:
        receiver.statuses["room_started"] = status
        await join_publish_and_leave(node)
        await receiver.wait_for_events(refused=2)
        receiver.statuses.clear()
        assert [event["event"] for event in await receiver.wait_for_events(taken=6)] == CALL_EVENTS


@pytest.mark.parametrize(("format", "restarts"), [("palaver", False), ("palaver", True), ("livekit", True)])
async def test_webhooks_of_a_new_meeting_follow_those_of_the_last_one_in_its_room(tmp_path, format, restarts) -> None:
    async with webhook_receiver() as receiver, AsyncExitStack() as stack:
        webhooks = {"urls": (receiver.url,), "key": KEY_ID, "format": format}
        start = partial(running_node, webhooks=webhooks, node={"state_dir": str(tmp_path)}, media={"embedded": False})
        node = await stack.enter_async_context(start())
        receiver.statuses["room_finished"] = 503
        await join_publish_and_leave(node)
        await receiver.wait_for_events(refused=1)
        if restarts:
            await stack.aclose()
            node = await stack.enter_async_context(start())
        await join_publish_and_leave(node)
        await receiver.wait_for_events(refused=len(receiver.refused) + 1)
        receiver.statuses.clear()
        assert [event["event"] for event in await receiver.wait_for_events(taken=12)] == CALL_EVENTS * 2


async def test_receiver_that_refuses_everything_for_a_while_gets_all_webhooks_afterwards() -> None:
    async with webhook_receiver() as receiver, node_with_receiver(receiver) as node:
        receiver.status = 404
        async with joined_client(node, "alice") as alice:
            await alice.call("updatePeer", name="Alice")  # an event without a webhook says nothing about the receiver
            await alice.call("leave")
        await wait_until(lambda: "room_finished" in [event["event"] for event in receiver.refused], "all are refused")
        receiver.status = 200
        names = [event["event"] for event in await receiver.wait_for_events(taken=4)]
        assert names == ["room_started", "participant_joined", "participant_left", "room_finished"]
