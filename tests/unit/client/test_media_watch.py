"""Detection of published media that do not reach a recorder, and the periods that a recording covers."""

import pytest

from palaver.recording.media_watch import LiveTrack, MediaWatch


def run(watch: MediaWatch, sources: list[str], arriving: list[int], start: int, end: int) -> str:
    """Let the tracks at the positions `arriving` deliver packets for a period, and return the last problem."""
    live = {str(number): LiveTrack(f"p{number}", source) for number, source in enumerate(sources)}
    for now in (step / 4 for step in range(4 * start, 4 * end + 1)):
        for number in arriving:
            watch.record_packet(str(number), now, now)
        problem = watch.check(live, True, now)
    return problem


def test_stalled_track_is_named_after_six_seconds_and_only_a_stall_of_all_tracks_is_a_gap() -> None:
    watch, sources = MediaWatch(), ["microphone", "camera"]
    assert run(watch, sources, [0], 0, 5) == ""
    assert run(watch, sources, [0], 5, 6) == "no media arrive from p1's camera"
    run(watch, sources, [], 6, 9)
    assert run(watch, sources, [0, 1], 9, 10) == ""
    assert watch.spans == [(0, 6), (9, 10)]
    assert [*watch.incomplete] == [
        "p1's camera is missing in whole or in part, because nothing arrived for 6 s or more"
    ]


def test_spans_of_a_lagging_recorder_end_with_its_last_packet() -> None:
    watch = MediaWatch()
    for step in range(21):
        watch.record_packet("0", now=step / 2, timestamp=step / 4)
    watch.record_packet("1", now=10, timestamp=4)
    assert watch.spans == [(0, 5)]


@pytest.mark.parametrize(
    ("losses", "is_incomplete"),
    [([1, *[0] * 19] * 1000, False), ([0, 40, 0], False), ([0, 50, 0], True), ([1] * 60, True)],
    ids=["5 % for minutes", "short burst", "burst of a second", "every other packet"],
)
def test_heavy_audio_loss_makes_a_track_incomplete(losses: list[int], is_incomplete: bool) -> None:
    watch = MediaWatch()
    for lost in losses:
        watch.record_loss("0", LiveTrack("p0", "microphone"), lost)
    assert bool(watch.incomplete) == is_incomplete


def test_muted_room_and_still_screen_are_neither_a_problem_nor_a_gap() -> None:
    watch = MediaWatch()
    assert run(watch, [], [], 0, 20) == run(watch, ["screen"], [0], 20, 21) == run(watch, ["screen"], [], 21, 60) == ""
    assert watch.spans == [(0, 60)]
    assert "p0's screen" in run(MediaWatch(), ["screen"], [], 0, 10)


def test_soft_microphones_of_a_large_room_are_a_problem_only_if_none_arrives() -> None:
    assert run(MediaWatch(), ["microphone"] * 8, [0, 1, 2, 3, 4], 0, 20) == ""
    assert run(MediaWatch(), ["microphone"] * 8, [], 0, 20).endswith("p2's microphone and more tracks")
