"""`palaver serve --workers`: one port, several nodes, and any of them reaches every room."""

import asyncio
import json
import os
import re
import signal
import socket
import ssl
import time
from collections import Counter
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from itertools import cycle, product
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import trustme
from aiohttp import ClientSession, WSServerHandshakeError
from prometheus_client.parser import text_string_to_metric_families

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_SETTINGS, ADMIN_TOKEN, ask
from harness.clients.raw_client import RawClient, connected_client
from harness.deployment.alerts import firing_alerts, needs_promtool, promtool
from harness.livekit import raw_client as livekit
from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.command import palaver, palaver_in_process
from harness.processes.counters import Above, assert_metrics
from harness.processes.formation import poll_until_formed
from harness.processes.process import NodeProcess, serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tls import certificate, probe, trusting_anybody
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.auth.tokens import mint
from palaver.cli.local_node import find_node
from palaver.cli.workers import reserve_port
from palaver.client import Client, ConnectionLost, RequestRefused, connect
from palaver.cluster import Authority, IdentityStore
from palaver.settings.workers import auto_workers

pytestmark = [pytest.mark.timeout(180)]

ROOMS = [f"room-{number}" for number in range(20)]
"""As many that each of two workers has one, but for one time in half a million."""
UPGRADES = "palaver_gateway_connections_accepted_total"
STEERED, MOVED_LATE = "palaver_gateway_steered_sockets_total", "palaver_gateway_late_moved_sockets_total"
FULL_HANDSHAKES = 'palaver_gateway_tls_handshakes_total{kind="full"}'
AGAIN = "a worker has been replaced and accepts clients"


def gone(process_id: int) -> bool:
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return True
    return False


async def joined(
    stack: AsyncExitStack, node: NodeProcess, room: str, identity: str, url: str | None = None, **more: Any
) -> Client:
    """Joins at the address of one worker, or at the one of all."""
    client = await stack.enter_async_context(connect(url or node.url, node.token(identity, **more)))
    await client.join(room)
    return client


async def joined_through_each(stack: AsyncExitStack, node: NodeProcess, room: str) -> list[Client]:
    """One client of a room at each worker's own port, and one at the port of all. They meet."""
    urls = [node.url, *(worker["ownGateway"] for worker in node.where["workers"])]
    clients = [await joined(stack, node, room, f"{room}-{number}", url) for number, url in enumerate(urls)]
    await catch_up(*clients)
    assert all(len(client.room.peers) == len(urls) - 1 for client in clients)
    assert [client.url for client in clients] == urls, "nobody has to go anywhere else"
    return clients


async def refusal(stack: AsyncExitStack, node: NodeProcess, room: str, identity: str, url: str | None = None) -> str:
    """Why it cannot."""
    with pytest.raises((RequestRefused, ConnectionLost)) as refused:
        await joined(stack, node, room, identity, url)
    return getattr(refused.value, "reason", "")


async def test_clients_join_the_same_room_through_any_worker_process(tmp_path: Path) -> None:
    with serving_process(tmp_path, "", "--workers", "2") as node:
        async with AsyncExitStack() as stack:
            for room in ROOMS:
                await joined_through_each(stack, node, room)
            workers = node.where["workers"]
            for side_port in node.side_ports:
                await assert_metrics(side_port, {"palaver_rooms_decided": Above(0)})
            # Each client's socket is where its room is.
            before = await assert_metrics(node.side_ports, {"palaver_rooms_departed": 0})
            for worker in workers:  # A socket that moves after its handshake counts at both workers.
                await joined(stack, node, ROOMS[0], worker["ownGateway"], f"{worker['ownGateway']}?room={ROOMS[0]}")
                grants = {"roomJoin": True, "room": ROOMS[1]}
                token = mint(KEY_ID, SECRET, identity=worker["http"], ttl_seconds=600, grants=grants, now=time.time())
                await (await stack.enter_async_context(connect(worker["ownGateway"], token))).join(ROOMS[1])
            await assert_metrics(node.side_ports, {UPGRADES: before[UPGRADES] + 4})
            await stack.enter_async_context(connect(f"{node.url}?room=unused", node.token("hint")))
            await assert_metrics(node.side_ports, {"palaver_rooms_decided": len(ROOMS)})


def tls_flags(directory: Path) -> list[str]:
    return [f"--set=gateway.{name}={path}" for name, path in certificate(directory, trustme.CA()).items()]


