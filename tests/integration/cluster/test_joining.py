"""A node that has not joined its cluster serves nobody, finds the cluster quickly, and founds one only if it may."""

import asyncio
import logging
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from harness.apps.mounted import site, web_server
from harness.clients.entrances import CLIENTS, PARTICIPANT, exchange, frame, http_request, is_admitted, raw_connection
from harness.clients.operator import ADMIN_TOKEN, ask, parse_metrics
from harness.networks.ports import free_port
from harness.processes.cluster import alive_members, kill_together, process_cluster
from harness.processes.command import palaver_in_process
from harness.processes.formation import poll_until_formed, wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.processes.process import serving_process
from harness.processes.settings import node_settings
from harness.services.nats import nats_server, needs_nats
from harness.suite.suites import for_soak
from harness.suite.waiting import poll_until, wait_until
from palaver.app import App
from palaver.node import SignalingNode

NOT_JOINED = "the node has not joined its cluster yet"
SECRET = "the secret of this cluster, which is long enough"


def parts(name: str, **cluster: Any) -> dict[str, Any]:
    """Return the settings of a node whose regular lookups are too rare to matter."""
    return {
        "node": {"name": name},
        "media": {"embedded": False},
        "http": {"admin_token": ADMIN_TOKEN},
        "doors": {"livekit": True, "whip": True},
        "cluster": {"enabled": True, **({} if "nats" in cluster else {"port": 0, "seed_seconds": 3600}), **cluster},
    }


def node(name: str, **cluster: Any) -> AbstractAsyncContextManager[RunningNode]:
    return running_node(**parts(name, **cluster))


def advice_of(running: RunningNode) -> str:
    ((issue, _),) = running.node.health.current_issues()
    assert issue.kind == "joining"
    return issue.advice


async def wait_until_healthy(*nodes: RunningNode) -> None:
    await wait_until_formed(*(running.node for running in nodes))
    await wait_until(lambda: not any(running.node.health.current_issues() for running in nodes))


