"""SDP negotiation: the description passed to the engine, and the answer to the client."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.inputs.offers import TRANSPORT, data_channel, media, offer, section_summaries
from palaver.protocol.sdp import Codec, NegotiatedSections, NoUsableMedia, Offer, SdpError, complete_answer, reject_all
from palaver.protocol.sdp.agreement import MAX_ENGINE_SECTIONS

CODECS = (
    Codec("audio", "opus", 48_000, 2, accepts_redundancy=True),
    Codec("audio", "PCMU", 8000),
    Codec("video", "VP8", 90_000),
    Codec("video", "H264", 90_000, parameters="packetization-mode=1;profile-level-id=42e01f"),
)
AUDIO, VIDEO, VP9 = media("opus"), media("VP8"), media("VP9")


def engine(told: str) -> str:
    """What an engine answers: every section that it is offered."""
    assert all(line.isascii() and line.isprintable() for line in told.split("\r\n"))
    answer = told.replace("a=setup:actpass", "a=setup:active").replace("a=ice-ufrag:kite", "a=ice-ufrag:node")
    return answer.replace("a=simulcast:send", "a=simulcast:recv").replace(" send\r\n", " recv\r\n")


def negotiate(
    sdp: str, agreed: NegotiatedSections | None = None, simulcast: bool = False, codecs: Sequence[Codec] = CODECS
) -> tuple[str, NegotiatedSections]:
    wanted = Offer.parse(sdp, codecs)
    wanted.require(codecs)
    now = (agreed or NegotiatedSections()).extend(wanted)
    assert now is not None
    return complete_answer(wanted, engine(now.description(wanted, simulcast=simulcast).text)), now


def accepted(sdp: str, agreed: NegotiatedSections | None = None) -> list[bool]:
    answer, _ = negotiate(sdp, agreed)
    assert [(kind, word, mid) for kind, _, word, mid in section_summaries(answer)] == [
        (kind, word, mid) for kind, _, word, mid in section_summaries(sdp)
    ]
    return [live for _, live, _, _ in section_summaries(answer)]


@pytest.mark.parametrize(
    "unusable",
    [
        VP9,
        data_channel(),
        media("t140"),
        media("speex"),
        media("VP8", port=0),
        ["m=video 0 UDP/TLS/RTP/SAVPF 120", "a=inactive"],
        ["m=application 9 UDP/BFCP *", "a=floorctrl:c-s"],
        ["m=image 5000 udptl t38"],
        [line for line in VIDEO if line != "a=rtcp-mux"],
    ],
    ids=lambda section: section[0],
)
def test_unusable_sdp_section_is_rejected_without_affecting_others(unusable: list[str]) -> None:
    assert accepted(offer(AUDIO, unusable, VIDEO)) == [True, False, True]
    assert accepted(offer(unusable, AUDIO, bundle="0 1")) == [False, True]


def test_sdp_answer_accepts_only_media_sections_that_share_one_bundled_transport() -> None:
    assert accepted(offer(AUDIO, VIDEO, bundle=None)) == [True, False]
    assert accepted(offer(AUDIO, VIDEO, bundle="0")) == [True, False]
    assert accepted(offer(AUDIO, VIDEO, VIDEO, bundle="1 2")) == [False, True, True]
    assert "BUNDLE" not in negotiate(offer(AUDIO, VIDEO, bundle=None))[0]


def test_sdp_section_without_a_mid_is_answered_without_one() -> None:
    sdp = offer(AUDIO, bundle=None).replace("a=mid:0\r\n", "")
    assert accepted(sdp) == [True]


def test_bundle_group_of_the_sdp_answer_lists_only_accepted_sections() -> None:
    answer, _ = negotiate(offer(VP9, VIDEO, data_channel(), AUDIO))
    assert "a=group:BUNDLE 1 3\r\n" in answer


@pytest.mark.parametrize("protocol", ["RTP/AVP", "RTP/SAVPF", "UDP/TLS/RTP/SAVP", "TCP/DTLS/RTP/SAVPF"])
def test_sdp_answer_repeats_the_transport_protocol_of_the_offer(protocol: str) -> None:
    assert accepted(offer(media("opus", protocol=protocol))) == [True]


@pytest.mark.parametrize(
    "sdp",
    [
        offer(AUDIO, VIDEO, end="\n"),
        offer(AUDIO, VIDEO).rstrip(),
        offer(AUDIO, VIDEO).replace("\r\n", "  \r\n").replace("v=0  ", "v=0"),
        offer(AUDIO, VIDEO).replace("s=-", "s=Gespräch 会\u2028議"),
        offer(AUDIO, VIDEO).replace("opus", "OPUS").replace("VP8", "vp8"),
        offer(media("opus", transport=()), media("VP8", transport=()), session=TRANSPORT),
        offer(AUDIO, media("VP8", transport=())),
        offer(AUDIO, media("VP8", "a=bundle-only", port=0)),
        offer(AUDIO, [*VIDEO, "a=x-mark", "a=ssrc:1", "b=AS:800"], session=["a=group:LS 0 1", "a=group:"]),
    ],
)
def test_media_node_accepts_handwritten_sdp_offers(sdp: str) -> None:
    assert accepted(sdp) == [True, True]


def test_sdp_offer_needs_no_rtpmap_for_static_payload_types() -> None:
    phone = ["m=audio 9 RTP/SAVPF 0 8", *TRANSPORT, "a=rtcp-mux"]
    assert "m=audio 9 RTP/SAVPF 0\r\n" in negotiate(offer(phone))[0]


def test_any_h264_profile_is_accepted_but_constrained_baseline_is_preferred() -> None:
    high = "a=fmtp:102 packetization-mode=1;profile-level-id=640c1f"
    answer, _ = negotiate(offer(media("H264", high + ";sprop-parameter-sets=Z0IAH5Y1")))
    assert high + "\r\n" in answer
    assert accepted(offer(media("H264"))) == [True]
    usual = ["a=rtpmap:104 H264/90000", "a=fmtp:104 profile-level-id=42e01f;packetization-mode=1"]
    both = media("H264", high, *usual)
    both[0] += " 104"
    answer, _ = negotiate(offer(both))
    assert "SAVPF 104\r\n" in answer


@pytest.mark.parametrize(
    ("codec", "everywhere", "rare"),
    [
        ("VP9", "profile-id=0", "profile-id=2"),
        ("AV1", "profile=0;level-idx=8;tier=0", "profile=1;level-idx=8;tier=0"),
        ("H265", "profile-id=1;tier-flag=0;level-id=93", "profile-id=2;tier-flag=0;level-id=93"),
    ],
)
def test_sdp_answer_accepts_newer_video_codecs_only_in_their_baseline_profile(
    codec: str, everywhere: str, rare: str
) -> None:
    codecs = [*CODECS, Codec("video", codec, 90_000, parameters="told=1")]
    sdp = offer([*media("VP8"), f"a=rtpmap:50 {codec}/90000", f"a=fmtp:50 {everywhere}"])
    sdp = sdp.replace("SAVPF 96", "SAVPF 50")
    assert f"a=fmtp:50 {everywhere}\r\n" in negotiate(sdp, codecs=codecs)[0]
    with pytest.raises(NoUsableMedia):
        negotiate(sdp.replace(everywhere, rare), codecs=codecs)


def test_sdp_answer_lists_pcmu_and_pcma_after_opus() -> None:
    phone = media("opus", "a=rtpmap:8 PCMA/8000")
    phone[0] = phone[0].replace("111", "0 8 111")
    codecs = [*CODECS[:1], *(Codec("audio", name, 8000, is_fallback=True) for name in ("PCMU", "PCMA"))]
    assert "SAVPF 111 0 8\r\n" in negotiate(offer(phone), codecs=codecs)[0]


def test_sdp_answer_enables_opus_stereo_only_where_the_offer_asks_for_it() -> None:
    sections = [media("opus", f"a=fmtp:111 minptime=10{each}") for each in ("", ";stereo=1", ";sprop-stereo=1")]
    codecs = [Codec("audio", "opus", 48_000, 2, "useinbandfec=1")]
    answer, _ = negotiate(offer(*sections), codecs=codecs)
    stereo = "a=fmtp:111 useinbandfec=1;stereo=1"
    assert [line for line in answer.splitlines() if "fmtp" in line] == [stereo[:-9], stereo, stereo]


def test_sdp_answer_accepts_rtx_only_for_an_accepted_codec() -> None:
    lines = ["a=rtpmap:97 rtx/90000", "a=fmtp:97 apt=96", "a=rtpmap:99 rtx/90000", "a=fmtp:99 apt=98"]
    section = media("VP8", *lines)
    section[0] += " 97 99"
    assert "SAVPF 96 97\r\n" in negotiate(offer(section))[0]


@pytest.mark.parametrize(("offered", "answered"), [("111 63", "111 63"), ("63 111", "63 111"), ("111 64", "111")])
def test_red_audio_is_accepted_in_the_order_that_the_client_prefers(offered: str, answered: str) -> None:
    lines = ["a=rtpmap:63 red/48000/2", "a=fmtp:63 111/111", "a=rtpmap:64 red/48000/2", "a=fmtp:64 97/97"]
    section = media("opus", *lines)
    section[0] = section[0].removesuffix("111") + offered
    assert f"SAVPF {answered}\r\n" in negotiate(offer(section))[0]


@pytest.mark.parametrize(("feedback", "has_nack"), [("111 nack", True), ("* nack", True), ("111 transport-cc", False)])
def test_opus_is_answered_with_nack_only_if_the_offer_has_it(feedback: str, has_nack: bool) -> None:
    wanted = Offer.parse(offer(media("opus", f"a=rtcp-fb:{feedback}")), CODECS)
    answer = complete_answer(wanted, engine(offer(media("opus", "a=rtcp-fb:111 nack"))))
    assert ("a=rtcp-fb:111 nack\r\n" in answer) == has_nack


@pytest.mark.parametrize("feedback", ["nack", "nack pli"])
def test_video_is_answered_with_nack_only_if_the_offer_has_it(feedback: str) -> None:
    wanted = Offer.parse(offer(media("VP8", f"a=rtcp-fb:96 {feedback}")), CODECS)
    answer = complete_answer(wanted, engine(offer(media("VP8", "a=rtcp-fb:96 nack"))))
    assert ("a=rtcp-fb:96 nack\r\n" in answer) == (feedback == "nack")


@pytest.mark.parametrize(
    "line", ["a=ssrc-group:FID 1 2", "a=ssrc-group:SIM 1 3", "a=rtcp-fb:96 ccm fir", "a=rtcp-fb:* nack"]
)
def test_source_groups_and_feedback_reach_the_engine(line: str) -> None:
    wanted = Offer.parse(offer(media("VP8", line)), CODECS)
    assert f"{line}\r\n" in NegotiatedSections().extend(wanted).description(wanted, simulcast=True).text


@pytest.mark.parametrize(
    ("simulcast", "best", "told_apart"),
    [
        ("send q;h;f", "f", "q;h;f"),
        ("recv x send 1;2,3;~4", "2", "1;2;4"),
        ("send ~q;h,g recv x", "h", "q;h"),  # who pauses an encoding may go on with it without an offer
        pytest.param("recv q;h;f\r\na=simulcast:send q;h;f", "f", "q;h;f", id="two lines, as in Pion's later offers"),
        pytest.param("send q;f\r\na=simulcast:recv x", "f", "q;f", id="two lines, send first"),
        ("send ~q", "", "q"),
        ("send low;a-much-longer-name", "a-much-longer-name", "a-much-longer-name"),
        ("send q;q", "q", "q"),
        ("recv q;h", "", ""),
        ("send", "", ""),
    ],
)
def test_answer_requests_the_best_simulcast_layer_or_all_if_the_engine_supports_them(
    simulcast: str, best: str, told_apart: str
) -> None:
    extension = "a=extmap:10 urn:ietf:params:rtp-hdrext:sdes:rtp-stream-id"
    section = [*VIDEO, f"a=simulcast:{simulcast}"]
    for engine_takes_all, taken in (False, best), (True, told_apart):
        answer, _ = negotiate(offer([*section, extension]), simulcast=engine_takes_all)
        expected = [f"a=rid:{each} recv" for each in taken.split(";")] + [f"a=simulcast:recv {taken}"]
        told = [line for line in answer.splitlines() if "rid:" in line or "simulcast" in line]
        assert told == (expected if taken else [])
        assert answer.count(extension) == 1
    assert "recv " not in negotiate(offer(section))[0], "without the extension nobody could tell them apart"


@pytest.mark.parametrize(
    ("formats", "attributes", "is_negotiated"),
    [
        ("96 50", ["a=sendonly"], True),
        ("50 96", ["a=sendonly", "a=simulcast:send q;f"], True),
        ("96 50", ["a=sendonly", "a=simulcast:send q;f"], False),
        ("96", ["a=sendonly"], False),
        ("96", ["a=recvonly"], True),
    ],
)
def test_the_dependency_descriptor_is_negotiated_with_receivers_and_with_senders_of_av1(
    formats: str, attributes: list[str], is_negotiated: bool
) -> None:
    extension = "a=extmap:12 https://aomediacodec.github.io/av1-rtp-spec/#dependency-descriptor-rtp-header-extension"
    sdp = offer(media("VP8", "a=rtpmap:50 AV1/90000", extension, *attributes)).replace("SAVPF 96", f"SAVPF {formats}")
    answer, _ = negotiate(sdp, codecs=[*CODECS, Codec("video", "AV1", 90_000)])
    assert (extension in answer) == is_negotiated


@pytest.mark.parametrize(
    ("codec", "direction", "sections"), [("opus", "sendonly", 0), ("opus", "recvonly", 2), ("VP8", "sendonly", 2)]
)
def test_connection_that_only_sends_audio_gets_no_transport_feedback(codec: str, direction: str, sections: int) -> None:
    extension = "a=extmap:3 http://www.ietf.org/id/draft-holmer-rmcat-transport-wide-cc-extensions-01"
    answer, _ = negotiate(offer(media("opus", extension, "a=sendonly"), media(codec, extension, f"a={direction}")))
    assert answer.count(extension) == sections


def test_sdp_offer_without_a_common_codec_is_refused_with_the_supported_codecs() -> None:
    with pytest.raises(NoUsableMedia) as caught:
        negotiate(offer(VP9, data_channel()))
    for word in ("no codec in common", "opus, PCMU for audio", "VP8, H264 for video"):
        assert word in str(caught.value)


def test_sdp_error_names_a_missing_ice_ufrag_attribute_and_its_line() -> None:
    with pytest.raises(SdpError, match="no a=ice-ufrag") as caught:
        negotiate(offer(media("opus", transport=TRANSPORT[1:])))
    assert not isinstance(caught.value, NoUsableMedia)
    assert caught.value.line == 6


def test_media_engine_gets_a_few_sdp_candidates_of_an_ice_lite_peer_and_none_of_others() -> None:
    addresses = ["192.0.2.1", "169.254.7.7", "224.0.0.1", "a1b2.local", *(f"192.0.2.{n}" for n in range(2, 9))]
    candidates = [f"a=candidate:1 1 UDP 2122 {each} 5000 typ host generation 0" for each in addresses]
    candidates.insert(0, "a=candidate:2 1 tcp 1518 192.0.2.9 9 typ host tcptype passive")

    def told(*session: str) -> list[str]:
        wanted = Offer.parse(offer(media("opus", *candidates), session=session), CODECS)
        agreed = NegotiatedSections().extend(wanted)
        assert agreed is not None
        return [line for line in agreed.description(wanted).text.splitlines() if "candidate" in line]

    assert told() == []
    assert told("a=ice-lite") == [f"a=candidate:1 1 udp 2122 192.0.2.{n} 5000 typ host" for n in range(1, 5)]


def test_sdp_offer_without_a_dtls_role_defaults_to_active() -> None:
    wanted = Offer.parse(offer(media("opus", transport=TRANSPORT[:-1])), CODECS)
    assert wanted.transport.setup == "a=setup:active"
    assert "a=setup:active\r\n" in NegotiatedSections().extend(wanted).description(wanted).text


def test_recycled_mline_becomes_a_new_section_for_the_media_engine() -> None:
    _, agreed = negotiate(offer(AUDIO, VIDEO, VP9))
    _, agreed = negotiate(offer(AUDIO, media("VP8", port=0), VP9), agreed)
    again = offer(AUDIO, VIDEO, VIDEO).replace("a=mid:1", "a=mid:7").replace("BUNDLE 0 1", "BUNDLE 0 7")
    answer, agreed = negotiate(again, agreed)
    assert [head[1:] for head in section_summaries(answer)] == [(True, "UDP/TLS/RTP/SAVPF", mid) for mid in "072"]
    assert [(s.mid, s.is_live) for s in agreed.engine] == [("0", True), ("1", False), ("7", True), ("2", True)]


def test_mline_recycling_stops_at_the_section_limit_of_the_media_engine() -> None:
    _, agreed = negotiate(offer(AUDIO))
    for n in range(1, MAX_ENGINE_SECTIONS):
        answer, agreed = negotiate(offer(AUDIO, VIDEO).replace("0 1", f"0 v{n}").replace("mid:1", f"mid:v{n}"), agreed)
        assert [head[1] for head in section_summaries(answer)] == [True, True]
        _, agreed = negotiate(offer(AUDIO, media("VP8", port=0)), agreed)
    assert agreed.extend(Offer.parse(offer(AUDIO, VIDEO), CODECS)) is None


def test_stopped_sdp_section_may_omit_its_mid() -> None:
    _, agreed = negotiate(offer(AUDIO, VIDEO))
    ended = "m=video 0 UDP/TLS/RTP/SAVPF 96\r\n"
    assert accepted(offer(AUDIO) + ended, agreed) == [True, False]


def test_media_engine_cannot_renegotiate_after_its_first_sdp_section_is_stopped() -> None:
    """Browsers then connect anew, though with the credentials that they have."""
    _, agreed = negotiate(offer(AUDIO, VIDEO))
    assert agreed.extend(Offer.parse(offer(media("opus", port=0), VIDEO), CODECS)) is None


@pytest.mark.parametrize("sdp", [offer(AUDIO), offer(VIDEO, AUDIO), offer(AUDIO, VIDEO).replace("mid:1", "mid:5")])
def test_active_sdp_section_cannot_be_removed_or_reordered(sdp: str) -> None:
    _, agreed = negotiate(offer(AUDIO, VIDEO))
    with pytest.raises(SdpError, match="removed or reordered"):
        agreed.extend(Offer.parse(sdp, CODECS))


def test_sdp_offer_that_stops_all_media_sections_is_answered_with_all_rejected() -> None:
    wanted = Offer.parse(offer(media("opus", port=0), data_channel(port=0)), CODECS)
    assert wanted.is_stopped
    assert [head[1] for head in section_summaries(reject_all(wanted))] == [False, False]


parts = st.sampled_from(
    [AUDIO, VIDEO, VP9, data_channel(), media("t140"), media("VP8", port=0), media("H264", protocol="RTP/SAVP")]
)
edits = st.sampled_from(
    ["", "a=mid:", "a=bundle-only", "a=setup:active", "a=group:BUNDLE 0", "a=fmtp:96", "a=rtpmap:", "m=x"]
)


@given(st.lists(parts, min_size=1, max_size=6), st.data())
def test_fuzzed_sdp_offer_gets_an_answer_with_matching_sections_or_an_sdp_error(
    parts: list[list[str]], data: st.DataObject
) -> None:
    order = data.draw(st.permutations(range(len(parts))))
    group = data.draw(st.none() | st.just(" ".join(map(str, order[: data.draw(st.integers(0, len(parts)))]))))
    lines = offer(*parts, bundle=group).split("\r\n")
    for at, edit in data.draw(st.lists(st.tuples(st.integers(1, len(lines)), edits), max_size=3)):
        lines[at : at + 1] = [edit]
    sdp = "\r\n".join(lines)
    try:
        assert any(accepted(sdp))
    except SdpError as error:
        assert str(error)
