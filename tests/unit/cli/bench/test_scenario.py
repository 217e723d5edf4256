"""Parsing and validation of load test scenarios."""

from pathlib import Path

import pytest

from palaver.cli.bench.scenario import (
    PRESETS,
    RelayStage,
    ScenarioError,
    load_preset,
    load_scenario,
    parse_scenario,
    with_options,
)


@pytest.mark.parametrize("name", PRESETS)
def test_every_load_test_preset_loads_and_has_a_description(name: str) -> None:
    assert load_preset(name).about


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("", "missing required field `stage`"),
        ("stage = []", "length >= 1"),
        ('[[stage]]\nkind = "relais"', "relais"),
        ('[[stage]]\nkind = "relay"\npears = 2', "unknown field `pears`"),
        ('[[stage]]\nkind = "relay"\npairs = 0', "`$.stage[0].pairs`"),
        ('[[stage]]\nkind = "relay"\n[[stage]]\nkind = "relay"', "same name"),
        ('[[stage]]\nkind = "storm"\n[[stage]]\nkind = "relay"', "only stage"),
        ("[[stage", "not TOML"),
        ('[[stage]]\nkind = "fanout"\nroom_size = 2', "did you mean room-size?"),
        ('[stage]\nkind = "relay"', "each stage begins with [[stage]]"),
        ("[[stage]]\npairs = 2", "a stage is one of relay, trickle,"),
    ],
)
def test_invalid_load_test_scenario_is_refused_with_its_file_name_and_cause(text: str, what: str) -> None:
    with pytest.raises(ScenarioError, match=r"^mine\.toml:(1:)? ") as refused:
        parse_scenario(text, "mine.toml")
    assert what in str(refused.value)


def test_load_test_scenario_file_that_is_not_utf8_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "mine.toml"
    path.write_bytes(b"\xff")
    with pytest.raises(ScenarioError, match="not UTF-8"):
        load_scenario(path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_load_test_scenario_file_loads_in_common_editor_encodings(encoding: str, tmp_path: Path) -> None:
    text = 'about = "größer"\r\n[[stage]]\r\nkind = "relay"\r\npairs = 7\r\n'
    path = tmp_path / "mine.toml"
    path.write_bytes(text.encode(encoding))
    assert load_scenario(path) == parse_scenario(text, "mine.toml")


def test_load_test_options_override_every_scenario_stage_that_has_the_field() -> None:
    mixed = with_options(load_preset("mixed"), "mixed", pairs=7, seconds=1.5)
    assert [stage.pairs for stage in mixed.stage if hasattr(stage, "pairs")] == [7, 7]
    assert mixed.seconds == 1.5
    assert load_preset("mixed").seconds == 10.0


def test_unused_or_out_of_range_load_test_option_is_refused() -> None:
    with pytest.raises(ScenarioError, match="no stage has room-size"):
        with_options(load_preset("relay"), "relay", room_size=3)
    with pytest.raises(ScenarioError, match=r"^relay: pairs \(0\): Expected `int` >= 1$"):
        with_options(load_preset("relay"), "relay", pairs=0)


def test_unset_load_test_options_leave_the_scenario_unchanged() -> None:
    assert with_options(load_preset("relay"), "relay", pairs=None, rate=None) == load_preset("relay")
    assert isinstance(load_preset("relay").stage[0], RelayStage)
