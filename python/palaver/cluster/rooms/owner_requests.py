"""Requests to the node that owns a room, on behalf of an operator or a client. This module does not interpret their content."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Final

from palaver.cluster.links.port import NO_OWNER, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.ownership import Ownership

ANSWER_SECONDS: Final = 2.0
"""Timeout for the answer to a request, in seconds. Members answer within milliseconds unless they are unreachable or stalled."""
ATTEMPTS: Final = 3
"""Maximum number of attempts to send a request to a room's owner, which is retried if the room has moved to another node."""
MISDIRECTED: Final = 421
"""HTTP status of a member that does not own the room (RFC 9110 § 15.5.20)."""

RequestHandler = Callable[[bytes, Callable[[int, bytes], None]], None]
"""Function that answers another member's request. Gets the request, and a callback for the HTTP status and the body, which
must fit into one message of a link."""
ReplyCallback = Callable[[wire.ForwardedApiReply | None], None]
"""Callback for another member's reply to an admin request or client query. Gets None after a timeout."""
OwnerReplyCallback = Callable[[NodeIncarnation | None, wire.ForwardedApiReply | None], None]
"""Callback for a room's owner and its answer. The owner is None if it could not be found, and
NO_OWNER if the room does not exist."""


@dataclass(eq=False, repr=False)
class OwnerRequestForwarder:
    """Sender of admin requests and client queries to other members, and receiver of those from other members."""

    ownership: Ownership
    answer_admin: RequestHandler
    answer_client: Callable[[bytes], bytes]

    def __post_init__(self) -> None:
        self.links, self.turns = self.ownership.links, self.ownership.sessions.turns
        self._numbers = count(1)
        self._pending: dict[int, tuple[NodeIncarnation, ReplyCallback]] = {}
        """Requests that await a reply, by request number: the member that was asked, and the callback for the reply."""

    def send(
        self, member: NodeIncarnation, request: bytes, on_reply: ReplyCallback, room: str = "", by_client: bool = False
    ) -> None:
        """Send a request to one member, about one room that the member owns, or about all of its rooms if `room` is empty."""
        number = next(self._numbers)
        self._pending[number] = member, on_reply
        if self.links.send(member, wire.encode(wire.ForwardedApiRequest(number, room, request, by_client))):
            self.ownership.later(ANSWER_SECONDS, lambda: self._complete(number, None))
        else:
            self._complete(number, None)

    def send_to_owner(
        self,
        room: str,
        request: bytes,
        on_reply: OwnerReplyCallback,
        attempts: int = ATTEMPTS,
        by_client: bool = False,
        is_wanted: bool = False,
    ) -> None:
        """Send a request to the owner of a room. If this node is the owner, call `on_reply` with this node and no answer.

        If the room has no owner and `is_wanted` is set, an owner is elected first.
        """

        def on_owner(owner: NodeIncarnation | None) -> None:
            if owner == self.links.me and room in self.turns.operations:
                send_again = partial(self.send_to_owner, room, request, on_reply, attempts, by_client, is_wanted)
                self.turns.after_operation(room, send_again)
                if request:
                    self.turns.prioritize(room)
            elif owner in (None, NO_OWNER, self.links.me):
                on_reply(owner, None)
            else:
                self.send(owner, request, partial(handle_reply, owner), room, by_client)

        def handle_reply(owner: NodeIncarnation, reply: wire.ForwardedApiReply | None) -> None:
            if reply is None or reply.status != MISDIRECTED:
                on_reply(owner, reply)
            elif attempts == 1:
                on_reply(None, None)
            else:
                self.ownership.forget_owner(room, owner)
                self.send_to_owner(room, request, on_reply, attempts - 1, by_client, is_wanted)

        self.ownership.find(room, on_owner, is_wanted=is_wanted)

    def ask(self, room: str, question: bytes, on_reply: Callable[[bytes | None], None]) -> None:
        """Send a client's query to the owner of a room. `on_reply` receives the answer, or None after a timeout."""

        def handle_reply(owner: NodeIncarnation | None, reply: wire.ForwardedApiReply | None) -> None:
            if owner in (NO_OWNER, self.links.me):
                on_reply(self.answer_client(question))
            else:
                on_reply(None if reply is None else reply.body)

        self.send_to_owner(room, question, handle_reply, by_client=True)

    # --- messages from members ---

    def handle_request(self, member: NodeIncarnation, message: wire.ForwardedApiRequest) -> None:
        def reply(status: int, body: bytes) -> None:
            self.links.send(member, wire.encode(wire.ForwardedApiReply(message.number, status, body)))

        if message.body and message.room in self.turns.operations:  # an empty request only asks who the owner is
            self.turns.after_operation(message.room, partial(self.handle_request, member, message))
            self.turns.prioritize(message.room)
        elif message.room and not self.ownership.owns(message.room):
            reply(MISDIRECTED, b"")
        elif message.by_client:
            reply(200, self.answer_client(message.body))
        else:
            self.answer_admin(message.body, reply)

    def handle_reply(self, member: NodeIncarnation, message: wire.ForwardedApiReply) -> None:
        if member == self._pending.get(message.number, (None,))[0]:
            self._complete(message.number, message)

    def link_lost(self, member: NodeIncarnation) -> None:
        """Fail all requests to a member whose link has closed."""
        for number in [number for number, (receiver, _) in self._pending.items() if receiver == member]:
            self._complete(number, None)

    def _complete(self, number: int, reply: wire.ForwardedApiReply | None) -> None:
        _, on_reply = self._pending.pop(number, (None, None))
        if on_reply is not None:
            on_reply(reply)
