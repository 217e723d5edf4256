"""Handle of a node for the application that runs in the node's process."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

from typing import TYPE_CHECKING, NamedTuple, Unpack

from palaver.app.room_handle import RoomHandle
from palaver.auth.tokens import signing_key
from palaver.base.token_issuing import RoomScope, id_to_text
from palaver.errors import SettingsError
from palaver.server import AsyncAdmin, TokenOptions
from palaver.server.tokens import make_token
from palaver.settings.addresses import local_address

if TYPE_CHECKING:
    from datetime import timedelta
    from uuid import UUID

    from palaver.app.local_admin import LocalAdmin
    from palaver.gateway import ClientGateway
    from palaver.node import SignalingNode
    from palaver.settings import Settings
    from palaver.signaling import (
        AdmissionController,
        SessionManager,
        SignalingMessageHandler,
        SignalingRouter,
        StreamRouter,
    )


class _StoppedNode(NamedTuple):
    settings: Settings
    gateway_address: tuple[str, int]
    http_address: tuple[str, int]


class RunningNode:
    """Node in this process, as the application sees it. `embed` yields one, and every callback gets one.

    The parts of the node, such as `gateway`, can be used only on the node's event loop, and all other members on any.
    """

    def __init__(self, node: SignalingNode, admin: LocalAdmin) -> None:
        self._node: SignalingNode | _StoppedNode = node
        self._call = admin._call
        self.admin: AsyncAdmin = admin
        """Admin API of the whole cluster, without HTTP and without a token."""

    @property
    def url(self) -> str:
        """WebSocket URL for clients: gateway.url, or else the gateway's address for clients on this machine."""
        settings = self._node.settings
        return settings.gateway.url or settings.gateway_url_at(local_address(self._node.gateway_address))

    @property
    def http_url(self) -> str:
        """URL of the side port, which serves health checks and metrics, for clients on this machine."""
        scheme = "https" if self._node.settings.http.tls_certificate else "http"
        return f"{scheme}://{local_address(self._node.http_address)}"

    def make_token(
        self,
        identity: str | int | UUID,
        room: str | int | UUID | RoomScope,
        *,
        seconds: int | timedelta = 3600,
        **options: Unpack[TokenOptions],
    ) -> str:
        """Return a token like `palaver.server.make_token`, signed with the node's first secret, for the node's auth.audience.

        Raise ValueError for a mistake in the arguments, and SettingsError if auth.keys has no secret.
        """
        auth = self._node.settings.auth
        try:
            key_id, secret = signing_key(auth)
        except LookupError as error:
            raise SettingsError(f"the node cannot make tokens: {error}") from None
        if auth.audience:
            options.setdefault("aud", auth.audience)
        return make_token(key_id, secret, identity, room, seconds=seconds, **options)

    def room(self, name: str | int | UUID) -> RoomHandle:
        return RoomHandle(id_to_text(name), self._call)

    async def send_to(self, identity: str | int | UUID, topic: str, data: object) -> int:
        """Send a message to a person in all rooms of the cluster. Return the number of rooms that have confirmed it."""
        message = {"topic": topic, "data": data, "identities": [id_to_text(identity)]}
        return int(await self._call("sendTo", None, message))

    def _release_node(self) -> None:
        """Keep only the settings and addresses, because a program may hold this handle for long after the node's end."""
        self._node = _StoppedNode(self._node.settings, self._node.gateway_address, self._node.http_address)

    # --- parts of the node, whose stable members docs/building-on.md lists ---

    @property
    def gateway(self) -> ClientGateway:
        return self._running_node().gateway

    @property
    def message_handler(self) -> SignalingMessageHandler:
        return self._running_node().plane.messages

    @property
    def router(self) -> SignalingRouter:
        return self._running_node().plane.router

    @property
    def admission(self) -> AdmissionController:
        return self._running_node().plane.admission

    @property
    def sessions(self) -> SessionManager:
        return self._running_node().plane.sessions

    @property
    def streams(self) -> StreamRouter:
        return self._running_node().plane.streams

    def _running_node(self) -> SignalingNode:
        if isinstance(self._node, _StoppedNode):
            raise RuntimeError("the node has stopped")
        return self._node
