"""Changes that JSEP allows in a later offer, at the native media engine."""

import re

import pytest

from harness.inputs.offers import data_channel, media, offer, section_summaries
from harness.rtc.media import LOOPBACK, RecordedMediaEvents
from harness.simulation.remote_media_node import host_media, remote_media_node
from palaver.media.native import NativeMediaNode
from palaver.signaling.ports import BadSdp, SfuTransportId

HANDLE = SfuTransportId("n1", "r", "anna", "both")
FEEDBACK = "a=extmap:3 http://www.ietf.org/id/draft-holmer-rmcat-transport-wide-cc-extensions-01"
AUDIO, VIDEO = media("opus", "a=sendonly"), media("VP8", "a=recvonly", FEEDBACK)
NO_AUDIO, NO_VIDEO = media("opus", port=0), media("VP8", port=0)
FIRST = offer(AUDIO, VIDEO)
WITHOUT_TAG, WITHOUT_VIDEO = offer(NO_AUDIO, VIDEO, bundle="1"), offer(AUDIO, NO_VIDEO, bundle="0")
RECYCLED_TAG = offer(AUDIO, VIDEO, bundle="2 1").replace("mid:0", "mid:2")
REORDERED = offer(AUDIO, VIDEO, bundle="1 0")
CANDIDATE = "a=candidate:0 1 UDP 2122252543 127.0.0.1 50000 typ host"


def restarted(sdp):
    return sdp.replace("ufrag:kite", "ufrag:hawk")


def with_candidate(sdp, *mids):
    for mid in mids:
        sdp = sdp.replace(f"a=mid:{mid}\r\n", f"a=mid:{mid}\r\n{CANDIDATE}\r\n")
    return sdp


def ice_credentials(sdp):
    return {*re.findall(r"a=ice-(?:ufrag|pwd):\S+", sdp)}


def with_tls_id(sdp, id="first-association-0001"):
    return sdp.replace("a=setup:", f"a=tls-id:{id}\r\na=setup:")


@pytest.fixture(params=["translated by the media node", "translated by the room's owner"])
async def node(request):
    events = RecordedMediaEvents()
    if request.param.endswith("owner"):
        server = host_media(lambda listener: NativeMediaNode("n1", listener, LOOPBACK))
        node, remote = server.engine, await remote_media_node(server, events)
        node.accept_offer = remote.accept_offer
    else:
        node = NativeMediaNode("n1", events, LOOPBACK)
    yield node
    await node.close()


async def negotiate(node, *offers):
    """Return the last answer, and the connection that has given it."""
    for sdp in offers:
        answer = await node.accept_offer(HANDLE, "send", sdp)
    return answer, node._transports[HANDLE].connection


APPLIED = {
    "reordered group": ([FIRST, REORDERED], "1 0"),
    "section outside the group": ([FIRST, offer(AUDIO, VIDEO, bundle="0")], "0"),
    "new tag on the same transport": ([WITHOUT_TAG, RECYCLED_TAG], "2 1"),
    "new tag with the same candidates": ([WITHOUT_TAG, with_candidate(RECYCLED_TAG, 1, 2)], "2 1"),
    "new tag with the same tls-id": ([with_tls_id(WITHOUT_TAG), with_tls_id(restarted(RECYCLED_TAG))], "2 1"),
    "recycled as another kind": (
        [FIRST, WITHOUT_VIDEO, offer(AUDIO, AUDIO, bundle="0 2").replace("mid:1", "mid:2")],
        "0 2",
    ),
    "recycled for data": (
        [FIRST, WITHOUT_VIDEO, offer(AUDIO, data_channel(), bundle="0 2").replace("mid:1", "mid:2")],
        "0 2",
    ),
    "late data section": ([FIRST, offer(AUDIO, VIDEO, data_channel())], "0 1 2"),
    "present DTLS role": ([FIRST, FIRST.replace("actpass", "active")], "0 1"),
    "open DTLS role": ([FIRST.replace("actpass", "passive"), FIRST], "0 1"),
    "added extension": (
        [FIRST, offer([*AUDIO, "a=extmap:1 urn:ietf:params:rtp-hdrext:ssrc-audio-level"], VIDEO)],
        "0 1",
    ),
    "unusable second section": ([FIRST, offer(AUDIO, media("t140", kind="video"))], "0"),
}
RECONNECTED = {
    "stopped tag": ([FIRST, WITHOUT_TAG], "1"),
    "tag outside the group": ([offer(AUDIO, VIDEO, VIDEO), offer(AUDIO, VIDEO, VIDEO, bundle="1 2")], "1 2"),
    "recycled first m-line": ([FIRST, WITHOUT_TAG, restarted(RECYCLED_TAG)], "2 1"),
    "new tag without the candidates": ([FIRST, WITHOUT_TAG, with_candidate(RECYCLED_TAG, 1)], "2 1"),
    "other DTLS role": ([FIRST, restarted(FIRST.replace("actpass", "passive"))], "0 1"),
    "other tls-id": ([with_tls_id(FIRST), with_tls_id(restarted(FIRST), "second-association-002")], "0 1"),
}
REFUSED = {
    "changes the DTLS role": [FIRST, FIRST.replace("actpass", "passive")],
    "changes a=tls-id": [with_tls_id(FIRST), with_tls_id(FIRST, "second-association-002")],
    "ends the data section": [offer(AUDIO, data_channel()), offer(AUDIO, data_channel(port=0), bundle="0")],
    "mid of an earlier media section": [FIRST, WITHOUT_VIDEO, FIRST],
    "ends the media section that has established": [with_tls_id(FIRST), with_tls_id(WITHOUT_TAG)],
    "has established the transport": [FIRST, REORDERED, WITHOUT_TAG],
    "BUNDLE group is unusable: no codec in common": [FIRST, offer(media("speex"), VIDEO)],
    "keeps none of its codecs": [FIRST, offer(media("PCMU", "a=sendonly"), VIDEO)],
    "codecs and payload types": [FIRST, FIRST.replace("SAVPF 96", "SAVPF 100").replace(":96 ", ":100 ")],
    "changes the id of the header extension": [FIRST, FIRST.replace("extmap:3", "extmap:5")],
    "withdraws the header extension": [FIRST, offer(AUDIO, VIDEO[:-1])],
}


