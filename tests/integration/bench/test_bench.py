"""The load generator against a real node, with a small version of each preset. Only counts are checked, no timings."""

import asyncio
import os
import re
from collections.abc import AsyncIterator
from typing import Any

import pytest
from msgspec.structs import replace

from harness.processes.node import RunningNode, running_node
from harness.suite.suites import for_soak
from harness.suite.waiting import poll_until
from palaver.cli.bench.load_test import LoadTestRun, RunMeasurement
from palaver.cli.bench.plan_builder import build_plan
from palaver.cli.bench.plot import latency_plot
from palaver.cli.bench.results import LoadTestResults, results_of
from palaver.cli.bench.scenario import (
    CallsStage,
    FanoutStage,
    IdleStage,
    JoinStormStage,
    RelayStage,
    Scenario,
    SlowReaderStage,
    load_preset,
    with_options,
)
from palaver.cli.bench.server_process import ServerProcess
from palaver.cli.bench.target import parse_target
from palaver.native import LoadRun

HIGH = 1_000_000
LIMITS = {
    "requests_per_second": HIGH,
    "request_burst": HIGH,
    "candidates_per_second": HIGH,
    "candidate_burst": HIGH,
    "told_bytes_per_second": 1 << 30,
    "told_burst_bytes": 1 << 30,
}


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(limits=LIMITS) as node:
        yield node


async def measured(node: RunningNode, scenario: Scenario, run: str = "t") -> LoadTestResults:
    plan = build_plan(scenario, parse_target(node.url), lambda who, room, role: node.token(who, room, role), run)
    runner = LoadTestRun(plan, ServerProcess(os.getpid()))

    def carried_out() -> Any:
        for _ in runner.watch():
            pass
        return runner.finish()

    return results_of("test", node.url, scenario, await asyncio.to_thread(carried_out), [os.getpid()])


def told(figures: LoadTestResults) -> list[str]:
    """Return the errors and notes, without the notes that a busy machine causes."""
    return [note for note in (*figures.errors, *figures.notes) if "the load generator" not in note]


def short(name: str, **changes: Any) -> Scenario:
    return with_options(load_preset(name), name, seconds=0.4, warm_up=0.1, **changes)


@pytest.mark.parametrize("options", [{}, {"call": "node"}, {"client": "0.6"}, {"client": "livekit"}], ids=str)
async def test_whole_calls_get_a_reply_to_every_request(options: dict[str, Any]) -> None:
    async with running_node(doors={"livekit": True}, media={"engine": "native"}) as node:
        scenario = Scenario([CallsStage(sessions=8, **options)], warm_up=0, seconds=0.5)
        plan = build_plan(scenario, parse_target(node.url), node.token, "c")
        (script,) = plan.scripts
        hurried = tuple(replace(routine, period=0.4, times=(0,), silence=None) for routine in script.routines)
        plan = replace(plan, scripts=(replace(script, routines=hurried),), timing=replace(plan.timing, drain=30))
        report = (await asyncio.to_thread(LoadTestRun(plan, None).finish)).report
    assert (report.ready, report.errors, report.closes) == (8, [], [])
    assert report.stages[0].arrived == report.stages[0].sent > 0


async def test_load_generator_reuses_its_clients_across_measurement_rounds(node: RunningNode) -> None:
    scenario = short("trickle", pairs=2)
    plan = build_plan(scenario, parse_target(node.url), lambda who, room, role: node.token(who, room, role), "r")
    plan = replace(plan, timing=replace(plan.timing, warm_up=0.05, measure=0.2, rounds=True))
    runner = LoadTestRun(plan, ServerProcess(os.getpid()))

    def rounds() -> list[RunMeasurement]:
        runner.wait_until_ready()
        found = [runner.run_round(), runner.run_round()]
        runner.stop()
        assert runner.finish().report.closes == []
        return found

    for found in await asyncio.to_thread(rounds):
        (stage,) = found.report.stages
        assert (found.report.ready, found.report.errors, stage.lost) == (4, [], 0)
        assert stage.in_time > 0 and found.report.measured >= 200_000_000
        assert found.first is not None and found.last is not None
        assert found.last.messages > found.first.messages and found.last.cpu > found.first.cpu


async def test_load_generator_ends_a_measurement_round_only_after_its_pending_joins_complete(node: RunningNode) -> None:
    plan = build_plan(short("joins", clients=8), parse_target(node.url), node.token, "r", join_tokens=8)
    run = LoadRun(replace(plan, timing=replace(plan.timing, warm_up=0.0, measure=0.05, drain=60.0, rounds=True)))
    run.go()
    poll_until(lambda: run.progress()["phase"] == "draining")  # blocks the node, so that all joins are in flight
    report = await asyncio.to_thread(poll_until, run.take_round)
    assert (report["stages"][0]["arrived"], report["stages"][0]["undrained"]) == (8, 0)
    assert not node.node.plane.sessions.sessions


