"""Scripted conversation of two shipped clients in the testbed."""

from collections.abc import Mapping
from itertools import count
from typing import Any, Final

from harness.histories.shipped.testbed import Testbed

DELAY_SECONDS: Final = 0.05


class Talk:
    """Room in which Ada makes calls without awaiting them, and Ben watches."""

    def __init__(self, testbed: Testbed, nodes: Mapping[str, str]) -> None:
        """Let people join in the order of `nodes`, which has the node of each."""
        self.testbed, self._numbers = testbed, count(1)
        for person, node in nodes.items():
            testbed.delays[person] = DELAY_SECONDS
            testbed.act(person, "join", testbed.url_of(node), testbed.cluster.token(person), person)
            self.wait(1.0)
        testbed.entries.clear()
        self.began = testbed.now

    def call(self, *actions: tuple[Any, ...]) -> list[int]:
        numbers = [next(self._numbers) for _ in actions]
        for number, (action, *arguments) in zip(numbers, actions, strict=True):
            self.testbed.act("ada", action, number, *arguments)
        return numbers

    def wait(self, seconds: float) -> None:
        self.testbed.clock.run(seconds)

    def seen(self, person: str, name: str) -> list[dict[str, Any]]:
        return [entry.details for entry in self.testbed.entries if (entry.person, entry.name) == (person, name)]

    @property
    def effects(self) -> list[int]:
        return [effect["call"] for effect in self.seen("ben", "effect")]

    @property
    def errors(self) -> dict[int, str]:
        return {result["call"]: result["error"] for result in self.seen("ada", "returned") if "error" in result}
