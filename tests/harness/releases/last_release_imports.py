"""Pytest plugin that lets the last release's tests and harness import internal names which have moved or gone since.

A name that has moved comes from its current module. One that is gone becomes a placeholder, so that a file's black-box tests
can still be imported. Public names, and the imports of the manual's programs, get no such help.
"""

import builtins
import json
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

PLAN = json.loads(Path(__file__).with_name("plan.json").read_text())
TESTS = str(Path.cwd() / "tests")
DEFINITION = re.compile(r"^(?:(?:async def|def|class|type) (\w+)|(\w+)(?::| =))", re.MULTILINE)
_import = builtins.__import__


@cache
def _homes() -> Mapping[str, list[str]]:
    """Return the modules and packages that define each name of a class, function, constant or module."""
    package, homes = Path(PLAN["package"]), defaultdict(list)
    for file in sorted(package.rglob("*.py")):
        module = ".".join(file.relative_to(package.parent).with_suffix("").parts).removesuffix(".__init__")
        parent, _, stem = module.rpartition(".")
        homes[stem].append(parent)
        for definition in DEFINITION.finditer(file.read_text("utf-8")):
            homes[definition[1] or definition[2]].append(module)
    return homes


def _attribute(module: str, name: str) -> Any:
    return getattr(_import(module, fromlist=[name]), name)


def _find(module: str, name: str) -> Any:
    """Return what `from module import name` gave in the last release. Of several homes, the most similar path counts."""
    try:
        return _attribute(module, name)
    except ImportError, AttributeError:
        if f"{module}.{name}" in PLAN["public"]:
            raise
    if homes := _homes().get(name):
        return _attribute(max(homes, key=lambda home: len({*home.split(".")} & {*module.split(".")})), name)
    return MagicMock()


def _import_or_find(
    name: str, globals: Any = None, locals: Any = None, fromlist: Sequence[str] | None = (), level: int = 0
) -> Any:
    if fromlist and name.partition(".")[0] == "palaver" and (globals or {}).get("__file__", "").startswith(TESTS):
        return SimpleNamespace({attribute: _find(name, attribute) for attribute in fromlist})
    return _import(name, globals, locals, fromlist, level)


builtins.__import__ = _import_or_find
