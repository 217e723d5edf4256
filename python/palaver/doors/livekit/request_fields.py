"""Table of the fields in requests to LiveKit's server APIs, and the check that refuses the unsupported ones.

A field that a newer livekit-protocol adds to one of these messages is refused until the table names it.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from google.protobuf.message import Message


class Fields(NamedTuple):
    """Fields of one Protobuf message, by what a node does with them. Each attribute has names separated by spaces."""

    honoured: str
    refused: str = ""
    without_effect: str = ""
    """Hints that a node accepts and does not need. docs/livekit-reference.md must name each of them."""


REQUEST_FIELDS: Final = {
    # RoomService
    "CreateRoomRequest": Fields(
        "name empty_timeout departure_timeout max_participants metadata agents egress",
        refused="room_preset",
        without_effect="node_id tags min_playout_delay max_playout_delay sync_streams replay_enabled",
    ),
    "RoomAgentDispatch": Fields("agent_name metadata restart_policy", refused="deployment attributes thread_id"),
    "ListRoomsRequest": Fields("names"),
    "DeleteRoomRequest": Fields("room"),
    "UpdateRoomMetadataRequest": Fields("room metadata"),
    "ListParticipantsRequest": Fields("room"),
    "RoomParticipantIdentity": Fields("room identity revoke_token_ts"),
    "UpdateParticipantRequest": Fields("room identity metadata permission name attributes"),
    "ParticipantPermission": Fields(
        "can_subscribe can_publish can_publish_data can_publish_sources can_update_metadata "
        "hidden recorder agent can_subscribe_metrics can_manage_agent_session",  # RoomService refuses changes of these
        refused="can_receive_sensitive_data",
    ),
    "MuteRoomTrackRequest": Fields("room identity track_sid muted"),
    "SendDataRequest": Fields("room data kind destination_sids destination_identities topic nonce"),
    "MoveParticipantRequest": Fields("room identity destination_room"),
    "UpdateSubscriptionsRequest": Fields("room identity track_sids subscribe participant_tracks"),
    "ParticipantTracks": Fields("participant_sid track_sids"),
    "PerformRpcRequest": Fields("room destination_identity method payload response_timeout_ms"),
    # AgentDispatchService
    "CreateAgentDispatchRequest": Fields(
        "agent_name room metadata restart_policy", refused="deployment attributes thread_id"
    ),
    "ListAgentDispatchRequest": Fields("dispatch_id room"),
    "DeleteAgentDispatchRequest": Fields("dispatch_id room"),
    # Egress; egress_request.py refuses the values that a node cannot honour
    "RoomEgress": Fields("room", refused="participant tracks room_egress participant_egress track_egress"),
    "RoomCompositeEgressRequest": Fields(
        "room_name layout audio_only audio_mixing video_only file file_outputs image_outputs preset advanced webhooks",
        refused="custom_base_url stream stream_outputs segments segment_outputs",
    ),
    "EncodedFileOutput": Fields("file_type filepath s3", refused="gcp azure aliOSS", without_effect="disable_manifest"),
    "ImageOutput": Fields(
        "capture_interval width height filename_prefix filename_suffix image_codec s3",
        refused="gcp azure aliOSS",
        without_effect="disable_manifest",
    ),
    "EncodingOptions": Fields(
        "width height depth framerate audio_codec audio_bitrate audio_frequency video_codec video_bitrate "
        "key_frame_interval",
        refused="audio_quality video_quality",
    ),
    "StartEgressRequest": Fields("room_name template preset advanced outputs storage webhooks", refused="web media"),
    "WebhookConfig": Fields("url signing_key filter_params"),
    "FilterParams": Fields("include_events exclude_events"),
    "TemplateSource": Fields("layout audio_only video_only", refused="custom_base_url"),
    "Output": Fields("file images storage", refused="stream segments"),
    "StorageConfig": Fields("s3", refused="gcp azure aliOSS"),
    "S3Upload": Fields(
        "access_key secret session_token region endpoint bucket force_path_style metadata tagging content_disposition",
        refused="assume_role_arn assume_role_external_id proxy",
    ),
    "FileOutput": Fields("file_type filepath", without_effect="disable_manifest"),
    "ListEgressRequest": Fields("room_name egress_id active page_token"),
    "StopEgressRequest": Fields("egress_id"),
    # Ingress
    "CreateIngressRequest": Fields(
        "input_type name room_name participant_identity participant_name participant_metadata "
        "bypass_transcoding enable_transcoding audio video enabled",
        refused="url",
    ),
    "UpdateIngressRequest": Fields(
        "ingress_id name room_name participant_identity participant_name participant_metadata "
        "bypass_transcoding enable_transcoding audio video enabled"
    ),
    "IngressAudioOptions": Fields("name source", refused="preset options"),
    "IngressVideoOptions": Fields("name source", refused="preset options"),
    "ListIngressRequest": Fields("page_token room_name ingress_id"),
    "TokenPagination": Fields("token"),
    "DeleteIngressRequest": Fields("ingress_id"),
}
"""Fields of each request, and of the messages inside requests, by the name of the message."""

_ACCEPTED: Final = {
    message: frozenset(f"{fields.honoured} {fields.without_effect}".split())
    for message, fields in REQUEST_FIELDS.items()
}


def unsupported_fields(message: Message) -> Iterator[str]:
    """Yield the path of each field that a request sets and that REQUEST_FIELDS does not accept, such as "audio.preset".

    A message without a row in the table is skipped, so its handler must check it.
    """
    accepted = _ACCEPTED.get(message.DESCRIPTOR.name)
    if accepted is None:
        return
    for field, value in message.ListFields():
        if field.name not in accepted:
            yield field.name
        elif field.message_type is not None and field.message_type.name in _ACCEPTED:
            for part in [value] if isinstance(value, Message) else value:
                yield from (f"{field.name}.{path}" for path in unsupported_fields(part))
