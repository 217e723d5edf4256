"""Room events reach a real webhook receiver once, in order and with their actor, across a takeover."""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

from harness.apps.replayed_room import ReplayedRoom
from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.settings import KEY_ID
from harness.rtc.media import LOOPBACK
from harness.services.nats import also_over_nats_for_soak
from harness.suite.waiting import wait_until
from palaver.client import connect

ROOM = "hearing"


async def taken(hook: WebhookReceiver, count: int) -> list[dict[str, Any]]:
    """What the receiver has taken about the room, once it is so much."""
    while len(told := [each for each in hook.taken if each["room"]["name"] == ROOM]) < count:
        await hook.wait_for_events(taken=len(hook.taken) + 1)
    return told


@also_over_nats_for_soak
async def test_killing_the_room_owner_node_neither_loses_nor_duplicates_webhook_events(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    """The receiver is away then, and the moderator at the other node. Nothing comes twice when the owner is back."""
    async with webhook_receiver() as hook:
        flags = ("--set", f"webhooks.urls={hook.url}", "--set", f"webhooks.key={KEY_ID}")
        with process_cluster(tmp_path, "ab", *transport, *flags, "--set", "events.messages=chat") as cluster:
            first = cluster.nodes["a"].running
            async with connect(first.url, first.token("anna", "owner"), addresses=LOOPBACK) as anna:
                await anna.join(ROOM)
                (owner,) = cluster.owners(ROOM)
                (other,) = (each for each in cluster.alive if each is not owner)
                async with connect(other.running.url, other.running.token("mo", "owner"), addresses=LOOPBACK) as mo:
                    await mo.join(ROOM)
                    await taken(hook, 3)
                    await nothing_waits(tmp_path / owner.name)  # it knows so, else they would come again
                    hook.status = 500
                    await mo.call("updateRoom", attributes={"case": "42"})
                    await mo.call("sendMessage", topic="chat", data="It begins.")
                    await mo.call("lockRoom", message="It has begun.")
                    owner.running.kill()
                    await mo.call("mute", target={"allExcept": ["mo"]})
                    hook.status = 200  # what the owner had on its way has been refused by now
                    told = await taken(hook, 7)
                    assert [each["event"] for each in told] == [
                        "room_started",
                        "participant_joined",
                        "participant_joined",
                        "room_updated",
                        "message_sent",
                        "room_locked",
                        "room_muted",
                    ]
                    assert [each["seq"] for each in told[:-1]] == [1, 2, 3, 4, 5, 6]
                    assert told[-1]["seq"] > 6  # much more where its node has only just begun
                    assert {each["by"]["identity"] for each in told[3:]} == {"mo"}
                    assert {each["by"]["sid"] for each in told[3:]} == {mo.room.you.id}
                    assert told[4]["message"]["data"] == "It begins."
                    check(told, other)
                    cluster.start(owner.name)  # with all that it had still to tell
                    await nothing_waits(tmp_path / owner.name)
                    assert await taken(hook, 7) == told, "nothing comes again"


async def nothing_waits(directory: Path) -> None:
    """For any receiver, at the node that has this directory."""
    (file,) = directory.rglob("events.sqlite")
    with closing(sqlite3.connect(file)) as journal:
        await wait_until(lambda: journal.execute("SELECT count(*) FROM pending").fetchone() == (0,))


def check(told: list[dict[str, Any]], node: ClusterNode) -> None:
    """What the node says of the room is what the events lead to."""
    replayed, room = ReplayedRoom(told), node.get(f"/v1/rooms/{ROOM}")
    assert (replayed.attributes, replayed.lock is not None) == (room["attributes"], room["locked"])
    there = node.get(f"/v1/rooms/{ROOM}/participants")["participants"]
    assert {each["peer"] for each in there} == replayed.people.keys()
