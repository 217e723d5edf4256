"""Inputs of the release check's cases: the files of a commit whose change makes a stored result outdated.

Every file is an input of every case, unless `NARROW_INPUTS` has a row for the file. A result is stored with a digest of its
inputs, so it also counts after a rebase, and in a clone that lacks its commit.
"""

from __future__ import annotations

import ast
import hashlib
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

RESULTS_FILE: Final = "tests/release-results.jsonl"
"""Path of the stored results, which are an input of no case."""


class NarrowInput(NamedTuple):
    """Kind of file that is an input only of the cases whose code imports the file or has its name in a string.

    The code of a case is its test file or program, the conftest.py files above, and all Python files that those import or name.
    """

    paths: str
    """Regular expression for the whole path of such a file."""
    any_file: str
    """Regular expression for a string or an import with which code may reach any such file. All of them are then inputs."""
    searched: str
    """Regular expression for the path of the code in which `any_file` counts."""


TEST_FILES: Final = r"tests/(?!harness/)(.*/)?test_\w+\.py"
DOCS: Final = NarrowInput(
    paths=r"docs/.*|[^/]*\.md", any_file=r"\bdocs\b|\.md\b|\bbenches\b", searched=r"(?!benches/).*"
)
"""The manual. A benchmark opens the pages of its tables only with --write, which its tests use and its step does not."""
NARROW_INPUTS: Final = (
    DOCS,
    NarrowInput(paths=TEST_FILES, any_file=r"^pytest$|^tests$|\btest_\*", searched=TEST_FILES),
    NarrowInput(paths=r"benches/.*", any_file=r"\bbenches\b|\bmake bench", searched=r".*"),
    NarrowInput(
        paths=r"tests/compat/last_release_exceptions\.toml", any_file=r"last_release_exceptions", searched=r".*"
    ),
)
LINK_CHECKS: Final = tuple(f"tests/test_{name}.py" for name in ("architecture", "docs", "readme", "site"))
"""Tests that look for the files which the manual names. Every file is an input of these tests."""
CODE_FOLDERS: Final = ("tests/", "benches/", "tools/", "docs/")
"""Folders whose Python files may read narrow inputs. The product reads none."""
FILE_NAME: Final = re.compile(r"(?:[\w.-]+/)*(\w[\w-]*\.(?:py|md))\b")
MODULE_NAME: Final = re.compile(r"\w+(?:\.\w+)+")


class References(NamedTuple):
    """Files that one Python file uses directly."""

    files: set[str]
    kinds: set[NarrowInput]
    """Kinds of which the code may read any file."""


def git(root: Path, *arguments: str, stdin: bytes = b"") -> bytes:
    command = ("git", "--no-optional-locks", *arguments)
    return subprocess.run(command, cwd=root, input=stdin, stdout=subprocess.PIPE, check=True).stdout


def changed_files(root: Path, commit: str) -> list[str]:
    """Return the files in which the working tree differs from a commit, including untracked files that git does not ignore."""
    status = git(root, "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=all")
    lines = [line for line in status.decode().splitlines() if not line.endswith(f" {RESULTS_FILE}")]
    if f"# branch.oid {commit}" in lines and all(line.startswith("#") for line in lines):
        return []  # the usual answer, which is needed after each of thousands of tests, takes only one process
    changed = git(root, "diff", "--name-only", "--no-renames", commit, "--").decode().splitlines()
    return sorted({*changed, *(line[2:] for line in lines if line.startswith("?"))} - {RESULTS_FILE})


