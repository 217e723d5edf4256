"""Status of the recordings that give an MP4 file, and the processes that mix them.

While a room is recorded, the status is part of the room's replicated state. A node that starts a recorder also stores the status
in the folder of the recording, because a mix outlives its room and must survive a restart of the node. A node mixes a folder
once the room's owner no longer requests the recording, and no recorder holds LOCK_FILE. That lock also selects one node if
several share the disk; the others adopt the stored result.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import json
import logging
import sys
import time
from asyncio.subprocess import DEVNULL, PIPE, STDOUT
from collections.abc import Awaitable, Callable
from copy import copy
from pathlib import Path
from typing import IO, Any, Final

import msgspec
from msgspec.structs import replace

from palaver.admin import AdminResponse
from palaver.admin.requests import AdminRequest
from palaver.protocol.mixes import DEFAULT_FILE, LOCK_FILE, Mix, MixState
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.tasks import cancel_and_wait

log = logging.getLogger(__name__)

STATUS_FILE: Final = "mix.json"
CHECK_SECONDS: Final = 0.5
"""Interval at which the end of each recording is checked, in seconds."""
JOIN_SECONDS: Final = 10.0
"""Time that a starting node leaves its unfinished mixes alone, in seconds. Until the node has found its cluster, a room that
another node still records seems to be closed."""
MAX_MIXERS: Final = 2
"""Maximum number of mixer processes of a node. With two, a long recording does not hold up all short ones."""
MAX_FINISHED: Final = 1000
"""Number of finished mixes that a node lists. Older ones keep their files."""
MAX_MISSING: Final = 20
"""Maximum number of messages about missing media in a status, which webhooks carry. `recording.json` has all of them."""
MAX_LINE_BYTES: Final = 16 << 20
"""Maximum length of a line that a mixer prints. The last line includes all messages about missing media."""


async def is_requested_at_owner(
    administer: Callable[[AdminRequest], Awaitable[AdminResponse]], room: str, id: str
) -> bool:
    """Ask a room's owner whether the room requests the recording `id`. Return True if the owner does not answer."""
    response = await administer(AdminRequest("getRoom", {"room": room}, {}))
    if response.status == 200:
        return bool(json.loads(response.body).get("recording") == id)
    return response.status != 404


