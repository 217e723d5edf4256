"""Detection of a hang of a node's disks, and the limit on how long its start and its stop wait for them."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Final

from palaver.base.storage.disk_access import GIVE_UP_SECONDS, HANG_SECONDS, AnyPath, DiskTimeoutError, running_accesses
from palaver.base.storage.disk_threads import DiskThreads, on_disk, unfinished_calls

CHECK_SECONDS: Final = 0.05
"""Interval of the checks during a start or a stop, in seconds."""


class DiskWatch:
    """Observer of the accesses below the state directory and the folder of recordings. Each counts as one disk."""

    def __init__(self, state_dir: Path | None, recording_folder: Callable[[], str]) -> None:
        self._state_dir = state_dir and state_dir.absolute()
        self._recording_folder = recording_folder

    def _disk_of(self, path: AnyPath) -> Path | None:
        """Return the innermost of the two directories that contains a path."""
        if not path:  # a node without a state directory has its databases in memory
            return None
        disks = {Path(folder).absolute() for folder in (self._state_dir, self._recording_folder()) if folder}
        path = Path(path).absolute()
        return next((folder for folder in (path, *path.parents) if folder in disks), None)

    def _find_hangs(self, seconds: float) -> dict[Path | None, AnyPath]:
        """Return the path of an access that has lasted this long, by disk."""
        began_by = time.monotonic() - seconds
        paths = (access.path for access in running_accesses().values() if access.began_at <= began_by)
        return {disk: path for path in paths if (disk := self._disk_of(path))}

    def find_state_hang(self) -> DiskTimeoutError | None:
        path = self._find_hangs(HANG_SECONDS).get(self._state_dir)
        return None if path is None else DiskTimeoutError(path, HANG_SECONDS)

    @contextmanager
    def limiting_waits(self, seconds: float) -> Iterator[None]:
        """Fail all calls on a disk with DiskTimeoutError during the block, while one access to that disk is this old."""
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            timer = loop.call_later(CHECK_SECONDS, check)
            for disk, path in self._find_hangs(seconds).items():
                for call in unfinished_calls.copy():
                    if self._disk_of(call.path) == disk:
                        call.abandon(DiskTimeoutError(path, seconds))

        timer = loop.call_later(CHECK_SECONDS, check)
        try:
            yield
        finally:
            timer.cancel()

    @asynccontextmanager
    async def entering[T](self, path: Path, context: AbstractContextManager[T]) -> AsyncIterator[T]:
        """Enter and leave a context that writes a file of the state directory, with the limits of a start and of a stop."""
        stack, thread = ExitStack(), DiskThreads(path)
        state_disk = DiskWatch(self._state_dir, lambda: "")  # recordings still run, and must not fail
        try:
            with state_disk.limiting_waits(GIVE_UP_SECONDS):
                value = await thread.run(stack.enter_context, context)
            yield value
        finally:
            with state_disk.limiting_waits(HANG_SECONDS):
                await thread.run(stack.close)

    async def run_last(self, release: Callable[[], None]) -> None:
        """Call a function on a thread once all present calls in the state directory have ended, also the abandoned ones."""
        if self._state_dir is None:
            return
        earlier = [call for call in unfinished_calls.copy() if self._disk_of(call.path) == self._state_dir]

        def run() -> None:
            while any(call in unfinished_calls for call in earlier):
                time.sleep(CHECK_SECONDS)
            release()

        await on_disk(self._state_dir, run)
