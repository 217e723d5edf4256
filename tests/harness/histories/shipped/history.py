"""Scenario of a history, its entries, and their text for people."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any, Final, Literal, NamedTuple

Language = Literal["typescript", "python"]
REPETITIVE: Final = frozenset({"called", "sent", "returned", "effect", "frame", "dials"})
"""Names of the entries that a trace counts instead of listing them."""


class Scenario(NamedTuple):
    seed: int
    people: Mapping[str, Language]
    nodes: int
    entrance: Literal["urls", "proxy", "workers"]
    """Whether the nodes have URLs of their own, share that of a proxy, or are the workers of one machine."""
    logs_in_by_query: bool
    faults: tuple[str, ...]


class Entry(NamedTuple):
    """Something that a person's program has seen, or that the testbed has done."""

    time: float
    person: str
    name: str
    details: dict[str, Any]


def trace(entries: Sequence[Entry]) -> Iterator[str]:
    """Yield a line for each entry, and one for each run of calls, their effects and frames."""
    for is_repetitive, group in groupby(entries, lambda entry: entry.name in REPETITIVE):
        run = [*group]
        if is_repetitive and len(run) > 3:
            names = [entry.name + " with an error" * ("error" in entry.details) for entry in run]
            counts = ", ".join(f"{names.count(name)} {name}" for name in dict.fromkeys(names))
            yield f"{run[0].time:8.3f}       {counts}, until {run[-1].time:.3f}"
        else:
            for time, person, name, details in run:
                yield f"{time:8.3f} {person:5} {name} " + " ".join(f"{key}={value}" for key, value in details.items())
