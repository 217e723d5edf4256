"""The tiles of a mix show names as they were typed, in any script for which the system has a font."""

from typing import Any

import numpy as np
import pytest

from harness.rtc.mp4 import needs_fonts
from palaver.recording.mixing.labels import render_label
from palaver.recording.recording_folder import LiveStream

pytestmark = needs_fonts


def label(name: str, identity: str = "guest-7", width: int = 1280) -> Any:
    frame = render_label(LiveStream("a", identity, name, "camera", True), width, 720, pytest.fail)
    assert frame is not None
    return frame.to_ndarray(format="gray")


@pytest.mark.parametrize("name", ["O\u2019Brien", "Đặng Þórður", "Юлия", "山田 太郎", "محمد", "प्रिया", "Ann 山田 שרה"])
def test_label_shows_the_typed_name_and_not_the_identity(name: str) -> None:
    assert (label(name) > 128).mean() > 0.03
    assert np.array_equal(label(name), label(name, "ann@example.org"))


def test_label_of_a_participant_without_a_name_shows_the_identity() -> None:
    assert np.array_equal(label(""), label("guest-7"))


def test_arabic_letters_in_a_label_are_joined() -> None:
    columns = np.flatnonzero(label("محمد").max(axis=0) > 100)
    assert set(np.diff(columns)) == {1}


def test_markup_in_a_name_is_drawn_as_text() -> None:
    assert label("<b>Ann</b>").shape[1] > 2 * label("Ann").shape[1]


@pytest.mark.parametrize("word", ["Ann", "שרה"])
def test_long_name_is_shortened_to_one_line_of_its_tile(word: str) -> None:
    height, width = label(f"{word}\n" * 30, width=300).shape
    assert 250 < width <= 300 and height < 1.5 * label(word).shape[0]


@pytest.mark.parametrize(("name", "is_drawn"), [("Ann \U000dfff0", True), ("\U000dfff0", False)])
def test_name_with_a_character_that_no_font_has_is_reported(name: str, is_drawn: bool) -> None:
    messages: list[str] = []
    frame = render_label(LiveStream("a", "guest-7", name, "camera", True), 320, 180, messages.append)
    assert (frame is not None) == is_drawn
    assert messages == [f"the fonts lack characters of the name {name!r}: install the Noto fonts"]
