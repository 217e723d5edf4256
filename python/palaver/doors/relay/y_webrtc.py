"""y-webrtc's protocol: a socket subscribes to topics, and publishes to all subscribers of one, itself included."""

import asyncio
from collections.abc import Sequence
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct

from palaver.doors.relay.access import Caller
from palaver.doors.relay.socket import MESSAGE_REFUSED, RelayContext, RelaySocket, decode_message, json_frame
from palaver.gateway.refusal import quote_untrusted
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError

MAX_TOPICS: Final = 1000
"""Maximum number of topics of one socket."""
MAX_TOPIC_CHARACTERS: Final = 1024
"""Maximum length of a topic. Editors often use the URL of a document."""
RECEIVERS_PER_CHARGE: Final = 32
"""Number of subscribers for which a publication counts as one more message of its sender, and as its bytes once more."""
RETRY_SECONDS: Final = 5.0
"""Time for which a socket stays open after a refused subscription, in seconds. The library reconnects without any delay."""

_PING: Final = b'{"type":"ping"}'
_PONG: Final = json_frame({"type": "pong"})


class _Message(Struct, omit_defaults=True, gc=False):
    type: Literal["subscribe", "unsubscribe", "publish", "ping"]
    topics: Annotated[tuple[str, ...], Meta(max_length=MAX_TOPICS)] = ()
    topic: str = ""
    data: msgspec.Raw = msgspec.Raw(b"null")


_decoder: Final = msgspec.json.Decoder(_Message)


class YWebrtcSocket(RelaySocket):
    """Socket of a y-webrtc client."""

    __slots__ = ("_is_refused", "_topics")

    door = "y-webrtc"
    carries_media = False

    def __init__(self, context: RelayContext, transport: asyncio.Transport, caller: Caller) -> None:
        super().__init__(context, transport, caller)
        self._topics: set[str] = set()
        self._is_refused = False

    @property
    def names(self) -> Sequence[str]:
        return sorted(self._topics)

    @property
    def keepalive_seconds(self) -> float:
        """Three times the gateway's interval, because the library sends its own ping every 15 s."""
        return 3 * self._table.keepalive_seconds

    @staticmethod
    def error_frame(message: str) -> bytes:
        return json_frame({"type": "error", "message": message})

    def _end(self) -> None:
        self._unsubscribe([*self._topics])

    def _handle(self, message: bytes) -> None:
        parsed: _Message | None = None if message == _PING else decode_message(_decoder, message)
        if parsed is None or parsed.type == "ping":
            self.send_frame(_PONG)
        elif parsed.type == "publish":
            self._publish(parsed)
        else:
            self._charge_extra(len(parsed.topics) // 8, 0)
            (self._subscribe if parsed.type == "subscribe" else self._unsubscribe)(parsed.topics)

    def _publish(self, message: _Message) -> None:
        if not 0 < len(message.topic) <= MAX_TOPIC_CHARACTERS:
            if not message.topic:
                raise ProtocolError("invalid_params", "a message of the type publish needs a topic")
            return self._refuse_topic(message.topic)
        context, name, frame = self._context, self._prefix + message.topic, json_frame(message)
        self._charge_extra(context.relay.count_subscribers(name) // RECEIVERS_PER_CHARGE, len(frame))
        context.messages["y-webrtc"] += 1
        context.relay.send(name, frame)

    def _charge_extra(self, messages: int, size: int) -> None:
        for _ in range(messages):
            if (refusal := self.caller.budget.charge(size, self._table.clock())) is not None:
                raise self.caller.refuse_rate(refusal)

    def _subscribe(self, topics: Sequence[str]) -> None:
        added = {topic for topic in topics if len(topic) <= MAX_TOPIC_CHARACTERS and topic not in self._topics}
        if len(longest := max(topics, key=len, default="")) > MAX_TOPIC_CHARACTERS:
            self._refuse_topic(longest)
        try:
            self._context.access.check_names(self.caller, len(added))
            if len(self._topics) + len(added) > MAX_TOPICS:
                raise ProtocolError("limit", f"a socket can subscribe to at most {MAX_TOPICS} topics")
        except ProtocolError as error:
            return self._refuse_later(error)
        self._topics |= added
        self.caller.budget.names += len(added)
        for topic in added:
            self._context.relay.subscribe(self._prefix + topic, self)

    def _unsubscribe(self, topics: Sequence[str]) -> None:
        for topic in self._topics.intersection(topics):
            self._topics.remove(topic)
            self.caller.budget.names -= 1
            self._context.relay.unsubscribe(self._prefix + topic, self)

    def _refuse_topic(self, topic: str) -> None:
        """Refuse a topic that is too long. The socket stays open, because all documents of a page share it."""
        rule = f"a topic must have at most {MAX_TOPIC_CHARACTERS} characters: {quote_untrusted(topic)}"
        self._send_error(ProtocolError("invalid_params", rule), MESSAGE_REFUSED)

    def _refuse_later(self, error: ProtocolError) -> None:
        """Tell the client now, and close its socket after a while, so that the library subscribes again."""
        self._send_error(error, MESSAGE_REFUSED)
        if not self._is_refused:
            self._is_refused = True
            self._table.loop.call_later(RETRY_SECONDS, self.close, CloseCode.RATE_LIMITED, str(error))
