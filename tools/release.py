"""Version of the source tree: prints the version, or starts the next release.

python tools/release.py           # prints the version, or fails if two files disagree
python tools/release.py 0.4.0     # after 0.3.0 is out: sets the version, dates 0.3.0 in the changelog, and adds a heading

Before setting the version, the program adds the public names and the state files of 0.3.0 to tests/compat. The tests check
all later releases for compatibility with these files. This step needs the Python of `make tools`, and half a minute.
"""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent

TOML: Final = r'^version = "(.*)"'
LOCK: Final = r'^name = "palaver-[\w-]+"\nversion = "(.*)"'
JSON: Final = r'^  "version": "(.*)"'
PLACES: Final = {
    "pyproject.toml": TOML,
    "Cargo.toml": TOML,
    "Cargo.lock": LOCK,
    "benches/peers/core-rivals/Cargo.lock": LOCK,
    "rust/lab/fuzz/Cargo.lock": LOCK,
    "rust/lab/fuzz/Cargo.toml": TOML,
    "package.json": JSON,
    "clients/js/package.json": JSON,
    "clients/js/package-lock.json": r'"name": "palaver-rtc",\n +"version": "(.*)"',
    "deploy/helm/palaver/Chart.yaml": r"^(?:appV|v)ersion: (.*)",
}
"""Files that contain the version, with a regular expression that matches all its occurrences."""
CHANGELOG: Final = "CHANGELOG.md"
HEADING: Final = re.compile(r"^## (\S+)", re.MULTILINE)
UNRELEASED: Final = "(unreleased)"
"""End of the newest heading of the changelog, where the others have their date."""


def versions(root: Path = ROOT) -> dict[str, str]:
    """Return the version in each file. If a file has several versions, the text contains all of them."""
    said = {name: re.findall(where, (root / name).read_text(), re.MULTILINE) for name, where in PLACES.items()}
    said[CHANGELOG] = HEADING.findall((root / CHANGELOG).read_text())[:1]
    return {name: ", ".join(sorted(set(found))) or "none" for name, found in said.items()}


def begin(version: str, previous_date: str, root: Path = ROOT) -> None:
    """Write the version to all files, add its heading to the changelog, and date the previous release there."""

    def changed(found: re.Match[str]) -> str:
        return found[0].replace(found[1], version)

    for name, where in PLACES.items():
        path = root / name
        path.write_text(re.sub(where, changed, path.read_text(), flags=re.MULTILINE))
    changelog = root / CHANGELOG
    dated = changelog.read_text().replace(UNRELEASED, f"({previous_date})", 1)
    changelog.write_text(HEADING.sub(rf"## {version} {UNRELEASED}\n\n\g<0>", dated, count=1))


def store_release(version: str) -> None:
    """Add the public names, state directories, saved room and voters' formats of this release to those in tests/compat."""
    folder = ROOT / "tests/compat"
    number = 1 + max(int(state.name.removeprefix("state-")) for state in folder.glob("state-*"))
    environ = os.environ | {"PYTHONPATH": str(ROOT / "tests")}
    for arguments in ([folder / "surface.py"], [folder / "write_state.py", folder / f"state-{number}"]):
        subprocess.run([sys.executable, *arguments], env=environ, stdout=subprocess.DEVNULL, check=True)
    fixtures = {
        "write_saved_room.py": f"saved-rooms/{version.removesuffix('.0')}.hex",
        "write_voter_formats.py": f"voter-formats/{version}.json",
    }
    for program, name in fixtures.items():
        (folder / name).write_bytes(subprocess.check_output([sys.executable, folder / program], env=environ))


def main() -> None:
    for version in sys.argv[1:2]:
        if not re.fullmatch(r"\d+\.\d+\.\d+", version):
            sys.exit(f"palaver: {version} is not a version: give three numbers, such as 0.3.0")
        if version in HEADING.findall((ROOT / CHANGELOG).read_text()):
            sys.exit(f"palaver: {CHANGELOG} already has {version}")
        date = subprocess.check_output(["git", "log", "-1", "--format=%cs"], cwd=ROOT, text=True).strip()
        store_release(versions()[CHANGELOG])
        begin(version, date)
    said = versions()
    if len(set(said.values())) > 1:
        sys.exit("\n".join(f"{name}: {version}" for name, version in said.items()))
    print(said[CHANGELOG])


if __name__ == "__main__":
    main()
