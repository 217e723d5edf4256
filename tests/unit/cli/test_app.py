"""Every command explains itself, and every error that palaver raises on purpose ends in one sentence."""

import subprocess
import sys
import tomllib
from collections.abc import Callable
from importlib.metadata import PackageNotFoundError
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

import palaver.base.version
from palaver.base.version import VERSION
from palaver.cli import app as cli
from palaver.cli.options import Verbosity, overrides, parse_duration
from palaver.errors import PalaverError, SettingsError, StartError

ROOT = Path(__file__).parents[3]


@pytest.mark.slow
@pytest.mark.parametrize("command", cli.COMMANDS)
def test_every_cli_command_has_help_with_an_example(command: str) -> None:
    shown = CliRunner().invoke(cli.build_app(), [command, "--help"], prog_name="palaver")
    assert shown.exit_code == 0
    assert f"palaver {command}" in shown.output.split("Usage:")[1].split("\n", 1)[1]


@pytest.mark.parametrize("group", [[], ["cluster"], ["cluster", "keys"]], ids=" ".join)
def test_cli_command_list_in_help_truncates_no_summary(group: list[str]) -> None:
    shown = CliRunner().invoke(cli.build_app(), [*group, "--help"], prog_name="palaver", terminal_width=80)
    commands = shown.output.split("Commands:\n")[1].splitlines()
    assert [line for line in commands if line.endswith("...")] == []


def test_cli_version_option_matches_the_version_command() -> None:
    asked = [CliRunner().invoke(cli.build_app(), [word]) for word in ("--version", "version")]
    assert asked[0].output == asked[1].output == f"palaver {VERSION}\n"
    assert [each.exit_code for each in asked] == [0, 0]


def test_version_is_the_same_in_module_package_and_pyproject(monkeypatch: pytest.MonkeyPatch) -> None:
    """`python -m palaver`, `palaver.__version__`, and pyproject.toml, where nothing is installed."""
    monkeypatch.setattr("importlib.metadata.version", missing)
    written = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    code = "import palaver; print('importlib.metadata' in sys.modules, palaver.__version__)"
    runs = [("-m", "palaver", "--version"), ("-c", f"import sys; {code}")]
    told = [subprocess.check_output([sys.executable, *run], text=True) for run in runs]
    assert told == [f"palaver {written}\n", f"False {written}\n"]
    assert palaver.base.version._find_version() == palaver.__version__ == written
    with pytest.raises(AttributeError, match="palaver has no attribute 'versoin'"):
        _ = palaver.versoin


def test_cli_reports_a_missing_python_dependency_in_one_line() -> None:
    code = "import sys; sys.modules['typer'] = None; from palaver.cli import main; main(['version'])"
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert run.returncode == 1
    assert run.stderr.startswith("palaver: typer is not installed. ") and run.stderr.count("\n") == 1


