"""Timeouts and messages of the checks of `palaver doctor`."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from harness.processes.settings import node_settings
from palaver.cli.doctor import checks
from palaver.cli.doctor.certificate_trust import explain_error
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.checks import CHECKS, run_checks
from palaver.cli.doctor.finding import Finding


@pytest.fixture(autouse=True)
def idle(monkeypatch: pytest.MonkeyPatch) -> None:
    async def look(subject: CheckTarget) -> list[Finding]:
        return []

    for name in CHECKS:
        monkeypatch.setitem(CHECKS, name, look)


async def test_doctor_command_finishes_local_checks_although_remote_checks_time_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    given_up = asyncio.Event()

    async def ask(subject: CheckTarget) -> list[Finding]:
        try:
            await asyncio.Event().wait()
        finally:
            given_up.set()
        raise AssertionError("nothing answers")

    async def read(subject: CheckTarget) -> list[Finding]:
        await given_up.wait()
        return [Finding("the disk is full")]

    monkeypatch.setitem(CHECKS, "members", ask)
    monkeypatch.setitem(CHECKS, "state directory", read)
    monkeypatch.setattr(checks, "PROGRESS_SECONDS", 0.01)
    waited: list[Sequence[str]] = []
    found = await run_checks(CheckTarget(node_settings(), tmp_path, timeout=0.1), waited.append)
    unknown = Finding(
        "members: this check has no result, because there was no answer within 0.3 s; use --timeout to wait longer"
    )
    assert found == [Finding("the disk is full"), unknown]
    assert waited[0] == ["state directory", "members"]


async def test_doctor_command_prints_no_waiting_notice_if_its_checks_are_fast(tmp_path: Path) -> None:
    waited: list[Sequence[str]] = []
    assert await run_checks(CheckTarget(node_settings(), tmp_path), waited.append) == []
    assert waited == []


@pytest.mark.parametrize("code", [2, 62, 999])
def test_doctor_command_prints_braces_in_a_certificate_path_literally(code: int) -> None:
    path = "/etc/{site}/cert.pem"
    explanation = explain_error(code, "bad {0}", what=f"the certificate {path}", file=path, host="example.org")
    assert explanation.startswith(f"the certificate {path}: ")
