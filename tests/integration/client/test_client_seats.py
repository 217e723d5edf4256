"""Clients with default timers keep their seats through outages of a proxy, restarts of machines, and a failover with a login."""

import asyncio
import shutil
import signal
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, Popen

import pytest

from harness.apps.embedding import NO_MEDIA
from harness.clients.js_crowd import js_crowd, lost_seats
from harness.clients.operator import metrics
from harness.clients.raw_client import connected_client, joined_client
from harness.networks.failing_proxy import failing_proxy
from harness.networks.ports import free_port
from harness.processes.cluster import process_cluster
from harness.processes.formation import wait_until_formed
from harness.processes.node import running_node
from harness.processes.process import NodeProcess, serving_process
from harness.programs.npm import needs_websocket
from harness.suite.waiting import wait_until
from palaver.app import App, embed
from palaver.client import connect

pytestmark = needs_websocket
CROWD = 400


def joins_at(url: str, node: NodeProcess, count: int = CROWD) -> list[dict[str, str]]:
    return [{"url": url, "room": f"call-{number // 4}", "token": node.token(f"p{number}")} for number in range(count)]


def load_of(node: NodeProcess) -> tuple[float, float]:
    """Return the numbers of handshakes and of joins that have reached a node."""
    counters = metrics(node.http)
    handshakes = ("palaver_gateway_connections_accepted_total", "palaver_gateway_refused_handshakes_total")
    joins = counters['palaver_signaling_requests_total{method="join"}']
    return sum(value for name, value in counters.items() if name.startswith(handshakes)), joins


async def test_login_by_the_query_survives_a_failover() -> None:
    app = App()

    @app.authenticate()
    async def log_in(node, request):
        return {"identity": request.query.get("user", "guest"), "room": "room"}

    settings = NO_MEDIA | {"auth.keys": {"test": "a secret of more than thirty-two bytes"}, "gateway.drain_seconds": 0}
    settings |= {"cluster.enabled": True, "cluster.port": 0, "cluster.link_timeout_seconds": 60}
    async with AsyncExitStack() as stack, AsyncExitStack() as first:
        home = await first.enter_async_context(embed(app, settings))
        other = await stack.enter_async_context(
            embed(app, settings | {"cluster.seeds": [home._node.cluster.advertised]})
        )
        await wait_until_formed(home._node, other._node)
        crowd = await stack.enter_async_context(js_crowd([{"url": f"{home.url}?user=ada", "room": "room"}]))
        bob = await stack.enter_async_context(connect(f"{home.url}?user=bob"))
        before, peer = await crowd.seats(), (await bob.join("room")).you.id
        await first.aclose()
        await bob.call("roomInfo")
        assert lost_seats(before, await crowd.seats()) == 0
        assert (bob.room.you.id, bob.room.you.identity, before[0].identity) == (peer, "bob", "ada")


async def test_close_code_of_a_restarting_proxy_leaves_the_whole_grace_period() -> None:
    async with running_node() as node, joined_client(node, "ada") as ada:
        (session,) = node.node.plane.sessions.sessions.values()
        await ada.socket.close(code=1001)
        await wait_until(lambda: session.sink is None, "the node has noticed")
        node.node.plane.sessions.advance(session.lost_at + 9)
        async with connected_client(node.url) as again:
            resume = {"ticket": session.ticket, "lastSeq": 0}
            assert (await again.call("join", room="room", token=node.token("ada"), resume=resume))["resumed"]


@pytest.mark.soak
@pytest.mark.measured_gaps
@pytest.mark.parametrize(("outage", "lengths"), [("refused", range(1, 9)), ("502", (1, 4, 8)), ("swallowed", (1, 8))])
async def test_outage_of_a_proxy_costs_no_seat_and_one_handshake_and_join_per_client(tmp_path, outage, lengths) -> None:
    with serving_process(tmp_path) as node:
        async with failing_proxy(node.url) as proxy, js_crowd(joins_at(proxy.url, node)) as crowd:
            for seconds in lengths:
                before, (handshakes, joins) = await crowd.seats(), load_of(node)
                await proxy.fail(outage, seconds)
                assert lost_seats(before, await crowd.seats()) == 0, f"after {seconds} s"
                assert load_of(node) == (handshakes + CROWD, joins + CROWD)


@contextmanager
def caddy(directory: Path, port: int, node: NodeProcess) -> Iterator[Popen[bytes]]:
    upstream, config = node.url.split("/")[2], directory / "Caddyfile"
    config.write_text(
        f"{{\n\tadmin off\n}}\nhttp://127.0.0.1:{port} {{\n\tbind 127.0.0.1\n\treverse_proxy {upstream}\n}}\n"
    )
    command = [shutil.which("caddy"), "run", "--adapter", "caddyfile", "--config", config]
    with Popen(command, env={"HOME": str(directory)}, stdout=DEVNULL, stderr=DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


@pytest.mark.soak
@pytest.mark.measured_gaps
@pytest.mark.skipif(shutil.which("caddy") is None, reason="caddy is not installed")
async def test_restart_of_caddy_costs_no_seat(tmp_path: Path) -> None:
    with serving_process(tmp_path) as node:
        run_caddy = partial(caddy, tmp_path, port := free_port(), node)
        async with js_crowd(joins_at(f"ws://127.0.0.1:{port}/v1", node)) as crowd:
            with run_caddy():
                before = await crowd.seats()
            await asyncio.sleep(6)
            with run_caddy():
                assert lost_seats(before, await crowd.seats()) == 0


@pytest.mark.soak
@pytest.mark.default_timeouts
@pytest.mark.parametrize("returns", ["at its address", "elsewhere"])
@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL], ids=["SIGTERM", "kill"])
async def test_two_machines_restart_in_turn_without_a_pause(tmp_path: Path, stop: signal.Signals, returns: str) -> None:
    def ports() -> tuple[str, ...]:
        return "--port", str(free_port()), "--set", f"cluster.port={free_port()}"

    with process_cluster(tmp_path, tolerates_stalls=False) as cluster:
        first, second = cluster.start("a", *(addresses := ports())), cluster.start("b")
        async with js_crowd(joins_at(second.running.url, second.running)) as crowd:
            before = await crowd.seats()
            await asyncio.to_thread(cluster.wait_until_formed)
            first.process.send_signal(stop)
            await asyncio.to_thread(first.process.wait)
            await asyncio.sleep(12)  # every client sends a heartbeat, whose reply may lack the first node
            await asyncio.to_thread(cluster.start, "a", *(addresses if returns == "at its address" else ports()))
            await wait_until(lambda: metrics(second.http)["palaver_rooms_without_replica"] == 0, "all replicas")
            second.process.send_signal(stop)
            await asyncio.to_thread(second.process.wait)
            assert lost_seats(before, await crowd.seats()) == 0
