"""Revocations of TURN credentials, and other ended records, between this release and the nodes and files of the last release."""

import asyncio
import sys

import pytest

from harness.processes.cluster import open_room_at, process_cluster
from harness.processes.process import TOLERATES_STALLS
from harness.releases.earlier_release import LAST_RELEASE, earlier_python, missing_history
from harness.rtc.turn_allocation import UDP, can_allocate, fetch_turn_server, url_of
from harness.suite.waiting import wait_until
from palaver.client import connect

pytestmark = pytest.mark.timeout(1_800)  # the first test may have to build the earlier release

TURN = ("--set", "turn.enabled=true", "--set", "turn.port=0", "--set", "media.addresses=127.0.0.1")


@pytest.fixture
def start(tmp_path):
    if reason := missing_history():
        pytest.skip(reason)
    pythons = {"earlier": earlier_python(LAST_RELEASE), "current": sys.executable}
    with process_cluster(tmp_path, "", *TURN) as cluster:
        yield lambda name, release, *flags: cluster.start(name, *flags, python=pythons[release], **TOLERATES_STALLS)


async def kick_at(node, identity):
    """Kick one of two participants from a room that the node owns. Return the valid and the revoked credentials."""
    room, process = await asyncio.to_thread(open_room_at, node), node.running
    async with (
        connect(process.url, process.token("ann")) as ann,
        connect(process.url, process.token(identity)) as other,
    ):
        servers = [(await client.join(room)).ice_servers[-1] for client in (ann, other)]
        await asyncio.to_thread(node.post, f"/v1/rooms/{room}/kick", {"identity": identity})
    return servers


async def assert_kick_applies(node, valid, revoked):
    url = url_of(node.get("/v1/node")["turnServers"][0], UDP)

    async def applies():
        return await can_allocate(valid, url) and not await can_allocate(revoked, url)

    await wait_until(applies)


async def test_kicks_apply_at_the_turn_servers_of_both_releases(start):
    new = start("new", "current", "--set", "anonymous.origins=*")
    before_link = await kick_at(new, "ben")
    old = start("old", "earlier")
    await assert_kick_applies(old, *before_link)
    await assert_kick_applies(old, *await kick_at(new, "cy"))
    await assert_kick_applies(new, *await kick_at(old, "dan"))
    anonymous = await fetch_turn_server(new.running.url)
    assert await can_allocate(anonymous)
    old_url = url_of(old.get("/v1/node")["turnServers"][0], UDP)
    assert not await can_allocate(anonymous, old_url), "the earlier release cannot limit an anonymous client"


@pytest.mark.soak
async def test_kick_outlasts_an_upgrade_and_a_deletion_outlasts_a_downgrade(start):
    node = start("a", "earlier")
    credentials = await kick_at(node, "ben")
    for room in ("kept", "deleted"):
        node.post("/v1/rooms", {"id": room})
    node.running.stop()
    node = start("a", "current")
    await assert_kick_applies(node, *credentials)
    node.delete("/v1/rooms/deleted")
    node.running.stop()
    assert start("a", "earlier").rooms() == ["kept"]
