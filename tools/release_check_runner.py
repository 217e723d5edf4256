"""Runner of the release check, which finds the cases that lack a result for the current commit, runs them, and reports.

A step has one or more parts. A `Program` is one case, and each test of `Tests` is one.
"""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from tools.release_check_inputs import RESULTS_FILE, Commit, changed_files
from tools.release_check_results import COMMIT_DIGITS, DONE, WHOLE, Entry, Outcome, ResultsFile

TEST_FILE: Final = re.compile(r"(.*/)?(test_[^/]*|[^/]*_test)\.py")
"""Path of a file that pytest collects in a folder."""
SHOWN_NAMES: Final = 10
"""Number of cases without any result that the report names for each part. Failed and skipped cases are all named."""


class PytestRun(NamedTuple):
    """Tests that a part still has to run."""

    arguments: Callable[[], list[str]]
    """Function that returns the arguments with which pytest runs the missing tests. Each start of pytest needs a new call."""
    is_continued: bool
    """Whether some tests have results already."""


class StepFailed(Exception):
    """Failure of a step. The message is a short reason for the report."""


class TreeChanged(Exception):
    """Change of the working tree during the check. The message names the files."""


class Program(NamedTuple):
    """Part of a step that is one case."""

    name: str
    sources: tuple[str, ...]
    """Python files that the part runs, from which its inputs follow."""
    run: Callable[[], str]
    """Function that returns a note for the report, or raises StepFailed."""


class Tests(NamedTuple):
    """Part of a step that runs pytest."""

    name: str
    paths: tuple[str, ...]
    """Folders, files or node IDs."""
    run: Callable[[PytestRun], str]
    """Function that returns a note for the report, or raises StepFailed."""
    options: tuple[str, ...] = ()
    expected_skips: tuple[str, ...] = ()
    """Reasons for a skip that the part accepts in addition to those of tests/harness/suite/skips.py."""


Part = Program | Tests


class Plan(NamedTuple):
    """Instructions for `tools.release_check_plugin` in one run of pytest."""

    part: str
    time: str
    commit: str
    is_clean: bool
    results: str
    inputs: dict[str, str]
    """Digests of the files that lack results."""
    done_files: list[str]
    done_tests: list[str]
    expected_skips: Sequence[str]


@dataclass
class Progress:
    """State of one part at the current commit. Cases are given by their node IDs, and a program by `WHOLE`."""

    done: dict[str, Entry] = field(default_factory=dict)
    missing: dict[str, Entry | None] = field(default_factory=dict)
    """Failure or skip of each missing case, or None. A file whose tests are not known yet counts as one case."""
    failures: dict[str, list[Entry]] = field(default_factory=lambda: defaultdict(list))
    """Failures at any commit."""
    note: str = ""

    def second_tries(self) -> Iterator[tuple[str, str]]:
        """Yield each case that did not pass at once, with an explanation."""
        for case, failures in self.failures.items():
            is_pending = any(case in (WHOLE, other, file_of(other)) for other in self.missing)
            if not is_pending and file_of(case) not in self.missing:
                passed = f", passed at {self.done[case].commit}" if case in self.done else ""
                yield case, f"failed at {', '.join(entry.commit for entry in failures)}{passed}"
        yield from ((case, entry.note) for case, entry in self.done.items() if entry.outcome == "repeated")


def step_of(part: str) -> str:
    return part.partition("/")[0]


def file_of(case: str) -> str:
    return case.partition("::")[0]


def cases_of(entry: Entry) -> list[str]:
    return [f"{entry.file}::{name}" if name else entry.file for name in entry.names]


def now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


