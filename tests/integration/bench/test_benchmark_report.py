"""`make bench` measures the figures of the README and the costs beside baselines, and writes them as tables and charts."""

import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from xml.etree import ElementTree

import pytest
from matplotlib.image import imread

from benches.broadcasts.broadcast_members import MESSAGE_BYTES, Run, Tally, messages
from benches.common.loaded_node import LoadedNode
from benches.program import Skipped, WorkMissing, install
from benches.servers.deployments import Machine, physical_cores
from benches.servers.load_curve import LoadPoint
from benches.servers.machine_figures import CENTRIFUGO_1, NODE, Results, find_doubts
from benches.servers.rival_servers import SOURCES, Side, build_clients
from harness.networks.host_network import needs_hosts
from harness.programs.go import GO, QUICK_BUILD
from harness.programs.npm import needs_npm
from harness.programs.readme import WITHOUT_BUILDS, commands, terminal
from palaver.cli.bench import call_script
from palaver.core import BroadcastReceived

ROOT = Path(__file__).parents[3]
CALLERS = ROOT / "target" / "debug" / "palaver-callers"
pytestmark = pytest.mark.timeout(600)
COSTS = ["whole call of ten minutes, two workers", "second of a person in a call, two workers"] + [
    f"{operation}, {deployment}"
    for operation in ("set-up of a call", "message", "join", "leave")
    for deployment in ("one node", "four workers", "three nodes")
]
FIGURES = (
    "relay",
    "relay",
    "join",
    "fan-out",
    "relay",
    "join",
    "fan-out",
    "merge",
    "insertion",
    "selection",
    "Ed25519",
    "signature",
    "broadcast",
    "broadcast",
    "broadcast",
    "media",
    "set-up",
    "set-up",
    "join",
    "relay",
    "join",
    "join",
)


def run_benchmark(module: str, *arguments: str | Path) -> str:
    """Run the program of a benchmark, and return its output."""
    return subprocess.check_output([sys.executable, "-m", module, *arguments], cwd=ROOT, text=True)


@pytest.mark.soak  # test_cli_bench.py and the tests in benches/ run the programs of the report
@pytest.mark.skipif(GO is None, reason="needs Go")
@pytest.mark.parametrize("option", ["", "--all"], ids=["rates", "all"])
def test_benchmark_report_has_the_figures_of_the_readme_first_and_every_figure_in_a_chart(
    option: str, tmp_path: Path
) -> None:
    (make_bench,) = commands("Run the benchmarks")
    # With these flags, Go finds LiveKit's SDK in its cache, because other tests compile it.
    go_flags = " ".join(f"'{flag}'" for flag in QUICK_BUILD)
    arguments = f"--alone {option} --quick --folder {tmp_path} --callers {CALLERS}"
    with terminal(tmp_path / "state") as shell:
        output = shell.run(f"""GOFLAGS="{go_flags}" {make_bench} {WITHOUT_BUILDS} ARGS='{arguments}'""")
    rates, _, text = (tmp_path / "report.md").read_text("utf-8").partition("## Costs beside plain baselines")
    assert re.findall(r"^\| ([^|]+) \| [1-9][\d,]* µs \|", rates, re.MULTILINE) == COSTS, output
    with_rates = re.findall(r"^\| (?:messages|joins), ([^|]+) \| (?:[1-9][\d,]*(?: ‡)?|none) \|", rates, re.MULTILINE)
    assert with_rates == ["one core", *(["four cores", "three nodes"] if len(physical_cores()) >= 8 else [])] * 2
    assert "(load.svg)" in rates
    assert "Palaver" in ElementTree.parse(tmp_path / "load.svg").getroot().itertext()
    if not option:
        return
    assert output.index("| joins, one core") < output.index("part 1 of 7"), "the rates are printed first"
    rows = [line.strip("| ").split(" | ") for line in text.splitlines() if line.startswith("| ")][1:]
    assert [row[0].split()[0] for row in rows] == list(FIGURES), output
    for row in rows:
        ours, baseline, ratio = (float(cell.split()[0]) for cell in row[1:4])
        assert ours > 0
        assert baseline > 0
        assert ratio > 0
    assert "![ratios](report.png)" in text
    height, width, _ = imread(tmp_path / "report.png").shape
    assert width > 600 and height > 50 * len(FIGURES), "each row has room for its label"


