"""`palaver simulate` as people call it."""

import json
import re
from pathlib import Path
from xml.etree import ElementTree

from typer.testing import CliRunner, Result

from palaver.cli.app import build_app
from palaver.cli.simulate import MEASURES

MISSED = """
title = "nobody hears"
nodes = 5
seconds = 3
[[bars]]
measure = "rumour_99"
of = "median"
at_most = 1
"""


def called(*arguments: str) -> Result:
    return CliRunner().invoke(build_app(), ["simulate", *arguments])


def test_simulate_command_prints_a_table_and_writes_a_plot(tmp_path: Path) -> None:
    plot = tmp_path / "out.svg"
    result = called("crash-100", "--nodes", "20", "--seed", "2", "--plot", str(plot))
    assert result.exit_code == 0, result.output
    assert "20 nodes, seed 2" in result.output
    assert "unreachable_99" in result.output
    root = ElementTree.fromstring(plot.read_text("utf-8"))  # our own file
    assert len(root.findall("{*}svg")) == 2
    assert root.findall(".//{*}polyline")


def test_every_metric_of_the_gossip_simulator_has_a_description() -> None:
    source = (Path(__file__).parents[3] / "rust/lab/sim/src/measure.rs").read_text("utf-8")
    names = re.search(r"const MEASURES: .*? = \[(.*?)\];", source, re.DOTALL)
    assert names is not None
    assert re.findall(r'"(\w+)"', names[1]) == list(MEASURES)


def test_simulate_command_json_flag_prints_the_figures_as_json() -> None:
    result = called("crash-100", "--nodes", "20", "--json")
    figures = json.loads(result.stdout)
    assert (figures["nodes"], figures["seed"], figures["rules"]) == (20, 1, "palaver")


def test_simulate_command_exits_with_status_1_if_a_result_misses_its_threshold(tmp_path: Path) -> None:
    file = tmp_path / "mine.toml"
    file.write_text(MISSED)
    result = called(str(file))
    assert result.exit_code == 1
    assert "NO" in result.output


def test_simulate_command_lists_scenarios_and_exits_with_status_2_on_bad_arguments() -> None:
    assert "partition" in called("list").output
    for arguments in (
        ("crush",),
        ("missing.toml",),
        ("crash-100", "--rules", "raft"),
        ("crash-100", "--nodes", "1"),
        ("crash-100", "--nodes", "-5"),
        ("crash-100", "--nodes", str(2**64)),
        ("crash-100", "--seed", "-1"),
        ("crash-100", "--seed", str(2**64)),
        ("crash-100", "--plot", "/missing/x.svg"),
    ):
        result = called(*arguments)
        assert result.exit_code == 2, arguments
        assert isinstance(result.exception, SystemExit), arguments


def test_invalid_simulation_scenario_file_is_reported_with_its_name_and_line(tmp_path: Path) -> None:
    file = tmp_path / "mine.toml"
    for text, fault in (("nodes = 5\ntitle: x\n", "mine.toml:2: is not TOML"), ("", "contains no scenario")):
        file.write_text(text)
        result = called(str(file))
        assert result.exit_code == 2
        assert fault in " ".join(result.stderr.split())
