"""Load tests with proxies, several addresses and failing nodes: the right process is measured, and the real cause is named."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.processes.node import RunningNode, running_node
from harness.processes.process import serving_process
from harness.suite.waiting import wait_until
from palaver.cli.bench import benchmark as benchmark_module
from palaver.cli.bench import target as target_module
from palaver.cli.bench.benchmark import Benchmark
from palaver.cli.bench.load_test import RunProgress
from palaver.cli.bench.results import LoadTestResults
from palaver.cli.bench.scenario import load_preset, parse_scenario, with_options
from palaver.cli.bench.server_process import ServerProcess
from palaver.cli.bench.target import TargetError, check_reachable, parse_target

RELAY = with_options(load_preset("relay"), "relay", pairs=4, rate=50.0, seconds=0.3, warm_up=0.0)
PROXY = """
import asyncio, sys

async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()

async def forward(reader, writer):
    node_reader, node_writer = await asyncio.open_connection("127.0.0.1", int(sys.argv[1]))
    await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer), return_exceptions=True)

async def main():
    server = await asyncio.start_server(forward, "127.0.0.1", 0)
    print(server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()

asyncio.run(main())
"""


@contextmanager
def tcp_proxy(node: RunningNode) -> Iterator[tuple[str, subprocess.Popen[bytes]]]:
    """Run a proxy in another process, and yield its URL and the process."""
    command = [sys.executable, "-c", PROXY, str(node.node.gateway_address[1])]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            yield f"ws://127.0.0.1:{int(process.stdout.readline())}/v1", process
        finally:
            process.kill()


def benchmark_of(url: str, node: RunningNode, *pids: int) -> Benchmark:
    return Benchmark("relay", url, check_reachable(parse_target(url)), node.token, pids)


async def run_relay(url: str, node: RunningNode, *pids: int) -> LoadTestResults:
    return await asyncio.to_thread(lambda: benchmark_of(url, node, *pids).run(RELAY))


async def test_load_generator_does_not_report_the_process_metrics_of_a_proxy_as_those_of_the_node() -> None:
    async with running_node() as node:
        with tcp_proxy(node) as (url, proxy):
            unnamed, named, misnamed = await asyncio.gather(
                run_relay(url, node), run_relay(url, node, os.getpid()), run_relay(url, node, proxy.pid)
            )
    assert (unnamed.server, unnamed.errors) == (None, [])
    assert f"process {proxy.pid} " in unnamed.notes[-1] and "--pid" in unnamed.notes[-1]
    assert named.server is not None and named.server.pids == [os.getpid()]
    assert misnamed.notes[-1].endswith("which is not a Palaver node")


@pytest.mark.real_start
def test_load_generator_reports_that_the_node_was_killed_even_if_its_process_is_a_zombie(tmp_path: Path) -> None:
    with serving_process(tmp_path) as node:

        def kill_under_load(progress: RunProgress) -> None:
            if progress.phase == "measuring":
                os.kill(node.process.pid, signal.SIGKILL)

        target = check_reachable(parse_target(node.url))
        benchmark = Benchmark("relay", node.url, target, lambda identity, room, role: node.token(identity))
        results = benchmark.run(with_options(RELAY, "relay", seconds=1.0), kill_under_load)
        node.kill()
    assert results.errors[0] == f"process {node.process.pid} of the node has ended during the run"
    assert (results.server, results.notes) == (None, ["connections ended: 8 with 1006"])


async def test_load_generator_reports_a_node_outage_without_access_to_the_node_process() -> None:
    async with running_node() as node:
        with tcp_proxy(node) as (url, proxy):
            benchmark = await asyncio.to_thread(benchmark_of, url, node)

            def end_under_load(progress: RunProgress) -> None:
                if progress.phase == "measuring":
                    proxy.kill()
                    proxy.wait()

            results = await asyncio.to_thread(benchmark.run, with_options(RELAY, "relay", seconds=1.0), end_under_load)
    assert results.errors[0].startswith("the node was unavailable after the run: no server listens at")
    assert not any("load generator" in note or "capacity" in note for note in results.notes)


def test_stopped_load_test_does_not_wait_for_a_frozen_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(benchmark_module, "GOODBYE_SECONDS", 0.0)
    with serving_process(tmp_path) as node:
        target = check_reachable(parse_target(node.url))
        benchmark = Benchmark("relay", node.url, target, lambda identity, room, role: node.token(identity))
        monkeypatch.setattr(target_module, "CONNECT_SECONDS", 0.1)

        def freeze_and_stop(progress: RunProgress) -> None:
            if progress.phase == "measuring" and not benchmark.is_stopped:
                node.process.send_signal(signal.SIGSTOP)
                if progress.sent > progress.arrived + 4:
                    benchmark.stop()

        try:
            results = benchmark.run(with_options(RELAY, "relay", seconds=3600.0), freeze_and_stop)
        finally:
            node.kill()
    assert "does not answer within" in results.errors[0]


async def test_load_generator_spreads_its_clients_over_all_ip_addresses_of_a_host_name(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    resolve = socket.getaddrinfo

    def resolve_name(host: str, *arguments: Any, **options: Any) -> list[Any]:
        hosts = ("127.0.0.3", "127.0.0.1", "127.0.0.2") if host == "nodes.test" else (host,)
        return [entry for address in hosts for entry in resolve(address, *arguments, **options)]

    async with running_node() as first:
        port = first.node.gateway_address[1]
        async with running_node(gateway={"host": "127.0.0.2", "port": port}) as second:
            with socket.socket() as without_server:
                without_server.bind(("127.0.0.3", port))
                monkeypatch.setattr(socket, "getaddrinfo", resolve_name)
                benchmark = await asyncio.to_thread(benchmark_of, f"ws://nodes.test:{port}/v1", first)
            scenario = parse_scenario('seconds = 3600\n[[stage]]\nkind = "heartbeat"\nsessions = 8\nrate = 20', "test")
            run = asyncio.create_task(asyncio.to_thread(benchmark.run, scenario))
            sessions = [node.node.plane.sessions.sessions for node in (first, second)]
            try:
                await wait_until(lambda: sum(map(len, sessions)) == 8)
                assert list(map(len, sessions)) == [4, 4]
            finally:
                benchmark.stop()
                results = await run
    assert f"an address of the name gets no load: no server listens at 127.0.0.3:{port}" in results.notes


async def test_load_generator_suggests_the_correct_url_if_the_gateway_path_is_missing() -> None:
    async with running_node() as node:
        with pytest.raises(TargetError, match=f"HTTP 404.*gateway.path, by default {node.url}$"):
            await asyncio.to_thread(check_reachable, parse_target(node.url.removesuffix("/v1")))


def test_load_generator_still_counts_the_cpu_time_of_a_server_thread_that_has_ended() -> None:
    def work() -> None:
        while time.thread_time() < 0.05:
            pass

    process, thread = ServerProcess(os.getpid()), threading.Thread(target=work)
    before = process.cpu_seconds()
    thread.start()
    thread.join()
    assert process.cpu_seconds() >= before + 0.05