class ReleaseCheck:
    """Check of one commit. `scratch` is a temporary folder."""

    def __init__(self, commit: Commit, parts: Sequence[Part], scratch: Path) -> None:
        self._commit, self._parts, self._scratch = commit, parts, scratch
        self._results = ResultsFile(commit.root / RESULTS_FILE)
        self._changed_files = changed_files(commit.root, commit.id)
        self._minutes: dict[str, float] = defaultdict(float)

    def run(self, steps: Collection[str], *, afresh: bool = False) -> int:
        """Run the missing cases of these steps, print the report, and return the exit status."""
        if self._changed_files:
            print(f"No result is used or stored, because of uncommitted changes: {', '.join(self._changed_files)}")
            self._results = ResultsFile(self._scratch / "results.jsonl")
        if afresh:
            self._results.rewrite(entry for entry in self._results.read() if step_of(entry.part) not in steps)
        try:
            for part in self._parts:
                if step_of(part.name) in steps:
                    self._run_part(part)
        except KeyboardInterrupt:
            self.report(steps)
            return 130
        except TreeChanged as error:
            self.report(steps)
            print(f"The check has stopped, because the working tree has changed: {error}")
            return 1
        self._compact()
        return self.report(steps)

    def report(self, steps: Collection[str]) -> int:
        """Print the state of these steps, and return 0 if they are complete."""
        entries = self._results.read()
        states = {part.name: self._progress(part, entries) for part in self._parts}
        chosen = {name: state for name, state in states.items() if step_of(name) in steps}
        print(f"\n{'step':<24}{'result':<9}{'done':>6}{'missing':>9}{'minutes':>9}")
        for name, state in chosen.items():
            has_failed = any(entry and entry.outcome == "failed" for entry in state.missing.values())
            result = "FAILED" if has_failed else "MISSING" if state.missing else "passed"
            minutes = f"{self._minutes[name]:.1f}" if name in self._minutes else "-"
            print(
                f"{name:<24}{result:<9}{len(state.done):>6}{len(state.missing):>9}{minutes:>9}  {state.note}".rstrip()
            )
        print()
        for name, state in chosen.items():
            for label, case, note in _remarks(state):
                print(f"{label} {name} {case}".rstrip() + (f": {note}" if note else ""))
        print(self._verdict([*dict.fromkeys(step_of(name) for name, state in states.items() if state.missing)]))
        is_whole_check = len(chosen) == len(states)
        return int(any(state.missing for state in chosen.values()) or (is_whole_check and bool(self._changed_files)))

    def _verdict(self, incomplete_steps: list[str]) -> str:
        commit = self._commit.id[:COMMIT_DIGITS]
        if self._results.path.parent == self._scratch:
            return "These results count for no commit, because the working tree has uncommitted changes."
        changes = " The working tree has uncommitted changes, which are not checked." if self._changed_files else ""
        if incomplete_steps:
            return f"The release check of {commit} is incomplete. It lacks: {' '.join(incomplete_steps)}.{changes}"
        return f"The release check of {commit} is complete.{changes}"

    def _run_part(self, part: Part) -> None:
        state = self._progress(part, self._results.read())
        if not state.missing:
            return
        print(f"\n=== {part.name} ===", flush=True)
        began, start = time.monotonic(), now()
        outcome: Outcome
        try:
            if isinstance(part, Tests):
                outcome, note = "passed", part.run(PytestRun(partial(self._plan, part), bool(state.done)))
            else:
                outcome, note = "passed", part.run()
        except (StepFailed, OSError) as error:
            outcome, note = "failed", str(error)
        self._minutes[part.name] = (time.monotonic() - began) / 60
        self._require_same_tree()
        missing = self._progress(part, self._results.read()).missing.values()
        has_failed_test = any(entry and entry.outcome == "failed" and entry.time >= start for entry in missing)
        if not has_failed_test:  # otherwise the test would be reported twice, as itself and as its part
            commit = self._commit.id[:COMMIT_DIGITS]
            self._results.append(Entry(part.name, WHOLE, start, commit, self._inputs(part)[WHOLE], outcome, note))

    def _require_same_tree(self) -> None:
        if not self._changed_files and (changed := changed_files(self._commit.root, self._commit.id)):
            raise TreeChanged(", ".join(changed))

    def _plan(self, part: Tests) -> list[str]:
        """Write the plan for one run of pytest, and return the arguments of that run."""
        self._require_same_tree()
        state, inputs = self._progress(part, self._results.read()), self._inputs(part)
        del inputs[WHOLE]
        pending = inputs.keys() if state.missing.keys() == {WHOLE} else set(map(file_of, state.missing))
        plan = Plan(
            part=part.name,
            time=now(),
            commit=self._commit.id,
            is_clean=not self._changed_files,
            results=str(self._results.path),
            inputs={file: digest for file, digest in inputs.items() if file in pending},
            done_files=sorted(inputs.keys() - pending),
            done_tests=list(state.done),
            expected_skips=part.expected_skips,
        )
        path = self._scratch / "plan.json"
        path.write_text(json.dumps(plan._asdict()))
        plugin = ("-p", "tools.release_check_plugin", f"--release-plan={path}", "--continue-on-collection-errors")
        return [*plugin, *part.options, *part.paths]

    def _inputs(self, part: Part) -> dict[str, str]:
        """Return the digests of the part's test files, and under `WHOLE` that of the part itself."""
        if isinstance(part, Program):
            return {WHOLE: self._commit.digest(*part.sources)}
        folders = tuple(f"{path}/" for path in part.paths)
        found = (path for path in self._commit.files if path.startswith(folders) and TEST_FILE.fullmatch(path))
        files = (*_named_files(part), *found)
        return {WHOLE: self._commit.digest(), **{file: self._commit.digest(file) for file in files}}

    def _progress(self, part: Part, entries: list[Entry]) -> Progress:
        state, inputs = Progress(), self._inputs(part)
        latest: dict[str, Entry] = {}
        collected: dict[str, list[str]] = {}
        for entry in (entry for entry in entries if entry.part == part.name and entry.file in inputs):
            for case in cases_of(entry) if entry.outcome == "failed" else ():
                state.failures[case].append(entry)
            if entry.inputs == inputs[entry.file] and entry.outcome == "collected":
                collected[entry.file] = cases_of(entry)
            elif entry.inputs == inputs[entry.file]:
                latest.update(dict.fromkeys(cases_of(entry), entry))
        if whole := latest.get(WHOLE):
            state.note = whole.note
            if whole.outcome == "failed":
                state.missing[WHOLE] = whole
        for case in _required_cases(part, inputs, collected):
            result = latest.get(case)
            if result and result.outcome in DONE and (case or isinstance(part, Program)):
                state.done[case] = result
            else:
                state.missing[case] = result
        return state

    def _compact(self) -> None:
        """Drop the entries that a result for the current inputs has replaced. Failures stay, to name the second tries."""
        entries = self._results.read()
        inputs = {(part.name, file): digest for part in self._parts for file, digest in self._inputs(part).items()}
        current = {entry for entry in entries if inputs.get((entry.part, entry.file)) == entry.inputs}
        replaced = {(entry.part, entry.file) for entry in current}
        outdated = {entry for entry in entries if (entry.part, entry.file) in replaced} - current
        self._results.rewrite(entry for entry in entries if entry not in outdated or entry.outcome == "failed")


