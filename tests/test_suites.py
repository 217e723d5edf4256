"""The division of tests into suites, their processes and repetitions, the failure of unexpected skips, and the lock files."""

import json
import os
import re
import socket
import subprocess
import sys
import tomllib
from itertools import count
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from harness.clients.operator import ask
from harness.networks.host_network import missing_requirement
from harness.networks.namespaces import machine_network
from harness.processes.command import run
from harness.processes.counters import Above, assert_counters
from harness.processes.process import serving_process
from harness.programs.program_import import import_program
from harness.suite.delays import SEED_VARIABLE
from harness.suite.fork_server import ForkedProcess
from harness.suite.skips import EXPECTED_SKIPS
from harness.suite.uses import TIMERS
from harness.suite.wait_monitor import Sample, longest_waits
from palaver.settings import ClusterSettings

pytestmark = pytest.mark.untimed

ROOT = Path(__file__).parent.parent
lock = import_program("lock")
needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


def run_pytest(project: Path, files: dict[str, str], *options: str) -> subprocess.CompletedProcess[str]:
    """Run pytest with the plugins of the harness in a project with these files."""
    for name, text in files.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(f"import os, pytest\n{text}")
    (project / "pytest.ini").write_text(f"[pytest]\npythonpath = {ROOT / 'tests'}")
    plugins = (
        "--disable-plugin-autoload",
        "-p",
        "pytest_timeout",
        "-p",
        "harness.suite.suites",
        "-p",
        "harness.suite.skips",
    )
    command = [sys.executable, "-m", "pytest", "-v", *plugins, *options]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ("--suite quick", "aj"),
        ("--suite slow", "bcefil"),
        ("--suite soak", "dgh"),
        ("--suite release", "k"),
        ("--suite slow --schedule alone", "fl"),
        ("--suite slow --schedule background", "i"),
        ("--suite slow --schedule parallel", "bce"),
        ("--suite soak --slice newest", "d"),
        ("--suite soak --slice simulations --schedule parallel", "g"),
        ("--suite release --schedule alone", ""),
        ("--suite soak --slice builds --schedule alone", "h"),
    ],
)
def test_each_test_belongs_to_one_suite_schedule_and_slice(options: str, names: str, tmp_path: Path) -> None:
    files = {
        "tests/unit/test_one.py": "def test_a(): pass\n@pytest.mark.slow\ndef test_b(): pass",
        "tests/unit/test_two.py": "@pytest.mark.soak\ndef test_g(): pass",
        "tests/unit/test_three.py": "@pytest.mark.measured_gaps\ndef test_l(): pass",
        "tests/test_image.py": "pytestmark = pytest.mark.soak\n@pytest.mark.release\ndef test_k(): pass",
        "tests/test_b.py": "pytestmark = pytest.mark.shaped_link\ndef test_f(): pass\n@pytest.mark.soak\ndef test_h(): pass",
        "tests/test_agents.py": "def test_c(): pass\n@pytest.mark.newest\ndef test_d(): pass",
        "tests/test_site.py": "@pytest.mark.untimed\ndef test_i(): pass\n@pytest.mark.quick\ndef test_j(): pass",
        "tests/unity/test_other.py": "def test_e(): pass",
    }
    done = run_pytest(tmp_path, files, *options.split())
    assert (done.returncode, sorted(re.findall(r"::test_(\w) PASSED", done.stdout))) == (0, [*names])


def test_launcher_refuses_a_short_link_timeout_to_a_test_that_does_not_run_alone(tmp_path: Path) -> None:
    assert TIMERS["default_timeouts"] == ClusterSettings().link_timeout_seconds
    for launch in (
        serving_process(tmp_path, tolerates_stalls=False),
        serving_process(tmp_path, "", "--workers=2", "--set=cluster.link_timeout_seconds=3"),
    ):
        with pytest.raises(RuntimeError, match=r"needs @pytest\.mark\.default_timeouts"), launch:
            pass


@needs_linux
def test_each_file_with_hosts_has_a_process_of_its_own_whose_crash_fails_one_test(tmp_path: Path) -> None:
    record = "def test_{}(): print('process', os.getpid())\n".format
    hosts = "pytestmark = pytest.mark.hosts\n"
    files = {
        "test_1.py": record("a"),
        "test_2.py": hosts + record("b") + record("c") + "def test_crash(): os._exit(7)\n" + record("d"),
        "test_3.py": hosts + record("e"),
        "test_4.py": record("f"),
    }
    output = run_pytest(tmp_path, files, "-rP").stdout
    a, b, c, d, e, f = re.findall(r"^process (\d+)", output, re.MULTILINE)
    assert (a, b, len({a, b, d, e})) == (f, c, 4)
    assert "the process of this file ended with 7" in output and "1 failed, 6 passed" in output


