"""A part of a recording reaches one final event and loses no media, whichever of its steps are interrupted."""

import asyncio
import random
from copy import deepcopy
from unittest.mock import AsyncMock

import pytest

from harness.processes.live_files import copy_live_folder
from harness.processes.settings import node_settings
from harness.simulation.plane import Stage
from harness.simulation.slow_media import SlowMedia
from harness.suite.suites import seeds
from harness.suite.waiting import wait_until
from palaver.admin import AdminResponse
from palaver.admin.operation import OperationCall
from palaver.admin.recordings import RecordingsApi, StartRecordingBody
from palaver.base.tasks import cancel_and_wait
from palaver.features.recording.controller import RecordingBackend
from palaver.features.recording.feature import Recordings
from palaver.protocol.mixes import Mix, Mp4Options, RecordedObject, RecordingPart
from palaver.recording.lifecycle import (
    MAX_CRASHES,
    Cause,
    PartFiles,
    PartLife,
    Step,
    StepFailed,
    confirmed_sources,
    disposal_step,
    is_confirmed,
    why_no_retry,
)
from palaver.recording.mixes import MixManager
from palaver.recording.recording_result import final_status, reopened_status
from palaver.records.write_queue import completed
from palaver.settings import LiveSettings

SOURCES = {"alice.webm": 500, "bob.webm": 700}
MIX = "room.mp4"
DAY = 86_400.0
PASSING = ("restart", "signal", "full disk", "outage")
LASTING = ("refusal", "mixer error", "mixer crash", "small disk")


