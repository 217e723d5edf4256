"""Rebuild of a partial native core for commands that need all of it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import palaver.core
from palaver.cli.native_build import ensure_complete_core
from palaver.core import CoreError


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """What was run, and what became of the process; nothing is."""
    seen: list[Any] = []

    def run(command: list[Any], **_: Any) -> subprocess.CompletedProcess[str]:
        seen.append(command)
        return subprocess.CompletedProcess(command, 0)

    monkeypatch.setattr(subprocess, "run", run)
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
    assert build[2:] == [sys.prefix, "--core", "whole"]
    assert again == (sys.executable, [sys.executable, "-m", "palaver", "simulate", "list"])
