"""The media engine answers any mutated SDP offer, or rejects it with a reason."""

from collections.abc import Iterator
from ipaddress import ip_address
from itertools import count

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from harness.inputs.offers import data_channel, media, offer
from harness.suite.waiting import is_readable
from palaver.media._engine import Engine, EngineRestarted, RequestCompleted, RequestRefused
from palaver.protocol.sdp import NegotiatedSections, Offer, SdpError
from palaver.protocol.sdp.codecs import NATIVE_CODECS

WHOLE = offer(
    media("opus", "a=extmap:1 urn:ietf:params:rtp-hdrext:ssrc-audio-level", "a=sendonly"),
    media(
        "VP8",
        "a=rtcp-fb:96 nack pli",
        "a=rtpmap:97 rtx/90000",
        "a=fmtp:97 apt=96",
        "a=ssrc-group:FID 1 2",
        "a=ssrc:1 cname:x",
        "a=ssrc:2 cname:x",
    ),
    data_channel(),
).splitlines()
NUMBERS = count(1)

changes = st.lists(
    st.tuples(
        st.sampled_from(["drop", "again", "cut", "number", "text"]),
        st.integers(0, len(WHOLE) - 1),
        st.integers(0, 40),
        st.sampled_from(["", "0", "-1", "65536", "4294967296", "99999999999999999999", "é", "a=", " ", ":"]),
    ),
    max_size=4,
)


def changed(lines: list[str], how: str, line: int, place: int, word: str) -> list[str]:
    old, line = lines[line % len(lines)], line % len(lines)
    new = {
        "drop": [],
        "again": [old, old],
        "cut": [old[:place]],
        "number": [" ".join(word if each.isdigit() else each for each in old.split(" "))],
        "text": [old[:place] + word + old[place:]],
    }[how]
    return [*lines[:line], *new, *lines[line + 1 :]]


@pytest.fixture(scope="module")
def engine() -> Iterator[Engine]:
    engine = Engine([ip_address("127.0.0.1")])
    yield engine
    engine.close()


def answered(engine: Engine, text: str) -> bool:
    """Whether the engine takes the offer of a new peer."""
    number = next(NUMBERS)
    engine.answer(number, number, text)
    try:
        while True:
            assert is_readable(engine, within=30), "it answers"
            for event in engine.events():
                assert not isinstance(event, EngineRestarted), event.reason
                if isinstance(event, RequestCompleted) and event.request == number:
                    assert event.description
                    return True
                if isinstance(event, RequestRefused) and event.request == number:
                    assert event.reason
                    return False
    finally:
        engine.end(number)


def test_the_unmodified_sdp_offer_that_seeds_the_fuzzer_is_answered(engine: Engine) -> None:
    good = Offer.parse("\r\n".join([*WHOLE, ""]), NATIVE_CODECS, data=True)
    assert len(good.accepted) == 3
    assert answered(engine, NegotiatedSections().extend(good).description(good).text)


@given(changes)
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
def test_a_randomly_mutated_sdp_offer_is_answered_or_rejected(
    engine: Engine, faults: list[tuple[str, int, int, str]]
) -> None:
    lines = WHOLE
    for fault in faults:
        lines = changed(lines, *fault) or ["v=0"]
    text = "\r\n".join([*lines, ""])
    answered(engine, text)  # as it stands, although no client reaches the engine with that
    try:
        parsed = Offer.parse(text, NATIVE_CODECS, data=True)
        parsed.require(NATIVE_CODECS)
        agreed = NegotiatedSections().extend(parsed)
    except SdpError:
        return
    assert agreed is not None, "nothing was agreed on before"
    answered(engine, agreed.description(parsed).text)
