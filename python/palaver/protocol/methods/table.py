"""METHODS, the table of all methods: their handlers, params, results and rate limits, and how their changes are replicated."""

from typing import Any, Literal, NamedTuple

from palaver.protocol.methods import (
    absent_peer,
    agent,
    auth,
    consumer,
    conversation,
    diagnostics,
    invitation,
    lease,
    media_control,
    producer,
    recording,
    room_admin,
    session,
    transport,
)
from palaver.protocol.types import Params


class Method(NamedTuple):
    handler: str
    params: type[Params]
    result: Any
    """Type of the result: a Struct, or a union of several."""
    summary: str
    rate: Literal["candidate", "request", "ping", "stats"] = "request"
    copied: Literal["soon", "first", "never"] = "soon"
    """When the method's changes are replicated to the standby node: "first" before the reply, "soon" after the reply, or "never"
    unless the handler marks a change itself."""


# fmt: off
METHODS: dict[str, Method] = {
    "auth": Method("AuthHandler", auth.Auth, auth.AuthResult, "Authenticate the session with a token."),
    "validateToken": Method(
        "AuthHandler", auth.ValidateToken, auth.ValidateTokenResult,
        "Check what a token allows.", copied="never",
    ),
    "refreshToken": Method(
        "AuthHandler", auth.RefreshToken, auth.RefreshTokenResult,
        "Replace the session's token by a newer one, which the client or the node supplies.",
    ),
    "join": Method(
        "SessionHandler", session.Join, session.JoinResult,
        "Join a room, or resume a session in it.", copied="first",
    ),
    "leave": Method("SessionHandler", session.Leave, session.Empty, "Leave the room."),
    "disconnect": Method(
        "SessionHandler", session.Disconnect, session.DisconnectResult | session.Empty,
        "Close the socket and keep the session for the grace period.",
    ),
    "heartbeat": Method(
        "SessionHandler", session.Heartbeat, session.HeartbeatResult,
        "Keep the session alive, compare clocks, and acknowledge events. The node drops events that everybody has acknowledged. "
        "With `mayWait`, a busy node answers at its next tick, and adds the wait to `t`.",
        copied="never",
    ),
    "keepPeers": Method(
        "AbsentPeerHandler", absent_peer.KeepPeers, absent_peer.KeepPeersResult,
        "Keep peers in the call who have lost their node, but not their connection to you.",
    ),
    "roomInfo": Method(
        "SessionHandler", session.RoomInfo, session.RoomInfoResult | session.NotModifiedResult,
        "Get the state of your room, or of any room with the grant roomList.", copied="never",
    ),
    "createProducer": Method(
        "ProducerHandler", producer.CreateProducer, producer.CreateProducerResult,
        "Publish a track.",
    ),
    "closeProducer": Method(
        "ProducerHandler", producer.CloseProducer, producer.ChangedFlagResult,
        "Close a producer and its consumers.",
    ),
    "pauseProducer": Method(
        "ProducerHandler", producer.ProducerIdParams, producer.PauseProducerResult,
        "Pause a producer. Pauses by the publisher and by moderators are independent.",
    ),
    "resumeProducer": Method(
        "ProducerHandler", producer.ProducerIdParams, producer.PauseProducerResult,
        "Withdraw your own pause of a producer.",
    ),
    "replaceTrack": Method(
        "ProducerHandler", producer.ReplaceTrack, producer.ChangedFlagResult,
        "Replace the track of a producer.",
    ),
    "updateProducer": Method(
        "ProducerHandler", producer.UpdateProducer, producer.ChangedFlagResult,
        "Change the metadata of a producer, or the media section of its backup codec.",
    ),
    "changeEncoding": Method(
        "ProducerHandler", producer.ChangeEncoding, producer.ChangeEncodingResult,
        "Change the simulcast layers of a producer.",
    ),
    "createConsumer": Method(
        "ConsumerHandler", consumer.CreateConsumer,
        consumer.CreateConsumerResult | consumer.CreateConsumersResult,
        "Subscribe to one or more producers.",
    ),
    "closeConsumer": Method(
        "ConsumerHandler", consumer.ConsumerIdsParams, producer.ChangedFlagResult,
        "Unsubscribe from producers.",
    ),
    "pauseConsumer": Method(
        "ConsumerHandler", consumer.ConsumerIdsParams, producer.ChangedFlagResult,
        "Pause consumers.",
    ),
    "resumeConsumer": Method(
        "ConsumerHandler", consumer.ConsumerIdsParams, producer.ChangedFlagResult,
        "Resume consumers.",
    ),
    "preferredLayers": Method(
        "ConsumerHandler", consumer.PreferredLayers, consumer.PreferredLayersResult,
        "Set the preferred simulcast layers of a consumer.",
    ),
    "sdpOffer": Method(
        "TransportHandler", transport.SdpOffer, transport.SdpOfferResult | transport.RelayDeliveryResult,
        "Send an SDP offer to the media node or a peer.",
    ),
    "requestOffer": Method(
        "TransportHandler", transport.RequestOffer, transport.RequestOfferResult,
        "Request an SDP offer of the media node for a transport on which you receive.",
    ),
    "sdpAnswer": Method(
        "TransportHandler", transport.SdpAnswer, session.Empty,
        "Answer the SDP offer of a peer, or of the media node.",
    ),
    "sdpReject": Method(
        "TransportHandler", transport.SdpReject, session.Empty,
        "Tell a peer that you cannot use its SDP offer or answer, and why.",
    ),
    "iceCandidate": Method(
        "TransportHandler", transport.IceCandidate, session.Empty,
        "Send ICE candidates.", "candidate",
    ),
    "iceRestart": Method(
        "TransportHandler", transport.IceRestart, transport.IceRestartResult,
        "Get ICE servers and the next offer generation for an ICE restart.",
    ),
    "connectTransport": Method(
        "TransportHandler", transport.ConnectTransport, transport.ConnectTransportResult,
        "Set the DTLS fingerprints that a transport must have.",
    ),
    "mute": Method(
        "MediaControlHandler", media_control.Mute, media_control.MuteResult,
        "Mute yourself, another participant or everybody.",
    ),
    "unmute": Method(
        "MediaControlHandler", media_control.Mute, media_control.MuteResult,
        "Lift a mute. Unmuting another participant only asks them to turn on their device.",
    ),
    "networkQuality": Method(
        "MediaControlHandler", media_control.NetworkQualityParams, media_control.NetworkQualityResult,
        "Report the quality of your connection, or get that of another participant.", "stats", copied="never",
    ),
    "audioLevel": Method(
        "MediaControlHandler", media_control.AudioLevel, media_control.AudioLevelResult,
        "Report your audio level while you speak: once a second, or before `holdMs` is over.", "stats", copied="never",
    ),
    "videoStats": Method(
        "MediaControlHandler", media_control.StatsParams, session.Empty | media_control.StatsResult,
        "Upload or fetch video statistics of a producer or consumer.", "stats", copied="never",
    ),
    "audioStats": Method(
        "MediaControlHandler", media_control.StatsParams, session.Empty | media_control.StatsResult,
        "Upload or fetch audio statistics of a producer or consumer.", "stats", copied="never",
    ),
    "mediaError": Method(
        "MediaControlHandler", media_control.MediaErrorReport, media_control.MediaErrorResult,
        "Report a media error and get advice.",
    ),
    "sendMessage": Method(
        "ConversationHandler", conversation.SendMessage, conversation.SendMessageResult,
        "Send a message to everybody or to some participants.", copied="never",
    ),
    "deleteMessages": Method(
        "ConversationHandler", conversation.DeleteMessages, session.Empty,
        "Delete one message or all messages of a sender.", copied="first",
    ),
    "updatePeer": Method(
        "ConversationHandler", conversation.UpdatePeer, conversation.UpdatePeerResult,
        "Change your name and attributes, or those of another participant.", copied="first",
    ),
    "updateRoom": Method(
        "ConversationHandler", conversation.UpdateRoom, room_admin.RoomVersionResult,
        "Change the attributes, size limits or chat mode of the room.", copied="first",
    ),
    "claim": Method(
        "LeaseHandler", lease.ClaimLease, lease.ClaimResult,
        "Acquire or extend an exclusive lease.", copied="first",
    ),
    "release": Method(
        "LeaseHandler", lease.Release, producer.ChangedFlagResult,
        "Release a lease. Moderators can release any participant's lease.", copied="first",
    ),
    "reportAgent": Method(
        "AgentHandler", agent.AgentReportParams, session.Empty,
        "Report that an agent or its worker is alive, twice a second.", "stats", copied="never",
    ),
    "lockRoom": Method(
        "RoomAdminHandler", room_admin.LockRoom, room_admin.RoomVersionResult,
        "Lock the room against new participants.", copied="first",
    ),
    "unlockRoom": Method(
        "RoomAdminHandler", room_admin.UnlockRoom, room_admin.RoomVersionResult,
        "Unlock the room.", copied="first",
    ),
    "startRecording": Method(
        "RecordingHandler", recording.StartRecording, producer.ChangedFlagResult,
        "Start recording the call. All participants are notified.", copied="first",
    ),
    "stopRecording": Method(
        "RecordingHandler", recording.StopRecording, producer.ChangedFlagResult,
        "Stop the recording.", copied="first",
    ),
    "reportRecording": Method(
        "RecordingHandler", recording.ReportRecording, session.Empty,
        "Tell the node, as a recorder, whether the media reach the disk.", copied="never",
    ),
    "kickUser": Method(
        "RoomAdminHandler", room_admin.KickUser, room_admin.KickUserResult,
        "Remove a participant, optionally with a ban or token revocation.", copied="first",
    ),
    "setRole": Method(
        "RoomAdminHandler", room_admin.SetRole, room_admin.SetRoleResult,
        "Change the role of a participant.", copied="first",
    ),
    "createInvitation": Method(
        "InvitationHandler", invitation.CreateInvitation, invitation.Invitation,
        "Create an invitation link for guests.", copied="first",
    ),
    "listInvitations": Method(
        "InvitationHandler", invitation.ListInvitations, invitation.InvitationList,
        "List the invitations of the room.", copied="never",
    ),
    "revokeInvitation": Method(
        "InvitationHandler", invitation.RevokeInvitation, invitation.RevokeInvitationResult,
        "Revoke an invitation.", copied="first",
    ),
    "admit": Method(
        "InvitationHandler", invitation.Admit, invitation.AdmitResult,
        "Admit a person from the waiting room.", copied="first",
    ),
    "debugPing": Method(
        "DiagnosticsHandler", diagnostics.DebugPing, diagnostics.DebugPingResult,
        "Measure the latency and load of the node.", "ping", copied="never",
    ),
    "traceEvent": Method(
        "DiagnosticsHandler", diagnostics.TraceEvent, session.Empty,
        "Record a diagnostic trace event, or subscribe to trace events.", "stats",
    ),
    "chaosInject": Method(
        "DiagnosticsHandler", diagnostics.ChaosInject, diagnostics.ChaosInjectResult,
        "Inject a fault for tests.",
    ),
}
