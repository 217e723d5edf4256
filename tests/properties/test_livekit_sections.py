"""A LiveKit client shows all tracks of the room and no others, in whatever order tracks, requests and offers cross."""

import random
from collections import Counter, deque

import pytest

from palaver.doors.livekit.section_map import RequiredMediaSections, SubscriberSectionMap


class MediaNodeModel:
    """Assignment of consumers to the sections that the client has offered."""

    def __init__(self) -> None:
        self.sections: dict[str, str] = {}
        self.consumers: dict[str, tuple[str, str | None]] = {}

    def consume(self, producer: str, kind: str) -> str | None:
        taken = {mid for _, mid in self.consumers.values()}
        mid = next((mid for mid, of in self.sections.items() if of == kind and mid not in taken), None)
        self.consumers[producer] = kind, mid
        return mid

    def answer(self, sections: dict[str, str]) -> dict[str, str]:
        self.sections = dict(sections)
        for producer, (kind, mid) in [*self.consumers.items()]:
            if mid is None:
                self.consume(producer, kind)
        return {producer: mid for producer, (_, mid) in self.consumers.items() if mid is not None}


class BrowserModel:
    """Browser, which reports the track of a section only when the section becomes active."""

    def __init__(self) -> None:
        self.sections = {"0": "audio", "1": "video"}
        self.shown: dict[str, str] = {}

    def add(self, needed: RequiredMediaSections) -> None:
        for kind in ["audio"] * needed.audio + ["video"] * needed.video:
            self.sections[str(len(self.sections))] = kind

    def apply(self, answer: dict[str, str]) -> None:
        self.shown = {mid: self.shown.get(mid, producer) for mid, producer in answer.items()}


@pytest.mark.parametrize("seed", range(50))
def test_livekit_client_ends_up_with_exactly_the_tracks_of_the_room_after_random_renegotiations(seed: int) -> None:
    rng = random.Random(seed)
    node, browser, door = MediaNodeModel(), BrowserModel(), SubscriberSectionMap()
    kinds: dict[str, str] = {}
    requests: deque[RequiredMediaSections] = deque()
    offers: deque[dict[str, str]] = deque([dict(browser.sections)])
    answers: deque[dict[str, str]] = deque()

    def check() -> None:
        if (needed := door.request_sections(kinds.__getitem__)) is not None:
            requests.append(needed)

    def deliver() -> bool:
        """Process one message that is on its way."""
        waiting = [queue for queue in (requests, offers, answers) if queue]
        if not waiting:
            return False
        queue = rng.choice(waiting)
        if queue is requests:
            browser.add(requests.popleft())
            offers.append(dict(browser.sections))
        elif queue is offers:
            offer = offers.popleft()
            answers.append(dict(door.negotiate(node.answer(offer), Counter(offer.values()))))
            check()
        else:
            browser.apply(answers.popleft())
        return True

    for step in range(60):
        action = rng.random()
        if action < 0.25:
            producer, kind = f"track {step}", rng.choice(("audio", "video"))
            kinds[producer] = kind
            door.assign(producer, node.consume(producer, kind))
            check()
        elif action < 0.45 and node.consumers:
            producer = rng.choice([*node.consumers])
            del node.consumers[producer]
            door.release(producer)
            check()
        elif action < 0.5:  # the client publishes something
            offers.append(dict(browser.sections))
        else:
            deliver()
    deliveries = 0
    while deliver():
        deliveries += 1
        assert deliveries < 200, "the client is asked again and again"
    assert sorted(browser.shown.values()) == sorted(node.consumers)
    assert len(browser.sections) <= 2 + len(kinds)