def _named_files(part: Tests) -> list[str]:
    return [file for file in map(file_of, part.paths) if file.endswith(".py")]


def _required_cases(part: Part, files: Collection[str], collected: dict[str, list[str]]) -> list[str]:
    """Return the cases of a part. A file stands for its unknown tests, and a named file or a part without tests is never done."""
    if isinstance(part, Program):
        return [WHOLE]
    named = _named_files(part)
    tests = {file: cases for file, cases in collected.items() if cases or file not in named}
    return [case for file in files if file != WHOLE for case in tests.get(file, [file])] or [WHOLE]


def _remarks(state: Progress) -> Iterator[tuple[str, str, str]]:
    """Yield the label, the case and the note for each line of the report about a part."""
    yield from (("EXPECTED SKIP", case, entry.note) for case, entry in state.done.items() if entry.outcome == "excused")
    yield from (("SECOND TRY", case, note) for case, note in state.second_tries())
    without_result = []
    for case, entry in state.missing.items():
        if entry and entry.outcome not in DONE:
            yield entry.outcome.upper(), case, entry.note
        elif case != WHOLE:  # the table shows a part without any result
            without_result.append(case)
    yield from (("MISSING", case, "") for case in without_result[:SHOWN_NAMES])
    if len(without_result) > SHOWN_NAMES:
        yield "MISSING", f"and {len(without_result) - SHOWN_NAMES} more tests or files", ""
