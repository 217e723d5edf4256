"""The documentation site builds with all pages, valid links and a search index."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

from compat.surface import NODE_PACKAGES, PACKAGES, exported
from harness.program_import import import_program

ROOT = Path(__file__).parent.parent


def test_documentation_site_builds_with_all_pages_valid_links_and_a_search_index(tmp_path: Path) -> None:
    build = [sys.executable, ROOT / "docs/site.py", tmp_path / "site"]
    done = subprocess.run(build, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr  # --strict: a link without a page is an error
    menu = (ROOT / "docs/site.toml").read_text()
    for page in (ROOT / "docs").rglob("*.md"):
        if page.name == "README.md" or "This page has moved to" in page.read_text():
            continue
        assert f'"{page.relative_to(ROOT / "docs")}"' in menu, f"{page.name} has no place in docs/site.toml"
    for page in filter(Path.is_file, (tmp_path / "site").rglob("index.html")):  # an example's page is a folder
        if moved := re.search(r'http-equiv="refresh" content="0; url=([^"]+)"', page.read_text()):
            assert (page.parent / moved[1] / "index.html").is_file(), f"{page} leads nowhere"
    found = json.loads((tmp_path / "site/search.json").read_text())
    assert any("cluster.nats" in each["text"] for each in found["items"])
    check_python_reference(tmp_path / "site/python")


def check_python_reference(folder: Path) -> None:
    promised = import_program("reference", "docs").read_packages()
    assert promised.keys() == {f"palaver.{package}" for package in PACKAGES + NODE_PACKAGES}
    html = "".join(page.read_text() for page in folder.glob("*/index.html"))
    headings = set(re.findall(r'<h\d id="(palaver\.[\w.]+)"', html))
    missing = {f"{package}.{name}" for package, names in promised.items() for name in names} - headings
    assert {name.replace("palaver.cluster.", "palaver.core.") for name in missing} <= headings  # shown only once
    assert "palaver.core.MembershipTable.merge" in headings  # the stub of the native module has only overloads of it
    assert exported("server")["make_token"].__doc__.partition("`")[0] in html
    router = {heading.rpartition(".")[2] for heading in headings if ".SignalingRouter." in heading}
    assert router == {"route", "register"}  # only its stable members
