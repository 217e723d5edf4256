"""Anonymous clients at real nodes: without keys, with workers, and through the loss of a node."""

import asyncio
import sys
from pathlib import Path

import aiohttp
import pytest

from harness.clients.raw_client import connected_client
from harness.processes.cluster import process_cluster
from harness.processes.command import clean_environ, palaver_in_process
from harness.processes.node import running_node
from harness.processes.process import NodeProcess, serving_process
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import RequestRefused, connect

PAGE = "https://game.example"
ROOM = "anonymous-garden"
PASS = "anonymous~0123456789abcdef"


async def test_node_without_keys_serves_anonymous_clients_until_a_reload_forbids_their_room(tmp_path: Path) -> None:
    config = tmp_path / "palaver.toml"
    settings = f"[media]\nembedded = false\n[log]\nformat = 'json'\n[anonymous]\norigins = ['{PAGE}']\n"
    config.write_text(settings)
    options = "--config", str(config), "--state-dir", str(tmp_path / "state")
    assert "auth.keys" not in palaver_in_process("check-config", str(config))
    command = [sys.executable, "-m", "palaver.cli", "serve", "--json", "--port", "0", "--http-port", "0", *options]
    with NodeProcess(command, environment=clean_environ()) as node:
        async with connect(node.where["gateway"]) as ada, connect(node.where["gateway"]) as bob:
            room = await ada.join(ROOM, anonymous=True)
            await bob.join(ROOM, anonymous=True)
            await wait_until(lambda: room.peers)
            assert room.call == "p2p"

            config.write_text(settings + "rooms = ['game-*']")
            await asyncio.to_thread(node.reload)
            await wait_until(lambda: ada.state == bob.state == "closed")
        async with connect(node.where["gateway"]) as late:
            with pytest.raises(RequestRefused, match=r"anonymous\.rooms: game-\*"):
                await late.join(ROOM, anonymous=True)


async def test_join_without_a_token_is_told_of_the_anonymous_join_only_for_a_room_that_suggests_one() -> None:
    async with running_node(media={"embedded": False}) as node:
        for room in ROOM, "lobby":
            async with connected_client(node.url) as client:
                message = (await client.ask("join", room=room))["error"]["message"]
            assert ("`anonymous: true`" in message) == (room == ROOM)


async def test_origin_rules_follow_a_socket_to_the_worker_of_its_room(tmp_path: Path) -> None:
    more = f"[gateway]\nworkers = 2\norigins = ['https://app.example']\n[anonymous]\norigins = ['{PAGE}']"
    with serving_process(tmp_path, more) as node:
        url = node.where["gateway"]
        with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
            async with connected_client(url, origin="https://other.example"):
                pass
        async with connected_client(url, origin="https://app.example") as client:
            assert "anonymous.origins" in (await client.ask("join", room=ROOM, token=PASS))["error"]["message"]
        for number in range(20):  # half of the sockets arrive at the wrong worker
            async with connected_client(url, origin=PAGE) as client:
                await client.call("join", room=f"anonymous-{number}", token=PASS)
                refusal = await client.ask("refreshToken", token=node.token("alice"))
                assert refusal["error"]["data"]["need"] == "origin"


async def test_identities_outlast_the_loss_of_the_rooms_owner(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab", "--set", f"anonymous.origins={PAGE}") as cluster:
        urls = [node.running.where["gateway"] for node in cluster.alive]
        async with connect(urls[0]) as ada, connect(urls[1], headers={"Origin": PAGE}) as bob:
            rooms = [await client.join(ROOM, anonymous=True) for client in (ada, bob)]
            identities = [room.you.identity for room in rooms]
            (owner,) = cluster.owners(ROOM)
            owner.running.kill()
            (survivor,) = cluster.alive
            await wait_until(lambda: ada.url == bob.url and ada.state == bob.state == "joined")
            heard: asyncio.Queue[str] = asyncio.Queue()
            bob.on("message", lambda event: heard.put_nowait(event["identity"]))
            await ada.say("still here")
            assert await asyncio.wait_for(heard.get(), TIMEOUT_SECONDS) == identities[0]
            assert [client.room.you.identity for client in (ada, bob)] == identities
            assert survivor.rooms() == [ROOM]
