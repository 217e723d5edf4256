"""Translation between LiveKit's messages and ours, without sockets."""

import base64
import gzip
from unittest.mock import Mock

import pytest
from livekit.protocol.models import DisconnectReason, ParticipantInfo, TrackSource, VideoQuality
from livekit.protocol.rtc import JoinRequest, SignalResponse, WrappedJoinRequest

from palaver.doors.entrance import HttpError
from palaver.doors.livekit.adapter import MAX_JOIN_REQUEST_BYTES, read_join_request
from palaver.doors.livekit.ids import producer_of, track_sid
from palaver.doors.livekit.media_sections import (
    PublishedTrack,
    SubscribedTrack,
    first_tracks,
    name_tracks,
    parse_sdp,
    receiving_sections,
    sent_tracks,
    shown_tracks,
    sort_layers,
)
from palaver.doors.livekit.publications import Publications
from palaver.doors.livekit.room_view import RoomView
from palaver.doors.livekit.track import Track
from palaver.protocol import events
from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.methods.session import JoinResult, OwnPeerInfo, PeerInfo, RoomProperties, SessionInfo
from palaver.protocol.sdp.text import ParsedSdp
from palaver.protocol.types import Resolution


def wrapped(data: bytes) -> dict[str, str]:
    envelope = WrappedJoinRequest(compression=WrappedJoinRequest.GZIP, join_request=gzip.compress(data))
    return {"join_request": base64.urlsafe_b64encode(envelope.SerializeToString()).decode().rstrip("=")}


def test_livekit_join_request_is_parsed_from_the_url_query() -> None:
    request = JoinRequest(participant_sid="PA_1", reconnect=True)
    assert read_join_request(wrapped(request.SerializeToString())) == (request, 2)
    older, _ = read_join_request({"auto_subscribe": "0", "reconnect": "1", "sid": "PA_1"})
    assert older.reconnect and older.participant_sid == "PA_1" and not older.connection_settings.auto_subscribe


def test_invalid_or_oversized_compressed_livekit_join_request_is_refused() -> None:
    bomb = wrapped(bytes(100 * MAX_JOIN_REQUEST_BYTES))
    for query in (bomb, wrapped(b"\xff\xff"), {"join_request": "%%%"}, {"join_request": "AAAA"}):
        with pytest.raises(HttpError):
            read_join_request(query)


def section(kind: str, mid: str, direction: str, *lines: str) -> str:
    return "".join(f"{line}\r\n" for line in (f"m={kind} 9 UDP 1", f"a=mid:{mid}", *lines, f"a={direction}"))


def sdp(*sections: str) -> ParsedSdp:
    return parse_sdp("v=0\r\n" + "".join(sections))


def test_published_tracks_are_read_only_from_the_sending_media_sections_of_a_livekit_offer() -> None:
    offer = sdp(
        section("audio", "0", "recvonly"),
        section("video", "1", "sendonly", "a=msid:stream camera-1"),
        section("audio", "2", "inactive", "a=msid:- ended"),
        section("application", "3", "sendrecv"),
    )
    assert sent_tracks(offer) == {"1": PublishedTrack("video", "camera-1")}


@pytest.mark.parametrize(
    ("offered", "forwarded"), [("f;h;q", "q;h;f"), ("~h;q", "q;~h"), ("q;h;f", "q;h;f"), ("h;q1", "h;q1")]
)
def test_simulcast_layers_with_livekits_rids_are_sorted_by_size(offered: str, forwarded: str) -> None:
    for start in ("a=simulcast:send", "a=simulcast:recv f;q send", "a=simulcast:recv f;q\r\na=simulcast:send"):
        before, after = (section("video", "0", "sendonly", f"{start} {rids}") for rids in (offered, forwarded))
        assert sort_layers(sdp(before)).text == sdp(after).text


