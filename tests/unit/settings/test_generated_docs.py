"""The generated documents hold every setting, and the generated file loads back to the defaults."""

import tomllib
from pathlib import Path

from palaver.settings import Settings, load
from palaver.settings.describe import all_settings, config_doc, default_config, env_doc


def test_generated_default_config_file_loads_as_the_default_settings(tmp_path: Path) -> None:
    path = tmp_path / "palaver.toml"
    path.write_text(default_config(), encoding="utf-8")
    assert load(path) == Settings()


def test_every_setting_is_described_in_the_generated_config_file_and_reference() -> None:
    config, reference, variables = default_config(), config_doc(), env_doc()
    defaults = tomllib.loads(config)
    for setting in all_settings():
        assert len(setting.description) > 15, setting.path
        assert setting.description in config
        assert defaults[setting.group][setting.name] == setting.default, setting.path
        assert f"| `{setting.name}` |" in reference
        assert f"| `{setting.env}` | `{setting.path}` |" in variables


def test_generated_settings_reference_tables_have_the_same_column_count_in_each_row() -> None:
    for line in (config_doc() + env_doc()).splitlines():
        if line.startswith("|"):
            assert line.replace("\\|", "").count("|") == 5
