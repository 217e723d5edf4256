"""The documentation site builds with all pages, valid links and a search index."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parent.parent


def test_documentation_site_builds_with_all_pages_valid_links_and_a_search_index(tmp_path: Path) -> None:
    build = [sys.executable, ROOT / "docs/site.py", tmp_path / "site"]
    done = subprocess.run(build, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr  # --strict: a link without a page is an error
    menu = (ROOT / "docs/site.toml").read_text()
    for page in (ROOT / "docs").rglob("*.md"):
        if "This page has moved to" in page.read_text():
            continue
        assert f'"{page.relative_to(ROOT / "docs")}"' in menu, f"{page.name} has no place in docs/site.toml"
    for page in filter(Path.is_file, (tmp_path / "site").rglob("index.html")):  # an example's page is a folder
        if moved := re.search(r'http-equiv="refresh" content="0; url=([^"]+)"', page.read_text()):
            assert (page.parent / moved[1] / "index.html").is_file(), f"{page} leads nowhere"
    found = json.loads((tmp_path / "site/search.json").read_text())
    assert any("cluster.nats" in each["text"] for each in found["items"])
