"""The scripts and style sheets that the pages load at once."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from harness.npm import CLIENT, installed, needs_npm, run
from harness.page_modules import STATIC

BUNDLES = ("demo-bundle.css", "demo-bundle.js", "console-bundle.css", "console-bundle.js")


@needs_npm
def test_web_page_bundles_are_up_to_date_with_their_source_modules(tmp_path: Path) -> None:
    """If this fails: `make client`."""
    installed("esbuild")
    run("node", "build.js", "pages", tmp_path, cwd=CLIENT)
    outdated = [name for name in BUNDLES if (STATIC / name).read_bytes() != (tmp_path / name).read_bytes()]
    assert outdated == [], "changed modules or style sheets need `make client`"


@pytest.mark.parametrize("page", ["index.html", "console.html"])
def test_web_page_loads_only_its_startup_script_one_script_bundle_and_one_style_sheet(page: str) -> None:
    html = (STATIC / page).read_text("utf-8")
    starting, script = re.findall(r'<script [^>]*src="([^"]+)"', html)
    (style,) = re.findall(r'<link rel="stylesheet" href="([^"]+)"', html)
    assert starting == "starting.js"
    assert {script, style} <= set(BUNDLES)
