"""The README's program for the native core, its figures, and the links of all pages.

integration/cli/test_readme_commands.py runs the README's commands, and browser/test_readme_page.py its web page.
"""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.programs.manual import code_blocks
from harness.programs.program_import import import_program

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


def test_readme_and_summary_find_the_rows_of_all_their_figures() -> None:
    headlines = import_program("headlines", "docs")
    shown = (*headlines.NODE_HEADLINES, *headlines.CORE_HEADLINES)
    # The release check requires that every table has been written.
    measured = [quantity for quantity in (*shown, *headlines.QUANTITIES) if headlines.table_of(quantity.section)]
    assert [quantity.title for quantity in measured if not quantity.comparisons()] == []
    assert [quantity.title for quantity in shown if len(quantity.comparisons()) > 1] == []
    assert "pauses" in headlines.readme_node()
    assert "a second to four readers" in headlines.readme_core()


def test_comparison_has_a_winner_only_if_its_range_excludes_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    headlines = import_program("headlines", "docs")
    (tmp_path / "benchmarks.md").write_text(
        "<!-- work -->\n"
        "|  | Palaver | baseline | ratio |\n"
        "| joins, one core | 4 | Other: 1 | 4.0 |\n"
        "|  |  | Rival: 2 | 2.0 (1.9 to 2.1) |\n"
        "| joins, four cores | 1 | Rival: 2 | 0.50 |\n"
        "| joins, six cores | 6 | Rival: 5 | 1.2 (0.96 to 1.3) |\n"
        "| joins, eight cores | 4 | Rival: 5 | 0.80 (0.73 to 1.0) |\n"
        "| joins, three nodes | 1 | Rival: none |  |\n"
        "<!-- /work -->"
    )
    monkeypatch.setattr(headlines, "DOCS", tmp_path)

    costs, rates = (
        headlines.Quantity("", "work", "joins", "Rival", is_rate).comparisons() for is_rate in (False, True)
    )
    assert [row.verdict for row in costs] == ["worse", "better", "level", "level"]
    assert [row.verdict for row in rates] == ["better", "worse", "level", "level"]
    assert costs[1] == ("1", "2", "0.50", "better")


def test_headline_has_one_unit_and_the_footnote_of_its_figures(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    headlines = import_program("headlines", "docs")
    (tmp_path / "benchmarks.md").write_text(
        "## Work\n"
        "<!-- work -->\n"
        "|  | Palaver | Rival | ratio |\n"
        "| call | 150,000 µs | 84,800 µs | 1.8 |\n"
        "| join | 1,330 µs | 961 µs | 1.4 |\n"
        "| messages | 400 ‡ | 100 | 4.0 |\n"
        "\n"
        "‡ Possibly limited by the clients.\n"
        "<!-- /work -->"
    )
    monkeypatch.setattr(headlines, "DOCS", tmp_path)
    call, join, messages = (headlines.Quantity("", "work", label, "Rival") for label in ("call", "join", "messages"))

    costs = headlines.headline_table("the node", [call, join])
    assert "| 150 ms | Rival: 84.8 ms |" in costs
    assert "| 1,330 µs | Rival: 961 µs |" in costs
    assert "‡" not in costs
    assert headlines.headline_table("the node", [messages]).endswith("|\n\n‡ Possibly limited by the clients.")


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
