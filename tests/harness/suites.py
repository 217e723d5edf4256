"""Pytest plugin that divides the tests into suites (`--suite`). Every test belongs to exactly one suite.

| suite | target of make | tests |
|---|---|---|
| newest | `test-newest` | those with the marker `newest`, which use the newest releases of other programs |
| release-alone | `test-release` | those in `ALONE` with the marker `release`, which run one at a time |
| release | `test-release` | the others with the marker `release`, which repeat a behaviour with further seeds or variants |
| quick | `test` | those in `QUICK` without the marker `slow`; they need no root, browser or network |
| alone | `test-slow` | those in `ALONE`, which run one at a time |
| background | `test-slow` | those in `BACKGROUND`, which CI runs in the idle time of the tests that run alone |
| slow | `test-slow` | all others, which run in parallel |
"""

from __future__ import annotations

from pathlib import Path

import pytest

QUICK = (
    "tests/unit",
    "tests/properties",
    "tests/compat",
    # The manual: its names, links and programs.
    "tests/test_capacity.py",
    "tests/test_docs.py",
    "tests/test_readme.py",
    "tests/integration/test_admin_docs.py",
    "tests/integration/test_agents.py::test_documented_word_counting_agent_keeps_its_count_after_its_worker_exits",
    "tests/integration/test_client_guide.py",
    "tests/integration/test_migration_guides.py",
    "tests/integration/test_js_package.py::test_nodejs_example_joins_a_call",
    "tests/integration/test_node_protocol.py::test_example_message_exchange_in_the_protocol_docs_matches_a_real_node",
    "tests/integration/test_node_protocol.py::test_abridged_exchange_in_the_client_guide_matches_a_real_node",
    "tests/integration/test_token_docs.py",
    # The README's commands, among them a call with native media through two nodes, one of which is killed.
    "tests/integration/test_readme_commands.py",
)
"""Folders, files and test functions of the quick suite."""

ALONE = (
    # Large clusters, in which no healthy member may be suspected.
    "tests/integration/test_cluster_hosts.py",
    "tests/integration/test_cluster_processes.py",
    # Nodes with a short link timeout, which a busy machine would exceed.
    "tests/integration/test_client_failover.py",
    "tests/integration/test_failure_table.py",
    "tests/integration/test_livekit_agents.py",
    "tests/integration/test_nats_nodes.py::test_documented_nats_cluster_keeps_sessions_when_a_node_is_killed",
    "tests/integration/test_proxy_failover.py",
    "tests/integration/test_rolling_restart.py",
    "tests/integration/test_room_ownership_faults.py",
    "tests/integration/test_room_recording.py::test_recording_continues_during_and_after_a_partition",
    "tests/integration/test_room_recording.py::test_recording_continues_when_its_room_moves_away_from_a_draining_or_frozen_node",
    "tests/integration/test_worker_machines.py",
    "tests/browser/test_production_page.py",
    "tests/browser/test_turn_failover.py",
    # Media in real time: these tests count lost frames, measure gaps, or depend on a bandwidth estimate.
    "tests/integration/test_client_congestion.py",
    "tests/integration/test_media_across_nodes.py",
    "tests/integration/test_recorder_after_drain.py",
    "tests/integration/test_recording_restart.py",
    "tests/integration/test_remote_media_node.py",
    "tests/integration/test_remote_media_partitions.py",
    "tests/browser/test_high_latency.py",
    "tests/browser/test_large_meeting.py",
    "tests/browser/test_many_subscribers.py",
    "tests/browser/test_meeting.py",
    "tests/browser/test_native_media.py",
    "tests/browser/test_network_conditions.py",
    "tests/browser/test_receive_limits.py::test_every_client_hears_and_sees_a_meeting_of_100_with_default_settings",
    "tests/browser/test_regions.py",
    "tests/browser/test_rooms_span_nodes.py",
    "tests/browser/test_turn_long_call.py",
)
"""Files and test functions that fail by chance if other tests take the processor from them."""

BACKGROUND = (
    "tests/integration/test_admin_schema.py",
    "tests/integration/test_cli_config.py",
    "tests/integration/test_cli_token.py",
    "tests/integration/test_js_package.py",
    "tests/properties/test_cluster_injected_bugs.py",
    "tests/properties/test_remote_media_machine.py",
    "tests/properties/test_remote_room_owner.py",
    "tests/properties/test_request_costs.py",
    "tests/test_installed_twice.py",
    "tests/test_make_builds.py",
    "tests/test_site.py",
    "tests/test_suites.py",
    "tests/unit/settings",
    "tests/unit/signaling",
)
"""Folders and files whose slow tests need much processor time, but depend on no timer and on no scheduling priority."""

LISTED_SUITES = {"quick": QUICK, "alone": ALONE, "release-alone": ALONE, "background": BACKGROUND}


def is_listed(node_id: str, entries: tuple[str, ...]) -> bool:
    """Return whether a folder, file or test is one of the entries, or inside one."""
    return any(node_id == entry or node_id.startswith((f"{entry}/", f"{entry}::", f"{entry}[")) for entry in entries)


def suite_of(item: pytest.Item) -> str:
    if item.get_closest_marker("newest"):
        return "newest"
    if item.get_closest_marker("release"):
        return "release-alone" if is_listed(item.nodeid, ALONE) else "release"
    if is_listed(item.nodeid, QUICK) and not item.get_closest_marker("slow"):
        return "quick"
    return next((suite for suite in ("alone", "background") if is_listed(item.nodeid, LISTED_SUITES[suite])), "slow")


def slow(*values: object) -> list[object]:
    """Return values as parameters that belong to the slow suite."""
    return [pytest.param(value, marks=pytest.mark.slow) for value in values]


def for_release(*values: object) -> list[object]:
    """Return values as parameters that belong to the release suite. Another parameter must show the same behaviour in CI."""
    return [pytest.param(value, marks=pytest.mark.release) for value in values]


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """Return `count` seeds as parameters. The first `quick` belong to the quick suite, and the others to the release suite."""
    return [*range(first, first + quick), *for_release(*range(first + quick, first + count))]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--suite", choices=(*LISTED_SUITES, "slow", "release", "newest"), help="run only the tests of this suite"
    )


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Let a listed suite ignore the files without its tests, because importing all files takes seconds in each process."""
    entries = LISTED_SUITES.get(config.getoption("suite"))
    if entries is None or not collection_path.is_relative_to(config.rootpath):
        return None
    path = collection_path.relative_to(config.rootpath).as_posix()
    contains_entry = any(entry.startswith((f"{path}/", f"{path}::")) for entry in entries)
    return None if is_listed(path, entries) or contains_entry else True


def pytest_collection_modifyitems(items: list[pytest.Item], config: pytest.Config) -> None:
    if suite := config.getoption("suite"):
        config.hook.pytest_deselected(items=[item for item in items if suite_of(item) != suite])
        items[:] = [item for item in items if suite_of(item) == suite]
