"""State machine for the life of one node's part of a recording. Does no I/O; the time is an argument.

    RECORD → REPAIR → MIX → UPLOAD → CONCLUDE → RELEASE → RETAIN → REMOVE → DONE

The sources of a part are the participants' files. Those of an egress are never uploaded, and stay only for a retry.
A step that fails has a `Cause`:

| cause | the step is repeated | then, in REPAIR | in MIX | in UPLOAD |
|---|---|---|---|---|
| CRASH | until it has crashed MAX_CRASHES times | the files stay as they are | as ERROR | as ERROR |
| SHORTAGE | for a time; a mix lets its sources go first | the files stay as they are | as ERROR | as ERROR |
| NO_MEDIA | never | as in MIX | any sources are uploaded; the part is aborted | |
| ERROR | never | as in MIX | the sources are uploaded; the part fails | the part fails |

The stored status is the only lasting state, so a restarted node creates a new `PartLife` from it. That also holds for the status
files of earlier releases.
"""

import math
from enum import Enum, auto
from pathlib import PurePosixPath
from typing import Final

from msgspec import Struct

from palaver.protocol.mixes import Mix, RecordedObject, RecordingPart

MAX_CRASHES: Final = 6
"""Number of times that the process of one step may die while its node keeps running. The pauses add up to 11 minutes."""
MIN_PAUSE_SECONDS: Final = 2.0
"""Pause before the first repetition of a step, in seconds."""
MAX_PAUSE_SECONDS: Final = 900.0
"""Upper limit of the pause between two runs of a process, in seconds."""


class Step(Enum):
    RECORD = auto()
    """Wait for the end of the recording."""
    REPAIR = auto()
    """Complete the files that a crashed recorder has left."""
    MIX = auto()
    """Make the mix, or describe the sources of a recording without one."""
    UPLOAD = auto()
    """Upload what the part has, if there is a store. The uploader waits for the end of an outage itself."""
    SAVE = auto()
    """Store the status."""
    WAIT = auto()
    """Wait until `PartLife.resume_at`."""
    CONCLUDE = auto()
    """Agree with the other nodes on the final status, and announce it."""
    RELEASE = auto()
    """Delete the credentials, the files that an egress has not requested, and those that `recording.delete_uploaded` names."""
    RETAIN = auto()
    """Keep the files until the retention time is over."""
    KEEP = auto()
    """Keep the files without an end: there is no retention time, or no store has confirmed them."""
    REMOVE = auto()
    """Delete all files except the status."""
    DONE = auto()


class Cause(Enum):
    CRASH = auto()
    """A signal has ended the process."""
    SHORTAGE = auto()
    """The machine lacks disk space, memory or descriptors."""
    NO_MEDIA = auto()
    ERROR = auto()
    """A repetition would fail again."""


class StepFailed(Exception):
    """Failure of a step. The message is shown to operators and applications."""

    def __init__(self, message: str, cause: Cause = Cause.ERROR, *, has_run: bool = True) -> None:
        """`has_run` is False if a check has prevented the step, so that a repetition costs nothing."""
        super().__init__(message)
        self.cause, self.has_run = cause, has_run


class PartFiles(Struct, frozen=True):
    """Files of a part that are on the disk."""

    sources: dict[str, int]
    """Size of each source in bytes, by name."""
    has_mix: bool = False
    has_index: bool = False
    is_released: bool = True
    """Whether RELEASE has been done since the final event."""


