"""Link between two processes over a pair of TCP sockets.

Between workers, each direction continues in a *ring* of shared memory. Replica changes wait there without waking the receiver,
which reads them with its next heartbeat, and to their end before the link ends. The sockets then only show the end of a process.
"""

import asyncio
import mmap
import os
import socket
import struct
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, Protocol

from palaver.base.net.platform import create_shared_memory
from palaver.cluster.links.handshake import LinkConnection
from palaver.cluster.links.liveness import Liveness
from palaver.cluster.links.port import MAX_MESSAGE_BYTES, SILENCE_SECONDS, LinkTrafficStats, is_timed_out
from palaver.core import CoreError, PairwiseLinks
from palaver.native import EncryptedLinkPipe

RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)
"""Value of SO_LINGER (socket(7)) that makes `close` reset the connection."""
RING_BYTES: Final = 4 << 20
"""Size of a ring, in bytes: about what TCP buffers for a frozen reader. Only as much as the longest backlog takes memory."""
FULL_RING_SECONDS: Final = 0.005
"""Interval between attempts to write to a full ring, in seconds."""
MAX_RING_READS: Final = RING_BYTES // (256 << 10)
"""Number of reads that empty a full ring."""
PARTIAL_MESSAGE_BYTES: Final = 256
"""Number of bytes in one heartbeat interval above which a message is arriving on a dormant link. Its sender awaits heartbeats."""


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
        self.outgoing_number, self.incoming_number = outgoing.number, incoming.number
        """Numbers of the first outgoing and the first incoming packet, which tell this link from others with the member."""
        self._bell: int | None = None
        """Eventfd by which the other process announces urgent messages in the incoming ring."""
        self._has_outgoing_ring = False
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
        self._bytes_in_at_heartbeat = 0
        pipe = self.pipe
        self.liveness = Liveness(
            send=pipe.put,
            count_messages=lambda: pipe.messages_in + pipe.messages_out,
            knows_dormancy=outgoing.knows_dormancy,
        )
        self._since = time.time()

    def start(self) -> None:
        self._loop.add_reader(self._in, self._read)
        self._loop.add_reader(self._out, self._detect_peer_close)

    @property
    def is_quiet(self) -> bool:
        """Whether the other side has missed a heartbeat."""
        return self.liveness.is_suspect

    def figures(self) -> LinkTrafficStats:
        pipe = self.pipe
        return LinkTrafficStats(
            self.member, self._since, pipe.bytes_in, pipe.bytes_out, pipe.messages_in, pipe.messages_out, pipe.waiting
        )

    # --- rings ---

    def offer_ring(self, send: Callable[[list[int]], bool]) -> bool:
        """Create the incoming ring unless it exists, and `send` its descriptors to the other process. Return False if that fails.

        Needs Linux. Raises OSError.
        """
        if self._bell is not None or self.end_reason:
            return True
        with ExitStack() as stack:
            stack.callback(os.close, memory := create_shared_memory(RING_BYTES))
            stack.callback(os.close, bell := os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK))
            self.pipe.read_from_ring(mmap.mmap(memory, RING_BYTES), bell)
            self._bell = os.dup(bell)
            if send([memory, bell]):
                self._loop.add_reader(self._bell, self._bell_rang, self._bell)
                return True
            os.close(self._bell)
            self._bell = None
            return False

    def accept_ring(self, memory: int, bell: int) -> None:
        """Write to the ring that the other process has offered. The caller closes the descriptors. Raises OSError."""
        if not (self._has_outgoing_ring or self.end_reason or self._is_peer_closed):
            self.pipe.write_to_ring(mmap.mmap(memory, 0), bell)
            self._has_outgoing_ring = True
            self.liveness.must_stay_awake = True  # workers fail together, so they must choose other members to watch
            if self._is_write_blocked:
                self._is_write_blocked = False
                self._loop.remove_writer(self._out)
                self._write()

    def read_ring(self) -> None:
        """Handle the messages that wait in the incoming ring."""
        for _ in range(MAX_RING_READS):
            if self.end_reason or not self.pipe.has_unread:
                return
            self._read()

    def _bell_rang(self, bell: int) -> None:
        with suppress(BlockingIOError):
            os.read(bell, 8)
        self._read()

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
            if self._has_outgoing_ring:
                self._loop.call_later(FULL_RING_SECONDS, self._write_to_full_ring)
            else:
                self._loop.add_writer(self._out, self._write)
        return is_written

    def _write_to_full_ring(self) -> None:
        self._is_write_blocked = False
        self._write()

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
        except BlockingIOError, InterruptedError:
            return
        except OSError:
            pass
        self._stop_writing()

    def _stop_writing(self) -> None:
        """Stop writing because the other process has closed the link or exited. Its remaining data is still read."""
        if not self._is_peer_closed:
            self._is_peer_closed = self.liveness.must_stay_awake = True
            self._close(self._out)
            self.pipe.end()

    # --- receiving ---

    def _read(self) -> None:
        self._owner.check_stall()
        if self.end_reason:
            return
        bytes_in = self.pipe.bytes_in
        try:
            messages = self.pipe.read()
        except ConnectionResetError:
            self.close("the other node has given up the link, or its machine has restarted")
        except OSError as error:
            self.close(f"the connection is broken: {error}")
        except CoreError as error:
            self._reset(f"the other node sent invalid data: {error}")
        else:
            if self.pipe.bytes_in != bytes_in:
                self.liveness.hear(time.monotonic())
            if messages:
                self._owner.received(self, messages)
            elif messages is None:
                self.is_complete = not self.end_reason
                self.close("the other node has closed the link")

    def send_heartbeat(self, timeout_seconds: float = SILENCE_SECONDS) -> None:
        """Send a heartbeat if one is due, and end the link if the other side has been silent for `timeout_seconds`.

        Must be called every HEARTBEAT_SECONDS. Silence is measured in calls, so that a stall of this process does not end
        links.
        """
        self.read_ring()
        liveness, pipe = self.liveness, self.pipe
        liveness.tick()
        if liveness.silent_ticks > 1 and not is_timed_out(liveness.silent_ticks, timeout_seconds):
            self._read()  # if data and a TCP reset arrive while this process is stalled, libuv reports only one event
        if self.end_reason:
            return
        is_receiving = pipe.bytes_in - self._bytes_in_at_heartbeat > PARTIAL_MESSAGE_BYTES
        if is_timed_out(liveness.silent_ticks, timeout_seconds):
            self._reset(f"silent for {timeout_seconds:g} s")
        elif liveness.is_heartbeat_due or is_receiving:
            pipe.beat()  # also after a message, because a gap of two intervals could raise an alarm
            self._write()
        self._bytes_in_at_heartbeat = pipe.bytes_in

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
        if self._bell is not None:
            self._loop.remove_reader(self._bell)
            os.close(self._bell)
        if not self._is_peer_closed:
            self._close(self._out)
        self.pipe.end()
        self._owner.ended(self)

    def _close(self, connection: socket.socket) -> None:
        self._loop.remove_reader(connection)
        self._loop.remove_writer(connection)
        connection.close()
