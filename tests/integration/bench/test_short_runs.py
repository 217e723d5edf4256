"""Every benchmark runs to its end with all its parts. The runs use the debug build, so their figures mean nothing."""

import re
import subprocess
import sys

import pytest

from benches.targets import BENCHMARKS, ROOT
from harness.networks.namespaces import machine_network

SHORT_RUNS = {
    **{target: f"{row.command} {row.quick}" for target, row in BENCHMARKS.items() if row.quick},
    "rolling-restart": "-m benches.rooms.rolling_restart --quick",
    "sim": "-m benches.gossip.simulate --quick",
}
"""Arguments of Python for a short run, by target of make."""
HELPER_PROGRAMS = {
    "benches.all_tables",
    "benches.broadcasts.broadcast_distance",
    "benches.broadcasts.broadcast_members",
    "benches.gossip.map_member",
    "benches.interfaces.follower",
    "benches.interfaces.stall_meter",
    "benches.networks.impaired_viewer",
    "benches.networks.sender_programs",
    "benches.program",
    "benches.targets",
}
"""Programs in benches/ that only make or a benchmark starts."""
INCOMPLETE = re.compile(r"^Skipped: .*|.*\bnot measured\b.*", re.MULTILINE)
"""Line by which a benchmark reports a part that failed or could not run, although its exit status is 0."""


@pytest.mark.soak
@pytest.mark.default_timeouts
@pytest.mark.timeout(1000)
@pytest.mark.parametrize("target", SHORT_RUNS)
def test_short_run_of_a_benchmark_measures_every_part(target: str) -> None:
    # An interrupted benchmark stops its servers.
    command = ["timeout", "--foreground", "--signal=INT", "900", sys.executable, *SHORT_RUNS[target].split()]
    with machine_network():  # benchmarks download their rivals
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    assert (done.returncode, INCOMPLETE.findall(done.stdout)) == (0, []), done.stdout
    assert "| verdict |" not in done.stdout or target == "rolling-restart"


@pytest.mark.quick
def test_every_benchmark_program_that_compiles_no_clone_has_a_short_run() -> None:
    programs = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for path in (*ROOT.glob("benches/*.py"), *ROOT.glob("benches/*/*.py"))
        if '__name__ == "__main__"' in path.read_text()
    }
    tests = (ROOT / "tests/integration/bench/test_benchmark_report.py").read_text()
    tested = set(re.findall(r'run_benchmark\("([\w.]+)"', tests))
    with_short_run = {arguments.split()[1] for arguments in SHORT_RUNS.values()}
    assert programs - tested - with_short_run == {"benches.gateway.first_start", *HELPER_PROGRAMS}
