"""Files of finished recordings are removed only when a store has their result, and their time is over."""

import json
import os
from pathlib import Path

import pytest

from harness.processes.settings import node_settings
from palaver.errors import SettingsError
from palaver.recording import part_folder
from palaver.recording.retention import delete_media, sweep
from palaver.settings import RecordingSettings, load

ENDED = 1000
ALL = {"call.ogg", "alice.webm", "recording.json"}


def write_recording(root: Path, id: str = "monday", uploaded=("call.ogg",), state: str = "complete") -> Path:
    """Write a finished recording as release 0.4.0 does, with the mix outside its folder."""
    (folder := root / id).mkdir()
    for file in (root / "call.ogg", folder / "alice.webm", folder / "recording.json"):
        file.write_text("media")
    objects = [{"key": f"{id}/{name}", "url": "", "bytes": 5} for name in uploaded]
    part = {"id": "p", "number": 1, "node": "", "started": 1, "updated": 2, "objects": objects}
    part |= {"state": "pending" if state == "mixing" else state, "path": str(root / "call.ogg"), "bytes": 5}
    status = {"id": id, "room": "r", "epoch": 1, "layout": "audio", "mp4": {"file": "call.ogg"}, "parts": [part]}
    (folder / ".part").write_text("p")
    (folder / "mix.json").write_text(json.dumps(status | {"state": state, "started": 1, "updated": 2, "ended": ENDED}))
    return folder


def remaining(root: Path) -> set[str]:
    return {file.name for file in root.rglob("*")} & ALL


@pytest.mark.parametrize(
    ("recording", "settings", "age", "expected", "kept_bytes"),
    [
        ({}, {}, 10**9, ALL, 10),
        ({}, {"delete_uploaded": True}, 10**9, ALL, 10),
        ({}, {"retention_seconds": 60}, 59, ALL, 0),
        ({}, {"retention_seconds": 60}, 60, set(), 0),
        ({}, {"retention_seconds": 0}, 0, set(), 0),
        ({"uploaded": ()}, {"retention_seconds": 0}, 10**9, ALL, 10),
        ({"state": "failed"}, {"retention_seconds": 0}, 10**9, ALL, 10),
        ({"state": "mixing"}, {"retention_seconds": 0}, 10**9, None, 0),
    ],
)
def test_sweep_removes_only_confirmed_recordings_after_their_time(
    tmp_path: Path, recording: dict, settings: dict, age: int, expected: set | None, kept_bytes: int
) -> None:
    folder = write_recording(tmp_path, **recording)
    use = sweep(RecordingSettings(folder=str(tmp_path), **settings), ENDED + age, 1000)
    assert (remaining(tmp_path), use.kept_bytes) == (ALL if expected is None else expected, kept_bytes)
    assert (folder / "mix.json").exists()


def test_restarted_node_makes_up_for_the_deletion_of_uploaded_files(tmp_path: Path) -> None:
    folder = write_recording(tmp_path, uploaded=("call.ogg", "alice.webm"))
    part_folder.write_status(folder, part_folder.read_status(folder))
    sweep(RecordingSettings(folder=str(tmp_path), delete_uploaded=True), ENDED, 1000)
    assert remaining(tmp_path) == {"recording.json"}


def test_uploaded_sources_of_a_failed_mix_stay_for_a_retry(tmp_path: Path) -> None:
    folder = write_recording(tmp_path, uploaded=("alice.webm",), state="failed")
    mix = part_folder.read_status(folder)
    mix.parts[0].path = ""
    part_folder.write_status(folder, mix)
    sweep(RecordingSettings(folder=str(tmp_path), delete_uploaded=True), ENDED, 1000)
    assert "alice.webm" in remaining(tmp_path)


def test_recording_is_deleted_although_its_final_status_is_not_stored(tmp_path: Path) -> None:
    folder = write_recording(tmp_path, state="mixing")
    mix = part_folder.read_status(folder)
    mix.state = "complete"
    delete_media(folder, mix)
    assert remaining(tmp_path) == set()


def test_later_mix_with_the_name_of_a_deleted_one_stays(tmp_path: Path) -> None:
    folder = write_recording(tmp_path)
    os.utime(folder / "mix.json", (ENDED, ENDED))
    sweep(RecordingSettings(folder=str(tmp_path), retention_seconds=0), ENDED, 1000)
    delete_media(folder, part_folder.read_status(folder))
    assert remaining(tmp_path) == {"call.ogg"}


@pytest.mark.parametrize(
    ("state", "uploaded", "is_mixed", "expected"),
    [
        ("complete", ("call.ogg",), True, set()),
        ("complete", (), True, {"call.ogg"}),
        ("failed", (), True, {"call.ogg"}),
        ("failed", (), False, {"alice.webm", "recording.json"}),
        ("aborted", (), False, set()),
    ],
)
def test_egress_leaves_only_its_result_or_what_a_retry_needs(
    tmp_path: Path, state: str, uploaded: tuple, is_mixed: bool, expected: set
) -> None:
    folder = write_recording(tmp_path, uploaded=uploaded, state=state)
    mix = part_folder.read_status(folder)
    mix.key = "call.ogg"
    if not is_mixed:
        mix.parts[0].path = ""
        (tmp_path / "call.ogg").rename(part_folder.draft_of_mix(folder, tmp_path / "call.ogg", "killed"))
    part_folder.write_status(folder, mix)
    sweep(RecordingSettings(folder=str(tmp_path)), ENDED, 1000)
    assert (remaining(tmp_path), [*tmp_path.glob(".*")]) == (expected, [])


@pytest.mark.parametrize(("root_mode", "modes"), [(0o755, [0o700, 0o600]), (0o2770, [0o750, 0o640])])
def test_recording_of_an_earlier_release_becomes_private_except_for_the_group_of_a_shared_folder(
    tmp_path: Path, root_mode: int, modes: list[int]
) -> None:
    folder = write_recording(tmp_path)
    for path, mode in (tmp_path, root_mode), (folder, 0o755), (tmp_path / "call.ogg", 0o644):
        path.chmod(mode)
    sweep(RecordingSettings(folder=str(tmp_path)), ENDED, 1000)
    assert [path.stat().st_mode & 0o777 for path in (folder, tmp_path / "call.ogg")] == modes


def test_status_of_a_removed_recording_goes_when_it_is_no_longer_listed(tmp_path: Path) -> None:
    for id in "123":
        write_recording(tmp_path, id)
    for _ in range(2):
        sweep(RecordingSettings(folder=str(tmp_path), retention_seconds=0), ENDED, 2)
    assert sorted(file.name for file in tmp_path.iterdir()) == ["2", "3"]


def test_retention_time_without_a_store_is_refused(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="only removes uploaded recordings"):
        load(base=node_settings(recording={"folder": str(tmp_path), "retention_seconds": 0}))


def test_draft_of_an_index_does_not_outlast_a_recording_without_media(tmp_path: Path) -> None:
    folder = write_recording(tmp_path, uploaded=(), state="aborted")
    for file in (tmp_path / "call.ogg", folder / "alice.webm"):
        file.unlink()
    (folder / "recording.json").rename(folder / ".recording.json")
    part_folder.write_status(folder, part_folder.read_status(folder))
    sweep(RecordingSettings(folder=str(tmp_path), retention_seconds=0), ENDED, 1000)
    assert {file.name for file in folder.iterdir()} == {"mix.json", ".part", ".lock"}
