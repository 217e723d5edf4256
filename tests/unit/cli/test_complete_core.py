"""Rebuild of a partial native core for commands that need all of it."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import palaver.core
import palaver.native
from palaver.cli.native_build import ensure_complete_core, ensure_consensus
from palaver.core import CoreError
from palaver.settings import ClusterSettings


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """What was run, and what became of the process; nothing is."""
    seen: list[Any] = []

    start = subprocess.Popen

    def record(command: list[Any], **_: Any) -> subprocess.Popen[bytes]:
        seen.append(command)
        return start(["true"])

    monkeypatch.setattr(subprocess, "Popen", record)
    monkeypatch.setattr(os, "execv", lambda *command: seen.append(command))
    return seen


def test_cli_does_not_rebuild_a_native_extension_that_has_all_features(started: list[Any]) -> None:
    ensure_complete_core()
    assert started == []


def test_cli_rebuilds_a_native_extension_that_lacks_the_simulator_and_restarts_the_command(
    started: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing() -> None:
        raise CoreError("without load client and simulator")

    monkeypatch.setattr(palaver.core, "simulation_scenarios", missing)
    monkeypatch.setattr(sys, "argv", ["palaver", "simulate", "list"])
    ensure_complete_core()
    (build, again) = started
    assert Path(build[1]).is_file()
    assert build[2:] == [sys.prefix, "--attached", "--core", "whole"]
    assert again == (sys.executable, [sys.executable, "-m", "palaver", "simulate", "list"])


@pytest.mark.parametrize(
    ("has_consensus", "cluster", "builds"),
    [
        (False, ClusterSettings(enabled=True, host="192.0.2.1"), True),
        (False, ClusterSettings(enabled=True, nats="nats://127.0.0.1:4222"), True),
        (False, ClusterSettings(enabled=True, expected_machines=3), True),
        (False, ClusterSettings(enabled=True), False),
        (False, ClusterSettings(host="192.0.2.1"), False),
        (True, ClusterSettings(enabled=True, host="192.0.2.1"), False),
    ],
)
def test_cli_builds_the_full_core_only_for_a_cluster_that_the_first_core_cannot_join(
    started: list[Any], monkeypatch: pytest.MonkeyPatch, has_consensus: bool, cluster: ClusterSettings, builds: bool
) -> None:
    monkeypatch.setattr(palaver.native, "HAS_CONSENSUS", has_consensus)
    ensure_consensus(cluster)
    assert [command[-1] for command in started[:1]] == ["whole"] * builds


@pytest.mark.parametrize(
    ("cluster", "reason"),
    [
        (ClusterSettings(enabled=True, host="192.0.2.1"), "beyond loopback"),
        (ClusterSettings(enabled=True, nats="nats://127.0.0.1:4222"), "over NATS"),
        (ClusterSettings(enabled=True, expected_machines=3), "with cluster.expected_machines"),
    ],
)
def test_cli_names_the_setting_for_which_it_builds_the_full_core(
    started: list[Any],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    cluster: ClusterSettings,
    reason: str,
) -> None:
    monkeypatch.setattr(palaver.native, "HAS_CONSENSUS", False)
    ensure_consensus(cluster)
    assert f"a cluster {reason} needs" in capsys.readouterr().err