def test_staying_clients_have_the_intervals_of_the_model_that_is_compared_with_a_browser() -> None:
    source = (SOURCES / "clients" / "rooms" / "staying.go").read_text()
    assert {name: int(millis) / 1000 for name, millis in re.findall(r"(\w+)Time += (\d+) \* time.Milli", source)} == {
        "turn": call_script.TURN_SECONDS,
        "refresh": call_script.REFRESH_SECONDS,
        "speechEnd": call_script.SPEECH_END_SECONDS,
        "heartbeat": call_script.HEARTBEAT_SECONDS,
        "silence": call_script.SILENCE_SECONDS,
        "quality": call_script.QUALITY_SECONDS,
    }


@pytest.mark.soak
def test_gossip_broadcast_benchmark_prints_a_row_for_every_measurement() -> None:
    output = run_benchmark("benches.broadcasts.broadcasts", "--quick", "--all")
    for size in ("100 B", "1 KiB", "64 KiB"):
        rows = re.findall(rf"CPU per delivery of {size} +\| [\d,.]+ µs +\| (\w+)[^|]+ µs +\| \d", output)
        assert rows == ["Zenoh", "pyzmq", "plain"], output
    for row in ("suspicions", "burst", "single message", "one reader stops", "pauses"):
        assert row in output


@pytest.mark.soak
def test_web_benchmark_prints_a_ratio_for_a_call_and_for_a_push() -> None:
    output = run_benchmark("benches.servers.web_servers", "--quick")
    assert len(re.findall(r"one worker \| \d+ µs \| python-socketio: \d+ µs \| \d", output)) == 2, output


@pytest.mark.soak
@needs_npm
@pytest.mark.skipif(GO is None, reason="needs Go")
@pytest.mark.default_timeouts
def test_benchmark_report_compares_each_door_with_the_server_of_its_library(tmp_path: Path) -> None:
    output = run_benchmark("benches.servers.headline", "--quick", "--only", "doors", "--folder", tmp_path)
    text = (tmp_path / "report.md").read_text("utf-8")
    pairs = re.findall(r"^\| CPU per pair, ([^|]+) \| [\d,]+ µs \| ([^:]+): [\d,]+ µs \| \d", text, re.MULTILINE)
    assert pairs == [
        ("PeerJS, one process", "peerjs-server"),
        ("PeerJS, two workers", "peerjs-server"),
        ("PeerJS with fetched ids, one process", "peerjs-server"),
        ("PeerJS with fetched ids, two workers", "peerjs-server"),
        ("y-webrtc, one process", "y-webrtc's server"),
        ("y-webrtc, two workers", "y-webrtc's server"),
        ("Palaver's own protocol, one process", "peerjs-server"),
    ], output
    staying = re.findall(r"^\| (CPU|memory) per [^|]*staying client, (\S+) \|[^|]+\| [^:|]+: ", text, re.MULTILINE)
    assert staying == [(cost, library) for library in ("PeerJS", "y-webrtc") for cost in ("CPU", "memory")], output


@pytest.mark.soak
def test_node_benchmark_prints_a_ratio_for_every_operation() -> None:
    output = run_benchmark("benches.gossip.node_operations", "--quick", "--earlier", sys.executable)
    assert len(re.findall(r"µs \| (?:60 members|earlier release): [\d,.]+ µs \| \d", output)) == 8, output


@pytest.mark.soak  # like the other benchmarks
def test_call_benchmark_fills_a_call_by_every_protocol_and_measures_the_wait_of_another_room() -> None:
    output = run_benchmark("benches.calls.call_setup", "--quick")
    assert len(re.findall(r"CPU for a call of [24]: [^|]+(?:\| [\d,]+ ms ){3}\| [1-9]\d* \| [\d.]+ MB", output)) == 6
    assert re.search(r"longest wait of another room[^|]+\| [\d,]+ ms", output)


