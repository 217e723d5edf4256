"""Time of every public call of the core: at a usual size, at a larger one, and after many members have left.

    python -m benches.gossip.public_calls              # needs only the package palaver-core
    python -m benches.gossip.public_calls --match merge

A figure is the best of several rounds by the wall clock, so it includes waits for other threads and members. A call takes
turns with its plain Python. `make bench-core` writes the comparisons into the manual.
"""

import argparse
import ast
import asyncio
import dataclasses
import inspect
import io
import re
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import redirect_stdout
from time import perf_counter
from typing import Final, NamedTuple, is_protocol, is_typeddict

import palaver_core as core
from benches.common.ratio import format_ratio
from benches.gossip.call_scenes import CLASSES, COMMON, SCENES, Call, Scene, Size, Variables

ROUNDS: Final = 9
ROUND_SECONDS: Final = 0.002
"""Intended duration of a round. Some of these short rounds escape the interruptions of a busy machine."""
SETUP_SECONDS: Final = 0.02
"""Intended limit for a round with the making of its inputs."""
MAX_INPUTS: Final = 2_000
"""Maximum number of inputs in a round. That many small messages fit into the buffers of a member."""
OPERATORS: Final = ("__len__", "__contains__", "__getitem__", "__iter__", "__anext__", "__next__")
BUILTINS: Final = {"len": "__len__", "list": "__iter__", "anext": "__anext__", "next": "__next__"}
"""Method that each built-in function calls."""
RESULTS: Final = ("Merged", "Opened", "State", "SharedMap", "MapChanges", "Subscription", "MemoryTransport", "UdpTransport",
                  "NodeMembership", "NodeMetrics")  # fmt: skip
"""Classes that programs do not construct."""
UNTIMED: Final = {
    "simulate",
    "simulation_scenarios",
    "NodeMembership.expire",
    "MapChanges.__iter__",
    "Subscription.__iter__",
}
"""Functions that only palaver-rtc has, a method that always raises, and two that return their object."""
ROUND_SOURCE: Final = """
async def run(n):
    {scene.before}
    {call.before}
    prepared = perf_counter()
    inputs = list({call.inputs})
    began = perf_counter()
    for x in inputs:
        {statement}
    return (perf_counter() - began) / len(inputs), (began - prepared) / len(inputs)
"""


class Result(NamedTuple):
    scene: Scene
    call: Call
    seconds: list[float]
    """Time of the call at each size of its scene."""
    plain_seconds: list[float]
    """Time of the equivalent plain Python at each size, if the call has an equivalent."""


def public_classes() -> dict[str, type]:
    """Return the classes with behaviour, among them the two that only attributes of a node return."""
    node = core.ProductionNode()
    exported = [getattr(core, name) for name in core.__all__]
    classes = [*filter(inspect.isclass, exported), type(node.membership), type(node.metrics)]
    is_data = (dataclasses.is_dataclass, is_typeddict, is_protocol, lambda kind: issubclass(kind, BaseException))
    return {kind.__name__: kind for kind in classes if not any(check(kind) for check in is_data)}


def public_members(kind: type, exported: dict[str, type]) -> dict[str, object]:
    """Return the methods and properties of a class, without those of the standard library and of exported base classes."""
    bases = [
        base for base in kind.__mro__[1:] if base.__module__.startswith("palaver") and base not in exported.values()
    ]
    members = {name: member for base in (*bases, kind) for name, member in vars(base).items()}
    inherited = dir(dict) if issubclass(kind, dict) else ()
    return {
        name: member
        for name, member in members.items()
        if (name in OPERATORS or not name.startswith("_")) and (name not in inherited or name == "update")
    }


def property_calls(variables: Variables) -> Iterator[Call]:
    classes = public_classes()
    for variable in filter(CLASSES.__contains__, variables):
        for name, member in sorted(public_members(classes[CLASSES[variable]], classes).items()):
            if inspect.isdatadescriptor(member):
                yield Call(f"{variable}.{name}")


def calls_in(statement: str) -> Iterator[str]:
    """Yield the names of the functions, constructors and methods that a statement uses, such as "MembershipTable.get"."""
    for node in ast.walk(ast.parse(statement)):
        match node:
            case ast.Call(ast.Name(function), [ast.Name(owner)]) if function in BUILTINS:
                yield f"{CLASSES.get(owner)}.{BUILTINS[function]}"
            case ast.Call(ast.Name(function)):
                yield function
            case ast.Attribute(ast.Name(owner), name):
                yield f"{CLASSES.get(owner, owner)}.{name}"
            case ast.Subscript(ast.Name(owner)):
                yield f"{CLASSES.get(owner)}.__getitem__"
            case ast.Compare(_, [ast.In()], [ast.Name(owner)]):
                yield f"{CLASSES.get(owner)}.__contains__"


