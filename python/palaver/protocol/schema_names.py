"""Names under which the OpenRPC and OpenAPI documents list Structs whose class has another name.

Programs generate code from these documents, so a published name stays when its class is renamed.
"""

from typing import Any, Final

REFERENCE: Final = "#/components/schemas/{name}"
"""Template of a `$ref` to a schema in the same document."""

PUBLISHED_NAMES: Final = {
    "AdmitResult": "Admitted",
    "AgentReportParams": "ReportAgent",
    "AgentWorkerView": "WorkerView",
    "ChangeRoomSettings": "ChangeRoom",
    "ChangedFlagResult": "Changed",
    "ClaimLease": "Claim",
    "CloseRoomResult": "RoomClosed",
    "ConsumerBatchItem": "ConsumerItem",
    "ConsumerIdsParams": "ByIds",
    "CredentialsUpdateResult": "CredentialsTaken",
    "DiagnosticReportView": "ReportView",
    "DispatchAgentBody": "AgentBody",
    "HealthIssueView": "Attention",
    "JobOfferStatus": "OfferStatus",
    "JoinAuthorizationRequest": "JoinQuestion",
    "JoinAuthorizationResponse": "JoinReply",
    "JoinSdpAnswer": "JoinAnswer",
    "KickBanOptions": "BanOfKick",
    "LayerIndices": "Layers",
    "LiftBanResult": "BanLifted",
    "MediaErrorReport": "MediaError",
    "MediaTransportView": "LineView",
    "MessageResult": "MessageSent",
    "MuteTargetBody": "WhomToMute",
    "NetworkQualityParams": "NetworkQuality",
    "NodeItemCount": "NodeTotal",
    "NodeSetupReport": "NodeReport",
    "NotModifiedResult": "Unchanged",
    "OpenRoomBody": "OpenBody",
    "OwnPeerInfo": "You",
    "OwnProducerInfo": "OwnProducer",
    "PrepareRoomBody": "PrepareBody",
    "PreparedRoomView": "PreparedView",
    "ProducerIdParams": "ById",
    "ProducerPauseFlags": "PauseBits",
    "RelayDeliveryResult": "Delivered",
    "RevokeInvitationResult": "InvitationRevoked",
    "RoomProperties": "RoomHead",
    "RoomVersionResult": "VersionResult",
    "StatsParams": "Stats",
    "WebhookBanOrRevocation": "WebhookRuling",
}
"""Published schema names, by class name. The TypeScript types have both names."""

_REPLACEMENTS: Final = PUBLISHED_NAMES | {
    REFERENCE.format(name=name): REFERENCE.format(name=published) for name, published in PUBLISHED_NAMES.items()
}


def with_published_names(value: Any) -> Any:
    """Return a copy of a JSON document with the published names in all schema keys, titles and references."""
    if isinstance(value, dict):
        return {with_published_names(key): with_published_names(item) for key, item in value.items()}
    if isinstance(value, list):
        return [with_published_names(item) for item in value]
    return _REPLACEMENTS.get(value, value) if isinstance(value, str) else value