@pytest.mark.soak
@pytest.mark.skipif(GO is None, reason="needs Go")
@pytest.mark.timeout(1800)  # the first run compiles Centrifugo and LiveKit's SDK
def test_server_benchmark_measures_every_part_beside_centrifugo_and_an_earlier_release() -> None:
    arguments = ("--quick", "--earlier", sys.executable, "--callers", CALLERS)
    output = run_benchmark("benches.servers.compare_servers", *arguments)

    def baselines(what: str) -> list[str]:
        return re.findall(rf"^\| {what} \|[^|]+\| ([\w ]+): ", output, re.MULTILINE)

    for what in ("CPU per join", "CPU per message", "CPU per leave", "memory per session"):
        assert baselines(f"{what}, rooms of (?:4|50)") == ["earlier release", "Centrifugo"] * 2, output
    livekit = ["LiveKit"] if shutil.which("livekit-server") else []
    for what in ("CPU per packet in calls of four", "eight people: worst time until all tracks"):
        assert baselines(what) == ["earlier release", *livekit], output
    assert ("`livekit-server` is not on the PATH" in output) == (not livekit)
    assert baselines("event loop for a call of four: [^|]+") == ["earlier release"] * 3
    assert baselines("CPU per packet, 2 audio calls of two") == ["earlier release", "kernel floor"]


@pytest.mark.soak
@pytest.mark.skipif(GO is None, reason="needs Go")
@pytest.mark.parametrize("command", [("send", 10_000, 100), ("talk", 10_000, 1)], ids=lambda command: command[0])
def test_server_benchmark_fails_if_a_node_refuses_messages(
    command: tuple[str, *tuple[int, ...]], tmp_path: Path
) -> None:
    with ExitStack() as stack:
        limits = ("--set=limits.requests_per_second=5", "--set=limits.request_burst=5")
        node = LoadedNode(stack, *limits, tls=True, log=tmp_path / "log")
        side = Side(stack, node.pid, build_clients("rooms"), "palaver", node.url)
        assert side.run("join", 1, 2, 1).units == 2
        with pytest.raises(WorkMissing, match="rate_limited"):
            side.run(*command)


@pytest.mark.soak
@needs_hosts()
@pytest.mark.skipif(GO is None, reason="needs Go")
@pytest.mark.timeout(1800)  # the first run compiles Centrifugo and LiveKit's SDK
def test_machine_benchmark_compares_every_deployment_with_its_baselines_and_an_earlier_release(tmp_path: Path) -> None:
    parts = ("--only", "burst", "workers", "cluster", "staying", "calls")
    arguments = ("--scaling", "--quick", "--earlier", sys.executable, "--folder", tmp_path, *parts)
    output = run_benchmark("benches.servers.headline", *arguments)

    def baselines(what: str) -> list[str]:
        return re.findall(rf"^\| {what} \|[^|]+\| ([\w ,]+): ", output, re.MULTILINE)

    for operation in ("message", "join", "leave"):
        for ours in ("four workers", "three nodes"):
            assert baselines(f"CPU per {operation}, {ours}") == ["separate nodes", f"{ours}, earlier release"], output
    compared = re.findall(r"^\| ([^|]+)(?: \| [\d,]+ µs){2} \| \d", output, re.MULTILINE)
    assert compared == [cost for cost in COSTS if shutil.which("redis-server") or "three nodes" not in cost]
    assert baselines("CPU per second [^|]+") == ["Centrifugo with default pings", "two workers, earlier release"]
    assert baselines("joins per second, one node") == ["one node, earlier release"]
    assert baselines("memory per session, one node") == ["Centrifugo", "one node, earlier release"]
    assert baselines("CPU per join, one node") == ["one node, earlier release"]
    assert baselines("set-ups [^|]+, four workers") == ["one node", "four workers, earlier release"]


@pytest.mark.parametrize(
    ("rival_delay_ms", "client_load", "cells", "note"),
    [
        (99, 0.5, ("2,000", "500", "4.0"), ""),
        (100, 0.5, ("2,000", "none", ""), ""),
        (99, 0.95, ("2,000 ‡", "500", "4.0"), "‡ Possibly limited by the clients."),
    ],
)
def test_published_rate_is_the_highest_within_the_bound_and_is_marked_if_the_clients_were_busy(
    rival_delay_ms: int, client_load: float, cells: tuple[str, ...], note: str
) -> None:
    def curve(*points: tuple[int, int], doubt: str = "") -> list[LoadPoint]:
        return [LoadPoint([rate], [delay_ms], doubt) for rate, delay_ms in points]

    results = Results()
    results.curves["messages"] = {
        NODE: curve((1_000, 20), (2_001, 50), (1_900, 90), (3_000, 200), doubt=find_doubts(client_load, 0)),
        CENTRIFUGO_1: curve((500, rival_delay_ms), (6_000, 900)),
    }
    ((row,), rate_note), ((at_any_delay,), _) = results.rates_table(), results.machines_table()
    assert (row.cells, rate_note) == (("messages, one core", *cells), note)
    assert at_any_delay.ratio == "0.50"


