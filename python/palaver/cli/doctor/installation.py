"""Check for a second installation under palaver's former package name, whose removal by pip would delete shared files."""

from palaver.base.version import installed_twice
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning


async def check(target: CheckTarget) -> list[Finding]:
    problem = installed_twice()
    return [] if problem is None else [warning(problem)]