class Node:
    """Model of a node, its disk and a store. It does the steps as `MixManager` and `retention` do."""

    def __init__(self, chance, lasting="", has_recorder=True):
        self.chance, self.lasting, self.now = chance, lasting, 0.0
        layout = "grid" if lasting in LASTING[1:] else chance.choice(("none", "grid"))
        self.store = chance.choice(("settings", "request", *(() if lasting == "refusal" else ("",))))
        self.deletes_uploaded, self.retention = chance.random() < 0.5, chance.choice((-1, 0, 3600))
        part = RecordingPart("p", 1, "node", "pending", 0, 0)
        self.stored = Mix("monday", "room", 1, layout, Mp4Options(), "recording", 0, 0, parts=[part])
        self.disk, self.objects, self.is_released = dict(SOURCES), {}, True
        if not has_recorder:  # the status is that of the acceptance
            self.stored.state, self.stored.parts, self.disk = "starting", [], {}
        self.has_recorder = has_recorder
        self.events, self.mixer_runs, self.unstored_events = [], 0, 0
        self.fault_rate, self.interrupted, self.starts = chance.uniform(0, 0.7), set(), 0
        self.start()

    def start(self):
        mix = deepcopy(self.stored)
        self.life, self.signals = PartLife(mix, deepcopy(self.stored_part)), 0
        self.starts += 1

    @property
    def stored_part(self):
        return self.stored.parts[0] if self.stored.parts else RecordingPart("p", 1, "node", "pending", 0, 0)

    @property
    def files(self):
        sources = {name: size for name, size in self.disk.items() if name != MIX}
        return PartFiles(sources, MIX in self.disk, bool(self.disk), self.is_released)

    def next_step(self):
        if self.stored.is_final:
            return disposal_step(self.stored, self.stored.parts[0], self.files, self.now, self.retention)
        return self.life.next_step(self.now)

    def run(self):
        for count in range(5_000):
            if (step := self.next_step()) in (Step.DONE, Step.KEEP):
                return
            fault = self.chance.choice(PASSING) if self.chance.random() < self.fault_rate and count < 60 else ""
            self.interrupted.add((step, fault))
            if fault != "restart" or self.chance.random() < 0.5:  # a restart comes before or after the effect of a step
                self.do(step, fault)
            if fault == "restart":
                self.unstored_events += self.life.mix.is_final and not self.stored.is_final
                self.start()
            self.check_media()
        pytest.fail("the recording has no end")

    def do(self, step, fault):
        life, part = self.life, self.stored_part
        if step is Step.RECORD:
            life.mix.state, life.mix.stopped = "mixing", 1.0
        elif step is Step.WAIT:
            self.now = life.resume_at
        elif step is Step.RETAIN:
            self.now += 1_000
        elif step is Step.CONCLUDE:
            life.mix = final_status(life.mix, self.now)
            self.events.append(life.mix)
            life.succeed(step)
        elif step is Step.RELEASE:
            if self.deletes_uploaded and is_confirmed(self.stored, part, self.files):
                self.delete([MIX, *confirmed_sources(part, self.files)], fault)
            self.is_released = fault != "restart"
        elif step is Step.REMOVE:
            assert self.now >= self.stored.ended + self.retention >= self.stored.ended
            self.delete([*self.disk], fault)
        else:
            try:
                self.work(step, fault)
            except StepFailed as failure:
                life.fail(step, failure, self.now, DAY)
            else:
                life.succeed(step)

    def delete(self, names, fault):
        for name in names[: 1 if fault == "restart" else None]:
            self.disk.pop(name, None)

    def work(self, step, fault):  # noqa: PLR0912
        mix, part = self.life.mix, self.life.part
        if step is Step.UPLOAD:
            part.objects = []
        if step is Step.SAVE and not mix.is_final:
            mix.parts = [deepcopy(part)]
        if fault == "full disk" and step is not Step.UPLOAD:
            raise StepFailed("the disk is full", Cause.SHORTAGE, has_run=self.chance.random() < 0.5)
        if fault == "signal" and step is not Step.SAVE and self.signals < MAX_CRASHES - 1:
            self.signals += 1
            raise StepFailed("killed", Cause.CRASH)
        if step is Step.SAVE:
            self.stored, self.is_released = deepcopy(mix), not mix.is_final
        elif not self.has_recorder:
            if step is not Step.UPLOAD:
                raise StepFailed("no index", Cause.NO_MEDIA)
        elif step is Step.MIX and mix.layout == "none":
            part.path = "monday"
        elif step is Step.MIX:
            self.mixer_runs += 1
            causes = {"mixer error": Cause.ERROR, "mixer crash": Cause.CRASH, "small disk": Cause.SHORTAGE}
            if self.lasting in causes:
                raise StepFailed(self.lasting, causes[self.lasting])
            assert SOURCES.items() <= self.disk.items()
            part.path, part.bytes, self.disk[MIX] = MIX, 900, 900
        elif step is Step.UPLOAD and self.store:
            self.now += self.chance.uniform(0, DAY / 20) if fault == "outage" else 0
            names = [MIX] if part.path == MIX else []
            for name in names if names and self.store == "request" else [*names, *SOURCES]:
                if self.lasting == "refusal" and name != "alice.webm":
                    raise StepFailed("refusal")
                self.objects[name] = self.disk[name]
                part.objects.append(RecordedObject(f"monday/{name}", "", self.disk[name]))

    def check_media(self):
        for name in SOURCES.keys() - self.disk.keys() if self.has_recorder else ():
            assert self.stored.is_final, "the mix may still need its sources"
            assert name in self.objects or (MIX in self.objects and self.retention >= 0)
        if self.stored_part.path == MIX:
            assert MIX in self.disk or MIX in self.objects

    def check_end(self, state, events=1):
        # Only a node that stops between its event and the write of its status repeats the event.
        assert len(self.events) == events + self.unstored_events
        assert self.events[-1].state == self.stored.state == state
        if self.store and self.lasting != "refusal" and self.retention >= 0:
            assert not self.disk
        elif self.has_recorder and not (self.store and (self.deletes_uploaded or self.retention >= 0)):
            assert SOURCES.items() <= self.disk.items()