async def test_sockets_with_tls_1_3_move_to_the_worker_of_their_room_and_others_are_forwarded(tmp_path: Path) -> None:
    current, old = trusting_anybody(), trusting_anybody()
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    settings = f"{ADMIN_SETTINGS}[doors]\nlivekit = true\n"
    with serving_process(tmp_path, settings, "--workers", "2", *tls_flags(tmp_path)) as node:
        async with AsyncExitStack() as stack:
            urls, clients = [worker["ownGateway"] for worker in node.where["workers"]], []

            async def join_at_both(query: str, tls: ssl.SSLContext) -> None:
                for url in urls:
                    client = connect(url + query, node.token(f"{len(clients)}"), tls=tls)
                    clients.append(await stack.enter_async_context(client))
                    await client.join("room")
                await catch_up(*clients)
                assert all(len(client.room.peers) == len(clients) - 1 for client in clients)

            await join_at_both("?room=", current)  # a socket that moves after its handshake has two upgrades
            await assert_metrics(node.side_ports, {UPGRADES: 3, STEERED: 0, MOVED_LATE: 1, "palaver_rooms_visitors": 0})
            await join_at_both("?room=room", current)
            await assert_metrics(node.side_ports, {UPGRADES: 5, STEERED: 1, MOVED_LATE: 1, "palaver_rooms_visitors": 0})
            await join_at_both("?room=room", old)
            await assert_metrics(
                node.side_ports, {UPGRADES: 7, STEERED: 1, FULL_HANDSHAKES: 6, "palaver_rooms_visitors": 1}
            )

            http = await stack.enter_async_context(ClientSession())
            for number, (url, in_header) in enumerate(product(urls, (False, True))):
                grants = {"roomJoin": True, "room": "room"}
                token = mint(KEY_ID, SECRET, identity=f"lk {number}", ttl_seconds=600, grants=grants, now=time.time())
                credentials = (
                    {"headers": {"Authorization": f"Bearer {token}"}}
                    if in_header
                    else {"params": {"access_token": token}}
                )
                socket = await stack.enter_async_context(
                    http.ws_connect(url.replace("/v1", "/rtc"), ssl=current, **credentials)
                )
                assert (await livekit.receive(socket, "join")).join.room.name == "room"
            await assert_metrics(node.side_ports, {"palaver_rooms_visitors": 1})
            assert not [line for line in node.logs if line["level"] == "error"]


@pytest.mark.default_timeouts
async def test_killed_and_frozen_workers_lose_no_seat_and_no_message_of_busy_rooms(tmp_path: Path) -> None:
    with serving_process(
        tmp_path, ADMIN_SETTINGS, "--workers", "3", *tls_flags(tmp_path), tolerates_stalls=False
    ) as node:
        async with AsyncExitStack() as stack:
            workers, tls, rooms = node.where["workers"], trusting_anybody(), ROOMS[:9]
            received: dict[str, list[Any]] = {room: [] for room in rooms}
            sent, clients, left = dict.fromkeys(rooms, 0), [], []
            for room in rooms:
                for name in ("listener", "speaker"):
                    clients.append(
                        await stack.enter_async_context(connect(f"{node.url}?room={room}", node.token(name), tls=tls))
                    )
                    await clients[-1].join(room)
                    clients[-1].on("peerLeft", left.append)
                clients[-2].on("message", lambda event, room=room: received[room].append(event["data"]))
            seats = [client.room.you.id for client in clients]
            for worker in workers:
                assert Path(f"/proc/{worker['pid']}/maps").read_text().count("memfd:palaver") == 4

            async def talk(room: str, speaker: Client) -> None:
                for _ in range(10):
                    await speaker.call("sendMessage", topic="t", data=sent[room], id=f"m{sent[room]}")
                    sent[room] += 1

            async def talk_through(signal_number: int) -> None:
                """Send ten messages in each room, and signal the first room's owner meanwhile."""
                await wait_until(lambda: all("successor" in ask(node.http, f"/v1/rooms/{room}").json for room in rooms))
                owner = workers[homes(node, rooms[:1])[rooms[0]]]["pid"]
                goal, talks = sent[rooms[0]] + 3, asyncio.gather(*map(talk, rooms, clients[1::2], strict=False))
                while sent[rooms[0]] < goal and not talks.done():
                    await asyncio.sleep(0)
                os.kill(owner, signal_number)
                if signal_number == signal.SIGSTOP:
                    stack.callback(os.kill, owner, signal.SIGCONT)
                await asyncio.wait_for(talks, TIMEOUT_SECONDS)
                await wait_until(lambda: all(len(received[room]) >= sent[room] for room in rooms))

            await talk_through(signal.SIGKILL)
            await wait_until(lambda: node.logged(AGAIN))
            await talk_through(signal.SIGSTOP)
            assert received == {room: [*range(20)] for room in rooms}
            assert (left, [client.room.you.id for client in clients]) == ([], seats)


