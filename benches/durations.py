"""Expected durations of the `make bench` targets and of their builds.

    python benches/durations.py bench   # announces `make bench` with its build

Make runs this program before anything is installed, so it needs only the standard library.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parent.parent


class Duration(NamedTuple):
    """Duration of a target in minutes, without the time to build Palaver."""

    usual: float
    """Duration on a quiet machine with two cores, after the rivals have been built."""
    limit: float
    """When the target is ended. A first run builds its rivals, too, and a busy machine takes several times as long."""


DURATIONS: Final = {
    "bench": Duration(6, 40),
    "bench-agents": Duration(3, 15),
    "bench-broadcasts": Duration(3, 12),
    "bench-calls": Duration(2, 30),
    "bench-claims": Duration(2, 10),
    "bench-cluster": Duration(11, 30),
    "bench-core": Duration(7, 25),
    "bench-gateway": Duration(12, 55),
    "bench-livekit": Duration(2, 10),
    "bench-machines": Duration(9, 40),
    "bench-media": Duration(12, 40),
    "bench-networks": Duration(16, 45),
    "bench-node": Duration(1, 10),
    "bench-overload": Duration(12, 35),
    "bench-people": Duration(3, 20),
    "bench-recording": Duration(2, 10),
    "bench-regions": Duration(3, 15),
    "bench-rooms": Duration(4, 25),
    "bench-servers": Duration(5, 30),
    "bench-signaling": Duration(3, 15),
    "bench-small-calls": Duration(3, 15),
    "bench-start": Duration(2, 20),
    "bench-turn": Duration(4, 20),
    "bench-web": Duration(1, 10),
}
PAGE_MINUTES: Final = sum(duration.usual for target, duration in DURATIONS.items() if target != "bench-signaling")
"""Usual duration of `make bench-page`, in minutes."""
FIRST_BUILD_MINUTES: Final = 8
"""Duration of the release build on two cores."""
LATER_BUILD_MINUTES: Final = 3
"""Longest duration of the release build on two cores when str0m and AWS-LC are compiled already."""


def build_minutes(root: Path) -> float:
    """Return the expected duration of the release build in the source tree `root`, which is 0 if cargo has little to do."""
    folder = root / "target/release"
    if not any(folder.glob("examples/lib_engine.*")):
        return FIRST_BUILD_MINUTES
    if not any(folder.glob("lib_native.*")):
        return LATER_BUILD_MINUTES
    changed = max(source.stat().st_mtime for source in (root / "Cargo.lock", *(root / "rust").rglob("*.rs")))
    newest = max(file.stat().st_mtime for file in (*folder.iterdir(), *folder.glob("examples/*")) if file.is_file())
    return LATER_BUILD_MINUTES if changed > newest else 0


def announcement(targets: Sequence[str], building: float) -> str:
    """Return a sentence with the duration of these targets of make and of their build, or "" if no build is needed."""
    if not building:
        return ""
    minutes = {target: duration.usual for target, duration in DURATIONS.items()} | {"bench-page": PAGE_MINUTES}
    command = " ".join(["make", *targets])
    if measuring := sum(minutes.get(target, 0) for target in targets):
        parts = f"{building:g} for an optimized build, {measuring:g} for the measurements"
        return f"{command} takes about {building + measuring:g} minutes on two cores: {parts}"
    return f"{command} begins with an optimized build, which takes about {building:g} minutes on two cores"


if __name__ == "__main__":
    if text := announcement(sys.argv[1:], build_minutes(ROOT)):
        print(text, file=sys.stderr)
