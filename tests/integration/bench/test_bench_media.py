"""The scenario `media` of `palaver bench`: real video through a node."""

import asyncio

from harness.processes.node import RunningNode, running_node
from palaver.cli.bench.benchmark import Benchmark
from palaver.cli.bench.results import LoadTestResults
from palaver.cli.bench.scenario import load_preset, with_options
from palaver.cli.bench.target import parse_target


async def run_media(node: RunningNode, **changes: int) -> LoadTestResults:
    scenario = with_options(load_preset("media"), "media", seconds=1.0, warm_up=0.0, **changes)
    return await asyncio.to_thread(Benchmark("media", node.url, parse_target(node.url), node.token).run, scenario)


async def test_media_benchmark_counts_the_frames_of_each_publisher_at_all_other_participants() -> None:
    async with running_node(media={"engine": "native"}) as node:
        results = await run_media(node, room_size=3, publishers=2)
        assert not node.node.plane.sessions.sessions
    (stage,) = results.stages
    assert (results.sessions, results.errors) == (3, [])
    assert stage.arrived + stage.lost == 2 * stage.sent
    assert stage.latency is not None and stage.latency.count == stage.arrived


async def test_media_benchmark_reports_no_latency_for_a_transcoding_media_node() -> None:
    async with running_node(media={"engine": "aiortc"}) as node:
        results = await run_media(node, room_size=2)
    (stage,) = results.stages
    assert (results.errors, stage.latency) == ([], None)
    assert any("latency and loss are unknown" in note for note in results.notes)


async def test_media_benchmark_reports_an_error_if_the_node_has_no_media_engine() -> None:
    async with running_node(media={"embedded": False}) as node:
        results = await run_media(node, room_size=2)
    assert "could not join" in results.errors[0] and "media" in results.errors[0]
