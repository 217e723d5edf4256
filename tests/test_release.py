"""All files that carry the release version agree."""

import re
import shutil
from pathlib import Path

import pytest

from harness.programs.program_import import import_program

ROOT = Path(__file__).parent.parent
release = import_program("release")


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A copy of all files that have the version."""
    for name in (*release.PLACES, release.CHANGELOG):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def test_python_package_cargo_workspace_npm_package_helm_chart_and_changelog_have_one_version() -> None:
    said = release.versions()
    assert set(said.values()) == {said["pyproject.toml"]}


def test_every_earlier_release_in_the_changelog_has_a_date_and_begins_with_its_upgrade_steps() -> None:
    _, newest, *earlier = (ROOT / release.CHANGELOG).read_text().split("\n## ")
    assert newest.partition("\n")[0].endswith(release.UNRELEASED)
    assert all(re.match(r"[\d.]+ \(\d{4}-\d\d-\d\d\)\n", text) for text in earlier)
    assert all(text.partition("\n### ")[2].startswith("Upgrading") for text in earlier[:-1])


@pytest.mark.quick
def test_newest_release_in_the_changelog_has_its_breaking_changes_among_the_upgrade_steps() -> None:
    sections = (ROOT / release.CHANGELOG).read_text().split("\n## ")[1].split("\n### ")
    assert [text for text in sections if "**(breaking)**" in text and not text.startswith("Upgrading")] == []


def test_beginning_a_release_updates_the_version_in_all_files(tree: Path) -> None:
    before = release.versions(tree)[release.CHANGELOG]
    release.begin("10.20.30", "2030-01-02", tree)
    assert set(release.versions(tree).values()) == {"10.20.30"}
    assert f"\n## 10.20.30 (unreleased)\n\n## {before} (2030-01-02)\n" in (tree / release.CHANGELOG).read_text()
    for name in release.PLACES:
        assert (tree / name).read_text().replace("10.20.30", before) == (ROOT / name).read_text()


@pytest.mark.parametrize("place", ["Cargo.lock", "clients/js/package.json", "CHANGELOG.md"])
def test_release_script_identifies_a_file_with_a_mismatched_version_number(tree: Path, place: str) -> None:
    right = release.versions(tree)[place]
    (tree / place).write_text((tree / place).read_text().replace(right, "0.0.9"))
    assert [name for name, said in release.versions(tree).items() if said != right] == [place]
