"""The programs behind `make check` and `make soak`: the selection of tests for a change, the slices, and the summary of steps."""

import re
import subprocess
from functools import partial
from pathlib import Path

import pytest
from tools import check, soak
from tools.steps import INTERRUPTED, ROOT, run, run_steps

from harness.suite.slices import SLICES, slice_of

pytestmark = pytest.mark.quick

TEST_FOLDERS = tuple(f"tests/{name}/" for name in ("unit", "properties", "integration", "browser"))


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs a clone")
def test_every_source_file_has_an_area_and_every_path_of_an_area_exists() -> None:
    """To fix: edit tools/areas.toml."""
    sources = [
        path for path in check.git("ls-files") if not (path.startswith(TEST_FOLDERS) or check.is_test_file(path))
    ]
    assert [path for path in sources if check.area_of(path) is None] == []
    patterns = [pattern for area in check.AREAS.values() for pattern in (*area.sources, *area.tests)]
    assert [pattern for pattern in patterns if not any(ROOT.glob(pattern))] == []
    assert max(area.minutes for area in check.AREAS.values()) <= check.SLOW_MINUTES


@pytest.mark.parametrize(
    ("paths", "selected"),
    [
        (["python/palaver/doors/livekit/participant.py"], ["livekit"]),
        (["python/palaver/doors/guard.py", "docs/events.md"], ["doors", "manual"]),
        (["README.md", "rust/turn/src/lib.rs", "python/palaver/media/turn/service.py"], ["turn", "manual"]),
        (["CHANGELOG.md", "docs/protocol.md", "rust/consensus/src/lib.rs"], ["voting", "manual"]),
        (["tests/integration/failures/test_failure_table.py"], ["failures"]),
        (["python/palaver/errors.py"], ["shared"]),
        (["python/palaver/new_package/module.py"], ["shared"]),
        (["python/palaver/media/turn/service.py", "tests/integration/turn/test_turn_server.py"], ["turn"]),
        (["tests/browser/test_firefox.py"], ["tests/browser/test_firefox.py"]),
        (["tests/integration/turn/conftest.py"], ["turn"]),
        (["tests/integration/turn/test_deleted.py"], []),
    ],
)
def test_change_selects_the_tests_of_its_areas(paths: list[str], selected: list[str]) -> None:
    plan = check.plan_for(paths)
    assert ([*plan.selected], plan.left_out) == (selected, [])


def test_areas_that_do_not_fit_into_the_time_are_named_with_their_command() -> None:
    packages = ("client", "media", "rtc", "cluster/rooms", "app")
    plan = check.plan_for(f"python/palaver/{package}/module.py" for package in packages)
    assert next(iter(plan.selected)) == "media"
    assert sum(area.minutes for area in plan.selected.values()) <= check.SLOW_MINUTES
    assert sorted([*plan.selected, *plan.left_out]) == ["clients", "cluster", "embedding", "media"]
    assert f'make check ARGS="--area {" ".join(plan.left_out)}"' in check.describe_left_out(plan.left_out)


def test_change_is_the_unpushed_work_or_else_the_last_commit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(check, "ROOT", tmp_path)

    def commit(name: str) -> None:
        (tmp_path / name).write_text(name)
        check.git("add", name)
        check.git("-c", "user.name=Ada", "-c", "user.email=ada@example.test", "commit", "--no-gpg-sign", "-m", name)

    def change() -> list[str]:
        return check.changed_files(check.default_revisions())

    check.git("init", "--initial-branch=main")
    commit("first")
    check.git("branch", "pushed")
    commit("second")
    commit("möwe 3")
    assert change() == ["möwe 3"]
    (tmp_path / "first").write_text("edited")
    assert change() == ["first"]
    assert check.changed_files("HEAD~1^!") == ["second"]
    assert check.changed_files("HEAD~1") == ["first", "möwe 3"]
    check.git("branch", "--set-upstream-to=pushed")
    assert change() == ["first", "möwe 3", "second"]
    check.git("switch", "--discard-changes", "--create", "topic", "HEAD~1")
    commit("third")
    commit("fourth")
    assert change() == ["fourth", "third"], "a branch without an upstream is compared with its merge base on main"
    with pytest.raises(subprocess.CalledProcessError):
        check.changed_files("unknown")


@pytest.mark.slow
@pytest.mark.untimed
def test_changed_test_file_counts_only_if_it_has_slow_tests() -> None:
    kept = ["README.md", "tests/test_imports.py"]
    assert check.without_other_suites([*kept, "tests/test_readme.py", "tests/test_containers.py"]) == kept


def test_failed_step_fails_the_check_but_does_not_end_it(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ARGS", "of make")
    commands = {
        "fails": ("sh", "-c", "exit 3"),
        "missing": ("no-such-program",),
        "passes": ("sh", "-c", '[ -z "$ARGS" ]'),
    }
    assert run_steps({name: partial(run, *command) for name, command in commands.items()}) == 1
    results = re.findall(r"^(\w+) +[\d.]+ min  (\w+)", capfd.readouterr().out, re.MULTILINE)
    assert results == [("fails", "FAILED"), ("missing", "FAILED"), ("passes", "passed")]


def test_ctrl_c_ends_the_check_with_its_summary(capsys: pytest.CaptureFixture[str]) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    assert run_steps({"first": interrupt, "second": pytest.fail}) == INTERRUPTED
    assert re.findall(r"min  (.+)", capsys.readouterr().out) == ["interrupted", "not run"]


def test_every_slice_has_exactly_one_rule_of_make() -> None:
    rules = set(re.findall(r"^soak-([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    assert rules - {"list"} == soak.PROGRAMS.keys()
    assert rules.isdisjoint(SLICES)


@pytest.mark.parametrize(
    ("test_id", "name"),
    [
        (
            "tests/integration/cluster/test_operations.py::test_random_operations_break_no_promise[3]",
            "random-operations-1",
        ),
        ("tests/integration/cluster/test_operations.py::test_clones", "fixed-operations"),
        ("tests/integration/cluster/test_tickets.py::test_expiry", "real-clusters"),
        ("tests/compat/test_last_release.py::test_all[clients-tests/browser]", "old-clients"),
        ("tests/browser/test_livekit_javascript.py::test_feature", "livekit"),
        ("tests/browser/test_demo_page_errors.py::test_error", "browser-pages"),
        ("tests/new_folder/test_new.py::test_new", "protocols"),
    ],
)
def test_soak_test_belongs_to_the_first_slice_that_matches(test_id: str, name: str) -> None:
    assert slice_of(test_id) == name