async def test_load_generator_reports_refused_joins_before_the_first_measurement_round(node: RunningNode) -> None:
    plan = build_plan(short("relay", pairs=1), parse_target(node.url), lambda who, room, role: "no token", "r")
    runner = LoadTestRun(replace(plan, timing=replace(plan.timing, rounds=True)), None)
    with pytest.raises(OSError, match=r"2 clients could not join: .*token_invalid"):
        await asyncio.to_thread(runner.wait_until_ready)


async def test_message_relay_benchmark_measures_latency_and_server_cpu(node: RunningNode) -> None:
    figures = await measured(node, short("relay", pairs=4))
    (stage,) = figures.stages
    assert (figures.sessions, figures.failed, told(figures)) == (8, 0, [])
    assert stage.arrived > 4 and stage.latency is not None and stage.latency.count == stage.arrived
    assert figures.server is not None and figures.server.cpu_micros_per_message is not None


async def test_message_relay_benchmark_with_replies_counts_one_reply_per_message(node: RunningNode) -> None:
    (stage,) = (await measured(node, short("relay", pairs=2, replies=True))).stages
    assert stage.replies > 2 and abs(stage.replies - stage.arrived) <= 2
    assert stage.lost == 0


async def test_message_relay_benchmark_at_a_fixed_rate_records_send_lateness_and_loses_no_message(
    node: RunningNode,
) -> None:
    (stage,) = (await measured(node, short("relay", pairs=2, rate=100.0))).stages
    assert (stage.lost, stage.left_out) == (0, 0)
    assert stage.lateness is not None and stage.lateness.count == stage.sent >= 30


async def test_trickle_ice_benchmark_sends_candidates_in_batches(node: RunningNode) -> None:
    figures = await measured(node, short("trickle", pairs=2))
    (stage,) = figures.stages
    assert stage.sent % 10 == 0 and stage.arrived > 20
    assert told(figures) == []


@pytest.mark.parametrize("name", ["fanout", "messages"])
async def test_fanout_benchmark_delivers_each_message_to_every_other_participant_of_the_room(
    name: str, node: RunningNode
) -> None:
    figures = await measured(node, short(name, room_size=5))
    (stage,) = figures.stages
    assert told(figures) == []
    assert abs(stage.arrived - 4 * stage.sent) <= 8


async def test_large_room_benchmark_keeps_join_replies_small_by_limiting_the_listed_participants(
    node: RunningNode,
) -> None:
    results = await measured(node, short("large-room", sessions=210, listed_peers=2, rate=10.0))
    (stage,) = results.stages
    assert (results.sessions, results.errors, stage.lost) == (210, [], 0)
    assert stage.arrived + stage.undrained >= 209 * stage.sent > 0
    assert results.server is not None and results.server.bytes_per_join is not None
    assert results.server.bytes_per_join < 3000, "a list of 210 participants would be ten times as large"


async def test_join_benchmark_counts_joins_and_leaves_no_session_open(node: RunningNode) -> None:
    figures = await measured(node, short("joins", clients=4))
    assert figures.stages[0].arrived > 4
    assert (figures.sessions, told(figures)) == (0, [])


async def test_join_storm_benchmark_measures_the_join_time_of_every_client(node: RunningNode) -> None:
    figures = await measured(node, short("storm", sessions=20))
    assert (figures.sessions, told(figures)) == (20, [])
    assert figures.entering_since_start is not None and figures.entering_since_start.count == 20


async def test_idle_session_benchmark_measures_server_memory_per_session(node: RunningNode) -> None:
    figures = await measured(node, short("idle", sessions=20))
    assert (figures.sessions, told(figures)) == (20, [])
    assert figures.server is not None and figures.server.memory_per_session is not None


async def test_slow_reader_benchmark_still_delivers_messages_to_the_other_receivers(node: RunningNode) -> None:
    figures = await measured(node, short("slow-reader", slow=2, readers=2))
    (stage,) = figures.stages
    assert told(figures) == [] and stage.arrived >= 2 * stage.sent - 4


async def test_mixed_workload_benchmark_runs_all_stages_without_errors(node: RunningNode) -> None:
    scenario = with_options(short("mixed", room_size=3, pairs=2, clients=20), "mixed", sessions=4)
    figures = await measured(node, scenario)
    assert [stage.name for stage in figures.stages] == ["idle", "joins", "relay", "trickle", "fanout"]
    assert all(stage.arrived for stage in figures.stages[1:])
    assert (figures.failed, figures.refusals, figures.closes) == (0, [], {})
    has_heartbeats = figures.stages[0].latency is not None  # a run this short only sometimes includes one
    assert latency_plot(figures).count("<polyline") == 5 + has_heartbeats


