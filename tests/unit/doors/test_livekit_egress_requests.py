"""Each method and field of LiveKit's Egress service takes effect, or is refused by name."""

from datetime import UTC, datetime
from typing import Any
from unittest.mock import Mock
from urllib.parse import unquote

import pytest
from google.protobuf.descriptor import Descriptor
from google.protobuf.json_format import ParseDict
from hypothesis import given
from hypothesis import strategies as st
from livekit.protocol import egress, room

from palaver.doors.livekit.egress import EgressService
from palaver.doors.livekit.egress_info import egress_info
from palaver.doors.livekit.egress_request import as_room_composite, recording_request
from palaver.doors.livekit.request_fields import REQUEST_FIELDS, unsupported_fields
from palaver.doors.livekit.twirp import TwirpError
from palaver.protocol.egress_webhooks import is_allowed
from palaver.protocol.mixes import Mix, Mp4Options

UNIMPLEMENTED = {
    *("StartWebEgress", "StartParticipantEgress", "StartTrackCompositeEgress", "StartTrackEgress"),
    *("UpdateLayout", "UpdateStream"),
}
NOW = datetime(2026, 3, 2, 14, 0, 5, 7000, UTC)


def key_of(filepath: str, room: str) -> str:
    request = egress.RoomCompositeEgressRequest(file_outputs=[{"filepath": filepath}])
    return recording_request(request, room, "RM_1", NOW).key


def body_of(output: dict[str, Any] | None = None, **fields: Any) -> dict[str, Any]:
    request = egress.RoomCompositeEgressRequest(**{"file_outputs": [output or {}]} | fields)
    if field := next(unsupported_fields(request), None):
        raise TwirpError("invalid_argument", field)
    return recording_request(request, "../team/a", "RM_1", NOW).body


def test_support_table_covers_every_method_and_field_of_the_livekit_egress_service() -> None:
    def check(message: Descriptor) -> None:
        fields = REQUEST_FIELDS[message.name]
        assert sorted(" ".join(fields).split()) == sorted(message.fields_by_name), message.name
        for name in set(fields.honoured.split()) - {"metadata"}:  # a map has no fields of its own
            if nested := message.fields_by_name[name].message_type:
                check(nested)

    implemented = EgressService(Mock(), Mock()).methods
    methods = egress.DESCRIPTOR.services_by_name["Egress"].methods_by_name
    assert set(methods) - set(implemented) == UNIMPLEMENTED
    for name in implemented:
        check(methods[name].input_type)
    check(room.RoomEgress.DESCRIPTOR)


def test_egress_request_of_the_livekit_meet_app_is_accepted_without_an_s3_bucket() -> None:
    output = {"filepath": "2026-03-02T14:00:05.007Z-demo.mp4", "s3": {}}
    body = body_of(output, file=output, layout="speaker")
    assert (body["mix"], body["mp4"]["file"]) == ("speaker", output["filepath"])


@pytest.mark.parametrize(
    ("filepath", "file"),
    [
        ("", "_team_a-2026-03-02T140005.mp4"),
        ("calls/", "calls/_team_a-2026-03-02T140005.mp4"),
        ("{room_name}/{room_id}-{utc}", "_team_a/RM_1-20260302140005007.mp4"),
        ("/out/call.mp4", "out/call.mp4"),
        ("rec//./a.mp4", "rec/a.mp4"),
    ],
)
def test_livekit_egress_filepath_is_expanded_and_stays_inside_the_recording_folder(filepath: str, file: str) -> None:
    assert body_of({"filepath": filepath})["mp4"]["file"] == file


@pytest.mark.parametrize(
    ("filepath", "room", "key"),
    [
        ("{room_name}.mp4", "r" * 127 + "1", "r" * 127 + "1.mp4"),
        ("{room_name}/{room_id}-{utc}", "+49 30:a/.b", "+49 30:a/.b/RM_1-20260302140005007.mp4"),
        ("calls/", "会議\u3000{time}", "calls/会議\u3000{time}-2026-03-02T140005.mp4"),
        ("{room_name}", "a%2Fb.mp4", "a%2Fb.mp4.mp4"),
        ("/rec//./.a.mp4", "r", "rec/.a.mp4"),
        ("calls/{room_name}.mp4", "../x", "calls/%2E%2E%2Fx.mp4"),
        ("calls/{room_name}/a.mp4", "..", "calls/%2E%2E/a.mp4"),
        ("calls/{room_name}.mp4", "..\\x", "calls/%2E%2E%5Cx.mp4"),
        ("calls/{room_name}.mp4", "/x", "calls/%2Fx.mp4"),
    ],
)
def test_object_key_of_an_egress_has_the_whole_room_name(filepath: str, room: str, key: str) -> None:
    assert key_of(filepath, room) == key