@pytest.mark.parametrize("change", [*APPLIED, *RECONNECTED])
async def test_later_offer_is_answered_with_candidates_in_its_tagged_section(node, change):
    (*earlier, later), group = (APPLIED | RECONNECTED)[change]
    before, old = await negotiate(node, *earlier)
    answer, new = await negotiate(node, later)
    assert (new is old) == (change in APPLIED)
    assert f"a=group:BUNDLE {group}\r\n" in answer.sdp
    assert {mid for _, is_accepted, _, mid in section_summaries(answer.sdp) if is_accepted} == {*group.split()}
    (tagged,) = (section for section in answer.sdp.split("\nm=") if f"a=mid:{group.split()[0]}\r" in section)
    assert "a=candidate:" in tagged
    keeps_credentials = ice_credentials(later) == ice_credentials(earlier[-1])
    assert (ice_credentials(answer.sdp) == ice_credentials(before.sdp)) == keeps_credentials
    if change in APPLIED:
        assert {*re.findall(r"a=setup:\w+", answer.sdp)} == {*re.findall(r"a=setup:\w+", before.sdp)}


@pytest.mark.parametrize("cause", REFUSED)
async def test_later_offer_that_cannot_work_is_refused_with_its_cause_and_changes_nothing(node, cause):
    *earlier, later = REFUSED[cause]
    _, connection = await negotiate(node, *earlier)
    with pytest.raises(BadSdp, match=cause):
        await negotiate(node, later)
    assert (await negotiate(node, earlier[-1]))[1] is connection


@pytest.mark.parametrize("first", ["sendonly", "recvonly", "sendrecv", "inactive"])
async def test_section_carries_media_in_the_direction_of_the_latest_offer(node, first):
    node.produce(HANDLE, "microphone", "audio", "0", False)
    node.consume(HANDLE, "consumer", "other", "audio", False)
    await negotiate(node, offer(media("opus", f"a={first}")))
    answer, _ = await negotiate(node, offer(media("opus", "a=recvonly")))
    assert answer.consumers == {"consumer": "0"} and "a=sendonly" in answer.sdp
    answer, _ = await negotiate(node, offer(media("opus", "a=sendonly")))
    assert node._producers["r", "microphone"].source is not None and "a=recvonly" in answer.sdp


async def test_section_that_carries_both_directions_keeps_them_on_a_new_connection(node):
    node.produce(HANDLE, "screen", "video", "1", False)
    node.consume(HANDLE, "consumer", "other", "video", False)
    both = media("VP8", "a=sendrecv", FEEDBACK)
    answer, _ = await negotiate(node, FIRST, offer(AUDIO, both), offer(NO_AUDIO, both, bundle="1"))
    assert answer.consumers == {"consumer": "1"}
    assert node._producers["r", "screen"].source is not None


async def test_new_connection_continues_the_transport_wide_sequence_numbers(node):
    async def next_number_after(sdp):
        _, connection = await negotiate(node, sdp)
        state = await node._engine.request(node._engine.engine.export_state, connection.peer, [])
        return int(state.splitlines()[0])

    numbers = [await next_number_after(sdp) for sdp in (FIRST, WITHOUT_TAG, restarted(RECYCLED_TAG))]
    assert numbers[0] < numbers[1] < numbers[2]
