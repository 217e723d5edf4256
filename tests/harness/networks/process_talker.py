"""Talker for the link tests that runs `link_talker.py` as a separate process."""

import asyncio
import json
import subprocess
import sys

from harness.networks import link_talker
from palaver.cluster.links.port import NodeIncarnation


class SenderScript:
    def __init__(self, process: subprocess.Popen[bytes], member: NodeIncarnation) -> None:
        self.member = member
        self._process = process
        self._taken = asyncio.create_task(asyncio.to_thread(lambda: process.communicate()[0]))

    @classmethod
    async def start(cls, where: str) -> SenderScript:
        """Start the process. `where` is the argument of link_talker.py."""
        process = subprocess.Popen([sys.executable, "-P", link_talker.__file__, where], stdout=subprocess.PIPE)
        assert process.stdout is not None
        who = json.loads(await asyncio.to_thread(process.stdout.readline))
        return cls(process, NodeIncarnation(**who))

    async def kill(self) -> int:
        self._process.kill()
        taken = await self._taken
        return int.from_bytes(taken[-8:], "big")
