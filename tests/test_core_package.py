"""The package palaver-core: what it contains, how it is installed, and its use beside palaver-rtc.

`make dist` and `make release-check` name their wheel in PALAVER_CORE_WHEEL, and an interpreter in PALAVER_PYTHON. Otherwise the
tests make a wheel from the library that `make tools` has compiled. The soak tests compile the package as a user does.
"""

import ast
import os
import re
import signal
import subprocess
import sys
import zipfile
from contextlib import ExitStack
from importlib.metadata import distributions
from pathlib import Path
from typing import Any

import pytest

import palaver
import palaver_core
from harness.networks.namespaces import machine_network
from harness.processes.clock_ahead import DAY, MovableClock
from harness.processes.command import clean_environ
from harness.programs.manual import code_blocks
from harness.releases.earlier_release import LAST_RELEASE, RELEASE_0_6, RELEASE_0_7, earlier_python, missing_history
from harness.releases.wheels import CORE_PROJECT, ROOT, core_wheel, node_wheel
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver import core, native
from palaver.core import _native

HELLO = ROOT / "examples/core/hello.py"
USER_PROGRAMS = ROOT / "tests/harness/releases/core_user.py"
SIMULATOR = {"simulate", "simulation_scenarios"}
NODE_ONLY = {*native.__all__, *SIMULATOR}
MAX_INSTALLED_BYTES = 10_000_000
BUILD_SECONDS = 900
TYPED_PROGRAM = """\
from palaver_core import AsyncCluster, BlockingCluster, PalaverError, ProductionNode, StoppedError

async def names(cluster: AsyncCluster) -> list[str]:
    return [member.name for member in cluster.members() + ProductionNode("ada").members()]

error: PalaverError = StoppedError()
BlockingCluster().broadcast("text")
"""
MEMBER_PROGRAM = """\
import sys
from palaver_core import BlockingCluster

with BlockingCluster(state_dir=sys.argv[1], seeds=sys.argv[2:], secret="0123456789abcdef" * 2, join_timeout=None) as cluster:
    for line in sys.stdin:
        print(repr(eval(line)), flush=True)
"""


def run(
    *command: str | Path, folder: Path | None = None, seconds: float = 2 * TIMEOUT_SECONDS, **variables: str
) -> str:
    environ = {name: value for name, value in clean_environ(**variables).items() if name != "PYTHONPATH"}
    done = subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, timeout=seconds)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def pip(python: Path, *arguments: str | Path, **options) -> None:
    run(sys.executable, "-m", "pip", "--quiet", "--python", python, *arguments, **options)


def empty_environment(folder: Path) -> Path:
    run(os.environ.get("PALAVER_PYTHON", sys.executable), "-m", "venv", "--without-pip", folder)
    return folder / "bin/python"


def site_packages(python: Path) -> Path:
    (folder,) = python.parents[1].glob("lib/python*/site-packages")
    return folder


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return Path(os.environ.get("PALAVER_CORE_WHEEL") or core_wheel(tmp_path_factory.mktemp("wheel")))


