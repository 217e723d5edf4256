"""Params and results of AuthHandler: authentication and token life cycle."""

from typing import Annotated, Any, Literal

from msgspec import UNSET, Meta, UnsetType

from palaver.protocol.types import IceServer, Params, Result, Role, Text, Token, WideName


class ClientInfo(Params):
    sdk: Text = ""
    version: Text = ""
    os: Text = ""


class Auth(Params):
    token: Token | None = None
    client: ClientInfo | None = None


class AuthResult(Result, omit_defaults=False):
    session: str
    identity: str
    name: str
    grants: dict[str, Any]
    expires_at: int
    server: dict[str, str]
    ping_ms: int
    grace_ms: int
    limits: dict[str, int]
    role: Role | UnsetType = UNSET
    """Role that the token or invitation names."""


class ValidateToken(Params):
    token: Token | None = None
    room: WideName | None = None
    action: Literal["join", "publish", "subscribe", "publishData", "list", "admin", "diag", "chaos", "enter"] = "join"


class ValidateTokenResult(Result, omit_defaults=False):
    valid: bool
    claims: dict[str, Any] | None
    would_allow: bool
    why: Annotated[str | None, Meta(description="Reason why the action is not allowed; null if it is.")]
    reason: Annotated[str, Meta(description="For a refused `enter`: the reason of the join's error.")] | UnsetType = (
        UNSET
    )
    message: Annotated[str, Meta(description="For a refused `enter`: the message of that error.")] | UnsetType = UNSET


class RefreshToken(Params):
    token: Token | None = None


class RefreshTokenResult(Result):
    expires_at: int
    ice_servers: list[IceServer]
    token: str | None = None
    grants: Annotated[dict[str, Any] | None, Meta(description="Current permissions in the room, as in `youRole`.")] = (
        None
    )
