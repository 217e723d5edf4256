"""Execution of the `palaver` command, to its end or beside a test. `harness.processes.process` starts nodes."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from harness.processes.forked_nodes import fork_node
from harness.suite.waiting import TIMEOUT_SECONDS


def clean_environ(**more: str) -> dict[str, str]:
    """Return the environment of this process without PALAVER_ variables and the tests' fixed hash seed, plus `more`."""
    withheld = ("PALAVER_", "PYTHONHASHSEED")
    return {name: value for name, value in os.environ.items() if not name.startswith(withheld)} | more


def palaver(*arguments: str, code: int = 0, python: Path | str = sys.executable) -> str:
    """Run the command and return its stdout. If `code` is not 0, expect that exit code, and return stderr, too."""
    done = run(*arguments, python=python)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout if code == 0 else done.stdout + done.stderr


def palaver_in_process(*arguments: str, code: int = 0) -> str:
    """Run the command in this process, which saves the start of Python. Return the output and the error.

    Use this function to prepare or inspect a test. Tests of a command itself use `palaver`.
    """
    # Fork servers and benchmarks import this module, and need none of these.
    from typer.testing import CliRunner

    from palaver.cli.app import build_app
    from palaver.errors import PalaverError

    result = CliRunner().invoke(build_app(), arguments)
    assert result.exit_code == code, (result.output, result.exception)
    return result.stdout + (str(result.exception) if isinstance(result.exception, PalaverError) else "")


def run(*arguments: str, python: Path | str = sys.executable, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run the command and return its result. `variables` are added to the environment."""
    command, environment = [str(python), "-m", "palaver.cli", *arguments], clean_environ(**variables)
    if forked := fork_node(command, environment):
        stdout, stderr = forked.communicate(2 * TIMEOUT_SECONDS)
        return subprocess.CompletedProcess(command, forked.wait(), stdout, stderr)
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=2 * TIMEOUT_SECONDS)


async def start_palaver(*arguments: str) -> asyncio.subprocess.Process:
    """Start the command beside a node that runs in the event loop of the test."""
    command, pipe = (sys.executable, "-m", "palaver.cli", *arguments), asyncio.subprocess.PIPE
    return await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe, env=clean_environ())
