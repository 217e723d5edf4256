"""The dependencies with their licence notices, the installer behind `make setup`, and the workflow for GitHub."""

import ast
import os
import re
import shutil
import signal
import subprocess
import sys
import tomllib
from contextlib import suppress
from functools import cache
from importlib.metadata import distributions, packages_distributions, version
from pathlib import Path

import pytest

from harness.networks.namespaces import machine_network
from harness.programs.program_import import import_program

ROOT = Path(__file__).parent.parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
NEEDED, EXTRAS = PROJECT["dependencies"], PROJECT["optional-dependencies"]
EXTRA = [*EXTRAS["otel"], *EXTRAS["nats"], *EXTRAS["s3"]]
install, notices = import_program("install"), import_program("notices")
distributions_by_module = cache(packages_distributions)  # reads the file lists of all packages


def name_of(requirement: str) -> str:
    return re.split(r"[^\w.-]", requirement)[0].lower().replace("_", "-")


def imported() -> set[str]:
    """The distributions whose modules the source imports by name."""
    modules = set()
    for path in (ROOT / "python").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.Import):
                modules |= {each.name for each in node.names}
            elif isinstance(node, ast.ImportFrom) and node.level == 0 and node.module:
                modules |= {node.module}
    optional = {"opentelemetry", "nats", "botocore", "urllib3", "pytest"}
    outside = {each.split(".")[0] for each in modules} - sys.stdlib_module_names - {"palaver"} - optional
    homes = distributions_by_module() | {
        "livekit": ["livekit-protocol"],
        "google": ["protobuf"],
    }  # livekit-api shares the namespace
    return {home.lower().replace("_", "-") for module in outside for home in homes[module]}


@pytest.mark.untimed
def test_declared_dependencies_match_the_imports_of_the_source() -> None:
    assert imported() == {name_of(each) for each in NEEDED}


@pytest.mark.parametrize("requirement", [*NEEDED, *EXTRA])
def test_every_dependency_has_a_lower_and_an_upper_bound(requirement: str) -> None:
    assert re.search(r">=[\d.]+,<[\d.]+$", requirement)


def libraries_with_private_use(source: str) -> set[str]:
    """Return the imported libraries whose private names a module may use, or whose names it replaces.

    A name that the module reads, but does not define, may belong to any of its libraries.
    """
    nodes = [*ast.walk(ast.parse(source))]
    origins = {}
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom):
            for alias in node.names:
                library = (getattr(node, "module", None) or alias.name).split(".")[0]
                if library not in sys.stdlib_module_names and library != "palaver":
                    origins[alias.asname or alias.name.split(".")[0]] = library

    def origin(expression: ast.expr) -> str | None:
        return origins.get(ast.unparse(expression).split(".")[0])

    attributes = [node for node in nodes if isinstance(node, ast.Attribute)]
    stored = [node for node in attributes if isinstance(node.ctx, ast.Store)]
    defined = {node.attr for node in stored} | {getattr(node, "name", getattr(node, "id", "")) for node in nodes}
    foreign = [node for node in attributes if re.match("_[^_]", node.attr) and node.attr not in {*defined, "_replace"}]
    found = {origin(node) for node in stored}
    for node in foreign:
        if ast.unparse(node.value) in ("self", "super()"):
            found |= {origin(base) for owner in nodes if isinstance(owner, ast.ClassDef) for base in owner.bases}
        else:
            found |= {*origins.values()}
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and re.search(r"[. ]_[^_]", ast.unparse(node)):
            found |= {origins.get(alias.asname or alias.name) for alias in node.names}
    return {library for library in found if library}