@given(
    st.lists(st.sampled_from(["a", ".", "/", "\\", "%", "5C", "25", "2E", "2F", "%2E", "%2F"]), min_size=1).map("".join)
)
def test_room_name_stays_below_the_prefix_of_a_key_and_shares_its_key_with_no_other_name(room: str) -> None:
    key = key_of("calls/{room_name}/a.mp4", room)
    assert not {"", ".", ".."} & {*key.split("/")} and "\\" not in key
    inserted = key.removeprefix("calls/").removesuffix("/a.mp4")
    if inserted != room:
        assert unquote(inserted) == room
        assert key_of("calls/{room_name}/a.mp4", inserted) != key


def test_livekit_egress_presets_and_advanced_options_set_the_mp4_encoding() -> None:
    preset = body_of(preset=egress.PORTRAIT_H264_1080P_60, video_only=True)["mp4"]
    assert [preset[name] for name in ("width", "height", "fps", "audio")] == [1080, 1920, 60, False]
    advanced = {"video_codec": "H264_HIGH", "video_bitrate": 900, "key_frame_interval": 2, "audio_frequency": 44100}
    options = body_of(advanced=advanced)["mp4"]
    assert [options[name] for name in ("profile", "videoKbps", "keyFrameS", "sampleRate")] == ["high", 900, 2, 44100]
    assert body_of(audio_only=True)["mix"] == "audio"


@pytest.mark.parametrize(
    ("output", "fields", "file"),
    [
        ({"file_type": "OGG", "filepath": "call.ogg"}, {"layout": "speaker", "preset": "H264_720P_30"}, "call.ogg"),
        ({"file_type": "MP3", "filepath": "call"}, {}, "call.mp3"),
        ({"file_type": "OGG", "filepath": "call.mp4"}, {}, "call.ogg"),
        ({"filepath": "call.mp3"}, {}, "call.mp3"),
        ({"filepath": "call"}, {"advanced": {"audio_codec": "OPUS"}}, "call.ogg"),
        ({"filepath": "call"}, {}, "call.mp4"),
    ],
)
def test_format_of_an_audio_egress_follows_the_file_type_then_the_suffix_then_the_codec(
    output: dict[str, Any], fields: dict[str, Any], file: str
) -> None:
    body = body_of(output, audio_only=True, **fields)
    assert body == {"mix": "audio", "channels": "mixed", "mp4": body["mp4"] | {"file": file}}


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"output": {"s3": {"bucket": "calls", "region": "x.example/"}}}, "region"),
        ({"output": {"s3": {"bucket": "calls", "proxy": {}}}}, "proxy"),
        ({"output": {"gcp": {}}}, "gcp"),
        ({"output": {"azure": {}}}, "azure"),
        ({"output": {"file_type": "OGG"}}, "file_type"),
        ({"output": {"filepath": "call.ogg"}}, "filepath"),
        ({"output": {"filepath": "a/../../call.mp4"}}, "filepath"),
        ({"output": {"filepath": "a/b\\..\\..\\call.mp4"}}, "filepath"),
        ({"output": {"filepath": "a\0.mp4"}}, "filepath"),
        ({"output": {"filepath": "ü" * 510}}, "filepath is too long: .* 1024 bytes"),
        ({"output": {"file_type": 99}}, "file_type"),
        ({"output": {"file_type": "OGG"}, "audio_only": True, "advanced": {"audio_frequency": 44100}}, "frequency"),
        ({"output": {"file_type": "MP3"}, "audio_only": True, "advanced": {"audio_bitrate": 500}}, "audio_bitrate"),
        ({"output": {"file_type": "MP3"}, "audio_only": True, "advanced": {"audio_codec": "AAC"}}, "audio_codec"),
        ({"audio_mixing": "DUAL_CHANNEL_AGENT", "video_only": True}, "audio_mixing"),
        ({"audio_mixing": 99}, "audio_mixing"),
        ({"file_outputs": []}, "file_outputs"),
        ({"file": {"filepath": "second.mp4"}}, "file_outputs"),
        ({"stream_outputs": [{}]}, "stream_outputs"),
        ({"segment_outputs": [{}]}, "segment_outputs"),
        ({"image_outputs": [{}], "audio_only": True}, "audio_only and image_outputs"),
        ({"image_outputs": [{}], "file_outputs": []}, "one file, also with image_outputs"),
        ({"image_outputs": [{}, {"width": 100}]}, "same filename_prefix"),
        ({"image_outputs": [{"filename_prefix": name} for name in "abcde"]}, "at most 4"),
        ({"image_outputs": [{"s3": {"bucket": "other"}}]}, "same s3"),
        ({"image_outputs": [{"gcp": {}}]}, "image_outputs.gcp"),
        ({"image_outputs": [{"width": -1}]}, "width"),
        ({"image_outputs": [{"height": 4000}]}, "height"),
        ({"image_outputs": [{"image_codec": 9}]}, "image_codec"),
        ({"image_outputs": [{"filename_suffix": 9}]}, "filename_suffix"),
        ({"image_outputs": [{"filename_prefix": "../a"}]}, "filename_prefix"),
        ({"image_outputs": [{"filename_prefix": "a" * 990}]}, "filename_prefix is too long"),
        ({"webhooks": [{"url": "https://a.test"}] * 5}, "at most 4 webhooks"),
        ({"webhooks": [{"url": "https://a.test/" + "a" * 4096}]}, "4096 bytes"),
        ({"webhooks": [{"url": "https://a:b@a.test"}]}, "webhooks.url"),
        ({"custom_base_url": "https://example.org"}, "custom_base_url"),
        ({"layout": "carousel-light"}, "carousel-light"),
        ({"audio_only": True, "video_only": True}, "video_only"),
        ({"preset": "PASSTHROUGH"}, "PASSTHROUGH"),
        ({"advanced": {"width": 100_000}}, "advanced.width"),
        ({"advanced": {"audio_frequency": 1}}, "advanced.audio_frequency"),
        ({"advanced": {"video_codec": "VP8"}}, "advanced.video_codec"),
        ({"advanced": {"audio_codec": "OPUS"}}, "advanced.audio_codec"),
    ],
)
def test_unsupported_egress_field_is_refused_by_name(fields: dict[str, Any], named: str) -> None:
    with pytest.raises(TwirpError, match=named):
        body_of(**fields)


