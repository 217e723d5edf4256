"""Nodes with parts of one recording agree on one final event, also if some of them are absent or share a disk."""

import asyncio
import errno
import json
import os
import time
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest
from msgspec.structs import replace

from harness.processes.settings import node_settings
from harness.simulation.plane import Stage
from harness.suite.waiting import wait_until
from palaver.admin import AdminResponse
from palaver.admin.requests import AdminRequest, decode_request, encode_result
from palaver.base.tasks import cancel_and_wait
from palaver.protocol.errors import ProtocolError
from palaver.protocol.mixes import Mix, Mp4Options, Period, RecordingPart
from palaver.protocol.object_store import S3Store, store_problem
from palaver.protocol.sdp.local_candidates import is_marked, mark_offer
from palaver.recording import lifecycle, mixes, part_folder
from palaver.recording.finished_recordings import FinishedRecordings
from palaver.recording.recording_result import final_status, part_spans
from palaver.records.replicated_store import ReplicatedEntryStore
from palaver.settings import LiveSettings, RecordingSettings

SPANS = {"a": (100, 130), "b": (133, 160), "c": (160.5, 200)}


class Nodes:
    """Managers of a recording that has moved from disk a over b to c. Each disk knows only the parts up to its own."""

    def __init__(self, directory: Path) -> None:
        self._directory, self.events = directory, []
        self.running: dict[str, tuple[mixes.MixManager, asyncio.Task[None]]] = {}
        self.records: dict[str, ReplicatedEntryStore] = {}
        mix = Mix("monday", "room", 1, "none", Mp4Options(), "recording", 100, 100)
        for number, (disk, span) in enumerate(SPANS.items(), 1):
            (folder := directory / disk / mix.id).mkdir(parents=True)
            (folder / part_folder.PART_FILE).write_text(disk)
            (folder / "alice.webm").write_text("media")
            index = {"started": "2026-03-02T09:15:00Z", "seconds": 30, "ended": "stopped", "spans": [span]}
            (folder / "recording.json").write_text(json.dumps(index))
            mix.merge_parts([RecordingPart(disk, number, disk, "pending", span[0], span[0])])
            part_folder.write_status(folder, replace(mix, stopped=200 if disk == "c" else 0))

    def start(self, *names: str, wait_seconds: float = 3600) -> None:
        """Start nodes. The first letter of a name is the node's disk."""
        for name in names:
            settings = node_settings(
                recording={"folder": str(self._directory / name[0]), "part_wait_seconds": wait_seconds}
            )
            sessions = Stage().plane.sessions
            sessions.observe = self.events.append
            closed_room = AsyncMock(return_value=AdminResponse(404, b""))
            cluster = mixes.RecordingCluster(name, partial(self._ask_others, name), has_other_disks=True)
            self.records[name] = ReplicatedEntryStore(None, LiveSettings(settings), time.time)
            manager = mixes.MixManager(
                LiveSettings(settings),
                sessions,
                closed_room,
                lambda id: False,
                cluster=cluster,
                records=self.records[name],
            )
            self.running[name] = manager, asyncio.create_task(manager.run())

    async def _ask_others(self, asker: str, data: bytes) -> list[AdminResponse]:
        request = msgspec.msgpack.decode(data, type=AdminRequest)
        responses = []
        for manager in [manager for name, (manager, _) in self.running.items() if name != asker]:
            operations = (manager.part_operation, *FinishedRecordings(manager).internal_operations)
            (operation,) = [operation for operation in operations if operation.id == request.operation]
            responses.append(encode_result(operation, await operation.execute(decode_request(operation, request))))
        return responses

    async def stop(self, name: str) -> None:
        manager, task = self.running.pop(name)
        await cancel_and_wait(task)
        await manager.close()

    def replicate(self, source: str, target: str) -> None:
        self.records[target].apply_replicated(self.records[source].records())

    def admin(self, name: str) -> FinishedRecordings:
        return FinishedRecordings(self.running[name][0])

    async def final_event(self) -> Mix:
        await wait_until(lambda: all(any(mix.is_final for mix in each.current()) for each, _ in self.running.values()))
        (event,) = self.finals
        return event.details

    @property
    def finals(self) -> list:
        return [event for event in self.events if event.event == "recording_finished"]