class PartLife:
    """Work on a part, up to its stored final status.

    Call `next_step`, do that step, and report its outcome with `succeed` or `fail`. REPAIR, MIX and UPLOAD enter their results
    into `part`. After CONCLUDE, `disposal_step` selects the steps, from the stored status alone.
    """

    def __init__(self, mix: Mix, part: RecordingPart) -> None:
        self.mix, self.part = mix, part
        self.problem = ""
        """Reason why a step waits for its repetition."""
        self.resume_at = 0.0
        self._is_repaired = False
        self._no_media_reason = ""
        self._owes_sources = False
        """Whether the sources are uploaded next, ahead of a mix that waits."""
        self._sent_sources: list[RecordedObject] | None = None
        self._has_changed = True
        self._is_stored = False
        self._crashes = self._pauses = 0
        self._short_since = math.inf

    def next_step(self, now: float) -> Step:
        if self.mix.state in ("starting", "recording"):
            return Step.RECORD
        if self._has_changed:
            return Step.SAVE
        if self._owes_sources:
            return Step.UPLOAD
        if now < self.resume_at:
            return Step.WAIT
        if self.part.state == "pending" and not self.mix.is_final:
            if self.part.path or self.part.error or self._no_media_reason:
                return Step.UPLOAD
            return Step.MIX if self._is_repaired else Step.REPAIR
        # Without a stored status, a restart would repeat the final event. So a full disk delays that event, but no upload.
        if not self._is_stored:
            return Step.SAVE
        return Step.DONE if self.mix.is_final else Step.CONCLUDE

    def succeed(self, step: Step) -> None:
        if step is Step.SAVE:
            self._has_changed, self._is_stored = False, True
            self.problem = self.problem if self.part.state == "pending" else ""
            return
        if self._owes_sources:
            self._end_early_upload()
            return
        part = self.part
        if step is Step.REPAIR:
            self._is_repaired = True
        elif step is Step.UPLOAD:
            if keys := {uploaded.key for uploaded in part.objects}:
                part.objects = [*part.objects, *(sent for sent in self._sent_sources or () if sent.key not in keys)]
            part.state = "aborted" if self._no_media_reason else "failed" if part.error else "complete"
            part.error = part.error or self._no_media_reason
        self._advance(has_changed=step is not Step.REPAIR)

    def fail(self, step: Step, failure: StepFailed, now: float, patience: float) -> None:
        """Handle a failed step. `patience` is the time after which a shortage counts as lasting, in seconds."""
        if step is Step.SAVE:
            # A folder that is gone or broken must not prevent the final event.
            self._has_changed, self._is_stored = False, failure.cause is not Cause.SHORTAGE
            if not self._is_stored and (self.part.state != "pending" or self.mix.is_final):
                self.problem, self.resume_at = str(failure), now + MIN_PAUSE_SECONDS
        elif self._owes_sources:  # the upload after the mix tries again
            self._end_early_upload()
        elif self._may_repeat(failure, now, patience):
            self._pauses += failure.has_run
            pause = MIN_PAUSE_SECONDS * 4 ** min(self._pauses - 1, 10) if failure.has_run else MIN_PAUSE_SECONDS
            self.resume_at = now + min(pause, MAX_PAUSE_SECONDS)
            self.problem = f"the {step.name.lower()} will be repeated: {failure}"
            self._owes_sources = step is Step.MIX and failure.cause is Cause.SHORTAGE and self._sent_sources is None
        else:
            self._give_up(step, failure)

    def _may_repeat(self, failure: StepFailed, now: float, patience: float) -> bool:
        if failure.cause is Cause.CRASH:
            self._crashes += 1
            return self._crashes < MAX_CRASHES
        if failure.cause is Cause.SHORTAGE:
            self._short_since = min(self._short_since, now)
            return now - self._short_since < patience
        return False

    def _give_up(self, step: Step, failure: StepFailed) -> None:
        part = self.part
        if step is Step.UPLOAD:
            part.state, part.error = "failed", "; ".join(filter(None, (part.error, str(failure))))
        elif failure.cause is Cause.NO_MEDIA:
            self._no_media_reason = str(failure)
        elif step is Step.REPAIR and failure.cause is not Cause.ERROR:
            self._is_repaired = True  # the files play, but lack a duration
        else:
            part.error = str(failure)
        self._advance(has_changed=bool(part.error))

    def _end_early_upload(self) -> None:
        self._owes_sources, self._sent_sources, self._has_changed = False, self.part.objects, True

    def _advance(self, *, has_changed: bool) -> None:
        self._has_changed, self.problem, self.resume_at = has_changed, "", 0.0
        self._crashes = self._pauses = 0
        self._short_since = math.inf


def disposal_step(mix: Mix, part: RecordingPart, files: PartFiles, now: float, retention: float) -> Step:
    """Return the step for a part whose stored status is final. `retention` is in seconds, and negative for none."""
    if not files.is_released:
        return Step.RELEASE
    if not (files.sources or files.has_mix or files.has_index):
        return Step.DONE
    if retention < 0 or not is_confirmed(mix, part, files):
        return Step.KEEP
    return Step.REMOVE if now >= mix.ended + retention else Step.RETAIN


def is_confirmed(mix: Mix, part: RecordingPart, files: PartFiles) -> bool:
    """Return whether a store has the result of a part: the mix, or all sources if there is no mix."""
    if part.path and part.state != "complete":
        return False
    if part.path and mix.layout != "none":
        return bool(part.objects)
    return len(confirmed_sources(part, files)) == len(files.sources)


def keeps_sources(mix: Mix, part: RecordingPart, files: PartFiles) -> bool:
    """Return whether the sources of a part outlast RELEASE. Those of an egress only do if a retry may have to mix them."""
    is_mixed = files.has_mix or (part.state == "complete" and bool(part.path))
    return not (mix.is_egress and (is_mixed or part.state == "aborted"))


def confirmed_sources(part: RecordingPart, files: PartFiles) -> list[str]:
    """Return the names of the sources that a store has confirmed with their present size."""
    confirmed = {(PurePosixPath(uploaded.key).name, uploaded.bytes) for uploaded in part.objects}
    return [name for name, size in files.sources.items() if (name, size) in confirmed]


def why_no_retry(mix: Mix, part: RecordingPart, files: PartFiles) -> str:
    """Return why the failed step of a part cannot be repeated, or an empty string if it can."""
    if part.state != "failed":
        return "no mix or upload has failed"
    has_input = files.has_mix if part.path and mix.layout != "none" else bool(files.sources)
    return "" if has_input else f"{part.node or 'the node'} no longer has the files"
