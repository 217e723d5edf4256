"""The permissions of a recording's folder, and its index if two recorders share it during a takeover."""

import os
from functools import partial
from pathlib import Path

import pytest

from palaver.recording.recording_folder import RecordingFolder, read_index


@pytest.mark.parametrize("order", [(0, 1), (1, 0)], ids=["replaced recorder first", "new recorder first"])
def test_recording_index_lists_files_by_start_time_whichever_recorder_saves_first(
    order: tuple[int, int], tmp_path: Path
) -> None:
    folders = [RecordingFolder(tmp_path, "r", now=0.0) for _ in range(2)]
    files = [
        folder.open_file("alice", "", ["camera", "microphone"], start, "VP8", (320, 240))
        for folder, start in zip(folders, (0.0, 60.0), strict=True)
    ]
    for number in order:
        folders[number].save(now=70.0)
    for file in files:
        file.close()
    assert [entry.file for entry in read_index(tmp_path).files] == ["alice.webm", "alice-2.webm"]


@pytest.mark.parametrize(("parent_mode", "modes"), [(0o755, (0o700, {0o600})), (0o2750, (0o750, {0o640}))])
def test_recording_is_private_except_for_the_group_of_a_shared_folder(
    parent_mode: int, modes: tuple[int, set[int]], tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    request.addfinalizer(partial(os.umask, os.umask(0o022)))
    tmp_path.chmod(parent_mode)
    folder = RecordingFolder(tmp_path / "monday", "r", now=0.0)
    folder.open_file("alice", "", ["camera", "microphone"], 0.0, "VP8", (320, 240)).close()
    folder.add_scene(0.0, [])
    folder.close()
    assert (
        folder.path.stat().st_mode & 0o777,
        {file.stat().st_mode & 0o777 for file in folder.path.iterdir()},
    ) == modes
