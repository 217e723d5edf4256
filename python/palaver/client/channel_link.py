"""Pair of data channels that carries one named channel to and from one peer.

Each side sends on a data channel of its own, whose protocol names its stream. The two data channels meet when both are open on
the current connection, and only then do they carry pieces.

| event | effect |
|---|---|
| the data channels meet | the link opens, or continues after a replaced connection |
| a data channel that has met the other is closed or refused | both close, and so does the link |
| both have closed | a new stream starts; an earlier start could make the sides close each other's streams for ever |
| another stream of the peer arrives | as above; the new stream closes, too, if it may have met the own one |
| another stream arrives on a new connection, and the peer has a new id | the link closes, and the own stream begins again |
| a stream that has ended arrives again | its data channel closes |
"""

import asyncio
import re
import secrets
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Final

from aiortc import RTCDataChannel

from palaver.client.channel import Channel, ChannelMessage, Outcome
from palaver.client.channel_stream import (
    ACKNOWLEDGEMENT,
    LOSSY,
    REFUSAL,
    WINDOW_BYTES,
    WINDOW_EXCEEDED,
    WINDOW_PIECES,
    StreamReceiver,
    StreamSender,
)
from palaver.client.errors import ChannelError
from palaver.client.peer_call import PeerCall
from palaver.client.room import Room

PROTOCOL: Final = re.compile(r"palaver/1 [0-9a-f]{16}")
"""Protocol of a channel's data channels, with the id of the stream."""
BUFFER_BYTES: Final = 64 << 10
"""Amount of queued frames at which a data channel gets no more, in bytes. aiortc has one queue for all data channels, so a
whole window would delay acknowledgements and other channels."""
ACKNOWLEDGE_SECONDS: Final = 0.01
"""Time for which an acknowledgement waits for further pieces, in seconds."""
REPLACEMENT_SECONDS: Final = 30.0
"""Time for which an open link waits for the data channels of a new connection, in seconds."""
REOPEN_SECONDS: Final = (0.25, 15.0)
"""First and longest pause before the next data channel to a peer that keeps closing them, in seconds."""
HANG_UP: Final = "closed"
"""Text of the refusal with which a call ends. To a page, the end of a connection alone could be its replacement."""
MAX_REASON_BYTES: Final = 500
"""Length to which the reason of a peer's refusal is cut, in bytes."""


