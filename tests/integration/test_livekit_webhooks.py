"""Applications that receive webhooks with LiveKit's SDKs accept those of a node."""

from __future__ import annotations

import asyncio

from aiohttp import web

from harness.livekit.server_sdks import SERVER_SDKS, with_each_sdk
from harness.node import running_node
from harness.raw_client import CALL_EVENTS, connected_client, joined_client
from harness.settings import KEY_ID
from harness.waiting import TIMEOUT_SECONDS
from harness.web_app import serve_application


@with_each_sdk
async def test_webhook_receivers_of_the_livekit_sdks_accept_all_events(sdk: str) -> None:
    deliveries: asyncio.Queue[tuple[str, str]] = asyncio.Queue()

    async def receive(request: web.Request) -> web.Response:
        deliveries.put_nowait((await request.text(), request.headers["Authorization"]))
        return web.Response()

    async with serve_application(web.post("/hook", receive)) as application:
        webhooks = {"urls": (f"{application}/hook",), "key": KEY_ID, "format": "livekit"}
        parts = {"doors": {"livekit": True}, "rooms": {"empty_seconds": 0}, "media": {"embedded": False}}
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