@pytest.mark.untimed
def test_libraries_whose_private_names_are_used_are_bounded_by_the_tested_minor_version() -> None:
    texts = (path.read_text("utf-8") for path in (ROOT / "python").rglob("*.py"))
    own = "|".join(("palaver", *sys.stdlib_module_names))
    sources = filter(re.compile(rf"^ *(from|import) (?!({own})\b)", re.MULTILINE).search, texts)  # parsing takes long
    libraries = set().union(*map(libraries_with_private_use, sources))
    assert libraries >= {"aiohttp", "aioice", "aiortc"}
    requirements = {name_of(requirement): requirement for requirement in (*NEEDED, *EXTRA)}
    for name in (name_of(home) for library in libraries for home in distributions_by_module()[library]):
        major, minor, patch, *_ = *version(name).split("."), "0"
        assert requirements[name].endswith((f",<{major}.{int(minor) + 1}", f",<{major}.{minor}.{int(patch) + 1}"))


def test_the_dev_extra_includes_the_optional_dependencies() -> None:
    assert set(EXTRA) <= set(EXTRAS["dev"])


def test_the_editable_wheel_installs_entry_point_dependencies_and_source_path(tmp_path: Path) -> None:
    wheel = install.editable_wheel(tmp_path)
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-index", "--target"]
    subprocess.run([*pip, tmp_path / "there", wheel], check=True)
    (there,) = distributions(path=[str(tmp_path / "there")])
    assert (there.name, there.version) == (PROJECT["name"], PROJECT["version"])
    assert [each for each in there.requires or () if "extra ==" not in each] == NEEDED
    assert [each.value for each in there.entry_points] == ["palaver.cli:main", "palaver.pytest_plugin"]
    assert (tmp_path / "there/palaver.pth").read_text().strip() == str(ROOT / "python")


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("    Building [====>      ] 45/132: ring, syn(build)\n", "45 of 132 parts, ring"),
        ("   Compiling ring v0.17.14\n", None),
        ("    Blocking waiting for file lock on build directory\n", "waiting for another build"),
    ],
)
def test_build_progress_is_parsed_from_cargo_output(line: str, told: str | None) -> None:
    assert install.cargo_activity(line) == told


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("Collecting aiohttp<4,>=3.14 (from palaver-rtc==0.1.0)\n", "fetching aiohttp"),
        ("  Downloading av-18.1.1-cp311-abi3-manylinux_2_28_x86_64.whl (36.6 MB)\n", "fetching av (36.6 MB)"),
        ("Installing collected packages: ifaddr, uvloop, rich\n", "unpacking 3"),
        ("Successfully installed ifaddr-0.2.0\n", None),
    ],
)
def test_install_progress_is_parsed_from_pip_output(line: str, told: str | None) -> None:
    assert install.pip_activity(line) == told


def test_a_failed_install_step_shows_its_output_without_the_progress_bar(tmp_path: Path) -> None:
    step = install.InstallationStep("native core", tmp_path / "core.log")
    says = "print('    Building [=> ] 1/2: ring\\rerror: no linker'); raise SystemExit(1)"
    with pytest.raises(install.CommandFailed) as failed:
        step.run([sys.executable, "-c", says], install.cargo_activity)
    assert str(failed.value).startswith("error: no linker\n")
    assert "Building" not in str(failed.value)
    assert step.doing == "1 of 2 parts, ring"


def test_versions_of_third_party_crates_stand_only_in_the_workspace() -> None:
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
    used = set()
    for member in workspace["members"]:
        manifest = tomllib.loads((ROOT / member / "Cargo.toml").read_text())
        for table in (manifest, *manifest.get("target", {}).values()):
            for name, source in (table.get("dependencies", {}) | table.get("dev-dependencies", {})).items():
                assert isinstance(source, dict) and "version" not in source, f"{member} has a version of {name}"
                used |= {name} if source.get("workspace") else set()
    assert used == set(workspace["dependencies"])


def test_licence_notices_are_those_of_the_locked_crates() -> None:
    with machine_network():
        is_current = notices.NOTICES.read_text("utf-8") == notices.render(notices.linked_crates())
    assert is_current, "run `make notices`"


