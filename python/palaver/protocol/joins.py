"""Request and response of the application's join webhook (`auth.ask`)."""

from typing import Annotated, Any

from msgspec import Meta

from palaver.protocol.types import Attributes, Label, Params, Result, Role, Source, Text


class JoinAuthorizationRequest(Result):
    """Request in which a node asks the application's server to authorize a join."""

    id: Annotated[str, Meta(description="Id of the request, unchanged when the node retries.")]
    node: Annotated[str, Meta(description="Node that owns the room and sends the request.")]
    room: str
    identity: str
    address: Annotated[str, Meta(description="IP address of the client.")]
    role: Role
    grants: Annotated[dict[str, Any], Meta(description="All grants, in the format of a token's `video`.")]
    name: str = ""
    attributes: dict[str, str] = {}
    invitation: Annotated[str, Meta(description="Invitation id of a guest. Omitted for others.")] = ""
    private: Annotated[dict[str, str], Meta(description="Private data from `authenticate`. Only for `on_join`.")] = {}


class JoinGrants(Params, forbid_unknown_fields=True):
    """Permissions of a participant that the application's server can override. null keeps the value from the token."""

    can_publish: bool | None = None
    can_publish_data: bool | None = None
    can_publish_sources: tuple[Source, ...] | None = None
    can_subscribe: bool | None = None
    can_update_own_metadata: bool | None = None
    hidden: bool | None = None
    room_list: bool | None = None


class JoinAuthorizationResponse(Params, forbid_unknown_fields=True):
    """Decision of the application's server about a join. Omitted fields keep the values from the token or the join request.

    Unknown fields make the reply invalid, because a misspelt one could have been meant to remove a right.
    """

    admit: bool
    reason: Annotated[Text, Meta(description="Reason for a refusal, shown to the client.")] = ""
    role: Role | None = None
    grants: JoinGrants | None = None
    name: Label | None = None
    attributes: Annotated[Attributes, Meta(description="Attributes to add or replace.")] = {}

    def __post_init__(self) -> None:
        if self.grants is not None and self.grants.can_publish_sources == () and self.grants.can_publish is not False:
            raise ValueError("grants.canPublishSources is empty: to allow no source, set canPublish to false")
