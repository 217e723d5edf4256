"""Language for tests of voice agents, in which each word is a tone. The agent and the caller both use this module."""

import numpy as np

RATE = 24_000
REPLIES = {"one": "red", "two": "green", "three": "blue", "four": "black", "five": "white", "story": "once"}
"""Words of the caller, each with the word that the agent adds to the conversation in its answer."""
BACK = "back"
"""Word with which an agent announces that it has replaced another agent. It lasts as long as a short sentence."""
HUM = "hum"
"""Filler word that makes a sentence long."""
HERTZ = {word: 400 + 100 * index for index, word in enumerate([*REPLIES, *REPLIES.values(), BACK, HUM])}
WORD_SAMPLES = RATE * 3 // 10
WINDOW_SAMPLES = RATE // 50
MIN_WINDOWS = 4
"""Number of windows with the same tone that count as a word."""
MAX_DROPOUT_WINDOWS = 50
"""Maximum number of consecutive windows without a tone inside of one word."""
LOUD = 1000
"""Minimum peak of a window with sound, as a 16-bit sample."""


def synthesize(text: str) -> bytes:
    """Return the tones of a text as 16-bit samples."""
    phases = np.arange(WORD_SAMPLES) * 2 * np.pi / RATE
    tones = {word: (np.sin(phases * hertz) * 10_000).astype(np.int16).tobytes() for word, hertz in HERTZ.items()}
    return b"".join(tones[word] * (5 if word == BACK else 1) for word in text.split())


class Recognizer:
    """Decoder of the words in a stream of audio.

    A word may have dropouts. On a busy machine, LiveKit's Agents SDK sends speech in pieces of 50 ms with silence between them.
    """

    def __init__(self) -> None:
        self._samples = np.empty(0, np.int16)
        self._word = ""
        self._windows = 0
        self._dropout_windows = 0

    def feed(self, samples: memoryview) -> list[str]:
        """Return the words that start in these 16-bit samples."""
        self._samples = np.append(self._samples, np.frombuffer(samples, np.int16))
        words = []
        while len(self._samples) >= WINDOW_SAMPLES:
            window, self._samples = np.split(self._samples, [WINDOW_SAMPLES])
            word = _classify(window)
            if not word:
                self._dropout_windows += 1
                continue
            is_same_word = word == self._word and self._dropout_windows <= MAX_DROPOUT_WINDOWS
            self._word, self._windows, self._dropout_windows = word, self._windows + 1 if is_same_word else 1, 0
            if self._windows == MIN_WINDOWS:
                words.append(word)
        return words


def _classify(window: np.ndarray) -> str:
    """Return the word whose tone fills a window, or "" for silence and noise."""
    if window.max() < LOUD:
        return ""
    power = np.abs(np.fft.rfft(window)) ** 2
    pure = (word for word, hertz in HERTZ.items() if power[hertz * WINDOW_SAMPLES // RATE] > 0.8 * power.sum())
    return next(pure, "")