@pytest.fixture
async def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Nodes]:
    monkeypatch.setattr(mixes, "CHECK_SECONDS", 0.005)
    monkeypatch.setattr(mixes, "MAX_POLL_SECONDS", 0.005)
    yield (nodes := Nodes(tmp_path))
    for name in [*nodes.running]:
        await nodes.stop(name)


@pytest.mark.parametrize("order", ["a b c", "c a b", "b c a", "a1 a2 c b"])
async def test_final_event_waits_for_all_parts_and_names_them_with_their_gaps(nodes: Nodes, order: str) -> None:
    *early, last = order.split()
    nodes.start(*early)
    await wait_until(lambda: any("the result waits for" in event.reason for event in nodes.events))
    assert not nodes.finals
    nodes.start(last)
    mix = await nodes.final_event()
    assert (mix.state, [part.id for part in mix.parts], mix.gaps) == ("complete", [*"abc"], [Period(130, 133)])


async def test_lost_part_fails_the_recording_and_each_late_node_announces_the_corrected_status(nodes: Nodes) -> None:
    nodes.start("c", wait_seconds=0.05)
    mix = await nodes.final_event()
    assert (mix.state, mix.gaps) == ("failed", [Period(100, 160.5)])
    assert "the part of a: its node has not answered" in mix.error
    for name, state, gap in ("b", "failed", Period(100, 133)), ("a", "complete", Period(130, 133)):
        nodes.events.clear()
        nodes.start(name)
        mix = await nodes.final_event()
        assert (mix.state, mix.gaps) == (state, [gap])


@pytest.mark.parametrize("order", ["d a b c", "a b c d"])
async def test_node_that_has_only_accepted_a_recording_adds_no_event_and_no_gap(
    nodes: Nodes, tmp_path: Path, order: str
) -> None:
    part_folder.accept(tmp_path / "d" / "monday", Mix("monday", "room", 1, "none", Mp4Options(), "starting", 1, 1))
    *early, last = order.split()
    nodes.start(*early)
    await wait_until(lambda: nodes.events)
    nodes.start(last)
    mix = await nodes.final_event()
    assert (mix.state, mix.parts[0].id, mix.gaps) == ("complete", "a", [Period(130, 133)])


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EROFS])
async def test_status_that_cannot_be_stored_is_logged_once(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, code: int
) -> None:
    write_status, failures = part_folder.write_status, iter(range(6))

    def fail_at_first(folder: Path, mix: Mix) -> None:
        if folder.parent.name == "a" and next(failures, None) is not None:
            raise OSError(code, os.strerror(code))
        write_status(folder, mix)

    monkeypatch.setattr(part_folder, "write_status", fail_at_first)
    monkeypatch.setattr(lifecycle, "MIN_PAUSE_SECONDS", 0.005)
    nodes.start("a", "b", "c")
    await nodes.final_event()
    reasons = [getattr(record, "why", "") for record in caplog.records]
    assert reasons.count(f"the status cannot be stored: {os.strerror(code)}") == 1


@pytest.mark.parametrize(
    ("joined", "first_media", "gaps"),
    [(103, 103.5, []), (101, 104, [Period(101, 104)]), (106, 108, [Period(100, 108)])],
)
def test_wait_for_media_after_the_first_recorder_has_joined_is_a_gap(
    joined: float, first_media: float, gaps: list[Period]
) -> None:
    part = RecordingPart("a", 1, "a", "complete", 100, 100)
    part.spans = part_spans(part, [(first_media, 110)], joined)
    mix = Mix("monday", "room", 1, "none", Mp4Options(), "mixing", 100, 100, stopped=110, parts=[part])
    assert final_status(mix, 111).gaps == gaps


async def test_recording_whose_end_no_node_has_seen_is_reported_as_cut_off(nodes: Nodes) -> None:
    nodes.start("a", wait_seconds=0.05)
    assert "cut off" in (await nodes.final_event()).missing[0]


