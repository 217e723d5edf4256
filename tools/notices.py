"""Generator of THIRD-PARTY-NOTICES.txt, the licence notices of the crates in the native libraries: `make notices`.

The file is committed, so that every build of a wheel finds it and none needs a further tool. tests/test_packaging.py fails if the
file is out of date. The texts come from the crates' own packages, including the folders of bundled C code.
"""

import json
import re
import subprocess
import textwrap
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parent.parent
NOTICES: Final = ROOT / "THIRD-PARTY-NOTICES.txt"
TARGETS: Final = ("x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu")
"""Platforms of the released wheels."""

LICENCE_FILE: Final = re.compile(r"(^|/)((un)?licen[cs]e|copying|copyright|notice)", re.IGNORECASE)
"""Path of a licence file, or of a file in a folder such as LICENSES/."""
SOURCE_SUFFIXES: Final = (".rs", ".c", ".h", ".inl", ".S", ".pl")
SOURCE_HEADER_BYTES: Final = 2048
COPYRIGHT_COMMENT: Final = re.compile(r"^[/*#;!@ \t]+(Copyright\b.*?)[ \t*/\r]*$", re.MULTILINE)

INTRODUCTION: Final = """\
Third-party notices of Palaver

Palaver's native libraries contain the Rust crates below, and the C and assembly code that these crates bundle. Part 1 lists
each crate with its licence, the numbers of its licence texts, and the copyright lines at the top of its source files. Part 2
has the texts. `make notices` generates this file.

The libraries also contain Rust's standard library, copyright The Rust Project Contributors, under MIT OR Apache-2.0.
The file LICENSE has the text of Apache-2.0.
"""
RULE: Final = "=" * 100


class MissingNotice(Exception):
    """Error for a linked crate whose licence text cannot be found."""


class Crate(NamedTuple):
    name: str
    version: str
    licence: str
    """SPDX expression in the crate's manifest."""
    repository: str
    folder: Path
    authors: tuple[str, ...] = ()


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked", "--quiet"], cwd=ROOT, text=True)


def linked_crates() -> list[Crate]:
    """Return the third-party crates in a wheel's library. Macros and build scripts only run in the compiler."""
    maturin = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["maturin"]
    library = ("--manifest-path", maturin["manifest-path"], "--features", ",".join(maturin["features"]))
    # Only `cargo tree` resolves features as a build does, and only `cargo metadata` prints the folders of crates.
    options = ("--edges=normal,no-proc-macro", "--prefix=none", "--color=never")
    tree = cargo("tree", *library, *options, *(f"--target={target}" for target in TARGETS))
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = cargo("metadata", *library, "--format-version=1", *(f"--filter-platform={target}" for target in TARGETS))
    packages = {(package["name"], package["version"]): package for package in json.loads(metadata)["packages"]}
    crates = []
    for name, version in sorted(linked):
        package = packages[name, version]
        if package["source"]:  # the crates of this repository have none
            folder = Path(package["manifest_path"]).parent
            authors = tuple(author.partition(" <")[0] for author in package["authors"])
            crates.append(Crate(name, version, package["license"] or "", package["repository"] or "", folder, authors))
    return crates


def read_licence_files(crate: Crate) -> dict[str, str]:
    """Return the texts of a crate's licence files by path."""
    paths = sorted(path.relative_to(crate.folder).as_posix() for path in crate.folder.rglob("*") if path.is_file())
    return {
        path: (crate.folder / path).read_text("utf-8")
        for path in paths
        if LICENCE_FILE.search(path) and not path.endswith((*SOURCE_SUFFIXES, ".toml"))
    }


def copyright_lines(crate: Crate) -> list[str]:
    """Return the copyright lines at the top of a crate's source files. Licence files often omit those of bundled code."""
    lines: set[str] = set()
    for path in crate.folder.rglob("*"):
        if path.suffix in SOURCE_SUFFIXES and path.is_file():
            with path.open("rb") as source:
                header = source.read(SOURCE_HEADER_BYTES).decode(errors="replace").rpartition("\n")[0]
            lines.update(" ".join(line.split()) for line in COPYRIGHT_COMMENT.findall(header))
    return sorted(lines)


def licence_texts(crate: Crate, crates: Sequence[Crate]) -> dict[str, str]:
    """Return a crate's licence texts by origin. Raise MissingNotice if there is none.

    Some crates are published without the licence files of their repository. Such a crate gets the files of another crate of the
    repository, or else the standard text of Apache-2.0 if it offers that licence and names the copyright holder or its authors.
    """
    if texts := read_licence_files(crate):
        return texts
    for other in crates:
        is_sibling = crate.repository and (other.repository, other.licence) == (crate.repository, crate.licence)
        if is_sibling and (texts := read_licence_files(other)):
            return {f"{path} of {other.name}, from the same repository": text for path, text in texts.items()}
    if "Apache-2.0" in crate.licence.split(" OR ") and ((lines := copyright_lines(crate)) or crate.authors):
        credit = "" if lines else f"; by {', '.join(crate.authors)}"
        return {f"Apache-2.0, as the package has no licence file{credit}": (ROOT / "LICENSE").read_text("utf-8")}
    raise MissingNotice(f"{crate.name} {crate.version} has no licence text: add a source for it to tools/notices.py")


def render(crates: Sequence[Crate]) -> str:
    """Return the content of the notices file. Texts that differ only in white space appear once."""
    numbers: dict[str, int] = {}
    entries, texts = [], []
    for crate in crates:
        details = [crate.repository] if crate.repository else []
        for origin, text in licence_texts(crate, crates).items():
            words = " ".join(text.split())
            if words not in numbers:
                numbers[words] = len(numbers) + 1
                body = "\n".join(line.rstrip() for line in text.splitlines()).strip("\n")
                texts.append(f"{RULE}\nText {numbers[words]}\n{RULE}\n\n{body}\n")
            details.append(f"Text {numbers[words]}: {origin}")
        indented = textwrap.indent("\n".join([*details, *copyright_lines(crate)]), "    ")
        entries.append(f"{crate.name} {crate.version}: {crate.licence}\n{indented}\n")
    return "\n".join([INTRODUCTION, "Part 1: Crates\n", *entries, "Part 2: Licence texts\n", *texts])


if __name__ == "__main__":
    NOTICES.write_text(render(linked_crates()), "utf-8")
