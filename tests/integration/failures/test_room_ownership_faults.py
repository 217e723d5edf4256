"""Joins in a cluster with a partitioned node, a stalled owner or a member without links."""

import asyncio
import signal
from collections import Counter
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from harness.clients.operator import ADMIN_TOKEN, ask
from harness.clients.raw_client import connected_client
from harness.processes.cluster import ClusterNode, process_cluster
from harness.rtc.video_measurements import ROOM, joined_client
from harness.services.nats import also_over_nats_for_soak, nats_server, needs_nats
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.client import Event, RequestRefused, connect
from palaver.cluster import ClusterMember
from palaver.settings.groups import ClusterSettings

ADMIN_HEADERS = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": "application/json"}


@pytest.mark.default_timeouts
@also_over_nats_for_soak
async def test_partitioned_minority_node_refuses_joins_with_retry_elsewhere(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    with process_cluster(
        tmp_path, "abc", *transport, "--set", "rooms.partition=refuse", tolerates_stalls=False
    ) as cluster:
        alone, *others = cluster.nodes.values()
        for each in others:
            each.process.send_signal(signal.SIGSTOP)
        try:
            await asyncio.to_thread(poll_until, lambda: not ready(alone))
            assert "parted" in {each["kind"] for each in alone.get("/v1/node")["attention"]}
            async with connect(alone.running.url, alone.running.token("ada")) as ada:
                with pytest.raises(RequestRefused) as refused:
                    await ada.call("join", room=ROOM, token=alone.running.token("ada"))
            assert (refused.value.reason, refused.value.data["retry"]) == ("unavailable", "elsewhere")
        finally:
            for each in others:
                each.process.send_signal(signal.SIGCONT)
        await asyncio.to_thread(poll_until, lambda: ready(alone))


def ready(node: ClusterNode) -> bool:
    status = ask(node.http, "/readyz").status
    assert status in (200, 503)
    return status == 200


@pytest.mark.default_timeouts
@also_over_nats_for_soak
async def test_requests_queued_at_a_stalled_owner_undo_neither_a_later_ban_nor_a_later_lock(
    tmp_path: Path,
    transport: tuple[str, ...],
) -> None:
    with process_cluster(tmp_path, "abc", *transport, tolerates_stalls=False) as cluster:
        a, b, c = cluster.nodes.values()
        async with joined_client(a, "alice"), joined_client(b, "bob"), joined_client(c, "carol"):
            (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
            others = [node for node in (a, b, c) if node is not owner]
            async with connected_client(owner.running.url) as mallory:
                owner.process.send_signal(signal.SIGSTOP)
                try:
                    params = {"room": ROOM, "token": owner.running.token("mallory")}
                    await mallory.socket.send_json({"jsonrpc": "2.0", "id": 1, "method": "join", "params": params})
                    unlock = HTTPConnection(urlsplit(owner.http).netloc)
                    unlock.request("POST", f"/v1/rooms/{ROOM}/unlock", "{}", ADMIN_HEADERS)
                    await asyncio.to_thread(others[0].post, "/v1/bans", {"identity": "mallory"})
                    await asyncio.to_thread(poll_until, lambda: any(ROOM in node.rooms() for node in others))
                    await asyncio.to_thread(others[0].post, f"/v1/rooms/{ROOM}/lock", {"admit": ["mallory"]})
                finally:
                    owner.process.send_signal(signal.SIGCONT)
                with closing(unlock):
                    assert (await asyncio.to_thread(unlock.getresponse)).status == 503
                assert (await asyncio.to_thread(owner.get, f"/v1/rooms/{ROOM}"))["locked"]
                reply = await mallory.socket.receive_json(timeout=TIMEOUT_SECONDS)
                assert reply["error"]["data"]["reason"] == "banned"


@pytest.mark.default_timeouts
@pytest.mark.parametrize("transport", ["tcp", pytest.param("nats", marks=[needs_nats, pytest.mark.soak])])
async def test_stalled_owner_keeps_its_room_within_a_raised_link_timeout(tmp_path: Path, transport: str) -> None:
    with ExitStack() as stack:
        over_nats = transport == "nats"
        flags = ("--set", f"cluster.nats={stack.enter_context(nats_server(tmp_path)).url}") if over_nats else ()
        cluster = stack.enter_context(process_cluster(tmp_path, "", *flags, tolerates_stalls=False))

        def start(name: str, timeout: int, weight: int) -> ClusterNode:
            own = ("--set", f"cluster.link_timeout_seconds={timeout}", "--set", f"cluster.weight={weight}")
            return cluster.start(name, *own, join=not over_nats)

        # The witness has no part in the room. Its link ends after twice the default timeout, and so ends the stall.
        nodes, witness = [start("a", 60, 1), start("b", 60, 1)], start("witness", 3, 0)
        async with joined_client(nodes[0], "alice") as alice, joined_client(nodes[1], "bob") as bob:
            (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
            (other,) = (node for node in nodes if node is not owner)
            read: list[Event] = []
            bob.on("message", read.append)
            owner.process.send_signal(signal.SIGSTOP)
            try:
                await wait_until(lambda: owner.node_id not in linked(witness))
                assert ROOM not in other.rooms()
            finally:
                owner.process.send_signal(signal.SIGCONT)
            await alice.say("still there?")
            await wait_until(lambda: read)
            assert owner.get(f"/v1/rooms/{ROOM}")["term"] == 1
            assert owner.node_id not in {entry["member"] for entry in other.running.logged("a link was closed")}


def linked(node: ClusterNode) -> set[str]:
    """Return the ids of the members with which a node has a link, according to its log."""
    opened, closed = (
        Counter(entry["member"] for entry in node.running.logged(event))
        for event in ("opened a link to a member", "a link was closed")
    )
    return set(opened - closed)


@pytest.mark.soak  # test_indirect_links.py simulates missing links
async def test_cluster_member_without_inter_node_links_does_not_disturb_rooms_that_span_nodes(tmp_path: Path) -> None:
    """Such is a node of a release in which rooms did not span nodes."""
    with process_cluster(tmp_path, "a") as cluster:
        seeds = (cluster.nodes["a"].gossip,)
        old = ClusterMember(ClusterSettings(port=0, seeds=seeds, leave_seconds=0.5), name="old")
        await old.start()
        try:
            await asyncio.to_thread(cluster.start, "b", forms=False)  # the old member never gets a link
            # A node announces its load when it has stopped waiting for that link.
            views = [partial(cluster.nodes[at].get, f"/v1/cluster/members/{other}") for at, other in ("ab", "ba")]
            await asyncio.to_thread(poll_until, lambda: all(view().get("scarcestResource") for view in views))
            async with (
                joined_client(cluster.nodes["a"], "alice") as alice,
                joined_client(cluster.nodes["b"], "bob") as bob,
            ):
                read: list[Event] = []
                for client in (alice, bob):
                    client.on("message", read.append)
                (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
                owner.process.kill()
                await alice.say("to bob")
                await bob.say("to alice")
                await wait_until(lambda: len(read) == 2, "each reads the other")
        finally:
            await old.close()
