"""Scenarios of the gossip simulator, and the stored result of each seed: one line per run in target/simulated.

A result is valid for the sources and the scenario that produced it.
"""

import hashlib
import json
import subprocess
import tomllib
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Any

from benches.common.page import ROOT

SCENARIOS = ROOT / "rust/lab/sim/scenarios"
RESULTS_DIRECTORY = ROOT / "target/simulated"
SIMULATOR = ROOT / "target/release/palaver-sim"
Run = dict[str, Any]


@cache
def sources() -> str:
    """Return a short hash of the simulator's source files."""
    parts = [ROOT / "rust" / part / "src" for part in ("base", "gossip", "lab/sim")]
    assert all(part.is_dir() for part in parts), "else runs of other engines would count, too"
    files = sorted(path for part in parts for path in part.rglob("*.rs"))
    whole = hashlib.sha256()
    for path in files:
        whole.update(f"{path.relative_to(ROOT)}\n".encode() + path.read_bytes())
    return whole.hexdigest()[:12]


class Scenario:
    """Scenario in rust/lab/sim/scenarios with its stored results."""

    def __init__(self, name: str, results: Path = RESULTS_DIRECTORY, simulator: Path = SIMULATOR) -> None:
        self._simulator = simulator
        self.name, self.path = name, SCENARIOS / f"{name}.toml"
        said = tomllib.loads(self.path.read_text())
        self.title, self.bars = said["title"], said.get("bars", [])
        self.compared = said.get("compared", [])
        self.all = ["ours", *said.get("rivals", [])]
        # Titles and bars may change without a new run, because they do not affect the simulation.
        telling = {key: value for key, value in said.items() if key not in {"title", "bars", "compared", "rivals"}}
        self.digest = hashlib.sha256(json.dumps(telling, sort_keys=True).encode()).hexdigest()[:12]
        self._place, self._lock = results / f"{name}.jsonl", Lock()
        self._runs: dict[tuple[str, int], Run] = {}
        if self._place.exists():
            lines = map(json.loads, self._place.read_text().splitlines())
            valid = (run for run in lines if (run["scenario"], run["sources"]) == (self.digest, sources()))
            self._runs = {(run["whose"], run["seed"]): run for run in valid}

    def stored_run(self, whose: str, seed: int) -> Run | None:
        return self._runs.get((whose, seed))

    def run_seed(self, whose: str, seed: int) -> None:
        """Run one seed, and store the result."""
        command = [self._simulator, "--seeds", "1", "--first", str(seed), "--whose", whose, self.path]
        measures = json.loads(subprocess.check_output(command))["measures"]
        run = {"whose": whose, "seed": seed, "scenario": self.digest, "sources": sources()}
        with self._lock:
            self._runs[whose, seed] = run | {"measures": {name: value for name, (value,) in measures.items()}}
            self._place.parent.mkdir(exist_ok=True)
            whole = self._place.with_suffix(".part")
            whole.write_text("".join(f"{json.dumps(stored)}\n" for _, stored in sorted(self._runs.items())))
            whole.replace(self._place)
