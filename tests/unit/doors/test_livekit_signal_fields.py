"""List of all fields in LiveKit's signaling messages. A field that a newer livekit-protocol adds fails the first test."""

import re
from pathlib import Path

from livekit.protocol import rtc

from palaver.doors import livekit

SUPPORTED = {
    "SignalResponse": (
        "join answer offer update track_published leave mute speakers_changed room_update connection_quality "
        "subscribed_audio_codec_update "
        "stream_state_update subscribed_quality_update refresh_token track_unpublished pong reconnect pong_resp "
        "subscription_response request_response track_subscribed room_moved media_sections_requirement "
        "publish_data_track_response unpublish_data_track_response data_track_subscriber_handles"
    ),
    "JoinResponse": (
        "room participant other_participants server_version ice_servers server_region ping_timeout ping_interval "
        "server_info enabled_publish_codecs fast_publish subscriber_primary"
    ),
    "Room": (
        "sid name max_participants creation_time creation_time_ms metadata num_participants num_publishers "
        "active_recording"
    ),
    "ParticipantInfo": (
        "sid identity state tracks metadata joined_at joined_at_ms name version permission is_publisher kind "
        "kind_details attributes disconnect_reason data_tracks client_protocol capabilities"
    ),
    "TrackInfo": (
        "sid type name muted width height simulcast disable_dtx source layers mime_type mid codecs stereo disable_red "
        "encryption stream audio_features backup_codec_policy packet_trailer_features"
    ),
    "VideoLayer": "quality width height bitrate spatial_layer rid",
    "SimulcastCodecInfo": "mime_type mid cid layers video_layer_mode",
    "ParticipantPermission": (
        "can_subscribe can_publish can_publish_data can_publish_sources hidden recorder can_update_metadata agent"
    ),
    "DataTrackInfo": "pub_handle sid name encryption frame_encoding schema",
    "ICEServer": "urls username credential",
    "ServerInfo": "version protocol region node_id agent_protocol",
    "Codec": "mime",
    "SessionDescription": "type sdp id mid_to_track_id",
    "ParticipantUpdate": "participants",
    "TrackPublishedResponse": "cid track",
    "LeaveRequest": "can_reconnect reason action",
    "MuteTrackRequest": "sid muted",
    "SpeakersChanged": "speakers",
    "SpeakerInfo": "sid level active",
    "RoomUpdate": "room",
    "ConnectionQualityUpdate": "updates",
    "ConnectionQualityInfo": "participant_sid quality score",
    "StreamStateUpdate": "stream_states",
    "StreamStateInfo": "participant_sid track_sid state",
    "SubscribedAudioCodecUpdate": "track_sid subscribed_audio_codecs",
    "SubscribedAudioCodec": "codec enabled",
    "SubscribedQualityUpdate": "track_sid subscribed_qualities subscribed_codecs",
    "SubscribedQuality": "quality enabled",
    "SubscribedCodec": "codec qualities",
    "TrackUnpublishedResponse": "track_sid",
    "ReconnectResponse": "ice_servers server_info last_message_seq",
    "Pong": "last_ping_timestamp timestamp",
    "SubscriptionResponse": "track_sid err",
    "RequestResponse": (
        "request_id reason message add_track update_audio_track update_video_track publish_data_track "
        "unpublish_data_track"
    ),
    "AddTrackRequest": (
        "cid name type width height muted disable_dtx source layers simulcast_codecs sid stereo disable_red "
        "encryption stream backup_codec_policy audio_features packet_trailer_features"
    ),
    "SimulcastCodec": "codec cid layers video_layer_mode",
    "UpdateLocalAudioTrack": "track_sid features",
    "UpdateLocalVideoTrack": "track_sid width height",
    "PublishDataTrackRequest": "pub_handle name encryption frame_encoding schema",
    "UnpublishDataTrackRequest": "pub_handle",
    "TrackSubscribed": "track_sid",
    "RoomMovedResponse": "room token participant other_participants",
    "MediaSectionsRequirement": "num_audios num_videos",
    "PublishDataTrackResponse": "info",
    "UnpublishDataTrackResponse": "info",
    "DataTrackSubscriberHandles": "sub_handles",
    "SignalRequest": (
        "offer answer add_track mute subscription track_setting leave subscription_permission sync_state simulate "
        "ping update_metadata ping_req update_audio_track update_video_track publish_data_track_request "
        "unpublish_data_track_request update_data_subscription"
    ),
    "UpdateSubscription": "track_sids subscribe participant_tracks",
    "ParticipantTracks": "participant_sid track_sids",
    "UpdateTrackSettings": "track_sids disabled quality width height fps priority",
    "SubscriptionPermission": "all_participants track_permissions",
    "TrackPermission": "participant_sid all_tracks track_sids participant_identity",
    "SyncState": (
        "answer subscription offer track_sids_disabled datachannel_receive_states publish_data_tracks data_subscription "
        "publish_tracks"
    ),
    "DataChannelReceiveState": "publisher_sid last_seq",
    "UpdateDataSubscription": "updates",
    "UpdateDataSubscription.Update": "track_sid subscribe",
    "SimulateScenario": "node_failure migration server_leave leave_request_full_reconnect",
    "UpdateParticipantMetadata": "metadata name attributes request_id",
    "Ping": "timestamp",
    "JoinRequest": (
        "client_info connection_settings metadata participant_attributes add_track_requests publisher_offer reconnect "
        "participant_sid sync_state"
    ),
    "ClientInfo": "sdk protocol os device_model browser browser_version client_protocol capabilities",
    "ConnectionSettings": "auto_subscribe adaptive_stream auto_subscribe_data_track",
}
"""Fields that the node fills or honours, by message."""
DIFFERENT = {
    "SignalResponse": (
        "trickle subscription_permission_update store_data_blob_response get_data_blob_response data_track_demand_update"
    ),
    "JoinResponse": "alternative_url client_configuration sif_trailer",
    "Room": "enabled_codecs empty_timeout departure_timeout turn_password version",
    "Codec": "fmtp_line",
    "ParticipantInfo": "region",
    "TrackInfo": "version",
    "VideoLayer": "ssrc repair_ssrc",
    "SimulcastCodecInfo": "sdp_cid",
    "ServerInfo": "edition debug_info",
    "LeaveRequest": "regions",
    "ReconnectResponse": "client_configuration",
    "SignalRequest": "trickle update_layers store_data_blob_request get_data_blob_request",
    "SyncState": "data_channels",
    "UpdateDataSubscription.Update": "options",
    "SimulateScenario": (
        "speaker_update switch_candidate_protocol subscriber_bandwidth disconnect_signal_on_resume "
        "disconnect_signal_on_resume_no_messages"
    ),
    "Ping": "rtt",
    "JoinRequest": "reconnect_reason last_pong_timestamp",
    "ClientInfo": "version os_version address network other_sdks",
    "ConnectionSettings": "subscriber_allow_pause disable_ice_lite candidate_protocol",
    "ParticipantPermission": "can_subscribe_metrics can_manage_agent_session can_receive_sensitive_data",
    "UpdateTrackSettings": "fec",
    "RequestResponse": "trickle mute update_metadata",
}
"""Fields that the node leaves empty, refuses or does not need, by message. The manual must name each."""
PASSED_ON = {"DataTrackFrameEncoding", "DataTrackSchemaId"}
"""Messages that the node copies from a publisher to the subscribers without reading them."""