def test_a_linked_crate_without_a_licence_text_is_refused(tmp_path: Path) -> None:
    with pytest.raises(notices.MissingNotice, match="unlicensed"):
        notices.render([notices.Crate("unlicensed", "1.0.0", "MIT OR Apache-2.0", "", tmp_path)])


@pytest.mark.skipif(shutil.which("actionlint") is None, reason="needs actionlint")
def test_the_github_workflow_passes_actionlint() -> None:
    subprocess.run(["actionlint", ".github/workflows/ci.yml"], cwd=ROOT, check=True)


def linked_crates(crate: Path) -> set[str]:
    """Return the folders in rust/ of a crate and of all its dependencies in this repository."""
    dependencies = tomllib.loads((crate / "Cargo.toml").read_text()).get("dependencies", {}).values()
    paths = [
        (crate / source["path"]).resolve() for source in dependencies if isinstance(source, dict) and "path" in source
    ]
    return {str(crate.relative_to(ROOT.resolve() / "rust"))}.union(*map(linked_crates, paths))


@pytest.mark.parametrize("crate", sorted(linked_crates(ROOT.resolve() / "rust/media")))
def test_a_media_engine_older_than_its_source_is_detected_as_outdated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, crate: str
) -> None:
    monkeypatch.setattr(install, "ROOT", tmp_path)
    for place in ("Cargo.lock", f"rust/{crate}/src/lib.rs", "rust/media/Cargo.toml"):
        (tmp_path / place).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / place).touch()
    engine = tmp_path / "lib_engine.so"
    assert not install.is_current_engine(engine), "there is none"
    engine.touch()
    assert install.is_current_engine(engine)
    later = engine.stat().st_mtime + 1
    os.utime(tmp_path / f"rust/{crate}/src/lib.rs", (later, later))
    assert not install.is_current_engine(engine)


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A source tree as far as the installer looks at it. Its cargo never comes to an end."""
    for folder in ("tools", ".venv", "rust/media"):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("tools/install.py", "Cargo.toml", "rust/media/Cargo.toml", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path / name)
    cargo = tmp_path / "cargo"
    cargo.write_text('#!/bin/sh\n[ "$1" = --version ] && exec echo cargo 1.999\necho $$ > "$0.pid"\nexec sleep 600\n')
    cargo.chmod(0o755)
    return tmp_path


def test_a_background_build_of_the_media_engine_stops_when_its_node_stops(clone: Path) -> None:
    command = [sys.executable, clone / "tools/install.py", clone / ".venv", "--core", "engine", "--behind"]
    path = f"{clone}:{os.environ['PATH']}"
    told = clone / "cargo.pid"
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env={"PATH": path}) as build:
        while not (told.exists() and told.read_text()):
            assert build.poll() is None
        cargo = Path("/proc", told.read_text().strip())
        assert os.getpriority(os.PRIO_PROCESS, int(cargo.name)) == min(os.nice(0) + install.BACKGROUND_NICENESS, 19)
        assert os.sched_getscheduler(int(cargo.name)) != os.SCHED_IDLE, "a busy call would stop the build"
        assert build.stdin is not None
        build.stdin.close()  # as by a node that ends, in whatever way
        assert build.wait(60) == -signal.SIGTERM
    with suppress(OSError):  # it is gone
        while (cargo / "cmdline").read_text():
            pass


def test_make_refuses_an_old_python_and_says_how_to_get_a_newer_one(clone: Path) -> None:
    (clone / "sitecustomize.py").write_text("import sys; sys.version_info = (3, 13, 5)")
    command = ["make", "--file", ROOT / "Makefile", f"PYTHON=PYTHONPATH={clone} {sys.executable}", "wheel"]
    done = subprocess.run(command, cwd=clone, capture_output=True, text=True)
    assert done.returncode == 2
    assert "needs Python 3.14 or newer: make PYTHON=python3.14 wheel" in done.stdout
    assert "micromamba create" in done.stdout
