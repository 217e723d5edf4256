"""Handshake that authenticates each of the two TCP connections which form a link between two nodes.

The dialing side sends `MAGIC` and its Greeting, receives the Greeting and HandshakeProof of the other side, and sends its own
HandshakeProof. Greetings are signed (docs/internals/pairwise-links.md), proofs are encrypted. Both are maps, so that later
versions can add fields; a receiver must check `version` first.
"""

import asyncio
import secrets
import socket
from collections.abc import Awaitable, Callable, Container
from typing import Final

from msgspec import DecodeError, Struct
from msgspec.msgpack import decode, encode

from palaver.base.forks import parent_only
from palaver.cluster.links.port import NodeIncarnation
from palaver.core import CoreError, KeyManager, PairwiseLinks, node_id_of

MAGIC: Final = b"PLNK"
"""First bytes of a link's TCP connection, which distinguish it from gossip connections on the same port."""
QUERY_PREFIX: Final = b"palaver identity query v1\0"
"""First bytes of an identity query (identity_query.py), which takes the place of the first Greeting."""
VERSION: Final = 1
MAX_GREETING_BYTES: Final = 4096
LENGTH_BYTES: Final = 4
"""Size of the length prefix (little-endian) of handshake messages and all later packets, in bytes."""


class Greeting(Struct):
    """First message of each side of a link handshake, with the signed key exchange in `hello`."""

    hello: bytes
    version: int = VERSION
    """Newest protocol version of the sender. Both sides use the lower of their versions."""
    ticket: bytes | None = None
    """Admission ticket of the sender, or empty if its cluster needs none. None from a node before release 0.8, which still gets a
    link, so that its status can name the cause of its refusal."""


class HandshakeProof(Struct):
    """Second, encrypted message of each side of a link handshake, which proves the sender's identity and rules out replays."""

    life: int
    """Incarnation number of the sender's process."""
    number: int
    """Random initial sequence number for the packets that the sender of this proof will receive."""
    echo: int = 0
    """Copy of the random `number` in the other side's proof, which shows that this message is not a replay."""
    link: int = 0
    """Random id that both connections of a link share."""
    dialler_sends: bool = True
    knows_dormancy: bool = False


class HandshakeError(CoreError):
    """Error in a handshake: the other side is not the expected node or does not follow the protocol."""


class LinkConnection(Struct):
    """One of the two connections of a link. Messages flow in one direction only.

    If a process is killed while a socket has unread data, the kernel resets that connection and drops its unsent data. With one
    connection per direction, the sending socket never has unread data.
    """

    socket: socket.socket
    member: NodeIncarnation
    link: int
    is_outgoing: bool
    """Whether this process sends messages on the connection, rather than receives them."""
    number: int
    """Sequence number that the first encrypted packet on this connection must have, as agreed in the handshake."""
    knows_dormancy: bool = False
    """Whether both sides understand the messages of liveness.py."""
    greeting: Greeting | None = None
    """Greeting of the other side."""


