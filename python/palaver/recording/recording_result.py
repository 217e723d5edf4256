"""Combination of the parts of a recording into its final status. Does no I/O."""

from collections.abc import Collection, Iterable
from typing import Final

from msgspec.structs import asdict, replace

from palaver.protocol.mixes import MIN_GAP_SECONDS, Mix, MixState, Period, RecordingPart

START_SECONDS: Final = 5.0
"""Time that the first recorder may take to start and join before that time counts as a gap, in seconds."""
STOP_SECONDS: Final = 2.0
"""Time by which a node may notice the end of a recording later than its recorder, in seconds."""
MAX_MISSING: Final = 20
"""Maximum number of messages about missing media in a status, which webhooks carry. `recording.json` has all of them."""
MAX_SPANS: Final = 100
"""Maximum number of recorded periods in the status of a part. The shortest further ones count as gaps."""
NEVER_BEGAN: Final = "the recording was stopped before it began"
CUT_OFF: Final = "the recording was cut off, because its node stopped or failed and no other node continued the room"


def final_status(mix: Mix, now: float) -> Mix:
    """Return the status of a recording whose parts are done. A part that is still pending counts as lost."""
    lost = "its node has not answered; the files may still be on that node's disk"
    parts = [replace(part, state="failed", error=lost) if part.state == "pending" else part for part in mix.parts]
    recorded = [part for part in parts if part.state == "complete" or part.path]
    error = mix.error or _part_errors(parts)
    state: MixState = "failed" if error else "complete" if recorded else "aborted"
    if state == "aborted":
        error = parts[-1].error if parts else NEVER_BEGAN
    interruption = [] if mix.stopped else [CUT_OFF]
    missing = dict.fromkeys([*interruption, *(message for part in parts for message in part.missing)])
    result = replace(mix, state=state, error=error, problem="", parts=parts, updated=now, ended=now)
    result.missing = [*missing][:MAX_MISSING]
    if recorded:
        first = recorded[0]
        result.path, result.bytes, result.progress = first.path, first.bytes, 1.0
        result.first_media, result.seconds = first.first_media, first.seconds
        result.gaps = _gaps(recorded, parts[0].started, mix.stopped)
    return result


def reopened_status(final: Mix, retries: int, part_ids: Collection[str], now: float) -> Mix:
    """Return the status with which a retry begins: the named parts are pending again, and keep a mix that they have."""
    parts = [
        replace(part, state="pending", error="", updated=max(now, part.updated + 0.001))
        if part.id in part_ids
        else part
        for part in final.parts
    ]
    # No retry makes up for a failure of the recorder.
    error = "" if final.state != "failed" or final.error == _part_errors(final.parts) else final.error
    # msgspec omits a float only if it is the very object of the default, so `ended=0.0` would be sent.
    unended = Mix(**{name: value for name, value in asdict(final).items() if name != "ended"})
    return replace(unended, state="mixing", error=error, parts=parts, retries=retries, updated=now, gaps=[])


def part_spans(part: RecordingPart, recorded: Iterable[tuple[float, float]], joined: float) -> list[Period]:
    """Return the spans of a part, given the recorded periods and the time at which the part's first recorder joined."""
    spans = [Period(*span) for span in sorted(sorted(recorded, key=lambda span: span[0] - span[1])[:MAX_SPANS])]
    # The room has been told that it is recorded, so an empty span ends the allowance of START_SECONDS.
    is_late = part.number == 1 and spans and spans[0].start - joined >= MIN_GAP_SECONDS
    return [Period(joined, joined), *spans] if is_late else spans


def _part_errors(parts: list[RecordingPart]) -> str:
    return "; ".join(
        part.error if len(parts) == 1 else f"the part of {part.node}: {part.error}"
        for part in parts
        if part.state == "failed"
    )


def _gaps(parts: Iterable[RecordingPart], start: float, end: float) -> list[Period]:
    gaps: list[Period] = []
    covered, tolerance = start, START_SECONDS
    for span in sorted((span for part in parts for span in part.spans), key=lambda span: span.start):
        if span.start - covered >= tolerance:
            is_continued = gaps and gaps[-1].end == covered  # across an empty span
            gaps.append(Period(gaps.pop().start if is_continued else covered, span.start))
        covered, tolerance = max(covered, span.end), MIN_GAP_SECONDS
    return [*gaps, Period(covered, end)] if end - covered >= STOP_SECONDS else gaps
