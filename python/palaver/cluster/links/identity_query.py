"""Query by which a process finds a twin (another process with its key), or learns which node runs at an address.

Members prefer the later of two processes with one key, so a starting node must ask without announcing itself. A plain query
changes nothing at its receiver. Over TCP, a query takes the place of a link's Greeting.

| message | from | to | purpose |
|---|---|---|---|
| query | any process | a gossip port, or the NATS subject of the sender's node id | shows the sender's key and ticket |
| drain request | a process with cluster.start_before_stop | its twin | a query that makes the twin drain and leave |
| ticket check | a member | a node that gossip cannot vouch for | a query that is also answered if its ticket has lapsed |
| answer | a twin, or a node that admits the sender | the sender | shows key and ticket, and where the sender's key runs |
| refusal | a node that does not admit the sender | the sender, over TCP | has the reason; unsigned, like gossip's notice |
"""

import asyncio
import re
import secrets
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import DecodeError, Struct
from msgspec.msgpack import decode, encode

from palaver.base.storage.private_file import is_stored
from palaver.cluster.links.admission import EXPIRED, Greeting, MemberAdmission
from palaver.cluster.links.handshake import QUERY_PREFIX, configure_socket, exchange_query
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.links.tickets import TicketGate
from palaver.cluster.membership.bootstrap import Address
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.core import CoreError, PairwiseLinks
from palaver.settings.groups import ClusterSettings

ANSWER_PREFIX: Final = b"palaver identity answer v1\0"
REFUSAL_PREFIX: Final = b"palaver identity refusal v1\0"
SIGNATURE_BYTES: Final = 64
CONNECT_SECONDS: Final = 0.5
"""Timeout for a TCP connection, in seconds. An earlier address that drops packets delays a node's start by this time."""
ANSWER_SECONDS: Final = 1.0
"""Timeout for an answer, in seconds."""
REPLACED: Final = "this process has drained for a new one with the same key"
"""Cause of the displacement of a process that has obeyed a drain request."""


class _Message(Struct, frozen=True):
    greeting: Greeting
    nonce: bytes
    """Random bytes of a query, which the answer repeats to rule out a replay."""
    known_address: str = ""
    is_running: bool = False
    drain_token: bytes = b""
    """Random id of the process that sends an answer, or that a query asks to drain. No later process obeys a replayed request."""
    checked_at: float | None = None
    """Sender's Unix time in a ticket check and its answer, in seconds."""


class IdentityAnswer(Struct, frozen=True):
    """Verified answer of a twin or of an admitted node."""

    sender: NodeIncarnation
    known_address: str
    """Address as `host:port` that the sender knows for the asking node, or empty."""
    is_running: bool
    """Whether the sender gets signs of life from a process with the asking node's key."""
    drain_token: bytes
    """Argument of `new_query` that makes a twin drain. Empty if the sender takes no drain requests."""


class TwinReplacement:
    """State of a process in a deployment that starts a node's new process before it stops the old one.

    Only a process that has never run in a cluster may ask its twin to drain. A copied disk has old votes, and a process that has
    given way must not take its place back, so two processes never fight over a key.
    """

    def __init__(self, settings: ClusterSettings, directory: Path | None) -> None:
        self.has_empty_state = directory is None or not is_stored(directory / "view")
        """Whether no process had been a member with this state directory when this process started."""
        self.replaces_twin = settings.start_before_stop and self.has_empty_state
        self.has_asked_twin = False
        """Whether this process has sent a drain request over gossip."""
        self.lacks_other_seed = False
        """Whether this process withholds its drain request, because it could join only through its twin."""
        self.is_drain_requested = False
        """Whether a twin has asked this process to drain and leave."""

    def request_drain(self) -> None:
        self.is_drain_requested = True