@pytest.mark.parametrize(
    ("names", "asked", "absent"), [("a b c", "c", ""), ("a b1 b2 c", "a", ""), ("a b c", "b", "a")]
)
async def test_retry_at_any_node_repeats_the_failed_part_and_ends_with_one_further_event(
    nodes: Nodes, tmp_path: Path, names: str, asked: str, absent: str
) -> None:
    index = tmp_path / "b" / "monday" / "recording.json"
    intact = index.read_text()
    index.write_text("damaged")
    nodes.start(*names.split())
    assert (await nodes.final_event()).error.startswith("the part of b")
    await wait_until(lambda: all(part_folder.read_status(tmp_path / disk / "monday").is_final for disk in SPANS))
    await wait_until(lambda: not any(tmp_path.glob(f"*/*/{part_folder.UNRELEASED_FILE}")))
    index.write_text(intact)
    nodes.events.clear()
    if absent:
        for name in names.split():
            await nodes.stop(name)
        nodes.start("b", "c", wait_seconds=0.05)
    reopened = (await nodes.admin(asked).retry("monday", None)).mix
    assert [part.state for part in reopened.parts] == ["complete", "pending", "complete"]
    assert "ended" not in msgspec.to_builtins(reopened)
    mix = await nodes.final_event()
    assert (mix.state, mix.error, mix.retries, mix.gaps) == ("complete", "", 1, [Period(130, 133)])
    with pytest.raises(ProtocolError, match="no mix or upload has failed"):
        await nodes.admin(asked).retry("monday", None)


async def test_deletion_needs_a_finished_recording_and_names_the_absent_nodes_which_follow_later(
    nodes: Nodes, tmp_path: Path
) -> None:
    nodes.start("a1", "a2", "b")
    with pytest.raises(ProtocolError, match="not finished"):
        await nodes.admin("b").delete("monday")
    nodes.start("c")
    await nodes.final_event()
    await wait_until(lambda: part_folder.read_status(tmp_path / "c" / "monday").is_final)
    await nodes.stop("c")
    assert (await nodes.admin("b").delete("monday")).unreached == ["c"]
    assert [folder.parent.name for folder in tmp_path.glob("*/monday")] == ["c"]
    assert not any(manager.current() for manager, _ in nodes.running.values())
    for id in ("monday", "../c/monday", "..", "\0"):
        with pytest.raises(ProtocolError, match="no node that answers"):
            await nodes.admin("b").delete(id)
    nodes.start("c")
    nodes.replicate("b", "c")
    await wait_until(lambda: not any(tmp_path.glob("*/monday")), "the returned node has deleted its part")
    assert not nodes.running["c"][0].current()


async def test_node_that_returns_with_an_unfinished_part_of_a_deleted_recording_drops_it_without_an_event(
    nodes: Nodes, tmp_path: Path
) -> None:
    nodes.start("c", wait_seconds=0.05)
    await nodes.final_event()
    assert (await nodes.admin("c").delete("monday")).unreached == ["a", "b"]
    nodes.start("a")
    await wait_until(lambda: any("the last node" in event.reason for event in nodes.events), "a waits for the others")
    nodes.replicate("c", "a")
    await wait_until(lambda: not (tmp_path / "a" / "monday").exists(), "the returned node has deleted its part")
    assert (nodes.running["a"][0].current(), len(nodes.finals)) == ([], 1)


@pytest.mark.parametrize(
    ("endpoint", "secret", "refusal"),
    [
        ("https://Store.example/", "s", ""),
        ("https://own.example", "s", ""),
        ("https://store.example.evil.example", "s", "not allowed"),
        ("http://store.example", "s", "not allowed"),
        ("", "s", 'add "aws"'),
        ("https://own.example", "", "needs an access key"),
    ],
)
def test_request_may_name_only_an_allowed_store_with_its_own_credentials(
    endpoint: str, secret: str, refusal: str
) -> None:
    settings = RecordingSettings(
        s3_bucket="own", s3_endpoint="https://own.example", s3_allowed_endpoints=("https://store.example",)
    )
    problem = store_problem(S3Store("calls", endpoint, access_key="k", secret=secret), settings)
    assert refusal in problem and bool(problem) == bool(refusal)


def test_client_cannot_ask_for_the_local_addresses_that_a_recorder_gets() -> None:
    forged = mark_offer(mark_offer("v=0\r\n", is_local=True), is_local=True)
    assert is_marked(forged) and not is_marked(mark_offer(forged, is_local=False))
