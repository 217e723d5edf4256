"""Nodes with parts of one recording agree on one final event, also if some of them are absent or share a disk."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import msgspec
import pytest
from msgspec.structs import replace

from harness.settings import node_settings
from harness.waiting import wait_until
from palaver.admin import AdminResponse
from palaver.admin.requests import AdminRequest, decode_request, encode_result
from palaver.protocol.mixes import Mix, Mp4Options, Period, RecordingPart
from palaver.protocol.object_store import S3Store, store_problem
from palaver.recording import mixes, part_folder
from palaver.sdp.local_candidates import is_marked, mark_offer
from palaver.settings import LiveSettings, RecordingSettings
from palaver.tasks import cancel_and_wait

SPANS = {"a": (100, 130), "b": (133, 160), "c": (160.5, 200)}


class Nodes:
    """Managers of a recording that has moved from disk a over b to c. Each disk knows only the parts up to its own."""

    def __init__(self, directory: Path) -> None:
        self._directory, self.events = directory, []
        self.running: dict[str, tuple[mixes.MixManager, asyncio.Task[None]]] = {}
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
            sessions = SimpleNamespace(index=SimpleNamespace(recorded={}), observe=self.events.append)
            closed_room = AsyncMock(return_value=AdminResponse(404, b""))
            manager = mixes.MixManager(LiveSettings(settings), sessions, closed_room, lambda id: False)
            manager.cluster = mixes.RecordingCluster(name, partial(self._ask_others, name), has_other_disks=True)
            self.running[name] = manager, asyncio.create_task(manager.run())

    async def _ask_others(self, asker: str, data: bytes) -> list[AdminResponse]:
        request = msgspec.msgpack.decode(data, type=AdminRequest)
        operations = [manager.part_operation for name, (manager, _) in self.running.items() if name != asker]
        return [encode_result(each, each.handler(decode_request(each, request))) for each in operations]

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
    for manager, task in nodes.running.values():
        await cancel_and_wait(task)
        await manager.close()


@pytest.mark.parametrize("order", ["a b c", "c a b", "b c a", "a1 a2 c b"])
async def test_final_event_waits_for_all_parts_and_names_them_with_their_gaps(nodes: Nodes, order: str) -> None:
    *early, last = order.split()
    nodes.start(*early)
    await wait_until(lambda: any("the result waits for" in event.reason for event in nodes.events))
    assert not nodes.finals
    nodes.start(last)
    mix = await nodes.final_event()
    assert (mix.state, [part.id for part in mix.parts], mix.gaps) == ("complete", [*"abc"], [Period(130, 133)])


async def test_lost_part_fails_the_recording_and_its_late_node_corrects_the_status_without_an_event(
    nodes: Nodes,
) -> None:
    nodes.start("c", wait_seconds=0.05)
    mix = await nodes.final_event()
    assert (mix.state, mix.gaps) == ("failed", [Period(100, 160.5)])
    assert "the part of a: its node has not answered" in mix.error
    nodes.start("b")
    await nodes.final_event()
    assert nodes.running["b"][0].current()[0].gaps == [Period(100, 133)]


async def test_recording_whose_end_no_node_has_seen_is_reported_as_cut_off(nodes: Nodes) -> None:
    nodes.start("a", wait_seconds=0.05)
    assert "cut off" in (await nodes.final_event()).missing[0]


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
