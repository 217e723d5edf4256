"""Files and names of the images of one part of a recording.

The mixer writes the images to a hidden folder of the recording. They get their requested names in a store, or else as copies.
"""

from __future__ import annotations

import filecmp
import shutil
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from palaver.protocol.mixes import IMAGE_SUFFIX, Mix, RecordingPart
from palaver.recording.lifecycle import StepFailed

IMAGES_FOLDER: Final = ".images"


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
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, target)


def delete_copies(folder: Path, mix: Mix, part: RecordingPart) -> None:
    """Delete the results of `copy_images`, except those that a later recording has replaced. Raise OSError."""
    for file, name in named_images(folder, mix, part):
        with suppress(FileNotFoundError, NotADirectoryError):
            if Path(name).is_relative_to(folder.parent) and filecmp.cmp(file, name, shallow=False):
                Path(name).unlink()


def delete_originals(folder: Path) -> None:
    with suppress(FileNotFoundError):
        shutil.rmtree(folder / IMAGES_FOLDER)
