"""Params and results of RoomAdminHandler: locks, kicks, bans and roles."""

from typing import Annotated, Any, Final, Literal

from msgspec import Meta

from palaver.protocol.types import Count, Name, Params, Result, Role, Text, WideName

MAX_ADMITTED: Final = 1000
"""Maximum number of identities that may join a locked room as exceptions."""


class LockRoom(Params):
    mode: Literal["closed", "knock"] = "closed"
    message: Text = ""
    admit: Annotated[
        list[WideName], Meta(max_length=MAX_ADMITTED, description="Identities that may join despite the lock.")
    ] = []
    if_version: Count | None = None
    keep_admitted: Annotated[
        bool, Meta(description="Whether to keep the exceptions (`admit`) of the previous lock.")
    ] = False


class UnlockRoom(Params):
    if_version: Count | None = None


class RoomVersionResult(Result):
    version: int
    changed: bool


class Ban(Params):
    scope: Literal["room", "all"] = "room"
    ttl_s: Annotated[int, Meta(ge=1, le=10 * 365 * 86_400)] | None = None


class KickUser(Params):
    peer: Name | None = None
    identity: WideName | None = None
    reason: Text = ""
    ban: Ban | None = None
    revoke_before: (
        Annotated[
            float,
            Meta(
                ge=0,
                le=1e11,
                description="Revoke tokens of this identity issued before this time, in seconds since the Unix epoch.",
            ),
        ]
        | None
    ) = None
    delete_messages: Annotated[bool, Meta(description="Whether to delete the identity's messages in this room.")] = (
        False
    )


class KickUserResult(Result):
    kicked: bool
    converged: Annotated[bool, Meta(description="Whether the ban or revocation already applies on all nodes.")]
    ban_id: str | None = None


class SetRole(Params):
    peer: Name
    role: Role


class SetRoleResult(Result):
    role: Role
    grants: dict[str, Any]
    version: int