def fields_in_use() -> dict[str, set[str]]:
    """Return the fields of all messages that the supported fields lead to, by message."""
    found = {}
    pending = [root.DESCRIPTOR for root in (rtc.SignalRequest, rtc.SignalResponse, rtc.JoinRequest)]
    while pending:
        message = pending.pop()
        name = message.full_name.removeprefix("livekit.")
        if name not in found and name not in PASSED_ON and not message.GetOptions().map_entry:
            found[name] = {field.name for field in message.fields}
            supported = SUPPORTED.get(name, "").split()
            pending += [
                field.message_type for field in message.fields if field.message_type and field.name in supported
            ]
    return found


def test_list_of_signaling_fields_covers_the_installed_livekit_protocol() -> None:
    listed = {name: set(f"{fields} {DIFFERENT.get(name, '')}".split()) for name, fields in SUPPORTED.items()}
    assert fields_in_use() == listed


def test_livekit_adapter_source_code_mentions_every_field_listed_as_supported() -> None:
    source = "".join(path.read_text() for path in Path(livekit.__file__).parent.glob("*.py"))
    names = {*re.findall(r'[."](\w+)', source), *re.findall(r"(\w+)=", source)}
    assert {field for fields in SUPPORTED.values() for field in fields.split()} - names == set()


def test_manual_documents_every_field_that_differs_from_livekit() -> None:
    docs = Path(__file__).parents[3] / "docs"
    refusals = (docs / "coming-from-livekit.md").read_text().partition("## What is missing")[2]
    page = (docs / "livekit-reference.md").read_text() + refusals
    named = {name.lower().replace("_", "") for name in re.findall(r"`(\w+)`", page)}
    different = {field for fields in DIFFERENT.values() for field in fields.split()}
    assert {field for field in different if field.replace("_", "") not in named} == set()
