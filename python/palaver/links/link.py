"""Link between two processes over a pair of TCP sockets."""

from __future__ import annotations

import asyncio
import socket
import struct
import time
from functools import partial
from typing import Final, Protocol

from palaver.core import CoreError, PairwiseLinks
from palaver.links.handshake import LinkConnection
from palaver.links.port import MAX_MESSAGE_BYTES, SILENCE_SECONDS, LinkTrafficStats, is_timed_out
from palaver.native import EncryptedLinkPipe

RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)
"""Value of SO_LINGER (socket(7)) that makes `close` reset the connection."""


class TcpLinkListener(Protocol):
    """Receiver of a TCP link's messages and events."""

    def check_stall(self) -> None: ...
    def received(self, link: Link, messages: list[bytes]) -> None: ...
    def drained(self, link: Link) -> None: ...
    def ended(self, link: Link) -> None:
        """Handle the end of a link. Called once, and possibly re-entrantly from the owner's own call to send, flush or close."""


class Link:
    """Open link with one member, over one TCP connection for each direction. Reads and writes without blocking after `start`."""

    def __init__(
        self,
        owner: TcpLinkListener,
        pairwise: PairwiseLinks,
        outgoing: LinkConnection,
        incoming: LinkConnection,
        max_waiting: int,
    ) -> None:
        self.member = outgoing.member
        self.end_reason = ""
        """Reason why the link has ended; empty while it is open."""
        self.is_complete = False
        """Whether everything that the other side had sent was received before the end."""
        self.ended = asyncio.Event()
        """Event that is set once the link has closed and its listener has been notified."""
        self._owner = owner
        self._max_waiting = max_waiting
        self._loop = asyncio.get_running_loop()
        self._out = outgoing.socket
        self._in = incoming.socket
        self.pipe = EncryptedLinkPipe(
            pairwise,
            self.member.node,
            (outgoing.socket.fileno(), outgoing.number),
            (incoming.socket.fileno(), incoming.number),
            MAX_MESSAGE_BYTES,
            partial(self._loop.call_soon, self._write),
        )
        self._is_peer_closed = False
        """Whether the other node has stopped reading. Messages that it sent earlier may still arrive."""
        self._is_write_blocked = False
        self._must_report_drained = False
        self._bytes_at_heartbeat = 0
        """Total number of bytes sent at the last heartbeat, for detecting an idle link."""
        self._silent_heartbeats = 0
        self._since = time.time()

    def start(self) -> None:
        self._loop.add_reader(self._in, self._read)
        self._loop.add_reader(self._out, self._detect_peer_close)

    @property
    def is_quiet(self) -> bool:
        """Whether the other side has missed a heartbeat."""
        return self._silent_heartbeats > 2

    def figures(self) -> LinkTrafficStats:
        pipe = self.pipe
        return LinkTrafficStats(
            self.member, self._since, pipe.bytes_in, pipe.bytes_out, pipe.messages_in, pipe.messages_out, pipe.waiting
        )

    # --- sending ---

    def send(self, message: bytes) -> None:
        self.pipe.put(message)

    def flush(self) -> bool:
        """Write queued messages to the socket. Return False if some remain; the owner's `drained` is then called later."""
        if self._write():
            return True
        self._must_report_drained = True
        return False

    def _write(self) -> bool:
        """Write as much as the kernel accepts. Return whether nothing remains queued."""
        if self.end_reason or self._is_peer_closed:
            return False
        try:
            is_written = self.pipe.write()
        except OSError:
            self._stop_writing()
            return False
        if is_written:
            if self._is_write_blocked or self._must_report_drained:
                self._report_drained()
        elif self.pipe.waiting > self._max_waiting:
            self._reset(f"the member reads too slowly: {self.pipe.waiting} bytes are queued")
        elif not self._is_write_blocked:
            self._is_write_blocked = True
            self._loop.add_writer(self._out, self._write)
        return is_written

    def _report_drained(self) -> None:
        if self._is_write_blocked:
            self._is_write_blocked = False
            self._loop.remove_writer(self._out)
        if self._must_report_drained:
            self._must_report_drained = False
            self._loop.call_soon(self._owner.drained, self)

    def _detect_peer_close(self) -> None:
        """Detect the end of the outgoing connection, on which the other side never sends data."""
        try:
            self._out.recv(1)
        except (BlockingIOError, InterruptedError):
            return
        except OSError:
            pass
        self._stop_writing()

    def _stop_writing(self) -> None:
        """Stop writing because the other process has closed the link or exited. Its remaining data is still read."""
        if not self._is_peer_closed:
            self._is_peer_closed = True
            self._close(self._out)
            self.pipe.end()

    # --- receiving ---

    def _read(self) -> None:
        self._owner.check_stall()
        try:
            messages = self.pipe.read()
        except ConnectionResetError:
            self.close("the other node has given up the link, or its machine has restarted")
        except OSError as error:
            self.close(f"the connection is broken: {error}")
        except CoreError as error:
            self._reset(f"the other node sent invalid data: {error}")
        else:
            self._silent_heartbeats = 0
            if messages:
                self._owner.received(self, messages)
            elif messages is None:
                self.is_complete = not self.end_reason
                self.close("the other node has closed the link")

    def _read_unannounced(self) -> None:
        """Read from a silent connection without waiting for a readiness event.

        If data and a TCP reset arrive while this process is stalled, libuv reports only one event for both.
        """
        bytes_in, silent_heartbeats = self.pipe.bytes_in, self._silent_heartbeats
        self._read()
        if self.pipe.bytes_in == bytes_in:
            self._silent_heartbeats = silent_heartbeats

    def send_heartbeat(self, timeout_seconds: float = SILENCE_SECONDS) -> None:
        """Send a heartbeat on an idle link, and end the link if the other side has been silent for `timeout_seconds`.

        Must be called every HEARTBEAT_SECONDS. Silence is measured in calls, so that a stall of this process does not end
        links.
        """
        self._silent_heartbeats += 1
        if self._silent_heartbeats > 1 and not is_timed_out(self._silent_heartbeats, timeout_seconds):
            self._read_unannounced()
        if self.end_reason:
            return
        if is_timed_out(self._silent_heartbeats, timeout_seconds):
            self._reset(f"silent for {timeout_seconds:g} s")
        elif self.pipe.bytes_out == self._bytes_at_heartbeat:
            self.pipe.beat()
            self._write()
        self._bytes_at_heartbeat = self.pipe.bytes_out

    # --- closing ---

    def _reset(self, reason: str) -> None:
        """End the link because of an error of the other side.

        The connection is reset, so that the other side can distinguish this from the exit of this process.
        """
        if not (self.end_reason or self._is_peer_closed):
            self._out.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        self.close(reason)

    def close(self, reason: str) -> None:
        """End the link from this side. Bytes that the kernel has accepted are still delivered."""
        if self.end_reason:
            return
        self.end_reason = reason
        self._close(self._in)
        if not self._is_peer_closed:
            self._close(self._out)
        self.pipe.end()
        self._owner.ended(self)

    def _close(self, connection: socket.socket) -> None:
        self._loop.remove_reader(connection)
        self._loop.remove_writer(connection)
        connection.close()