async def test_node_with_a_failed_lookup_refuses_everybody_until_it_has_the_bans(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    seeds = tmp_path / "seeds"
    async with node("a") as a, node("b", seeds=[f"file:{seeds}"]) as b:
        await a.ask("/v1/bans", "POST", {"identity": "mallory"})
        requests = [client.request(client.token()) for client in CLIENTS]
        for request in (*requests, http_request("GET", "/recordings?room=garden", {})):
            response = await exchange(b.url, request)
            assert (response.status, response.headers["retry-after"]) == (503, "5"), request
            assert NOT_JOINED.encode() in response.body and bytes(seeds) not in response.body
        headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Connection": "close"}
        for method, path in (("GET", "/v1/bans"), ("GET", "/v1/rooms"), ("POST", "/v1/rooms/garden/invitations")):
            response = await exchange(b.http, http_request(method, path, headers))
            assert (response.status, response.headers["retry-after"]) == (503, "5"), path
        for path in ("/livez", "/v1/node", "/v1/nodes", "/v1/cluster", "/v1/cluster/members"):
            assert (await b.ask(path)).status == 200, path
        assert parse_metrics((await b.ask("/metrics")).text)['palaver_node_attention{kind="joining"}'] == 1
        status, text = await b.ask("/readyz")
        assert status == 503 and NOT_JOINED in text and f"{seeds}: cannot be read" in text
        assert "correct cluster.seeds" in advice_of(b)

        seeds.write_text(a.node.cluster.address)
        await wait_until(lambda: b.node.why_not_ready() is None)
        assert not await is_admitted(b.url, PARTICIPANT, PARTICIPANT.token("mallory"))
        assert await is_admitted(b.url, PARTICIPANT, PARTICIPANT.token("alice"))
        await wait_until_healthy(a, b)
    warnings = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert sum(warning.startswith(f"{seeds}: cannot be read") for warning in warnings) == 1


async def test_guest_invitation_is_valid_from_the_first_connection_that_a_new_node_accepts() -> None:
    port = free_port()
    url = f"ws://127.0.0.1:{port}/v1"
    async with node("a") as a, AsyncExitStack() as stack:
        code = (await a.ask("/v1/rooms/garden/invitations", "POST", {})).json["code"] + "~firstguest"
        new = SignalingNode(node_settings(**parts("b", seeds=[a.node.cluster.address]), gateway={"port": port}))
        stack.push_async_callback(new.close)
        starting, reply = asyncio.create_task(new.start()), None
        while reply is None:
            try:
                async with raw_connection(url, PARTICIPANT.request(code)) as connection:
                    status = (await connection.read_response()).status
                    assert status in (101, 503)
                    if status == 101:
                        connection.writer.write(frame(PARTICIPANT.greeting, PARTICIPANT.opcode))
                        reply = await connection.receive() or b"closed"
            except ConnectionRefusedError:
                assert not starting.done()
        assert b'"result"' in reply
        await starting


async def test_node_joins_when_its_seed_is_started_as_advised() -> None:
    port = free_port()
    async with node("b", seeds=[f"127.0.0.1:{port}"]) as b:
        assert "no seed has answered" in b.node.why_not_ready()
        assert "start the other machines" in advice_of(b)
        async with node("a", port=port) as a:
            await wait_until_healthy(a, b)


async def test_mounted_gateway_refuses_clients_until_the_node_has_joined(tmp_path: Path) -> None:
    cluster = {"cluster.enabled": True, "cluster.port": 0, "cluster.seeds": [f"file:{tmp_path / 'absent'}"]}
    async with web_server(site(App().asgi({"media.embedded": False, "auth.keys": {"key": SECRET}, **cluster}))) as host:
        response = await exchange(f"ws://{host}", replace(PARTICIPANT, target="/rtc/v1").request(""))
        assert (response.status, response.headers["retry-after"]) == (503, "5")


async def test_machines_start_one_by_one_and_serve_once_the_expected_number_has_met() -> None:
    async with node("a", expected_machines=2) as a:
        assert "only 1 of 2 machines" in a.node.why_not_ready()
        assert "start the other machines" in advice_of(a)
        async with node("b", expected_machines=2, seeds=[a.node.cluster.address]) as b:
            await wait_until_healthy(a, b)


@pytest.mark.soak
def test_node_that_reaches_only_a_minority_joins_after_the_advised_command(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc", "--set", "cluster.expected_machines=3") as cluster:
        kill_together([cluster.nodes[name].running for name in "bc"])
        new = cluster.start("d", forms=False)
        poll_until(lambda: "`palaver force-leave b c`" in str(new.get("/v1/node")["attention"]))
        assert NOT_JOINED in ask(new.http, "/readyz").text
        poll_until(lambda: alive_members(new) == {"a", "d"})
        palaver_in_process("force-leave", "b", "c", "--state-dir", str(tmp_path / "d" / "state"))
        poll_until(lambda: all(ask(running.http, "/readyz") == (200, "ok\n") for running in cluster.alive))


async def test_first_machine_founds_a_cluster_once_it_is_a_seed_and_all_lookups_work(tmp_path: Path) -> None:
    own, other = tmp_path / "own", tmp_path / "other"
    async with node("a", seeds=[f"file:{own}", f"file:{other}"]) as a:
        assert "add its own address to cluster.seeds" in advice_of(a)
        own.write_text(a.node.cluster.address)
        await wait_until(lambda: str(other) in a.node.cluster.why_not_founding())
        other.touch()
        await wait_until(lambda: "listens for members" in a.node.cluster.why_not_founding())
        await wait_until_healthy(a)
        assert a.node.cluster.why_not_founding() is None


async def test_refused_seed_founds_no_cluster_and_joins_with_corrected_credentials() -> None:
    port = free_port()
    async with node("a", secret=SECRET) as a:
        seeds = [a.node.cluster.address, f"127.0.0.1:{port}"]
        async with node("b", port=port, seeds=seeds, secret=SECRET.upper()) as b:
            assert "refuses this node" in b.node.why_not_ready()
            assert "credentials" in advice_of(b)
        async with node("b", port=port, seeds=seeds, secret=SECRET) as b:
            await wait_until_healthy(a, b)


@needs_nats
async def test_node_over_nats_waits_for_the_server_and_for_the_right_credentials(tmp_path: Path) -> None:
    with nats_server(tmp_path) as server:
        server.stop()
        async with node("a", nats=server.url, secret=SECRET) as a:
            assert "NATS cannot be reached" in a.node.why_not_ready()
            assert "start a server of cluster.nats" in advice_of(a)
            await asyncio.to_thread(server.start)
            await wait_until_healthy(a)
            async with node("b", nats=server.url, secret=SECRET.upper()) as b:
                assert "other credentials" in b.node.why_not_ready()
            async with node("b", nats=server.url, secret=SECRET) as b:
                await wait_until_healthy(a, b)


@pytest.mark.parametrize("address", ["new", *for_soak("old")])
def test_rebuilt_seed_is_found_before_it_founds_a_second_cluster(tmp_path: Path, address: str) -> None:
    seeds, port = tmp_path / "seeds", free_port()
    seeds.write_text(f"127.0.0.1:{port}")
    with process_cluster(tmp_path, "", "--set", "cluster.seed_seconds=3600") as cluster:
        seed = cluster.start("a", "--set", f"cluster.port={port}")
        for name in "bc":
            cluster.start(name, "--join", f"file:{seeds}", join=False)
        cluster.nodes["b"].post("/v1/bans", {"identity": "mallory"})
        seed.running.kill()
        port = free_port() if address == "new" else port
        seeds.write_text(f"127.0.0.1:{port}")
        flags = ("--set", f"cluster.port={port}", "--join", f"file:{seeds}")
        rebuilt = cluster.start("a", *flags, state="empty", join=False, forms=False)
        poll_until(lambda: ask(rebuilt.http, "/readyz").status == 200)
        assert [ban["identity"] for ban in rebuilt.get("/v1/bans")["bans"]] == ["mallory"]
        cluster.wait_until_formed()


@pytest.mark.soak  # other tests here have single nodes that wait for their seed
def test_workers_that_reach_only_each_other_stay_alive_and_unready_until_their_seed_runs(tmp_path: Path) -> None:
    port = free_port()
    flags = ("--workers", "2", "--gossip-port", "0", "--join", f"127.0.0.1:{port}")
    with serving_process(tmp_path, "", *flags) as machine, process_cluster(tmp_path) as cluster:
        poll_until(lambda: len(machine.logged("opened a link")) >= 2)
        assert palaver_in_process("health", "--state-dir", str(tmp_path / "state")) == "ok\n"
        for side_port in machine.side_ports:
            status, text = ask(side_port, "/readyz")
            assert status == 503 and "no seed has answered" in text
        seed = cluster.start("a", "--set", f"cluster.port={port}", forms=False)
        poll_until_formed(lambda: [machine, seed.running])
        poll_until(lambda: all(ask(side_port, "/readyz") == (200, "ok\n") for side_port in machine.side_ports))
