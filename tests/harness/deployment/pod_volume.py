"""PodVolume: a file system for one pod's state, which can fail while the pod runs.

| fault | effect | made by |
|---|---|---|
| full | no file can grow | a file that takes all free space |
| slow | each sync takes 1 s | `pod_volume.c` |
| hanging | writes and syncs block until the repair | `pod_volume.c` |
| read-only | writes and syncs fail with EROFS, also in open files | `pod_volume.c` |
"""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Literal

from harness.processes.real_disk import real_disk

DiskFault = Literal["full", "slow", "hanging", "read-only"]


class PodVolume:
    """Small tmpfs. A process needs `library` in LD_PRELOAD, and `folder` in POD_VOLUME. Call `close` at the end."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.library = folder.with_name("pod_volume.so")
        if not self.library.exists():
            folder.parent.mkdir(exist_ok=True)
            flags = ("-shared", "-fPIC", "-Wall", "-Werror")
            subprocess.run(["cc", *flags, "-o", self.library, Path(__file__).with_suffix(".c"), "-ldl"], check=True)
        self._mount = ExitStack()
        self._disk = self._mount.enter_context(real_disk(folder, megabytes=128))

    def close(self) -> None:
        """Unmount the volume, and leave its files in the folder for the analysis of a failure."""
        with self._mount:
            subprocess.run(["cp", "-a", self.folder, copy := self.folder.with_suffix(".copy")], check=False)
        copy.replace(self.folder)

    @contextmanager
    def failing(self, fault: DiskFault) -> Iterator[None]:
        switch = self.folder.with_suffix(f".{fault}")
        begin, repair = (self._disk.fill, self._disk.free) if fault == "full" else (switch.touch, switch.unlink)
        begin()
        try:
            yield
        finally:
            repair()
