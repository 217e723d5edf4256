"""Check for a second installation under palaver's former package name, whose removal by pip would delete shared files."""

from __future__ import annotations

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.finding import Finding, warning
from palaver.version import installed_twice


async def check(target: CheckTarget) -> list[Finding]:
    problem = installed_twice()
    return [] if problem is None else [warning(problem)]
