"""The README's program for the native core, its figures, and the links of all pages.

integration/test_readme_commands.py runs the README's commands, and browser/test_readme_page.py its web page.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.manual import code_blocks
from harness.program_import import import_program

pytestmark = pytest.mark.quick

ROOT = Path(__file__).parent.parent
README = (ROOT / "README.md").read_text()
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md")), ROOT / "examples/README.md"]


def test_each_code_block_of_the_readme_has_a_test() -> None:
    """A new block needs a test in one of the three files, and is then counted here."""
    assert Counter(re.findall(r"^```(\w+)$", README, re.MULTILINE)) == {"sh": 5, "html": 1, "python": 1}
    assert not re.search(r"\n\n {4}", prose(ROOT / "README.md")), "an indented block would escape this test"


def test_readme_deploys_a_node_with_the_tested_commands_of_the_page_for_one_server() -> None:
    (commands,) = code_blocks("docs/one-server.md", "sh", "Install")
    assert code_blocks("README.md", "sh", "Deploy a node") == [commands]
    assert len(commands.splitlines()) <= 6


def test_readme_has_the_rates_of_the_benchmarks_page_and_each_beside_a_rival() -> None:
    page = (ROOT / "docs/benchmarks.md").read_text("utf-8")
    rows = re.findall(r"^(\| [^|]+ \| [\d,]+(?: †)? \| \w+: [\d,]+(?: †)? \| [\d.]+) \|$", README, re.MULTILINE)
    assert len(rows) == 6
    assert [row for row in rows if f"\n{row} (" not in page] == []


def test_readme_names_as_losses_only_figures_in_which_palaver_is_behind() -> None:
    headlines = import_program("headlines", "docs")
    for loss in (headlines.LEAVE, headlines.CONNECT):
        assert float(next(headlines.measurements(loss)).ratio) > 1, loss.title


def prose(page: Path) -> str:
    """A page without its blocks of code, in which `#` and `](` mean something else."""
    return re.sub(r"^```.*?^```", "", page.read_text("utf-8"), flags=re.DOTALL | re.MULTILINE)


def anchors(page: Path) -> Iterator[str]:
    """What GitHub calls the headings of a page; the second of the same words ends with -1."""
    seen: list[str] = []
    for heading in re.findall(r"^#{1,6} +(.+?) *$", prose(page), re.MULTILINE):
        words = re.sub(r"\]\([^)]*\)", "", heading).lower()
        name = re.sub(r"[^\w\- ]", "", words).replace(" ", "-")
        yield f"{name}-{seen.count(name)}" if name in seen else name
        seen.append(name)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_documentation_link_to_a_file_or_heading_resolves(page: Path) -> None:
    broken = []
    for link in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        if re.match(r"[a-z]+:", link):
            continue
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(link)
    assert broken == []