STARVING_TESTS = """
import subprocess, time
from pathlib import Path

zombies = []  # a child keeps its counters until it is reaped, so that a monitor that is itself late still reads them

def count_run(name):
    with open(name, "a") as runs:
        runs.write("x")
        return runs.tell()

def starve_a_child():
    pin = lambda: os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    children = [subprocess.Popen(["sh", "-c", "while :; do :; done"], preexec_fn=pin) for _ in range(8)]
    while int(Path(f"/proc/{children[0].pid}/schedstat").read_text().split()[1]) < 1.2e9:
        time.sleep(0.05)
    for child in children:
        child.kill()
    zombies.extend(children)

@pytest.fixture(scope="module")
def shared():
    count_run("fixtures")

@pytest.mark.measured_gaps(seconds=0.2)
def test_starved_once(shared):
    if count_run("once") == 1:
        starve_a_child()
        assert False, "a gap"

@pytest.mark.measured_gaps(seconds=0.2)
def test_always_starved():
    count_run("always")
    starve_a_child()
    assert False

def test_race():
    assert count_run("race") > 1
"""


@needs_linux
@pytest.mark.parametrize("marker", ["slow", "hosts"])
def test_failed_test_is_repeated_once_only_if_a_wait_for_a_processor_exceeded_its_timer(
    marker: str, tmp_path: Path
) -> None:
    output = run_pytest(tmp_path, {"test_a.py": f"pytestmark = pytest.mark.{marker}{STARVING_TESTS}"}).stdout
    runs = {name: len((tmp_path / name).read_text()) for name in ("fixtures", "once", "always", "race")}
    assert runs == {"fixtures": 2, "once": 2, "always": 2, "race": 1}
    repetitions = re.findall(r"^REPEATED test_a.py::(\w+) ([a-z ]+): ", output, re.MULTILINE)
    assert repetitions == [("test_starved_once", "passed"), ("test_always_starved", "failed again")]
    assert "failed with: AssertionError: a gap" in output and "not starved: the timer under test" in output
    assert "2 failed, 1 passed" in output


def test_waits_for_a_processor_add_up_only_while_a_thread_hardly_runs() -> None:
    waits = {"busy": [0.25] * 10, "stalled": [0.5, 0.5, 0.25, 0.5]}
    samples = [
        Sample(name, len(name), index / 2, (index + 1) / 2, seconds)
        for name, series in waits.items()
        for index, seconds in enumerate(series)
    ]
    assert longest_waits(samples) == {"busy": 0.25, "stalled": 1.25}


@needs_linux
def test_node_is_forked_unless_its_environment_needs_a_real_start(tmp_path: Path) -> None:
    for variables, kind in ({"PALAVER_NODE__NAME": "one"}, ForkedProcess), ({"TZ": "Asia/Tokyo"}, subprocess.Popen):
        with serving_process(tmp_path, **variables) as node:
            assert isinstance(node.process, kind)
            assert ask(node.http, "/readyz").status == 200
            node.stop()


@needs_linux
@pytest.mark.parametrize("argument", ["config-doc", "--no-such-option"])
def test_forked_command_has_the_result_of_a_real_start(argument: str) -> None:
    forked, real = run(argument), run(argument, TZ="Asia/Tokyo")
    assert (forked.returncode, forked.stdout, forked.stderr) == (real.returncode, real.stdout, real.stderr)


@pytest.mark.parametrize(
    ("code", "is_accepted"),
    [
        (f"def test_a(): pytest.skip({next(iter(EXPECTED_SKIPS))!r})", True),
        ("def test_a(): pytest.skip('no Helm')", False),
        ("@pytest.mark.skipif(True, reason='no Helm')\ndef test_a(): pass", False),
        ("@pytest.mark.xfail(reason='no Helm')\ndef test_a(): assert False", False),
        ("pytest.importorskip('helm', reason='no Helm')", False),
    ],
    ids=["listed", "call", "marker", "xfail", "module"],
)
def test_strict_skip_mode_fails_a_test_that_is_skipped_for_an_unlisted_reason(
    code: str, is_accepted: bool, tmp_path: Path
) -> None:
    done = run_pytest(tmp_path, {"test_a.py": code, "test_b.py": "def test_b(): pass"}, "--strict-skips")
    assert (done.returncode == 0) == is_accepted, done.stdout
    assert ("does not list: no Helm" in done.stdout) != is_accepted


