"""Params and results of InvitationHandler: invitation links for guests."""

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.types import Name, Params, Result, Role, TypedName, WideName

WEEK_SECONDS: Final = 7 * 86_400
MAX_USES: Final = 1000


class CreateInvitation(Params):
    role: Annotated[Role, Meta(description="Role of the guests, at most the creator's.")] = "participant"
    ttl_s: Annotated[
        Annotated[int, Meta(ge=1, le=10 * 365 * 86_400)] | None,
        Meta(description="Lifetime in seconds. Default: one week; null: unlimited."),
    ] = WEEK_SECONDS
    uses: Annotated[
        Annotated[int, Meta(ge=1, le=MAX_USES)] | None,
        Meta(description="Maximum number of guests. Omitted: unlimited."),
    ] = None
    knock: Annotated[bool, Meta(description="Whether a moderator has to admit each guest (`admit`).")] = False
    name: Annotated[
        TypedName,
        Meta(description="Label, and default name of the guests."),
    ] = ""
    key: Annotated[
        Name | None,
        Meta(description="Idempotency key. Requests with the same key return the same invitation."),
    ] = None


class Invitation(Result):
    id: str
    room: str
    role: Role
    by: Annotated[str, Meta(description="Identity of the creator.")]
    code: Annotated[
        str | None,
        Meta(description="Code with which guests join. Omitted if you could not create this invitation yourself."),
    ] = None
    until: Annotated[int | None, Meta(description="Unix time of the expiry. Omitted if unlimited.")] = None
    uses: int | None = None
    used: Annotated[int, Meta(description="Number of guests. Only counted with `uses` or `knock`.")] = 0
    knock: bool = False
    name: str = ""


class ListInvitations(Params):
    pass


class InvitationList(Result, omit_defaults=False):
    invitations: list[Invitation]


class RevokeInvitation(Params):
    id: Name


class RevokeInvitationResult(Result, omit_defaults=False):
    changed: Annotated[bool, Meta(description="False if the invitation was already revoked, or had no effect left.")]


class Admit(Params):
    identity: WideName


class AdmitResult(Result, omit_defaults=False):
    changed: Annotated[bool, Meta(description="Whether the person was waiting for admission.")]
