"""Requests whose handlers return a wait that a callback ends."""

import gc
import json
import weakref

import pytest

from harness.simulation.plane import Refusal, Stage
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.room_admin import LockRoom
from palaver.signaling.message import Message, Outcome, Resume, Step, Wait


class DelayedLock:
    """Stage whose `lockRoom` waits for `finish` before it changes the room."""

    def __init__(self) -> None:
        self.stage = Stage()
        self.ada, self.ben = self.stage.enter("ada", role="owner"), self.stage.enter("ben")
        self.ada.raw.clear()
        handlers = self.stage.plane.router._handlers
        self._lock, handlers["lockRoom"] = handlers["lockRoom"], self._handle
        self._waits: list[tuple[Resume, Step]] = []

    def _handle(self, message: Message, params: LockRoom) -> Outcome:
        return Wait(lambda resume: self._waits.append((resume, lambda: self._lock(message, params))))

    def finish(self, step: Step | None = None) -> None:
        resume, lock = self._waits.pop()
        resume(step or lock)


def test_reply_takes_its_place_when_the_wait_ends() -> None:
    room = DelayedLock()
    request = room.ada.request("lockRoom")
    room.ben.call("sendMessage", topic="chat", data="before")
    assert len(room.ada.raw) == 1
    room.stage.plane.sessions.rooms["room"].announce_settings(by="")  # not delivered yet
    room.finish()
    assert [message.get("method") for message in map(json.loads, room.ada.raw)] == ["message", "roomUpdated", None]
    assert room.ada.result(request)["changed"]
    assert len(room.ben.take("roomLocked")) == 1


def test_step_after_a_wait_may_wait_again_and_fail() -> None:
    def refuse() -> Outcome:
        raise ProtocolError("conflict", "too late")

    room = DelayedLock()
    request = room.ada.request("lockRoom")
    room.finish(lambda: Wait(lambda resume: resume(refuse)))
    with pytest.raises(Refusal, match="too late"):
        room.ada.result(request)


def test_request_that_was_refused_during_its_wait_changes_nothing() -> None:
    room = DelayedLock()
    request = room.ada.request("lockRoom")
    room.ada.call("disconnect")
    room.finish()
    assert room.ada.replies[request]["error"]["data"]["reason"] == "unavailable"
    assert room.stage.plane.sessions.rooms["room"].lock is None


async def test_program_gets_a_coroutine_for_a_wait() -> None:
    room = DelayedLock()
    plane = room.stage.plane
    result = plane.router.route(plane.messages.make_message(room.ada, "lockRoom"))
    room.finish()
    assert (await result).changed
    assert (room.ada.raw, len(room.ben.take("roomLocked"))) == ([], 1)


def test_program_gets_a_refusal_instead_of_a_wait_for_admission() -> None:
    stage = Stage()
    stage.plane.admission.update_pressure(stage.now, {"memory": 1.0}, is_saturated=True)
    messages = stage.plane.messages
    with pytest.raises(ProtocolError, match="busy"):
        messages.handle_join(messages.make_message(stage.connect(), "join", {"room": "r", "token": stage.token("ada")}))
    assert len(stage.plane.admission.joins) == 0


def test_withdrawn_join_leaves_nothing_in_memory() -> None:
    stage = Stage()
    stage.plane.admission.update_pressure(stage.now, {"memory": 1.0}, is_saturated=True)
    ada = stage.connect()
    ada.request("join", room="room", token=stage.token("ada"))
    ada.request("lockRoom")
    ada.lose()
    gone = weakref.ref(ada)
    del ada
    gc.collect()
    assert gone() is None