@pytest.fixture(scope="module")
def python(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return an interpreter that has only palaver-core."""
    python = empty_environment(tmp_path_factory.mktemp("venv"))
    pip(python, "install", "--no-index", wheel)
    return python


def test_the_wheel_installs_one_typed_package_with_its_licences_and_the_version_of_the_node(python: Path) -> None:
    (installed,) = distributions(path=[str(site_packages(python))])
    assert (installed.name, installed.version, installed.requires) == ("palaver-core", palaver.__version__, None)
    assert {file.parts[0] for file in installed.files} == {
        "palaver_core",
        f"palaver_core-{installed.version}.dist-info",
    }
    for name in ("LICENSE", "THIRD-PARTY-NOTICES.txt"):
        assert installed.read_text(f"licenses/{name}") == (ROOT / name).read_text("utf-8")


def test_the_example_of_the_readme_prints_its_broadcast(python: Path) -> None:
    assert code_blocks("README.md", "python", "Import the native core") == [HELLO.read_text()]
    assert run(python, HELLO) == "b'hello'\n"


def test_the_package_has_a_description_with_the_example(python: Path) -> None:
    """`make dist` also runs `twine check --strict`."""
    (installed,) = distributions(path=[str(site_packages(python))])
    assert installed.metadata["Description-Content-Type"].startswith("text/markdown")
    assert HELLO.read_text() in installed.read_text("METADATA")


def test_the_examples_and_the_building_blocks_need_only_the_package(python: Path, tmp_path: Path) -> None:
    """Servers and interactive programs are only imported here. Other tests operate them."""
    statements = (each for path in HELLO.parent.glob("*.py") for each in ast.walk(ast.parse(path.read_text())))
    imports = {ast.unparse(each) for each in statements if isinstance(each, ast.Import | ast.ImportFrom)}
    blocks = [each for each in code_blocks("docs/building-blocks.md", "python") if "sys.argv" not in each]
    run(python, "-c", "\n".join([*imports, *blocks]), folder=tmp_path)
    run(python, HELLO.with_name("without_asyncio.py"))


def test_the_package_works_without_palaver_and_under_its_own_name(python: Path) -> None:
    run(python, "-P", USER_PROGRAMS, "alone")


class MemberProcess:
    """Process of MEMBER_PROGRAM, which ends with `stack`."""

    def __init__(self, stack: ExitStack, python: Path, state: Path, *seeds: str, **variables: str) -> None:
        self.log = state.with_suffix(".log")
        command = python, "-I", "-c", MEMBER_PROGRAM, state, *seeds
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": stack.enter_context(self.log.open("w"))}
        self.process = stack.enter_context(
            subprocess.Popen(command, env=clean_environ(**variables), text=True, **pipes)
        )
        stack.callback(self.process.kill)

    def evaluate(self, expression: str) -> Any:
        print(expression, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, self.log.read_text()
        return ast.literal_eval(answer)

    def count_alive(self) -> int:
        return self.evaluate("sum(member.status == 'alive' for member in cluster.members())")


@pytest.mark.soak  # clock_jumps.rs simulates the same, and test_records_with_wrong_clocks.py has real nodes
@pytest.mark.timeout(BUILD_SECONDS)
def test_a_wrong_clock_is_logged_and_its_member_returns_after_the_correction(python: Path, tmp_path: Path) -> None:
    clock = MovableClock(tmp_path)
    with ExitStack() as stack:
        ada = MemberProcess(stack, python, tmp_path / "ada")
        seed = ada.evaluate("cluster.address")
        ben = MemberProcess(stack, python, tmp_path / "ben", seed)
        cleo = MemberProcess(stack, python, tmp_path / "cleo", seed, **clock.environment)
        poll_until(lambda: ada.count_alive() == ben.count_alive() == cleo.count_alive() == 3)
        clock.shift(365 * DAY)
        cleo.process.send_signal(signal.SIGSTOP)
        poll_until(lambda: ada.count_alive() == ben.count_alive() == 2)
        cleo.process.send_signal(signal.SIGCONT)
        poll_until(lambda: all("differ by hours" in member.log.read_text() for member in (ada, ben)))
        poll_until(lambda: all("synchronize the clocks" in member.log.read_text() for member in (ada, ben, cleo)))
        clock.shift(0)
        poll_until(lambda: ada.count_alive() == ben.count_alive() == cleo.count_alive() == 3)


def start_holder(process: MemberProcess, *seeds: str, bind: str = "127.0.0.1:0") -> str:
    """Start a member without saved state as `holder`, open its map as `shared`, and return its address."""
    address = process.evaluate(f"(holder := BlockingCluster({bind!r}, seeds={seeds}, join_timeout=None)).address")
    process.evaluate(f"len(shared := holder.shared_map({TIMEOUT_SECONDS}))")
    return address


def write_and_flush(process: MemberProcess, value: bytes) -> None:
    assert process.evaluate(f"shared.set('key', {value}) or holder.flush({TIMEOUT_SECONDS})") == []


def test_a_rolling_restart_keeps_the_map_and_the_last_holder_reports_its_loss(python: Path, tmp_path: Path) -> None:
    with ExitStack() as stack:
        ada, ben = (MemberProcess(stack, python, tmp_path / name) for name in ("ada", "ben"))
        seed = start_holder(ada)
        start_holder(ben, seed)
        ada.evaluate("[shared.set(str(key), b'') for key in range(1_000)]")
        for process, seeds, bind in ((ada, [], seed), (ben, [seed], "127.0.0.1:0")):
            assert process.evaluate("holder.leave(None)")
            start_holder(process, *seeds, bind=bind)
            assert process.evaluate("len(shared)") == 1_000
        assert [process.evaluate("holder.leave(None)") for process in (ada, ben)] == [True, False]


def test_a_write_after_a_lone_restart_replaces_one_from_a_year_ahead(python: Path, tmp_path: Path) -> None:
    clock = MovableClock(tmp_path)
    with ExitStack() as stack:
        ada = MemberProcess(stack, python, tmp_path / "ada")
        ben = MemberProcess(stack, python, tmp_path / "ben", **clock.environment)
        start_holder(ben, seed := start_holder(ada))
        clock.shift(365 * DAY)
        ben.evaluate("shared.set('key', b'wrong clock')")
        clock.shift(0)
        poll_until(lambda: ada.evaluate("shared.get('key')") == b"wrong clock")
        ben.evaluate("holder.leave()")
        ben = MemberProcess(stack, python, tmp_path / "restarted")
        start_holder(ben)
        write_and_flush(ben, b"later")
        ben.evaluate(f"holder.driver.join([{seed!r}])")
        poll_until(lambda: ada.evaluate("shared['key']") == ben.evaluate("shared['key']") == b"later")


@pytest.mark.soak  # builds an older release
@pytest.mark.timeout(BUILD_SECONDS)
def test_a_holder_of_the_last_release_converges_despite_wrong_clocks_and_inherits_the_map(
    python: Path, tmp_path: Path
) -> None:
    if reason := missing_history():
        pytest.skip(reason)
    clock = MovableClock(tmp_path)
    with ExitStack() as stack:
        earlier = MemberProcess(stack, earlier_python(LAST_RELEASE), tmp_path / "earlier")
        current = MemberProcess(stack, python, tmp_path / "current", **clock.environment)
        start_holder(current, start_holder(earlier))
        for shift in (3_600, -3_600, 0):
            clock.shift(shift)
            for writer, reader, value in ((current, earlier, b"current"), (earlier, current, b"earlier")):
                write_and_flush(writer, value)
                assert reader.evaluate("shared['key']") == value
        assert current.evaluate("holder.leave(None)")
        assert earlier.evaluate("holder.driver.counters()['refused']") == 0
        assert earlier.evaluate("shared['key']") == b"earlier"


@pytest.mark.soak  # builds older releases
@pytest.mark.timeout(2 * BUILD_SECONDS)
def test_a_member_of_release_0_6_and_the_map_of_release_0_7_are_refused_with_the_cause(
    python: Path, tmp_path: Path
) -> None:
    if reason := missing_history():
        pytest.skip(reason)
    with ExitStack() as stack:
        seed = MemberProcess(stack, python, tmp_path / "seed")
        member = MemberProcess(
            stack, earlier_python(RELEASE_0_6), tmp_path / "member", seed.evaluate("cluster.address")
        )
        poll_until(lambda: all("it runs Palaver 0.6 or earlier" in each.log.read_text() for each in (seed, member)))
        assert seed.count_alive() == 1
        holder = MemberProcess(stack, earlier_python(RELEASE_0_7), tmp_path / "holder")
        current = MemberProcess(stack, python, tmp_path / "current")
        address = start_holder(holder)
        write_and_flush(holder, b"earlier")
        start_holder(current, address)
        poll_until(lambda: "the shared map of Palaver 0.7" in current.log.read_text())
        assert current.evaluate("len(shared)") == 0
        assert all("upgrade the older members" in each.log.read_text() for each in (seed, current))


@pytest.mark.quick
def test_the_bindings_name_python_modules_only_through_their_package() -> None:
    """A literal `palaver.core.events` would fail in palaver-core: write `module_name!("events")`."""
    sources = ROOT / "rust/bindings/src"
    naming = {path.name for path in sources.rglob("*.rs") if re.search(r'import.*"palaver\.', path.read_text("utf-8"))}
    assert naming == set()


def test_the_package_and_its_stub_have_all_names_of_the_core_but_those_of_a_node(python: Path) -> None:
    code = "from palaver_core import *; import palaver_core as core; print((core.__all__, core._native.__all__))"
    exported, compiled = map(set, ast.literal_eval(run(python, "-c", code)))
    assert exported == set(palaver_core.__all__) - NODE_ONLY >= set(core.__all__) - NODE_ONLY
    assert compiled == set(_native.__all__) - NODE_ONLY
    stub = ast.parse((site_packages(python) / "palaver_core/_native.pyi").read_text("utf-8"))
    declared = {node.name for node in stub.body if isinstance(node, ast.ClassDef | ast.FunctionDef)}
    assert declared & set(_native.__all__) == compiled - {"IS_DEBUG_BUILD"}


def test_mypy_finds_only_the_mistake_in_a_program_of_the_package(python: Path, tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(TYPED_PROGRAM)
    command = [sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "program.py"]
    report = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    assert re.findall(r"^(\S+): error: .*\[(.*)\]$", report, re.MULTILINE) == [("program.py:7", "arg-type")], report


def test_both_packages_form_a_cluster_in_one_process_and_are_replaced_independently(
    wheel: Path, tmp_path: Path
) -> None:
    python, other = empty_environment(tmp_path / "venv"), node_wheel(tmp_path)
    with zipfile.ZipFile(other) as node_files, zipfile.ZipFile(wheel) as core_files:
        folders = [{name.partition("/")[0] for name in files.namelist()} for files in (node_files, core_files)]
    assert folders[0].isdisjoint({*folders[1], "palaver_core.py"})
    install = ("install", "--no-index", "--no-deps", "--no-compile")
    pip(python, *install, other, wheel)
    pip(python, *install, "--force-reinstall", wheel)
    run(python, "-P", USER_PROGRAMS, "mixed")
    pip(python, "uninstall", "--yes", "palaver-rtc")
    assert run(python, HELLO) == "b'hello'\n"


@pytest.fixture
def build_options(tmp_path: Path) -> dict[str, object]:
    """Return options of `run` for a build from nothing, unless CARGO_TARGET_DIR is set."""
    return {"seconds": BUILD_SECONDS, "CARGO_TARGET_DIR": os.environ.get("CARGO_TARGET_DIR", str(tmp_path / "target"))}


@pytest.mark.soak
@pytest.mark.timeout(BUILD_SECONDS)
def test_the_commands_of_the_readme_install_a_small_package_from_the_clone(tmp_path: Path, build_options) -> None:
    (commands,) = code_blocks("README.md", "sh", "Import the native core")
    with machine_network():
        output = run("bash", "-ec", commands.replace("~/", f"{tmp_path}/"), folder=ROOT, **build_options)
    assert output.endswith("b'hello'\n")
    files = tmp_path.glob("*/lib/python*/site-packages/palaver_core*/**/*")
    assert 0 < sum(file.stat().st_size for file in files) < MAX_INSTALLED_BYTES


@pytest.mark.soak
@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize("source", ["git", "sdist"])
def test_pip_compiles_and_installs_the_package(source: str, tmp_path: Path, build_options) -> None:
    requirement = f"git+{ROOT.as_uri()}#subdirectory=rust/core"
    if source == "sdist":
        code = f"import build_backend; build_backend.build_sdist({str(tmp_path)!r})"
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        run(sys.executable, "-c", code, folder=CORE_PROJECT, PATH=path)
        (requirement,) = tmp_path.glob("*.tar.gz")
    python = empty_environment(tmp_path / "venv")
    with machine_network():
        pip(python, "install", "--no-cache-dir", requirement, **build_options)
    run(python, "-P", USER_PROGRAMS, "alone")
    assert run(python, HELLO) == "b'hello'\n"