def test_egress_info_repeats_the_request_without_its_credentials() -> None:
    def request_with(**credentials: str) -> egress.RoomCompositeEgressRequest:
        request = egress.StartEgressRequest(
            room_name="r",
            template={"layout": "single-speaker-dark"},
            preset="H264_720P_30",
            outputs=[{"file": {"file_type": "MP4", "filepath": "a.mp4"}}, {"images": {"filename_prefix": "b"}}],
            storage={"s3": {"bucket": "calls", **credentials}},
        )
        return as_room_composite(request)

    _, key, options = recording_request(request_with(access_key="a", secret="b", session_token="c"), "r", "RM_1", NOW)
    mix = Mix("id", "r", 1, "speaker", Mp4Options(), "starting", 1, 1, key=key, has_store=True, egress=options)
    info = ParseDict(egress_info(mix), egress.EgressInfo())
    assert info.room_composite == request_with(
        access_key="{access_key}", secret="{secret}", session_token="{session_token}"
    )
    assert (info.source_type, info.image_results[0].filename_prefix) == (egress.EGRESS_SOURCE_TYPE_WEB, "b")
    assert [(output.interval_s, output.width, output.height) for output in options.images] == [(10, 1280, 720)]


def test_allowed_webhook_url_covers_only_its_origin_and_the_paths_below_it() -> None:
    inside = ["a.test/hook", "A.test:443/hook/b", "a.test/hook?space=https://b.test/../c"]
    outside = [
        *("a.test", "a.test/hooks", "a.test:444/hook", "a.test.b.test/hook", "a.test@b.test/hook", "a.test?/hook"),
        *("a.test/hook/../b", "a.test/hook/%2e%2E/b", "a.test/hook/..\\b", "a.test/hook/.\t./b", "a.test/hook/..;/b"),
    ]
    assert [url for url in inside + outside if is_allowed(f"https://{url}", ["https://a.test/hook/"])] == inside
    assert not is_allowed("http://a.test/hook", ["https://a.test"])