@pytest.mark.default_timeouts
@pytest.mark.parametrize(
    ("has_tls", "is_killed"),
    [
        pytest.param(True, False, id="TLS, frozen"),
        pytest.param(False, False, id="plain, frozen", marks=pytest.mark.soak),
        pytest.param(True, True, id="TLS, killed", marks=pytest.mark.soak),
        pytest.param(False, True, id="plain, killed", marks=pytest.mark.soak),
    ],
)
async def test_other_workers_serve_the_sockets_that_were_passed_to_a_lost_worker(
    has_tls: bool, is_killed: bool, tmp_path: Path
) -> None:
    flags = ("--workers", "3", *(tls_flags(tmp_path) if has_tls else ()))
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags, tolerates_stalls=False) as node:
        async with AsyncExitStack() as stack:
            tls, others = trusting_anybody(), list(node.where["workers"])

            async def join(identity: str, url: str) -> RawClient:  # makes one attempt, unlike Palaver's clients
                client = await stack.enter_async_context(connected_client(url, ssl=tls))
                await client.call("join", room="room", token=node.token(identity))
                return client

            await join("host", node.url)
            await wait_until(lambda: "successor" in ask(node.http, "/v1/rooms/room").json)
            owner = others.pop(homes(node, ["room"])["room"])
            side_ports = [worker["http"] for worker in others]
            before = await assert_metrics(side_ports, {STEERED: 0})
            for process_id in (node.process.pid, owner["pid"]):  # the supervisor would replace the worker
                os.kill(process_id, signal.SIGSTOP)
            stack.callback(node.process.send_signal, signal.SIGCONT)
            stack.callback(os.kill, owner["pid"], signal.SIGCONT)

            urls = [*product((node.url, *(worker["ownGateway"] for worker in others)), ("?room=room", ""))]
            joins = asyncio.gather(*(join(f"guest {number}", "".join(url)) for number, url in enumerate(urls)))
            await assert_metrics(side_ports, {STEERED: Above(1), MOVED_LATE: Above(before[MOVED_LATE] + 1)})
            if is_killed:
                os.kill(owner["pid"], signal.SIGKILL)
            guests = await asyncio.wait_for(joins, TIMEOUT_SECONDS)

            if not is_killed:
                os.kill(owner["pid"], signal.SIGCONT)
                await asyncio.to_thread(poll_until_formed, lambda: [node])
            for guest in guests:
                identities = [peer["identity"] for peer in (await guest.call("roomInfo", fields=["peers"]))["peers"]]
                assert len([name for name in identities if name != "host"]) == len(guests)


def homes(node: NodeProcess, rooms: list[str]) -> dict[str, int]:
    """Room that is open → the number of the worker that decides it, from 0. Any of them can be asked."""
    found = {}
    for room in rooms:
        views = [ask(worker["http"], f"/v1/rooms/{room}") for worker in node.where["workers"]]
        assert {view.status for view in views} == {200}
        (name,) = {view.json["node"]["name"] for view in views}
        found[room] = int(name.rpartition("-")[2]) - 1
    return found


