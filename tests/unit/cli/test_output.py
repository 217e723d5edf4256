import json

import pytest

from palaver.cli.output import counted, print_error, print_json, print_text


def test_cli_escapes_control_characters_in_error_messages(capsys: pytest.CaptureFixture[str]) -> None:
    print_error("palaver: join: \u202ehsals ot\x1b[2J\nroom_locked")
    assert capsys.readouterr().err == "palaver: join: \\u202ehsals ot\\x1b[2J\nroom_locked\n"


def test_cli_escapes_control_characters_on_stdout_without_changing_json_values(
    capsys: pytest.CaptureFixture[str],
) -> None:
    name = "a\u202eb\u2028c\x1b[2J\x9bü"
    print_text(f"{name}\nnext")
    assert capsys.readouterr().out == "a\\u202eb\\u2028c\\x1b[2J\\x9bü\nnext\n"
    print_json({"name": name})
    line = capsys.readouterr().out
    assert line.removesuffix("\n").isprintable()
    assert json.loads(line) == {"name": name}


def test_counted_noun_is_singular_only_for_one() -> None:
    assert [counted(number, "room") for number in range(3)] == ["0 rooms", "1 room", "2 rooms"]
