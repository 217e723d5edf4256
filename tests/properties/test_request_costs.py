"""The cost of a request grows at most linearly with the items that it processes, and is charged to the rate limit.

The requests are listed in `harness.inputs.crowd`. A new method, or a new list in its params, fails until it is added there.
"""

from collections.abc import Iterator
from typing import Any

import pytest
from msgspec import inspect

from harness.inputs.crowd import CrowdedRoom
from harness.suite.suites import slow
from palaver.protocol.methods.table import METHODS

pytestmark = pytest.mark.untimed

FEW, MANY = 8, 80
SMALL = 1000
"""Steps of a small request, or a little more: what grows by less may be had for nothing."""
STEPS_PER_REQUEST = 12_000
"""What a request may take at most for each that it counts as: twenty things of 600 steps, as a consumer that is closed."""
REQUESTS = list(CrowdedRoom(1).requests())


@pytest.mark.parametrize("request_", [*REQUESTS[:4], *slow(*REQUESTS[4:])])
def test_request_cost_grows_at_most_linearly_and_is_charged_to_the_rate_limit(request_: str) -> None:
    few, paid_for_few = CrowdedRoom(FEW).measure_request(request_)
    many, paid_for_many = CrowdedRoom(MANY).measure_request(request_)
    assert many <= 10 * few, "it grows faster than what it goes through"
    assert many - few <= SMALL + STEPS_PER_REQUEST * (paid_for_many - paid_for_few), "it is not charged"


def test_request_cost_test_cases_cover_every_rpc_method_and_every_list_at_its_maximum_length() -> None:
    crowd = CrowdedRoom(1)
    crowd.people *= MANY
    crowd.size = MANY
    tried: dict[str, list[Any]] = {}
    for request, params in crowd.requests().items():
        tried.setdefault(request.split()[0], []).append(params)
    assert tried.keys() == METHODS.keys()
    for method, requests in tried.items():
        for path, most in lists_of(inspect.type_info(METHODS[method].params)):
            longest = max(len(given) for each in requests for given in at(each, path))
            assert longest == min(most, MANY), f"{method}: {'.'.join(path)} has up to {most}"


def lists_of(kind: inspect.Type, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], int]]:
    """Where there are lists in what is decoded, and how long they may be."""
    match kind:
        case inspect.Metadata(type=inner):
            yield from lists_of(inner, path)
        case inspect.UnionType(types=types):
            for each in types:
                yield from lists_of(each, path)
        case inspect.StructType(fields=fields):
            for each in fields:
                yield from lists_of(each.type, (*path, each.encode_name))
        case inspect.ListType(item_type=item, max_length=most):
            yield path, MANY if most is None else most
            yield from lists_of(item, path)


def at(value: Any, path: tuple[str, ...]) -> Iterator[list[Any]]:
    """The lists there, or an empty one."""
    if path and isinstance(value, list):
        for each in value:
            yield from at(each, path)
    elif path:
        yield from at(value.get(path[0], []) if isinstance(value, dict) else [], path[1:])
    else:
        yield value if isinstance(value, list) else []
