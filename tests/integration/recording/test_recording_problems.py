"""Moderators, the admin API, events and `palaver doctor` learn when published media do not reach a recording."""

import signal
import sys
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import wait_until
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.check_target import RunningNode as DiagnosedNode
from palaver.cli.doctor.checks import reported_issues
from palaver.client import TestTone, connect
from palaver.errors import StartError
from palaver.node import SignalingNode
from palaver.node.report import node_report
from palaver.recording import part_folder, recorders, recording_watch, retention
from palaver.recording.recording_result import NEVER_BEGAN


async def test_missing_track_and_frozen_recorder_are_reported_until_they_are_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with (
        running_node(
            recording={"folder": str(tmp_path)}, media={"engine": "native"}, http={"admin_token": ADMIN_TOKEN}
        ) as node,
        connect(node.url, node.token("alice", "r", role="owner"), addresses=LOOPBACK) as alice,
        connect(node.url, node.token("bob", "r")) as bob,
        connect(node.url, node.token("late", "r", role="moderator"), encoding="msgpack") as late,
    ):
        told: dict[object, list[str]] = {client: [] for client in (alice, bob, late)}
        for client, problems in told.items():
            client.on("recordingProblem", lambda event, problems=problems: problems.append(event.get("problem", "")))
        await alice.join("r")
        await alice.publish(TestTone())
        await bob.join("r")
        await bob.call("createProducer", id="c", transport="t", kind="video", source="camera")
        await alice.call("startRecording")
        missing = "no media arrive from bob's camera"
        await wait_until(lambda: told[alice][-1:] == [missing], "the moderator is told")
        await late.join("r")
        await wait_until(lambda: told[late] == [missing], "so is a moderator who joins later")
        assert (await node.ask("/v1/rooms/r")).json["recordingProblem"] == missing
        assert "bob" not in (await node.ask("/readyz")).text
        running = DiagnosedNode(node_report(node.node._parts), query=None, side_port=node.http)
        (finding,) = (
            each for each in reported_issues(CheckTarget(node.settings, tmp_path, running), {}) if missing in str(each)
        )
        assert finding.is_wrong
        await bob.call("closeProducer", id="c")
        await wait_until(lambda: told[alice][-1] == "", "the problem is over")

        monkeypatch.setattr(recording_watch, "SILENT_SECONDS", 3.0)
        (recorder,) = node.node.recorders._processes.values()
        recorder.send_signal(signal.SIGSTOP)
        try:
            await wait_until(lambda: told[alice][-1] == "the recorder does not answer", "the silence is noticed")
        finally:
            recorder.send_signal(signal.SIGCONT)
        await wait_until(lambda: told[alice][-1] == "", "the recorder works again")
        events = (await node.ask("/v1/events")).json["events"]
        assert [event.get("reason", "") for event in events if event["event"] == "recording_problem"] == told[alice]
        assert told[bob] == []


@pytest.mark.parametrize(("package", "advice"), [("av", "--build-arg WITHOUT="), ("botocore", r"palaver-rtc\[s3\]")])
async def test_node_that_lacks_a_package_for_its_recordings_does_not_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, package: str, advice: str
) -> None:
    monkeypatch.setitem(sys.modules, package, None)
    with pytest.raises(StartError, match=advice):
        SignalingNode(node_settings(recording={"folder": str(tmp_path), "s3_bucket": "calls"}))


async def test_recording_that_a_node_accepts_just_before_it_stops_has_a_final_event_after_the_restart(
    tmp_path: Path,
) -> None:
    groups = {"recording": {"folder": str(tmp_path)}, "http": {"admin_token": ADMIN_TOKEN}}
    async with running_node(**groups) as node:
        await node.ask("/v1/rooms/r/open", "POST", {})
        # An empty room starts no recorder, and neither does a node that drains.
        id = (await node.ask("/v1/rooms/r/recording", "POST", {"mix": "audio"})).json["mix"]["id"]
    async with running_node(**groups) as node:

        async def final_statuses() -> list[dict]:
            events = (await node.ask("/v1/events")).json["events"]
            return [event["mix"] for event in events if "ended" in event.get("mix", ())]

        (status,) = await wait_until(final_statuses)
    assert (status["id"], status["state"], status["error"]) == (id, "aborted", NEVER_BEGAN)


async def test_a_call_is_recorded_while_other_tasks_of_the_manager_keep_failing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(*_: object) -> None:
        raise RuntimeError("unexpected")

    def failures(task: str) -> int:
        return sum(getattr(record, "task", "") == task for record in caplog.records)

    broken = {
        "interrupted recordings": (recorders, "_find_interrupted"),
        "stored recordings": (part_folder, "read_statuses"),
        "retention of recordings": (retention, "sweep"),
    }
    for module, name in broken.values():
        monkeypatch.setattr(module, name, fail)
    async with (
        running_node(recording={"folder": str(tmp_path)}, media={"engine": "native"}) as node,
        connect(node.url, node.token("alice", "r", role="owner"), addresses=LOOPBACK) as alice,
    ):
        await alice.join("r")
        await alice.publish(TestTone())
        await wait_until(lambda: min(map(failures, broken)) >= 2, "each task is logged and starts again")
        await alice.call("startRecording")
        await wait_until(
            lambda: any(part_folder.read_index(folder).get("files") for folder in tmp_path.iterdir()),
            "the track is recorded",
        )
