"""The index of a folder that two recorders share during a takeover."""

from __future__ import annotations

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
