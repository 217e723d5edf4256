"""Features of LiveKit's server APIs, each as a scenario that every SDK runs against a node.

`SERVER_FEATURES` has a name for each scenario, from which the list in docs/coming-from-livekit.md is made.
"""

import asyncio
import base64
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

import pytest

from harness.clients.raw_client import RawClient, connected_client, joined_client
from harness.livekit.server_sdks import Call, ServerRefused
from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS


class Scene(NamedTuple):
    call: Call
    """Method of the SDK, which is connected to one node."""
    node: RunningNode
    """Another node of the cluster, to which participants connect."""
    room: str


async def refusal(call: Awaitable[Any]) -> str:
    with pytest.raises(ServerRefused) as refused:
        await call
    return refused.value.code


async def next_event(client: RawClient, method: str) -> dict[str, Any]:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while not (found := [event for event in client.events if event["method"] == method]):
            client.events.append(await client.socket.receive_json())
    params: dict[str, Any] = found[-1]["params"]
    return params


async def create_list_and_delete_rooms(scene: Scene) -> None:
    call, room = scene.call, scene.room
    options = {"name": room, "emptyTimeout": 60, "maxParticipants": 3, "metadata": '{"topic": "news"}'}
    created = await call("createRoom", options)
    assert created["sid"].startswith("RM_")
    assert (created["name"], created["maxParticipants"], created["metadata"]) == (room, 3, options["metadata"])
    assert (await call("createRoom", {"name": room}))["sid"] == created["sid"], "the room is open already"
    assert (await call("updateRoomMetadata", room, "new"))["metadata"] == "new"
    async with joined_client(scene.node, "alice", room):
        (listed,) = await call("listRooms", [room])
        assert (listed["sid"], listed["numParticipants"], listed["metadata"]) == (created["sid"], 1, "new")
        assert room in [listed["name"] for listed in await call("listRooms")]
        await call("deleteRoom", room)
    assert await call("listRooms", [room]) == []
    assert await refusal(call("deleteRoom", room)) == "not_found"


async def manage_participants(scene: Scene) -> None:
    call, room = scene.call, scene.room
    assert await call("listParticipants", room) == []
    async with joined_client(scene.node, "alice", room) as alice, joined_client(scene.node, "bob", room):
        listed = await call("listParticipants", room)
        assert sorted(participant["identity"] for participant in listed) == ["alice", "bob"]
        changes = {"name": "Alice", "metadata": "{}", "attributes": {"hand": "up"}}
        changed = await call("updateParticipant", room, "alice", changes)
        assert {name: changed[name] for name in changes} == changes
        assert (await next_event(alice, "peerUpdated"))["attributes"] == {"hand": "up", "lk.metadata": "{}"}
        assert (await call("getParticipant", room, "alice"))["sid"] == f"PA_{alice.peer}"
        await call("removeParticipant", room, "alice")
        assert await alice.closed() == 4502
        assert await refusal(call("getParticipant", room, "alice")) == "not_found"


async def change_permissions(scene: Scene) -> None:
    call, room = scene.call, scene.room
    async with joined_client(scene.node, "alice", room) as alice:
        for can_publish in (False, True):
            permission = {"canSubscribe": True, "canPublish": can_publish, "canPublishData": True}
            changed = await call("updateParticipant", room, "alice", {"permission": permission})
            assert changed["permission"].get("canPublish", False) is can_publish
            track = {"transport": "t", "kind": "audio", "source": "microphone"}
            assert ("result" in await alice.ask("createProducer", **track)) is can_publish


async def mute_tracks(scene: Scene) -> None:
    call, room = scene.call, scene.room
    async with joined_client(scene.node, "alice", room) as alice:
        await alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        (track,) = (await call("getParticipant", room, "alice"))["tracks"]
        assert track["source"] == "MICROPHONE"
        muted = await call("mutePublishedTrack", room, "alice", track["sid"], True)
        assert muted.get("track", muted)["muted"] is True
        await next_event(alice, "youMuted")
        assert (await alice.call("resumeProducer", id="mic"))["paused"] == {"self": False, "moderator": False}
        assert await refusal(call("mutePublishedTrack", room, "alice", "TR_none", True)) == "not_found"


async def send_data(scene: Scene) -> None:
    call, room = scene.call, scene.room

    async def send(data: bytes, **options: Any) -> None:
        await call("sendData", room, base64.b64encode(data).decode(), 0, options)

    async with joined_client(scene.node, "alice", room) as alice, joined_client(scene.node, "bob", room) as bob:
        await send(b'{"question": 1}', topic="quiz")
        await send(b"only for you", destinationIdentities=["bob"])
        message = await next_event(alice, "message")
        assert (message["topic"], message["data"]) == ("quiz", {"question": 1})
        await alice.call("leave")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while len([event for event in bob.events if event["method"] == "message"]) < 2:
                bob.events.append(await bob.socket.receive_json())
        assert [event["params"]["data"] for event in alice.events if event["method"] == "message"] == [{"question": 1}]


async def join_with_tokens(scene: Scene) -> None:
    """Join with our own client, which shows what the token's claims become."""
    call, room = scene.call, scene.room
    options = {"identity": "alice", "name": "Alice", "metadata": "{}", "attributes": {"team": "red"}}
    grants = {"roomJoin": True, "room": room, "canPublishSources": ["microphone", "screen_share"]}
    config = {"maxParticipants": 1, "metadata": "a room", "emptyTimeout": 60}
    token = await call("createToken", options, "agent", grants, config)
    async with connected_client(scene.node.url) as alice, connected_client(scene.node.url) as bob:
        joined = await alice.call("join", room=room, token=token)
        you = joined["you"]
        assert (you["identity"], you["name"]) == ("alice", "Alice")
        assert you["attributes"] == {"team": "red", "lk.metadata": "{}", "lk.kind": "agent"}
        assert you["grants"]["canPublishSources"] == ["microphone", "screen"]
        assert joined["room"]["attributes"] == {"lk.metadata": "a room"}
        refused = await bob.ask("join", room=room, token=scene.node.token("bob", room))
        assert refused["error"]["data"]["reason"] == "room_full"
        (listed,) = await call("listParticipants", room)
        assert (listed["metadata"], listed["kind"], listed["attributes"]) == ("{}", "AGENT", {"team": "red"})


SERVER_FEATURES: dict[str, Callable[[Scene], Awaitable[None]]] = {
    "tokens": join_with_tokens,
    "rooms: create, list, change and delete": create_list_and_delete_rooms,
    "participants: list, change and remove": manage_participants,
    "permissions of participants": change_permissions,
    "mute of a track": mute_tracks,
    "data to participants": send_data,
}