class ChannelLink:
    """Both directions of one name in one call. Exists as soon as either side has asked for the name.

    The owner sets `channel` while the program has one, and calls `update` after each change of it, the connection or the grants.
    """

    def __init__(self, room: Room, call: PeerCall, name: str) -> None:
        self.channel: Channel | None = None
        self.peer = call.peer
        """Id under which the link has opened, and by which the program knows the peer."""
        self._confirmed_peer = call.peer
        """Latest id of the peer under which the streams are known to continue."""
        self._room, self._call, self._name = room, call, name
        self._pc = call.pc
        self._own: RTCDataChannel | None = None
        self._remote: RTCDataChannel | None = None
        self._have_met = False
        self._closing: list[RTCDataChannel] = []
        self._own_protocol, self._remote_protocol = _new_protocol(), ""
        self._sender: StreamSender | None = None
        self._receiver: StreamReceiver | None = None
        """Streams of both directions, while the link is open."""
        self._sends = OrderedDict[int, Outcome]()
        """Outcomes of the messages that are still queued, by number."""
        self._flushes: dict[Outcome, int] = {}
        """Number of messages that each `flush` waits for."""
        self._early: list[bytes] = []
        """Frames that have arrived before the data channels have met."""
        self._early_bytes = 0
        self._reopen_seconds = 0.0
        self._timers: dict[str, asyncio.TimerHandle] = {}

    @property
    def current_peer(self) -> str:
        return self._call.peer

    @property
    def identity(self) -> str:
        return self._call.identity

    @property
    def is_unused(self) -> bool:
        return self.channel is None and self._remote is None

    @property
    def has_unsent(self) -> bool:
        return self._sender is not None and self._sender.first_unacknowledged < self._sender.message_count

    # --- opening and closing ---

    def update(self) -> None:
        """Follow the grants and the call's connection, open the own data channel, and let it meet the peer's."""
        self._follow_connection()
        if obstacle := self._room.channel_obstacle(self._call.peer):
            return self.close(ChannelError("forbidden", obstacle), tells_peer=True)
        if (channel := self.channel) is None or not self._call.carries_data:
            return
        self._closing = [closing for closing in self._closing if closing.readyState != "closed"]
        if not (self._own or self._closing or channel.is_closing or "reopen" in self._timers):
            self._open_own(channel)
        if self._remote and all(end and end.readyState == "open" for end in (self._own, self._remote)):
            self._meet(channel, self._remote)

    def accept(self, remote: RTCDataChannel) -> None:
        """Take a data channel of the peer."""
        self._follow_connection()
        remote.on("close", partial(self._on_close, remote))
        is_spoiled = False
        if self._have_met or (self._sender and remote.protocol != self._remote_protocol):
            cause = ChannelError("restarted", "the peer has opened the channel anew")
            if self._have_met or self._confirmed_peer == self._call.peer:
                is_spoiled = self._own is not None and self._own.readyState in ("connecting", "open")
                self.close(cause)
            else:
                self._end_streams(cause)
        if is_spoiled or (self._sender is None and remote.protocol == self._remote_protocol):
            self._closing += [remote] if is_spoiled else []
            return remote.close()
        self._drop_remote()
        self._remote = remote
        remote.on("message", partial(self._on_frame, remote))
        self.update()

    def close(self, cause: ChannelError, *, tells_peer: bool = False) -> None:
        """End both streams. A data channel of the peer that has not met the own one stays, unless it is refused."""
        self._send_acknowledgement()
        own, self._own, self._own_protocol = self._own, None, _new_protocol()
        if self._remote is not None and self._remote.protocol == self._remote_protocol:
            self._closing.append(self._remote)
            self._drop_remote(str(cause) if tells_peer else "")
        self._have_met = False
        if own is not None:
            self._closing.append(own)
            own.close()
        self._end_streams(cause)

    async def wait_closed(self) -> None:
        """Wait until the peer has confirmed the end of the closed data channels, and thus has got the last acknowledgement."""
        for closing in [*self._closing]:
            if closing.readyState != "closed":
                closing.once("close", (is_closed := asyncio.Event()).set)
                await is_closed.wait()

    def hang_up(self, cause: ChannelError) -> None:
        """End the link with its call."""
        self._send_acknowledgement()
        self._drop_remote(HANG_UP)
        self.close(cause)
        self.channel = None
        for timer in self._timers.values():
            timer.cancel()

    def confirm_peer(self) -> None:
        """Note that the streams continue under the peer's current id. The session with that id must have negotiated."""
        if self._have_met:
            self._confirmed_peer = self._call.peer

    def _follow_connection(self) -> None:
        if self._pc is not self._call.pc:
            self._pc, self._own, self._have_met, self._closing = self._call.pc, None, False, []
            self._drop_remote()
            if self._sender is not None:
                cause = ChannelError("unreachable", f"there has been no connection for {REPLACEMENT_SECONDS:g} s")
                self._start_timer("replacement", REPLACEMENT_SECONDS, partial(self.close, cause))

    def _open_own(self, channel: Channel) -> None:
        retransmits = None if channel.reliable else 0
        self._own = own = self._pc.createDataChannel(
            self._name, protocol=self._own_protocol, ordered=channel.reliable, maxRetransmits=retransmits
        )
        own.bufferedAmountLowThreshold = BUFFER_BYTES // 2
        own.on("open", self.update)
        own.on("bufferedamountlow", self._transmit)
        own.on("message", partial(self._on_reply, own))
        own.on("close", partial(self._on_close, own))

    def _meet(self, channel: Channel, remote: RTCDataChannel) -> None:
        if self._have_met:
            return
        self._have_met, self._reopen_seconds, self._remote_protocol = True, 0.0, remote.protocol
        self._stop_timer("replacement")
        self.confirm_peer()
        early, self._early = self._early, []
        if self._sender is None:
            self._sender = StreamSender(is_reliable=channel.reliable)
            self._receiver, self.peer = StreamReceiver(channel.max_message_bytes), self._call.peer
            channel.add_link(self)
        else:
            self._sender.rewind()
        for frame in early:
            self._on_frame(remote, frame)
        self._transmit()

    def _end_streams(self, cause: ChannelError) -> None:
        sender, has_unsent = self._sender, self.has_unsent
        if sender is None or self.channel is None:
            return
        self._sender = self._receiver = loss = None
        self._stop_timer("replacement")
        if has_unsent and sender.is_reliable:
            count = f"{sender.unsent_bytes} bytes on the channel {self._name}"
            loss = ChannelError(cause.reason, f"{self.peer} has not acknowledged {count}: {cause}")
        for outcome in (*self._sends.values(), *self._flushes):
            _settle(outcome, loss)
        self._sends.clear()
        self._flushes.clear()
        self.channel.remove_link(self, loss)
        self.channel.emit_close(self, cause, sender.unsent_bytes)

    def _drop_remote(self, refusal: str = "") -> None:
        if refusal:
            self._reply(bytes([REFUSAL]) + refusal.encode())
        remote, self._remote, self._early, self._early_bytes = self._remote, None, [], 0
        if remote is not None:
            remote.close()

    def _on_close(self, closed: RTCDataChannel) -> None:
        # The end of a connection is left to the call, which replaces the connection or ends.
        if closed.transport is not self._call.pc.sctp or closed.transport.state != "connected":
            return
        if closed is self._own or (closed is self._remote and self._have_met):
            self._close_for_peer(ChannelError("closed", "the peer has closed the channel"))
        elif closed is self._remote:
            self._drop_remote()
        asyncio.get_running_loop().call_soon(self.update)

    def _close_for_peer(self, cause: ChannelError) -> None:
        if not self._have_met:
            first, longest = REOPEN_SECONDS
            self._reopen_seconds = min(max(first, 2 * self._reopen_seconds), longest)
            self._start_timer("reopen", self._reopen_seconds, self.update)
        self.close(cause)

    def _start_timer(self, name: str, seconds: float, action: Callable[[], None]) -> None:
        """Run an action later, unless a timer of this name is running."""

        def fire() -> None:
            del self._timers[name]
            action()

        if name not in self._timers:
            self._timers[name] = asyncio.get_running_loop().call_later(seconds, fire)

    def _stop_timer(self, name: str) -> None:
        if (timer := self._timers.pop(name, None)) is not None:
            timer.cancel()

    # --- sending ---

    def send(self, payload: bytes, *, is_text: bool) -> Outcome:
        """Queue a message. The outcome is set when it has left the queue, and cancelling the outcome withdraws it."""
        sender, outcome = self._sender, Outcome()
        assert sender is not None, "only open links get messages"
        number = sender.put(payload, is_text=is_text)
        self._sends[number] = outcome
        self._transmit()
        if not outcome.done():
            outcome.add_done_callback(partial(self._withdraw, sender, number))
        return outcome

    def flush(self) -> Outcome:
        """Return an outcome that is set when the peer has acknowledged all messages so far."""
        sender, outcome = self._sender, Outcome()
        assert sender is not None, "only open links are flushed"
        self._flushes[outcome] = sender.message_count
        outcome.add_done_callback(lambda outcome: self._flushes.pop(outcome, None))
        self._transmit()
        return outcome

    def _withdraw(self, sender: StreamSender, number: int, outcome: Outcome) -> None:
        if outcome.cancelled() and sender is self._sender:
            self._sends.pop(number, None)
            sender.withdraw(number)
            self._transmit()

    def _transmit(self) -> None:
        """Pass frames to the data channel while it has room, and wake those who wait for progress."""
        if (sender := self._sender) is None:
            return
        if self._have_met and (own := self._own) is not None and own.readyState == "open":
            while own.bufferedAmount < BUFFER_BYTES and (frame := sender.next_frame()):
                own.send(frame)
        elif not sender.is_reliable:  # a late message is worth less than a lost one
            while sender.next_frame():
                pass
        while self._sends and next(iter(self._sends)) < sender.first_queued:
            _settle(self._sends.popitem(last=False)[1], None)
        for outcome, count in self._flushes.items():
            if count > sender.first_unacknowledged:
                break
            _settle(outcome, None)

    def _on_reply(self, own: RTCDataChannel, frame: str | bytes) -> None:
        if own is not self._own or isinstance(frame, str) or not frame:
            return
        if frame[0] == ACKNOWLEDGEMENT and self._sender is not None:
            self._sender.acknowledge(frame, asyncio.get_running_loop().time())
            self._transmit()
        elif frame[0] == REFUSAL:
            text = frame[1 : 1 + MAX_REASON_BYTES].decode(errors="replace")
            if text == HANG_UP:
                self._close_for_peer(ChannelError("closed", "the peer has ended the call"))
            else:
                self._close_for_peer(ChannelError("refused", f"the peer has refused the data: {text}"))

    # --- receiving ---

    def acknowledge(self, *, is_due: bool = False) -> None:
        """Acknowledge the received pieces now or soon, unless the program is behind with reading."""
        if (
            (receiver := self._receiver)
            and receiver.owes_acknowledgement
            and self.channel
            and not self.channel.is_behind
        ):
            if is_due or receiver.is_acknowledgement_urgent:
                self._send_acknowledgement()
            else:
                self._start_timer("acknowledgement", ACKNOWLEDGE_SECONDS, partial(self.acknowledge, is_due=True))

    def _send_acknowledgement(self) -> None:
        if self._have_met and self._receiver is not None and self._receiver.owes_acknowledgement:
            self._reply(self._receiver.take_acknowledgement())

    def _reply(self, frame: bytes) -> None:
        if self._remote is not None and self._remote.readyState == "open":
            self._remote.send(frame)

    def _on_frame(self, remote: RTCDataChannel, frame: str | bytes) -> None:
        if remote is not self._remote or isinstance(frame, str) or not frame:
            return
        if not self._have_met or self._receiver is None or self.channel is None:
            return self._keep_early(frame)
        if self._room.channel_obstacle(self._call.peer):  # the own requests change grants without an event
            return self.update()
        try:
            data = self._receiver.receive(frame)
        except ChannelError as refusal:
            return self.close(refusal, tells_peer=True)
        # No window holds unreliable messages back.
        if data is not None and (frame[0] < ACKNOWLEDGEMENT or not self.channel.is_behind):
            self.channel.deliver(ChannelMessage(self.peer, self.identity, data))
        self.acknowledge()

    def _keep_early(self, frame: bytes) -> None:
        size = self._early_bytes + max(0, len(frame) - LOSSY.size)
        if obstacle := self._room.channel_obstacle(self._call.peer):
            self._drop_remote(obstacle)
        elif size <= WINDOW_BYTES and len(self._early) < WINDOW_PIECES:
            self._early.append(frame)
            self._early_bytes = size
        elif frame[0] < ACKNOWLEDGEMENT:
            self._drop_remote(WINDOW_EXCEEDED)


def _new_protocol() -> str:
    return f"palaver/1 {secrets.token_hex(8)}"


def _settle(outcome: Outcome, error: ChannelError | None) -> None:
    if not outcome.done():
        outcome.set_result(error)
