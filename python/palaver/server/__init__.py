"""Functions for application servers: create and read tokens, use the admin API, and verify webhooks. Needs only Python.

    from palaver.server import Admin, make_token, read_webhook

    token = make_token("prod", SECRET, "alice", room="demo")
    Admin("http://127.0.0.1:7881", ADMIN_TOKEN).kick("demo", identity="mallory")
    event = read_webhook(body, request.headers.get("Authorization"), {"prod": SECRET})

Secrets are those of `[auth.keys]` by key id; a final line break is ignored. In asyncio, use AsyncAdmin instead of Admin.
"""

from typing import TYPE_CHECKING

from palaver.base.lazy_imports import lazy_getattr
from palaver.base.token_issuing import ANY_ROOM, TokenOptions
from palaver.errors import PalaverError
from palaver.server.errors import AdminError, AdminUnreachable, BadSignature, PartialListWarning, TokenWarning
from palaver.server.tokens import LEEWAY_SECONDS, make_token, read_question, read_token, read_webhook, sign_webhook

if TYPE_CHECKING:
    from palaver.server.admin import Admin
    from palaver.server.async_admin import AsyncAdmin
    from palaver.server.transport import reach, side_port
    from palaver.server.types import (
        JoinAuthorizationRequest,
        JoinAuthorizationResponse,
        ParticipantView,
        RoomView,
        TokenClaims,
        WebhookEvent,
    )
else:
    __getattr__ = lazy_getattr(
        {
            "palaver.server.admin": ["Admin"],
            "palaver.server.async_admin": ["AsyncAdmin"],
            "palaver.server.transport": ["reach", "side_port"],
            "palaver.server.types": [
                "JoinAuthorizationRequest",
                "JoinAuthorizationResponse",
                "ParticipantView",
                "RoomView",
                "TokenClaims",
                "WebhookEvent",
            ],
        }
    )

__all__ = [
    "ANY_ROOM",
    "LEEWAY_SECONDS",
    "Admin",
    "AdminError",
    "AdminUnreachable",
    "AsyncAdmin",
    "BadSignature",
    "JoinAuthorizationRequest",
    "JoinAuthorizationResponse",
    "PalaverError",
    "PartialListWarning",
    "ParticipantView",
    "RoomView",
    "TokenClaims",
    "TokenOptions",
    "TokenWarning",
    "WebhookEvent",
    "make_token",
    "reach",
    "read_question",
    "read_token",
    "read_webhook",
    "side_port",
    "sign_webhook",
]
