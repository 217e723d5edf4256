"""The meeting page's choice between a peer-to-peer call and the media node."""

from typing import Any

from harness.browsers.page_modules import needs_node, run_in_node

pytestmark = needs_node

KIND = """async (cases) => {
    const { chooseCallKind } = await import("./demo-call-kind.js");
    return cases.map(([call, people, wished, records]) => {
        const peers = new Map(people.map(([said], peer) => [peer, { peer, attributes: said ? { call: said } : {} }]));
        const sent = people.flatMap(([, label], peer) => (label === null ? [] : [[peer, { peer, label }]]));
        return chooseCallKind({ room: { call }, peers, producers: new Map(sent) }, wished ?? undefined, records);
    });
}"""


def test_meeting_page_chooses_p2p_or_sfu_from_the_room_and_from_legacy_participants() -> None:
    """Each of the people says a kind, or not, and sends something with a label, or nothing."""
    silent, old_page, sender = (None, None), ("p2p", None), (None, "")
    cases: list[tuple[str, list[Any], str | None, str]] = [
        ("node", [], "p2p", "node"),  # by a token, or a node that makes no others
        ("p2p", [], None, "p2p"),
        ("node", [silent], None, "node"),
        ("node", [silent], "p2p", "p2p"),  # a program that answers calls
        ("node", [old_page], "node", "p2p"),
        ("node", [silent, (None, "p2p")], None, "p2p"),
        ("node", [sender, old_page], "p2p", "node"),
        ("p2p", [("p2p", "p2p")], "node", "p2p"),
        ("node", [("nonsense", None)], None, "node"),
    ]
    assert run_in_node(KIND, [each[:-1] for each in cases]) == [each[-1] for each in cases]


def test_no_participant_takes_the_page_out_of_the_sfu_at_a_node_that_records() -> None:
    cases = [("node", [("p2p", "p2p")], None, True), ("node", [(None, None)], "p2p", True), ("p2p", [], "node", True)]
    assert run_in_node(KIND, cases) == ["node", "node", "p2p"]