def imported_modules(tree: ast.AST, path: str) -> Iterator[str]:
    """Yield the dotted names that the file at `path` imports. Some are attributes instead of modules."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            package = path.split("/")[: -node.level] if node.level else []
            yield from (".".join(filter(None, (*package, node.module, alias.name))) for alias in node.names)


def strings(tree: ast.AST) -> list[str]:
    """Return the string literals of a file, without its docstrings."""
    nodes = list(ast.walk(tree))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = (node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)
    return [value for value in constants if isinstance(value, str)]


class Commit:
    """Commit that is checked out in `root`, with the digests of the inputs of its cases."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.id = git(root, "rev-parse", "HEAD").decode().strip()
        rows = (row.split("\t", 1) for row in git(root, "ls-tree", "-rz", self.id).decode().split("\0") if row)
        self.files = {path: entry for entry, path in rows if path != RESULTS_FILE}
        """Mode, type and object name by path."""
        self._narrow = {kind: {path for path in self.files if re.fullmatch(kind.paths, path)} for kind in NARROW_INPUTS}
        self._all_narrow = {path for paths in self._narrow.values() for path in paths}
        self._common_digest = self._digest_of(self.files.keys() - self._all_narrow)
        self._by_name: dict[str, set[str]] = defaultdict(set)
        for path in self.files:
            self._by_name[path.rpartition("/")[2]].add(path)
        self._references: dict[str, References] = {}
        self._digests: dict[tuple[str, ...], str] = {}

    def digest(self, *programs: str) -> str:
        """Return the digest of the inputs of a case that runs these test files or programs."""
        if programs not in self._digests:
            self._digests[programs] = self._digest_of(self.narrow_inputs(*programs), self._common_digest)
        return self._digests[programs]

    def narrow_inputs(self, *programs: str) -> set[str]:
        """Return the files of `NARROW_INPUTS` that these test files or programs use."""
        conftests = {str(folder / "conftest.py") for path in programs for folder in PurePosixPath(path).parents}
        pending, used, kinds = {*programs, *conftests}, set[str](), set[NarrowInput]()
        while pending:
            used.add(path := pending.pop())
            if path in self._sources:
                if path not in self._references:
                    self._references[path] = self._find_references(path)
                pending |= self._references[path].files - used
                kinds |= self._references[path].kinds
        return (used & self._all_narrow).union(*(self._narrow[kind] for kind in kinds))

    def _digest_of(self, paths: Iterable[str], prefix: str = "") -> str:
        text = "\0".join((prefix, *(f"{self.files[path]} {path}" for path in sorted(paths))))
        return hashlib.sha256(text.encode()).hexdigest()[:16]

    @cached_property
    def _sources(self) -> dict[str, bytes]:
        paths = [path for path in self.files if path.startswith(CODE_FOLDERS) and path.endswith(".py")]
        objects = "".join(f"{self.files[path].split()[2]}\n" for path in paths)
        output, start, sources = git(self.root, "cat-file", "--batch", stdin=objects.encode()), 0, {}
        for path in paths:
            content = output.index(b"\n", start) + 1
            end = content + int(output[start:content].split()[2])
            sources[path], start = output[content:end], end + 1
        return sources

    def _find_references(self, path: str) -> References:
        if path in LINK_CHECKS:
            return References(set(), set(NARROW_INPUTS))
        try:
            tree = ast.parse(self._sources[path])
        except SyntaxError:
            return References(set(), set(NARROW_INPUTS))
        texts = strings(tree)
        rest = [FILE_NAME.sub("", text) for text in texts]
        modules = {*imported_modules(tree, path), *(name for text in rest for name in MODULE_NAME.findall(text))}
        files = {file for module in modules for file in self._module_files(module, path)}
        files.update(*(self._by_name[name] for text in texts for name in FILE_NAME.findall(text)))
        if not re.fullmatch(DOCS.searched, path):
            files -= self._narrow[DOCS]
        # The own folder counts, because a benchmark reads the files beside it, such as the sources of its rivals.
        clues = [*rest, *(name for name in modules if "." in name), path.rpartition("/")[0] + "/"]
        searched = (kind for kind in NARROW_INPUTS if re.fullmatch(kind.searched, path))
        kinds = {kind for kind in searched if any(map(re.compile(kind.any_file).search, clues))}
        return References(files, kinds)

    def _module_files(self, module: str, importer: str) -> set[str]:
        """Return the files that the import of a dotted name may run."""
        parts = module.split(".")
        stems = ["/".join(parts[:length]) for length in range(1, len(parts) + 1)]
        folders = ("", "tests/", importer.rpartition("/")[0] + "/")
        paths = (f"{folder}{stem}{end}" for folder in folders for stem in stems for end in (".py", "/__init__.py"))
        return {path for path in paths if path in self._sources}
