"""Rule that selects a release's tests of public behaviour from their source code.

A test is a black-box test unless it uses an internal name of Palaver, a private attribute, a patch, or a tool of the repository.
The functions, fixtures and constants of the test's file count as part of the test that names them.
"""

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

PRODUCT_FOLDERS = ("tests/integration/", "tests/browser/")
"""Folders whose tests run the product."""
EXAMPLE_FOLDERS = ("tests/unit/", "tests/compat/")
"""Folders whose files count only if they run programs of the manual."""
RUNS_EXAMPLES = re.compile(r'harness\.programs\.manual|"examples/')
PUBLIC_EQUIVALENTS = {"mint", "TestPicture", "TestTone", "Authority", "read_invitation"}
"""Names that tests import from internal modules, although a public package has the same function."""
NAMED_TUPLE_METHODS = ("_replace", "_asdict")
REPOSITORY_TOOLS = re.compile(
    r"(benches|tools|harness\.\w+\.(earlier_release|first_run|last_release|nodes|program_import|wheels))\b"
)
"""Modules that build or measure a source tree, or assemble simulated nodes from internal classes."""


def public_names(tree: Path) -> set[str]:
    """Return the dotted names of the packages that a release promises to keep, and of their members."""
    table = re.findall(r"^\| `(palaver\.\w+)` \| (.*) \|$", (tree / "docs/building-on.md").read_text("utf-8"), re.M)
    members = {f"{package}.{name}" for package, names in table for name in re.findall(r"\w+", names)}
    return members | {package for package, _ in table}


def product_test_files(tree: Path) -> Iterator[str]:
    """Yield the paths of the test files that run the product or its examples, relative to the tree."""
    for file in sorted(tree.glob("tests/**/test_*.py")):
        path = file.relative_to(tree).as_posix()
        runs_examples = path.startswith(EXAMPLE_FOLDERS) and RUNS_EXAMPLES.search(file.read_text("utf-8"))
        if path.startswith(PRODUCT_FOLDERS) or runs_examples:
            yield path


class SourceFile:
    """Source code of a test file. `public` is the result of `public_names`."""

    def __init__(self, source: str, public: set[str]) -> None:
        self._module = ast.parse(source)
        self._public = public
        self._imports = dict(_imports(self._module))

    def internal_imports(self) -> list[str]:
        """Return the dotted names that the file imports from Palaver, and that a later release may drop."""
        return [name for name in self._imports.values() if self._is_internal(name)]

    def black_box_tests(self) -> list[str]:
        definitions = {name: statement for statement in self._module.body for name in _defined_names(statement)}
        automatic = [name for name, statement in definitions.items() if _is_autouse_fixture(statement)]
        tests = [name for name in definitions if name.startswith("test_")]
        return [test for test in tests if not any(map(self._is_white_box, _used_code([test, *automatic], definitions)))]

    def _is_internal(self, name: str) -> bool:
        is_public = name in self._public or name.rpartition(".")[2] in PUBLIC_EQUIVALENTS
        return name.startswith("palaver.") and not is_public

    def _is_white_box(self, node: ast.AST) -> bool:
        match node:
            case ast.Name(id=name) if name in self._imports:
                return self._is_internal(self._imports[name]) or bool(REPOSITORY_TOOLS.match(self._imports[name]))
            case ast.Constant(value=str(text)):
                return text.startswith("benches.")  # a module that the test runs
            case ast.Attribute(value=ast.Name(id="self")):
                return False
            case ast.Attribute(attr=name):
                is_private = name.startswith("_") and not name.endswith("__") and name not in NAMED_TUPLE_METHODS
                return is_private or name == "setattr"
        return False


def _imports(module: ast.Module) -> Iterator[tuple[str, str]]:
    """Yield the local name and the dotted name of each import."""
    for node in ast.walk(module):
        if isinstance(node, ast.ImportFrom):
            yield from ((alias.asname or alias.name, f"{node.module}.{alias.name}") for alias in node.names)
        elif isinstance(node, ast.Import):
            yield from ((alias.asname or alias.name.partition(".")[0], alias.name) for alias in node.names)


def _defined_names(statement: ast.stmt) -> list[str]:
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return [statement.name]
    return [node.id for node in ast.walk(statement) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)]


def _is_autouse_fixture(statement: ast.stmt) -> bool:
    return any("autouse=True" in ast.unparse(decorator) for decorator in getattr(statement, "decorator_list", ()))


def _walk_without_annotations(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    annotation = getattr(node, "annotation", None) or getattr(node, "returns", None)
    for child in ast.iter_child_nodes(node):
        if child is not annotation:
            yield from _walk_without_annotations(child)


def _used_code(names: list[str], definitions: Mapping[str, ast.stmt]) -> Iterator[ast.AST]:
    """Yield the syntax nodes of these definitions, and of all definitions that they name. An argument may name a fixture."""
    pending, seen = set(names), set()
    while pending:
        seen.add(name := pending.pop())
        for node in _walk_without_annotations(definitions[name]):
            yield node
            used = node.id if isinstance(node, ast.Name) else node.arg if isinstance(node, ast.arg) else None
            if used in definitions and used not in seen:
                pending.add(used)