class MixManager:
    """Tracker of this node's mixes. Keep `run` running as a task while the node serves, then call `close`."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
        has_recorder: Callable[[str], bool],
    ) -> None:
        """`administer` executes an admin operation at a room's owner. `has_recorder(id)` says whether this node runs one."""
        self._settings = settings
        self._sessions = sessions
        self._administer = administer
        self._has_recorder = has_recorder
        self._mixes: dict[str, Mix] = {}
        """Mixes by recording id, which is also the key of the other collections."""
        self._rooms: dict[str, Room] = {}
        """Rooms of this node that still request their recording."""
        self._folders: dict[str, Path] = {}
        """Folders of unfinished mixes, remembered because a reload can change `recording.folder`."""
        self._never_joined: set[str] = set()
        """Recordings that have ended at this node before a recorder joined, so that no other node has their files."""
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._mixers = asyncio.Semaphore(MAX_MIXERS)

    async def run(self) -> None:
        """Load the mixes that are stored on the disk, resume the unfinished ones, and follow the rooms."""
        if root := self._settings.recording.folder:
            for mix in await asyncio.to_thread(_read_all, Path(root)):
                if self._mixes.setdefault(mix.id, mix) is mix and not mix.is_final:
                    self._follow(mix, JOIN_SECONDS if self._settings.tree.cluster.enabled else 0)
        while True:
            self._update()
            await asyncio.sleep(CHECK_SECONDS)

    async def close(self) -> None:
        """Stop all mixers. The next start of the node mixes their recordings again."""
        await cancel_and_wait(*self._tasks.values())

    def current(self) -> list[Mix]:
        self._update()
        return [*self._mixes.values()]

    def begin(self, mix: Mix) -> None:
        """Announce a mix that a room of this node has just requested."""
        self._announce(mix)
        self._update()

    async def store(self, id: str) -> None:
        """Store the status of a recording, if it has a mix, before this node starts its recorder. Raise OSError."""
        self._update()
        if id in self._rooms:
            folder = self._folders[id] = self._folder_of(id)
            await asyncio.to_thread(_write, folder, copy(self._mixes[id]))

    # --- while the room is recorded ---

    def _update(self) -> None:
        """Pick up the mixes of new rooms, and advance those whose recorder has joined or whose recording has ended."""
        for room in self._sessions.index.recorded.values():
            mix = room.recording.mix
            if mix is None:
                continue
            self._mixes[mix.id], self._rooms[mix.id] = mix, room
            self._follow(mix)
            if mix.state == "starting" and mix.id in room.peer_of:
                self._set_state(mix, "recording")
                room.mark_changed("")
        for id, room in [*self._rooms.items()]:
            if room.has_moved:
                del self._rooms[id]
            elif self._sessions.rooms.get(room.id) is not room or room.recording.requested_id != id:
                del self._rooms[id]
                if self._mixes[id].state == "starting":
                    self._never_joined.add(id)
                self._set_state(self._mixes[id], "mixing")

    def _follow(self, mix: Mix, delay: float = 0) -> None:
        if mix.id not in self._tasks:
            self._folders[mix.id] = self._folder_of(mix.id)
            self._tasks[mix.id] = asyncio.create_task(self._finish(mix.id, delay), name=f"mix {mix.id}")

    def _folder_of(self, id: str) -> Path:
        return Path(self._settings.recording.folder, id).absolute()

    async def _is_requested(self, mix: Mix) -> bool:
        """Return whether the room still requests the recording."""
        if mix.id in self._rooms or mix.state == "mixing":
            return mix.id in self._rooms
        return await is_requested_at_owner(self._administer, mix.room, mix.id)

    # --- after the recording ---

    async def _finish(self, id: str, delay: float) -> None:
        """Wait `delay` seconds and for the end of a recording, and bring its mix to a final state."""
        try:
            await asyncio.sleep(delay)
            while await self._is_requested(self._mixes[id]) or self._has_recorder(id):  # noqa: ASYNC110 (other nodes)
                await asyncio.sleep(CHECK_SECONDS)
            mix, folder = self._mixes[id], self._folders[id]
            mix.state = "mixing"
            try:
                if await asyncio.to_thread(folder.is_dir):
                    await self._mix_once(mix, folder)
                elif mix.error or id in self._never_joined:
                    self._end(mix, "aborted", "the recording was stopped before it began")
                else:  # the node that has the files reports the result
                    del self._mixes[id]
            except OSError as error:
                self._end(mix, "failed", f"the recording cannot be mixed: {error.strerror or error}")
        finally:
            del self._tasks[id], self._folders[id]
            self._never_joined.discard(id)
        finished = sorted(id for id, mix in self._mixes.items() if mix.is_final and id not in self._tasks)
        for old in finished[:-MAX_FINISHED]:
            del self._mixes[old]

    async def _mix_once(self, mix: Mix, folder: Path) -> None:
        """Mix a folder as soon as no recorder and no other node uses it, unless another node has mixed it by then."""
        with await asyncio.to_thread((folder / LOCK_FILE).open, "a+b") as lock:
            while not await asyncio.to_thread(_try_lock, lock):  # noqa: ASYNC110 (other processes hold the lock)
                await asyncio.sleep(CHECK_SECONDS)
            stored = await asyncio.to_thread(_read, folder)
            if stored is not None and stored.is_final:
                self._mixes[mix.id] = stored
                return
            if await asyncio.to_thread((folder / "recording.json").exists):
                async with self._mixers:
                    state, problem = await self._run_mixer(mix, folder)
            else:
                state, problem = "aborted", "the recording was stopped before it began"
            result = _ended(mix, state, problem)
            try:
                await asyncio.to_thread(_write, folder, result)
            except OSError as error:  # the next start of the node mixes the recording again
                log.warning("the status of a mix cannot be stored", extra={"recording": mix.id, "why": str(error)})
            self._publish_result(result)

    async def _run_mixer(self, mix: Mix, folder: Path) -> tuple[MixState, str]:
        """Run `palaver mix`, and copy its progress and result into `mix`. Return the final state and the problem, if any."""
        target = folder.parent / mix.mp4.file if mix.mp4.file else folder / DEFAULT_FILE
        if not await asyncio.to_thread(lambda: target.parent.resolve().is_relative_to(folder.parent.resolve())):
            return "failed", f"{mix.mp4.file} leads out of recording.folder through a symbolic link"
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "palaver", "mix", str(folder), "--json", "--layout", mix.layout),
            *("--to", str(target), "--mp4", msgspec.json.encode(replace(mix.mp4, file="")).decode()),
            *("--channels", mix.channels, "--labels" if mix.labels else "--no-labels"),
            stdin=DEVNULL,
            stdout=PIPE,
            stderr=STDOUT,
            limit=MAX_LINE_BYTES,
            start_new_session=True,
        )
        assert process.stdout is not None, "stdout is a pipe"
        last_event, last_text = "", ""
        try:
            async for line in process.stdout:
                if line.startswith(b'{"event"'):
                    last_event = _apply_report(mix, json.loads(line))
                elif line.strip():
                    last_text = line.decode(errors="replace").strip().removeprefix("palaver: ")[:1000]
            code = await process.wait()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        if last_event == "mixed":
            return "complete", ""
        if code < 0:
            return "failed", f"the mixer was killed by signal {-code}"
        return "aborted" if last_event == "empty" else "failed", last_text or f"the mixer exited with {code}"

    def _end(self, mix: Mix, state: MixState, problem: str) -> None:
        self._publish_result(_ended(mix, state, problem))

    def _publish_result(self, mix: Mix) -> None:
        self._mixes[mix.id] = mix
        details = {"room": mix.room, "recording": mix.id, "state": mix.state, "file": mix.path, "why": mix.error}
        log.log(logging.WARNING if mix.state == "failed" else logging.INFO, "a mix has ended", extra=details)
        self._announce(mix)

    def _set_state(self, mix: Mix, state: MixState) -> None:
        mix.state, mix.updated = state, time.time()
        self._announce(mix)

    def _announce(self, mix: Mix) -> None:
        # Independent of the room, which may be closed long before the file is complete.
        self._sessions.observe(RoomChangeEvent("mix_updated", mix.room, 0, details=copy(mix), is_independent=True))