def test_sdp_answer_for_livekit_has_track_ids_in_msid_and_deactivates_unused_media_sections() -> None:
    answer = sdp(
        section("audio", "0", "sendonly", "a=msid:stream-0 x", "a=ssrc:1 msid:stream-0 x", "a=ssrc:1 cname:c"),
        section("video", "1", "sendonly", "a=msid:stream-0 y"),
        section("video", "2", "recvonly"),
    )
    named = name_tracks(answer, {"0": SubscribedTrack("p1", "my microphone")}).text
    assert "a=msid:PA_p1|TR_my%20microphone TR_my%20microphone\r\n" in named
    assert "stream-0" not in named and "a=ssrc:1 cname:c" in named
    assert section("video", "1", "inactive") in named and section("video", "2", "recvonly") in named
    assert shown_tracks(parse_sdp(named)) == {"0": "my microphone"}
    in_sync = name_tracks(answer, {"0": SubscribedTrack("p1", "mic", "camera")}).text
    assert "a=msid:PA_p1|camera TR_mic\r\n" in in_sync
    assert shown_tracks(parse_sdp(in_sync)) == {"0": "mic"}
    assert first_tracks(parse_sdp(named)) == {"0": "", "1": "", "2": ""}
    assert first_tracks(parse_sdp(in_sync)) == {"0": "mic", "1": "", "2": ""}


def test_sdp_for_livekit_clients_has_the_msid_line_before_the_ssrc_lines() -> None:
    ssrcs = ("a=ssrc-group:FID 1 2", "a=ssrc:1 cname:c", "a=ssrc:2 cname:c")
    named = name_tracks(sdp(section("video", "0", "sendonly", *ssrcs)), {"0": SubscribedTrack("p1", "cam", "camera")})
    assert named.media[0].lines == ("a=mid:0", "a=msid:PA_p1|camera TR_cam", *ssrcs, "a=sendonly")


def test_sendrecv_media_section_of_a_livekit_offer_counts_as_receiving() -> None:
    directions = ("recvonly", "sendrecv", "sendonly", "inactive")
    audio = [section("audio", str(mid), direction) for mid, direction in enumerate(directions)]
    assert receiving_sections(sdp(*audio, section("application", "4", "sendrecv"))) == {"audio": 2}


def test_sdp_rewriting_for_livekit_leaves_the_data_channel_section_unchanged() -> None:
    data = section("application", "0", "sendrecv")
    assert name_tracks(sdp(data), {}).text == "v=0\r\n" + data


def test_producer_id_with_special_characters_round_trips_through_a_livekit_track_sid() -> None:
    for id in ("c-1", "my camera", "ä|b%20"):
        assert producer_of(track_sid(id)) == id
        assert track_sid(id).isascii() and " " not in track_sid(id) and "|" not in track_sid(id)


@pytest.fixture
def view() -> RoomView:
    return RoomView(
        JoinResult(
            session=SessionInfo("s", "t", 10_000, 30_000),
            you=OwnPeerInfo("me", "lena", "participant", {"canPublish": False, "canPublishSources": ["screen"]}, []),
            room=RoomProperties("garden", 7, False, {"lk.metadata": "roses"}, 1),
            peers=[PeerInfo("p1", "otto", "participant", "Otto", {"lk.metadata": "m", "hand": "up"})],
            producers=[ProducerInfo("mic", "p1", "audio", "microphone", paused=False)],
            ice_servers=[],
            seq=1,
            resumed=False,
        )
    )


def updated(messages: list[SignalResponse]) -> ParticipantInfo:
    (message,) = messages
    (participant,) = message.update.participants
    return participant


def test_room_state_is_translated_to_livekit_room_participant_and_track_info(view: RoomView) -> None:
    (otto,) = view.others()
    assert (otto.sid, otto.name, otto.metadata, dict(otto.attributes)) == ("PA_p1", "Otto", "m", {"hand": "up"})
    assert (otto.tracks[0].sid, otto.tracks[0].source) == ("TR_mic", TrackSource.MICROPHONE)
    assert (view.room.name, view.room.sid, view.room.metadata) == ("garden", "RM_7", "roses")
    permission = view.participant("me").permission
    assert not permission.can_publish
    assert permission.can_publish_sources == [TrackSource.SCREEN_SHARE]