class Handshaker:
    """Both sides of the handshake that authenticates a TCP connection for a link."""

    def __init__(
        self,
        keys: KeyManager,
        cluster: str,
        me: NodeIncarnation,
        refused: Container[NodeIncarnation] = (),
        *,
        answer_query: Callable[[bytes], bytes] = lambda query: b"",
        knows_dormancy: bool = False,
        own_ticket: Callable[[], bytes] = bytes,
        why_refused: Callable[[NodeIncarnation, Greeting], str | None] = lambda sender, greeting: None,
    ) -> None:
        """Create a handshaker. Handshakes with the processes in `refused` fail before either side has a link."""
        self.pairwise = PairwiseLinks(keys, cluster=cluster, epoch=me.life)
        self._cluster = cluster
        self._me = me
        self._refused = refused
        self._knows_dormancy = knows_dormancy
        self._own_ticket = own_ticket
        self._why_refused = why_refused
        self._answer_query = answer_query
        """Function that returns the answer to an identity query, or b"" for none."""

    async def connect(self, connection: socket.socket, node: str, link: int, *, is_outgoing: bool) -> LinkConnection:
        """Run the handshake on a connection that this process has opened to a node. Raises OSError and CoreError."""
        await _send(connection, MAGIC + self._greeting_frame())
        greeting = _decode(await _receive_frame(connection), Greeting)
        if self._sender_of(greeting) != node:
            raise HandshakeError("another node answers at its address")
        self.pairwise.establish(greeting.hello)
        theirs = await self._receive_proof(connection, node)
        ours = HandshakeProof(
            self._me.life, secrets.randbits(48), theirs.number, link, is_outgoing, self._knows_dormancy
        )
        await _send(connection, with_length(self.pairwise.seal(node, encode(ours))))
        number = theirs.number if is_outgoing else ours.number
        knows_dormancy = ours.knows_dormancy and theirs.knows_dormancy
        return LinkConnection(
            connection, NodeIncarnation(node, theirs.life), link, is_outgoing, number, knows_dormancy, greeting
        )

    async def accept(self, connection: socket.socket, admit: Callable[[str], Awaitable[None]]) -> LinkConnection:
        """Run the handshake with a node that has connected and sent `MAGIC`. Raises OSError and CoreError.

        `admit` must raise an exception for unwanted nodes. The call comes before the signature is checked and before keys of an
        earlier process of the node are replaced.
        """
        frame = await _receive_frame(connection)
        if frame.startswith(QUERY_PREFIX):
            if answer := self._answer_query(frame):
                await _send(connection, with_length(answer))
            raise HandshakeError("the connection has only carried an identity query")
        greeting = _decode(frame, Greeting)
        node = self._sender_of(greeting)
        await admit(node)
        self.pairwise.establish(greeting.hello)
        ours = HandshakeProof(self._me.life, secrets.randbits(48), knows_dormancy=self._knows_dormancy)
        proof = self.pairwise.seal(node, encode(ours))
        await _send(connection, self._greeting_frame() + with_length(proof))
        theirs = await self._receive_proof(connection, node)
        if theirs.echo != ours.number:
            raise HandshakeError("the introduction belongs to another connection")
        number = ours.number if theirs.dialler_sends else theirs.number
        member, knows_dormancy = NodeIncarnation(node, theirs.life), ours.knows_dormancy and theirs.knows_dormancy
        return LinkConnection(
            connection, member, theirs.link, not theirs.dialler_sends, number, knows_dormancy, greeting
        )

    def _greeting_frame(self) -> bytes:
        return with_length(encode(Greeting(self.pairwise.hello, ticket=self._own_ticket())))

    def _sender_of(self, greeting: Greeting) -> str:
        sender = sender_of_hello(greeting.hello, self._cluster)
        if sender in self._refused:
            raise HandshakeError("this process of the node is refused")
        if (reason := self._why_refused(sender, greeting)) is not None:
            raise HandshakeError(reason)
        return sender.node

    async def _receive_proof(self, connection: socket.socket, node: str) -> HandshakeProof:
        packet = self.pairwise.open(await _receive_frame(connection))
        if packet is None or packet.sender_id != node:
            raise HandshakeError("the introduction was replayed, or comes from another node")
        return _decode(packet.payload, HandshakeProof)


async def exchange_query(connection: socket.socket, query: bytes) -> bytes:
    """Send an identity query on a new connection, and return the unverified answer. Raises OSError and CoreError."""
    await _send(connection, MAGIC + with_length(query))
    return await _receive_frame(connection)


def sender_of_hello(hello: bytes, cluster: str) -> NodeIncarnation:
    """Return the claimed sender of a key exchange message, without verification. Raise CoreError for another cluster's."""
    public_key = PairwiseLinks.greeter(hello, cluster=cluster)
    return NodeIncarnation(node_id_of(public_key), int.from_bytes(hello[16:24], "little"))


def configure_socket(connection: socket.socket) -> None:
    """Configure a socket for non-blocking use in this process only, without Nagle's algorithm."""
    parent_only(connection).setblocking(False)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


def _decode[T](data: bytes, kind: type[T]) -> T:
    try:
        return decode(data, type=kind)
    except DecodeError as error:
        raise HandshakeError(f"the handshake message is malformed: {error}") from None


def with_length(data: bytes) -> bytes:
    return len(data).to_bytes(LENGTH_BYTES, "little") + data


async def _send(connection: socket.socket, data: bytes) -> None:
    await asyncio.get_running_loop().sock_sendall(connection, data)


async def _receive_frame(connection: socket.socket) -> bytes:
    """Read exactly one length-prefixed frame, and leave later bytes in the socket for the link."""
    length = int.from_bytes(await _receive_exactly(connection, LENGTH_BYTES), "little")
    if length > MAX_GREETING_BYTES:
        raise HandshakeError(f"a greeting of {length} bytes is too long")
    return await _receive_exactly(connection, length)


async def _receive_exactly(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        chunk = await asyncio.get_running_loop().sock_recv(connection, size - len(data))
        if not chunk:
            raise HandshakeError("the other node refuses the link, or does not support links")
        data += chunk
    return data
