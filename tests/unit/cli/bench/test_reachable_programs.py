"""Reachability of the modules in benches/ from the targets of the Makefile."""

import ast
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from benches.targets import BENCHMARKS, ROOT

MODULE_NAME = re.compile(r"\bbenches(?:\.\w+)+")


def module_name(path: Path, root: Path) -> str:
    return ".".join(path.relative_to(root).with_suffix("").parts)


def used_modules(source: str) -> Iterator[str]:
    """Yield the names that a module imports, and those in its strings, which start child processes. Docstrings do not count."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            yield from MODULE_NAME.findall(node.value)


def unreachable_modules(root: Path, programs: Iterable[str]) -> set[str]:
    """Return the modules of benches/ that neither these programs nor the files for pytest use, directly or indirectly."""
    paths = (*root.glob("benches/*.py"), *root.glob("benches/*/*.py"))
    remaining = {module_name(path, root): path for path in paths if path.stem != "__init__"}
    pending = [*programs, *(name for name, path in remaining.items() if path.stem.startswith("test_"))]
    while pending:
        if path := remaining.pop(pending.pop(), None):
            pending += used_modules(path.read_text("utf-8"))
    return set(remaining)


def test_every_benchmark_module_is_reachable_from_a_make_target() -> None:
    """To fix: delete the module, make it a case of another benchmark, or give it a target."""
    makefile = (ROOT / "Makefile").read_text("utf-8")
    commands = [*re.findall(r"-m (benches\S+)", makefile), *(benchmark.command for benchmark in BENCHMARKS.values())]
    assert unreachable_modules(ROOT, MODULE_NAME.findall(" ".join(commands))) == set()


def test_module_is_unreachable_if_only_a_docstring_or_another_unreachable_module_names_it(tmp_path: Path) -> None:
    sources = {
        "program": '"""See benches.orphan."""\nfrom benches import imported',
        "imported": 'COMMAND = ("-m", "benches.child")',
        "child": "",
        "orphan": "import benches.helper",
        "helper": "",
    }
    (tmp_path / "benches").mkdir()
    for name, source in sources.items():
        (tmp_path / f"benches/{name}.py").write_text(source)
    assert unreachable_modules(tmp_path, ["benches.program"]) == {"benches.orphan", "benches.helper"}