def _ended(mix: Mix, state: MixState, problem: str) -> Mix:
    """Return the final status of a mix. If the recorder has failed, so has the mix, even if there is a file of the first part."""
    now = time.time()
    return replace(mix, state="failed" if mix.error else state, error=mix.error or problem, updated=now, ended=now)


def _apply_report(mix: Mix, report: dict[str, Any]) -> str:
    """Copy a line of `palaver mix --json` into the status, and return the name of its event."""
    mix.updated = time.time()
    if report["event"] == "mixing":
        mix.progress = report["progress"]
    elif report["event"] == "mixed":
        mix.path, mix.bytes, mix.seconds = report["path"], report["bytes"], report["seconds"]
        mix.first_media, mix.missing, mix.progress = report["firstMedia"], report["missing"][:MAX_MISSING], 1.0
    return str(report["event"])


def _try_lock(file: IO[bytes]) -> bool:
    """Lock a file exclusively without waiting. Return False if another process holds a lock."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:  # some network file systems have no locks
        return not isinstance(error, BlockingIOError)
    return True


def _write(folder: Path, mix: Mix) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    temporary = folder / f".{STATUS_FILE}"
    temporary.write_bytes(msgspec.json.format(msgspec.json.encode(mix), indent=2) + b"\n")
    temporary.replace(folder / STATUS_FILE)


def _read(folder: Path) -> Mix | None:
    with contextlib.suppress(OSError, msgspec.DecodeError):
        return msgspec.json.decode((folder / STATUS_FILE).read_bytes(), type=Mix)
    return None


def _read_all(root: Path) -> list[Mix]:
    """Return the unfinished mixes below a folder, and the latest MAX_FINISHED finished ones. Ids begin with their date."""
    unfinished: list[Mix] = []
    finished: list[Mix] = []
    with contextlib.suppress(OSError):  # RecorderManager reports a folder that cannot be used
        for file in sorted(root.glob(f"*/{STATUS_FILE}"), reverse=True):
            mix = _read(file.parent)
            if mix is None or mix.id != file.parent.name:  # a renamed folder is no longer the node's
                continue
            if not mix.is_final:
                unfinished.append(mix)
            elif len(finished) < MAX_FINISHED:
                finished.append(mix)
    return unfinished + finished
