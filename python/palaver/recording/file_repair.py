"""Repair of media files that a crashed recorder left unfinished: they have no duration, and players cannot seek in them.

    python -m palaver.recording.file_repair FOLDER…

A node runs this module as a process for the recordings that it finds at startup. A recorder does so for a folder in which it
continues a recording.
"""

import asyncio
import fcntl
import shutil
import sys
from asyncio.subprocess import DEVNULL
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import av
from av.error import FFmpegError

from palaver.base.storage.media_files import create_private_file, open_private
from palaver.observe.child_processes import CHILDREN, lower_priority
from palaver.protocol.mixes import RESERVED_BYTES
from palaver.recording.media_file import OPTIONS
from palaver.recording.recording_folder import INDEX, read_index


async def start_repair(folders: Sequence[Path]) -> asyncio.subprocess.Process:
    """Run this module as a separate process, which Ctrl-C in a terminal does not interrupt."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", __name__, *map(str, folders)),
        stdin=DEVNULL,
        stdout=DEVNULL,
        stderr=DEVNULL,
        start_new_session=True,
    )
    CHILDREN.add(process, is_background=True)
    return process


def repair_folder(folder: Path) -> list[Path]:
    """Repair the files of a recording that no process writes any more. Return the paths of the repaired files.

    Wait for another repair of the folder first, so that the caller does not go on to upload a file that is still unfinished.
    """
    with open(folder / ".repair.lock", "a+b", opener=open_private) as lock:
        with suppress(OSError):  # some network file systems have no locks
            fcntl.flock(lock, fcntl.LOCK_EX)
        return [path for entry in read_index(folder).files if repair_file(path := folder / entry.file)]


def repair_file(path: Path) -> bool:
    """Add duration and seek index to a file.

    Return False if the file has them already, or is still being written. The packets stay unchanged. Raise OSError if
    the disk has no space for a copy.
    """
    try:
        file = path.open("rb+")
    except FileNotFoundError:
        return False
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:  # A recorder has locked the file, or the file system has no locks.
            return False
        if _is_complete(path):
            return False
        if shutil.disk_usage(path.parent).free < path.stat().st_size + RESERVED_BYTES:
            raise OSError(f"the disk has no space for a copy of {path}")
        copy = path.with_name(f".{path.name}")
        try:
            _copy_packets(path, create_private_file(copy))
            copy.replace(path)
        finally:
            copy.unlink(missing_ok=True)
    return True


def _is_complete(path: Path) -> bool:
    """Return whether a file has a duration. Files without packets count as finished, because they cannot be repaired."""
    try:
        with av.open(str(path)) as file:
            return file.duration is not None
    except FFmpegError:
        return True


def _copy_packets(path: Path, copy: Path) -> None:
    container = {".webm": "webm", ".mkv": "matroska"}[path.suffix]
    with av.open(str(path)) as source, av.open(str(copy), "w", format=container, options=OPTIONS) as target:
        # Without `opaque`, PyAV looks for an encoder with the decoder's name, which AV1 lacks.
        streams = {stream.index: target.add_stream_from_template(stream, opaque=True) for stream in source.streams}
        for packet in _readable_packets(source):
            packet.stream = streams[packet.stream.index]
            target.mux_one(packet)


def _readable_packets(source: Any) -> Iterator[Any]:
    """Yield the packets up to the point where the file breaks off."""
    with suppress(FFmpegError):
        for packet in source.demux():
            if packet.dts is not None:  # the last packet of each stream is empty
                yield packet


def main(folders: Sequence[str]) -> None:
    lower_priority()
    for folder in map(Path, folders):
        try:
            for path in repair_folder(folder):
                print(path)
        except (OSError, ValueError) as error:
            print(f"{folder / INDEX}: {error}", file=sys.stderr)


if __name__ == "__main__":
    main(sys.argv[1:])
