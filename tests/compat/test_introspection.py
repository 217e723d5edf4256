"""Tools such as `help` and `unittest.mock.create_autospec` can read the public API, whose annotations name lazy imports."""

import inspect
import pydoc
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from compat.surface import NODE_PACKAGES, PACKAGES, exported


def callables_of(value: Any) -> Iterator[Any]:
    """Yield a function, or a class with its public methods and the getters of its properties."""
    yield value
    if inspect.isclass(value):
        for name, member in inspect.getmembers_static(value):
            if not name.startswith("_") or (name.endswith("__") and name != "__class__"):
                yield member.fget if isinstance(member, property) else getattr(value, name, None)


@pytest.mark.parametrize("package", [*PACKAGES, *NODE_PACKAGES])
def test_public_classes_and_functions_have_a_signature_and_help(package: str) -> None:
    failures = set()
    for value in filter(callable, exported(package).values()):
        assert pydoc.render_doc(value)
        for function in filter(callable, callables_of(value)):
            try:
                with suppress(ValueError):  # some built-in callables have no signature
                    inspect.signature(function)
            except (NameError, TypeError) as error:  # native classes are generic only for mypy
                failures.add(f"{function.__module__}: {error}")
    assert sorted(failures) == [], "import the name, or add `from __future__ import annotations`"
