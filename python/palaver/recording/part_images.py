"""Files and names of the images of one part of a recording.

The mixer writes the images to a hidden folder of the recording. They get their requested names in a store, or else as copies.
"""

import hashlib
import shutil
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from palaver.base.storage.files import write_atomically
from palaver.base.storage.media_files import create_private_file, create_private_folder
from palaver.base.storage.presence import is_file
from palaver.protocol.mixes import IMAGE_SUFFIX, Mix, RecordingPart
from palaver.recording.lifecycle import StepFailed

IMAGES_FOLDER: Final = ".images"
DIGESTS_FILE: Final = ".images.json"
"""File with the SHA-256 of each deleted original, by its name. The digests tell copies from the images of later recordings."""


def image_file(folder: Path, position: int, index: int) -> Path:
    """Return the file of an image of the output number `position`."""
    return folder / IMAGES_FOLDER / f"{position}-{index}{IMAGE_SUFFIX}"


def named_images(folder: Path, mix: Mix, part: RecordingPart) -> Iterator[tuple[Path, str]]:
    """Yield each image's file and its key or path, which is formed as in LiveKit's egress service."""
    for position, (output, series) in enumerate(zip(mix.image_outputs, part.images, strict=False)):
        for index in range(1 if output.suffix == "none" else series.count):
            time = datetime.fromtimestamp(round(part.first_media * 1000) / 1000 + index * output.interval_s, UTC)
            suffixes = {"index": f"_{index:05}", "timestamp": f"_{time:%Y%m%d%H%M%S%f}"[:-3], "none": ""}
            yield image_file(folder, position, index), series.prefix + suffixes[output.suffix] + IMAGE_SUFFIX


def copy_images(folder: Path, mix: Mix, part: RecordingPart) -> None:
    """Copy the images of a part without a store to their paths, replacing other files. Raise StepFailed or OSError."""
    for file, name in named_images(folder, mix, part):
        target = Path(name)
        if not target.resolve().is_relative_to(folder.parent.resolve()):
            raise StepFailed(f"{name} leads out of recording.folder through a symbolic link")
        create_private_folder(target.parent)
        shutil.copyfile(file, create_private_file(target))


def find_copies(folder: Path, mix: Mix, part: RecordingPart) -> Iterator[Path]:
    """Yield the results of `copy_images`, except those that a later recording has replaced. Raise OSError or ValueError."""
    digests = _read_digests(folder)
    for file, name in named_images(folder, mix, part):
        copy = Path(name)
        if copy.is_relative_to(folder.parent) and is_file(copy):
            with suppress(FileNotFoundError):
                if _digest(copy) == (digests.get(file.name) or _digest(file)):
                    yield copy


def replace_originals_by_digests(folder: Path) -> None:
    """Delete the originals in such a way that `find_copies` still works. Raise OSError or ValueError."""
    if digests := {file.name: _digest(file) for file in folder.glob(f"{IMAGES_FOLDER}/*")}:
        write_atomically(folder / DIGESTS_FILE, msgspec.json.encode(_read_digests(folder) | digests))
    delete_originals(folder)


def delete_originals(folder: Path) -> None:
    with suppress(FileNotFoundError):
        shutil.rmtree(folder / IMAGES_FOLDER)


def _read_digests(folder: Path) -> dict[str, str]:
    with suppress(FileNotFoundError):
        return msgspec.json.decode((folder / DIGESTS_FILE).read_bytes(), type=dict[str, str])
    return {}


def _digest(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()
