"""The documentation site builds with all pages, valid links and a search index."""

import dis
import inspect
import json
import re
import subprocess
import sys
from annotationlib import Format, get_annotations
from pathlib import Path

import pytest

from compat.surface import NODE_PACKAGES, PACKAGES, exported
from harness.programs.program_import import import_program
from palaver import core

pytestmark = pytest.mark.untimed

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


def public_members(value: object) -> set[str]:
    """Return the public methods and attributes that palaver defines for a class, including those of instances and bases."""
    names: set[str] = set()
    for base in value.__mro__ if inspect.isclass(value) else ():
        if base.__module__.startswith("palaver."):
            names |= {*vars(base), *get_annotations(base, format=Format.STRING)}
            if inspect.isfunction(init := vars(base).get("__init__")):
                names |= {op.argval for op in dis.get_instructions(init) if op.opname == "STORE_ATTR"}
    return {name for name in names if not name.startswith("_")}


def check_python_reference(folder: Path) -> None:
    reference = import_program("reference", "docs")
    promised, stable = reference.read_packages(), reference.read_table("| class | instance | stable members |")
    assert promised.keys() == {f"palaver.{package}" for package in PACKAGES + NODE_PACKAGES}
    pages = {page.parent.name: page.read_text() for page in folder.glob("*/index.html")}
    html = "".join(pages.values())
    headings = set(re.findall(r'<h\d id="(palaver\.[\w.]+)"', html))
    expected = set()
    for package in PACKAGES + NODE_PACKAGES:
        for name, value in exported(package).items():
            is_shown_at_core = package == "cluster" and getattr(core, name, None) is value
            is_to_avoid = package == "core" and name not in promised["palaver.core"]
            if is_shown_at_core or is_to_avoid:
                assert f"<code>{name}</code>" in pages[package]
                continue
            members = set(stable.get(name, ())) if package in NODE_PACKAGES else public_members(value)
            if name in reference.SETTING_GROUPS:
                members -= set(value.__struct_fields__)  # docs/settings.md has the fields
            expected |= {f"palaver.{package}.{name}", *(f"palaver.{package}.{name}.{member}" for member in members)}
    assert sorted(expected - headings) == []
    assert (
        "unreachable" in re.findall(r'<h2 id="palaver.core.Status".*?</h2>', html, re.DOTALL)[0]
    )  # values of an alias
    assert exported("server")["make_token"].__doc__.partition("`")[0] in html
    router = {heading.rpartition(".")[2] for heading in headings if ".SignalingRouter." in heading}
    assert router == {"route", "register"}  # only its stable members
