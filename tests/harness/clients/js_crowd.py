"""Many clients of the TypeScript package in one process, with their default timers."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import NamedTuple

from harness.programs.npm import CLIENT, node_command
from harness.suite.waiting import TIMEOUT_SECONDS


class Seat(NamedTuple):
    peer: str
    identity: str
    resumes: int


class JsCrowd:
    def __init__(self, process: asyncio.subprocess.Process, joins: Sequence[Mapping[str, str]]) -> None:
        self._process, self._joins = process, joins

    async def seats(self) -> list[Seat]:
        """Wait until all clients have joined or returned, and return their seats."""
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(json.dumps(self._joins).encode() + b"\n")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return [Seat(*row) for row in json.loads(await self._process.stdout.readline())]


def lost_seats(before: Sequence[Seat], after: Sequence[Seat]) -> int:
    """Return the number of clients that have not resumed their session."""
    return sum(old[:2] != new[:2] or old.resumes == new.resumes for old, new in zip(before, after, strict=True))


@asynccontextmanager
async def js_crowd(joins: Sequence[Mapping[str, str]], package: Path = CLIENT) -> AsyncIterator[JsCrowd]:
    """Run a client for each mapping of `url`, `room` and `token`. They join at the first call of `seats`."""
    command = (*node_command(), Path(__file__).with_suffix(".mjs"), package / "dist/index.js")
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, limit=1 << 20)
    try:
        yield JsCrowd(process, joins)
    finally:
        process.kill()
        await process.wait()