def listed_calls(scene: Scene) -> list[Call]:
    return [Call(call) if isinstance(call, str) else call for call in scene.calls]


def calls_without_row() -> list[str]:
    """Return the public functions, constructors, methods and properties that the benchmark does not time."""
    classes = public_classes()
    public = {name for name in core.__all__ if inspect.isroutine(getattr(core, name))} | (classes.keys() - RESULTS)
    for owner, kind in classes.items():
        for name, member in public_members(kind, classes).items():
            if not (inspect.isdatadescriptor(member) and owner in CLASSES.values()):  # `property_calls` has these
                public.add(f"{owner}.{name}")
    timed = {name for scene in SCENES for call in listed_calls(scene) for name in calls_in(call.statement)}
    return sorted(public - timed - UNTIMED)


async def time_call(scene: Scene, call: Call, variables: Variables, rounds: int) -> list[float]:
    """Return the seconds of a call, followed by those of its plain Python. The statements are inlined, as in `timeit`."""
    sides: list[Callable[[int], Awaitable[tuple[float, float]]]] = []
    for statement in filter(None, (call.statement, call.plain)):
        namespace = COMMON | variables | {"perf_counter": perf_counter}
        exec(ROUND_SOURCE.format(scene=scene, call=call, statement=statement), namespace)
        sides.append(namespace["run"])
    amount = 1
    for _ in range(2 if rounds > 1 else 0):  # a first call is slower than the others
        seconds, setup = await sides[-1](amount)
        amount = max(1, int(min(ROUND_SECONDS / seconds, SETUP_SECONDS / (seconds + setup), MAX_INPUTS)))
        if len(sides) > 1:  # an earlier release can be far slower than its plain Python
            amount = max(1, min(amount, int(SETUP_SECONDS / (await sides[0](1))[0])))
    taken = [[(await side(amount))[0] for side in sides] for _ in range(rounds)]
    return [min(seconds) for seconds in zip(*taken, strict=True)]


async def measure(is_wanted: Callable[[Call], object], *, is_quick: bool) -> list[Result]:
    """Time the wanted calls. A quick run has one small size, and one round."""
    results: list[Result] = []
    for scene in SCENES:
        by_call: dict[Call, Result] = {}
        if not any(map(is_wanted, listed_calls(scene))):
            continue
        for size in [Size(min(scene.sizes[0].living, 100))] if is_quick else scene.sizes:
            async with scene.build(size) as variables:
                for call in (*property_calls(variables), *listed_calls(scene)):
                    is_repeated = call in (result.call for result in results if not result.call.label)
                    if is_wanted(call) and not is_repeated:
                        with redirect_stdout(io.StringIO()):  # some calls print
                            ours, *plain = await time_call(scene, call, variables, 1 if is_quick else ROUNDS)
                        result = by_call.setdefault(call, Result(scene, call, [], []))
                        result.seconds.append(ours)
                        result.plain_seconds.extend(plain)
        results += by_call.values()
    return results


def format_seconds(seconds: float) -> str:
    unit, scale = next(
        pair for pair in (("ms", 1e-3), ("µs", 1e-6), ("ns", 1e-9)) if seconds >= pair[1] or pair[0] == "ns"
    )
    return f"{float(f'{seconds / scale:.3g}'):g} {unit}"


def describe_size(scene: Scene, size: Size) -> str:
    return f"{size.living:,} {scene.name}" + (f", {size.departed:,} have left" if size.departed else "")


def format_results(results: list[Result]) -> Iterator[str]:
    """Yield the lines of a table for each group of sizes. The ratio to plain Python follows a time in brackets."""
    head = None
    for scene, call, seconds, plain_seconds in results:
        if head != (head := [describe_size(scene, size) for size in scene.sizes[: len(seconds)]]):
            yield f"\n| call | {' | '.join(head)} |\n|{'---|' * (len(head) + 1)}"
        cells = [format_seconds(ours) for ours in seconds]
        for at, plain in enumerate(plain_seconds):
            cells[at] += f" ({format_ratio(seconds[at] / plain)})"
        yield f"| {call.label or f'`{call.statement}`'} | {' | '.join(cells)} |"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--match", default="", metavar="REGEX", help="time only the statements that match")
    parser.add_argument("--quick", action="store_true", help="check that everything runs, with almost no measurements")
    chosen = parser.parse_args()
    results = asyncio.run(measure(lambda call: re.search(chosen.match, call.statement), is_quick=chosen.quick))
    print(*format_results(results), sep="\n")
    if missing := calls_without_row():
        print(f"These public calls have no row in call_scenes.py: {', '.join(missing)}", file=sys.stderr)
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main())
