"""Settings from secret files in a credentials directory."""

from pathlib import Path

import pytest

from palaver.settings import Settings, load, read

SECRET = "a secret that chance has made, in a way"
TOKEN = "an-admin-token-for-tests-of-more-than-32-bytes"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """As Kubernetes fills one: the names are links into a hidden folder, which is replaced as a whole."""
    (tmp_path / "..data").mkdir()
    return tmp_path


def told(folder: Path) -> dict[str, str]:
    return {"CREDENTIALS_DIRECTORY": str(folder)}


def put(folder: Path, name: str, text: str) -> None:
    (folder / "..data" / name).write_text(text)
    (folder / name).symlink_to(folder / "..data" / name)


def test_credential_files_set_the_settings_of_the_same_name(folder: Path) -> None:
    put(folder, "auth.keys.prod", SECRET)
    put(folder, "http.admin_token", f"{TOKEN}\n")
    put(folder, "tls.pem", "not ours")
    settings = load(environ=told(folder))
    assert settings.auth.keys == {"prod": SECRET}
    assert settings.http.admin_token == TOKEN


def test_credential_file_names_may_have_the_prefix_that_systemd_adds(folder: Path) -> None:
    put(folder, "palaver_auth.keys.prod", SECRET)
    assert load(environ=told(folder)).auth.keys == {"prod": SECRET}


def test_credential_files_override_the_config_file_but_not_the_environment(folder: Path, tmp_path: Path) -> None:
    (config := tmp_path / "config").write_text(f"[auth.keys]\nold = '{SECRET}'\n[gateway]\nport = 1\n")
    put(folder, "gateway.port", "2")
    put(folder, "http.port", "3")
    put(folder, "auth.keys.new", SECRET)
    settings = load(config, environ={**told(folder), "PALAVER_HTTP__PORT": "4"})
    assert (settings.gateway.port, settings.http.port) == (2, 4)
    assert set(settings.auth.keys) == {"old", "new"}


def test_invalid_credential_file_is_named_without_its_content(folder: Path) -> None:
    put(folder, "http.admin_tokn", SECRET)
    (folder / "gateway.port").write_bytes(b"\xff\xfe\xfa")
    _, problems = read(environ=told(folder))
    assert [str(each).removeprefix(f"{folder}/") for each in problems] == [
        "gateway.port: is not UTF-8: save it in that encoding",
        "http.admin_tokn: unknown setting http.admin_tokn; did you mean http.admin_token?",
    ]


def test_missing_credentials_directory_is_ignored(tmp_path: Path) -> None:
    """Containers always name it, and have it where somebody has given them secrets."""
    assert load(environ=told(tmp_path / "none")) == Settings()
