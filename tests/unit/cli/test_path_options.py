"""Options and arguments that name a file or directory."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_type_hints

import pytest
import typer
from typer.testing import CliRunner

from palaver.cli.app import build_app


def path_parameters(command: Any) -> Iterator[tuple[str, Any]]:
    for name, hint in get_type_hints(command.callback, include_extras=True).items() if command.callback else ():
        if "pathlib.Path" in str(getattr(hint, "__origin__", hint)):
            yield f"{command.name} {name}", hint.__metadata__[0]
    for subcommand in getattr(command, "commands", {}).values():
        yield from path_parameters(subcommand)


def test_every_path_has_a_parser_so_that_a_hanging_disk_is_named() -> None:
    parameters = dict(path_parameters(typer.main.get_command(build_app())))
    assert {"serve config", "mix folder", "invite state_dir"} <= parameters.keys()
    assert [name for name, parameter in parameters.items() if parameter.parser is None] == []


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("mix missing", "Invalid value for 'folder': dir 'missing' does not exist."),
        ("mix notes", "Invalid value for 'folder': dir 'notes' is a file."),
        ("mix . --to .", "Invalid value for '--to': file '.' is a directory."),
    ],
)
def test_unusable_path_is_refused_with_its_cause(
    command: str, error: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "notes").touch()
    result = CliRunner().invoke(build_app(), command.split())
    assert (result.exit_code, result.output.splitlines()[-1]) == (2, f"Error: {error}")
