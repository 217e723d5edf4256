"""A file that cannot be reached does not count as absent. A loop of links causes the error, because root may enter any folder."""

from collections.abc import Callable
from pathlib import Path

import pytest

from palaver.base.storage.presence import exists, is_file
from palaver.cluster.links.identity_query import TwinReplacement
from palaver.cluster.membership.authority import Authority
from palaver.errors import SettingsError
from palaver.node.voter_file import read_rows
from palaver.recording import part_folder, part_processor
from palaver.settings import ClusterSettings, load
from palaver.webhooks.journal import has_pending


@pytest.fixture
def unreachable(tmp_path: Path) -> Path:
    (tmp_path / "loop").symlink_to("loop")
    return tmp_path / "loop/folder"


def test_only_a_missing_name_is_absent(tmp_path: Path) -> None:
    (file := tmp_path / "file").touch()
    paths = tmp_path, file, file / "below", tmp_path / "missing"
    assert [exists(path) for path in paths] == [True, True, False, False]
    assert [is_file(path) for path in paths] == [False, True, False, False]


READERS: dict[str, tuple[Callable[[Path], object], type[Exception]]] = {
    "credentials": (lambda path: load(None, environ={"CREDENTIALS_DIRECTORY": str(path)}, dev=True), SettingsError),
    "authority": (lambda path: Authority.create(path, "calls"), SettingsError),
    "view": (lambda path: TwinReplacement(ClusterSettings(), path), SettingsError),
    "votes": (read_rows, OSError),
    "recording": (part_processor._raise_if_gone, OSError),
}


@pytest.mark.parametrize("name", READERS)
def test_unreachable_state_is_an_error_with_its_cause(name: str, unreachable: Path) -> None:
    read, error = READERS[name]
    with pytest.raises(error, match="symbolic links"):
        read(unreachable)


def test_unreachable_file_of_a_recording_is_not_reported_as_gone(tmp_path: Path, unreachable: Path) -> None:
    (tmp_path / part_folder.INDEX_FILE).write_text('{"files": [{"file": "loop"}]}')
    with pytest.raises(OSError, match="symbolic links"):
        part_folder.absent_files(tmp_path)


def test_unreachable_journal_is_logged(unreachable: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert not has_pending(unreachable)
    assert "events of a former worker cannot be read" in caplog.text