def test_python_lock_file_satisfies_every_requirement_of_the_development_tools() -> None:
    """If this fails: `make lock`."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    locked = dict(re.findall(r"^([\w-]+)==(\S+)", (ROOT / "tests/locks/tools.txt").read_text(), re.MULTILINE))
    for requirement in map(Requirement, (*project["dependencies"], *project["optional-dependencies"]["dev"])):
        assert locked[canonicalize_name(requirement.name)] in requirement.specifier


@pytest.mark.parametrize("name", lock.PYTHON_LOCKS)
def test_python_lock_files_pin_exact_versions_and_name_no_registry(name: str) -> None:
    lines = [line for line in (ROOT / name).read_text().splitlines() if not line.startswith("#")]
    assert lines
    assert [line for line in lines if not re.fullmatch(r"[\w-]+==[\w.]+( ; [^/]+)?", line)] == []


@pytest.mark.parametrize("project", lock.npm_projects(), ids=lambda project: project.name)
def test_npm_lock_files_match_their_manifests_and_name_no_registry(project: Path) -> None:
    """If this fails: `make lock`."""
    manifest = json.loads((project / "package.json").read_text())
    packages = json.loads((project / "package-lock.json").read_text())["packages"]
    for kind in ("dependencies", "devDependencies"):
        assert packages[""].get(kind) == manifest.get(kind)
    assert [name for name, package in packages.items() if "resolved" in package] == []


@pytest.mark.skipif(missing_requirement() is not None, reason="needs network namespaces")
def test_each_test_process_has_its_own_ports_and_can_return_to_the_network_of_the_machine(tmp_path: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as ours,
        machine_network(),
        socket.create_server(("127.0.0.1", 0)) as outside,
    ):
        test = f"""
import socket
from harness.networks.namespaces import machine_network

def test_ports():
    for address in {ours.getsockname()}, {outside.getsockname()}:
        socket.create_server(address).close()
    with machine_network():
        socket.create_connection({outside.getsockname()}).close()
"""
        assert "1 passed" in run_pytest(tmp_path, {"test_ports.py": test}).stdout


RACING_TEST = """
import asyncio, socket

async def race():
    loop, arrived = asyncio.get_running_loop(), asyncio.Queue()
    pairs = [socket.socketpair() for _ in range(2)]
    for _, reader in pairs:
        loop.add_reader(reader, lambda reader=reader: arrived.put_nowait(reader.recv(1)))
    for _ in range(200):
        pairs[0][0].send(b"1")
        await asyncio.sleep(0.001)
        pairs[1][0].send(b"2")
        assert await arrived.get() + await arrived.get() == b"12", "overtaken"

@pytest.mark.parametrize("library", ["asyncio", "uvloop"])
def test_race(library):
    __import__(library).run(race())
"""


@needs_linux
def test_delays_fail_a_test_that_relies_on_the_order_of_two_connections(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for variable in (SEED_VARIABLE, "LD_PRELOAD"):
        monkeypatch.delenv(variable, raising=False)
    files = {"test_race.py": RACING_TEST}
    assert "2 passed" in run_pytest(tmp_path, files).stdout
    output = run_pytest(tmp_path, files, "--delays", "1").stdout
    assert "2 failed" in output and "AssertionError: overtaken" in output and "--delays 1" in output


async def test_assertion_about_counters_waits_for_the_values_and_reports_the_last_ones() -> None:
    readings = ({"sent": number, "lost": 0} for number in count())
    assert await assert_counters(readings.__next__, {"sent": Above(2), "lost": 0}) == {"sent": 3, "lost": 0}
    with pytest.raises(AssertionError, match="'lost': 0, 'unknown': None"):
        await assert_counters(lambda: {"lost": 0}, {"lost": 0, "unknown": 0}, seconds=0.01)


def test_no_test_of_real_nodes_asserts_on_counters_without_waiting() -> None:
    reading = re.compile(r'^ *assert .*(\b(metrics|stats|counters)\(| in \(await \S+\("/metrics"\)).*', re.MULTILINE)
    files = [file for folder in ("integration", "browser") for file in (ROOT / "tests" / folder).rglob("test_*.py")]
    found = [f"{file.name}: {line[0].strip()}" for file in files for line in reading.finditer(file.read_text("utf-8"))]
    assert files and not found, "use harness.processes.counters"
