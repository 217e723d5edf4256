"""Notes and errors of a load test: which limits were hit, and which side was the bottleneck."""

from typing import Any, get_origin

import msgspec
import pytest

from palaver.cli.bench.load_test import LoadGeneratorReport, RunMeasurement, StageReport
from palaver.cli.bench.results import LoadTestResults, results_of
from palaver.cli.bench.scenario import Scenario, load_preset, with_options

MS = 1_000_000
SECOND = 1000 * MS


def nothing(kind: type[msgspec.Struct]) -> dict[str, Any]:
    """Zero for each of its fields, or an empty list."""
    fields = msgspec.structs.fields(kind)
    return {each.name: [] if get_origin(each.type) is list else 0 for each in fields}


def figures(scenario: Scenario, stage: dict[str, Any] | None = None, **report: Any) -> LoadTestResults:
    """Of a run of two seconds in which nothing was wrong, but for what is said."""
    arrived = {"sent": 100, "arrived": 100, "in_time": 100, "latency": [(MS, 100)], "limited": None}
    relay = StageReport(**nothing(StageReport) | {"name": "relay"} | arrived | (stage or {}))
    found = {"stages": [relay], "ready": 2, "measured": 2 * SECOND, "entry": SECOND}
    measured = RunMeasurement(
        LoadGeneratorReport(**nothing(LoadGeneratorReport) | found | report), None, None, None, None, 0
    )
    return results_of("relay", "ws://node", scenario, measured, [])


RELAY, STORM = load_preset("relay"), load_preset("storm")


def test_clean_load_test_run_reports_no_warnings_or_errors() -> None:
    assert (figures(RELAY).notes, figures(RELAY).errors) == ([], [])


def test_load_test_warns_if_its_generator_thread_is_saturated_or_starved_of_cpu() -> None:
    (busy,) = figures(RELAY, cpu=2 * SECOND).notes
    (waiting,) = figures(RELAY, waited=SECOND).notes
    assert "the load generator is the bottleneck: its thread used 100% of a core" in busy
    assert "waited 50% of the time for a core" in waiting


def test_connection_storm_load_test_measures_its_own_cpu_during_the_join_phase() -> None:
    found = figures(STORM, measured=0, entry_cpu=SECOND // 2, entry_waited=SECOND // 4)
    assert (found.load_cpu_share, found.load_waited_share) == (0.5, 0.25)


def test_open_loop_load_test_warns_if_it_falls_behind_its_send_rate() -> None:
    scenario = with_options(RELAY, "relay", rate=1000.0)
    (note,) = figures(scenario, {"overdue": 500, "sent": 1500, "lateness": [(700 * MS, 1500)]}).notes
    assert "sent 1,500 of 2,000 scheduled messages, 750 per second" in note and "700 ms late" in note
    (late,) = figures(scenario, {"sent": 2000, "lateness": [(200 * MS, 2000)]}).notes
    assert "1 % of the messages at least 200 ms late" in late


def test_load_test_advises_more_clients_if_it_had_to_skip_room_joins() -> None:
    scenario = with_options(load_preset("joins"), "joins", rate=300.0, clients=2)
    (note,) = figures(scenario, {"left_out": 90}).notes
    assert "90 joins were skipped, because all 2 clients were busy: use more (--clients)" in note


def test_load_test_reports_messages_still_in_flight_apart_from_dropped_ones() -> None:
    (undrained,) = figures(with_options(RELAY, "relay", rate=50.0), {"undrained": 7}).notes
    assert "7 deliveries or replies were still missing" in undrained
    lost, hint = figures(RELAY, {"lost": 7, "limited": (SECOND, 40)}, errors=[("rate_limited", 1, "{…}", 12)]).notes
    assert "limits were hit: from 1.0 s on 40 per second were accepted, 7 deliveries dropped" in lost
    assert "start the node with --set limits.requests_per_second=1000000 --set limits.request_burst=1000000;" in hint


def test_load_test_reports_lost_messages_as_an_error_without_blaming_a_rate_limit() -> None:
    results = figures(RELAY, {"lost": 11, "limited": (0, 40)})
    assert (results.notes, results.errors) == ([], ["relay: 11 deliveries or replies never arrived"])


def test_load_test_advises_a_longer_run_if_messages_are_lost_at_its_end() -> None:
    (error,) = figures(RELAY, {"lost": 1, "limited": (2 * SECOND, 0)}).errors
    assert error.endswith("use a longer --duration")


def test_load_test_does_not_blame_the_rate_for_messages_to_disconnected_clients() -> None:
    results = figures(with_options(RELAY, "relay", rate=50.0), {"undrained": 7, "left_out": 3}, closes=[(1006, 1)])
    assert results.errors == ["1 clients were disconnected, and had not come back by the end"]
    assert not any("rate" in note for note in results.notes)


def test_load_test_reports_no_error_for_clients_that_resumed_their_sessions() -> None:
    assert figures(RELAY, closes=[(4001, 2)], pauses=[(MS, 2)]).errors == []


def test_load_test_warning_about_a_rate_limit_includes_the_retry_delay() -> None:
    refused = {"refused": 9, "limited": (0, 80)}
    told, _ = figures(RELAY, refused, errors=[("rate_limited", 9, "{…}", 12)]).notes
    assert told.endswith("limits were hit: 40 per second were accepted, 9 were refused (afterMs up to 12)")


@pytest.mark.parametrize("end", ["closed by the server", "connection reset"])
def test_load_test_blames_the_half_open_limit_for_sockets_closed_during_the_join(end: str) -> None:
    notes = figures(STORM, measured=0, failed=185, errors=[(end, 185, "", None)]).notes
    assert any("above gateway.max_half_open_per_address" in note for note in notes)
    assert any("start the node with --set gateway.max_half_open=" in note for note in notes)


def test_load_test_blames_the_byte_rate_limit_for_disconnects_with_large_messages() -> None:
    scenario = with_options(RELAY, "relay", bytes=20_000)
    notes = figures(scenario, closes=[(4013, 3)]).notes
    assert any("--set limits.received_bytes_per_second=1000000000" in note for note in notes)


@pytest.mark.parametrize(
    "reason", ["Cannot assign requested address (os error 99)", "Address already in use (os error 98)"]
)
def test_load_test_names_the_remedies_if_it_runs_out_of_local_ports(reason: str) -> None:
    (note,) = figures(RELAY, failed=5, errors=[(reason, 5, "", 0)]).notes
    assert "ip_local_port_range" in note and "second machine" in note
