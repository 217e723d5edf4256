"""Scenarios of the gossip simulator, and the stored result of each seed: one line per run in benches/simulated.

A result is valid for the sources and the scenario that produced it. After a change of the sources, `revalidate` repeats one of
the older runs. The simulator is deterministic, so if all digits are the same, all results of the same older sources become valid
for the current commit and date. Measures that no bar uses may differ, for example because their definition changed; these
measures are removed from the older results.
"""

from __future__ import annotations

import hashlib
import json
import subprocess
import tomllib
from datetime import date
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Any

from page import ROOT, commit

SCENARIOS = ROOT / "rust/lab/sim/scenarios"
RESULTS_DIRECTORY = ROOT / "benches/simulated"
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
    """Scenario in rust/lab/sim/scenarios with its stored results. `curve` names the data of the first seed to plot, if any."""

    def __init__(
        self, name: str, curve: str | None = None, results: Path = RESULTS_DIRECTORY, simulator: Path = SIMULATOR
    ) -> None:
        self._simulator = simulator
        self.name, self.path = name, SCENARIOS / f"{name}.toml"
        said = tomllib.loads(self.path.read_text())
        self.title, self.bars = said["title"], said.get("bars", [])
        self.compared = said.get("compared", [])
        # `handled` is the number of inputs of all engines, and hardly ever the same after a change of behaviour.
        self._asked = {"handled", *(bar["measure"] for bar in [*self.bars, *self.compared])}
        self.all = ["ours", *said.get("rivals", [])]
        # Titles and bars may change without a new run, because they do not affect the simulation.
        telling = {key: value for key, value in said.items() if key not in {"title", "bars", "compared", "rivals"}}
        self.digest = hashlib.sha256(json.dumps(telling, sort_keys=True).encode()).hexdigest()[:12]
        self._curve, self._place, self._lock = curve, results / f"{name}.jsonl", Lock()
        self._runs: dict[tuple[str, int], Run] = {}
        if self._place.exists():
            lines = map(json.loads, self._place.read_text().splitlines())
            self._runs = {(run["whose"], run["seed"]): run for run in lines if run["scenario"] == self.digest}

    def stored_run(self, whose: str, seed: int, made_of: str | None) -> Run | None:
        """Return the stored result of a run, or None. With `made_of`, only a result of these sources counts."""
        run = self._runs.get((whose, seed))
        return run if run and made_of in {None, run["sources"]} else None

    def run_seed(self, whose: str, seed: int) -> None:
        """Run one seed, and store the result."""
        self._keep(self._run(whose, seed))

    def revalidate(self, whose: str, seeds: int) -> str | None:
        """Accept results of older sources if a repeated run gives the same result.

        Return a description, or None without older results.
        """
        older: dict[str, list[Run]] = {}
        for seed in range(1, seeds + 1):
            run = self.stored_run(whose, seed, None)
            if run and run["sources"] != sources():
                older.setdefault(run["sources"], []).append(run)
        found = []
        for before, runs in older.items():
            again, first = self._run(whose, runs[0]["seed"])["measures"], runs[0]["measures"]
            other = {name for name in {*again, *first} if again.get(name) != first.get(name)}
            if not other & self._asked:
                made_of = {"sources": sources(), "commit": commit(), "date": str(date.today())}
                self._keep(*(_without(other, run) | made_of for run in runs))
            outcome = "the same" if not other else f"otherwise in {', '.join(sorted(other))}"
            found.append(f"{len(runs)} of {before} come out {outcome}")
        return f"{self.name}, {whose}: {', '.join(found)}" if found else None

    def _run(self, whose: str, seed: int) -> Run:
        options = ["--seeds", "1", "--first", str(seed), "--whose", whose]
        line = subprocess.run(
            [self._simulator, *options, self.path], check=True, stdout=subprocess.PIPE, text=True
        ).stdout
        told = json.loads(line)
        run = {"whose": whose, "seed": seed, "scenario": self.digest, "sources": sources(), "commit": commit()}
        run |= {"date": str(date.today()), "wall_seconds": round(told["wall_seconds"], 1)}
        run |= {"measures": {name: value for name, (value,) in told["measures"].items()}}
        if seed == 1 and self._curve == "spread":
            run["curve"] = told["spread"]
        elif seed == 1 and self._curve == "sizes":
            run["curve"] = [(sample["at"], sample["sizes"][1] / told["nodes"]) for sample in told["samples"]]
        return run

    def _keep(self, *runs: Run) -> None:
        with self._lock:
            self._runs |= {(run["whose"], run["seed"]): run for run in runs}
            self._place.parent.mkdir(exist_ok=True)
            whole = self._place.with_suffix(".part")
            whole.write_text("".join(f"{json.dumps(run)}\n" for _, run in sorted(self._runs.items())))
            whole.replace(self._place)


def _without(names: set[str], run: Run) -> Run:
    return run | {"measures": {name: value for name, value in run["measures"].items() if name not in names}}
