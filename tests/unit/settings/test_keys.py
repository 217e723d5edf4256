"""Lookup of the state directory, and storage of the development key."""

import multiprocessing
import os
from pathlib import Path

import pytest

from palaver.errors import SettingsError
from palaver.settings import NodeSettings, Settings, dev_keys, state_dir


def test_state_directory_lookup_tries_flag_environment_settings_and_xdg_in_order() -> None:
    environ = {"PALAVER_STATE_DIR": "/by/variable", "XDG_STATE_HOME": "/xdg"}
    settings = Settings(node=NodeSettings(state_dir="/by/settings"))
    assert state_dir("/by/flag", environ=environ, settings=settings) == Path("/by/flag")
    assert state_dir(environ=environ, settings=settings) == Path("/by/variable")
    del environ["PALAVER_STATE_DIR"]
    assert state_dir(environ=environ, settings=settings) == Path("/by/settings")
    assert state_dir(environ=environ) == Path("/xdg/palaver")
    assert state_dir(environ={"XDG_STATE_HOME": "relative"}) == Path.home() / ".local/state/palaver"
    assert state_dir(environ={}) == Path.home() / ".local/state/palaver"


def test_variables_in_the_state_directory_path_are_expanded(tmp_path: Path) -> None:
    environ = {"HOME": "/srv/alice", "PALAVER_STATE_DIR": "${HOME}/state"}
    assert state_dir(environ=environ) == state_dir("$HOME/state", environ=environ) == Path("/srv/alice/state")
    literal = tmp_path / "$HOME"
    literal.mkdir()
    assert state_dir(literal, environ=environ) == literal


def test_development_signing_key_is_created_once_and_reused(tmp_path: Path) -> None:
    key_id, secret = dev_keys(tmp_path / "a" / "b")
    assert key_id == "devkey"
    assert len(secret.encode()) >= 32
    assert dev_keys(tmp_path / "a" / "b") == (key_id, secret)
    assert dev_keys(tmp_path / "c")[1] != secret


def test_development_signing_key_is_readable_only_by_its_owner(tmp_path: Path) -> None:
    dev_keys(tmp_path / "state")
    assert (tmp_path / "state").stat().st_mode & 0o777 == 0o700
    assert (tmp_path / "state" / "devkey").stat().st_mode & 0o777 == 0o600


def test_concurrent_processes_get_the_same_development_signing_key(tmp_path: Path) -> None:
    context = multiprocessing.get_context("fork")
    with context.Pool(8) as pool:
        found = pool.map(dev_keys, [tmp_path / "state"] * 64, chunksize=1)
    assert len(set(found)) == 1


def test_development_key_file_left_empty_by_a_crash_gets_a_new_key(tmp_path: Path) -> None:
    (tmp_path / "devkey").touch()
    assert len(dev_keys(tmp_path)[1]) >= 32


@pytest.mark.parametrize("content", [b"short\n", b"\xff" * 50])
def test_development_key_file_with_invalid_content_is_refused_and_not_overwritten(
    tmp_path: Path, content: bytes
) -> None:
    (tmp_path / "devkey").write_bytes(content)
    with pytest.raises(SettingsError, match="delete the file, and a new key is created"):
        dev_keys(tmp_path)
    assert (tmp_path / "devkey").read_bytes() == content


def test_unusable_directory_for_the_development_key_is_refused_with_a_hint(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(SettingsError, match="choose another directory with --state-dir"):
        dev_keys(tmp_path / "file" / "state")
    with pytest.raises(SettingsError, match="choose another directory with --state-dir"):
        dev_keys(Path("a\0b"))


@pytest.mark.skipif(os.geteuid() == 0, reason="root may write everywhere")
def test_existing_development_key_is_read_from_a_read_only_directory(tmp_path: Path) -> None:
    expected = dev_keys(tmp_path)
    (tmp_path / "devkey").chmod(0o400)
    tmp_path.chmod(0o500)
    assert dev_keys(tmp_path) == expected
    tmp_path.chmod(0o700)


def test_unwritable_development_signing_key_directory_reports_the_os_error() -> None:
    """Not that there is none."""
    with pytest.raises(SettingsError, match=r"cannot be stored here: (Permission denied|Read-only file system)"):
        dev_keys(Path("/sys/kernel"))