async def test_load_generator_reports_rate_limited_requests_and_notifications() -> None:
    async with running_node(limits={"requests_per_second": 50, "request_burst": 20}) as node:
        answered = await measured(node, short("relay", pairs=1, replies=True), "a")
        unanswered = await measured(node, with_options(short("relay", pairs=1), "relay", seconds=1.0), "b")
    for figures, dropped in (answered, 0), (unanswered, 1):
        (stage,) = figures.stages
        (refusal,) = figures.refusals
        assert refusal.reason == "rate_limited" and refusal.after_ms is not None and refusal.after_ms <= 20
        assert stage.refused > 0 and (stage.lost, stage.undrained) == (dropped, 0)
        assert stage.limited_after is not None and stage.arrived > 5
        assert any("rate limits were hit" in note for note in figures.notes)


@pytest.mark.parametrize(
    ("setting", "value", "scenario"),
    [
        ("gateway.max_connections", 3, short("relay", pairs=2, rate=20.0)),
        pytest.param(
            "gateway.max_connections_per_address", 3, short("relay", pairs=2, rate=20.0), marks=pytest.mark.soak
        ),
        pytest.param(
            "gateway.max_half_open_per_address",
            2,
            with_options(load_preset("storm"), "storm", sessions=40),
            marks=pytest.mark.soak,
        ),
        ("limits.sessions", 3, short("relay", pairs=2, rate=20.0)),
        pytest.param("limits.rooms", 1, short("relay", pairs=2, rate=20.0), marks=pytest.mark.soak),
        pytest.param("limits.room_participants", 3, short("fanout", room_size=4, rate=20.0), marks=pytest.mark.soak),
        ("limits.request_burst", 20, short("relay", pairs=1, replies=True)),
        pytest.param("limits.candidate_burst", 20, short("trickle", pairs=1, burst=30), marks=pytest.mark.soak),
        ("limits.told_burst_bytes", 8192, short("fanout", room_size=3)),
        pytest.param(
            "limits.received_burst_bytes",
            400_000,
            short("relay", pairs=1, bytes=200_000, window=8),
            marks=pytest.mark.soak,
        ),
    ],
)
async def test_load_generator_names_the_setting_to_raise_when_a_node_limit_ends_its_run(
    setting: str, value: int, scenario: Scenario
) -> None:
    group, name = setting.split(".")
    slow_refill = {"told_bytes_per_second": value} if name == "told_burst_bytes" else {}  # for a busy machine
    async with running_node(**{group: {name: value, **slow_refill}}) as node:
        notes = (await measured(node, scenario)).notes
    advised = re.findall(r"--set (\w+)\.(\w+)=(\d+)", " ".join(notes))
    assert (group, name) in [each[:2] for each in advised], notes
    lifted: dict[str, dict[str, int]] = {"gateway": {}, "limits": {}}
    for group, name, ample in advised:
        lifted[group][name] = int(ample)
    async with running_node(**lifted) as node:
        assert told(await measured(node, scenario)) == []


@pytest.mark.parametrize("name", ["relay", "fanout", *for_soak("trickle", "slow-reader")])
async def test_benchmark_loads_a_node_up_to_its_rate_limits(name: str) -> None:
    """With a part of its limits, so that a slow machine reaches them, too, and the bursts are used up while it warms up."""
    limits = {
        **{"requests_per_second": 50, "request_burst": 20},
        **{"candidates_per_second": 250, "candidate_burst": 100, "told_burst_bytes": 38 * 1024},
    }
    changes = {"relay": {"pairs": 2}, "trickle": {"pairs": 2}, "fanout": {"room_size": 5}}.get(name, {})
    scenario = with_options(load_preset(name), name, seconds=2.0, warm_up=0.7, **changes)
    async with running_node(limits=limits) as node:
        figures = await measured(node, scenario)
    (stage,) = figures.stages
    assert stage.arrived > 20 and stage.refused > 0, figures.notes
    assert stage.limited_after is not None and any("limits were hit" in note for note in figures.notes)
    assert [refusal.reason for refusal in figures.refusals] == ["rate_limited"]
    assert figures.closes.keys() <= {"4002"}


async def test_load_generator_reports_joins_that_fail_with_an_invalid_token(node: RunningNode) -> None:
    plan = build_plan(short("relay", pairs=1), parse_target(node.url), lambda who, room, role: "nonsense", "t")
    runner = LoadTestRun(plan, None)
    await asyncio.to_thread(lambda: [None for _ in runner.watch()])
    report = runner.finish().report
    assert (report.ready, report.failed) == (0, 2)
    assert [reason for reason, *_ in report.errors] == ["token_invalid"]


def test_each_benchmark_preset_starts_with_the_load_stage_that_matches_its_name() -> None:
    kinds = {name: type(load_preset(name).stage[0]) for name in ("relay", "fanout", "storm", "idle", "slow-reader")}
    assert kinds == {
        "relay": RelayStage,
        "fanout": FanoutStage,
        "storm": JoinStormStage,
        "idle": IdleStage,
        "slow-reader": SlowReaderStage,
    }
