"""Secrets that are given as file:PATH or by a …_FILE variable, and values that only refer to a secret."""

import json
import os
from pathlib import Path

import pytest

from palaver.settings import AuthSettings, Override, Settings, load, read
from palaver.settings.describe import all_settings
from palaver.settings.keys import strip_secret
from palaver.settings.load import secret_files

SECRET = "a-secret-for-tests-of-more-than-32-bytes"
SECRETS = {
    "auth.keys.prod": SECRET,
    "http.admin_token": SECRET,
    "media.turn_secret": SECRET,
    "media.turn_password": SECRET,
    "recording.s3_access_key": SECRET,
    "recording.s3_secret": SECRET,
    "cluster.secret": SECRET,
    "cluster.nats": "nats://node:a-password@127.0.0.1:4222",
    "events.nats": "nats://node:a-password@127.0.0.1:4222",
}
RECORDING = {"recording.folder": "calls", "recording.s3_bucket": "calls", "auth.keys.prod": SECRET}
REQUIRED = {
    "cluster.secret": {"cluster.enabled": "true"},
    "cluster.nats": {"cluster.enabled": "true"},
    "media.turn_password": {"media.turn_username": "node"},
    "recording.s3_access_key": RECORDING | {"recording.s3_secret": "secret"},
    "recording.s3_secret": RECORDING | {"recording.s3_access_key": "key"},
}
"""Further settings without which a secret is refused."""


def flags(values: dict[str, str]) -> list[Override]:
    return [Override("--set", path, value) for path, value in values.items()]


def test_every_secret_setting_is_covered() -> None:
    """tests/unit/cluster/membership/test_authority.py covers the file of an invitation."""
    covered = {path.removesuffix(".prod") for path in SECRETS} | {"cluster.invitation"}
    assert covered == {setting.path for setting in all_settings() if setting.secret}


@pytest.mark.parametrize("path", SECRETS)
def test_secret_is_read_from_the_file_that_toml_a_variable_or_a_flag_names(path: str, tmp_path: Path) -> None:
    (file := tmp_path / "secret").write_text(SECRETS[path])
    (config := tmp_path / "palaver.toml").write_text(f"{path} = 'file:{file}'")
    group, name, *entry = path.split(".")
    variable = "__".join([f"PALAVER_{group.upper()}", name.upper(), *entry])
    required = REQUIRED.get(path, {})
    expected = load(overrides=flags(required | {path: SECRETS[path]}))
    assert load(config, overrides=flags(required)) == expected
    assert load(environ={variable: f"file:{file}"}, overrides=flags(required)) == expected
    assert load(environ={variable: f'"file:{file}"'}, overrides=flags(required)) == expected, "as from --env-file"
    assert load(overrides=flags(required | {path: f"file:{file}"})) == expected
    assert load(environ={f"{variable}_FILE": str(file), variable: ""}, overrides=flags(required)) == expected
    assert load(environ={f"{variable}_FILE": "", variable: SECRETS[path]}, overrides=flags(required)) == expected
    assert secret_files(None, {f"{variable}_FILE": str(file)}, ()) == [file], "a running node watches the file"
    (both,) = read(environ={f"{variable}_FILE": str(file), variable: SECRETS[path]}, overrides=flags(required))[1]
    assert str(both) == f"{variable}_FILE: {variable} is set, too: remove one of the two variables"
    forgotten = read(environ={variable: str(file)}, overrides=flags(required))[1][0]
    assert str(forgotten).startswith(f"{variable}: {path} is a path") and "file:PATH" in forgotten.message


def test_file_variable_also_serves_the_table_of_keys_and_the_invitation(tmp_path: Path) -> None:
    (table := tmp_path / "keys.json").write_text(json.dumps({"old_FILE": SECRET}, indent=2))
    environ = {"PALAVER_AUTH__KEYS_FILE": str(table), "PALAVER_AUTH__KEYS__new_file": SECRET}
    settings = load(
        environ=environ | {"PALAVER_CLUSTER__ENABLED": "true", "PALAVER_CLUSTER__INVITATION_FILE": "/run/used"}
    )
    assert settings.auth.keys == {"old_FILE": SECRET, "new_file": SECRET}
    assert settings.cluster.invitation == "file:/run/used"


