"""A benchmark fails instead of publishing a cost if its work was refused or lost, or has missed the tuned path."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from benches.calls import call_setup
from benches.common.loaded_node import LoadedNode
from benches.common.pairs import FULL, TIMING, MeasuredServer, measure_rounds
from benches.common.tuned_paths import ACCEPTED, require_tuned_paths
from benches.media.compare_media import OURS, BurstResult, cost_rows, require_packets
from benches.overload.overload_lab import wait_until_linked
from benches.program import Skipped, WorkMissing, require_arrival
from palaver.cli.bench.load_test import LoadTestRun
from palaver.cli.bench.scenario import RelayStage, Scenario
from palaver.cli.bench.server_process import ServerProcess
from palaver.client import connect

LOW_LIMITS = ("--set=limits.requests_per_second=5", "--set=limits.request_burst=5")
RELAYS = Scenario([RelayStage(pairs=1, window=20, replies=True)], warm_up=0, seconds=0.2)
"""Scenario of which a node with `LOW_LIMITS` delivers the first messages, and refuses the others."""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def test_signaling_benchmarks_fail_if_a_node_refuses_a_part_of_the_messages(stack: ExitStack, tmp_path: Path) -> None:
    node = LoadedNode(stack, *LOW_LIMITS, log=tmp_path / "log")
    with pytest.raises(WorkMissing, match="rate_limited"):
        node.measure("relay", RELAYS)
    runner = LoadTestRun(node.plan(RELAYS, TIMING), ServerProcess(node.pid))
    server = stack.enter_context(closing(MeasuredServer(runner, node.pid)))
    with pytest.raises(WorkMissing, match=r"^limited: [\d,]+ × rate_limited"):
        list(measure_rounds({"limited": server}, FULL))


@pytest.mark.soak  # another test here has a benchmark that must fail
def test_benchmark_fails_if_its_requests_take_the_slow_path_or_its_sockets_move_late(
    stack: ExitStack, tmp_path: Path
) -> None:
    node = LoadedNode(stack, "--workers=2", "--set=cluster.link_timeout_seconds=60", log=tmp_path / "log")
    wait_until_linked(node.side_ports)
    urls = [worker["ownGateway"] for worker in node.where["workers"]]

    async def chat_at_each_worker(query: str, **options: object) -> None:
        for url in urls:
            async with connect(url + query, node.token("ada", "room", "participant")) as client:
                await client.join("room")
                await client.call("sendMessage", topic="chat", data="hello", **options)

    asyncio.run(chat_at_each_worker(""))
    node.require_tuned_paths("sendMessage")
    asyncio.run(chat_at_each_worker("?room=", keep=True))
    with pytest.raises(WorkMissing, match="only 2 of 4 sendMessage requests took the fast path"):
        node.require_tuned_paths("sendMessage")
    with pytest.raises(WorkMissing, match="only 1 of 2 moved sockets were steered"):
        node.require_tuned_paths()


def test_benchmark_with_workers_fails_if_none_of_many_sockets_has_moved() -> None:
    assert require_tuned_paths(Counter({ACCEPTED: 8}), (), has_workers=True) == ""
    with pytest.raises(WorkMissing, match="only 0 of 0 moved sockets were steered"):
        require_tuned_paths(Counter({ACCEPTED: 100}), (), has_workers=True)


def test_missing_work_is_no_reason_to_skip_a_rival() -> None:
    with pytest.raises(WorkMissing, match="only 90 of 100 packets arrived"), Skipped().unless_possible("rival"):
        require_arrival("packets", 90, 100)


def test_timeout_without_a_text_is_named_as_the_reason_to_skip_a_rival() -> None:
    skipped = Skipped()
    with skipped.unless_possible("rival"):
        raise TimeoutError
    assert str(skipped) == "Skipped: rival (TimeoutError)."


def test_quick_run_accepts_losses_but_needs_an_arrival() -> None:
    require_arrival("packets", 1, 100, is_strict=False)
    with pytest.raises(WorkMissing):
        require_arrival("packets", 0, 100, is_strict=False)


def test_media_benchmark_has_no_cost_for_a_rival_that_loses_packets_and_fails_for_a_node() -> None:
    complete, lossy = ([BurstResult(cost=10, cores=1, arrived=share, p99=0)] for share in (1, 0.5))
    rows = cost_rows(500, {OURS: complete, "pion": lossy, "Janus": complete}, [5])
    assert [(row.baseline, row.ratio) for row in rows] == [
        ("kernel floor: 5.0 µs", "2.0"),
        ("pion: only 50% arrived", ""),
        ("Janus: 10.0 µs", "1.0"),
    ]
    with pytest.raises(WorkMissing, match="only 50%"):
        require_packets(OURS, lossy, is_strict=True)


def test_call_benchmark_fails_if_a_call_is_not_set_up(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise call_setup.CallFailed("a track is missing")

    monkeypatch.setattr(call_setup, "fill", fail)
    with pytest.raises(WorkMissing, match="a track is missing"):
        call_setup.cost_row([object()], "palaver", 2, 1)
