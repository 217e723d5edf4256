"""Releases up to 0.1.0 may be installed as `palaver`, later ones as `palaver-rtc`; pip takes them for different things."""

import subprocess
import sys
import sysconfig
import venv
import zipfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.untimed

ROOT = Path(__file__).parent.parent
SOURCES = [each.relative_to(ROOT / "python") for each in (ROOT / "python/palaver").rglob("*.py")]


def wheel(directory: Path, name: str, version: str, files: list[Path]) -> Path:
    """What is in a release's, but for its core."""
    about = f"{name}-{version}.dist-info"
    texts = {str(each): (ROOT / "python" / each).read_text() for each in files}
    texts[f"{about}/METADATA"] = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    texts[f"{about}/WHEEL"] = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    texts[f"{about}/RECORD"] = "".join(f"{each},,\n" for each in (*texts, f"{about}/RECORD"))
    path = directory / f"{name}-{version}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for each, text in texts.items():
            archive.writestr(each, text)
    return path


@pytest.fixture
def python(tmp_path: Path) -> Path:
    """One without palaver that has all that it needs."""
    venv.create(tmp_path / "venv", with_pip=False, symlinks=True)
    (packages,) = (tmp_path / "venv").glob("lib/python*/site-packages")
    (packages / "needed.pth").write_text(sysconfig.get_path("purelib"))
    return tmp_path / "venv/bin/python"


def test_installing_over_the_package_under_its_former_name_prints_repair_instructions(
    python: Path, tmp_path: Path
) -> None:
    def pip(*arguments: str | Path) -> None:
        command = [sys.executable, "-m", "pip", "--quiet", "--python", python, *arguments]
        subprocess.run(command, check=True)

    def version() -> subprocess.CompletedProcess[str]:
        command = [python, "-m", "palaver", "version"]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    install = ("install", "--no-deps", "--no-index", "--no-compile", "--force-reinstall")
    today = wheel(tmp_path, "palaver_rtc", "0.2.0", SOURCES)
    pip(*install, wheel(tmp_path, "palaver", "0.1.0", SOURCES[::2]))
    pip(*install, today)
    told = version()
    assert told.stdout == "palaver 0.2.0\n"
    assert "`pip uninstall palaver`, and install the wheel of palaver-rtc again" in told.stderr
    pip("uninstall", "--yes", "palaver")
    assert version().returncode != 0, "half of its modules are gone"
    pip(*install, today)
    told = version()
    assert (told.stdout, told.stderr) == ("palaver 0.2.0\n", "")
