"""Outcome of a recording whose files or settings change while its upload waits for a store."""

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from harness.simulation.plane import Stage
from harness.suite.waiting import wait_until
from palaver.admin import AdminResponse
from palaver.base.tasks import cancel_and_wait
from palaver.node.health_checks import recording_issues
from palaver.protocol.mixes import Mix, Mp4Options, RecordedObject, RecordingPart
from palaver.protocol.object_store import S3Store
from palaver.recording import mixes, part_folder, part_processor, upload_scheduler
from palaver.recording.finished_recordings import FinishedRecordings
from palaver.recording.lifecycle import StepFailed
from palaver.recording.room_recorder import RoomRecorder
from palaver.recording.upload import UploadJob, UploadResult
from palaver.settings import RecordingSettings

OUTAGE = UploadResult(error="the store has answered status 503")


class Node:
    """Manager of stopped recordings, whose stores are down until `finish` is called."""

    def __init__(self, root: Path) -> None:
        self.root, self.events, self.jobs, self.is_down = root, [], [], True
        recording = RecordingSettings(folder=str(root), s3_bucket="calls", s3_allowed_endpoints=("aws",))
        tree = SimpleNamespace(cluster=SimpleNamespace(enabled=False))
        self.settings = SimpleNamespace(recording=recording, tree=tree)

    async def upload(self, job: UploadJob) -> UploadResult:
        if self.is_down:
            return OUTAGE
        self.jobs.append(job)
        return UploadResult([RecordedObject(key, key, 5) for key in job.files.values()])

    def write(self, id: str = "monday", file: str = "", key: str = "") -> Path:
        """Write a recording of alice and bob. With `file`, the recording has a finished mix."""
        part = RecordingPart(part_folder.part_id(folder := self.root / id), 1, "", "pending", 1, 1)
        files = [{"file": name} for name in ("alice.webm", "bob.webm")]
        index = {"started": "2026-03-02T09:15:00Z", "seconds": 30, "ended": "stopped", "files": files}
        (folder / "recording.json").write_text(json.dumps(index))
        for entry in files:
            (folder / entry["file"]).write_text("media")
        if file:
            part.path, part.bytes = str(self.root / file), (self.root / file).write_text("mixed")
        mix = Mix(id, "room", 1, "audio" if file else "none", Mp4Options(file=file), "mixing", 1, 1, stopped=2)
        part_folder.write_status(folder, replace(mix, parts=[part], has_store=True, key=key))
        return folder

    async def start(self) -> None:
        sessions = Stage().plane.sessions
        sessions.observe = self.events.append
        closed_room = AsyncMock(return_value=AdminResponse(404, b""))
        self.manager = mixes.MixManager(self.settings, sessions, closed_room, lambda id: False)
        self.admin, self.task = FinishedRecordings(self.manager), asyncio.create_task(self.manager.run())
        await wait_until(lambda: self.manager.current() and all(mix.problem for mix in self.manager.current()))

    async def finish(self) -> Mix:
        self.is_down = False
        await wait_until(lambda: self.manager.current()[0].is_final)
        assert self.events[-1].details.is_final
        return self.events[-1].details


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    node = Node(tmp_path)
    monkeypatch.setattr(part_processor, "run_uploader", node.upload)
    monkeypatch.setattr(upload_scheduler, "MAX_PAUSE_SECONDS", 0.02)
    monkeypatch.setattr(mixes, "CHECK_SECONDS", 0.005)
    yield node
    await cancel_and_wait(node.task)
    await node.manager.close()


@pytest.mark.parametrize(
    ("file", "key", "fallback_keys"),
    [("daily.ogg", "", ["monday/room.ogg"]), ("daily.ogg", "daily.ogg", []), ("monday/room.ogg", "", [])],
)
async def test_only_a_mix_whose_key_others_may_share_has_a_fallback_key(
    node: Node, file: str, key: str, fallback_keys: list[str]
) -> None:
    node.write(file=file, key=key)
    await node.start()
    assert (await node.finish()).parts[0].objects[0].key == file
    assert [*node.jobs[0].fallback_keys.values()] == fallback_keys


async def test_recording_fails_without_the_settings_of_its_store_and_is_retried_with_them(node: Node) -> None:
    node.write()
    await node.start()
    configured = node.settings.recording
    node.settings.recording = replace(configured, s3_bucket="")
    mix = await node.finish()
    assert (mix.state, "set recording.s3_bucket" in mix.error) == ("failed", True)
    assert all(event.reason for event in node.events if event.event == "recording_problem")
    node.settings.recording = configured
    await node.admin.retry("monday", None)
    mix = await node.finish()
    assert (mix.state, len(mix.parts[0].objects)) == ("complete", 3)


@pytest.mark.parametrize(
    ("names", "state"),
    [(["alice.webm"], "complete"), (["recording.json"], "complete"), (["alice.webm", "bob.webm"], "failed")],
)
async def test_files_that_are_removed_before_their_upload_are_named(node: Node, names: list[str], state: str) -> None:
    folder = node.write()
    await node.start()
    for name in names:
        (folder / name).unlink()
    mix = await node.finish()
    assert (mix.state, [message.split()[0] for message in mix.missing]) == (state, names)


async def test_removed_mix_fails_the_recording_after_the_upload_of_its_sources(node: Node) -> None:
    node.write(file="daily.ogg")
    await node.start()
    (node.root / "daily.ogg").unlink()
    mix = await node.finish()
    assert (mix.state, "daily.ogg has been removed" in mix.error, len(mix.parts[0].objects)) == ("failed", True, 3)
    assert (await node.manager.inspect("monday")).obstacle == ""


async def test_recording_whose_folder_is_removed_fails_and_can_be_deleted(node: Node) -> None:
    folder = node.write()
    await node.start()
    shutil.rmtree(folder)
    mix = await node.finish()
    assert (mix.state, mix.error) == ("failed", part_folder.FOLDER_GONE)
    await node.admin.delete("monday")
    assert node.manager.current() == []
    with pytest.raises(
        StepFailed, match=part_folder.FOLDER_GONE
    ):  # the first step after a removal during the recording
        await part_processor.PartProcessor(node.settings).repair(folder)


async def test_recorder_names_a_removed_folder_as_the_cause_of_its_end() -> None:
    recorder = SimpleNamespace(_end_reason=asyncio.get_running_loop().create_future())
    RoomRecorder._fail(recorder, FileNotFoundError())
    assert str(recorder._end_reason.exception()) == part_folder.FOLDER_GONE


async def test_waiting_uploads_make_one_health_issue_for_each_store(node: Node) -> None:
    for id in "abc":
        node.write(id)
    for id in "de":
        part_folder.write_store(node.write(id), S3Store("theirs", access_key="key", secret="secret"))
    await node.start()
    messages = sorted(issue.message for issue in recording_issues(node.manager.problems(), OUTAGE))
    assert len(messages) == 2
    assert "a request's store" in messages[0] and "waiting recordings: 2" in messages[0]
    assert "recording.s3_bucket" in messages[1] and "waiting recordings: 3" in messages[1]
