"""Search over NATS for a twin: another process with this node's key (`palaver.cluster.links.identity_query`)."""

import asyncio
import secrets
from contextlib import suppress
from typing import Final

from nats.aio.client import Client
from nats.aio.msg import Msg

from palaver.base.tasks import cancel_and_wait
from palaver.cluster.links.identity_query import ANSWER_SECONDS, IdentityAnswer, IdentityQueries, TwinReplacement
from palaver.cluster.links.nats.client import ConnectionEnd, stay_connected
from palaver.cluster.links.nats.discovery import NatsSubjects
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.settings.groups import ClusterSettings

SEARCH_SECONDS: Final = 2.0
"""Timeout for a search including its connection, in seconds."""
NO_RESPONDERS: Final = "503"
"""Status with which a NATS server replies at once if a subject has no subscriber."""


class NatsTwinSearch:
    def __init__(
        self, settings: ClusterSettings, keeper: NodeCredentialManager, name: str, replacement: TwinReplacement
    ) -> None:
        self._settings = settings
        self._name = name
        self._node = keeper.keys.node_id
        self._replacement = replacement
        self._queries = IdentityQueries(keeper, on_drain_request=replacement.request_drain)
        self._subject = f"{NatsSubjects(keeper.cluster).prefix}.{self._node}.identity"
        self.has_twin: bool | None = None
        """Result of the latest search that has reached NATS; None before the first one."""

    async def connect_and_search(self) -> None:
        """Update `has_twin` over a connection of its own, unless NATS cannot be reached."""
        ended = asyncio.Event()

        async def use(client: Client, _: ConnectionEnd) -> None:
            await self.search(client)
            ended.set()
            await asyncio.Event().wait()  # a return would start a close, which the cancellation would interrupt

        connecting = stay_connected(self._settings, f"palaver {self._name}", use, lambda server, reason: ended.set())
        task = asyncio.create_task(connecting, name="twin search")
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(SEARCH_SECONDS):
                    await ended.wait()
        finally:
            await cancel_and_wait(task)

    async def search(self, client: Client) -> None:
        """Update `has_twin`, and ask a twin to drain if this process replaces it. Must not be called after `answer_queries`."""
        twin = await self._ask_twin(client)
        if twin is not None and self._replacement.replaces_twin:
            await self._ask_twin(client, twin.drain_token)
        self.has_twin = twin is not None

    async def _ask_twin(self, client: Client, drain_token: bytes = b"") -> IdentityAnswer | None:
        query, nonce = self._queries.new_query(drain_token)
        found: asyncio.Future[IdentityAnswer | None] = asyncio.Future()

        async def receive(message: Msg) -> None:
            answer = self._queries.read_answer(message.data, nonce)
            is_twin = answer is not None and answer.sender.node == self._node
            if not found.done() and (is_twin or (message.headers or {}).get("Status") == NO_RESPONDERS):
                found.set_result(answer if is_twin else None)

        inbox = f"{self._subject}.{secrets.token_hex(8)}"  # a node may be restricted to the subjects of its cluster
        subscription = await client.subscribe(inbox, cb=receive)
        await client.publish(self._subject, query, reply=inbox)
        await asyncio.wait({found}, timeout=ANSWER_SECONDS)
        await subscription.unsubscribe()
        return found.result() if found.done() else None

    async def answer_queries(self, client: Client) -> None:
        """Answer the searches of twins for as long as the connection lasts."""

        async def receive(message: Msg) -> None:
            prefix, _, inbox = message.reply.rpartition(".")
            if prefix == self._subject and inbox.isalnum() and (answer := self._queries.answer(message.data)):
                await client.publish(message.reply, answer)

        await client.subscribe(self._subject, cb=receive)
