"""Code that README.md and docs/ show. Tests run it as printed. `make docs` copies whole programs there from examples/."""

import asyncio
import os
import re
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Literal

from harness.programs.npm import node_command
from harness.suite.waiting import TIMEOUT_SECONDS

ROOT = Path(__file__).parents[3]
GATEWAY = "ws://127.0.0.1:7880/v1"
"""Address of the node in the manual's programs."""


def code_blocks(page: str, language: str, section: str = "") -> list[str]:
    """Return the code blocks in one language, of a whole page or of the section with this heading."""
    text = (ROOT / page).read_text("utf-8")
    if section:
        (text,) = re.findall(rf"^##+ {re.escape(section)}\n(.*?)(?=^## |\Z)", text, re.DOTALL | re.MULTILINE)
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)


@asynccontextmanager
async def run_example(
    program: str,
    *arguments: str,
    folder: Path,
    language: Literal["python", "js"] = "python",
    places: Mapping[str, str] | None = None,
) -> AsyncIterator[Process]:
    """Run a program of the manual in `folder`, and kill it at the end if it still runs.

    `places` maps addresses in the program to those that are free here.
    """
    for shown, free in (places or {}).items():
        assert shown in program
        program = program.replace(shown, free)
    path = folder / f"program-{len([*folder.glob('program-*')])}.{'py' if language == 'python' else 'mjs'}"
    path.write_text(program, "utf-8")
    command = (sys.executable, "-u") if language == "python" else node_command()
    process = await asyncio.create_subprocess_exec(
        *(*command, path.name, *arguments),
        **dict.fromkeys(("stdin", "stdout", "stderr"), PIPE),
        cwd=folder,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
            await process.communicate()


async def wait_for_line(text: str, process: Process) -> str:
    """Return the next line of a program's output that contains `text`."""
    assert process.stdout is not None and process.stderr is not None
    async with asyncio.timeout(TIMEOUT_SECONDS):
        async for line in process.stdout:
            if text in line.decode():
                return line.decode()
        raise AssertionError(f"the program ended without {text!r}: {(await process.stderr.read()).decode()}")
