"""Percentiles, server process statistics and plots of a load test."""

import os
import socket
import subprocess
import sys
from contextlib import ExitStack

from palaver.cli.bench.plot import PlotSeries, line_plot, log_axis, zero_axis
from palaver.cli.bench.results import latency_of
from palaver.cli.bench.server_process import ServerProcess, find_listener
from palaver.settings.addresses import host_addresses

MS = 1_000_000


def test_load_test_latency_percentiles_are_computed_from_a_histogram() -> None:
    found = latency_of([(1 * MS, 50), (2 * MS, 40), (3 * MS, 9), (100 * MS, 1)])
    assert found is not None
    assert (found.count, found.p50, found.p90, found.p99, found.p999, found.max) == (100, 1, 2, 3, 100, 100)
    assert found.mean == (50 + 80 + 27 + 100) / 100


def test_load_test_reports_no_latency_for_an_empty_histogram() -> None:
    assert latency_of([]) is None


def test_load_test_finds_the_process_that_listens_on_a_port() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        found = find_listener(port)
    assert found is not None and found.pids == (os.getpid(),)
    assert find_listener(port) is None


def test_load_test_finds_a_listening_process_only_for_local_addresses() -> None:
    with socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True) as server:
        port = server.getsockname()[1]
        own = [find_listener(port, host) for host in ("127.0.0.1", "::1", *host_addresses())]
        assert [found and found.pids for found in own] == [(os.getpid(),)] * len(own)
        assert find_listener(port, "198.51.100.1") is None


def test_load_test_finds_all_processes_that_listen_on_one_port_and_address() -> None:
    listen = (
        "import socket; own = socket.socket(); own.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1);"
        "own.bind(('{}', {})); own.listen(); print(flush=True); input()"
    )
    with ExitStack() as stack:
        keeper = stack.enter_context(socket.socket())
        keeper.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        keeper.bind(("127.0.0.1", 0))
        port = keeper.getsockname()[1]
        processes = []
        for host in ("127.0.0.1", "127.0.0.1", "127.0.0.2"):
            command = (sys.executable, "-c", listen.format(host, port))
            process = stack.enter_context(subprocess.Popen(command, stdin=-1, stdout=-1))
            assert process.stdin and process.stdout
            process.stdout.readline()
            processes.append(process)
        pids = [process.pid for process in processes]
        found, other = find_listener(port), find_listener(port, "127.0.0.2")
        assert found is not None and found.pids == tuple(sorted(pids[:2]))
        assert other is not None and other.pids == (pids[2],)
        assert (found.memory() or 0) > (other.memory() or 0) > 0


def test_load_test_reads_cpu_and_memory_of_a_server_process_only_while_it_exists() -> None:
    own = ServerProcess(os.getpid())
    first = own.cpu_seconds()
    assert first is not None and first > 0
    assert sum(range(1_000_000)) and (own.cpu_seconds() or 0) > first
    assert (own.memory() or 0) > 1 << 20
    gone = ServerProcess(2**22 + 1)  # above the largest pid that Linux gives
    assert (gone.cpu_seconds(), gone.memory()) == (None, None)


def test_plot_axes_cover_all_values_and_end_at_round_ticks() -> None:
    assert list(log_axis("", [0.3, 40]).ticks) == [0.1, 1, 10, 100]
    assert list(zero_axis("", [47.0]).ticks) == [0, 10, 20, 30, 40, 50]


def test_svg_plots_escape_markup_in_titles_and_series_names() -> None:
    line = line_plot("a < b", zero_axis("x", [1]), zero_axis("y", [1]), [PlotSeries("<&>", [(0, 0), (1, 1)])])
    assert "&lt;&amp;&gt;" in line and "a &lt; b" in line