@pytest.mark.parametrize(
    ("variable", "cure"),
    [
        ("PALAVER_AUTH__KEYS__app_FILE", "a key whose id ends in _FILE belongs into PALAVER_AUTH__KEYS"),
        ("PALAVER_HTTP__ADMIN_TOKEN_FILE", "cannot be read: No such file"),
        ("PALAVER_HTTP_ADMIN_TOKEN_FILE", "did you mean PALAVER_HTTP__ADMIN_TOKEN_FILE?"),
        ("PALAVER_HTTP__PORT_FILE", "unknown setting"),
    ],
)
def test_value_of_a_file_variable_is_neither_used_as_the_secret_nor_printed(variable: str, cure: str) -> None:
    _, (problem,) = read(environ={variable: SECRET})
    assert cure in problem.message
    assert SECRET not in problem.message


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ("turn.secret", "is a path"),
        ("/etc/palaver/a folder that is closed or not mounted/secret", "is a path"),
        ("secrets/in-a-closed-folder", "is a path"),
        ("./mistyped.secret", "is a path"),
        ("~/turn.secret", "is a path"),
        ("~/k3Jx$9fQ2mZ7+Lw0aVt5YbN8", ""),
        ("k3Jx/9fQ2mZ7eLw0aVt5YbN8", ""),
        (f"PALAVER_MEDIA__TURN_SECRET={SECRET}", "must be only the secret"),
        (f"export SECRET={SECRET}", "must be only the secret"),
        (f"# rotated in May\n{SECRET}", "must be only the secret"),
        ("/k3Jx/9fQ2mZ7+Lw0aVt5YbN8cRd1eHs4uGi6oPqTzA=", ""),
        ("//3JxW9fQ2mZ7+Lw0aVt5YbN8cRd1eHs4uGi6oPqTzA=", ""),
        ("AB_JxW9fQ2mZ7eLw0aVt5YbN8cRd1eHs4uGi6oPqTz==", ""),
        (f"#{SECRET}", ""),
        ("minio", ""),
    ],
)
def test_only_paths_and_lines_with_more_than_the_secret_are_refused(value, cause, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("turn.secret").touch()
    Path("minio").touch()
    Path("secrets").mkdir()
    monkeypatch.setenv("HOME", str(tmp_path))
    _, problems = read(overrides=flags({"media.turn_secret": value}))
    assert [cause in problem.message for problem in problems] == ([True] if cause else [])


def test_json_table_of_keys_may_mix_files_and_secrets(tmp_path: Path) -> None:
    (file := tmp_path / "secret").write_text(SECRET)
    keys = json.dumps({"old": SECRET[::-1], "new": f"file:{file}"})
    assert load(environ={"PALAVER_AUTH__KEYS": keys}).auth.keys == {"old": SECRET[::-1], "new": SECRET}


@pytest.mark.parametrize(("end", "encoding"), [("\n", "utf-8"), ("\r\n", "utf-8-sig")])
def test_line_end_and_byte_order_mark_are_not_part_of_the_secret(end: str, encoding: str, tmp_path: Path) -> None:
    (file := tmp_path / "secret").write_bytes((SECRET + end).encode(encoding))
    paths = ("auth.keys.prod", "http.admin_token", "media.turn_secret")
    settings = load(overrides=flags(dict.fromkeys(paths, f"file:{file}")))
    assert {strip_secret(settings.auth.keys["prod"]), settings.http.admin_token, settings.media.turn_secret} == {SECRET}


@pytest.mark.parametrize(
    ("create", "cause"),
    [
        (lambda file: None, "cannot be read: No such file or directory"),
        (Path.touch, "is empty"),
        (lambda file: file.write_bytes(b"\xef\xbb\xbf\r\n"), "is empty"),
        (lambda file: file.write_bytes(SECRET.encode() + b"\xff"), "is not UTF-8: save it in that encoding"),
        (lambda file: file.write_text(f"[default]\n{SECRET}\n"), "has several lines, but must contain only the secret"),
        (lambda file: file.write_text(SECRET, "utf-16"), "is not UTF-8: save it in that encoding"),
        (lambda file: file.write_text(SECRET, "utf-16-le"), "is not UTF-8: save it in that encoding"),
        (Path.mkdir, "is not a regular file"),
        (os.mkfifo, "is not a regular file"),
    ],
    ids=["missing", "empty", "blank", "binary", "two lines", "UTF-16", "UTF-16 without a mark", "directory", "pipe"],
)
def test_unusable_file_is_reported_with_setting_path_and_cause(create, cause: str, tmp_path: Path) -> None:
    create(file := tmp_path / "secret")
    (config := tmp_path / "palaver.toml").write_text(f"[http]\nadmin_token = 'file:{file}'")
    _, problems = read(config)
    assert [*map(str, problems)] == [f"{config}:2: http.admin_token: the file '{file}' {cause}"]


def test_secret_from_a_file_is_validated_without_being_printed(tmp_path: Path) -> None:
    (file := tmp_path / "secret").write_text("hunter2\n")
    _, problems = read(overrides=flags({"http.admin_token": f"file:{file}", "events.nats": f"file:{file}"}))
    assert [problem.message.split()[0] for problem in problems] == ["http.admin_token", "events.nats"]
    assert "hunter2" not in str(problems)


def test_file_of_an_overridden_secret_need_not_exist(tmp_path: Path) -> None:
    environ = {"PALAVER_HTTP__ADMIN_TOKEN": f"file:{tmp_path}/missing"}
    assert load(environ=environ, overrides=flags({"http.admin_token": SECRET})).http.admin_token == SECRET


def test_secret_from_a_file_or_from_base_settings_may_begin_with_the_prefix(tmp_path: Path) -> None:
    secret = f"file:{SECRET}"
    (file := tmp_path / "auth.keys.credential").write_text(secret)
    settings = load(
        environ={"CREDENTIALS_DIRECTORY": str(tmp_path), "PALAVER_AUTH__KEYS__file": f"file:{file}"},
        base=Settings(auth=AuthSettings(keys={"base": secret})),
    )
    assert settings.auth.keys == dict.fromkeys(("base", "credential", "file"), secret)
