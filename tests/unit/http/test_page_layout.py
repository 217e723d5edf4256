"""Tile layout of the meeting page."""

from harness.browsers.page_modules import needs_node, run_in_node

pytestmark = needs_node

LARGEST = """async (cases) => {
    const { layoutOf, tileToEnlarge } = await import("./demo-layout.js");
    return cases.map(([peers, screens, speakers, ...pictures]) => {
        const [chosen, last] = pictures.map((one) => one && { peer: one[0], source: one.slice(2) });
        const people = [...peers].map((peer) => ({ peer, isYou: peer === "a" }));
        const shared = [...screens].map((peer) => ({ peer: peer.toLowerCase(), hasVideo: peer < "a" }));
        const large = tileToEnlarge(people, shared, [...speakers], chosen, last);
        return [large && `${large.peer} ${large.source}`, layoutOf(people.length + shared.length, large)];
    });
}"""


def test_meeting_page_layout_chooses_which_video_tile_to_enlarge() -> None:
    """You are `a`. A screen in a capital letter is there, the others are still to come."""
    cases = [
        ("a", "", "", None, None, (None, "equal")),
        ("ab", "", "a", None, None, ("b camera", "corner")),
        ("ab", "", "", "a camera", None, ("a camera", "corner")),
        ("ab", "b", "", None, "b camera", (None, "equal")),
        ("ab", "B", "", None, None, ("b screen", "strip")),
        ("abc", "", "b", None, None, (None, "equal")),
        ("abc", "c", "b", None, None, (None, "equal")),
        ("abc", "bC", "b", None, None, ("c screen", "strip")),
        ("abc", "BC", "b", None, "b screen", ("b screen", "strip")),
        ("abc", "C", "b", "b camera", "c screen", ("b camera", "strip")),
        ("abc", "", "b", "z camera", None, (None, "equal")),
        ("abc", "c", "b", "c screen", "c screen", (None, "equal")),
        ("abcdefg", "", "", None, None, ("b camera", "strip")),
        ("abcdefg", "", "dc", None, "b camera", ("d camera", "strip")),
        ("abcdefg", "", "dc", None, "c camera", ("c camera", "strip")),
        ("abcdefg", "", "a", None, "c camera", ("c camera", "strip")),
    ]
    found = run_in_node(LARGEST, [each[:-1] for each in cases])
    assert [(*each[:-1], tuple(one)) for each, one in zip(cases, found, strict=True)] == cases


def test_meeting_page_grid_holds_more_video_tiles_in_a_larger_area() -> None:
    script = """async (places) => {
        const { gridCapacity } = await import("./demo-layout.js");
        return places.map((place) => gridCapacity(...place));
    }"""
    assert run_in_node(script, [[1400, 700], [900, 420], [340, 520]]) == [25, 9, 6]