class IdentityQueries:
    """Both sides of the query. A process that only asks needs no `life`, which is its incarnation."""

    def __init__(
        self,
        keeper: NodeCredentialManager,
        life: int = 1,
        on_drain_request: Callable[[], None] | None = None,
        tickets: TicketGate | None = None,
    ) -> None:
        self._keeper = keeper
        self._on_drain_request = on_drain_request
        self._drain_token = b"" if on_drain_request is None else secrets.token_bytes(16)
        self._tickets = tickets or TicketGate(MemberAdmission(keeper, life))
        self._admission = self._tickets.admission

    def new_query(self, drain_token: bytes = b"") -> tuple[bytes, bytes]:
        """Return a query, and the nonce for `read_answer`. With a twin's `drain_token`, the query is a drain request."""
        nonce = secrets.token_bytes(16)
        return self._sign(QUERY_PREFIX, _Message(self._admission.greeting, nonce, drain_token=drain_token)), nonce

    def answer(self, query: bytes, locate: Callable[[str], tuple[str, bool]] = lambda node: ("", False)) -> bytes:
        """Return the answer to a query, or b"" for an invalid one. `locate` returns a node's address and whether it runs."""
        if (message := self._verify(QUERY_PREFIX, query)) is None:
            return b""
        if message.checked_at is not None and self._observe(message):
            return self._sign(ANSWER_PREFIX, _Message(self._admission.greeting, message.nonce, checked_at=time.time()))
        if not self._is_admitted(message):
            return b""
        node = self._admission.sender_of(message.greeting).node
        is_twin = node == self._keeper.keys.node_id
        if is_twin and self._on_drain_request is not None and message.drain_token == self._drain_token:
            self._on_drain_request()
        address, is_running = locate(node)
        answer = _Message(self._admission.greeting, message.nonce, address, is_running, self._drain_token)
        return self._sign(ANSWER_PREFIX, answer)

    def refuse(self, query: bytes) -> bytes:
        """Return the refusal of a query whose sender has this cluster's name but is not admitted, or else b""."""
        with suppress(CoreError, DecodeError, UnicodeDecodeError, RecursionError):
            greeting = decode(query[len(QUERY_PREFIX) : -SIGNATURE_BYTES], type=_Message).greeting
            self._admission.sender_of(greeting)
            if reason := self._admission.refusal_reason(greeting):
                return REFUSAL_PREFIX + reason.encode()
        return b""

    def read_answer(self, data: bytes, nonce: bytes) -> IdentityAnswer | None:
        """Return the content of an answer, or None if it is invalid or belongs to another query."""
        message = self._verify(ANSWER_PREFIX, data)
        if message is None or message.nonce != nonce or not self._is_admitted(message):
            return None
        sender = self._admission.sender_of(message.greeting)
        return IdentityAnswer(sender, message.known_address, message.is_running, message.drain_token)

    async def ask(self, address: Address, drain_token: bytes = b"") -> IdentityAnswer | None:
        """Query a gossip port. Return None without a valid answer in time."""
        return (await self.ask_with_refusal(address, drain_token))[0]

    async def ask_with_refusal(self, address: Address, drain_token: bytes = b"") -> tuple[IdentityAnswer | None, str]:
        """Return the result of `ask`, and the reason of a refusal or "". The reason is unverified, but short and printable."""
        query, nonce = self.new_query(drain_token)
        data = await _exchange(address, query)
        refusal = re.fullmatch(REFUSAL_PREFIX + rb"([ -~]{1,100})", data)
        if (answer := self.read_answer(data, nonce)) is not None or refusal:
            return answer, refusal[1].decode() if refusal else ""
        message = self._verify(ANSWER_PREFIX, data)
        has_expired = message is not None and self._admission.ticket_problem(message.greeting) == EXPIRED
        return None, "the seed's own ticket has expired" if has_expired else ""

    async def exchange_tickets(self, address: Address) -> str | None:
        """Send a ticket check, which the TicketGate of each side records. Return the id of the node that has answered."""
        check = _Message(self._admission.greeting, secrets.token_bytes(16), checked_at=time.time())
        answer = self._verify(ANSWER_PREFIX, await _exchange(address, self._sign(QUERY_PREFIX, check)))
        if answer is None or answer.nonce != check.nonce:
            return None
        self._observe(answer)
        return self._admission.sender_of(answer.greeting).node

    def _observe(self, message: _Message) -> bool:
        offset = 0.0 if message.checked_at is None else message.checked_at - time.time()
        return not self._is_from_twin(message) and self._tickets.observe(message.greeting, offset)

    def _is_from_twin(self, message: _Message) -> bool:
        return self._admission.sender_of(message.greeting).node == self._keeper.keys.node_id

    def _is_admitted(self, message: _Message) -> bool:
        """Return whether the sender is an admitted node or a twin, whose ticket may be outdated."""
        return self._is_from_twin(message) or self._admission.refusal_reason(message.greeting) is None

    def _sign(self, prefix: bytes, message: _Message) -> bytes:
        data = prefix + encode(message)
        return data + self._keeper.keys.sign(data)

    def _verify(self, prefix: bytes, data: bytes) -> _Message | None:
        """Return a message of this cluster that its sender has signed, or None."""
        signed, signature, keys = data[:-SIGNATURE_BYTES], data[-SIGNATURE_BYTES:], self._keeper.keys
        if not signed.startswith(prefix):
            return None
        try:
            message = decode(signed.removeprefix(prefix), type=_Message)
            key = PairwiseLinks.greeter(message.greeting.hello, cluster=self._keeper.cluster)
        except CoreError, DecodeError, UnicodeDecodeError, RecursionError:
            return None
        return message if keys.verify_signature(signed, signature, key) else None


async def _exchange(address: Address, query: bytes) -> bytes:
    """Return the unverified answer of a gossip port, or b"" if none arrives in time."""
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with suppress(OSError, CoreError), socket.socket(family) as connection:  # TimeoutError is an OSError
        configure_socket(connection)
        async with asyncio.timeout(CONNECT_SECONDS):
            await asyncio.get_running_loop().sock_connect(connection, address)
        async with asyncio.timeout(ANSWER_SECONDS):
            return await exchange_query(connection, query)
    return b""