def test_each_room_event_becomes_a_livekit_participant_update_with_a_higher_version(view: RoomView) -> None:
    versions = [view.others()[0].version]
    for event, tracks in (
        (events.ProducerPaused("mic", "p1"), {"TR_mic": True}),
        (events.ProducerAdded("cam", "p1", "video", "camera", False), {"TR_mic": True, "TR_cam": False}),
        (events.ProducerClosed("mic", "p1"), {"TR_cam": False}),
        (events.PeerLeft("p1", "replaced", identity="otto", media_loss="node"), {}),
    ):
        participant = updated([*view.apply(event)] or [view.announce_new_tracks()])
        assert {track.sid: track.muted for track in participant.tracks} == tracks
        versions.append(participant.version)
    assert participant.state == ParticipantInfo.DISCONNECTED
    assert participant.disconnect_reason == DisconnectReason.MIGRATION
    assert versions == sorted(set(versions))


@pytest.mark.parametrize(
    ("heights", "layers"),
    [
        ((), {}),
        ((90,), {"HIGH": 90}),
        ((90, 180), {"LOW": 90, "MEDIUM": 180}),
        ((9, 18, 36, 72), {"LOW": 9, "MEDIUM": 18, "HIGH": 72}),
    ],
)
def test_livekit_track_info_has_the_size_and_simulcast_layers_of_a_video(
    view: RoomView, heights: tuple[int, ...], layers: dict[str, int]
) -> None:
    sizes = [Resolution(2 * height, height) for height in heights]
    assert not [*view.apply(events.ProducerAdded("cam", "p1", "video", "camera", False, sizes=sizes))]
    track = updated([view.announce_new_tracks()]).tracks[1]
    assert {VideoQuality.Name(layer.quality): layer.height for layer in track.layers} == layers
    assert (track.height, track.simulcast) == (max(heights, default=0), len(heights) > 1)


def test_livekit_speaker_update_marks_participants_who_stop_speaking_as_inactive(view: RoomView) -> None:
    def speakers(*peers: str) -> dict[str, bool]:
        (message,) = view.apply(events.ActiveSpeakers([*peers]))
        return {speaker.sid: speaker.active for speaker in message.speakers_changed.speakers}

    assert speakers("p1") == {"PA_p1": True}
    assert speakers("me") == {"PA_me": True, "PA_p1": False}
    assert speakers() == {"PA_me": False}


def publisher_messages(view: RoomView, event: events.Event) -> list[SignalResponse]:
    messages: list[SignalResponse] = []
    Publications(Mock(), view, messages.append, Mock()).on_event(event)
    return messages


def test_livekit_publisher_gets_track_subscribed_only_for_the_first_subscriber(view: RoomView) -> None:
    view.tracks["own"] = Track("own", "me", "audio", "microphone", is_muted=False)
    for layers, sids in (([], []), ([0], ["TR_own"]), ([], []), ([0], [])):
        messages = publisher_messages(view, events.ProducerWanted("own", layers))
        assert [
            message.track_subscribed.track_sid for message in messages if message.HasField("track_subscribed")
        ] == sids


def test_livekit_dynacast_enables_all_layers_up_to_the_highest_with_subscribers(view: RoomView) -> None:
    view.tracks["cam"] = Track("cam", "me", "video", "camera", is_muted=False, was_subscribed=True, codec="VP8")
    for layers, enabled in (([1], [True, True, False]), ([], [False, False, False]), ([0, 2], [True] * 3)):
        (message,) = publisher_messages(view, events.ProducerWanted("cam", layers))
        update = message.subscribed_quality_update
        assert [quality.enabled for quality in update.subscribed_qualities] == enabled
        assert [quality.enabled for quality in update.subscribed_codecs[0].qualities] == enabled
