"""Generator of the tables, lists and example programs in the documentation, and of the generated Python modules (make docs).

A page shows a file of examples/ between the lines `<!-- examples/folder/name.py -->` and `<!-- /examples/folder/name.py -->`.
"""

import re
import sys
from collections.abc import Callable, Iterable
from functools import partial
from os.path import relpath
from pathlib import Path
from typing import Final

import capacity
import diagrams
import headlines
import server_code

from palaver.protocol.schema import tables
from palaver.settings.describe import config_doc
from palaver.settings.live import RELOADABLE

sys.path.append(str(Path(__file__).resolve().parent.parent / "tests"))

from compat.surface import NODE_PACKAGES, PACKAGES, exported
from harness.histories import failure_table
from harness.livekit.scenarios import BROWSER_FEATURES, FEATURES
from harness.livekit.server_scenarios import SERVER_FEATURES
from harness.livekit.server_sdks import SERVER_SDKS

DOCS: Final = Path(__file__).resolve().parent

LANGUAGES: Final = {".py": "python", ".js": "js", ".mjs": "js", ".cjs": "javascript", ".jsx": "jsx", ".html": "html"}
"""Language of an example's code block, by the suffix of its file."""

CLIENT_SDKS: Final = ("livekit-client", "livekit")
"""Packages of npm and PyPI that run the scenarios of FEATURES."""


def live_settings() -> str:
    """Return a list of the settings that a running node can change, one line per group."""
    whole = [group for group, names in RELOADABLE.items() if names is None]
    lines = [f"- all of {', '.join(f'`{group}`' for group in whole)}"]
    lines += [
        f"- of `{group}`: {', '.join(f'`{name}`' for name in sorted(names))}"
        for group, names in RELOADABLE.items()
        if names is not None
    ]
    return "\n".join(lines)


def all_settings() -> str:
    """Return the tables of `palaver config-doc`, with headings one level lower."""
    return config_doc().replace("## ", "### ").rstrip()


def packages() -> str:
    """Return a table of the public packages with their exported names."""
    lines = ["| package | names |", "|---|---|"]
    for package in sorted(PACKAGES + NODE_PACKAGES):
        lines.append(f"| `palaver.{package}` | {name_list(exported(package))} |")
    return "\n".join(lines)


def name_list(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in sorted(names, key=str.lower))


def livekit_features() -> str:
    """Return a list of the tested features of LiveKit, grouped by SDK."""
    lines = []
    for features, sdks in (
        (FEATURES, CLIENT_SDKS),
        (BROWSER_FEATURES, CLIENT_SDKS[:1]),
        (SERVER_FEATURES, SERVER_SDKS),
    ):
        lines.append(f"- With {' and '.join(f'`{sdk}`' for sdk in sdks)}:")
        lines += [f"    - {feature}" for feature in features]
    return "\n".join(lines)


def example(page: str, name: str) -> str:
    """Return a file of examples/ as a code block, followed by a link from the page to the file."""
    file = DOCS.parent / name
    link = relpath(file, (DOCS / page).parent)
    return f"```{LANGUAGES[file.suffix]}\n{file.read_text('utf-8')}```\n\nFile: [{name}]({link})"


def example_marks() -> list[tuple[str, str]]:
    """Return the page and the file of each example that the manual shows."""
    return [
        (relpath(page, DOCS), name)
        for page in (DOCS.parent / "README.md", *sorted(DOCS.rglob("*.md")))
        for name in re.findall(r"^<!-- (examples/\S+) -->$", page.read_text("utf-8"), re.MULTILINE)
    ]


GENERATED: Final[dict[tuple[str, str], Callable[[], str]]] = {
    ("protocol.md", "tables"): tables,
    ("load-testing.md", "video"): capacity.video_table,
    ("../README.md", "node"): headlines.readme_node,
    ("../README.md", "core"): headlines.readme_core,
    ("benchmarks.md", "summary"): headlines.summary,
    ("settings.md", "live"): live_settings,
    ("settings.md", "settings"): all_settings,
    ("building-on.md", "packages"): packages,
    ("guarantees.md", "failures"): failure_table.markdown,
    ("coming-from-livekit.md", "features"): livekit_features,
    **{(page, name): partial(example, page, name) for page, name in example_marks()},
}
"""Functions that generate a part of a page, by page and name of the part's marks."""


def parts(page: str, name: str) -> tuple[str, str, str]:
    """Split a page at the marks of a name: the text before, between and after the marks."""
    before, rest = (DOCS / page).read_text().split(f"<!-- {name} -->\n")
    between, after = rest.split(f"<!-- /{name} -->")
    return before, between.removesuffix("\n"), after


def main() -> None:
    server_code.write()
    for (page, name), text in GENERATED.items():
        before, _, after = parts(page, name)
        whole = f"{before}<!-- {name} -->\n{text()}\n<!-- /{name} -->{after}"
        (DOCS / page).write_text(whole)
    for path, diagram in diagrams.DIAGRAMS.items():
        path.write_text(diagrams.draw(diagram), "utf-8")


if __name__ == "__main__":
    main()