@pytest.mark.parametrize("unbuffered", ["", "1"], ids=["buffered", "unbuffered"])
def test_cli_reports_a_failed_write_to_stdout_in_one_line(unbuffered: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    with open("/dev/full", "w") as disk:
        command = [sys.executable, "-m", "palaver", "version"]
        run = subprocess.run(command, stdout=disk, stderr=subprocess.PIPE, text=True, check=False)
    assert (run.returncode, run.stderr) == (1, "palaver: No space left on device\n")


def missing(name: str) -> str:
    raise PackageNotFoundError(name)


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_shell_completion_suggests_the_options_of_a_cli_command(
    shell: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    words = {
        "_PALAVER_COMPLETE": f"complete_{shell}",
        "_TYPER_COMPLETE_ARGS": "palaver serve --work",
        "_TYPER_COMPLETE_FISH_ACTION": "get-args",
        "COMP_WORDS": "palaver serve --work",
        "COMP_CWORD": "2",
    }
    for name, value in words.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(SystemExit):
        cli.main([])
    assert "--workers" in capsys.readouterr().out


def failing(error: Exception) -> Callable[[], typer.Typer]:
    app = typer.Typer(pretty_exceptions_enable=False)

    @app.command()
    def fail() -> None:
        raise error

    return lambda: app


@pytest.mark.parametrize(
    ("error", "code", "sentence"),
    [
        (SettingsError("palaver.toml:1: no"), 2, "palaver: palaver.toml:1: no\n"),
        (StartError("port 1 is taken"), 1, "palaver: port 1 is taken\n"),
        (
            ImportError("x", name="palaver.core._native"),
            1,
            "palaver: the native core is not built for this Python; run `make setup`\n",
        ),
        (
            ImportError("bad ELF header", name="palaver.core._native", path="/x.so"),
            1,
            "palaver: the native core cannot be loaded (bad ELF header); run `make setup`\n",
        ),
        (
            ModuleNotFoundError("No module named 'uvloop'", name="uvloop"),
            1,
            "palaver: uvloop cannot be imported (No module named 'uvloop'); run `make setup`\n",
        ),
        (
            ModuleNotFoundError("No module named 'aiortc'", name="aiortc"),
            1,
            'palaver: aiortc is not installed, but bots, recordings and media.engine = "aiortc" need it: install '
            "palaver with all its dependencies (an image has them with --build-arg WITHOUT=)\n",
        ),
    ],
)
def test_cli_prints_an_expected_error_as_one_sentence_on_stderr(
    error: PalaverError, code: int, sentence: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(cli, "build_app", failing(error))
    with pytest.raises(SystemExit) as ended:
        cli.main([])
    assert ended.value.code == code
    assert capsys.readouterr() == ("", sentence)


def test_cli_verbose_flag_prints_the_traceback_of_an_error(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(cli, "build_app", failing(StartError("no")))
    monkeypatch.setattr(Verbosity, "tracebacks", True)
    with pytest.raises(SystemExit):
        cli.main([])
    assert "Traceback" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "expected"),
    [("3600", 3600), ("90s", 90), ("15m", 900), ("1h", 3600), ("1d2h3m4s", 93784), ("0.5", 0.5), ("1m2.5s", 62.5)],
)
def test_cli_parses_valid_duration_arguments(text: str, expected: float) -> None:
    assert parse_duration(text) == expected


@pytest.mark.parametrize("text", ["", "h", "-1", ".5", "1.", "1.5h", "1h1h", "1m1h", "1w", "1 h", "9" * 10])
def test_cli_refuses_invalid_duration_arguments(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration"):
        parse_duration(text)


def test_dedicated_cli_flags_take_precedence_over_the_generic_set_option() -> None:
    given = overrides(["gateway.port=1", "log.level=error"], host="::1", port=2, verbose=True)
    assert [(path, value) for _, path, value in given] == [
        ("gateway.port", "1"),
        ("log.level", "error"),
        ("gateway.host", "::1"),
        ("http.host", "::1"),
        ("gateway.port", 2),
        ("log.level", "debug"),
    ]
    with pytest.raises(typer.BadParameter):
        overrides(["gateway.port"])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("dev --port abc", "'--port': 'abc' is not an integer."),
        ("cluster try --nodes x", "'--nodes': 'x' is not an integer."),
        ("record --room a --seconds 10s", "'--seconds': '10s' is not a number."),
        ("bot --room a --count 0", "'--count': 0 is below the minimum of 1."),
        ("token --room a --identity b --role boss", "'--role': 'boss' is not one of 'owner',"),
    ],
)
def test_error_for_an_invalid_option_names_the_value(arguments: str, message: str) -> None:
    shown = CliRunner().invoke(cli.build_app(), arguments.split(), prog_name="palaver")
    assert shown.exit_code == 2
    assert message in shown.output


@pytest.mark.parametrize("content", [b"text", "Zürich".encode(), b"\xff\xd8"])
def test_record_names_a_certificate_file_that_is_not_pem(content: bytes, tmp_path: Path) -> None:
    (file := tmp_path / "picture.jpg").write_bytes(content)
    arguments = ["record", "--room", "a", "--url", "wss://127.0.0.1:1/v1", "--token", "t", "--certificate", str(file)]
    shown = CliRunner().invoke(cli.build_app(), arguments, prog_name="palaver")
    assert str(shown.exception) == f"--certificate: {file} is not a PEM certificate"