@pytest.mark.parametrize(
    ("cores", "server_cpus", "client_cpus", "has_all_rates"),
    [
        ([[0]], [0, 0, 0, 0], {0}, False),
        ([[0], [1]], [0, 0, 0, 0], {1}, False),
        ([[0, 4], [1, 5], [2, 6], [3, 7]], [0, 0, 0, 0], {1, 2, 3, 5, 6, 7}, False),
        ([[cpu, cpu + 8] for cpu in range(8)], [0, 1, 2, 3], {4, 5, 6, 7, 12, 13, 14, 15}, True),
    ],
)
def test_machine_benchmark_has_all_rates_only_if_servers_and_clients_have_four_physical_cores_each(
    cores: list[list[int]],
    server_cpus: list[int],
    client_cpus: set[int],
    has_all_rates: bool,
) -> None:
    machine = Machine.of(cores)
    assert (machine.server_cpus, machine.client_cpus) == (server_cpus, client_cpus)
    assert machine.has_core_per_process == has_all_rates
    assert machine.with_one_server_core() == ([0, 0, 0, 0], client_cpus)


@pytest.mark.soak  # test_livekit_agents.py has the same takeovers
@pytest.mark.timeout(900)  # the first run installs LiveKit's Agents SDK
def test_voice_agent_benchmark_reports_the_audio_gap_after_a_worker_is_killed_or_frozen() -> None:
    output = run_benchmark("benches.calls.voice_takeover", "--quick")
    for failure in ("SIGKILL", "SIGSTOP"):
        assert re.search(rf"\({failure}\) \| \d+\.\d\d s", output)


@pytest.mark.parametrize("indexes", [(0, 2), (0, 2, 1), (0, 1, 1)], ids=["missing", "reordered", "repeated"])
def test_gossip_broadcast_benchmark_fails_unless_all_messages_arrive_once_and_in_order(
    indexes: tuple[int, ...],
) -> None:
    sent, reader = list(messages(3, MESSAGE_BYTES)), Tally()
    reader.count(BroadcastReceived("origin", False, sent[index]) for index in indexes)
    with pytest.raises(WorkMissing, match="of 3 broadcasts"):
        Run(len(sent), Tally(), [reader]).verified()


def test_a_benchmark_that_takes_too_long_is_interrupted_and_keeps_its_output() -> None:
    waits = "import sys, time\ntry: time.sleep(3600)\nexcept KeyboardInterrupt: print('the table so far')"
    run = f"""
import sys
from benches.program import run_with_limit
sys.exit(run_with_limit("bench-example", [sys.executable, "-c", {waits!r}], 0.01, 0.02))
"""
    done = subprocess.run([sys.executable, "-c", run], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stdout == "the table so far\n"
    assert "bench-example takes about 0.01 minutes" in done.stderr
    assert "bench-example was ended after 0.02 minutes" in done.stderr


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (("no-such-compiler",), "no-such-compiler is not installed, or not on the PATH"),
        (("sh", "-c", "echo why >&2; exit 3"), "why"),
    ],
)
def test_benchmark_skips_a_competitor_that_cannot_be_installed_and_gives_the_reason(
    command: tuple[str, ...], reason: str, tmp_path: Path
) -> None:
    skipped = Skipped()
    with skipped.unless_possible("rival"):
        install(*command, folder=tmp_path)
    assert str(skipped) == f"Skipped: rival ({reason})."


@pytest.mark.soak
def test_benchmark_of_resumes_compares_two_releases_after_a_worker_is_killed() -> None:
    output = run_benchmark("benches.rooms.people", "--quick", "--resume", f"--earlier={sys.executable}")
    assert "| seats lost | 0 |" in output
    assert "earlier release: " in output


@pytest.mark.soak
def test_benchmark_of_held_people_counts_the_seats_after_a_worker_is_killed() -> None:
    output = run_benchmark("benches.rooms.people", "--quick", "--hold=200")
    assert "| seats lost | 0 |" in output
    assert "| connections that end after a worker is killed | 0 |" not in output
