"""Conversation with the voice agent of agent.py, from the caller's side."""

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

from harness.clients.operator import ask
from harness.livekit.agent_tones import BACK, REPLIES
from harness.livekit.client import LiveKitClient, process_client
from harness.processes.process import NodeProcess
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

AGENT_TIMEOUT_SECONDS = 3 * TIMEOUT_SECONDS
"""Timeout of each step, in seconds. The SDK takes a minute to start on a busy machine."""
BUSY_MACHINE = (
    *("--set", "agents.silent_seconds=4", "--set", "agents.connect_seconds=120", "--set", "agents.max_attempts=100"),
    *("--set", "agents.backoff_seconds=0", "--set", "rooms.grace_ms=120000"),
)
"""Flags for a node whose agents are slow, and are lost many times in one call."""
PATIENCE_SECONDS = 6
"""Silence after which the caller assumes that the agent has missed her word, in seconds."""
PAUSE_SECONDS = 0.5
"""Silence after which the caller assumes that the agent has finished its sentence, in seconds."""


class Call:
    """Call of one participant, alone with an agent."""

    def __init__(self, caller: LiveKitClient) -> None:
        self.caller = caller
        self._history: list[str] = []
        self._unheard: set[str] = set()
        """Words of the history whose tones the caller has not heard since her last new word."""
        self._state: dict[str, Any] = {}

    async def until(self, condition: Callable[[dict[str, Any]], object], what: str) -> dict[str, Any]:
        """Wait until a condition holds for the caller's state, and return the state."""

        async def holds() -> object:
            self._state = await self.caller.run("state")
            return condition(self._state)

        await wait_until(holds, lambda: f"{what}: {self._state}", AGENT_TIMEOUT_SECONDS)
        return self._state

    async def agent_process(self, after: int = 0) -> int:
        """Return the id of the agent's process, once the agent has a track. Wait for a successor if `after` is a process."""

        def is_ready(state: dict[str, Any]) -> bool:
            pids = _pids(state)
            return bool(pids) and (not after or after in pids[:-1]) and _agent(state)["tracks"]

        return _pids(await self.until(is_ready, f"has an agent after {after}"))[-1]

    async def wait_for_successor(self, process: int) -> int:
        """Return the id of the process that has replaced another one, after giving the new agent time to announce itself."""
        successor = await self.agent_process(after=process)
        await self.hears_unprompted(BACK)
        return successor

    async def agent_sid(self) -> str:
        return _agent(await self.until(_agent, "has an agent"))["sid"]

    async def hears_unprompted(self, words: str) -> bool:
        """Return whether a new agent says these words before the caller loses patience."""
        await self.agent_process()
        ready_at = time.monotonic()

        def is_decided(state: dict[str, Any]) -> bool:
            return words in state["heard"] or min(state["quietSeconds"], time.monotonic() - ready_at) > PATIENCE_SECONDS

        return words in (await self.until(is_decided, "answered"))["heard"]

    async def converse(self, word: str) -> None:
        """Say a word, and wait until the caller hears the whole conversation and the agent's reply to the word.

        Like a person, the caller repeats a word that gets no full answer, because audio is lost while anybody reconnects.
        A repetition cannot bring back an earlier turn that the agent has lost.
        """
        self._history = [*dict.fromkeys([*self._history, word, REPLIES[word]])]
        self._unheard = set(self._history)
        answers = []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(AGENT_TIMEOUT_SECONDS):
                await self.until(lambda state: state["quietSeconds"] > PAUSE_SECONDS, "may speak")
                while True:
                    await self.caller.run("utter", word)
                    # Growing pauses keep the caller from interrupting each answer of an agent that lags behind.
                    if self._is_answered(state := await self._wait_for_answer(PATIENCE_SECONDS * (len(answers) + 1))):
                        return
                    answers.append((state["heard"], state["transcript"]))
        raise AssertionError(f"the caller has not heard {self._history}, but {answers}. Last state: {self._state}")

    async def _wait_for_answer(self, patience: float) -> dict[str, Any]:
        return await self.until(lambda state: self._is_answered(state) or state["quietSeconds"] > patience, "answered")

    def _is_answered(self, state: dict[str, Any]) -> bool:
        # A busy machine drops single tones, so repeated answers add up. The transcript shows the order within one answer.
        self._unheard -= set(state["heard"].split())
        # Transcript and state pass the room's owner, which thus knows the answer before a test causes the next failure.
        if self._unheard or " ".join(self._history) not in state["transcript"]:
            return False
        is_listening = _agent(state).get("attributes", {}).get("lk.agent.state") == "listening"
        return self._history[-2] == "story" or (is_listening and state["quietSeconds"] > PAUSE_SECONDS)


def _agent(state: dict[str, Any]) -> dict[str, Any]:
    return next((one for one in state["participants"].values() if "pids" in one["attributes"]), {})


def _pids(state: dict[str, Any]) -> list[int]:
    return json.loads(agent["attributes"]["pids"]) if (agent := _agent(state)) else []


def count_workers(node: NodeProcess, agent: str) -> int:
    """Return the number of workers that have registered for an agent name."""
    return ask(node.http, f"/v1/rooms/agents:{agent}").json.get("participants", 0)


@contextlib.asynccontextmanager
async def voice_call(url: str, token: str, early_word: str = "") -> AsyncIterator[Call]:
    """Join a room as a caller with a microphone. `early_word` is a word that she has spoken before she was connected."""
    async with process_client([sys.executable, "-m", "harness.livekit.agent_caller"], False) as caller:
        await caller.join(url, token)
        await caller.run("open_microphone", early_word)
        yield Call(caller)