async def test_global_ban_applies_at_all_workers_and_survives_a_restart(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        async with AsyncExitStack() as stack:
            owners = [await joined(stack, node, room, "owner-" + room, role="owner") for room in ROOMS]
            guests = [await joined(stack, node, room, "guest") for room in ROOMS]
            assert set(homes(node, ROOMS).values()) == {0, 1}
            await catch_up(*owners)
            assert all(len(each.room.peers) == 1 for each in owners)
            kicked = await owners[0].call("kickUser", identity="guest", ban={"scope": "all", "ttlS": 600})
            await wait_until(lambda: all(each.state == "closed" for each in guests), "the guest is out")
            await wait_until(lambda: all(not each.room.peers for each in owners), "everybody is told")
            for worker in node.where["workers"]:
                assert [each["id"] for each in ask(worker["http"], "/v1/bans").json["bans"]] == [kicked["banId"]]
            for room in ROOMS:
                assert await refusal(stack, node, room, "guest") == "banned"
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        async with AsyncExitStack() as stack:
            for room in ROOMS:
                assert await refusal(stack, node, room, "guest") == "banned"
            other = node.where["workers"][1]["http"]
            assert ask(other, f"/v1/bans/{kicked['banId']}", "DELETE").status == 200
            assert ask(node.http, "/v1/bans").json["bans"] == []
            for room in ROOMS:
                await joined(stack, node, room, "guest")


@pytest.mark.soak  # the test above bans at all workers, and test_takeovers.py moderates across nodes
async def test_room_kicks_and_bans_apply_at_all_worker_processes(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        async with AsyncExitStack() as stack:
            owner = await joined(stack, node, "a room", "owner", role="owner")
            await owner.call("kickUser", identity="guest", ban={"scope": "room", "ttlS": 600})
            for worker in node.where["workers"]:
                assert await refusal(stack, node, "a room", "guest", worker["ownGateway"]) == "banned"

            guests = {room: await joined(stack, node, room, "guest") for room in ROOMS}
            where = homes(node, ROOMS)
            room = next(room for room, worker in where.items() if worker == 1)
            first = node.where["workers"][0]["http"]
            banned = ask(first, "/v1/bans", "POST", {"identity": "guest", "room": room})
            assert (banned.status, banned.json["ended"]) == (201, 1), "its stay is at the other worker"
            await wait_until(lambda: guests[room].state == "closed", "the guest is out of that room")
            assert {each.state for each in guests.values()} == {"closed", "joined"}
            assert ask(first, "/v1/bans", "POST", {"identity": "guest"}).status == 201
            await wait_until(lambda: all(each.state == "closed" for each in guests.values()), "out of all")


@pytest.mark.soak  # test_livekit_room_lists.py lists the rooms of workers, and test_cluster_commands.py of nodes
async def test_room_list_includes_the_rooms_of_all_workers(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        async with AsyncExitStack() as stack:
            clients = {room: await joined(stack, node, room, room) for room in ROOMS}
            assert set(homes(node, ROOMS).values()) == {0, 1}
            grants = {"roomJoin": True, "roomList": True}
            token = mint(KEY_ID, SECRET, identity="lister", ttl_seconds=600, grants=grants, now=time.time())
            lister = await stack.enter_async_context(connect(node.url, token))
            await lister.join(ROOMS[0])
            for room in ROOMS:
                info = await lister.call("roomInfo", room=room, fields=["counts", "peers"])
                assert clients[room].room.you.id in [each["peer"] for each in info["peers"]]
                assert info["counts"]["peers"] == (2 if room == ROOMS[0] else 1)
            with pytest.raises(RequestRefused) as refused:
                await lister.call("roomInfo", room="nowhere")
            assert refused.value.reason == "not_found"
            at = ("--state-dir", str(tmp_path / "state"), "--json")
            shown = {each["id"]: each["node"]["name"] for each in json.loads(palaver("rooms", *at))}
            assert (shown.keys(), len(set(shown.values()))) == (set(ROOMS), 2)
            members = json.loads(palaver("top", "--once", *at))["members"]
            assert {each["name"] for each in members} == set(shown.values())
            assert sum(each["rooms"] for each in members) == len(ROOMS)


def are_copied(node: NodeProcess) -> bool:
    """Whether every room has somebody who goes on with it."""
    rooms = ask(node.http, "/v1/rooms?cluster=true").json["rooms"]
    return len(rooms) == len(ROOMS) and all("successor" in room for room in rooms)


@pytest.mark.soak  # other tests here kill a worker of busy rooms, and stop one that hands over
async def test_rooms_and_sessions_survive_the_loss_of_their_worker_process(tmp_path: Path) -> None:
    """Killed or told to stop: clients resume at another one, nobody is seen to leave, and what they say goes on."""
    flags = ("--workers", "2", "--set", "gateway.drain_seconds=0.2")
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags) as node:
        async with AsyncExitStack() as stack:
            pairs = {room: [await joined(stack, node, room, f"{room}-{n}") for n in range(2)] for room in ROOMS}
            await wait_until(
                lambda: all(len(one.room.peers) == 1 for pair in pairs.values() for one in pair), "they meet"
            )
            heard: list[Any] = []
            for one, _ in pairs.values():
                one.on("peerLeft", heard.append)
                one.on("producerAdded", heard.append)
            seats = {room: [one.room.you.id for one in pair] for room, pair in pairs.items()}
            workers = [worker["pid"] for worker in node.where["workers"]]
            for times, signal_number in enumerate((signal.SIGKILL, signal.SIGTERM), start=1):
                number = homes(node, ROOMS)[ROOMS[0]]
                os.kill(workers[number], signal_number)
                for room, (_, other) in pairs.items():
                    await other.call(
                        "createProducer", id=f"{room}-{times}", transport="words", kind="data", source="data"
                    )
                await wait_until(lambda times=times: len(heard) == times * len(ROOMS), "all are heard")
                await asyncio.to_thread(poll_until, lambda times=times: len(node.logged(AGAIN)) == times)
                workers[number] = node.logged(AGAIN)[-1]["pid"]
                assert set(homes(node, ROOMS).values()) == {1 - number}
                await asyncio.to_thread(poll_until, lambda: are_copied(node))
            assert {event.name for event in heard} == {"producerAdded"}, "nobody was seen to leave"
            assert seats == {room: [one.room.you.id for one in pair] for room, pair in pairs.items()}


async def restart_worker(node: NodeProcess, worker: dict[str, Any], signal_number: int) -> None:
    """End a worker, wait for its replacement, and update the process id in `worker`."""
    restarts = len(node.logged(AGAIN))
    os.kill(worker["pid"], signal_number)
    worker["pid"] = (await wait_until(lambda: node.logged(AGAIN)[restarts:]))[0]["pid"]
    await asyncio.to_thread(poll_until_formed, lambda: [node])


@pytest.mark.soak  # test_tuned_paths.py resumes TLS sessions at workers
async def test_tls_session_resumes_at_any_worker_also_after_a_kill_until_a_reload(tmp_path: Path) -> None:
    current, old = trusting_anybody(), trusting_anybody()
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    with serving_process(tmp_path, "", "--workers", "2", *tls_flags(tmp_path)) as node:
        addresses = [("127.0.0.1", urlsplit(worker["ownGateway"]).port) for worker in node.where["workers"]]

        def new_sessions() -> list[tuple[ssl.SSLContext, ssl.SSLSession]]:
            return [(trust, probe(address, trust)[0]) for trust in (current, old) for address in addresses]

        def resumed(sessions: list[tuple[ssl.SSLContext, ssl.SSLSession]]) -> set[bool]:
            return {probe(address, *session)[1] for session in sessions for address in addresses}

        sessions = new_sessions()
        assert resumed(sessions) == {True}
        await restart_worker(node, node.where["workers"][0], signal.SIGKILL)
        assert resumed(sessions) == {True}
        node.reload()
        await wait_until(lambda: len(node.logged("settings reloaded")) == 2)
        assert resumed(sessions) == {False}
        assert resumed(new_sessions()) == {True}


async def test_without_replicas_a_stopping_worker_hands_its_rooms_over_and_a_crash_restarts_them(
    tmp_path: Path,
) -> None:
    flags = ("--workers", "2", "--set", "gateway.worker_replicas=false", "--set", "gateway.drain_seconds=0.2")
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags) as node:
        async with AsyncExitStack() as stack:
            workers = node.where["workers"]
            host = await joined(stack, node, "room", "host", role="owner")
            peer, lease = host.room.you.id, await host.call("claim", name="floor")
            await host.call("kickUser", identity="guest", ban={"scope": "room", "ttlS": 600})
            await assert_metrics(node.side_ports, {"palaver_rooms_copies": 0})

            owner = homes(node, ["room"])["room"]
            await restart_worker(node, workers[owner], signal.SIGTERM)
            assert (await host.call("claim", name="floor"), host.room.you.id) == (lease, peer)
            assert homes(node, ["room"]) == {"room": 1 - owner}
            await assert_metrics(node.side_ports, {"palaver_rooms_copies": 0})

            await host.call("lockRoom")
            sid = ask(node.http, "/v1/rooms/room/log").json["events"][-1]["room"]["sid"]
            node.process.send_signal(signal.SIGSTOP)  # so that the room opens again before the worker is back
            os.kill(workers[1 - owner]["pid"], signal.SIGKILL)
            await wait_until(lambda: host.state == "joined" and host.room.you.id != peer, "the host joins again")
            node.process.send_signal(signal.SIGCONT)
            assert (await host.call("claim", name="floor"))["number"] > lease["number"]
            assert await refusal(stack, node, "room", "guest", workers[owner]["ownGateway"]) == "banned"
            assert await refusal(stack, node, "room", "eve", workers[owner]["ownGateway"]) == "room_locked"
            old_log = partial(ask, workers[owner]["http"], f"/v1/rooms/room/log?life={sid}")
            await asyncio.to_thread(poll_until, lambda: old_log().json["events"][-1]["event"] == "room_finished")


async def test_shared_port_refuses_all_clients_during_a_drain_and_none_while_one_worker_stops(tmp_path: Path) -> None:
    tls = trusting_anybody()
    flags = tls_flags(tmp_path)
    with serving_process(
        tmp_path, ADMIN_SETTINGS, "--workers", "2", "--set=gateway.drain_seconds=3600", *flags
    ) as node:
        first, second = workers = node.where["workers"]
        own_urls = [worker["ownGateway"] for worker in workers]

        async def handshake(url: str) -> int:
            try:
                async with connected_client(url, ssl=tls):
                    return 101
            except WSServerHandshakeError as error:
                return error.status

        async def statuses() -> set[int]:
            return {await handshake(url) for url in (*own_urls, *[node.url] * 8)}

        def readiness() -> list[int]:
            return [ask(worker["http"], "/readyz").status for worker in workers]

        async with AsyncExitStack() as stack:

            async def join(url: str, room: str) -> RawClient:
                client = await stack.enter_async_context(connected_client(url, ssl=tls))
                await client.call("join", room=room, token=node.token(room))
                return client

            clients = [await join(url, room) for url, room in zip(cycle(own_urls), ROOMS)]
            drained = ask(node.http, "/v1/drain", "POST", {"deadlineS": 0.1})
            assert drained.json == {"draining": True, "sessions": len(ROOMS)}
            assert (readiness(), await statuses()) == ([503, 503], {503})
            assert {await client.closed() for client in clients} == {4001}

            await restart_worker(node, first, signal.SIGKILL)
            await asyncio.to_thread(poll_until, lambda: readiness() == [503, 503])
            assert ask(second["http"], "/v1/undrain", "POST").json["draining"] is False
            assert (readiness(), await statuses()) == ([200, 200], {101})

            await asyncio.to_thread(poll_until_formed, lambda: [node])
            for room in ROOMS[:2]:  # two clients make the drain last
                await join(second["ownGateway"], room)
            os.kill(second["pid"], signal.SIGTERM)
            stack.callback(os.kill, second["pid"], signal.SIGKILL)
            stack.callback(os.kill, first["pid"], signal.SIGKILL)
            await asyncio.to_thread(poll_until, lambda: readiness() == [200, 503])
            assert await statuses() == {101}
            assert ask(first["http"], "/v1/undrain", "POST").status == 200
            assert readiness() == [200, 503]


@pytest.mark.real_start
def test_supervisor_forwards_os_signals_to_all_workers_and_leaves_no_process_after_shutdown(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "3") as node:
        workers = node.where["workers"]
        assert [worker["worker"] for worker in workers] == [1, 2, 3]
        assert node.http == workers[0]["http"]
        for worker in workers:
            asyncio.run(assert_metrics(worker["http"], {"palaver_node_draining": 0}))
        config = tmp_path / "palaver.toml"
        config.write_text(config.read_text().replace("format = 'json'", "format = 'json'\nlevel = 'debug'"))
        node.reload()
        poll_until(lambda: len(node.logged("settings reloaded")) == 3)
        node.process.send_signal(signal.SIGTERM)
        assert node.ended()[0] == 0
        assert all(gone(worker["pid"]) for worker in workers)


@pytest.mark.soak  # test_cli_node.py has the second signal, and the test above forwards signals
@pytest.mark.real_start
def test_second_sigterm_ends_a_long_drain_of_all_worker_processes(tmp_path: Path) -> None:
    more = ("--workers", "2", "--set", "gateway.drain_seconds=3600")
    with serving_process(tmp_path, "", *more) as node:
        host, port = node.url.removeprefix("ws://").removesuffix("/v1").split(":")
        with socket.create_connection((host, int(port))):
            node.process.send_signal(signal.SIGTERM)
            poll_until(lambda: len(node.logged("draining")) == 2)
            node.process.send_signal(signal.SIGTERM)
            assert node.ended()[0] == 0


@pytest.mark.real_start
def test_workers_end_when_their_supervisor_is_killed(tmp_path: Path) -> None:
    with serving_process(tmp_path, "", "--workers", "2") as node:
        node.kill()
        poll_until(lambda: all(gone(worker["pid"]) for worker in node.where["workers"]))
        assert len(node.logged("the supervisor has ended, so this worker stops")) == 2


def test_commands_ask_another_worker_while_the_first_is_frozen(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        first, second = node.where["workers"]
        os.kill(first["pid"], signal.SIGSTOP)
        try:
            # On a busy machine, the second worker may also miss the command's time limit.
            poll_until(lambda: find_node(None, None, tmp_path / "state").url == second["http"])
        finally:
            os.kill(first["pid"], signal.SIGCONT)


@needs_promtool
@pytest.mark.skipif(auto_workers() < 2, reason="needs two cores")
def test_auto_starts_a_worker_for_each_core_and_one_side_port_has_the_metrics_of_all(tmp_path: Path) -> None:
    cores = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
    flags = [f"--set=http.{name}={path}" for name, path in certificate(tmp_path, trustme.CA()).items()]
    get = partial(ask, headers={}, trust=trusting_anybody())

    def series(page: str, **labels: str) -> set[tuple[str, ...]]:
        samples = (sample for family in text_string_to_metric_families(page) for sample in family.samples)
        return {(sample.name, *sorted((sample.labels | labels).items())) for sample in samples}

    with serving_process(tmp_path, "", "--workers", "auto", *flags, before=("taskset", "-c", cores)) as node:
        _, second = workers = node.where["workers"]
        scrape = partial(get, node.http, "/metrics?workers=all")
        # Use the page that has both workers. On a busy machine, the next scrape may time out at the second.
        page = poll_until(lambda: 'palaver_links_open{worker="2"} 1.0' in (text := scrape().text) and text)
        for worker in workers:
            own, number = get(worker["http"], "/metrics").text, str(worker["worker"])
            assert "worker=" not in own
            assert series(own, worker=number) <= series(page)
            assert f'\npalaver_worker_up{{worker="{number}"}} 1\n' in page
        names = re.findall(r"^# TYPE (\S+)", page, re.MULTILINE)
        assert len(names) == len(set(names))
        assert promtool("check", "metrics", page=page).returncode == 0
        assert firing_alerts(tmp_path, page) <= {"PalaverBusy"}  # the tests beside this one may delay a worker
        assert get(node.http, "/metrics?workers=2").status == 400

        node.process.send_signal(signal.SIGSTOP)  # so that the worker is not replaced
        for signal_number in (signal.SIGSTOP, signal.SIGKILL):
            os.kill(second["pid"], signal_number)
            page = scrape().text
            assert [line for line in page.splitlines() if 'worker="2"' in line] == ['palaver_worker_up{worker="2"} 0']
            assert 'palaver_node_draining{worker="1"} 0.0' in page
        assert "PalaverWorkerDown" in firing_alerts(tmp_path, page)


@pytest.mark.soak  # other tests have bans among workers, bans among nodes, and workers in a cluster
def test_in_a_cluster_workers_and_other_nodes_have_the_same_bans(tmp_path: Path) -> None:
    flags = ("--workers", "2", "--set", "cluster.enabled=true", "--set", "cluster.port=0")
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags) as node:
        first, second = node.where["workers"]
        assert first["nodeId"] != second["nodeId"]
        other = tmp_path / "other"
        other.mkdir()
        seeds = [part for worker in (first, second) for part in ("--join", worker["gossip"])]
        with serving_process(other, ADMIN_SETTINGS, "--gossip-port", "0", *seeds) as third:
            poll_until_formed(lambda: [node, third])
            nodes = [first["http"], second["http"], third.http]
            for number, node_url in enumerate(nodes, start=1):
                assert ask(node_url, "/v1/bans", "POST", {"identity": f"guest {number}"}).status == 201
                poll_until(
                    lambda number=number: {len(ask(each, "/v1/bans").json["bans"]) for each in nodes} == {number}
                )


def test_one_invitation_admits_any_number_of_workers_through_a_key_rotation_until_one_ban(tmp_path: Path) -> None:
    authority, token, machine = tmp_path / "authority", tmp_path / "b.token", tmp_path / "b"
    ours = ("--authority", str(authority))
    old_key = Authority.create(authority, "test").ledger.keys[0].id
    settings = (
        f"{ADMIN_SETTINGS}[cluster]\nenabled = true\nport = 0\nleave_seconds = 0.5\ninvitation = 'file:{token}'\n"
    )
    machine.mkdir()
    with process_cluster(tmp_path) as cluster:
        a = cluster.invite("a", authority)
        through_a = (*ours, "--url", a.http, "--admin-token", ADMIN_TOKEN)
        token.write_text(
            palaver_in_process("cluster", "invite", "--name", "b", "--workers", "auto", "--seed", a.gossip, *ours)
        )
        assert palaver_in_process("cluster", "keys", "list", *ours).splitlines()[2].endswith("b (up to 64 workers)")

        with serving_process(machine, settings, "--workers", "2") as b:
            first_ids = [worker["nodeId"] for worker in b.where["workers"]]
            poll_until_formed(lambda: [a.running, b])
            assert a.statuses() == dict.fromkeys(("a", "b-1", "b-2"), "alive")
            token.unlink()
            keys = palaver_in_process(
                "cluster", "id", "--workers", "auto", "--state-dir", str(machine / "state")
            ).strip()
            renewal = json.loads(palaver_in_process("cluster", "invite", "--key", keys, "--json", *ours))
            assert (renewal["nodeId"], renewal["workers"], renewal["holdsKey"]) == (first_ids[0], 64, False)
            palaver_in_process("cluster", "keys", "rotate", *through_a)
            palaver_in_process("cluster", "keys", "revoke", old_key, *through_a)
            poll_until(lambda: IdentityStore(machine / "state/cluster").credentials().serial == 3)
            b.stop()

        with serving_process(machine, settings, "--workers", "3") as b:
            workers = [ClusterNode("b", b, worker) for worker in b.where["workers"]]
            assert [worker.node_id for worker in workers[:2]] == first_ids
            poll_until_formed(lambda: [a.running, b])
            assert a.statuses() == dict.fromkeys(("a", "b-1", "b-2", "b-3"), "alive")
            said = palaver_in_process("force-leave", "b", *through_a[2:], code=1)
            assert said.splitlines() == [f"b-{number} is alive" for number in (1, 2, 3)]

            ban = ("cluster", "keys", "revoke", workers[1].node_id)
            assert "through another machine" in palaver_in_process(
                *ban, *ours, "--state-dir", str(machine / "state"), code=1
            )
            palaver_in_process(*ban, *through_a)
            poll_until(lambda: {worker.view()["state"] for worker in workers} == {"banned"})
            assert Counter(member["status"] for member in a.members()) == {"alive": 1, "banned": 64}
            assert len(palaver_in_process("members", *through_a[2:]).splitlines()) == 2


@pytest.mark.parametrize(
    ("flags", "sentence"),
    [
        (("--workers", "0"), "gateway.workers"),
        (("--workers", "65"), "gateway.workers"),
        (("--workers=2", "--port=65530", "--set=gateway.worker_url=ws://a:{port}"), "leaves no room for 2 workers"),
        (("--workers", "2", "--set", "gateway.worker_url=http://x"), "gateway.worker_url must be"),
        (("--workers=2", "--set=cluster.enabled=true", "--set=cluster.admission=authorities"), "none of its 2 workers"),
    ],
)
def test_serve_command_reports_an_invalid_configuration_of_worker_processes(
    tmp_path: Path, flags: tuple[str, ...], sentence: str
) -> None:
    with pytest.raises(ChildProcessError, match=sentence), serving_process(tmp_path, "", *flags):
        pass


def test_supervisor_reserves_a_port_whose_previous_connections_are_in_time_wait() -> None:
    with socket.create_server(("127.0.0.1", 0)) as previous, socket.create_connection(previous.getsockname()):
        address = previous.getsockname()
        previous.accept()[0].close()
    with ExitStack() as stack:
        assert reserve_port(stack, "gateway", *address) == address[1]
        with pytest.raises(OSError, match="in use"):
            socket.create_server(address)


def test_supervisor_reports_a_port_in_use_before_it_starts_a_worker(tmp_path: Path) -> None:
    with serving_process(tmp_path, "", "--workers", "2") as node:
        port = node.url.removesuffix("/v1").rpartition(":")[2]
        other = tmp_path / "other"
        other.mkdir()
        with (
            pytest.raises(ChildProcessError, match=f"cannot listen on 127.0.0.1:{port}"),
            serving_process(other, "", "--workers", "2", "--port", port),
        ):
            pass


@pytest.mark.soak  # another test here starts workers beside a port in use
def test_workers_start_beside_a_program_at_a_port_that_no_setting_names(tmp_path: Path) -> None:
    ports = {free_port() for _ in range(60)}
    port = min(port for port in ports if {port + 1, port + 10, port + 11, port + 20} <= ports)
    flags = "--workers", "2", f"--port={port}", f"--http-port={port + 1}"
    with socket.create_server(("127.0.0.1", port + 20)), socket.create_server(("127.0.0.1", port + 11)):
        with serving_process(tmp_path, "", *flags) as node:
            assert 'worker="2"' in ask(node.http, "/metrics?workers=all").text
            socket.create_connection(("127.0.0.1", port + 10)).close()
            assert f"port {port + 20} is not available, so worker 2" in str(node.logs)
        with (
            pytest.raises(ChildProcessError, match="worker_url needs the own port of worker 2"),
            serving_process(tmp_path, "", *flags, "--set=gateway.worker_url=ws://127.0.0.1:{port}"),
        ):
            pass
