"""Command `palaver schema`: prints the client protocol as an OpenRPC document or as TypeScript types."""

from typing import Annotated

import typer

from palaver.base.version import VERSION
from palaver.cli.output import print_json, print_text


def schema(
    markdown: Annotated[
        bool, typer.Option("--markdown", help="Print the reference of docs/protocol.md instead.")
    ] = False,
    typescript: Annotated[bool, typer.Option("--typescript", help="Print types for TypeScript instead.")] = False,
) -> None:
    """Print the client protocol as an OpenRPC document (JSON).

    \b
    Example: palaver schema > palaver.openrpc.json
    """
    from palaver.protocol.schema import openrpc, tables

    if markdown:
        print_text(tables())
    elif typescript:
        print_text(types())
    else:
        print_json(openrpc(VERSION))


def types() -> str:
    """Return TypeScript types of the client protocol, and of the messages to and from application servers."""
    from palaver.admin.relay_clients import RelayClientView
    from palaver.admin.schemas import BanBody, BanResult, CloseRoomResult, ParticipantView, RoomView
    from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse
    from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
    from palaver.protocol.typescript import declarations
    from palaver.protocol.webhooks import WebhookEvent

    return declarations(
        BanBody,
        BanResult,
        ChangeRoomSettings,
        JoinAuthorizationRequest,
        JoinAuthorizationResponse,
        ParticipantView,
        PrepareRoom,
        CloseRoomResult,
        RelayClientView,
        RoomView,
        WebhookEvent,
    )
