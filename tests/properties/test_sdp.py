"""The SDP check agrees with the rule read line by line, whatever the text."""

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from palaver.protocol.errors import ProtocolError
from palaver.protocol.sdp.text import ParsedSdp, SdpError
from palaver.signaling.media_negotiator import check_sdp

pieces = st.sampled_from(["v=0", "a=x", "m=", "=", "a", "", "é=1", "Z=1", "a=\0", "a=é", " a=1"])
ends = st.sampled_from(["\r\n", "\n", "\r", "\r\r\n", "\n\r", ""])


def first_bad_line(sdp: str) -> int | None:
    """RFC 8866 § 5 in the plainest way: lines end with LF, a CR before it belongs to the end."""
    body = sdp[:-1] if sdp.endswith("\n") else sdp
    lines = [line[:-1] if line.endswith("\r") else line for line in body.split("\n")]
    if body.endswith("\r") and not sdp.endswith("\n"):
        lines[-1] += "\r"  # a CR at the very end stands alone
    if lines[0] != "v=0" or "\n" not in sdp:
        return 1
    for number, line in enumerate(lines, 1):
        if not re.fullmatch(r"[a-z]=[^\r\n\0]*", line):
            return number
    return None


@given(st.lists(st.tuples(pieces, ends), max_size=8).map(lambda lines: "v=0\r\n" + "".join(map("".join, lines))))
@example("v=0\r\na=x\r\nb=y")
@example("v=0\na=x\r\n")
@example("v=0\r\n\r")
@example("v=0")
@example("v=0\r\na=1\r\r\nb=1\n")
def test_sdp_validator_matches_a_line_by_line_reference_implementation(sdp: str) -> None:
    try:
        check_sdp(sdp, 1000)
        found = None
    except ProtocolError as error:
        assert error.reason == "bad_sdp"
        found = error.body()["data"]["line"]
    assert found == first_bad_line(sdp)


@given(st.text(max_size=50))
def test_sdp_validator_rejects_arbitrary_text_only_as_malformed_or_too_large(sdp: str) -> None:
    try:
        check_sdp(sdp, 40)
    except ProtocolError as error:
        assert error.reason in ("bad_sdp", "too_large")


values = st.text(st.characters(exclude_characters="\r\n\0", exclude_categories=["Cs"]), max_size=5)


@given(st.lists(st.tuples(values, st.sampled_from(["\r\n", "\n"])), max_size=8), st.integers(0, 7))
@example([("\v\x85\u2028", "\r\n")] * 3, 3)
def test_sdp_validator_and_sdp_parser_report_the_same_invalid_line_number(
    lines: list[tuple[str, str]], place: int
) -> None:
    """rust/signaling/src/sdp.rs says what a line is, and sdp_sections.rs for what is applied here."""
    whole = [f"a={value}{end}" for value, end in lines]
    place = min(place, len(whole))
    before, after = "v=0\r\n" + "".join(whole[:place]), "".join(whole[place:])
    with pytest.raises(ProtocolError) as refused:
        check_sdp(f"{before}no line\r\n{after}", 1000)
    with pytest.raises(SdpError) as unusable:
        ParsedSdp.parse(f"{before}m=no section\r\n{after}")
    assert unusable.value.line == refused.value.body()["data"]["line"] == place + 2


words = st.sampled_from(
    [
        "a=mid:",
        "a=sendonly",
        "a=rtpmap:",
        "a=extmap:",
        "a=msid:",
        "m=audio 9 RTP 0",
        "x",
        "é",
        " ",
        "\t",
        "\r",
        "\x85",
        "\x1f",
    ]
)


@given(st.lists(st.tuples(st.lists(words, max_size=3).map("".join), st.sampled_from(["\r\n", "\n"])), max_size=12))
def test_sdp_model_has_the_lines_of_each_section_and_writes_a_text_with_the_same_model(
    lines: list[tuple[str, str]],
) -> None:
    # The parser recognizes runs of lines that repeat, also if they are continued differently.
    sdp = "v=0\r\n" + "".join("m=video 9 RTP 96\n" + "".join(map("".join, part)) for part in (lines[:6], lines, lines))
    expected: list[list[str]] = []
    for line in sdp.replace("\r", " ").replace("\x85", " ").rstrip().split("\n")[1:]:
        if line.startswith("m="):
            expected.append([])
        else:
            expected[-1].append(line.rstrip())
    parsed = ParsedSdp.parse(sdp)
    assert [section.line for section in parsed.media] == [
        number for number, line in enumerate(sdp.split("\n"), 1) if line.startswith("m=")
    ]
    for section, its_lines in zip(parsed.media, expected, strict=True):
        assert sorted(section.lines) == sorted(its_lines)
        mids = [mid for line in its_lines if line.startswith("a=mid:") and (mid := line[6:].strip())]
        assert (section.mid, section.values("mid")) == (next(iter(mids), None), mids)
        assert section.stated_direction == ("sendonly" if "a=sendonly" in its_lines else None)
    again = ParsedSdp.parse(parsed.text)
    assert [(s.kind, s.mid, [*filter(None, s.lines)]) for s in again.media] == [
        (s.kind, s.mid, [*filter(None, s.lines)]) for s in parsed.media
    ]