@pytest.mark.parametrize("seed", seeds(8, quick=2))
def test_passing_causes_at_any_step_never_fail_a_recording(seed):
    chance, interrupted = random.Random(seed), set()
    for _ in range(300):
        node = Node(chance)
        node.run()
        node.check_end("complete")
        if node.store:
            assert (MIX if node.stored.layout == "grid" else "bob.webm") in node.objects
        interrupted |= node.interrupted
    assert interrupted >= {(step, fault) for step in {*Step} - {Step.KEEP, Step.DONE} for fault in PASSING}


@pytest.mark.parametrize("seed", seeds(3, quick=1))
def test_accepted_recording_without_a_recorder_is_aborted_whichever_step_is_interrupted(seed):
    chance = random.Random(seed)
    for _ in range(100):
        node = Node(chance, has_recorder=False)
        node.run()
        node.check_end("aborted")


def start_manager(folder, events):
    """Return a signaling plane with a real `MixManager`, which has no recorders."""
    stage = Stage(node_settings(recording={"folder": str(folder)}), {"slow": SlowMedia()}, observer=events.append)
    closed_room = AsyncMock(return_value=AdminResponse(404, b""))
    manager = MixManager(LiveSettings(stage.settings), stage.plane.sessions, closed_room, lambda id: False)
    stage.plane.sessions.features.get(Recordings).controller.use(
        RecordingBackend(begin=manager.begin, wait_until_stored=manager.wait_until_stored)
    )
    return stage, manager


@pytest.mark.parametrize("last_step", ["reply", "part", "stop"])
@pytest.mark.parametrize(("entrance", "layout"), [("protocol", "none"), ("admin", "grid")])
async def test_crash_between_acceptance_and_recorder_leaves_one_final_event(entrance, layout, last_step, tmp_path):
    events = []
    stage, manager = start_manager(tmp_path / "before", [])
    owner = stage.enter("alice", role="owner")
    if entrance == "protocol":
        request = owner.request("startRecording", mix=layout)
        while request not in owner.replies:
            await stage.spawned.pop()
    else:
        api = RecordingsApi(stage.plane.administration, stage.plane.sessions.features.get(Recordings).controller)
        await completed(api.start(OperationCall({"room": "room"}, None, StartRecordingBody(mix=layout))))
    (accepted,) = manager.current()
    if last_step == "part":
        await manager.store(accepted.id)
    elif last_step == "stop":
        owner.call("stopRecording")
        await manager.close()
    copy_live_folder(tmp_path / "before", tmp_path / "after")
    await manager.close()

    _, manager = start_manager(tmp_path / "after", events)
    running = asyncio.create_task(manager.run())
    await wait_until(lambda: any(mix.is_final for mix in manager.current()), "the recording has ended")
    await cancel_and_wait(running)
    await manager.close()
    (final,) = (event.details for event in events if event.details.is_final)
    assert (final.id, final.state, [part.number for part in final.parts]) == (accepted.id, "aborted", [1])


@pytest.mark.parametrize("lasting", LASTING)
@pytest.mark.parametrize("seed", seeds(3, quick=1))
def test_lasting_cause_fails_a_recording_once_and_a_retry_completes_it(seed, lasting):
    chance = random.Random(seed)
    for _ in range(50):
        node = Node(chance, lasting)
        node.run()
        node.check_end("failed")
        if lasting == "mixer crash":
            assert node.mixer_runs <= MAX_CRASHES * node.starts
        if node.store and lasting != "refusal":
            assert SOURCES.items() <= node.objects.items()
        if why_no_retry(node.stored, node.stored.parts[0], node.files):
            assert lasting != "refusal" and not node.disk
            continue
        node.stored, node.lasting = reopened_status(node.stored, 1, ["p"], node.now), ""
        node.start()
        node.run()
        node.check_end("complete", events=2)


def test_sources_are_uploaded_once_while_the_mix_waits_for_space():
    node = Node(random.Random(1), "small disk")
    node.store, steps = "request", []
    while node.now < 3600:
        steps.append(node.next_step())
        node.do(steps[-1], "")
    assert (steps.count(Step.UPLOAD), node.objects, node.disk, node.events) == (1, SOURCES, SOURCES, [])
    assert node.life.problem == "the mix will be repeated: small disk"
