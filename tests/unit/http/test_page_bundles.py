"""The built files that a node serves, among them the bundles that the pages load."""

import re
import shutil
from pathlib import Path

import pytest

from harness.browsers.page_modules import CLIENTS, STATIC
from harness.programs.npm import installed, needs_npm, run

BUNDLES = ("demo-bundle.css", "demo-bundle.js", "console-bundle.css", "console-bundle.js")


def contents(folder: Path) -> set[tuple[str, bytes]]:
    return {(file.name, file.read_bytes()) for file in folder.iterdir()}


@needs_npm
def test_committed_web_page_files_match_a_fresh_build_of_their_sources(tmp_path: Path) -> None:
    shutil.copytree(CLIENTS, tmp_path, ignore=shutil.ignore_patterns("node_modules", "dist"), dirs_exist_ok=True)
    client = tmp_path / "js"
    (client / "node_modules").symlink_to(installed(""))
    run("npm", "run", "served", cwd=client)
    outdated = sorted({name for name, _ in contents(STATIC) ^ contents(client / "served")})
    assert outdated == [], "edit the sources in clients/, not the files in static/, and run `make client`"


@pytest.mark.parametrize("page", ["index.html", "console.html"])
def test_web_page_loads_only_its_startup_script_one_script_bundle_and_one_style_sheet(page: str) -> None:
    html = (STATIC / page).read_text("utf-8")
    starting, script = re.findall(r'<script [^>]*src="([^"]+)"', html)
    (style,) = re.findall(r'<link rel="stylesheet" href="([^"]+)"', html)
    assert starting == "starting.js"
    assert {script, style} <= set(BUNDLES)
